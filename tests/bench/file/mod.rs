//! The systems that store files, roundel and Garage, behind one interface.

mod cgroup;
mod disk;
mod garage;
mod s3;

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use roundel_test_support::wait;
use serde_json::json;

pub use cgroup::MemoryLimit;
pub use disk::Disk;
pub use s3::{BUCKET, Credentials, REGION, S3Client, fill};

use crate::fault::Fault;
use crate::ours::{Ring, call_method};
use crate::process::{Process, START_TIME_MAX, free_ports};
use crate::row::Context;
use garage::Garage;

pub const ROUNDEL: &str = "roundel";
pub const GARAGE: &str = "garage";
/// The number of nodes, each of which stores every byte.
pub const REPLICAS: u64 = 3;
pub const MB: u64 = 1_000_000;
/// Interval between checks that walk a data directory or ask a server.
pub const POLL: Duration = Duration::from_millis(200);
/// Timeout for the slowest node to store its replicas.
pub const REPLICATION_TIME_MAX: Duration = Duration::from_secs(300);
/// Free space that a row leaves on the disk. Boards refuse files on a disk that is nearly full.
const SPARE_BYTES: u64 = 2_000 * MB;

enum Servers {
    Roundel(Ring),
    Garage(Garage),
}

/// Three nodes of one system, with an S3 key and an empty bucket.
pub struct Cluster {
    servers: Servers,
    /// The S3 address of each node.
    pub addresses: Vec<SocketAddr>,
    pub credentials: Credentials,
}

impl Cluster {
    /// Starts [`ROUNDEL`] or [`GARAGE`].
    pub fn start(context: &Context, system: &str) -> Result<Self, Fault> {
        Cluster::start_on(context, system, &[])
    }

    /// Like [`Cluster::start`], with the first nodes on these disks.
    pub fn start_on(context: &Context, system: &str, disks: &[Disk]) -> Result<Self, Fault> {
        let dir = context.temp_dir(system)?;
        for (index, disk) in disks.iter().enumerate() {
            let data = disk.path().join("data");
            fs::create_dir(&data)?;
            symlink(data, dir.path().join(format!("node-{}", index + 1)))?;
        }
        if system == ROUNDEL {
            let settings = format!("tombstone_age_s = {}\n", context.files.tombstone_age_s);
            let (program, ports) = (&context.binary, free_ports::<3>()?);
            let ring = Ring::start_in(dir, program, &ports, &settings)?;
            return Cluster::of_ring(ring);
        }
        let garage = Garage::start(context, dir)?;
        let (addresses, credentials) = (garage.addresses.clone(), garage.credentials.clone());
        Cluster::with_bucket(Servers::Garage(garage), addresses, credentials)
    }

    /// Prepares a ring that has just been started.
    pub fn of_ring(mut ring: Ring) -> Result<Self, Fault> {
        ring.settle()?;
        let (addresses, credentials) = (ring.addresses.clone(), make_key(ring.addresses[0])?);
        Cluster::with_bucket(Servers::Roundel(ring), addresses, credentials)
    }

    /// Like [`Cluster::of_ring`], with a bucket that logs no writes.
    pub fn without_trash(mut ring: Ring) -> Result<Self, Fault> {
        ring.settle()?;
        let none = json!({"default": true, "keep_s": 0});
        call_method(ring.addresses[0], "set_history", &none)?;
        Cluster::of_ring(ring)
    }

    fn with_bucket(
        servers: Servers,
        addresses: Vec<SocketAddr>,
        credentials: Credentials,
    ) -> Result<Self, Fault> {
        create_bucket(&addresses, &credentials)?;
        Ok(Cluster {
            servers,
            addresses,
            credentials,
        })
    }

    /// Connects to a node. Numbers beyond the last node wrap around.
    pub fn client(&self, number: usize) -> Result<S3Client, Fault> {
        let address = self.addresses[number % self.addresses.len()];
        S3Client::connect(address, &self.credentials)
    }

    /// Returns the boards of a cluster of [`ROUNDEL`].
    pub fn ring(&mut self) -> Result<&mut Ring, Fault> {
        match &mut self.servers {
            Servers::Roundel(ring) => Ok(ring),
            Servers::Garage(_) => Err(Fault::new("Garage has no ring")),
        }
    }

    pub fn processes(&self) -> &[Process] {
        match &self.servers {
            Servers::Roundel(ring) => &ring.processes,
            Servers::Garage(garage) => &garage.processes,
        }
    }

    /// Returns the disk space that each node takes.
    pub fn disk_bytes(&self) -> Vec<u64> {
        let root = match &self.servers {
            Servers::Roundel(ring) => ring.dir(),
            Servers::Garage(garage) => garage.dir(),
        };
        let directories = (1..=REPLICAS).map(|node| root.join(format!("node-{node}")));
        directories.map(|path| disk_bytes(&path)).collect()
    }

    /// Waits until each node takes `bytes` more than it did `before`. Both systems acknowledge an
    /// upload when two nodes have it.
    pub fn wait_for_replicas(&self, before: &[u64], bytes: u64) -> Result<(), Fault> {
        wait::poll(REPLICATION_TIME_MAX, POLL, || {
            let now = self.disk_bytes();
            // A database may shrink a little meanwhile.
            let has_all = |(now, before): (&u64, &u64)| *now >= before + bytes / 100 * 99;
            match now.iter().zip(before).all(has_all) {
                true => Ok(()),
                false => Err(Fault::new(format!("a replica is missing: {now:?} bytes"))),
            }
        })
    }

    /// Returns the highest resident memory that any node has had, in MB.
    pub fn peak_memory_mb(&self) -> Result<f64, Fault> {
        let mut peak_kib = 0;
        for process in self.processes() {
            let status = PathBuf::from(format!("/proc/{}/status", process.pid()));
            let kib = status_field(&status, "VmHWM:");
            peak_kib = peak_kib.max(kib.ok_or_else(|| process.fault("it has ended"))?);
        }
        Ok((peak_kib * 1_024) as f64 / 1e6)
    }
}

/// Makes an S3 key on a board.
pub fn make_key(board: SocketAddr) -> Result<Credentials, Fault> {
    let make = || call_method(board, "_make_s3_key", &json!({"scope": "write"}));
    let key = wait::poll(START_TIME_MAX, POLL, make)?;
    let member = |name: &str| match key[name].as_str() {
        Some(text) => Ok(text.to_owned()),
        None => Err(Fault::new(format!("make_s3_key returns no {name}"))),
    };
    Ok(Credentials {
        access_key: member("access_key")?,
        secret_key: member("secret_key")?,
    })
}

/// Creates the bucket, and waits until every node accepts writes to it.
pub fn create_bucket(nodes: &[SocketAddr], credentials: &Credentials) -> Result<(), Fault> {
    let connect = |address| S3Client::connect(address, credentials);
    wait::poll(START_TIME_MAX, POLL, || connect(nodes[0])?.create_bucket())?;
    for address in nodes {
        wait::poll(START_TIME_MAX, POLL, || connect(*address)?.put("first", 1))?;
    }
    Ok(())
}

/// Fails unless the disk has room for `bytes` more.
pub fn require_room(context: &Context, bytes: u64) -> Result<(), Fault> {
    let disk = nix::sys::statvfs::statvfs(context.dir())?;
    let free_mb = disk.blocks_available() * disk.fragment_size() / MB;
    match (bytes + SPARE_BYTES) / MB {
        needed_mb if needed_mb <= free_mb => Ok(()),
        needed_mb => Err(Fault::new(format!(
            "this row needs {needed_mb} MB and {free_mb} MB are free; choose smaller sizes (see \
             --help), or another disk with --out"
        ))),
    }
}

/// Returns the disk space of everything below a path.
pub fn disk_bytes(path: &Path) -> u64 {
    // A server may remove a file at any time.
    let own = fs::symlink_metadata(path).map_or(0, |it| it.blocks() * 512);
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    own + entries.map(|it| disk_bytes(&it.path())).sum::<u64>()
}

/// Returns the number after `name` in a file such as `/proc/PID/status`.
pub fn status_field(path: &Path, name: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    let mut lines = text.lines();
    let rest = lines.find_map(|line| line.trim_start().strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}
