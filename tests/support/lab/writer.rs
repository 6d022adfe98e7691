//! A write load: clients that put distinct keys until stopped, and record which puts were
//! acknowledged.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::netns::Agent;
use super::node::{Node, call};
use super::ring;
use crate::wait;

/// Pause between two puts of one client.
const PUT_INTERVAL: Duration = Duration::from_millis(20);
/// How long the final reads are retried while too few replicas respond.
const READ_TIME_MAX: Duration = Duration::from_secs(60);

/// The results of one client.
#[derive(Default)]
struct ClientResults {
    acknowledged: Vec<(Instant, String)>,
    /// Number of failed puts by error code.
    refused: BTreeMap<i64, usize>,
}

/// Running clients, one on each chosen host, each calling its local board.
pub struct Load {
    start: Instant,
    stop: Arc<AtomicBool>,
    clients: Vec<(Agent, mpsc::Receiver<ClientResults>)>,
}

/// The combined results of a load.
pub struct Outcome {
    /// The acknowledged keys. Each key is also its own value.
    pub keys: Vec<String>,
    /// Number of failed puts by error code. Code 0 means that the board did not respond.
    pub refused: BTreeMap<i64, usize>,
    /// The longest time in which no client had a put acknowledged.
    pub gap_max: Duration,
}

impl Load {
    /// Starts a client on the host of each of `nodes`. `name` prefixes the keys, to separate them
    /// from those of other loads.
    pub fn start<'n, 'a: 'n>(name: &str, nodes: impl IntoIterator<Item = &'n Node<'a>>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let client = |node: &Node| {
            // Use a new thread: the host's own agent must stay free to start and stop the board.
            let agent = node.board().spawn_agent();
            let (to, stop) = (node.endpoint(), stop.clone());
            let prefix = format!("{name} {}", node.name);
            let results = agent.submit(move || put_until(&stop, to, &prefix));
            (agent, results)
        };
        let clients = nodes.into_iter().map(client).collect();
        Load {
            start: Instant::now(),
            stop,
            clients,
        }
    }

    /// Stops the clients and collects their results.
    pub fn stop(self) -> Outcome {
        self.stop.store(true, Ordering::Relaxed);
        let end = Instant::now();
        let mut outcome = Outcome {
            keys: Vec::new(),
            refused: BTreeMap::new(),
            gap_max: Duration::ZERO,
        };
        let mut times = vec![self.start, end];
        for (_agent, results) in &self.clients {
            let results = results.recv().expect("a client ends");
            for (code, count) in results.refused {
                *outcome.refused.entry(code).or_default() += count;
            }
            for (at, key) in results.acknowledged {
                times.push(at.min(end));
                outcome.keys.push(key);
            }
        }
        times.sort();
        let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
        outcome.gap_max = gaps.max().expect("a start and an end are two");
        outcome
    }
}

fn put_until(stop: &AtomicBool, to: SocketAddr, prefix: &str) -> ClientResults {
    let mut results = ClientResults::default();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("{prefix} {number}");
        match call(to, "put", json!({"key": key, "value": key})) {
            Ok(_) => results.acknowledged.push((Instant::now(), key)),
            Err(error) => *results.refused.entry(error.code).or_default() += 1,
        }
        thread::sleep(PUT_INTERVAL);
    }
    results
}

impl Outcome {
    /// Reads every acknowledged key at two boards, and prints a summary.
    ///
    /// # Panics If a key is lost, has another value, or stays unreadable.
    pub fn check(&self, what: &str, nodes: &[Node]) {
        let start = Instant::now();
        let readers: Vec<_> = nodes
            .iter()
            .enumerate()
            .map(|(at, node)| {
                let is_assigned = |index: usize| (index + at) % nodes.len() < 2;
                let keys = self.keys.iter().enumerate();
                let keys = keys.filter(|(index, _)| is_assigned(*index));
                let keys: Vec<_> = keys.map(|(_, key)| key.clone()).collect();
                let to = node.endpoint();
                node.board().agent().submit(move || {
                    let lost = keys.iter().filter(|key| !has_key(to, key));
                    lost.cloned().collect::<Vec<_>>()
                })
            })
            .collect();
        let lost: Vec<String> = readers
            .into_iter()
            .flat_map(|reader| reader.recv().expect("a reader ends"))
            .collect();
        println!(
            "{what}: {} puts acknowledged, {} lost; refused by code {:?}; longest gap between \
             acknowledged puts {:?}; read back in {:?}",
            self.keys.len(),
            lost.len(),
            self.refused,
            self.gap_max,
            start.elapsed()
        );
        assert!(lost.is_empty(), "lost: {lost:?}");
        assert!(!self.keys.is_empty(), "nothing was put");
    }
}

fn has_key(to: SocketAddr, key: &str) -> bool {
    let what = format!("{to} has {key:?}");
    wait::until(&what, READ_TIME_MAX, || {
        match call(to, "get", json!({"key": key})) {
            Ok(found) => Ok(found["value"] == key),
            Err(error) if error.code == ring::NOT_FOUND => Ok(false),
            Err(error) => Err(format!("{error:?}")),
        }
    })
}
