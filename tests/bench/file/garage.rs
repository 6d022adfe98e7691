//! Garage on three nodes, set to give roundel's guarantees: three replicas, with data and metadata
//! synced before a write is acknowledged. Compression is off, since roundel has none.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use roundel_test_support::wait;
use serde_json::Value;
use tempfile::TempDir;

use super::s3::{Credentials, REGION, hex};
use crate::fault::Fault;
use crate::ours::random;
use crate::process::{Process, START_TIME_MAX, free_ports};
use crate::row::Context;

const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

/// A running cluster with a layout and an S3 key.
pub struct Garage {
    pub processes: Vec<Process>,
    pub addresses: Vec<SocketAddr>,
    pub credentials: Credentials,
    program: PathBuf,
    // Declared after the processes, so that it is removed once they have exited.
    dir: TempDir,
}

impl Garage {
    pub fn start(context: &Context, dir: TempDir) -> Result<Self, Fault> {
        let program = context.files.garage.as_ref().ok_or_else(|| {
            Fault::new(
                "name Garage with --garage; docs/reference/performance.md says how to install it",
            )
        })?;
        let mut garage = Garage {
            processes: Vec::new(),
            addresses: Vec::new(),
            credentials: Credentials {
                access_key: format!("GK{}", hex(&random::<12>()?)),
                secret_key: hex(&random::<32>()?),
            },
            program: (program.canonicalize())
                .map_err(|error| Fault::from(error).context(program.display()))?,
            dir,
        };
        let secret = hex(&random::<32>()?);
        for (name, ports) in NODES.iter().zip(free_ports::<6>()?.chunks(2)) {
            let file = format!("{name}.toml");
            let text = configuration(name, &secret, ports[0], ports[1]);
            fs::write(garage.dir().join(&file), text)?;
            // By default Garage logs every request.
            let program = garage.program.display().to_string();
            let args = ["RUST_LOG=warn", &program, "-c", &file, "server"];
            let mut process = Process::start(garage.dir(), name, Path::new("env"), args)?;
            let address = SocketAddr::from(([127, 0, 0, 1], ports[1]));
            process.wait_until_listening(address)?;
            garage.processes.push(process);
            garage.addresses.push(address);
        }
        garage.form()?;
        Ok(garage)
    }

    /// The directory that holds the nodes' directories.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Connects the nodes, gives each a zone of its own, and adds the key.
    fn form(&self) -> Result<(), Fault> {
        let first = NODES[0];
        for (index, node) in NODES.iter().enumerate() {
            let peer = self.run(node, "node id -q")?;
            for earlier in &NODES[..index] {
                self.run(earlier, &format!("node connect {peer}"))?;
            }
            let id = peer.split('@').next().unwrap_or_default();
            self.run(first, &format!("layout assign -z {node} -c 100G {id}"))?;
        }
        self.run(first, "layout apply --version 1")?;
        for node in NODES {
            wait::poll(START_TIME_MAX, super::POLL, || {
                let health = self.run(node, "json-api GetClusterHealth")?;
                match serde_json::from_str::<Value>(&health)?["status"] == "healthy" {
                    true => Ok(()),
                    false => Err(Fault::new(format!("{node} of Garage: {health}"))),
                }
            })?;
        }
        let (key, secret) = (&self.credentials.access_key, &self.credentials.secret_key);
        self.run(first, &format!("key import --yes {key} {secret}"))?;
        self.run(first, &format!("key allow --create-bucket {key}"))?;
        Ok(())
    }

    /// Runs a command of Garage against a node, and returns its standard output.
    fn run(&self, node: &str, words: &str) -> Result<String, Fault> {
        let mut command = Command::new(&self.program);
        command.args(["-c", &format!("{node}.toml")]);
        let output = (command.args(words.split(' ')).current_dir(self.dir())).output()?;
        let [text, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        match output.status.success() {
            true => Ok(text.trim().to_owned()),
            false => Err(Fault::new(format!("garage {words}: {errors}"))),
        }
    }
}

fn configuration(name: &str, secret: &str, rpc_port: u16, s3_port: u16) -> String {
    format!(
        r#"metadata_dir = "{name}/metadata"
data_dir = "{name}/data"
db_engine = "lmdb"
replication_factor = 3
metadata_fsync = true
data_fsync = true
compression_level = "none"
rpc_bind_addr = "127.0.0.1:{rpc_port}"
rpc_public_addr = "127.0.0.1:{rpc_port}"
rpc_secret = "{secret}"

[s3_api]
s3_region = "{REGION}"
api_bind_addr = "127.0.0.1:{s3_port}"
"#
    )
}
