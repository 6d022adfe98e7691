//! The discovery driver: sockets, clock and interfaces for the SSDP machine.
//!
//! `proto/ssdp` handles the messages. Nothing received is trusted; it is only passed on as hints.
//! The driver opens sockets on every chosen interface, of which there may be none at first. It
//! feeds datagrams and time to the machine, and reads the interfaces again when netlink reports a
//! change. A socket error never stops it: a link whose sockets fail is retried. On shutdown it
//! sends `ssdp:byebye`. Source: UDA 2.0 §1.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

pub mod scope;
pub mod search;
pub(super) mod socket;
mod worker;

pub use search::{Found, FoundDevice, search, search_devices};

use super::interface::InterfaceAddress;
use roundel_base::endpoint::Name;
use roundel_base::hint::{Hint, HintMac};
use roundel_base::id::Id;
use roundel_base::rng;
use roundel_base::sync::lock;
use roundel_proto::ssdp::advertiser::Profile;
use roundel_proto::ssdp::{self, SharedDevice, Ssdp};
use roundel_wire::description::{Description, PATH};
use roundel_wire::ssdp::{BootId, Vendor};
use worker::Worker;

/// The configuration of discovery.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Interface names. If empty, all that look like LAN interfaces are used.
    pub interfaces: Vec<String>,
    /// Whether IPv6 links are used too. The HTTP port must then listen on IPv6.
    pub ipv6: bool,
    /// The port of every LOCATION.
    pub http_port: u16,
    /// CLUSTER.ROUNDEL.ORG.
    pub cluster: Name,
    /// NODE.ROUNDEL.ORG. The UDNs are derived from it.
    pub node: Id,
    /// BOOT.ROUNDEL.ORG.
    pub boot: u64,
    /// BOOTID.UPNP.ORG of this start, already durable; 31 bits.
    pub bootid: u32,
    /// The friendly name.
    pub name: Name,
    /// The device description to announce.
    pub description: Description,
    /// Whether to process advertisements and search responses from other boards.
    pub listen: bool,
    /// Whether boards are searched for.
    pub search: bool,
    /// HINT.ROUNDEL.ORG, until [`Discovery::set_hint`] changes it.
    pub hint: Option<HintMac>,
    /// Whether the board is announced and answers searches.
    pub advertise: bool,
}

/// An event that discovery reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A board was discovered. The notice is dropped if the channel is full or closed.
    Hint(Hint),
    /// The addresses in use have changed to these.
    AddressesChanged(Vec<InterfaceAddress>),
}

/// A board that discovery has seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveredBoard {
    /// The board's id.
    pub node: Id,
    /// The board's cluster name.
    pub cluster: Name,
    /// The board's boot number.
    pub boot: Option<u64>,
    /// The board's HTTP address.
    pub endpoint: SocketAddr,
    /// The index of the interface on which the board was seen.
    pub interface: u32,
    /// The time since the board was last seen.
    pub age: Duration,
    /// The board's last message was `ssdp:byebye`.
    pub farewell: bool,
}

/// A command from the handle to the worker.
#[derive(Debug)]
enum Command {
    /// The machine has new datagrams to send, or a new deadline.
    Flush,
    Stop(oneshot::Sender<()>),
}

/// State shared between the handle and the worker.
#[derive(Debug)]
struct Shared {
    ssdp: Ssdp,
    addresses: Vec<InterfaceAddress>,
    /// Another program has bound SSDP's port without sharing it.
    is_port_taken: bool,
}

/// A handle to running discovery. If it is dropped without [`Discovery::stop`], `ssdp:byebye` is
/// sent in the background.
#[derive(Debug)]
pub struct Discovery {
    commands: mpsc::Sender<Command>,
    shared: Arc<Mutex<Shared>>,
    clock: Clock,
    description: Vec<u8>,
    worker: JoinHandle<()>,
}

/// Starts discovery; needs a tokio runtime with I/O and time.
///
/// `next_bootid` allocates the next BOOTID and returns once it is durable. It is called off the
/// event loop, before any announcement with that BOOTID. `seed` seeds all random choices.
///
/// # Errors
/// Fails if netlink or the interface list is unavailable. Socket failures are retried instead.
pub fn start(
    settings: Settings,
    seed: [u8; 32],
    notices: mpsc::Sender<Notice>,
    next_bootid: impl FnMut() -> u32 + Send + 'static,
) -> io::Result<Discovery> {
    let description = settings.description.clone();
    let text = "a fixed text without control characters";
    let server = software().parse().expect(text);
    let vendor = Vendor {
        cluster: Some(settings.cluster.clone()),
        node: Some(settings.node),
        boot: Some(settings.boot),
        hint: settings.hint,
    };
    let profile = Profile::new(&description, vendor, server, settings.http_port, PATH);
    let machine = ssdp::Settings {
        profile: settings.advertise.then_some(profile),
        boot_id: BootId::new(settings.bootid),
        listens: settings.listen,
        friendly_name: settings
            .name
            .as_str()
            .parse()
            .expect("a name has no control characters"),
        user_agent: software().parse().expect(text),
    };
    let shared = Arc::new(Mutex::new(Shared {
        ssdp: Ssdp::new(machine, rng::seeded(seed, 0)),
        addresses: Vec::new(),
        is_port_taken: false,
    }));
    let clock = Clock::start();
    let (commands, inbox) = mpsc::channel(16);
    let mut worker = Worker::new(
        settings,
        rng::seeded(seed, 1),
        Arc::clone(&shared),
        clock,
        notices,
        Box::new(next_bootid),
    )?;
    worker.begin()?;
    Ok(Discovery {
        commands,
        shared,
        clock,
        description: description.emit(),
        worker: tokio::spawn(worker.run(inbox)),
    })
}

impl Discovery {
    /// Sends `ssdp:byebye` on every link and waits for the worker to stop.
    pub async fn stop(self) {
        let (done, stopped) = oneshot::channel();
        if self.commands.send(Command::Stop(done)).await.is_ok() {
            // An error means that the worker has already stopped.
            let _ = stopped.await;
        }
        let _ = self.worker.await;
    }

    /// Returns all discovered boards except this one, with one entry per link on which each was
    /// seen.
    pub fn heard(&self) -> Vec<DiscoveredBoard> {
        let now = self.clock.now();
        let shared = lock(&self.shared);
        let heard = shared
            .ssdp
            .discovered()
            .map(|(key, entry)| DiscoveredBoard {
                node: entry.sighting.node,
                cluster: entry.sighting.cluster.clone(),
                boot: entry.sighting.boot,
                endpoint: entry.sighting.endpoint,
                interface: key.index,
                age: now.since(entry.last_seen),
                farewell: entry.farewell,
            });
        heard.collect()
    }

    /// Sets the hint about the cluster key that future announcements carry.
    pub fn set_hint(&self, hint: Option<HintMac>) {
        lock(&self.shared).ssdp.set_hint(hint);
    }

    /// Starts or stops announcing the device that the boards of the ring share.
    pub fn set_shared_device(&self, device: &SharedDevice) {
        let now = self.clock.now();
        lock(&self.shared).ssdp.handle_shared_device(now, device);
        // If the queue is full, the worker is about to wake up anyway.
        let _ = self.commands.try_send(Command::Flush);
    }

    /// Returns the addresses in use.
    pub fn addresses(&self) -> Vec<InterfaceAddress> {
        lock(&self.shared).addresses.clone()
    }

    /// Describes what keeps discovery from working, as a line for `Problem::from_line`.
    pub fn problem(&self) -> Option<String> {
        let text = "[discovery_port_taken] Another program has exclusive use of UDP port 1900, \
                    which boards and UPnP clients need to find this board; `roundel doctor` on \
                    this board names it";
        lock(&self.shared).is_port_taken.then(|| text.to_owned())
    }

    /// Returns the counters of the SSDP machine.
    pub fn stats(&self) -> ssdp::Stats {
        lock(&self.shared).ssdp.stats()
    }

    /// The document to serve at `/description.xml`, `text/xml; charset="utf-8"`.
    pub fn description(&self) -> &[u8] {
        &self.description
    }
}

/// Returns the value of SERVER and USER-AGENT: OS/version UPnP/version product/version (UDA 2.0
/// §1.2.2). The UPnP version is 1.1, as in the descriptions: Windows ignores devices that announce
/// 2.0, and no client benefits from it.
pub fn software() -> String {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let is_safe = |c: &char| c.is_ascii_alphanumeric() || "._-+".contains(*c);
    let release: String = release.trim().chars().filter(is_safe).take(64).collect();
    let version = env!("CARGO_PKG_VERSION");
    match release.is_empty() {
        true => format!("Linux/0 UPnP/1.1 roundel/{version}"),
        false => format!("Linux/{release} UPnP/1.1 roundel/{version}"),
    }
}

/// The monotonic clock of one discovery.
#[derive(Clone, Copy, Debug)]
struct Clock(tokio::time::Instant);

impl Clock {
    fn start() -> Self {
        Clock(tokio::time::Instant::now())
    }

    fn now(self) -> roundel_base::time::Time {
        roundel_base::time::Time::ZERO + self.0.elapsed()
    }

    fn instant(self, time: roundel_base::time::Time) -> tokio::time::Instant {
        self.0 + Duration::from_micros(time.0)
    }
}
