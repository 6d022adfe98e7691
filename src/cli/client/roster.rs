//! Names, addresses and descriptions of the boards in the state of a ring.

use std::net::SocketAddr;

use super::zone;
use crate::output::out::format_ms;
use roundel_base::mount::Mount;
use roundel_service::method::state::{Cluster, Member, Node, NodeState, Removal, Voters};

/// Shortens an id to 8 characters for display.
pub(crate) fn short(id: &str) -> String {
    id.chars().take(8).collect()
}

/// Returns a board's name, or its shortened id if it has none.
pub(crate) fn label(node: &Node) -> String {
    node.name.clone().unwrap_or_else(|| short(&node.hash))
}

/// Returns the label of the board with this id, which need not be a member.
pub(crate) fn label_of(cluster: &Cluster, id: &str) -> String {
    let member = cluster.nodes.iter().find(|it| it.node.hash == id);
    member.map_or_else(|| short(id), |it| label(&it.node))
}

/// Formats `ip:port`, with brackets around an IPv6 address. A link-local one gets the name of
/// this machine's interface.
pub(crate) fn address(node: &Node) -> Option<String> {
    Some(match endpoint(node) {
        Some(endpoint) => zone::display(endpoint),
        None => format!("{}:{}", node.addr.as_ref()?, node.port?),
    })
}

/// Returns the address at which this machine reaches a board.
pub(crate) fn endpoint(node: &Node) -> Option<SocketAddr> {
    let ip = node.addr.as_ref()?.parse().ok()?;
    Some(zone::of_reported(SocketAddr::new(ip, node.port?)))
}

/// Returns whether a board is in the ring but has no storage for replicas.
pub(crate) fn is_diskless(member: &Member) -> bool {
    member.standing == "diskless"
}

/// Returns whether a board's ring refuses it.
pub(crate) fn is_excluded(state: &NodeState) -> bool {
    matches!(state.activity.as_str(), "out" | "waits_for_acceptance")
}

/// Returns a note to print below the list of boards, or `None` if it covers the whole ring.
pub(crate) fn caveat(cluster: &Cluster) -> Option<&'static str> {
    (cluster.mode.as_deref() == Some("partial")).then_some(
        "ring mode partial: only the neighbours of this board are listed, not the whole ring",
    )
}

/// Lists the voters by name, and adds a note if they have no quorum.
pub(crate) fn describe_voters(voters: &Voters, cluster: &Cluster) -> String {
    let names = Vec::from_iter(voters.voters.iter().map(|id| label_of(cluster, id)));
    let no_quorum = match voters.deciding {
        true => "",
        false => " (no quorum: too few are online)",
    };
    format!("voters are {}{no_quorum}", names.join(", "))
}

/// Describes the progress of an automatic removal, as a phrase to follow "offline".
pub(crate) fn describe_removal(removal: &Removal) -> String {
    let (present, needed) = (removal.present, removal.needed);
    match removal.after_ms {
        _ if present < needed => format!("not removed: only {present} of {needed} votes"),
        0 => "being removed".to_owned(),
        ms => format!("will be removed in {}", format_ms(ms)),
    }
}

/// Returns whether a store is in RAM, and so lost at a power cut.
pub(crate) fn is_memory(mount: &Mount) -> bool {
    matches!(mount.file_system.as_str(), "tmpfs" | "ramfs")
}

/// Describes the location of a store, as a phrase to follow "the store is".
pub(crate) fn describe_mount(it: &Mount) -> String {
    match is_memory(it) {
        true => format!("in memory, {}", it.path),
        false => format!("on {} ({}), {}", it.device, it.file_system, it.path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_address_is_put_in_brackets() {
        let of = |addr: Option<&str>| {
            address(&Node {
                addr: addr.map(str::to_owned),
                port: Some(80),
                ..Node::default()
            })
        };
        assert_eq!(of(Some("::1")).unwrap(), "[::1]:80");
        assert_eq!(of(Some("10.0.0.1")).unwrap(), "10.0.0.1:80");
        assert_eq!(of(None), None);
    }
}
