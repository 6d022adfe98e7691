//! Clients that take locks, renew them, put values on condition that they hold them, give them back
//! and lose them. Some sleep with a lock and go on as if they still had it.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Consistency, Reply, StrongCall, StrongReply};
use roundel_base::item::Key;
use roundel_base::strong::request::{Condition, Revision, Step, Tie};
use roundel_base::time::Time;
use roundel_base::version::Version;

use crate::haste::Haste;
use crate::history::Mark;
use crate::lease::{Hold, Landed, Over, check};
use crate::mutant::Mutant;
use crate::order::{mark_of, value};
use crate::strong::{Asked, CLIENTS, Clients, Heard, PATIENCE};
use crate::world::World;

const LOCKS: usize = 2;
/// Operations of a run.
const DEEDS: usize = 300;
/// Seconds that a lease is granted for.
const TTL_S: (u64, u64) = (2, 8);
/// One that is taken is waited for at most this long.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Between two things that a client does, and while it sleeps.
const REST: (Duration, Duration) = (Duration::ZERO, Duration::from_millis(500));
const SLEEP: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(15));

/// What a client wants of a lock.
#[derive(Clone, Copy, Debug)]
enum Want {
    Take,
    Renew,
    Put(Mark),
    /// What is guarded by it is read, which anybody may.
    Look,
    GiveBack,
}

struct Wish {
    asked: Asked,
    lock: usize,
    want: Want,
}

#[derive(Default)]
struct Client {
    wish: Option<Wish>,
    rests_until: Time,
    /// The lock that it believes to have: its place among all holds.
    has: Option<usize>,
}

/// See the module.
#[derive(Default)]
pub struct Lockers {
    clients: [Client; CLIENTS],
    holds: Vec<Hold>,
    /// Leases that somebody was told are over.
    over: Vec<Over>,
    /// Each value that was to be put, with its lock and lease, and those that were.
    puts: BTreeMap<Mark, (usize, Revision)>,
    landed: Vec<Landed>,
    deeds: usize,
    /// When each lock was taken last.
    taken: [Time; LOCKS],
    haste: Haste,
}

fn lock_key(lock: usize) -> Key {
    Key::new(&format!("strong/lock/{lock}")).expect("a key")
}

/// What holders of a lock write.
fn guarded_key(lock: usize) -> Key {
    Key::new(&format!("strong/guarded/{lock}")).expect("a key")
}

impl Lockers {
    fn ask(&mut self, world: &mut World, index: usize) {
        let up = world.up();
        let Some(node) = world.dice.pick(&up) else {
            return;
        };
        let has = self.clients[index].has;
        let lock = has.map_or_else(|| world.dice.below(LOCKS), |at| self.holds[at].lock);
        let want = match (has, world.dice.below(100)) {
            (None, 0..70) => Want::Take,
            (None, _) | (_, 0..15) => Want::Look,
            // It may have waited for longer than the lease runs.
            (Some(at), _) if self.holds[at].until <= self.holds[at].answered => Want::Renew,
            (_, 15..50) => Want::Renew,
            (_, 50..88) => Want::Put(self.puts.len() as Mark),
            _ => Want::GiveBack,
        };
        let lease = has.map_or(Revision::default(), |at| self.holds[at].lease);
        let (call, wait) = self.call(world, (lock, lease), want);
        world.tell(|| format!("client {index} asks {node}: {want:?} {lock}, has {lease:?}"));
        let asked = Asked::new(world, node, call, PATIENCE + wait);
        if let (Want::GiveBack, Some(at)) = (want, has) {
            self.holds[at].until = self.holds[at].until.min(world.now);
            self.clients[index].has = None;
        }
        self.clients[index].wish = Some(Wish { asked, lock, want });
        self.deeds += 1;
    }

    /// The call, and how long it may wait for the lock.
    fn call(
        &mut self,
        world: &mut World,
        (lock, lease): (usize, Revision),
        want: Want,
    ) -> (Call, Duration) {
        let write = |step| StrongCall::Write {
            conditions: match world.mutant {
                Mutant::HeldIgnored => Vec::new(),
                _ => vec![Condition::Held(lease)],
            },
            step,
        };
        let mut wait = Duration::ZERO;
        let call = match want {
            Want::Look => {
                let (key, consistency) = (guarded_key(lock), Consistency::Quorum);
                return (Call::Get { key, consistency }, wait);
            }
            Want::Take => {
                if world.dice.coin() {
                    wait = world.dice.duration((Duration::ZERO, WAIT_MAX));
                }
                StrongCall::Lock {
                    key: lock_key(lock),
                    value: value(0),
                    ttl_s: world.dice.between(TTL_S.0, TTL_S.1) as u32,
                    wait,
                }
            }
            Want::Renew => StrongCall::Renew(lease),
            Want::Put(mark) => {
                self.puts.insert(mark, (lock, lease));
                // Some values go with the lease.
                let tie = match world.dice.below(4) {
                    0 => Tie::Lease(lease),
                    _ => Tie::Free,
                };
                write(Step::Put(guarded_key(lock), value(mark), tie))
            }
            Want::GiveBack => match world.dice.below(3) {
                0 => write(Step::Remove(lock_key(lock))),
                _ => StrongCall::End(lease),
            },
        };
        (Call::Strong(call), wait)
    }

    fn hear(&mut self, world: &mut World, index: usize) {
        let Some(wish) = &self.clients[index].wish else {
            return;
        };
        let heard = wish.asked.hear(world);
        if matches!(heard, Heard::Nothing) {
            return;
        }
        world.tell(|| format!("client {index} hears {heard:?}"));
        let client = &mut self.clients[index];
        let wish = client.wish.take().expect("it has asked");
        let rest = match world.dice.below(20) {
            // It sleeps, and does not know.
            0 => SLEEP,
            _ => REST,
        };
        client.rests_until = world.now + world.dice.duration(rest);
        // It is started again, and does not know what it had.
        if client.has.is_some() && world.dice.below(40) == 0 {
            client.has = None;
        }
        if let Heard::Answer(answer) = heard {
            self.told(world.now, index, &wish, answer);
        }
    }

    fn told(&mut self, now: Time, index: usize, wish: &Wish, answer: Result<Reply, CallError>) {
        let lock = wish.lock;
        let has = self.clients[index].has;
        match (wish.want, answer) {
            (_, Err(CallError::Unavailable { .. } | CallError::NotServed { .. })) => {}
            (Want::Take, Ok(Reply::Strong(StrongReply::Lease { lease, ttl_s }))) => {
                self.taken[lock] = now;
                self.clients[index].has = Some(self.holds.len());
                self.holds.push(Hold {
                    lock,
                    lease,
                    asked: wish.asked.called,
                    answered: now,
                    until: wish.asked.called + Duration::from_secs(ttl_s.into()),
                });
            }
            (Want::Renew, Ok(Reply::Strong(StrongReply::Lease { ttl_s, .. }))) => {
                if let Some(at) = has {
                    let until = wish.asked.called + Duration::from_secs(ttl_s.into());
                    self.holds[at].until = self.holds[at].until.max(until);
                }
            }
            // Without its condition a put still goes with no lease that is over.
            (Want::Renew | Want::Put(_), Err(CallError::Over(_)))
            | (Want::Put(_), Err(CallError::Unmet { .. })) => {
                if let Some(at) = has {
                    let lease = self.holds[at].lease;
                    self.over.push(Over { lease, told: now });
                    self.clients[index].has = None;
                }
            }
            (Want::Put(mark), Ok(Reply::Written { version, .. })) => self.land(mark, version),
            (Want::Look, Ok(Reply::Value { value, version, .. })) => {
                self.land(mark_of(&value), version);
            }
            (Want::Take, Err(CallError::Unmet { .. }))
            | (Want::Look, Err(CallError::NotFound))
            | (Want::GiveBack, _) => {}
            (want, answer) => panic!("{want:?} is answered by {answer:?}"),
        }
    }

    /// A value was put, as somebody was told or has seen.
    fn land(&mut self, mark: Mark, version: Version) {
        let (lock, lease) = self.puts[&mark];
        self.landed.push(Landed {
            lock,
            lease,
            revision: version.into(),
        });
    }
}

impl Clients for Lockers {
    fn go_on(&mut self, world: &mut World) {
        for index in 0..CLIENTS {
            self.hear(world, index);
            let client = &self.clients[index];
            if client.wish.is_none() && client.rests_until <= world.now {
                self.ask(world, index);
            }
        }
        self.haste.end_leases(world, &self.holds);
        // For the others nobody waits any longer.
        let wishes = self.clients.iter().filter_map(|it| it.wish.as_ref());
        let asked: Vec<CallId> = wishes.map(|wish| wish.asked.call).collect();
        world.replies.retain(|(call, _)| asked.contains(call));
    }

    fn have_asked(&self) -> bool {
        self.deeds >= DEEDS
    }

    /// Whoever had a lock has given it back, or lost it.
    fn are_served(&self, since: Time) -> bool {
        self.taken.iter().all(|taken| *taken > since)
    }

    fn check(&mut self) {
        if let Err(why) = check(&self.holds, &self.over, &self.landed) {
            panic!("{why}");
        }
    }
}
