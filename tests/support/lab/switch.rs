//! A user-space Ethernet switch. It reads frames from the boards' ports and forwards them with
//! seeded delay, reordering, duplication and loss.
//!
//! The kernel bridge is bypassed meanwhile. Checksum and segmentation offloads are turned off
//! (`ethtool -K`), because frames read here must be complete.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, bind, recvfrom, send,
    setsockopt, socket, sockopt,
};
use nix::sys::time::{TimeVal, TimeValLike};

/// `PACKET_OUTGOING`: a frame that the switch itself sent.
const OUTGOING: u8 = 4;
/// Larger than any frame on these links.
const FRAME_BYTES_MAX: usize = 2_048;
/// How often a reader thread checks whether it must stop.
const POLL_INTERVAL_MS: i64 = 100;

/// The faults that the switch injects.
#[derive(Clone, Copy, Debug)]
pub struct FaultPlan {
    /// The same seed and the same frames give the same decisions.
    pub seed: u64,
    /// Bounds of the uniformly distributed delay. A delayed frame stays behind earlier frames.
    pub delay: (Duration, Duration),
    /// Share of frames that skip the delay and overtake others.
    pub reordered_percent: u64,
    /// Share of frames that are dropped.
    pub lost_percent: u64,
    /// Share of frames that are delivered twice.
    pub duplicated_percent: u64,
}

/// Frame counters of a switch.
#[derive(Clone, Copy, Debug, Default)]
pub struct FrameCounts {
    pub passed: u64,
    pub reordered: u64,
    pub lost: u64,
    pub duplicated: u64,
    /// Frames that could not be sent.
    pub failed: u64,
}

/// A running switch. Stops on drop.
pub struct Switch {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
    counts: Arc<Mutex<FrameCounts>>,
}

/// Opens a packet socket on interface `name` in the calling thread's namespace.
///
/// # Panics If there is no such interface.
pub fn open_port(name: &str) -> OwnedFd {
    let interfaces = nix::ifaddrs::getifaddrs().expect("interfaces can be listed");
    let address = interfaces
        .filter(|interface| interface.interface_name == name)
        .find_map(|interface| interface.address?.as_link_addr().copied())
        .unwrap_or_else(|| panic!("there is an interface {name}"));
    let port = socket(
        AddressFamily::Packet,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::EthAll,
    )
    .expect("root may read frames");
    bind(port.as_raw_fd(), &address).expect("the interface is there");
    setsockopt(&port, sockopt::RcvBufForce, &(4 << 20))
        .expect("root may configure its own namespace");
    let interval = TimeVal::milliseconds(POLL_INTERVAL_MS);
    setsockopt(&port, sockopt::ReceiveTimeout, &interval).expect("it is not zero");
    port
}

impl Switch {
    /// Starts forwarding between `ports`.
    pub fn start(ports: Vec<OwnedFd>, plan: FaultPlan) -> Self {
        let (stop, counts) = (Arc::new(AtomicBool::new(false)), Arc::default());
        let ports = Arc::new(ports);
        let (frames, queue) = mpsc::channel();
        let mut threads = Vec::new();
        for from in 0..ports.len() {
            let (ports, frames, stop) = (ports.clone(), frames.clone(), stop.clone());
            threads.push(thread::spawn(move || {
                read(&ports[from], from, &frames, &stop)
            }));
        }
        let forwarder = Forwarder {
            ports,
            plan,
            rng_state: plan.seed,
            mac_table: HashMap::new(),
            last_due: BTreeMap::new(),
            waiting: BinaryHeap::new(),
            sequence: 0,
            counts: Arc::clone(&counts),
        };
        threads.push(thread::spawn(move || forwarder.run(&queue)));
        Switch {
            stop,
            threads,
            counts,
        }
    }

    /// Returns the counters so far.
    pub fn counts(&self) -> FrameCounts {
        *self.counts.lock().expect("the lock is not poisoned")
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

type Frame = Arc<Vec<u8>>;

fn read(port: &OwnedFd, from: usize, frames: &mpsc::Sender<(usize, Frame)>, stop: &AtomicBool) {
    let mut bytes = [0; FRAME_BYTES_MAX];
    while !stop.load(Ordering::Relaxed) {
        // An error means that the read timed out, or that the cable is unplugged.
        let Ok((length, source)) = recvfrom::<LinkAddr>(port.as_raw_fd(), &mut bytes) else {
            continue;
        };
        if source.is_some_and(|source| source.pkttype() == OUTGOING) {
            continue;
        }
        if frames
            .send((from, Arc::new(bytes[..length].to_vec())))
            .is_err()
        {
            return;
        }
    }
}

struct Forwarder {
    ports: Arc<Vec<OwnedFd>>,
    plan: FaultPlan,
    rng_state: u64,
    /// The port on which each MAC address was last seen.
    mac_table: HashMap<[u8; 6], usize>,
    /// For each pair of ports, when the last queued frame is due.
    last_due: BTreeMap<(usize, usize), Instant>,
    /// Queued frames, ordered by due time and then by arrival.
    waiting: BinaryHeap<Reverse<(Instant, u64, usize, Frame)>>,
    sequence: u64,
    counts: Arc<Mutex<FrameCounts>>,
}

impl Forwarder {
    fn run(mut self, queue: &mpsc::Receiver<(usize, Frame)>) {
        loop {
            let now = Instant::now();
            while let Some(Reverse((due, ..))) = self.waiting.peek()
                && *due <= now
            {
                let Reverse((_, _, to, frame)) = self.waiting.pop().expect("it was just seen");
                let sent = send(self.ports[to].as_raw_fd(), &frame, MsgFlags::empty());
                self.count(|counts| match sent {
                    Ok(_) => counts.passed += 1,
                    Err(_) => counts.failed += 1,
                });
            }
            let due = self.waiting.peek().map(|Reverse((due, ..))| *due);
            let wait = due.map_or(Duration::from_secs(1), |due| {
                due.saturating_duration_since(now)
            });
            match queue.recv_timeout(wait) {
                Ok((from, frame)) => self.forward(from, &frame),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Queues a frame for its destination port, or floods it if that is unknown or multicast.
    fn forward(&mut self, from: usize, frame: &Frame) {
        let (Some(to), Some(source)) = (frame.first_chunk::<6>(), frame[6..].first_chunk::<6>())
        else {
            return;
        };
        self.mac_table.insert(*source, from);
        let known = self.mac_table.get(to).copied().filter(|_| to[0] & 1 == 0);
        let ports: Vec<usize> = match known {
            Some(port) => vec![port],
            None => (0..self.ports.len()).collect(),
        };
        for to in ports.into_iter().filter(|to| *to != from) {
            if self.chance(self.plan.lost_percent) {
                self.count(|counts| counts.lost += 1);
                continue;
            }
            let copies = match self.chance(self.plan.duplicated_percent) {
                true => {
                    self.count(|counts| counts.duplicated += 1);
                    2
                }
                false => 1,
            };
            for _ in 0..copies {
                self.delay(from, to, frame);
            }
        }
    }

    fn delay(&mut self, from: usize, to: usize, frame: &Frame) {
        let now = Instant::now();
        let due = if self.chance(self.plan.reordered_percent) {
            self.count(|counts| counts.reordered += 1);
            now
        } else {
            let (least, most) = self.plan.delay;
            let spread_us = (most - least).as_micros() as u64;
            let drawn = Duration::from_micros(self.next_random() % (spread_us + 1));
            let last = self.last_due.entry((from, to)).or_insert(now);
            *last = (*last).max(now + least + drawn);
            *last
        };
        self.sequence += 1;
        let entry = (due, self.sequence, to, frame.clone());
        self.waiting.push(Reverse(entry));
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.next_random() % 100 < percent
    }

    /// Returns the next pseudorandom number (splitmix64).
    fn next_random(&mut self) -> u64 {
        self.rng_state = self.rng_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.rng_state;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    fn count(&self, change: impl FnOnce(&mut FrameCounts)) {
        change(&mut self.counts.lock().expect("the lock is not poisoned"));
    }
}
