//! Runs roundel nodes the way users run them.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::unistd::getpid;
use roundel::security::key::ClusterKey;
use roundel_test_support::client::Client;
use roundel_test_support::daemon::Launch;
use roundel_test_support::wait;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fault::Fault;
use crate::process::{POLL, Process, REQUEST_TIMEOUT, START_TIME_MAX};
use crate::row::Context;

/// The nodes of one ring on `lo`, with a cluster key and each with its own data directory.
pub struct Ring {
    pub processes: Vec<Process>,
    pub addresses: Vec<SocketAddr>,
    /// The cluster key, for clients that sign their requests.
    pub key: ClusterKey,
    program: PathBuf,
    /// The name and the command line of each node.
    launches: Vec<(String, Launch)>,
    // Declared after the processes, so that it is removed once they have exited.
    dir: TempDir,
}

impl Ring {
    /// Starts one node for each of `ports`, without waiting for them.
    pub fn start(context: &Context, ports: &[u16]) -> Result<Self, Fault> {
        Ring::start_program(context, &context.binary, ports, "")
    }

    /// Like [`Ring::start`], with any roundel and more lines for its configuration file.
    pub fn start_program(
        context: &Context,
        program: &Path,
        ports: &[u16],
        settings: &str,
    ) -> Result<Self, Fault> {
        Ring::start_in(context.temp_dir("roundel-")?, program, ports, settings)
    }

    /// Like [`Ring::start_program`], with the data directories `node-1`, `node-2`, … of `dir`.
    pub fn start_in(
        dir: TempDir,
        program: &Path,
        ports: &[u16],
        settings: &str,
    ) -> Result<Self, Fault> {
        let key = ClusterKey::new(0, random()?);
        fs::write(
            dir.path().join("roundel.toml"),
            format!("on_terminate = \"stop\"\n{settings}"),
        )?;
        write_private(&dir.path().join("cluster.key"), &key.to_text())?;
        // A unique cluster name keeps this ring apart from those of other runs.
        let cluster = format!("bench-{}-{:08x}", getpid(), u32::from_be_bytes(random()?));
        let mut launches = Vec::new();
        for (index, port) in ports.iter().enumerate() {
            let name = format!("node-{}", index + 1);
            let launch = Launch::new(program, &name)
                .cluster(&cluster)
                .name(&name)
                .interface("lo")
                .port(*port)
                .option("--config", "roundel.toml")
                .option("--key-file", "cluster.key");
            launches.push((name, launch));
        }
        let mut ring = Ring {
            processes: Vec::new(),
            addresses: ports
                .iter()
                .map(|port| SocketAddr::from(([127, 0, 0, 1], *port)))
                .collect(),
            key,
            program: program.to_owned(),
            launches,
            dir,
        };
        ring.spawn_nodes()?;
        Ok(ring)
    }

    /// Kills all nodes and starts them on their data again, without waiting for them.
    pub fn kill_and_restart(&mut self) -> Result<(), Fault> {
        self.processes.clear();
        self.spawn_nodes()
    }

    /// Starts the nodes that were taken from the end of `processes`, without waiting for them.
    pub fn spawn_nodes(&mut self) -> Result<(), Fault> {
        for (name, launch) in &self.launches[self.processes.len()..] {
            let process = Process::start(self.dir.path(), name, &self.program, launch.arguments());
            self.processes.push(process?);
        }
        Ok(())
    }

    /// The directory that holds the nodes' data directories.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Starts three nodes and waits until they form one settled ring.
    pub fn of_three(context: &Context) -> Result<Self, Fault> {
        let ports = crate::process::free_ports::<3>()?;
        let mut ring = Ring::start(context, &ports)?;
        ring.settle()?;
        Ok(ring)
    }

    /// Waits until every node sees all the others and none is still joining.
    pub fn settle(&mut self) -> Result<(), Fault> {
        let count = self.processes.len();
        for (process, address) in self.processes.iter_mut().zip(&self.addresses) {
            process.wait_for("it sees the whole ring, settled", |_| {
                let state = call_method(*address, "get_cluster_state", &json!({})).ok()?;
                let nodes = state["cluster"]["nodes"].as_array()?;
                let alive = nodes.iter().filter(|node| node["alive"] == true).count();
                (alive == count && state["cluster"]["settled"] == true).then_some(())
            })?;
        }
        Ok(())
    }
}

pub fn random<const N: usize>() -> Result<[u8; N], Fault> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)?;
    Ok(bytes)
}

/// Writes a file with mode 0600. roundel rejects a key file that others can read.
pub fn write_private(path: &Path, text: &str) -> Result<(), Fault> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let mut options = fs::OpenOptions::new();
    let mut file = options
        .create_new(true)
        .write(true)
        .mode(0o600)
        .open(path)?;
    Ok(file.write_all(text.as_bytes())?)
}

/// Calls a JSON-RPC method and returns its result.
///
/// # Errors
/// The connection fails, the request times out, or the node returns an error.
pub fn call_method(address: SocketAddr, method: &str, params: &Value) -> Result<Value, Fault> {
    let answer = Client::new(address, REQUEST_TIMEOUT).try_call(method, params.clone())?;
    answer.map_err(|error| Fault::new(format!("{address} answers {method}: {error}")))
}

/// Retries a put until two nodes have persisted it.
pub fn wait_for_durable_put(address: SocketAddr) -> Result<(), Fault> {
    let params = json!({"key": "bench/first", "value": "durable"});
    let put = || match call_method(address, "put", &params)? {
        written if written["acks"].as_u64() >= Some(2) => Ok(()),
        written => Err(Fault::new(written.to_string())),
    };
    wait::poll(START_TIME_MAX, POLL, put)
        .map_err(|why| why.context("no durable put since the start"))
}
