//! Counts connections, by source address and in total.
//!
//! Connections from loopback and from members are not counted. Each other connection holds a
//! [`Slot`] in one of three groups, which have separate limits. It starts as an ordinary
//! connection, and moves when a call on it waits or when its client authenticates. It stays in its
//! group between requests, because a watcher asks again as soon as it is answered.
//!
//! When a group is full, a newcomer replaces an idle connection: the oldest one of the source that
//! has the most. A connection is idle before its first request and after each answer. So nobody
//! keeps others out by holding connections open.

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
use super::handshake::Handshakes;
use super::hangup::{Hangup, Observed};

/// Connections of authenticated clients: all their waits, and 256 more.
const AUTHENTICATED_CONNECTIONS_MAX: usize = WAITS_MAX + 256;
/// Of these, the connections of one source.
const AUTHENTICATED_CONNECTIONS_PER_SOURCE_MAX: usize = WAITS_PER_SOURCE_MAX + 256;

/// Tells whether an address is that of a member of the ring.
pub type MemberSource = Arc<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// The connections of other hosts: one count for all listeners of a board.
#[derive(Clone, Default)]
pub struct Strangers(Arc<Shared>);

#[derive(Default)]
struct Shared {
    counts: Mutex<Counts>,
    backlog: Backlog,
    handshakes: Handshakes,
}

/// The limits, and the connections that are counted.
pub(crate) struct Census {
    is_member: MemberSource,
    loopback_is_exempt: bool,
    per_source_max: usize,
    in_all_max: usize,
    strangers: Strangers,
}

#[derive(Default)]
struct Counts {
    ordinary: Group,
    waiting: Group,
    authenticated: Group,
    next: u64,
}

#[derive(Default)]
struct Group {
    of: HashMap<IpAddr, usize>,
    /// By the number of the connection, so the oldest is the first.
    seats: BTreeMap<u64, Seat>,
}

/// One counted connection.
struct Seat {
    source: IpAddr,
    /// Requests of it that are being answered.
    busy: u32,
    /// A wait on it was refused. When idle, it gives way to a new connection of its own source, so
    /// that refused watchers do not keep other calls of their host out.
    was_refused: bool,
    leave: Arc<Notify>,
}

/// A connection's place in the count; a connection of an exempt source takes none. The place is
/// free again once this is dropped.
pub struct Slot(Option<Held>, Hangup);

struct Held {
    strangers: Strangers,
    source: IpAddr,
    number: u64,
    leave: Arc<Notify>,
}

impl Strangers {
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
        groups.into_iter().find(|it| it.seats.contains_key(&number))
    }
}

impl Group {
    fn of_source(&self, source: IpAddr) -> usize {
        self.of.get(&source).copied().unwrap_or_default()
    }

    fn insert(&mut self, number: u64, seat: Seat) {
        *self.of.entry(seat.source).or_default() += 1;
        self.seats.insert(number, seat);
    }

    fn remove(&mut self, number: u64) -> Option<Seat> {
        let seat = self.seats.remove(&number)?;
        if let Entry::Occupied(mut of_source) = self.of.entry(seat.source) {
            *of_source.get_mut() -= 1;
            if *of_source.get() == 0 {
                of_source.remove();
            }
        }
        Some(seat)
    }

    /// Closes the oldest idle connection of `source`, or without one, of the source that has the
    /// most connections. Returns false if none is idle.
    fn close_idle(&mut self, source: Option<IpAddr>) -> bool {
        let is_candidate =
            |seat: &Seat| seat.busy == 0 && source.is_none_or(|it| it == seat.source);
        let idle = || self.seats.iter().filter(|(_, seat)| is_candidate(seat));
        // Usually the first that is looked at: under a flood this runs for each connection.
        let most = self.of.values().copied().max().unwrap_or_default();
        let first = idle().find(|(_, seat)| self.of_source(seat.source) == most);
        let found = first.or_else(|| {
            idle().max_by_key(|(number, seat)| (self.of_source(seat.source), Reverse(**number)))
        });
        let Some(number) = found.map(|(number, _)| *number) else {
            return false;
        };
        if let Some(seat) = self.remove(number) {
            seat.leave.notify_one();
        }
        true
    }

    /// Closes an idle connection of `source` whose wait was refused, if there is one.
    fn close_refused(&mut self, source: IpAddr) -> bool {
        let mut seats = self.seats.iter();
        let found = seats.find(|(_, it)| it.was_refused && it.busy == 0 && it.source == source);
        let number = found.map(|(number, _)| *number);
        let seat = number.and_then(|number| self.remove(number));
        seat.map(|seat| seat.leave.notify_one()).is_some()
    }

    /// Returns whether the group can take one more connection of `source`, if necessary in place of
    /// an idle one.
    fn make_room(&mut self, source: IpAddr, per_source_max: usize, in_all_max: usize) -> bool {
        if self.of_source(source) >= per_source_max {
            return self.close_idle(Some(source));
        }
        self.seats.len() < in_all_max || self.close_idle(None)
    }
}

impl Census {
    pub(crate) fn new(options: &Options) -> Self {
        Census {
            is_member: options.is_member.clone(),
            loopback_is_exempt: options.loopback_is_exempt,
            per_source_max: options.connections_per_source_max,
            in_all_max: options.connections_max,
            strangers: options.strangers.clone(),
        }
    }

    fn exempts(&self, source: IpAddr) -> bool {
        (self.loopback_is_exempt && source.is_loopback()) || (self.is_member)(source)
    }

    pub(crate) fn backlog(&self) -> &Backlog {
        &self.strangers.0.backlog
    }

    pub(crate) fn handshakes(&self) -> &Handshakes {
        &self.strangers.0.handshakes
    }

    /// Takes a slot for one more connection of that source.
    pub(crate) fn admit(&self, source: IpAddr) -> Result<Slot, Full> {
        let source = source.to_canonical();
        if self.exempts(source) {
            return Ok(Slot::exempt());
        }
        let mut counts = self.strangers.counts();
        if counts.ordinary.of_source(source) >= self.per_source_max
            && !counts.ordinary.close_refused(source)
        {
            return Err(Full::Source);
        }
        if counts.ordinary.seats.len() >= self.in_all_max && !counts.ordinary.close_idle(None) {
            return Err(Full::Board);
        }
        counts.next += 1;
        let (number, leave) = (counts.next, Arc::new(Notify::new()));
        let seat = Seat {
            source,
            busy: 0,
            was_refused: false,
            leave: leave.clone(),
        };
        counts.ordinary.insert(number, seat);
        let strangers = self.strangers.clone();
        let held = Held {
            strangers,
            source,
            number,
            leave,
        };
        Ok(Slot(Some(held), Hangup::default()))
    }
}

impl Slot {
    /// The slot of a connection that is not counted.
    pub fn exempt() -> Self {
        Slot(None, Hangup::default())
    }

    /// Lets requests find out whether the client has hung up, until the guard is dropped.
    pub(crate) fn observe(&self, stream: &TcpStream) -> Observed<'_> {
        self.1.observe(stream)
    }

    /// Returns whether the connection counts: it is neither from loopback nor from a member.
    pub(crate) fn is_counted(&self) -> bool {
        self.0.is_some()
    }

    /// Returns whether a request on this connection has had valid credentials.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.0.as_ref().is_some_and(|held| {
            let counts = held.strangers.counts();
            counts.authenticated.seats.contains_key(&held.number)
        })
    }

    /// Moves the connection to those of authenticated clients, if there is room.
    pub(crate) fn authenticate(&self) {
        let Some(held) = &self.0 else {
            return;
        };
        let mut counts = held.strangers.counts();
        if !counts.authenticated.seats.contains_key(&held.number)
            && counts.authenticated.make_room(
                held.source,
                AUTHENTICATED_CONNECTIONS_PER_SOURCE_MAX,
                AUTHENTICATED_CONNECTIONS_MAX,
            )
            && let Some(seat) = held.unseat(&mut counts)
        {
            counts.authenticated.insert(held.number, seat);
        }
    }

    /// Returns when the connection has to make room for another.
    pub(crate) async fn leave(&self) {
        match &self.0 {
            Some(held) => held.leave.notified().await,
            None => std::future::pending().await,
        }
    }

    /// The connection makes room for nobody until what is returned is dropped.
    pub fn busy(&self) -> Busy<'_> {
        self.add_busy(1);
        Busy(self)
    }

    fn add_busy(&self, change: i32) {
        if let Some(held) = &self.0
            && let Some(group) = held.strangers.counts().group_of(held.number)
            && let Some(seat) = group.seats.get_mut(&held.number)
        {
            seat.busy = seat.busy.saturating_add_signed(change);
            if seat.was_refused && seat.busy == 0 {
                held.strangers.0.backlog.slot_freed(held.source);
            }
        }
    }
}

impl quota::Connection for Slot {
    fn is_closed(&self) -> bool {
        self.1.has_happened()
    }

    fn refuse_wait(&self) {
        if let Some(held) = &self.0
            && let Some(seat) = held.strangers.counts().ordinary.seats.get_mut(&held.number)
        {
            seat.was_refused = true;
        }
    }

    fn begin_wait(&self) {
        let Some(held) = &self.0 else {
            return;
        };
        let mut counts = held.strangers.counts();
        if counts.ordinary.seats.contains_key(&held.number)
            && counts
                .waiting
                .make_room(held.source, WAITS_PER_SOURCE_MAX, WAITS_MAX)
            && let Some(seat) = held.unseat(&mut counts)
        {
            counts.waiting.insert(held.number, seat);
        }
    }
}

impl Held {
    /// Takes the connection out of its group. None: it was closed to make room.
    fn unseat(&self, counts: &mut Counts) -> Option<Seat> {
        self.strangers.0.backlog.slot_freed(self.source);
        counts.group_of(self.number)?.remove(self.number)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let Some(held) = &self.0 {
            held.unseat(&mut held.strangers.counts());
        }
    }
}

/// A request that is being answered.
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
        let census = Census::new(&options);
        let open = |count, enter: fn(&Slot)| -> Vec<_> {
            let slots = (0..count).map(|_| census.admit(address(1)).unwrap());
            slots.inspect(enter).collect()
        };
        let _waiting = open(WAITS_PER_SOURCE_MAX + 1, Slot::begin_wait);
        let authenticated = open(300, Slot::authenticate);
        assert!(authenticated.iter().all(Slot::is_authenticated));
        let _ordinary = open(options.connections_per_source_max, |_| ());
        assert_eq!(census.admit(address(1)).err(), Some(Full::Source));
        let waiting = options.strangers.counts().waiting.seats.len();
        assert_eq!(waiting, WAITS_PER_SOURCE_MAX, "an idle one was replaced");
    }

    fn address(last: u8) -> IpAddr {
        Ipv4Addr::new(192, 0, 2, last).into()
    }

    #[test]
    fn a_source_and_all_strangers_together_have_their_limits() {
        let mut options = Options::new(|source| source == address(9));
        (options.connections_per_source_max, options.connections_max) = (2, 3);
        let census = Census::new(&options);
        let first = census.admit(address(1)).unwrap();
        let second = census.admit(address(1)).unwrap();
        assert!(
            census.admit(address(1)).is_err(),
            "two are the most of one source"
        );
        let third = census.admit(address(2)).unwrap();
        let all_ask = (first.busy(), second.busy(), third.busy());
        assert!(
            census.admit(address(3)).is_err(),
            "three are the most in all"
        );
        drop(all_ask);
        assert!(census.admit(address(9)).is_ok(), "a member is exempt");
        assert!(census.admit(Ipv4Addr::LOCALHOST.into()).is_ok());
        drop(first);
        assert!(census.admit(address(3)).is_ok());
        drop((second, third));
        assert!(
            census.strangers.counts().ordinary.of.is_empty(),
            "sources are forgotten"
        );
    }

    #[test]
    fn a_newcomer_takes_the_place_of_the_idle_connection_of_whoever_has_the_most() {
        let mut options = Options::new(|_| false);
        options.connections_max = 4;
        let listeners = [Census::new(&options), Census::new(&options)];
        let of_honest = listeners[0].admit(address(1)).unwrap();
        let idle: Vec<_> = (0..3)
            .map(|_| listeners[1].admit(address(2)).ok())
            .collect();
        let asks = idle[0].as_ref().unwrap().busy();
        let newcomer = listeners[1].admit(address(3)).unwrap();
        let left = |slot: &Slot| {
            let numbers: Vec<_> = options
                .strangers
                .counts()
                .ordinary
                .seats
                .keys()
                .copied()
                .collect();
            !numbers.contains(&slot.0.as_ref().unwrap().number)
        };
        let left_of = |slot: &Option<Slot>| left(slot.as_ref().unwrap());
        assert!(left_of(&idle[1]), "the oldest that asks for nothing");
        assert!(!left_of(&idle[0]) && !left_of(&idle[2]) && !left(&of_honest));
        drop(idle[1].as_ref().unwrap().busy());
        drop(asks);
        drop(idle);
        assert_eq!(options.strangers.counts().ordinary.of[&address(1)], 1);
        assert_eq!(options.strangers.counts().ordinary.seats.len(), 2);
        drop((of_honest, newcomer));
        assert!(options.strangers.counts().ordinary.of.is_empty());
    }

    #[tokio::test]
    async fn who_has_to_leave_is_told() {
        let mut options = Options::new(|_| false);
        options.connections_max = 1;
        let census = Census::new(&options);
        let first = census.admit(address(1)).unwrap();
        let _second = census.admit(address(1)).unwrap();
        first.leave().await;
    }
}
