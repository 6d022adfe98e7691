//! The workload for a board: puts, gets or both, on keys that belong to the run.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::connection::{ConnectOptions, Connection};
use super::load::{Kind, Operation};
use crate::client::args::Consistency;
use crate::client::rpc::RpcError;

/// The alphabet of values. Each put writes a different value than the previous one.
const LETTERS: &[u8; 16] = b"abcdefghijklmnop";
/// The number of random letters in a value; the rest repeats them.
const RANDOM_LETTERS: usize = 16;
/// The JSON-RPC error code for a missing key.
const CODE_NOT_FOUND: i64 = -32_004;

/// What the operations are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Mix {
    /// Only puts.
    Put,
    /// Only gets.
    Get,
    /// Puts and gets in equal parts, in random order.
    Mixed,
}

/// The state that all clients of a load share.
#[derive(Debug)]
pub struct Plan {
    prefix: String,
    digits: usize,
    value_bytes: usize,
    consistency: Option<&'static str>,
    /// For each key, whether it has been, or may have been, written.
    written: Vec<AtomicBool>,
}

/// The phase of the benchmark that a client runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Operations on random keys.
    Random(Mix),
    /// Puts every key once, in order. The operation's number is the key's index.
    Fill,
    /// Visits every key once, in order, and removes it if it was written.
    Remove,
}

/// A benchmark client with its own connection to a board.
pub struct Client {
    connection: Connection,
    plan: Arc<Plan>,
    task: Task,
    random: StdRng,
    document: Vec<u8>,
    calls: u64,
}

impl Plan {
    /// Plans `keys` keys, each `prefix` followed by an index of at least `digits` digits.
    pub fn new(prefix: String, digits: usize, keys: usize, value_bytes: usize) -> Self {
        Plan {
            prefix,
            digits,
            value_bytes,
            consistency: None,
            written: std::iter::repeat_with(AtomicBool::default)
                .take(keys)
                .collect(),
        }
    }

    /// Sets the consistency level of every call.
    pub fn with_consistency(mut self, consistency: Option<Consistency>) -> Self {
        self.consistency = consistency.map(|it| match it {
            Consistency::One => "one",
            Consistency::Quorum => "quorum",
            Consistency::All => "all",
        });
        self
    }

    /// Returns the number of keys.
    pub fn keys(&self) -> u64 {
        self.written.len() as u64
    }

    /// Returns the prefix of all keys.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the number of keys that may have been written and have not been removed.
    pub fn left(&self) -> u64 {
        let put = |key: &&AtomicBool| key.load(Ordering::Relaxed);
        self.written.iter().filter(put).count() as u64
    }
}

impl Client {
    /// Creates a client. `seed` determines its random choices.
    pub fn new(options: ConnectOptions, plan: Arc<Plan>, task: Task, seed: u64) -> Self {
        Client {
            connection: Connection::new(options),
            plan,
            task,
            random: StdRng::seed_from_u64(seed),
            document: Vec::new(),
            calls: 0,
        }
    }

    /// Switches the client to another task, and keeps its connection.
    pub fn for_task(mut self, task: Task) -> Self {
        self.task = task;
        self
    }

    async fn put(&mut self, key: usize) -> Result<Kind, RpcError> {
        self.begin_request("put", key);
        self.document.extend_from_slice(b",\"value\":\"");
        let (bits, letters) = (self.random.random::<u64>(), self.plan.value_bytes);
        let letter = |index: usize| {
            let shift = 4 * (index % RANDOM_LETTERS);
            LETTERS[(bits >> shift) as usize % LETTERS.len()]
        };
        self.document.extend((0..letters).map(letter));
        self.document.push(b'"');
        self.plan.written[key].store(true, Ordering::Relaxed);
        self.send_request().await?;
        Ok(Kind::Write)
    }

    async fn get(&mut self, key: usize) -> Result<Kind, RpcError> {
        self.begin_request("get", key);
        self.send_request().await?;
        Ok(Kind::Read)
    }

    async fn remove(&mut self, key: usize) -> Result<Kind, RpcError> {
        if self.plan.written[key].load(Ordering::Relaxed) {
            self.begin_request("remove", key);
            match self.send_request().await {
                Err(RpcError::Answer(answer)) if answer.code == CODE_NOT_FOUND => {}
                other => other?,
            }
            self.plan.written[key].store(false, Ordering::Relaxed);
        }
        Ok(Kind::Write)
    }

    /// Starts serializing a request for a key.
    fn begin_request(&mut self, method: &str, key: usize) {
        self.calls += 1;
        self.document.clear();
        let Plan { prefix, digits, .. } = &*self.plan;
        write!(
            self.document,
            "{{\"jsonrpc\":\"2.0\",\"id\":{},\"method\":\"{method}\",\
             \"params\":{{\"key\":\"{prefix}{key:0digits$}\"",
            self.calls,
        )
        .expect("writing to a Vec cannot fail");
    }

    /// Finishes the request and sends it.
    async fn send_request(&mut self) -> Result<(), RpcError> {
        if let Some(consistency) = self.plan.consistency {
            write!(self.document, ",\"consistency\":\"{consistency}\"")
                .expect("writing to a Vec cannot fail");
        }
        self.document.extend_from_slice(b"}}");
        self.connection.call(&self.document).await
    }
}

impl Operation for Client {
    type Error = RpcError;

    async fn once(&mut self, number: u64) -> Result<Kind, RpcError> {
        let keys = self.plan.written.len();
        let in_order = usize::try_from(number).unwrap_or(usize::MAX) % keys;
        let mix = match self.task {
            Task::Fill => return self.put(in_order).await,
            Task::Remove => return self.remove(in_order).await,
            Task::Random(mix) => mix,
        };
        let key = self.random.random_range(0..keys);
        match mix {
            Mix::Put => self.put(key).await,
            Mix::Get => self.get(key).await,
            Mix::Mixed if self.random.random() => self.put(key).await,
            Mix::Mixed => self.get(key).await,
        }
    }
}
