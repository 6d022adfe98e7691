//! Helpers for several boards at once: starting them, waiting for their ring, and writing and
//! verifying keys.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::Lab;
use super::node::{Node, RpcError, StartOptions};
use crate::wait;

/// Error code for "too few replicas responded": the key may or may not have a value.
pub const UNAVAILABLE: i64 = -32_003;
/// Error code for "the key has no value", which is definite.
pub const NOT_FOUND: i64 = -32_004;
/// Deadline for a small ring to form, or to recover after a partition or the loss of a board.
pub const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts boards on these hosts at once, without waiting until they are ready.
pub fn spawn(lab: &Lab, boards: impl IntoIterator<Item = usize>) -> Vec<Node<'_>> {
    let start = |board| Node::spawn(lab, board, StartOptions::on(board));
    boards.into_iter().map(start).collect()
}

/// Starts boards on these hosts and waits until all are full members of one ring. While boards are
/// still joining, the ring relies only on the earlier members.
pub fn form(lab: &Lab, boards: impl IntoIterator<Item = usize>) -> Vec<Node<'_>> {
    let mut nodes = spawn(lab, boards);
    nodes.iter_mut().for_each(Node::wait_ready);
    wait_for_ring(&nodes, SETTLE_TIMEOUT);
    wait_until_settled(&nodes);
    nodes
}

/// Waits until no board knows of another that is joining or leaving.
pub fn wait_until_settled(nodes: &[Node]) {
    let settled = |node: &Node| {
        let state = node.call("get_cluster_state", json!({}));
        let state = state.map_err(|error| format!("{}: {error:?}", node.name))?;
        let settled = state["cluster"]["settled"] == true;
        settled.then_some(()).ok_or_else(|| node.name.clone())
    };
    wait::until("all have settled", SETTLE_TIMEOUT, || {
        nodes.iter().try_for_each(settled)
    });
}

pub fn ids<'n, 'a: 'n>(nodes: impl IntoIterator<Item = &'n Node<'a>>) -> Vec<String> {
    nodes.into_iter().map(|node| node.id.clone()).collect()
}

/// Waits until every board sees exactly `nodes` online and has the right successor, and returns how
/// long that took. Polls one board at a time, to keep the load low.
pub fn wait_for_ring(nodes: &[Node], deadline: Duration) -> Duration {
    let (start, ids) = (Instant::now(), ids(nodes));
    let check = || nodes.iter().try_for_each(|node| node.sees_ring(&ids));
    for node in nodes {
        let left = deadline.saturating_sub(start.elapsed());
        wait::until("the ring", left, || node.sees_ring(&ids));
    }
    let left = deadline
        .saturating_sub(start.elapsed())
        .max(Duration::from_secs(1));
    wait::until("the ring, all at once", left, check);
    start.elapsed()
}

/// A model of the ring's contents: the acknowledged keys and their values.
#[derive(Default)]
pub struct Bucket {
    acknowledged: BTreeMap<String, String>,
    /// Values that may have been written: their put failed with an unknown outcome.
    uncertain: BTreeMap<String, Vec<String>>,
    puts: usize,
}

impl Bucket {
    /// Puts `count` new keys, rotating through the boards. Every put must succeed.
    pub fn fill(&mut self, nodes: &[Node], count: usize) {
        for _ in 0..count {
            let node = &nodes[self.puts % nodes.len()];
            let key = format!("key {}", self.puts);
            if let Err(error) = self.put(node, &key) {
                panic!("{}: put {key:?}: {error:?}", node.name);
            }
        }
    }

    /// Puts a fresh value under a key.
    ///
    /// # Errors The board's error. The value may or may not have been stored.
    pub fn put(&mut self, node: &Node, key: &str) -> Result<Value, RpcError> {
        self.puts += 1;
        let value = format!("value {} of {}", self.puts, node.name);
        let answer = node.put(key, &value);
        match &answer {
            Ok(_) => {
                self.acknowledged.insert(key.to_owned(), value);
                self.uncertain.remove(key);
            }
            Err(_) => self
                .uncertain
                .entry(key.to_owned())
                .or_default()
                .push(value),
        }
        answer
    }

    /// Records that `key` was removed, so that it is no longer checked.
    pub fn mark_removed(&mut self, key: &str) {
        self.acknowledged.remove(key);
    }

    /// Returns the keys that must have a value.
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.acknowledged.keys()
    }

    /// Returns the number of acknowledged keys.
    pub fn len(&self) -> usize {
        self.acknowledged.len()
    }

    /// Whether no key was acknowledged.
    pub fn is_empty(&self) -> bool {
        self.acknowledged.is_empty()
    }

    fn allows(&self, key: &str, value: &str) -> bool {
        let uncertain = self.uncertain.get(key);
        self.acknowledged[key] == value
            || uncertain.is_some_and(|values| values.iter().any(|candidate| candidate == value))
    }

    /// Reads back every acknowledged key. A wrong or missing value fails at once; other errors are
    /// retried until `deadline`.
    pub fn check(&self, nodes: &[Node], deadline: Duration) {
        let start = Instant::now();
        for (index, key) in self.keys().enumerate() {
            // Read each key at two boards, rotating so that every board is used.
            for node in [
                &nodes[index % nodes.len()],
                &nodes[(index + 1) % nodes.len()],
            ] {
                let left = deadline.saturating_sub(start.elapsed());
                let what = format!("{} has {key:?}", node.name);
                wait::until(&what, left, || match node.get(key) {
                    Ok(value) if self.allows(key, &value) => Ok(()),
                    Ok(value) => panic!("{what}: it has {value:?}"),
                    Err(error) if error.code == NOT_FOUND => panic!("{what}: {error:?}"),
                    Err(error) => Err(format!("{error:?}")),
                });
            }
        }
    }

    /// Asserts that a scan of the whole ring returns exactly the acknowledged keys that `fill`
    /// wrote.
    pub fn check_scan(&self, node: &Node) {
        let mut found = Vec::new();
        let mut after = Value::Null;
        loop {
            let mut params = json!({"prefix": "key ", "limit": 50});
            if !after.is_null() {
                params["after"] = after;
            }
            let page = node.call("scan_items", params).expect("a whole ring scans");
            let items = page["items"].as_array().expect("a page has items");
            let key = |item: &Value| item["key"].as_str().unwrap_or_default().to_owned();
            found.extend(items.iter().map(key));
            after = page["next"].clone();
            if after.is_null() {
                break;
            }
        }
        let expected: Vec<_> = self.keys().filter(|key| key.starts_with("key ")).collect();
        assert_eq!(
            found.iter().collect::<Vec<_>>(),
            expected,
            "{}: scan",
            node.name
        );
    }
}
