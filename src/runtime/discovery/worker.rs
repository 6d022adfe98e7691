//! The task behind a [`super::Discovery`]: feeds datagrams, time and interface changes to the
//! machine and executes its output.
//!
//! The task parses no messages. It holds a pair of sockets for each of the machine's links. Source:
//! UDA 2.0 §1.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::search::{self, Found};
use super::socket::LinkSockets;
use super::{Clock, Command, Notice, Settings, Shared, lock};
use crate::interface::{self, Interface, InterfaceAddress, Monitor};
use roundel_base::limit;
use roundel_base::rng::Rng;
use roundel_base::time::Time;
use roundel_proto::ssdp::link::{Link, LinkKey, Links};
use roundel_proto::ssdp::{FoundBoard, Via};
use roundel_wire::description::RING_NODE;
use roundel_wire::ssdp::{BootId, Target};

/// Interface messages come in bursts; the interfaces are read once for each burst.
const BURST_TIME: Duration = Duration::from_millis(10);
/// A link whose sockets could not be opened is tried again after this.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How long the primary route is searched.
const PRIMARY_SEARCH_TIME: Duration = Duration::from_secs(3);
/// Maximum number of datagrams received before timers and commands are checked again.
const DATAGRAMS_AT_ONCE: usize = 64;

type NextBootId = Box<dyn FnMut() -> u32 + Send>;

/// The state of the task.
pub(super) struct Worker {
    settings: Settings,
    rng: Rng,
    shared: Arc<Mutex<Shared>>,
    clock: Clock,
    notices: mpsc::Sender<Notice>,
    /// `None` only while the closure runs on another thread.
    next_bootid: Option<NextBootId>,
    monitor: Monitor,
    pairs: BTreeMap<LinkKey, LinkSockets>,
    /// Whether each interface has a carrier, by interface index.
    running: BTreeMap<u32, bool>,
    /// Changed addresses that have not been reported yet.
    unreported: Option<Vec<InterfaceAddress>>,
    resync_at: Instant,
    rejoin_at: Instant,
    primary: Primary,
    logged_waiting: bool,
    buffer: Vec<u8>,
}

/// The active search on the primary route.
struct Primary {
    at: Option<Instant>,
    running: Option<JoinHandle<()>>,
    sender: mpsc::Sender<Found>,
    found: mpsc::Receiver<Found>,
}

/// The reason why the task woke up.
enum Wakeup {
    Command(Option<Command>),
    Datagrams(Vec<(LinkKey, Via, SocketAddr, Vec<u8>)>),
    Interfaces(io::Result<()>),
    Found(Box<Found>),
    Reported,
    Time,
}

impl Worker {
    pub(super) fn new(
        settings: Settings,
        rng: Rng,
        shared: Arc<Mutex<Shared>>,
        clock: Clock,
        notices: mpsc::Sender<Notice>,
        next_bootid: NextBootId,
    ) -> io::Result<Self> {
        let (sender, found) = mpsc::channel(64);
        let now = Instant::now();
        Ok(Worker {
            settings,
            rng,
            shared,
            clock,
            notices,
            next_bootid: Some(next_bootid),
            monitor: Monitor::open()?,
            pairs: BTreeMap::new(),
            running: BTreeMap::new(),
            unreported: None,
            resync_at: now + limit::SSDP_REJOIN_INTERVAL,
            rejoin_at: now + limit::SSDP_REJOIN_INTERVAL,
            primary: Primary {
                at: None,
                running: None,
                sender,
                found,
            },
            logged_waiting: false,
            buffer: vec![0; limit::HEAD_BYTES_MAX],
        })
    }

    /// Opens the available links. Nothing was announced before, so no new BOOTID is needed.
    pub(super) fn begin(&mut self) -> io::Result<()> {
        let interfaces = interface::list()?;
        let links = self.open_links(&interfaces);
        self.apply_links(&interfaces, links, None);
        self.flush();
        Ok(())
    }

    /// Runs until it receives `Stop` or its handle is dropped.
    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<Command>) {
        let mut stopped: Option<oneshot::Sender<()>> = None;
        loop {
            match self.wait(&mut inbox).await {
                Wakeup::Command(Some(Command::Flush)) => {}
                Wakeup::Command(Some(Command::Stop(done))) => {
                    stopped = Some(done);
                    break;
                }
                Wakeup::Command(None) => break,
                Wakeup::Datagrams(datagrams) => {
                    let now = self.clock.now();
                    let ssdp = &mut lock(&self.shared).ssdp;
                    for (key, via, from, bytes) in datagrams {
                        ssdp.handle_datagram(now, (key, via), from, &bytes);
                    }
                }
                Wakeup::Interfaces(result) => self.handle_interfaces(result),
                Wakeup::Found(found) => self.handle_found(*found),
                Wakeup::Reported => self.unreported = None,
                Wakeup::Time => self.handle_time().await,
            }
            self.flush();
        }
        lock(&self.shared).ssdp.handle_stop();
        self.flush();
        if let Some(search) = self.primary.running.take() {
            search.abort();
        }
        if let Some(done) = stopped {
            // The caller may have stopped waiting.
            let _ = done.send(());
        }
    }

    async fn wait(&mut self, inbox: &mut mpsc::Receiver<Command>) -> Wakeup {
        let deadline = self.deadline();
        let Worker {
            pairs,
            monitor,
            primary,
            notices,
            unreported,
            buffer,
            ..
        } = self;
        let report = async {
            match unreported {
                Some(addresses) => {
                    let notice = Notice::AddressesChanged(addresses.clone());
                    // The send fails only if the receiver was dropped.
                    let _ = notices.send(notice).await;
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            command = inbox.recv() => Wakeup::Command(command),
            datagrams = receive(pairs, buffer) => Wakeup::Datagrams(datagrams),
            result = monitor.changed() => Wakeup::Interfaces(result),
            found = primary.found.recv() => {
                Wakeup::Found(Box::new(found.expect("the task holds a sender itself")))
            }
            () = report => Wakeup::Reported,
            () = tokio::time::sleep_until(deadline) => Wakeup::Time,
        }
    }

    fn deadline(&self) -> Instant {
        let machine = lock(&self.shared).ssdp.poll_timeout();
        let machine = machine.map(|time| self.clock.instant(time));
        let fixed = self.resync_at.min(self.rejoin_at);
        [machine, self.primary.at]
            .into_iter()
            .flatten()
            .fold(fixed, Instant::min)
    }

    fn handle_interfaces(&mut self, result: io::Result<()>) {
        let now = Instant::now();
        let delay = match result {
            Ok(()) => BURST_TIME,
            Err(error) => {
                tracing::debug!(%error, "netlink failed; reopening it");
                match Monitor::open() {
                    Ok(monitor) => self.monitor = monitor,
                    Err(error) => tracing::warn!(%error, "cannot open a netlink socket"),
                }
                RETRY_DELAY
            }
        };
        self.resync_at = self.resync_at.min(now + delay);
    }

    async fn handle_time(&mut self) {
        let now = Instant::now();
        if self.resync_at <= now {
            self.resync().await;
        }
        if self.rejoin_at <= now {
            self.rejoin_at = now + limit::SSDP_REJOIN_INTERVAL;
            self.pairs.values().for_each(LinkSockets::rejoin);
        }
        if self.primary.at.is_some_and(|at| at <= now) {
            self.search_primary();
        }
        lock(&self.shared).ssdp.handle_timeout(self.clock.now());
    }

    /// Reads the interfaces again and applies any changes.
    async fn resync(&mut self) {
        self.resync_at = Instant::now() + limit::SSDP_REJOIN_INTERVAL;
        let interfaces = match interface::list() {
            Ok(interfaces) => interfaces,
            Err(error) => {
                tracing::warn!(%error, "cannot list the network interfaces");
                self.resync_at = Instant::now() + RETRY_DELAY;
                return;
            }
        };
        self.drop_links(&interfaces);
        let links = self.open_links(&interfaces);
        let needs_boot_id = lock(&self.shared).ssdp.needs_boot_id(&links);
        let boot_id = match needs_boot_id {
            true => Some(self.allocate_boot_id().await),
            false => None,
        };
        self.apply_links(&interfaces, links, boot_id);
        self.handle_carriers(&interfaces);
    }

    /// Allocates the next BOOTID off the event loop, because that waits for the disk.
    async fn allocate_boot_id(&mut self) -> BootId {
        let mut allocate = self
            .next_bootid
            .take()
            .expect("every allocation puts the closure back");
        let allocated = tokio::task::spawn_blocking(move || (allocate(), allocate)).await;
        let (next, allocate) = allocated.expect("allocating a BOOTID does not panic");
        self.next_bootid = Some(allocate);
        BootId::new(next)
    }

    /// Returns the links that these interfaces should have, without opening sockets.
    fn wanted_links(&self, interfaces: &[Interface]) -> Links {
        let shared = lock(&self.shared);
        let current = |key: &LinkKey| shared.ssdp.links().get(key).map(|link| link.address);
        let by_crate = self.settings.search && self.settings.interfaces.is_empty();
        let primary = by_crate.then(search::primary_address).flatten();
        let mut wanted = Links::new();
        let is_current =
            |it: &Interface| shared.ssdp.links().keys().any(|key| key.index == it.index);
        for interface in select_interfaces(interfaces, &self.settings.interfaces, is_current) {
            for (key, address) in interface.links(self.settings.ipv6, current) {
                let on_primary = |prefix: &roundel_proto::ssdp::link::Prefix| {
                    address.is_ipv4() && Some(prefix.address) == primary
                };
                let link = Link {
                    address,
                    search_port: self.pairs.get(&key).and_then(|pair| pair.search_port),
                    prefixes: interface.addresses.clone(),
                    searches: self.settings.search && !interface.addresses.iter().any(on_primary),
                };
                wanted.insert(key, link);
            }
        }
        wanted.into_iter().take(limit::SSDP_LINKS_MAX).collect()
    }

    /// Drops the links whose address was removed or changed, sending `ssdp:byebye` through their
    /// old sockets.
    fn drop_links(&mut self, interfaces: &[Interface]) {
        let wanted = self.wanted_links(interfaces);
        let mut retained = lock(&self.shared).ssdp.links().clone();
        retained.retain(|key, link| {
            let same = |wanted: &Link| wanted.address == link.address;
            wanted.get(key).is_some_and(same)
        });
        let now = self.clock.now();
        lock(&self.shared)
            .ssdp
            .handle_links(now, retained.clone(), None);
        self.flush();
        self.pairs.retain(|key, _| retained.contains_key(key));
    }

    /// Opens the missing sockets, and returns the links whose sockets are open.
    fn open_links(&mut self, interfaces: &[Interface]) -> Links {
        let mut links = self.wanted_links(interfaces);
        let (listens, mut is_port_taken) = (self.settings.listen, false);
        links.retain(|key, link| {
            if self.pairs.contains_key(key) {
                return true;
            }
            match LinkSockets::open(*key, link.address, listens, &mut self.rng) {
                Ok(pair) => {
                    link.search_port = pair.search_port;
                    self.pairs.insert(*key, pair);
                    true
                }
                Err(error) => {
                    is_port_taken |= error.kind() == io::ErrorKind::AddrInUse;
                    tracing::debug!(
                        %error,
                        address = %link.address,
                        "cannot open a discovery socket; will retry"
                    );
                    self.resync_at = self.resync_at.min(Instant::now() + RETRY_DELAY);
                    false
                }
            }
        });
        let was_taken = std::mem::replace(&mut lock(&self.shared).is_port_taken, is_port_taken);
        if is_port_taken && !was_taken {
            tracing::warn!("another program has exclusive use of UDP port 1900; waiting for it");
        }
        for interface in interfaces {
            self.running
                .entry(interface.index)
                .or_insert(interface.running);
        }
        links
    }

    /// Passes the links to the machine, and queues a notice if the addresses have changed.
    fn apply_links(&mut self, interfaces: &[Interface], links: Links, boot_id: Option<BootId>) {
        let name = |index| {
            let found = interfaces.iter().find(|interface| interface.index == index);
            found.map(|interface| interface.name.clone())
        };
        let addresses: Vec<_> = links
            .iter()
            .map(|(key, link)| InterfaceAddress {
                index: key.index,
                name: name(key.index).unwrap_or_default(),
                address: link.address,
            })
            .collect();
        let mut shared = lock(&self.shared);
        let before = shared.ssdp.links().len();
        shared.ssdp.handle_links(self.clock.now(), links, boot_id);
        let changed = shared.addresses != addresses;
        shared.addresses.clone_from(&addresses);
        let lacks_interface = addresses.is_empty() && !shared.is_port_taken;
        drop(shared);
        if lacks_interface && !self.logged_waiting {
            let named = self.settings.interfaces.join(", ");
            tracing::info!(interfaces = named, "waiting for a network interface");
        }
        self.logged_waiting = lacks_interface;
        if !changed {
            return;
        }
        for address in &addresses {
            tracing::info!(
                interface = address.name,
                address = %address.address,
                "discovery started"
            );
        }
        if addresses.len() > before || boot_id.is_some() {
            self.search_primary();
        }
        self.unreported = Some(addresses);
    }

    /// Announces again on interfaces whose carrier has returned.
    fn handle_carriers(&mut self, interfaces: &[Interface]) {
        let now = self.clock.now();
        let mut running = BTreeMap::new();
        for interface in interfaces {
            let before = self.running.get(&interface.index).copied();
            running.insert(interface.index, interface.running);
            if before != Some(false) || !interface.running {
                continue;
            }
            for (key, pair) in &self.pairs {
                if key.index == interface.index {
                    pair.rejoin();
                    lock(&self.shared).ssdp.handle_rejoin(now, *key);
                }
            }
        }
        self.running = running;
    }

    /// Searches with the `ssdp-client` crate, if no interface is named and there is a route.
    fn search_primary(&mut self) {
        if !self.settings.search || !self.settings.interfaces.is_empty() {
            return;
        }
        let interval = lock(&self.shared).ssdp.search_interval();
        self.primary.at = Some(Instant::now() + interval);
        let busy = self.primary.running.as_ref();
        if busy.is_some_and(|task| !task.is_finished()) || search::primary_address().is_none() {
            return;
        }
        let sender = self.primary.sender.clone();
        self.primary.running = Some(tokio::spawn(async move {
            let target = Target::urn(RING_NODE);
            let mut on_found = |found| {
                // If the channel is full, there are enough other responses.
                let _ = sender.try_send(found);
            };
            search::search_primary(&target, PRIMARY_SEARCH_TIME, &mut on_found).await;
        }));
    }

    fn handle_found(&mut self, found: Found) {
        let (Some(node), Some(cluster)) = (found.vendor.node, found.vendor.cluster) else {
            return;
        };
        let board = FoundBoard {
            node,
            cluster,
            boot: found.vendor.boot,
            hint: found.vendor.hint,
            location: found.location,
            usn: found.usn,
        };
        let now: Time = self.clock.now();
        lock(&self.shared).ssdp.handle_found(now, board);
    }

    /// Sends the machine's queued datagrams and forwards its hints.
    fn flush(&mut self) {
        let mut shared = lock(&self.shared);
        while let Some(transmit) = shared.ssdp.poll_transmit() {
            let Some(pair) = self.pairs.get(&transmit.key) else {
                continue;
            };
            if let Err(error) = pair.send(&transmit.bytes, transmit.to) {
                tracing::debug!(%error, to = %transmit.to, "cannot send a datagram");
            }
        }
        while let Some(hint) = shared.ssdp.poll_event() {
            if self.notices.try_send(Notice::Hint(hint)).is_err() {
                tracing::debug!("discovery hint dropped");
            }
        }
    }
}

/// Selects one interface per LAN. With two, every host would receive everything twice and learn two
/// addresses. The interface in use stays selected while it has a carrier.
fn select_interfaces<'a>(
    interfaces: &'a [Interface],
    named: &[String],
    is_current: impl Fn(&Interface) -> bool,
) -> Vec<&'a Interface> {
    let mut chosen: Vec<&Interface> = interfaces.iter().filter(|it| it.is_chosen(named)).collect();
    chosen.sort_by_key(|it| (!it.running, !is_current(it), it.index));
    let mut used: Vec<&Interface> = Vec::new();
    for interface in chosen {
        if !used.iter().any(|other| other.shares_lan(interface)) {
            used.push(interface);
        }
    }
    used.sort_by_key(|it| it.index);
    used
}

/// Waits for datagrams on any link and takes those that are there.
async fn receive(
    pairs: &BTreeMap<LinkKey, LinkSockets>,
    buffer: &mut [u8],
) -> Vec<(LinkKey, Via, SocketAddr, Vec<u8>)> {
    poll_fn(|cx| {
        let mut datagrams = Vec::new();
        for (key, pair) in pairs {
            // Each link gets a share, so that a flood on one does not starve the others.
            for _ in 0..DATAGRAMS_AT_ONCE.div_ceil(pairs.len()) {
                let Poll::Ready((via, bytes, from)) = pair.poll_receive(cx, buffer) else {
                    break;
                };
                datagrams.push((*key, via, from, buffer[..bytes].to_vec()));
            }
        }
        if datagrams.is_empty() {
            Poll::Pending
        } else {
            Poll::Ready(datagrams)
        }
    })
    .await
}
