//! The SSDP advertiser: announces the board's arrival, address changes and departure, and answers
//! searches.
//!
//! The advertiser ignores other devices' announcements. On each link it sends the first set of
//! advertisements after a random 0 to 100 ms, and repeats it twice, a few hundred ms apart. While
//! the link exists, it advertises again at a random time before half of max-age has passed. When
//! the addresses change, it sends an update with the old and the next BOOTID. At the end it sends a
//! byebye for each announced target.
//!
//! Searches are answered from the same list of targets, within a rate limit per source and one in
//! total. Source: UDA 2.0 §1.2.2 (alive), §1.2.3 (byebye), §1.2.4 (update), §1.3.3 (responses).

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ssdp_client::{SearchTarget, URN};

use super::link::{Link, LinkKey, Links};
use super::{Transmit, Via};
use roundel_base::hint::HintMac;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::rate::ReplyCounter;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::time::Time;
use roundel_wire::description::{Description, Device};
use roundel_wire::ssdp::{
    Alive, Answer, BootId, ByeBye, ConfigId, Counters, Location, Search, Target, Text, Update, Usn,
    Vendor,
};

/// The longest delay before a link's first set of advertisements.
const FIRST_DELAY: Duration = Duration::from_millis(100);
/// The delay between repeated sets, in milliseconds.
const REPEAT_DELAY: std::ops::Range<u64> = 300..500;

/// The content of a board's announcements.
#[derive(Clone, Debug)]
pub struct Profile {
    /// The cluster name, board id and boot count, sent in every message.
    pub vendor: Vendor,
    /// The SERVER header: OS/version UPnP/2.0 roundel/version.
    pub server: Text,
    /// The port of every LOCATION.
    pub http_port: u16,
    /// The path of every LOCATION.
    pub path: String,
    config_id: ConfigId,
    items: Vec<(Target, Usn)>,
}

impl Profile {
    /// Builds the 3+2d+k notification targets from the device description (UDA 2.0 tables 1-1 to
    /// 1-3).
    pub fn new(
        description: &Description,
        vendor: Vendor,
        server: Text,
        http_port: u16,
        path: &str,
    ) -> Self {
        let root = &description.device;
        let mut items = vec![(
            Target::ROOT_DEVICE,
            Usn::new(&root.udn, &Target::ROOT_DEVICE),
        )];
        push_device(&mut items, root);
        Profile {
            vendor,
            server,
            http_port,
            path: path.to_owned(),
            config_id: description.config_id,
            items,
        }
    }

    /// Returns all announced targets with their USNs.
    pub fn items(&self) -> &[(Target, Usn)] {
        &self.items
    }

    /// Returns the board's id, if it announces one.
    pub fn node(&self) -> Option<Id> {
        self.vendor.node
    }
}

fn push_device(items: &mut Vec<(Target, Usn)>, device: &Device) {
    let mut push = |target: Target| {
        let usn = Usn::new(&device.udn, &target);
        items.push((target, usn));
    };
    push(Target::uuid(&device.udn));
    push(Target::urn(device.device_type.clone()));
    // Of the services of one type, only the highest version is announced (UDA 2.0 §1.2.2).
    let mut newest: BTreeMap<(String, String), URN> = BTreeMap::new();
    for service in &device.services {
        let urn = &service.service_type;
        let kind = (urn.domain_name().to_owned(), urn.typ().to_owned());
        let known = newest.entry(kind).or_insert_with(|| urn.clone());
        if urn.version() > known.version() {
            *known = urn.clone();
        }
    }
    newest.into_values().for_each(|urn| push(Target::urn(urn)));
    for embedded in &device.devices {
        push_device(items, embedded);
    }
}

/// A scheduled transmission.
#[derive(Clone, Debug)]
enum Task {
    /// A set of advertisements, followed by `left` more in this round.
    Sets { key: LinkKey, left: u32 },
    /// The responses to a search.
    Answer {
        key: LinkKey,
        to: SocketAddr,
        items: Vec<(Target, Usn)>,
    },
}

/// The scheduled advertisements and search responses of one board.
#[derive(Debug)]
pub struct Advertiser {
    profile: Profile,
    boot_id: BootId,
    tasks: BTreeMap<(Time, u64), Task>,
    task_count: u64,
    limiter: ReplyCounter<{ limit::SSDP_ANSWERS_PER_SOURCE_MAX }, { limit::SSDP_ANSWERS_MAX }>,
}

impl Advertiser {
    /// Sets the MAC with which announcements hint at the board's cluster key.
    pub fn set_hint(&mut self, hint: Option<HintMac>) {
        self.profile.vendor.hint = hint;
    }

    /// Creates an advertiser for `profile` under `boot_id`. It is silent until a link comes up.
    pub fn new(profile: Profile, boot_id: BootId) -> Self {
        Advertiser {
            profile,
            boot_id,
            tasks: BTreeMap::new(),
            task_count: 0,
            limiter: ReplyCounter::default(),
        }
    }

    /// Creates an advertiser for another root device of the same board. Its messages have no vendor
    /// fields, so no other board takes it for a board.
    pub(super) fn for_device(&self, description: &Description, path: &str) -> Self {
        let (server, port) = (self.profile.server.clone(), self.profile.http_port);
        let profile = Profile::new(description, Vendor::default(), server, port, path);
        Advertiser::new(profile, self.boot_id)
    }

    /// Returns the current BOOTID.
    pub fn boot_id(&self) -> BootId {
        self.boot_id
    }

    /// Starts a round of advertisements on a link, cancelling the link's pending transmissions.
    pub fn handle_link_up(&mut self, now: Time, key: LinkKey, rng: &mut Rng) {
        self.drop_tasks(key);
        let delay = Duration::from_micros(rng.random_range(0..=FIRST_DELAY.as_micros() as u64));
        let left = limit::SSDP_REPEATS - 1;
        self.schedule(now + delay, Task::Sets { key, left });
    }

    /// Delays the sets that repeat an earlier one.
    pub(super) fn postpone_repeats(&mut self, delay: Duration) {
        let is_repeat = |_: &_, task: &mut Task| match task {
            Task::Sets { left, .. } => *left < limit::SSDP_REPEATS - 1,
            Task::Answer { .. } => false,
        };
        let repeats = Vec::from_iter(self.tasks.extract_if(.., is_repeat));
        for ((time, _), task) in repeats {
            self.schedule(time + delay, task);
        }
    }

    /// Sends byebyes on a link that is going down, since its socket may still work.
    pub fn handle_link_down(&mut self, key: LinkKey, out: &mut VecDeque<Transmit>) {
        self.drop_tasks(key);
        for (nt, usn) in &self.profile.items {
            let message = ByeBye {
                host: without_zone(key.destination()),
                nt: nt.clone(),
                usn: usn.clone(),
                counters: self.counters(),
                vendor: self.profile.vendor.clone(),
            };
            out.push_back(Transmit::new(key, key.destination(), message.emit()));
        }
    }

    /// Switches to a new BOOTID, and sends updates on the remaining links (UDA 2.0 §1.2.4).
    pub fn handle_boot_id(
        &mut self,
        next: BootId,
        links: &Links,
        stays: &[LinkKey],
        out: &mut VecDeque<Transmit>,
    ) {
        for key in stays {
            let Some(link) = links.get(key) else { continue };
            for (nt, usn) in &self.profile.items {
                let message = Update {
                    host: without_zone(key.destination()),
                    location: self.location(link),
                    nt: nt.clone(),
                    usn: usn.clone(),
                    counters: self.counters(),
                    next_boot_id: next,
                    search_port: link.search_port,
                    vendor: self.profile.vendor.clone(),
                };
                out.push_back(Transmit::new(*key, key.destination(), message.emit()));
            }
        }
        self.boot_id = next;
    }

    /// Schedules the responses to a search: immediately for unicast, otherwise after a random
    /// fraction of MX.
    ///
    /// There is no response if nothing matches, a multicast search has no MX, or a rate limit is
    /// exceeded.
    pub fn handle_search(
        &mut self,
        now: Time,
        (key, via): (LinkKey, Via),
        from: SocketAddr,
        search: &Search,
        rng: &mut Rng,
    ) {
        let delay = match (via, search.mx) {
            (Via::Unicast, _) => Duration::ZERO,
            (Via::Multicast, None) => return,
            (Via::Multicast, Some(mx)) => {
                let seconds = u64::from(mx.get()).min(limit::SSDP_MX_SECONDS_MAX);
                // Many control points stop listening after exactly MX, so the last tenth is spare.
                Duration::from_micros(rng.random_range(0..=seconds * 900_000))
            }
        };
        let items: Vec<_> = self
            .profile
            .items
            .iter()
            .filter_map(|item| response_for(item, &search.st))
            .collect();
        let answers = u32::try_from(items.len()).expect("the items of a description are few");
        // Local programs share the loopback address, so count each port separately.
        let source = match from.ip() {
            IpAddr::V4(ip) if ip.is_loopback() => from,
            ip => SocketAddr::new(ip, 0),
        };
        if answers > 0 && self.limiter.admit(now, source, answers) {
            let to = from;
            self.schedule(now + delay, Task::Answer { key, to, items });
        }
    }

    /// As [`Advertiser::handle_search`], within the rate limits of the board's first device.
    pub(super) fn handle_search_beside(
        &mut self,
        first: &mut Advertiser,
        now: Time,
        socket: (LinkKey, Via),
        from: SocketAddr,
        search: &Search,
        rng: &mut Rng,
    ) {
        std::mem::swap(&mut self.limiter, &mut first.limiter);
        self.handle_search(now, socket, from, search, rng);
        std::mem::swap(&mut self.limiter, &mut first.limiter);
    }

    /// Sends the advertisements and responses that are due.
    pub fn handle_timeout(
        &mut self,
        now: Time,
        links: &Links,
        rng: &mut Rng,
        out: &mut VecDeque<Transmit>,
    ) {
        while let Some(entry) = self.tasks.first_entry() {
            if entry.key().0 > now {
                return;
            }
            match entry.remove() {
                Task::Sets { key, left } => self.send_set(now, key, left, links, rng, out),
                Task::Answer { key, to, items } => self.send_answers(key, to, items, links, out),
            }
        }
    }

    /// Returns when the next transmission is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.tasks.first_key_value().map(|((time, _), _)| *time)
    }

    fn send_set(
        &mut self,
        now: Time,
        key: LinkKey,
        left: u32,
        links: &Links,
        rng: &mut Rng,
        out: &mut VecDeque<Transmit>,
    ) {
        let link = links
            .get(&key)
            .expect("tasks are dropped when their link goes down");
        for (nt, usn) in &self.profile.items {
            let message = Alive {
                host: without_zone(key.destination()),
                max_age: limit::SSDP_MAX_AGE_SECONDS,
                location: self.location(link),
                nt: nt.clone(),
                server: Some(self.profile.server.clone()),
                usn: usn.clone(),
                counters: self.counters(),
                search_port: link.search_port,
                vendor: self.profile.vendor.clone(),
            };
            out.push_back(Transmit::new(key, key.destination(), message.emit()));
        }
        let (delay, left) = match left {
            0 => {
                let half = u64::from(limit::SSDP_MAX_AGE_SECONDS) * 1_000 / 2;
                (rng.random_range(half / 2..half), limit::SSDP_REPEATS - 1)
            }
            _ => (rng.random_range(REPEAT_DELAY), left - 1),
        };
        self.schedule(now + Duration::from_millis(delay), Task::Sets { key, left });
    }

    fn send_answers(
        &mut self,
        key: LinkKey,
        to: SocketAddr,
        items: Vec<(Target, Usn)>,
        links: &Links,
        out: &mut VecDeque<Transmit>,
    ) {
        let link = links
            .get(&key)
            .expect("tasks are dropped when their link goes down");
        for (st, usn) in items {
            let message = Answer {
                max_age: limit::SSDP_MAX_AGE_SECONDS,
                location: self.location(link),
                server: Some(self.profile.server.clone()),
                st,
                usn,
                counters: self.counters(),
                search_port: link.search_port,
                vendor: self.profile.vendor.clone(),
            };
            out.push_back(Transmit::new(key, to, message.emit()));
        }
    }

    fn location(&self, link: &Link) -> Location {
        let address = SocketAddr::new(link.address, self.profile.http_port);
        Location::new(address, &self.profile.path)
    }

    fn counters(&self) -> Counters {
        Counters {
            boot_id: Some(self.boot_id),
            config_id: Some(self.profile.config_id),
        }
    }

    fn schedule(&mut self, at: Time, task: Task) {
        self.task_count += 1;
        self.tasks.insert((at, self.task_count), task);
    }

    fn drop_tasks(&mut self, removed: LinkKey) {
        self.tasks.retain(|_, task| match task {
            Task::Sets { key, .. } | Task::Answer { key, .. } => *key != removed,
        });
    }

    /// Panics unless each link has exactly one scheduled set and the pending responses are within
    /// the rate limit.
    pub fn check_invariants(&self, links: &Links) {
        for key in links.keys() {
            let rounds = self
                .tasks
                .values()
                .filter(|task| matches!(task, Task::Sets { key: of, .. } if of == key));
            assert_eq!(rounds.count(), 1, "a link has one round of sets");
        }
        let seconds_max = limit::SSDP_MX_SECONDS_MAX as usize + 1;
        let answers_max = limit::SSDP_ANSWERS_MAX as usize * seconds_max;
        assert!(self.tasks.len() <= links.len() + answers_max);
    }
}

/// Strips the IPv6 zone, which the HOST header never contains.
fn without_zone(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip(), address.port())
}

/// Returns a target's response to a search, if it matches. A search for a lower version of a type
/// is answered with the requested version (UDA 2.0 §1.3.3).
fn response_for((target, usn): &(Target, Usn), st: &Target) -> Option<(Target, Usn)> {
    let urn = |ours: &URN, requested: &URN| {
        let same = matches!(
            (ours, requested),
            (URN::Device(..), URN::Device(..)) | (URN::Service(..), URN::Service(..))
        );
        same && ours.domain_name() == requested.domain_name()
            && ours.typ() == requested.typ()
            && (1..=ours.version()).contains(&requested.version())
    };
    let matches = match (target.kind(), st.kind()) {
        (_, SearchTarget::All) => return Some((target.clone(), usn.clone())),
        (SearchTarget::RootDevice, SearchTarget::RootDevice) => true,
        (SearchTarget::UUID(ours), SearchTarget::UUID(requested)) => {
            ours.eq_ignore_ascii_case(requested)
        }
        (SearchTarget::URN(ours), SearchTarget::URN(requested)) => urn(ours, requested),
        _ => false,
    };
    matches.then(|| (st.clone(), Usn::new(usn.uuid(), st)))
}
