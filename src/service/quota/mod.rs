//! Limits the memory and the work that requests take, for each source address and in total.
//!
//! The limits are common to all transports. Unauthenticated clients have a share of their own, so
//! they take nothing from authenticated clients, other boards or loopback. One address can use only
//! a part of its share. A request has a `Ticket` that holds its charges:
//!
//! | State of the request | Holds | Refused with |
//! |---|---|---|
//! | its body arrives, or it runs | bytes of bodies, or of datagrams | [`Overload::Bodies`] |
//! | it runs | a work permit, light or heavy | [`Overload::Work`] |
//! | it waits for a change or a lock | a wait and its bytes, but no permit | [`Overload::Waits`] |
//! | its response is posted later | bytes of posts | [`Overload::Posts`] |
//! | its response is being sent | bytes of responses | [`Overload::Answers`] |
//! | it is an HTTP/2 stream, or streams events | bytes of streams | [`StreamRefusal`] |

mod pool;
mod queue;
mod stream;
mod ticket;

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

pub use pool::{Charge, Exhausted};
pub use queue::{FairQueue, Permit};
pub use stream::{StreamMemory, StreamRefusal};
pub use ticket::Connection;
pub(crate) use ticket::Ticket;

use pool::Pool;
use roundel_base::access::Caller;
use roundel_base::endpoint::IpAddr;
use roundel_base::limit;
use roundel_wire::jsonrpc::Code;
use stream::StreamPools;

use crate::Failure;

const KIB: usize = 1_024;
const MIB: usize = 1_024 * KIB;

/// The limit on waiting calls per board. Waits of unauthenticated clients do not count against
/// other clients.
pub const WAITS_MAX: usize = 1_024;
/// The limit on waiting calls per source address.
pub const WAITS_PER_SOURCE_MAX: usize = 256;
/// The limit on watches of etcd's API per board. They are counted apart from waiting calls, and in
/// the same way. A watch holds up to 2 KiB.
pub const ETCD_WATCHES_MAX: usize = 1_024;
/// The limit on watches of etcd's API per source address.
pub const ETCD_WATCHES_PER_SOURCE_MAX: usize = per_source(ETCD_WATCHES_MAX);
/// Bytes that waiting calls hold, in each share: 8 KiB for each of [`WAITS_MAX`].
pub const WAITS_BYTES_MAX: usize = 8 * MIB;
/// Bytes that one source's waiting calls hold: enough for a lock with a value of the largest size.
pub const WAITS_BYTES_PER_SOURCE_MAX: usize = 2 * MIB;
/// Bytes of calls whose responses are posted, and of those responses, in each share.
pub const POSTS_BYTES_MAX: usize = 8 * MIB;
/// Bytes charged for each such call besides its text: its task, and the connection of its post.
const POST_OVERHEAD_BYTES: usize = 16 * KIB;
/// Bytes charged for each datagram besides its text: its task.
const DATAGRAM_OVERHEAD_BYTES: usize = 7 * KIB;
/// A body up to this size is not charged, so that large bodies cannot lock out ordinary calls.
/// The limits on connections bound the number of such bodies.
const FREE_BODY_BYTES_MAX: usize = 4 * KIB;
/// A response up to this size is not charged.
const FREE_ANSWER_BYTES_MAX: usize = 16 * KIB;
/// Concurrent requests of authenticated clients. A response takes 1 MiB at most.
const AUTHENTICATED_REQUESTS_MAX: usize = 64;
/// Concurrent heavy requests of authenticated clients, whose responses take 4 MiB.
const AUTHENTICATED_HEAVY_REQUESTS_MAX: usize = 4;
/// The limit, in each share, on watches that wait at the leader, and separately on watches that are
/// fetching changes. All their replies, 512 KiB each, must fit the queue of a link.
const WATCH_CALLS_MAX: usize = 3;

/// The sender of a request, as far as limits are concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    /// The sender's address, in canonical form.
    pub address: IpAddr,
    /// The class that selects the limits.
    pub class: Class,
}

impl Source {
    /// Classifies a sender. `caller` is none if its credentials were refused.
    pub(crate) fn new(address: IpAddr, is_exempt: bool, caller: Option<Caller>) -> Self {
        Source {
            address: address.to_canonical(),
            class: match (is_exempt, caller.is_some_and(has_credentials)) {
                (true, _) => Class::Exempt,
                (false, true) => Class::Authenticated,
                (false, false) => Class::Unauthenticated,
            },
        }
    }
}

/// The information that a transport has about a request that it received.
pub struct Arrival {
    /// The source that is charged for the request.
    pub source: Source,
    /// The charge for the request's text.
    pub memory: RequestMemory,
    /// The request's connection; `None` for a datagram.
    pub connection: Option<Arc<dyn Connection>>,
}

/// Returns whether a caller belongs to [`Class::Authenticated`].
pub fn has_credentials(caller: Caller) -> bool {
    matches!(
        caller,
        Caller::Member | Caller::Token(_) | Caller::Limited(..) | Caller::Owner
    )
}

/// The class of a source, which selects the limits that apply to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// The source presented no valid credentials.
    Unauthenticated,
    /// The source presented the cluster key, a token or the owner's session.
    Authenticated,
    /// Loopback or a board of the ring: no limit per source, and no work permits.
    Exempt,
}

/// The reason why a request is temporarily refused. The response is 503 with -32003.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Overload {
    /// No memory is left for the request.
    #[error("too many large requests at once; try again in a moment")]
    Bodies,
    /// No work permit became free in time.
    #[error("too many requests are running; try again in a moment")]
    Work,
    /// The number of waits is at its limit.
    #[error(
        "too many calls are waiting ({WAITS_PER_SOURCE_MAX} for each address, {WAITS_MAX} on a \
         board); end some, ask another board, or set wait_s to 0"
    )]
    Waits,
    /// The bytes of waits are at their limit.
    #[error(
        "waiting calls hold too much memory (2 MiB for each address); send a smaller request, \
         take the call out of its batch, or set wait_s to 0"
    )]
    WaitBytes,
    /// The bytes of posts are at their limit.
    #[error(
        "too many responses are waiting to be posted; wait for them, or leave out \
         X-Async-Location and reply-to"
    )]
    Posts,
    /// The bytes of responses are at their limit.
    #[error(
        "too many large responses are waiting to be read; read them, request less data, or try \
         again in a moment"
    )]
    Answers,
}

impl From<Overload> for Failure {
    fn from(overload: Overload) -> Self {
        Failure::new(Code::Unavailable, overload.to_string())
    }
}

/// The limits of one board, and their current use.
#[derive(Debug)]
pub struct Quota {
    unauthenticated: Share,
    trusted: Share,
}

#[derive(Debug)]
struct Share {
    bodies: Arc<Pool>,
    datagrams: Arc<Pool>,
    answers: Arc<Pool>,
    posts: Arc<Pool>,
    waits: Arc<Pool>,
    wait_bytes: Arc<Pool>,
    etcd_watches: Arc<Pool>,
    light: FairQueue,
    heavy: FairQueue,
    watches: WatchSlots,
    streams: StreamPools,
}

/// Limits the watches that have a call in progress at the leader.
#[derive(Debug)]
pub struct WatchSlots {
    /// For calls that wait at the leader.
    pub(crate) waiting: Semaphore,
    /// For calls that fetch changes and return at once.
    pub fetching: Semaphore,
}

/// The memory of a request that arrives on a connection or in a datagram.
#[derive(Debug)]
pub struct RequestMemory {
    charge: Charge,
    bytes: usize,
}

/// Returns the part of a limit that one source may use, unless it has a constant of its own.
const fn per_source(total: usize) -> usize {
    total * 3 / 4
}

impl Share {
    fn new(bodies_bytes: usize, answers_bytes: usize, light: usize, heavy: usize) -> Self {
        let pool = |total| Pool::new(total, per_source(total));
        Share {
            bodies: pool(bodies_bytes),
            datagrams: pool(limit::HTTPU_BYTES_MAX),
            answers: pool(answers_bytes),
            posts: pool(POSTS_BYTES_MAX),
            waits: Pool::new(WAITS_MAX, WAITS_PER_SOURCE_MAX),
            wait_bytes: Pool::new(WAITS_BYTES_MAX, WAITS_BYTES_PER_SOURCE_MAX),
            etcd_watches: pool(ETCD_WATCHES_MAX),
            light: FairQueue::new(light, per_source(light)),
            heavy: FairQueue::new(heavy, per_source(heavy)),
            streams: StreamPools::default(),
            watches: WatchSlots {
                waiting: Semaphore::new(WATCH_CALLS_MAX),
                fetching: Semaphore::new(WATCH_CALLS_MAX),
            },
        }
    }
}

impl Default for Quota {
    fn default() -> Self {
        Quota {
            unauthenticated: Share::new(
                limit::UNAUTHENTICATED_BODIES_BYTES_MAX,
                limit::UNAUTHENTICATED_REPLIES_BYTES_MAX,
                limit::UNAUTHENTICATED_REQUESTS_MAX,
                limit::UNAUTHENTICATED_HEAVY_REQUESTS_MAX,
            ),
            trusted: Share::new(
                limit::BODIES_BYTES_MAX,
                limit::ANSWERS_HELD_BYTES_MAX,
                AUTHENTICATED_REQUESTS_MAX,
                AUTHENTICATED_HEAVY_REQUESTS_MAX,
            ),
        }
    }
}

impl Quota {
    /// Returns an empty charge for a request that is about to arrive on a connection.
    pub fn body(&self, source: Source) -> RequestMemory {
        RequestMemory {
            charge: self.share(source).bodies.open(source.limited()),
            bytes: 0,
        }
    }

    /// Charges a datagram of `bytes` bytes.
    ///
    /// # Errors
    /// [`Exhausted`]; the datagram is to be dropped.
    pub fn datagram(&self, source: Source, bytes: usize) -> Result<RequestMemory, Exhausted> {
        let mut charge = self.share(source).datagrams.open(source.limited());
        charge.resize(DATAGRAM_OVERHEAD_BYTES + bytes)?;
        Ok(RequestMemory { charge, bytes })
    }

    /// Charges a large response until all of it is sent or its connection has ended.
    ///
    /// # Errors
    /// When the memory for answers is used up.
    pub fn hold_answer(&self, source: Source, body: Bytes) -> Result<Bytes, Overload> {
        if body.len() <= FREE_ANSWER_BYTES_MAX {
            return Ok(body);
        }
        let pool = &self.share(source).answers;
        let mut charge = pool.open(source.limited());
        // A read of all strong keys can exceed a source's share. It takes all of it, so the pool
        // has one such response at a time.
        charge
            .resize(body.len().min(pool.per_source_max))
            .map_err(|_| Overload::Answers)?;
        Ok(charge.attach(body))
    }

    /// Returns whether [`Quota::hold_answer`] would accept a response of `bytes` bytes now.
    pub fn has_room_for_answer(&self, source: Source, bytes: usize) -> bool {
        let charge = || self.share(source).answers.open(source.limited());
        bytes <= FREE_ANSWER_BYTES_MAX || charge().resize(bytes).is_ok()
    }

    /// Charges a source for one watch of etcd's API. Returns `None` if a limit is reached.
    pub fn etcd_watch(&self, source: Source) -> Option<Charge> {
        let all = self.trusted.etcd_watches.used() + self.unauthenticated.etcd_watches.used();
        if source.class == Class::Unauthenticated && all >= ETCD_WATCHES_MAX {
            return None;
        }
        let mut charge = self.share(source).etcd_watches.open(source.limited());
        charge.resize(1).ok().map(|()| charge)
    }

    /// Charges `bytes` bytes of a call whose response is posted, or of such a response.
    pub(crate) fn post(&self, source: Source, bytes: usize) -> Result<PostMemory, Overload> {
        let mut memory = PostMemory(self.share(source).posts.open(source.limited()));
        memory.resize(bytes)?;
        Ok(memory)
    }

    pub fn watch_slots(&self, source: Source) -> &WatchSlots {
        &self.share(source).watches
    }

    /// Charges a source for one waiting call.
    fn wait(&self, source: Source) -> Result<Charge, Overload> {
        let waiting = || self.trusted.waits.used() + self.unauthenticated.waits.used();
        if source.class == Class::Unauthenticated && waiting() >= WAITS_MAX {
            return Err(Overload::Waits);
        }
        let mut charge = self.share(source).waits.open(source.limited());
        charge.resize(1).map_err(|_| Overload::Waits)?;
        Ok(charge)
    }

    fn share(&self, source: Source) -> &Share {
        match source.class {
            Class::Unauthenticated => &self.unauthenticated,
            Class::Authenticated | Class::Exempt => &self.trusted,
        }
    }
}

impl Source {
    /// Returns the address to which per-source limits apply, or `None` if the source is exempt.
    fn limited(self) -> Option<IpAddr> {
        (self.class != Class::Exempt).then_some(self.address)
    }
}

impl RequestMemory {
    /// Records that `bytes` bytes of the request have arrived so far.
    ///
    /// # Errors
    /// [`Overload::Bodies`].
    pub fn resize(&mut self, bytes: usize) -> Result<(), Overload> {
        let charged = if bytes > FREE_BODY_BYTES_MAX {
            bytes
        } else {
            0
        };
        self.charge.resize(charged).map_err(|_| Overload::Bodies)?;
        self.bytes = bytes;
        Ok(())
    }

    /// Records `bytes` bytes of an HTTP head. They are charged only if the call waits.
    pub fn add_head(&mut self, bytes: usize) {
        self.bytes += bytes;
    }
}

/// The memory of a call whose response is posted, and then of that response.
#[derive(Debug)]
pub(crate) struct PostMemory(Charge);

impl PostMemory {
    pub(crate) fn resize(&mut self, bytes: usize) -> Result<(), Overload> {
        let resized = self.0.resize(POST_OVERHEAD_BYTES + bytes);
        resized.map_err(|_| Overload::Posts)
    }

    /// Keeps the charge for as long as the body of the post exists.
    pub(crate) fn attach(self, body: Bytes) -> Bytes {
        self.0.attach(body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(last: u8, class: Class) -> Source {
        let address = [192, 0, 2, last].into();
        Source { address, class }
    }

    #[test]
    fn large_unauthenticated_responses_do_not_starve_authenticated_clients() {
        let quota = Quota::default();
        let hold = |source| quota.hold_answer(source, vec![b' '; MIB].into());
        let fill = |source| -> Vec<_> { (0..99).map_while(|_| hold(source).ok()).collect() };
        let first = fill(source(1, Class::Unauthenticated));
        let second = fill(source(2, Class::Unauthenticated));
        assert_eq!((first.len(), second.len()), (6, 2));
        let small = quota.hold_answer(source(3, Class::Unauthenticated), "1".into());
        assert!(small.is_ok());
        assert_eq!(fill(source(1, Class::Authenticated)).len(), 12);
        assert_eq!(fill(source(1, Class::Exempt)).len(), 16);
        drop(first);
        assert_eq!(fill(source(3, Class::Unauthenticated)).len(), 6);
    }

    #[test]
    fn small_bodies_are_accepted_when_large_ones_hold_all_memory() {
        let quota = Quota::default();
        let body = |last, bytes| {
            let mut memory = quota.body(source(last, Class::Unauthenticated));
            memory.resize(bytes).map(|()| memory)
        };
        let _held: Vec<_> = (0..8).map(|last| body(last, MIB).unwrap()).collect();
        assert!(body(9, FREE_BODY_BYTES_MAX + 1).is_err());
        assert!(body(9, FREE_BODY_BYTES_MAX).is_ok());
    }

    #[test]
    fn waits_are_limited_by_source_and_by_board_and_authenticated_clients_come_first() {
        let quota = Quota::default();
        let fill =
            |source| -> Vec<_> { (0..9_999).map_while(|_| quota.wait(source).ok()).collect() };
        let mut held: Vec<_> = (1..=5)
            .map(|last| fill(source(last, Class::Unauthenticated)))
            .collect();
        let counts: Vec<_> = held.iter().map(Vec::len).collect();
        assert_eq!(counts, [256, 256, 256, 256, 0]);
        let authenticated = fill(source(1, Class::Authenticated));
        assert_eq!(authenticated.len(), 256);
        held[0].clear();
        assert!(fill(source(5, Class::Unauthenticated)).is_empty());
        drop(authenticated);
        assert_eq!(fill(source(5, Class::Unauthenticated)).len(), 256);
    }
}
