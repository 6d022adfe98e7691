//! Limits connections, by source address and in total.
//!
//! Connections from loopback and from members are not counted. Each other connection holds a
//! [`Slot`] in one of three groups, which have separate limits. It starts as an ordinary
//! connection, and moves when a call on it waits or when its client authenticates. It stays in its
//! group between requests, because a watcher sends its next request as soon as it is answered.
//!
//! When a group is full, a new connection evicts an idle one: the oldest of the source that has the
//! most. A connection is idle before its first request and after each response. No client can
//! therefore lock others out by holding connections open.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::net::TcpStream;
use tokio::sync::Notify;

use roundel_base::endpoint::IpAddr;
use roundel_base::sync::lock;
use roundel_service::quota::{self, WAITS_MAX, WAITS_PER_SOURCE_MAX};

use super::Options;
use super::backlog::{Backlog, Full};
use super::handshake::HandshakeLimiter;
use super::hangup::{Hangup, Observed};

/// Limit on connections of authenticated clients: one for each waiting call, and 256 more.
const AUTHENTICATED_CONNECTIONS_MAX: usize = WAITS_MAX + 256;
/// The same limit for one source.
const AUTHENTICATED_CONNECTIONS_PER_SOURCE_MAX: usize = WAITS_PER_SOURCE_MAX + 256;

/// Returns whether an address belongs to a member of the ring.
pub type MemberSource = Arc<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// The counts of connections from other hosts, shared by all listeners of a board.
#[derive(Clone, Default)]
pub struct ConnectionCounts(Arc<Shared>);

#[derive(Default)]
struct Shared {
    counts: Mutex<Counts>,
    backlog: Backlog,
    handshakes: HandshakeLimiter,
}

/// Admits connections within the limits of one listener.
pub(crate) struct ConnectionLimiter {
    is_member: MemberSource,
    loopback_is_exempt: bool,
    per_source_max: usize,
    total_max: usize,
    shared: ConnectionCounts,
}

#[derive(Default)]
struct Counts {
    ordinary: Group,
    waiting: Group,
    authenticated: Group,
    /// The source of connection numbers.
    next: u64,
}

#[derive(Default)]
struct Group {
    by_source: HashMap<IpAddr, usize>,
    /// By connection number, so the oldest comes first.
    records: BTreeMap<u64, Record>,
}

/// One counted connection.
struct Record {
    source: IpAddr,
    /// The number of requests in progress on this connection.
    busy: u32,
    /// A wait on this connection was refused. When idle, it is evicted for a new connection of its
    /// own source, so that refused watchers do not lock out other calls from their host.
    was_refused: bool,
    evicted: Arc<Notify>,
}

/// A connection's share of the limits, released on drop. A connection from an exempt source uses
/// none.
pub struct Slot(Option<CountedSlot>, Hangup);

struct CountedSlot {
    shared: ConnectionCounts,
    source: IpAddr,
    number: u64,
    evicted: Arc<Notify>,
}

impl ConnectionCounts {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        lock(&self.0.counts)
    }
}

impl Counts {
    fn group_of(&mut self, number: u64) -> Option<&mut Group> {
        let groups = [
            &mut self.ordinary,
            &mut self.authenticated,
            &mut self.waiting,
        ];
        groups
            .into_iter()
            .find(|it| it.records.contains_key(&number))
    }
}

impl Group {
    fn of_source(&self, source: IpAddr) -> usize {
        self.by_source.get(&source).copied().unwrap_or_default()
    }

    fn insert(&mut self, number: u64, record: Record) {
        *self.by_source.entry(record.source).or_default() += 1;
        self.records.insert(number, record);
    }

    fn remove(&mut self, number: u64) -> Option<Record> {
        let record = self.records.remove(&number)?;
        if let Entry::Occupied(mut of_source) = self.by_source.entry(record.source) {
            *of_source.get_mut() -= 1;
            if *of_source.get() == 0 {
                of_source.remove();
            }
        }
        Some(record)
    }

    /// Closes the oldest idle connection of `source`, or without one, of the source that has the
    /// most connections. Returns false if none is idle.
    fn close_idle(&mut self, source: Option<IpAddr>) -> bool {
        let is_candidate =
            |record: &Record| record.busy == 0 && source.is_none_or(|it| it == record.source);
        let idle = || {
            self.records
                .iter()
                .filter(|(_, record)| is_candidate(record))
        };
        // Usually the first candidate matches, which matters because a flood runs this for each
        // connection.
        let most = self.by_source.values().copied().max().unwrap_or_default();
        let first = idle().find(|(_, record)| self.of_source(record.source) == most);
        let found = first.or_else(|| {
            idle().max_by_key(|(number, record)| (self.of_source(record.source), Reverse(**number)))
        });
        let Some(number) = found.map(|(number, _)| *number) else {
            return false;
        };
        if let Some(record) = self.remove(number) {
            record.evicted.notify_one();
        }
        true
    }

    /// Closes an idle connection of `source` whose wait was refused, if there is one.
    fn close_refused(&mut self, source: IpAddr) -> bool {
        let mut records = self.records.iter();
        let found = records.find(|(_, it)| it.was_refused && it.busy == 0 && it.source == source);
        let number = found.map(|(number, _)| *number);
        let record = number.and_then(|number| self.remove(number));
        record.map(|record| record.evicted.notify_one()).is_some()
    }

    /// Returns whether the group can take one more connection of `source`, if necessary in place of
    /// an idle one.
    fn make_room(&mut self, source: IpAddr, per_source_max: usize, total_max: usize) -> bool {
        if self.of_source(source) >= per_source_max {
            return self.close_idle(Some(source));
        }
        self.records.len() < total_max || self.close_idle(None)
    }
}

impl ConnectionLimiter {
    pub(crate) fn new(options: &Options) -> Self {
        ConnectionLimiter {
            is_member: options.is_member.clone(),
            loopback_is_exempt: options.loopback_is_exempt,
            per_source_max: options.connections_per_source_max,
            total_max: options.connections_max,
            shared: options.strangers.clone(),
        }
    }

    fn is_exempt(&self, source: IpAddr) -> bool {
        (self.loopback_is_exempt && source.is_loopback()) || (self.is_member)(source)
    }

    pub(crate) fn backlog(&self) -> &Backlog {
        &self.shared.0.backlog
    }

    pub(crate) fn handshakes(&self) -> &HandshakeLimiter {
        &self.shared.0.handshakes
    }

    /// Takes a slot for a new connection from `source`.
    pub(crate) fn admit(&self, source: IpAddr) -> Result<Slot, Full> {
        match self.is_exempt(source.to_canonical()) {
            true => Ok(Slot::exempt()),
            false => self.admit_counted(source),
        }
    }

    /// Takes a slot that counts towards the limits, whatever the address.
    pub(crate) fn admit_counted(&self, source: IpAddr) -> Result<Slot, Full> {
        let source = source.to_canonical();
        let mut counts = self.shared.counts();
        if counts.ordinary.of_source(source) >= self.per_source_max
            && !counts.ordinary.close_refused(source)
        {
            return Err(Full::Source);
        }
        if counts.ordinary.records.len() >= self.total_max && !counts.ordinary.close_idle(None) {
            return Err(Full::Board);
        }
        counts.next += 1;
        let (number, evicted) = (counts.next, Arc::new(Notify::new()));
        let record = Record {
            source,
            busy: 0,
            was_refused: false,
            evicted: evicted.clone(),
        };
        counts.ordinary.insert(number, record);
        let shared = self.shared.clone();
        let counted = CountedSlot {
            shared,
            source,
            number,
            evicted,
        };
        Ok(Slot(Some(counted), Hangup::default()))
    }
}

impl Slot {
    /// Returns a slot for a connection that is not counted.
    pub fn exempt() -> Self {
        Slot(None, Hangup::default())
    }

    /// Lets requests find out whether the client has hung up, until the guard is dropped.
    pub(crate) fn observe(&self, stream: &TcpStream) -> Observed<'_> {
        self.1.observe(stream)
    }

    /// Returns whether the connection counts towards the limits.
    pub(crate) fn is_counted(&self) -> bool {
        self.0.is_some()
    }

    /// Returns whether a request on this connection has had valid credentials.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.0.as_ref().is_some_and(|counted| {
            let counts = counted.shared.counts();
            counts.authenticated.records.contains_key(&counted.number)
        })
    }

    /// Moves the connection to the group of authenticated clients, if there is room.
    pub(crate) fn authenticate(&self) {
        let Some(counted) = &self.0 else {
            return;
        };
        let mut counts = counted.shared.counts();
        if !counts.authenticated.records.contains_key(&counted.number)
            && counts.authenticated.make_room(
                counted.source,
                AUTHENTICATED_CONNECTIONS_PER_SOURCE_MAX,
                AUTHENTICATED_CONNECTIONS_MAX,
            )
            && let Some(record) = counted.remove_from_group(&mut counts)
        {
            counts.authenticated.insert(counted.number, record);
        }
    }

    /// Waits until the connection is evicted to make room for another.
    pub(crate) async fn evicted(&self) {
        match &self.0 {
            Some(counted) => counted.evicted.notified().await,
            None => std::future::pending().await,
        }
    }

    /// Protects the connection from eviction until the returned guard is dropped.
    pub fn busy(&self) -> Busy<'_> {
        self.add_busy(1);
        Busy(self)
    }

    /// As [`Slot::busy`], for a response that outlives its request.
    pub(crate) fn busy_owned(self: &Arc<Self>) -> OwnedBusy {
        self.add_busy(1);
        OwnedBusy(self.clone())
    }

    /// As [`Slot::busy_owned`], for a response that waits for events. The connection leaves the
    /// ordinary ones, so that it keeps no client out. Returns `None` if there is no room for it.
    pub(crate) fn busy_waiting(self: &Arc<Self>) -> Option<OwnedBusy> {
        quota::Connection::begin_wait(&**self);
        let is_ordinary = self.0.as_ref().is_some_and(|counted| {
            let counts = counted.shared.counts();
            counts.ordinary.records.contains_key(&counted.number)
        });
        (!is_ordinary).then(|| self.busy_owned())
    }

    fn add_busy(&self, change: i32) {
        if let Some(counted) = &self.0
            && let Some(group) = counted.shared.counts().group_of(counted.number)
            && let Some(record) = group.records.get_mut(&counted.number)
        {
            record.busy = record.busy.saturating_add_signed(change);
            if record.was_refused && record.busy == 0 {
                counted.shared.0.backlog.slot_freed(counted.source);
            }
        }
    }
}

impl quota::Connection for Slot {
    fn is_closed(&self) -> bool {
        self.1.is_closed()
    }

    fn refuse_wait(&self) {
        if let Some(counted) = &self.0
            && let Some(record) = counted
                .shared
                .counts()
                .ordinary
                .records
                .get_mut(&counted.number)
        {
            record.was_refused = true;
        }
    }

    fn begin_wait(&self) {
        let Some(counted) = &self.0 else {
            return;
        };
        let mut counts = counted.shared.counts();
        if counts.ordinary.records.contains_key(&counted.number)
            && counts
                .waiting
                .make_room(counted.source, WAITS_PER_SOURCE_MAX, WAITS_MAX)
            && let Some(record) = counted.remove_from_group(&mut counts)
        {
            counts.waiting.insert(counted.number, record);
        }
    }
}

impl CountedSlot {
    /// Removes the connection from its group. Returns `None` if it was already evicted.
    fn remove_from_group(&self, counts: &mut Counts) -> Option<Record> {
        self.shared.0.backlog.slot_freed(self.source);
        counts.group_of(self.number)?.remove(self.number)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let Some(counted) = &self.0 {
            counted.remove_from_group(&mut counted.shared.counts());
        }
    }
}

/// A guard for a response in progress.
pub(crate) struct OwnedBusy(Arc<Slot>);

impl Drop for OwnedBusy {
    fn drop(&mut self) {
        self.0.add_busy(-1);
    }
}

/// A guard for a request in progress.
pub struct Busy<'a>(&'a Slot);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.add_busy(-1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quota::Connection;
    use std::net::Ipv4Addr;

    #[test]
    fn waiting_and_authenticated_connections_have_limits_of_their_own() {
        let options = Options::new(|_| false);
        let limiter = ConnectionLimiter::new(&options);
        let open = |count, enter: fn(&Slot)| -> Vec<_> {
            let slots = (0..count).map(|_| limiter.admit(address(1)).unwrap());
            slots.inspect(enter).collect()
        };
        let _waiting = open(WAITS_PER_SOURCE_MAX + 1, Slot::begin_wait);
        let authenticated = open(300, Slot::authenticate);
        assert!(authenticated.iter().all(Slot::is_authenticated));
        let _ordinary = open(options.connections_per_source_max, |_| ());
        assert_eq!(limiter.admit(address(1)).err(), Some(Full::Source));
        let waiting = options.strangers.counts().waiting.records.len();
        assert_eq!(waiting, WAITS_PER_SOURCE_MAX, "an idle one was replaced");
    }

    fn address(last: u8) -> IpAddr {
        Ipv4Addr::new(192, 0, 2, last).into()
    }

    #[test]
    fn connections_are_limited_per_source_and_in_total() {
        let mut options = Options::new(|source| source == address(9));
        (options.connections_per_source_max, options.connections_max) = (2, 3);
        let limiter = ConnectionLimiter::new(&options);
        let first = limiter.admit(address(1)).unwrap();
        let second = limiter.admit(address(1)).unwrap();
        assert!(
            limiter.admit(address(1)).is_err(),
            "two are the most of one source"
        );
        let third = limiter.admit(address(2)).unwrap();
        let all_busy = (first.busy(), second.busy(), third.busy());
        assert!(
            limiter.admit(address(3)).is_err(),
            "three are the most in all"
        );
        drop(all_busy);
        assert!(limiter.admit(address(9)).is_ok(), "a member is exempt");
        assert!(limiter.admit(Ipv4Addr::LOCALHOST.into()).is_ok());
        drop(first);
        assert!(limiter.admit(address(3)).is_ok());
        drop((second, third));
        assert!(
            limiter.shared.counts().ordinary.by_source.is_empty(),
            "sources are forgotten"
        );
    }

    #[test]
    fn new_connection_evicts_oldest_idle_of_heaviest_source() {
        let mut options = Options::new(|_| false);
        options.connections_max = 4;
        let listeners = [
            ConnectionLimiter::new(&options),
            ConnectionLimiter::new(&options),
        ];
        let of_honest = listeners[0].admit(address(1)).unwrap();
        let idle: Vec<_> = (0..3)
            .map(|_| listeners[1].admit(address(2)).ok())
            .collect();
        let in_request = idle[0].as_ref().unwrap().busy();
        let newcomer = listeners[1].admit(address(3)).unwrap();
        let is_evicted = |slot: &Slot| {
            let numbers: Vec<_> = options
                .strangers
                .counts()
                .ordinary
                .records
                .keys()
                .copied()
                .collect();
            !numbers.contains(&slot.0.as_ref().unwrap().number)
        };
        let is_slot_evicted = |slot: &Option<Slot>| is_evicted(slot.as_ref().unwrap());
        assert!(
            is_slot_evicted(&idle[1]),
            "the oldest that asks for nothing"
        );
        assert!(
            !is_slot_evicted(&idle[0]) && !is_slot_evicted(&idle[2]) && !is_evicted(&of_honest)
        );
        drop(idle[1].as_ref().unwrap().busy());
        drop(in_request);
        drop(idle);
        assert_eq!(
            options.strangers.counts().ordinary.by_source[&address(1)],
            1
        );
        assert_eq!(options.strangers.counts().ordinary.records.len(), 2);
        drop((of_honest, newcomer));
        assert!(options.strangers.counts().ordinary.by_source.is_empty());
    }

    #[tokio::test]
    async fn evicted_connection_is_notified() {
        let mut options = Options::new(|_| false);
        options.connections_max = 1;
        let limiter = ConnectionLimiter::new(&options);
        let first = limiter.admit(address(1)).unwrap();
        let _second = limiter.admit(address(1)).unwrap();
        first.evicted().await;
    }
}
