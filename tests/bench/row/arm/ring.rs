//! A ring of three boards that run under QEMU's user mode, which counts their instructions.
//!
//! QEMU implements neither `IP_MULTICAST_ALL` nor `IP_MULTICAST_IF`, so an emulated board can
//! neither listen on IPv4 nor discover others. Native boards therefore form the ring and move to
//! `::1` one at a time. The emulated boards then start on their data, which has those addresses.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Launch;
use roundel_test_support::process::{Process, bound_command};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::fault::Fault;
use crate::ours::{call_method, random, write_private};
use crate::process::free_ports;

const BOARDS: usize = 3;
/// Timeout for a board to stop, and for the ring to settle.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// Interval between checks of the ring. Each check takes an emulated board many milliseconds.
const POLL: Duration = Duration::from_millis(100);

/// The programs that make up an emulated board, as absolute paths.
pub struct Emulator {
    pub qemu: PathBuf,
    /// The compiled `plugin.c`.
    pub plugin: PathBuf,
    /// The static aarch64 roundel.
    pub binary: PathBuf,
}

/// An emulated processor.
#[derive(Clone, Copy, Debug)]
pub struct Processor {
    /// QEMU's name for it.
    model: &'static str,
    /// Whether it has instructions for AES and SHA-256.
    has_crypto: bool,
}

impl Processor {
    pub const PI_4: Self = Processor {
        model: "cortex-a72",
        has_crypto: false,
    };
    pub const PI_5: Self = Processor {
        model: "cortex-a76",
        has_crypto: true,
    };
}

/// Three boards with a cluster key.
pub struct Ring {
    pub addresses: [SocketAddr; BOARDS],
    processes: Vec<Process>,
    dir: PathBuf,
    cluster: String,
}

impl Ring {
    /// Forms a ring on `::1` with the program `native`, and keeps its files in `dir`.
    pub fn form(dir: &Path, native: &Path) -> Result<Self, Fault> {
        let key = ClusterKey::new(0, random()?);
        write_private(&dir.join("cluster.key"), &key.to_text())?;
        let mut ring = Ring {
            addresses: free_ports()?.map(|port| (Ipv4Addr::LOCALHOST, port).into()),
            processes: Vec::new(),
            dir: dir.to_owned(),
            cluster: format!("bench-arm-{:08x}", u32::from_be_bytes(random()?)),
        };
        for board in 0..BOARDS {
            let process = ring.spawn(board, bound_command(native))?;
            ring.processes.push(process);
        }
        ring.wait_for("the ring forms", is_settled)?;
        for board in 0..BOARDS {
            ring.processes[board].signal(Signal::SIGTERM);
            ring.processes[board].wait_exit(WAIT_MAX);
            ring.addresses[board].set_ip(IpAddr::V6(Ipv6Addr::LOCALHOST));
            ring.processes[board] = ring.spawn(board, bound_command(native))?;
            let has_moved = |node: &&Value| node["addr"] == "::1";
            ring.wait_for("a board moves to ::1", |cluster| {
                nodes(cluster).filter(has_moved).count() > board
            })?;
        }
        ring.wait_for("the ring settles on ::1", is_settled)?;
        Ok(ring)
    }

    /// Restarts all boards on an emulated processor, and waits until the ring has settled.
    pub fn emulate(&mut self, emulator: &Emulator, processor: Processor) -> Result<(), Fault> {
        for process in &self.processes {
            process.signal(Signal::SIGTERM);
        }
        for mut process in self.processes.drain(..) {
            process.wait_exit(WAIT_MAX);
        }
        let crypto = if processor.has_crypto { "on" } else { "off" };
        for board in 0..BOARDS {
            let (plugin, count) = (emulator.plugin.display(), count_file(board));
            let mut command = bound_command(&emulator.qemu);
            command.args(["-cpu", processor.model, "-plugin"]);
            command.arg(format!("{plugin},count={count},crypto={crypto}"));
            command.arg(&emulator.binary);
            let process = self.spawn(board, command)?;
            self.processes.push(process);
        }
        self.wait_for("the emulated ring settles", is_settled)
    }

    /// Returns the instructions that the emulated boards have executed since they started.
    pub fn instructions(&self) -> Result<u64, Fault> {
        let read = |board| {
            let bytes = fs::read(self.dir.join(count_file(board)))?;
            Ok(u64::from_ne_bytes(bytes.as_slice().try_into()?))
        };
        (0..BOARDS).map(read).sum()
    }

    /// Starts a board at its current address. `command` ends with the roundel program.
    fn spawn(&self, board: usize, mut command: Command) -> Result<Process, Fault> {
        let (name, address) = (format!("node-{board}"), self.addresses[board]);
        let [config, output, log] =
            ["toml", "out", "log"].map(|ending| self.dir.join(format!("{name}.{ending}")));
        let ip = address.ip();
        // The emulator cannot ask the kernel for the account of a client.
        let settings = format!("bind_addr = '{ip}'\nloopback = 'admin'\n");
        fs::write(&config, settings)?;
        let launch = Launch::new(command.get_program(), &name)
            .cluster(&self.cluster)
            .name(&name)
            .interface("lo")
            .port(address.port())
            .option("--config", &config)
            .option("--key-file", "cluster.key");
        command.args(launch.arguments());
        command.env_remove("RUST_LOG").current_dir(&self.dir);
        Ok(Process::spawn_with_files(&mut command, &output, &log)?)
    }

    /// Waits until `check` accepts each board's description of the ring.
    fn wait_for(&self, what: &str, check: impl Fn(&Value) -> bool) -> Result<(), Fault> {
        for (address, process) in self.addresses.iter().zip(&self.processes) {
            let outcome = wait::poll(WAIT_MAX, POLL, || {
                let state = call_method(*address, "get_cluster_state", &json!({}))?;
                match check(&state["cluster"]) {
                    true => Ok(()),
                    false => Err(Fault::new(state.to_string())),
                }
            });
            outcome.map_err(|why| {
                let log = process.log();
                let last = log.lines().last().unwrap_or_default();
                Fault::new(format!("timeout until {what}: {why}\n    {last}"))
            })?;
        }
        Ok(())
    }
}

fn count_file(board: usize) -> String {
    format!("node-{board}.count")
}

fn nodes(cluster: &Value) -> impl Iterator<Item = &Value> {
    cluster["nodes"].as_array().into_iter().flatten()
}

fn is_settled(cluster: &Value) -> bool {
    let alive = nodes(cluster).filter(|node| node["alive"] == true);
    alive.count() == BOARDS && cluster["settled"] == true
}
