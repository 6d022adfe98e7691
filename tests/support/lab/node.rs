//! A roundel process on a board of the lab: started, asked, measured and ended.

use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::process::ExitStatus;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{Board, Lab};
use crate::client::Client;
use crate::daemon::{Daemon, Launch};
use crate::process::Process;

/// A node says that it is ready within this.
const READY_TIME_MAX: Duration = Duration::from_secs(30);
/// A node told to stop ends within this: a hand-over may take its time.
const STOP_TIME_MAX: Duration = Duration::from_secs(70);
/// The limit for connecting to a node, and for each read and write.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How a node is started.
pub struct Start<'a> {
    /// Its name, and its log's.
    pub name: String,
    /// Its data directory, below the lab's.
    pub data: String,
    /// The cluster's name.
    pub cluster: &'a str,
    /// The interface, if it is told one.
    pub interface: Option<&'a str>,
    /// `--ring-mode`, if it is told one.
    pub ring_mode: Option<&'a str>,
}

impl Start<'_> {
    /// As board `board` usually starts.
    pub fn on(board: usize) -> Start<'static> {
        Start {
            name: format!("n{}", board + 1),
            data: format!("data{}", board + 1),
            cluster: "lab",
            interface: Some("eth0"),
            ring_mode: None,
        }
    }
}

/// A running node.
pub struct Node<'a> {
    lab: &'a Lab,
    board: usize,
    daemon: Daemon,
    /// What it was called.
    pub name: String,
    /// Its id, once it was ready.
    pub id: String,
    endpoint: Option<SocketAddr>,
    /// The line that said it was ready.
    pub ready: String,
}

/// A JSON-RPC error.
#[derive(Clone, Debug, PartialEq)]
pub struct RpcError {
    /// 0: there was no JSON-RPC answer at all.
    pub code: i64,
    /// In words.
    pub message: String,
}

impl<'a> Node<'a> {
    /// Starts a node as usual and waits until it is ready.
    pub fn start(lab: &'a Lab, board: usize) -> Self {
        let mut node = Node::exec(lab, board, Start::on(board));
        node.wait_ready();
        node
    }

    /// Like [`Node::start`], with a name and the text of a configuration file.
    pub fn start_configured(lab: &'a Lab, board: usize, name: &str, settings: &str) -> Self {
        let path = lab.directory().join(format!("{name}.toml"));
        std::fs::write(path, settings).expect("the lab's directory is there");
        let start = Start {
            name: name.to_owned(),
            ..Start::on(board)
        };
        let mut node = Node::exec(lab, board, start);
        node.wait_ready();
        node
    }

    /// Starts a process. It dies with the lab. A file NAME.toml in the lab's directory is its
    /// configuration.
    pub fn exec(lab: &'a Lab, board: usize, start: Start) -> Self {
        let path = |ending: &str| lab.directory().join(format!("{}.{ending}", start.name));
        let (output, errors) = (path("out"), path("log"));
        let configured = Some(path("toml")).filter(|path| path.exists());
        let mut command = Launch::new(&lab.program, lab.directory().join(&start.data))
            .cluster(start.cluster)
            .name(&start.name)
            .optional("--interface", start.interface)
            .optional("--ring-mode", start.ring_mode)
            .optional("--config", configured)
            .command();
        let spawn = move || Process::spawn_with_files(&mut command, &output, &errors);
        let process = lab.board(board).agent().run(spawn);
        Node {
            lab,
            board,
            daemon: Daemon::new(process.expect("the node can be started"), READY_TIME_MAX),
            name: start.name,
            id: String::new(),
            endpoint: None,
            ready: String::new(),
        }
    }

    /// Waits for the line that says it is ready, and takes its id and address from it.
    pub fn wait_ready(&mut self) {
        self.daemon.wait_ready();
        self.ready = self.daemon.ready_line().expect("the node is ready");
        self.id = self.daemon.ready_field("id").expect("the line has an id");
        self.endpoint = Some(self.daemon.at);
    }

    /// The board it runs on.
    pub fn board(&self) -> &'a Board {
        self.lab.board(self.board)
    }

    /// The board's index.
    pub fn index(&self) -> usize {
        self.board
    }

    /// Where it answers.
    pub fn endpoint(&self) -> SocketAddr {
        self.endpoint.expect("the node was ready")
    }

    /// After its address has changed.
    pub fn set_endpoint(&mut self, endpoint: SocketAddr) {
        self.endpoint = Some(endpoint);
    }

    /// Calls a method from its own board.
    ///
    /// # Errors
    /// The error it answers, or one of code 0.
    pub fn call(&self, method: &str, params: Value) -> Result<Value, RpcError> {
        let to = self.endpoint();
        let method = method.to_owned();
        self.board().agent().run(move || call(to, &method, params))
    }

    /// Stores a value; what it answered.
    ///
    /// # Errors
    /// As for [`Node::call`].
    pub fn put(&self, key: &str, value: &str) -> Result<Value, RpcError> {
        self.call("put", json!({"key": key, "value": value}))
    }

    /// Reads a value.
    ///
    /// # Errors
    /// As for [`Node::call`].
    pub fn get(&self, key: &str) -> Result<String, RpcError> {
        let result = self.call("get", json!({"key": key}))?;
        Ok(result["value"].as_str().unwrap_or_default().to_owned())
    }

    /// Boards of the cluster as it sees them: (id, alive), in the order it gives.
    ///
    /// # Errors
    /// In words.
    pub fn members(&self) -> Result<Vec<(String, bool)>, String> {
        let state = self.call("get_cluster_state", json!({}));
        let state = state.map_err(|error| format!("{}: {error:?}", self.name))?;
        let nodes = state["cluster"]["nodes"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let member = |node: &Value| {
            let id = node["hash"].as_str().unwrap_or_default().to_owned();
            (id, node["alive"].as_bool().unwrap_or(false))
        };
        Ok(nodes.iter().map(member).collect())
    }

    /// The board has settled: it sees exactly these boards alive, nobody is on the way in or
    /// out, and its first successor is the next of them in id order.
    ///
    /// # Errors
    /// In words.
    pub fn sees_ring(&self, ids: &[String]) -> Result<(), String> {
        let mut alive: Vec<_> = self.members()?;
        alive.retain(|(_, alive)| *alive);
        let mut alive: Vec<_> = alive.into_iter().map(|(id, _)| id).collect();
        alive.sort();
        let mut expected = ids.to_vec();
        expected.sort();
        if alive != expected {
            return Err(format!(
                "{} sees {} of {} boards",
                self.name,
                alive.len(),
                ids.len()
            ));
        }
        let fingers = self.call("get_ring_fingers", json!({}));
        let fingers = fingers.map_err(|error| format!("{}: {error:?}", self.name))?;
        let at = expected.iter().position(|id| *id == self.id);
        let at = at.ok_or_else(|| format!("{} is not among those expected", self.name))?;
        let next = &expected[(at + 1) % expected.len()];
        let successor = fingers["successors"][0]["id"].as_str().unwrap_or(&self.id);
        match successor == next {
            true => Ok(()),
            false => Err(format!(
                "{}: the successor is {successor}, not {next}",
                self.name
            )),
        }
    }

    /// Stops or continues it.
    pub fn set_paused(&self, paused: bool) {
        let signal = if paused {
            Signal::SIGSTOP
        } else {
            Signal::SIGCONT
        };
        self.signal(signal);
    }

    /// Asks it to end and waits for that.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::SIGTERM);
        self.wait_exit(STOP_TIME_MAX)
    }
}

// Not to `Daemon`: its client would connect from the namespace of the test, not of the board.
impl Deref for Node<'_> {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.daemon
    }
}

impl DerefMut for Node<'_> {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.daemon
    }
}

/// The program under test: the one just built, unless ROUNDEL_BINARY names another.
pub fn binary(built: &str) -> String {
    std::env::var("ROUNDEL_BINARY").unwrap_or_else(|_| built.to_owned())
}

/// A JSON-RPC call from wherever this thread is.
///
/// # Errors
/// The error that is answered, or one of code 0.
pub fn call(to: SocketAddr, method: &str, params: Value) -> Result<Value, RpcError> {
    match Client::new(to, REQUEST_TIMEOUT).try_call(method, params) {
        Ok(Ok(result)) => Ok(result),
        Ok(Err(error)) => Err(RpcError {
            code: error["code"].as_i64().unwrap_or(0),
            message: format!(
                "{}: {}",
                error["message"].as_str().unwrap_or_default(),
                error["data"]["reason"].as_str().unwrap_or_default()
            ),
        }),
        Err(error) => Err(RpcError {
            code: 0,
            message: error.to_string(),
        }),
    }
}
