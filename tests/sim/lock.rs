//! The lock workload: clients acquire, renew, release and lose locks, and put values on condition
//! that they hold them. Some sleep while holding a lock and continue as if they still had it.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Consistency, Reply, StrongCall, StrongReply};
use roundel_base::item::Key;
use roundel_base::strong::request::{Condition, LeaseBinding, Revision, Step};
use roundel_base::time::Time;
use roundel_base::version::Version;

use crate::early_expiry::EarlyExpiry;
use crate::history::ValueId;
use crate::lease::{Expiry, GuardedPut, Hold, check};
use crate::mutant::Mutant;
use crate::read_write::{value, value_id_of};
use crate::strong::{CLIENTS, CallStatus, Clients, PendingCall, REQUEST_TIMEOUT};
use crate::world::World;

const LOCKS: usize = 2;
/// Number of operations in a run.
const OPERATIONS: usize = 300;
/// Range of a lease's TTL.
const TTL_S: (u64, u64) = (2, 8);
/// Longest wait for a lock that is held.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Pause between a client's operations, and the length of a long sleep.
const PAUSE: (Duration, Duration) = (Duration::ZERO, Duration::from_millis(500));
const SLEEP: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(15));

/// A client's operation on a lock.
#[derive(Clone, Copy, Debug)]
enum LockOp {
    Acquire,
    Renew,
    Put(ValueId),
    /// Reads the guarded value, which needs no lock.
    Read,
    Release,
}

struct Request {
    pending: PendingCall,
    lock: usize,
    op: LockOp,
}

#[derive(Default)]
struct Client {
    request: Option<Request>,
    idle_until: Time,
    /// The lock that the client believes it holds, as an index into `holds`.
    held: Option<usize>,
}

/// The clients of the lock workload, and the history that they observed.
#[derive(Default)]
pub struct LockClients {
    clients: [Client; CLIENTS],
    holds: Vec<Hold>,
    /// Leases that were reported as expired.
    expired: Vec<Expiry>,
    /// Every attempted put with its lock and lease, and the puts known to have committed.
    puts: BTreeMap<ValueId, (usize, Revision)>,
    committed: Vec<GuardedPut>,
    operations: usize,
    /// Time at which each lock was last acquired.
    acquired: [Time; LOCKS],
    early_expiry: EarlyExpiry,
}

fn lock_key(lock: usize) -> Key {
    Key::new(&format!("strong/lock/{lock}")).expect("a key")
}

/// The key that holders of a lock write.
fn guarded_key(lock: usize) -> Key {
    Key::new(&format!("strong/guarded/{lock}")).expect("a key")
}

impl LockClients {
    fn send_request(&mut self, world: &mut World, index: usize) {
        let up = world.up();
        let Some(node) = world.rng.pick(&up) else {
            return;
        };
        let held = self.clients[index].held;
        let lock = held.map_or_else(|| world.rng.below(LOCKS), |at| self.holds[at].lock);
        let op = match (held, world.rng.below(100)) {
            (None, 0..70) => LockOp::Acquire,
            (None, _) | (_, 0..15) => LockOp::Read,
            // The client may have waited for the lock longer than the lease's TTL.
            (Some(at), _) if self.holds[at].until <= self.holds[at].answered => LockOp::Renew,
            (_, 15..50) => LockOp::Renew,
            (_, 50..88) => LockOp::Put(self.puts.len() as ValueId),
            _ => LockOp::Release,
        };
        let lease = held.map_or(Revision::default(), |at| self.holds[at].lease);
        let (call, wait) = self.build_call(world, (lock, lease), op);
        world.log(|| format!("client {index} asks {node}: {op:?} {lock}, has {lease:?}"));
        let pending = PendingCall::new(world, node, call, REQUEST_TIMEOUT + wait);
        if let (LockOp::Release, Some(at)) = (op, held) {
            self.holds[at].until = self.holds[at].until.min(world.now);
            self.clients[index].held = None;
        }
        self.clients[index].request = Some(Request { pending, lock, op });
        self.operations += 1;
    }

    /// Builds the call, and returns it with the time that it may wait for the lock.
    fn build_call(
        &mut self,
        world: &mut World,
        (lock, lease): (usize, Revision),
        op: LockOp,
    ) -> (Call, Duration) {
        let write = |step| StrongCall::Write {
            conditions: match world.mutant {
                Mutant::HeldIgnored => Vec::new(),
                _ => vec![Condition::Held(lease)],
            },
            step,
        };
        let mut wait = Duration::ZERO;
        let call = match op {
            LockOp::Read => {
                let (key, consistency) = (guarded_key(lock), Consistency::Quorum);
                return (Call::Get { key, consistency }, wait);
            }
            LockOp::Acquire => {
                if world.rng.coin() {
                    wait = world.rng.duration((Duration::ZERO, WAIT_MAX));
                }
                StrongCall::Lock {
                    key: lock_key(lock),
                    value: value(0),
                    ttl_s: world.rng.between(TTL_S.0, TTL_S.1) as u32,
                    wait,
                }
            }
            LockOp::Renew => StrongCall::Renew(lease),
            LockOp::Put(value_id) => {
                self.puts.insert(value_id, (lock, lease));
                // Some values are bound to the lease.
                let binding = match world.rng.below(4) {
                    0 => LeaseBinding::Lease(lease),
                    _ => LeaseBinding::Free,
                };
                write(Step::Put(guarded_key(lock), value(value_id), binding))
            }
            LockOp::Release => match world.rng.below(3) {
                0 => write(Step::Remove(lock_key(lock))),
                _ => StrongCall::End(lease),
            },
        };
        (Call::Strong(call), wait)
    }

    fn poll_reply(&mut self, world: &mut World, index: usize) {
        let Some(request) = &self.clients[index].request else {
            return;
        };
        let status = request.pending.poll(world);
        if matches!(status, CallStatus::Pending) {
            return;
        }
        world.log(|| format!("client {index} hears {status:?}"));
        let client = &mut self.clients[index];
        let request = client.request.take().expect("it has asked");
        let rest = match world.rng.below(20) {
            // The client sleeps, unaware that its lease may expire.
            0 => SLEEP,
            _ => PAUSE,
        };
        client.idle_until = world.now + world.rng.duration(rest);
        // The client restarts and forgets its lock.
        if client.held.is_some() && world.rng.below(40) == 0 {
            client.held = None;
        }
        if let CallStatus::Replied(answer) = status {
            self.on_reply(world.now, index, &request, answer);
        }
    }

    fn on_reply(
        &mut self,
        now: Time,
        index: usize,
        request: &Request,
        answer: Result<Reply, CallError>,
    ) {
        let lock = request.lock;
        let held = self.clients[index].held;
        match (request.op, answer) {
            (_, Err(CallError::Unavailable { .. } | CallError::NotServed { .. })) => {}
            (LockOp::Acquire, Ok(Reply::Strong(StrongReply::Lease { lease, ttl_s }))) => {
                self.acquired[lock] = now;
                self.clients[index].held = Some(self.holds.len());
                self.holds.push(Hold {
                    lock,
                    lease,
                    requested: request.pending.called,
                    answered: now,
                    until: request.pending.called + Duration::from_secs(ttl_s.into()),
                });
            }
            (LockOp::Renew, Ok(Reply::Strong(StrongReply::Lease { ttl_s, .. }))) => {
                if let Some(at) = held {
                    let until = request.pending.called + Duration::from_secs(ttl_s.into());
                    self.holds[at].until = self.holds[at].until.max(until);
                }
            }
            // Even without its condition, a put cannot bind a value to an expired lease.
            (LockOp::Renew | LockOp::Put(_), Err(CallError::Over(_)))
            | (LockOp::Put(_), Err(CallError::Unmet { .. })) => {
                if let Some(at) = held {
                    let lease = self.holds[at].lease;
                    self.expired.push(Expiry {
                        lease,
                        reported: now,
                    });
                    self.clients[index].held = None;
                }
            }
            (LockOp::Put(value_id), Ok(Reply::Written { version, .. })) => {
                self.record_put(value_id, version)
            }
            (LockOp::Read, Ok(Reply::Value { value, version, .. })) => {
                self.record_put(value_id_of(&value), version);
            }
            (LockOp::Acquire, Err(CallError::Unmet { .. }))
            | (LockOp::Read, Err(CallError::NotFound))
            | (LockOp::Release, _) => {}
            (op, answer) => panic!("{op:?} is answered by {answer:?}"),
        }
    }

    /// Records a committed put, known from its reply or from a read.
    fn record_put(&mut self, value_id: ValueId, version: Version) {
        let (lock, lease) = self.puts[&value_id];
        self.committed.push(GuardedPut {
            lock,
            lease,
            revision: version.into(),
        });
    }
}

impl Clients for LockClients {
    fn step(&mut self, world: &mut World) {
        for index in 0..CLIENTS {
            self.poll_reply(world, index);
            let client = &self.clients[index];
            if client.request.is_none() && client.idle_until <= world.now {
                self.send_request(world, index);
            }
        }
        self.early_expiry.end_leases(world, &self.holds);
        // Drop the replies that no client waits for.
        let requests = self.clients.iter().filter_map(|it| it.request.as_ref());
        let pending: Vec<CallId> = requests.map(|request| request.pending.call).collect();
        world.replies.retain(|(call, _)| pending.contains(call));
    }

    fn are_done(&self) -> bool {
        self.operations >= OPERATIONS
    }

    /// Every lock was acquired again, so its earlier holder has released or lost it.
    fn made_progress(&self, since: Time) -> bool {
        self.acquired.iter().all(|acquired| *acquired > since)
    }

    fn check(&mut self, _: &World) {
        if let Err(why) = check(&self.holds, &self.expired, &self.committed) {
            panic!("{why}");
        }
    }
}
