//! A roundel process on a lab host: starting, calling, measuring and stopping it.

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

/// Deadline for a process to print its `ready` line.
const READY_TIME_MAX: Duration = Duration::from_secs(30);
/// Deadline for a process to exit after SIGTERM. A handoff may take a while.
const STOP_TIME_MAX: Duration = Duration::from_secs(70);
/// The timeout for connecting to a board, and for each read and write.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Options for starting a process.
pub struct StartOptions<'a> {
    /// The board's name, which also names its log file.
    pub name: String,
    /// The data directory, relative to the lab's directory.
    pub data: String,
    /// The cluster name.
    pub cluster: &'a str,
    /// The value of `--interface`, if any.
    pub interface: Option<&'a str>,
    /// The value of `--ring-mode`, if any.
    pub ring_mode: Option<&'a str>,
}

impl StartOptions<'_> {
    /// Returns the default options for host `board`.
    pub fn on(board: usize) -> StartOptions<'static> {
        StartOptions {
            name: format!("n{}", board + 1),
            data: format!("data{}", board + 1),
            cluster: "lab",
            interface: Some("eth0"),
            ring_mode: None,
        }
    }
}

/// Makes the board with the default options on host `board` leave its ring on SIGTERM, from its
/// next start.
pub fn leave_on_terminate(lab: &Lab, board: usize) {
    let name = StartOptions::on(board).name;
    let path = lab.directory().join(format!("{name}.toml"));
    std::fs::write(path, "on_terminate = 'leave'\n").expect("the lab's directory is there");
}

/// A running roundel process. Killed on drop.
pub struct Node<'a> {
    lab: &'a Lab,
    board: usize,
    daemon: Daemon,
    /// The board's name.
    pub name: String,
    /// The board's id. Empty until the process is ready.
    pub id: String,
    endpoint: Option<SocketAddr>,
    /// The `ready` line that the process printed.
    pub ready: String,
}

/// A JSON-RPC error.
#[derive(Clone, Debug, PartialEq)]
pub struct RpcError {
    /// The error code, or 0 if there was no JSON-RPC response.
    pub code: i64,
    /// The error message, followed by its reason.
    pub message: String,
}

impl<'a> Node<'a> {
    /// Starts a process with the default options and waits until it is ready.
    pub fn start(lab: &'a Lab, board: usize) -> Self {
        let mut node = Node::spawn(lab, board, StartOptions::on(board));
        node.wait_ready();
        node
    }

    /// Like [`Node::start`], with a name and the text of a configuration file.
    pub fn start_configured(lab: &'a Lab, board: usize, name: &str, settings: &str) -> Self {
        let path = lab.directory().join(format!("{name}.toml"));
        std::fs::write(path, settings).expect("the lab's directory is there");
        let start = StartOptions {
            name: name.to_owned(),
            ..StartOptions::on(board)
        };
        let mut node = Node::spawn(lab, board, start);
        node.wait_ready();
        node
    }

    /// Starts a process without waiting until it is ready. The process is killed when the lab is
    /// dropped. If the lab's directory has a file NAME.toml, that is its configuration. A file
    /// NAME.code is the owner code on its SD card.
    pub fn spawn(lab: &'a Lab, board: usize, start: StartOptions) -> Self {
        let path = |ending: &str| lab.directory().join(format!("{}.{ending}", start.name));
        let (output, errors) = (path("out"), path("log"));
        let configured = Some(path("toml")).filter(|path| path.exists());
        let mut command = Launch::new(&lab.program, lab.directory().join(&start.data))
            .cluster(start.cluster)
            .name(&start.name)
            .optional("--interface", start.interface)
            .optional("--ring-mode", start.ring_mode)
            .optional("--config", configured)
            .optional(
                "--owner-code",
                Some(path("code")).filter(|path| path.exists()),
            )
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

    /// Waits for the `ready` line, and reads the board's id and address from it.
    pub fn wait_ready(&mut self) {
        self.daemon.wait_ready();
        self.ready = self.daemon.ready_line().expect("the node is ready");
        self.id = self.daemon.ready_field("id").expect("the line has an id");
        self.endpoint = Some(self.daemon.address);
    }

    /// Returns the host that the process runs on.
    pub fn board(&self) -> &'a Board {
        self.lab.board(self.board)
    }

    /// Returns the index of that host in the lab.
    pub fn index(&self) -> usize {
        self.board
    }

    /// Returns the board's HTTP address.
    pub fn endpoint(&self) -> SocketAddr {
        self.endpoint.expect("the node was ready")
    }

    /// Overrides the HTTP address, for example after the host's address has changed.
    pub fn set_endpoint(&mut self, endpoint: SocketAddr) {
        self.endpoint = Some(endpoint);
    }

    /// Calls a JSON-RPC method from the board's own host.
    ///
    /// # Errors The board's error, or code 0 if there was no JSON-RPC response.
    pub fn call(&self, method: &str, params: Value) -> Result<Value, RpcError> {
        let to = self.endpoint();
        let method = method.to_owned();
        self.board().agent().run(move || call(to, &method, params))
    }

    /// Stores a value and returns the result of the call.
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

    /// Returns `(id, alive)` for each board that this board lists, in its order.
    ///
    /// # Errors A description of the failed call.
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

    /// Checks that the board sees exactly `ids` online, and that its first successor is the next of
    /// them in id order.
    ///
    /// # Errors A description of the mismatch or the failed call.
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

    /// Sends SIGSTOP or SIGCONT.
    pub fn set_paused(&self, paused: bool) {
        let signal = if paused {
            Signal::SIGSTOP
        } else {
            Signal::SIGCONT
        };
        self.signal(signal);
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::SIGTERM);
        self.wait_exit(STOP_TIME_MAX)
    }
}

// The target is `Process` and not `Daemon`, whose client would connect from the test's network
// namespace instead of the board's.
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

/// Returns the executable under test: ROUNDEL_BINARY if set, otherwise the one just built.
pub fn binary(built: &str) -> String {
    std::env::var("ROUNDEL_BINARY").unwrap_or_else(|_| built.to_owned())
}

/// Makes a JSON-RPC call from the calling thread's network namespace.
///
/// # Errors The board's error, or code 0 if there was no JSON-RPC response.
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
