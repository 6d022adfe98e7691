//! The batch of calls that `roundel top` sends for each poll, and the parsing of its results.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::client::rpc::{Client, Route, Routed, RpcError};
use crate::file::state;
use crate::output::out::one_line;
use roundel_service::file::bucket::FileSpace;
use roundel_service::method::state::{Cluster, ClusterState, Node, NodeState};
use roundel_service::method::stats::NodeStats;

/// In larger rings only the queried board's statistics are shown, because every poll would make it
/// call all other boards.
const POLLED_BOARDS_MAX: usize = 32;

/// The raw results of one batch.
#[derive(Debug)]
pub struct RawPoll {
    node: Box<RawValue>,
    cluster_state: Box<RawValue>,
    stats: Box<RawValue>,
    files: Option<Box<RawValue>>,
    boards: Option<Box<RawValue>>,
}

/// The parsed results of one batch.
#[derive(Clone, Debug)]
pub struct Poll {
    /// The state of the queried board.
    pub node: Node,
    /// The ring, with its boards sorted by id.
    pub cluster: Cluster,
    /// The statistics of the queried board.
    pub stats: NodeStats,
    /// The state of the ring's files.
    pub files: FileSpace,
    /// Statistics by board id, for all boards that replied, including the queried one.
    pub boards: BTreeMap<String, NodeStats>,
}

/// Polls the board. With `all_boards`, also requests the statistics of all other boards.
///
/// # Errors
/// Fails if the queried board's own results are missing. Missing statistics of other boards are not
/// an error.
pub async fn fetch(client: &mut Client, all_boards: bool) -> Result<RawPoll, RpcError> {
    let mut calls = vec![
        ("get_node_state", Route::default()),
        ("get_cluster_state", Route::default()),
        ("get_node_stats", Route::default()),
        (state::METHOD, Route::default()),
    ];
    if all_boards {
        let all = Route {
            dest: Some("*".to_owned()),
            ..Route::default()
        };
        calls.push(("get_node_stats", all));
    }
    let mut results = client.batch(&calls).await?.into_iter();
    let mut next = || results.next().expect("a batch has a result for every call");
    Ok(RawPoll {
        node: next()?,
        cluster_state: next()?,
        stats: next()?,
        files: next().ok(),
        boards: if all_boards { next().ok() } else { None },
    })
}

impl RawPoll {
    /// Parses the results.
    ///
    /// # Errors
    /// Fails if a result does not have the expected format.
    pub fn parse(&self) -> Result<Poll, serde_json::Error> {
        let NodeState { node, .. } = serde_json::from_str(self.node.get())?;
        let state: ClusterState = serde_json::from_str(self.cluster_state.get())?;
        let stats: NodeStats = serde_json::from_str(self.stats.get())?;
        let entries: Vec<Routed<NodeStats>> = match &self.boards {
            Some(boards) => serde_json::from_str(boards.get())?,
            None => Vec::new(),
        };
        let with_result = |entry: Routed<NodeStats>| Some((entry.dest, entry.result?));
        let mut boards: BTreeMap<_, _> = entries.into_iter().filter_map(with_result).collect();
        boards.insert(node.hash.clone(), stats.clone());
        let mut cluster = state.cluster;
        cluster.nodes.sort_by(|a, b| a.node.hash.cmp(&b.node.hash));
        Ok(Poll {
            node,
            cluster,
            stats,
            files: state::parse(self.files.as_deref()),
            boards,
        })
    }

    /// Returns all results as one line of JSON.
    pub fn to_json(&self) -> String {
        let boards = self.boards.as_ref().map_or("null", |boards| boards.get());
        let files = state::json_member(self.files.as_deref());
        let json = format!(
            "{{\"node\":{},\"cluster_state\":{},\"stats\":{},\"boards\":{boards}{files}}}",
            self.node.get(),
            self.cluster_state.get(),
            self.stats.get()
        );
        one_line(&json)
    }
}

impl Poll {
    /// Returns whether the ring has other boards and is small enough to poll all of them.
    pub fn should_poll_all(&self) -> bool {
        (2..=POLLED_BOARDS_MAX).contains(&self.cluster.nodes.len())
    }
}
