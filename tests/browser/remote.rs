//! A board on another host, which the browser reaches over a cable as 10.0.0.1.

use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

use nix::sched::{CloneFlags, unshare};
use nix::unistd::gettid;
use roundel_test_support::client::Client;

use crate::process::{DEADLINE, Ring};

pub const OWNER_CODE: &str = "0123-4567";

/// Work on the boards' host.
type Task = Box<dyn FnOnce(&mut Ring) + Send>;

/// A board that runs from a fresh SD card in its own network namespace, until it is dropped.
pub struct RemoteBoard {
    /// The board's thread ends when this is dropped, and the board with it.
    running: Option<Sender<Task>>,
    thread: Option<JoinHandle<()>>,
    pub data_dir: PathBuf,
}

impl RemoteBoard {
    /// Starts the board, and gives the calling thread's namespace the address 10.0.0.2.
    pub fn start() -> Self {
        Self::start_ring(&["attic"])
    }

    /// The same, with further boards on the next ports.
    pub fn start_ring(names: &'static [&str]) -> Self {
        let laptop = gettid();
        let (started, is_started) = channel();
        let (running, is_running) = channel::<Task>();
        let thread = thread::spawn(move || {
            unshare(CloneFlags::CLONE_NEWNET).expect("root may make namespaces");
            ip(&[
                "link set lo up",
                &format!("link add lan0 type veth peer name lan1 netns {laptop}"),
                "address add 10.0.0.1/24 dev lan0",
                "link set lan0 up",
            ]);
            started.send(PathBuf::new()).expect("the laptop waits");
            let first = is_running.recv();
            drop(first.expect("the laptop's end of the cable is up"));
            let mut ring = Ring::with_owner_code("lan0", names, OWNER_CODE);
            started
                .send(ring.boards()[0].data_dir())
                .expect("the laptop waits");
            is_running.iter().for_each(|task| task(&mut ring));
        });
        is_started.recv().expect("the cable is there");
        // An IPv6 address that appears later would make the browser abort its requests.
        ip(&[
            "link set lan1 addrgenmode none",
            "address add 10.0.0.2/24 dev lan1",
            "link set lan1 up",
        ]);
        running.send(Box::new(|_| ())).expect("the board waits");
        RemoteBoard {
            data_dir: is_started.recv().expect("the board runs"),
            running: Some(running),
            thread: Some(thread),
        }
    }

    /// Runs `task` on the boards' host.
    pub fn with<T: Send + 'static>(&self, task: impl FnOnce(&mut Ring) -> T + Send + 'static) -> T {
        let (done, result) = channel();
        let task = move |ring: &mut Ring| drop(done.send(task(ring)));
        let running = self.running.as_ref().expect("it is not dropped");
        running.send(Box::new(task)).expect("the boards run");
        result.recv().expect("the task has ended")
    }

    /// Returns a client without credentials.
    pub fn client() -> Client {
        Client::new(([10, 0, 0, 1], 38_400).into(), DEADLINE)
    }
}

impl Drop for RemoteBoard {
    fn drop(&mut self) {
        self.running = None;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn ip(lines: &[&str]) {
    for line in lines {
        let status = Command::new("ip").args(line.split(' ')).status();
        assert!(status.expect("ip runs (iproute2)").success(), "ip {line}");
    }
}
