//! Namespaces that keep a test's traffic and mounts away from the host.
//!
//! [`isolated`] runs a test on a thread with its own network namespace, which has only `lo`, and
//! its own mount namespace. [`Lan`] joins several network namespaces with a bridge. Both need root
//! and iproute2.

use std::fs::File;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use nix::sched::{CloneFlags, setns, unshare};

static LAN_COUNT: AtomicU32 = AtomicU32::new(0);
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// Runs `work` in isolated network and mount namespaces, which its child processes inherit.
///
/// # Panics
/// If not run as root, or if `work` panics.
pub fn isolated<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    assert_root();
    crate::load::wait_for_room();
    let run = || {
        let flags = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS;
        unshare(flags).expect("root may make namespaces");
        run("mount", &["--make-rprivate", "/"]);
        run("ip", &["link", "set", "lo", "up"]);
        reserve_board_ports();
        work()
    };
    let joined = thread::scope(|scope| scope.spawn(run).join());
    joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Like [`isolated`], but one test at a time, for tests that measure time.
pub fn exclusive<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let _guard = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    isolated(work)
}

/// Reserves the boards' ports in the calling thread's network namespace. They lie in Linux's
/// ephemeral range, so a client could otherwise take one as its source port.
pub fn reserve_board_ports() {
    let list = "/proc/sys/net/ipv4/ip_local_reserved_ports";
    std::fs::write(list, "38400-38431,38480,55551").expect("root may configure its own namespace");
}

/// Runs a program that must succeed.
pub fn run(program: &str, arguments: &[&str]) {
    let output = Command::new(program).args(arguments).output();
    let output = output.unwrap_or_else(|error| panic!("{program} runs: {error}"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {errors}");
}

/// A LAN of network namespaces on one bridge. Host `n` has the address 192.0.2.(n+1)/24 on `eth0`.
pub struct Lan {
    name: String,
    hosts: usize,
}

impl Lan {
    /// Creates the namespaces and connects the hosts to the bridge.
    pub fn new(hosts: usize) -> Self {
        assert_root();
        let count = LAN_COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("rdt{}-{count}", std::process::id());
        let lan = Lan { name, hosts };
        let bridge = lan.bridge();
        ip(&["netns", "add", &bridge]);
        ip(&["-n", &bridge, "link", "set", "lo", "up"]);
        ip(&["-n", &bridge, "link", "add", "br0", "type", "bridge"]);
        ip(&["-n", &bridge, "link", "set", "br0", "up"]);
        for host in 0..hosts {
            let name = lan.host(host);
            let port = format!("p{host}");
            ip(&["netns", "add", &name]);
            ip(&["-n", &name, "link", "set", "lo", "up"]);
            let reserved = enter(&name, reserve_board_ports).join();
            reserved.expect("the ports are reserved");
            let peer = ["peer", "name", "eth0", "netns", &name];
            let link = ["-n", &bridge, "link", "add", &port, "type", "veth"];
            ip(&[&link[..], &peer[..]].concat());
            ip(&["-n", &bridge, "link", "set", &port, "master", "br0", "up"]);
            ip(&["-n", &name, "link", "set", "eth0", "up"]);
            let address = format!("192.0.2.{}/24", host + 1);
            lan.ip(host, &["address", "add", &address, "dev", "eth0"]);
        }
        lan
    }

    /// The namespace of a host.
    pub fn host(&self, host: usize) -> String {
        format!("{}-h{host}", self.name)
    }

    /// The namespace of the bridge.
    pub fn bridge(&self) -> String {
        format!("{}-sw", self.name)
    }

    /// Sets a host's bridge port `up` or `down`, as if plugging or pulling its cable.
    pub fn set_port(&self, host: usize, state: &str) {
        let port = format!("p{host}");
        ip(&["-n", &self.bridge(), "link", "set", &port, state]);
    }

    /// Runs `ip` inside a host.
    pub fn ip(&self, host: usize, arguments: &[&str]) {
        let name = self.host(host);
        ip(&[&["-n", &name], arguments].concat());
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        let hosts = (0..self.hosts).map(|host| self.host(host));
        for name in hosts.chain([self.bridge()]) {
            // Ignore errors: the namespace may never have been created.
            let _ = Command::new("ip").args(["netns", "del", &name]).output();
        }
    }
}

fn ip(arguments: &[&str]) {
    run("ip", arguments);
}

/// Runs `work` on a thread of its own inside a namespace.
pub fn enter<T: Send + 'static>(
    namespace: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let path = format!("/run/netns/{namespace}");
    thread::spawn(move || {
        let file = File::open(&path).expect("the namespace was made");
        setns(file, CloneFlags::CLONE_NEWNET).expect("root may enter a namespace");
        work()
    })
}

/// Builds a command that runs `program` inside a namespace.
pub fn command(namespace: &str, program: &str) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", namespace, program]);
    command
}

/// The stdout and stderr of a finished program.
pub fn text(output: &Output) -> String {
    let parts = [&output.stdout, &output.stderr];
    parts.map(|part| String::from_utf8_lossy(part)).concat()
}

fn assert_root() {
    assert!(
        nix::unistd::geteuid().is_root(),
        "this test makes namespaces and needs root: run it as root or in a container with \
         CAP_SYS_ADMIN and CAP_NET_ADMIN"
    );
}
