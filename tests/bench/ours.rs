//! Runs roundel nodes the way users run them.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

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

/// Whether a ring has a cluster key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The usual setup: a cluster key in a file.
    Keyed,
    /// `open = true`: traffic between boards is not authenticated.
    Open,
}

/// The nodes of one ring on `lo`, each with its own data directory.
pub struct Ring {
    pub processes: Vec<Process>,
    pub addresses: Vec<SocketAddr>,
    /// The cluster key, for clients that sign their requests.
    pub key: ClusterKey,
    // Declared after the processes, so that it is removed once they have exited.
    dir: TempDir,
}

impl Ring {
    /// Starts one node for each of `ports`, without waiting for them.
    pub fn start(context: &Context, access: Access, ports: &[u16]) -> Result<Self, Fault> {
        Ring::start_program(context, &context.binary, access, ports, "")
    }

    /// Like [`Ring::start`], with any roundel and more lines for its configuration file.
    pub fn start_program(
        context: &Context,
        program: &Path,
        access: Access,
        ports: &[u16],
        settings: &str,
    ) -> Result<Self, Fault> {
        let dir = context.temp_dir("roundel-")?;
        let key = ClusterKey::new(0, random()?);
        let open = match access {
            Access::Keyed => "",
            Access::Open => "open = true\n",
        };
        fs::write(
            dir.path().join("roundel.toml"),
            format!("on_terminate = \"stop\"\n{open}{settings}"),
        )?;
        write_private(&dir.path().join("cluster.key"), &key.to_text())?;
        // A unique cluster name keeps this ring apart from those of other runs.
        let cluster = format!("bench-{}-{:08x}", getpid(), u32::from_be_bytes(random()?));
        let mut processes = Vec::new();
        for (index, port) in ports.iter().enumerate() {
            let name = format!("node-{}", index + 1);
            let key_file = (access == Access::Keyed).then_some("cluster.key");
            let launch = Launch::new(program, &name)
                .cluster(&cluster)
                .name(&name)
                .interface("lo")
                .port(*port)
                .option("--config", "roundel.toml")
                .optional("--key-file", key_file);
            let args = launch.arguments();
            processes.push(Process::start(dir.path(), &name, program, args)?);
        }
        Ok(Ring {
            processes,
            addresses: ports
                .iter()
                .map(|port| SocketAddr::from(([127, 0, 0, 1], *port)))
                .collect(),
            key,
            dir,
        })
    }

    /// The directory that holds the nodes' data directories.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Starts three nodes and waits until they form one settled ring.
    pub fn of_three(context: &Context, access: Access) -> Result<Self, Fault> {
        let ports = crate::process::free_ports::<3>()?;
        let mut ring = Ring::start(context, access, &ports)?;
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
