//! Types for the JSON results of a board's methods, as far as the verbs use them.
//!
//! Members that no verb needs are ignored, so that a newer board can add more.

use std::net::SocketAddr;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::zone;

/// A reference to a board in the result of a lookup.
#[derive(Clone, Debug, Deserialize)]
pub struct NodeRef {
    /// The board's id, as 64 hex digits.
    pub id: String,
    /// The board's name.
    pub name: Option<String>,
    /// The board's address, as `ip:port`.
    pub address: Option<String>,
}

/// Returns whether a result of `get_node_state` says that the board waits to be accepted.
pub(crate) fn is_waiting_to_join(node_state: &serde_json::value::RawValue) -> bool {
    let state = serde_json::from_str::<serde_json::Value>(node_state.get());
    state.is_ok_and(|it| it["waiting_to_join"] == true)
}

/// Returns whether a result of `get_node_state` is that of a board that its ring refuses.
pub(crate) fn is_excluded(node: &serde_json::value::RawValue) -> bool {
    let node: serde_json::Value = serde_json::from_str(node.get()).unwrap_or_default();
    node["activity"] == "out" || node["activity"] == "waits_for_acceptance"
}

/// The result of `get_node_state`.
#[derive(Clone, Debug, Deserialize)]
pub struct NodeState {
    /// The release that the board runs.
    #[serde(default)]
    pub version: String,
    /// The board's name.
    pub name: Option<String>,
    /// The cluster name.
    pub cluster: String,
    /// The board's id.
    pub hash: String,
    /// The board's address, without the port.
    pub addr: Option<String>,
    /// The board's port.
    pub port: Option<u16>,
    /// The board's state, in the terms of the Round API.
    pub state: String,
    /// The number of boards in the ring, including this one.
    #[serde(default)]
    pub members: Option<usize>,
    /// The digits that all boards show after automatic pairing, such as `123 456`.
    #[serde(default)]
    pub fingerprint: Option<String>,
    /// The reason why there is no fingerprint.
    #[serde(default)]
    pub fingerprint_note: Option<String>,
    /// Set if the board was booted from an image.
    #[serde(default)]
    pub image: Option<ImageState>,
    /// The location of the board's store, if reported.
    #[serde(default)]
    pub medium: Option<MediumState>,
    /// Whether the board's wall clock has been set, if reported.
    #[serde(default)]
    pub clock_set: Option<bool>,
}

/// The location of a board's store.
#[derive(Clone, Debug, Deserialize)]
pub struct MediumState {
    /// The store's directory.
    pub path: String,
    /// The device that is mounted there.
    pub device: String,
    /// The file system type.
    pub file_system: String,
}

impl MediumState {
    /// Returns whether the store is in RAM, and so lost at a power cut.
    pub fn is_memory(&self) -> bool {
        matches!(self.file_system.as_str(), "tmpfs" | "ramfs")
    }

    /// Describes the location, as a phrase to follow "the store is".
    pub fn describe(&self) -> String {
        match self.is_memory() {
            true => format!("in memory, {}", self.path),
            false => format!("on {} ({}), {}", self.device, self.file_system, self.path),
        }
    }
}

/// The state of a board's system image.
#[derive(Clone, Debug, Deserialize)]
pub struct ImageState {
    /// The hardware model, as `image/build.sh` names it.
    pub board: String,
    /// The image's version.
    pub version: String,
    /// The commit that the image was built from.
    pub commit: String,
    /// The slot that the board booted from.
    pub slot: String,
    /// Whether the image is on trial and not yet confirmed as good.
    #[serde(default)]
    pub trial: bool,
    /// The outcome of the last update.
    #[serde(default)]
    pub last_update: Option<LastUpdate>,
}

/// The outcome of an image update.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct LastUpdate {
    /// `waiting`, `trying`, `good`, `back` (rolled back) or `refused`.
    pub outcome: String,
    /// The version of the update.
    pub version: String,
    /// The reason why the update was rolled back or refused.
    #[serde(default)]
    pub reason: Option<String>,
}

/// The result of `get_cluster_state`.
#[derive(Clone, Debug, Deserialize)]
pub struct ClusterState {
    /// The state of the ring; the result has no other member.
    pub cluster: Cluster,
}

/// The voters for strong keys.
#[derive(Clone, Debug, Deserialize)]
pub struct Voters {
    /// Whether a quorum of voters is online.
    pub deciding: bool,
    /// The voters' ids.
    pub voters: Vec<String>,
}

impl Voters {
    /// Lists the voters by their names in `nodes`, and adds a note if they have no quorum.
    pub fn describe(&self, nodes: &[Node]) -> String {
        let name = |id: &String| {
            let node = nodes.iter().find(|node| node.hash == *id);
            node.map_or_else(|| short(id), Node::label)
        };
        let names: Vec<String> = self.voters.iter().map(name).collect();
        let no_quorum = match self.deciding {
            true => "",
            false => " (no quorum: too few are online)",
        };
        format!("voters are {}{no_quorum}", names.join(", "))
    }
}

/// The ring as one of its boards sees it.
#[derive(Clone, Debug, Deserialize)]
pub struct Cluster {
    /// The cluster name.
    pub name: String,
    /// The cluster id, once the board has founded or joined a ring.
    #[serde(default)]
    pub id: Option<String>,
    /// Whether no board is joining or leaving.
    #[serde(default)]
    pub settled: bool,
    /// The number of replicas of each item.
    #[serde(default)]
    pub copies: Option<usize>,
    /// The voters for strong keys, once a strong key has been used.
    #[serde(default)]
    pub strong: Option<Voters>,
    /// "full": `nodes` lists all boards. "partial": only the neighbours of the queried board.
    #[serde(default)]
    pub mode: Option<String>,
    /// The access level, which limits unauthenticated clients: "keyed", "closed",
    /// "provisional" or "open".
    #[serde(default)]
    pub access: Option<String>,
    /// Whether the ring is private.
    #[serde(default)]
    pub private: bool,
    /// Every board of the roster.
    pub nodes: Vec<Node>,
}

impl Cluster {
    /// Returns a note to print below the list of boards, or `None` if it covers the whole ring.
    pub fn caveat(&self) -> Option<&'static str> {
        (self.mode.as_deref() == Some("partial")).then_some(
            "ring mode partial: only the neighbours of this board are listed, not the whole ring",
        )
    }
}

/// A board of the roster.
#[derive(Clone, Debug, Deserialize)]
pub struct Node {
    /// The board's name.
    pub name: Option<String>,
    /// The board's software version.
    #[serde(default)]
    pub version: Option<String>,
    /// The board's id.
    pub hash: String,
    /// The board's address, without the port.
    pub addr: Option<String>,
    /// The board's port.
    pub port: Option<u16>,
    /// The board's state, in the terms of the Round API.
    pub state: String,
    /// The membership state: `joining`, `member`, `leaving` or `diskless`.
    #[serde(default)]
    pub standing: String,
    /// Whether the failure detector considers the board online.
    pub alive: bool,
    /// Whether the failure detector suspects the board.
    #[serde(default)]
    pub suspect: bool,
    /// Milliseconds since `alive` last changed.
    #[serde(default)]
    pub for_ms: u64,
    /// The progress of automatic removal, if the board is offline.
    #[serde(default)]
    pub giving_up: Option<RemovalProgress>,
    /// The address at which another board ran with a clone of this board's SD card.
    #[serde(default)]
    pub clone: Option<String>,
}

impl Node {
    /// Returns whether the board is in the ring but has no storage for replicas.
    pub fn is_diskless(&self) -> bool {
        self.standing == "diskless"
    }
}

/// The progress towards removing an offline board from the ring.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct RemovalProgress {
    /// Milliseconds until the grace period ends.
    pub after_ms: u64,
    /// The number of online boards.
    pub present: usize,
    /// The number of votes needed for the removal.
    pub needed: usize,
}

impl RemovalProgress {
    /// Describes the progress, as a phrase to follow "offline".
    pub fn describe(&self) -> String {
        match (self.present < self.needed, self.after_ms) {
            (true, _) => format!(
                "not removed: only {} of {} votes",
                self.present, self.needed
            ),
            (false, 0) => "being removed".to_owned(),
            (false, ms) => format!("will be removed in {}", crate::output::out::format_ms(ms)),
        }
    }
}

/// The result of `get_node_stats`.
#[derive(Clone, Debug, Deserialize)]
pub struct NodeStats {
    /// Milliseconds since the board started.
    pub uptime_ms: u64,
    /// The number of live items in the board's store.
    pub items: u64,
    /// The number of items that await handoff to their replicas.
    #[serde(default)]
    pub handover_pending: u64,
    /// The number of items in the board's store that lack a replica.
    pub under_replicated: u64,
    /// The boards that are currently receiving their share of the data.
    #[serde(default)]
    pub filling: Vec<String>,
    /// Whether every acknowledged write stays readable without this board.
    pub safe_to_unplug: bool,
    /// The reason why the board is not safe to unplug.
    #[serde(default)]
    pub unplug_reason: String,
    /// The service that would stop without this board, even though the data is safe.
    #[serde(default)]
    pub unplug_caveat: Option<String>,
    /// The board's problems, each with its remedy.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The state of the store, such as `open`, `starting`, `read-only` or `closed`.
    pub store: String,
    /// Memory usage, if reported.
    #[serde(default)]
    pub memory_bytes: Option<u64>,
    /// Bytes written to storage since the board started, if reported.
    #[serde(default)]
    pub written_bytes: Option<u64>,
    /// Client operations since the board started, if reported.
    #[serde(default)]
    pub operations: Option<Operations>,
}

/// Counts of client operations since a board started.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Operations {
    /// Values stored.
    #[serde(default)]
    pub put: u64,
    /// Values read.
    #[serde(default)]
    pub get: u64,
    /// Keys removed.
    #[serde(default)]
    pub remove: u64,
    /// Operations that ended with an error.
    #[serde(default)]
    pub failed: u64,
    /// Latency histogram: each bucket's upper bound in microseconds (`None`: unbounded) and count.
    #[serde(default)]
    pub latency_us: Vec<(Option<u64>, u64)>,
}

/// One board's entry in the result of a `get_node_stats` sent to all boards.
#[derive(Clone, Debug, Deserialize)]
pub struct BoardStats {
    /// The board's id.
    pub dest: String,
    /// The board's result, if it replied.
    #[serde(default)]
    pub result: Option<NodeStats>,
}

/// The result of `get`.
#[derive(Clone, Debug, Deserialize)]
pub struct GetResult {
    /// The value exactly as stored, if it is JSON.
    #[serde(default, deserialize_with = "present")]
    pub value: Option<Box<RawValue>>,
    /// The value in base64, if it is binary.
    #[serde(default)]
    pub value_base64: Option<String>,
    /// Whether a replica was offline.
    #[serde(default)]
    pub degraded: bool,
}

/// The result of `put`.
#[derive(Clone, Debug, Deserialize)]
pub struct Written {
    /// The id of the key's primary.
    pub node: String,
    /// The number of replicas that have the value on stable storage.
    #[serde(default)]
    pub acks: usize,
    /// The number of hinted writes that stand in for offline replicas.
    #[serde(default)]
    pub hinted: usize,
    /// Whether a replica was offline.
    #[serde(default)]
    pub degraded: bool,
}

/// The result of `remove`.
#[derive(Clone, Debug, Deserialize)]
pub struct Removed {
    /// Whether the key had a value.
    pub removed: bool,
}

/// The result of `list_items` and `scan_items`.
#[derive(Clone, Debug, Deserialize)]
pub struct Page {
    /// The items, in key order.
    pub items: Vec<Item>,
    /// The key after which the next page starts.
    pub next: Option<String>,
    /// Whether a board was offline, so that items may be missing.
    #[serde(default)]
    pub degraded: bool,
}

/// An item of a page, and also one line of an export.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Item {
    /// The key.
    pub key: String,
    /// The value exactly as stored, if it is JSON.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    pub value: Option<Box<RawValue>>,
    /// The value in base64, if it is binary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// The item's version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The time to live of the item's lease, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u64>,
    /// Whether the item is a lock or is bound to one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub locked: bool,
}

/// The result of `join_ring`.
#[derive(Clone, Debug, Deserialize)]
pub struct Joined {
    /// The board before the new one on the ring.
    pub predecessor: NodeRef,
    /// The boards after the new one on the ring.
    pub successors: Vec<NodeRef>,
}

/// The result of `leave_ring`.
#[derive(Clone, Debug, Deserialize)]
pub struct Left {
    /// The number of items handed off.
    pub transferred: u64,
    /// The boards that received the items.
    pub to: Vec<String>,
}

impl Item {
    /// Serializes the item on one line. JSON only has line breaks between tokens, where a space is
    /// equivalent.
    pub fn to_line(&self) -> String {
        serde_json::to_string(self)
            .expect("an item is JSON")
            .replace(['\n', '\r'], " ")
    }
}

impl Node {
    /// Returns `ip:port`, if both are known.
    pub fn address(&self) -> Option<String> {
        address(self.addr.as_deref(), self.port)
    }

    /// Returns the address at which this machine reaches the board.
    pub(crate) fn endpoint(&self) -> Option<SocketAddr> {
        endpoint(self.addr.as_deref(), self.port)
    }

    /// Returns the board's name, or its shortened id if it has none.
    pub fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| short(&self.hash))
    }
}

impl NodeRef {
    /// Returns the board's name, or its shortened id if it has none.
    pub fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| short(&self.id))
    }
}

/// Formats `ip:port`, with brackets around an IPv6 address. A link-local one gets the name of
/// this machine's interface.
pub fn address(addr: Option<&str>, port: Option<u16>) -> Option<String> {
    Some(match endpoint(addr, port) {
        Some(endpoint) => zone::display(endpoint),
        None => format!("{}:{}", addr?, port?),
    })
}

/// Returns a reported address in the form in which this machine can connect to it.
pub(crate) fn endpoint(addr: Option<&str>, port: Option<u16>) -> Option<SocketAddr> {
    Some(zone::of_reported(SocketAddr::new(
        addr?.parse().ok()?,
        port?,
    )))
}

/// Shortens an id to 8 characters for display.
pub fn short(id: &str) -> String {
    id.chars().take(8).collect()
}

/// Deserializes a member that is present as `Some`, even if it is `null`.
pub fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(from).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_null_is_a_value() {
        let got: GetResult = serde_json::from_str("{\"key\":\"k\",\"value\":null}").unwrap();
        assert_eq!(got.value.unwrap().get(), "null");
        let got: GetResult = serde_json::from_str("{\"value_base64\":\"\"}").unwrap();
        assert!(got.value.is_none());
    }

    #[test]
    fn multi_line_item_is_serialized_on_one_line() {
        let item: Item =
            serde_json::from_str("{\"key\":\"k\",\"value\":{\n \"a\": 1.50\r\n}}").unwrap();
        assert_eq!(
            item.to_line(),
            "{\"key\":\"k\",\"value\":{  \"a\": 1.50  }}"
        );
    }

    #[test]
    fn an_ipv6_address_is_put_in_brackets() {
        assert_eq!(address(Some("::1"), Some(80)).unwrap(), "[::1]:80");
        assert_eq!(address(Some("10.0.0.1"), Some(80)).unwrap(), "10.0.0.1:80");
        assert_eq!(address(None, Some(80)), None);
    }
}
