//! The workload of etcd's API: five clients mix its calls with roundel's own on the same keys, and
//! three watchers follow the events. It begins before the raise of the ring, or with it.
//!
//! `ledger` applies the committed log to the reference `model`, and compares all voters with it.
//! Against that, `order` checks the replies and their linearizability, and `watch` the events.
//! A quarter of the worlds have values so large that replies exceed a frame, logs are compacted and
//! the history is cut short.

mod draw;
pub mod ledger;
mod model;
mod mutant;
mod order;
mod watch;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Reply, StrongCall, StrongReply, Unavailability};
use roundel_base::object::FileCall;
use roundel_base::strong::etcd::EtcdCall;
use roundel_base::time::Time;

use self::draw::{Draw, LARGE_KEYS};
use self::ledger::Ledger;
use self::order::History;
use self::watch::Watch;
use crate::history::ValueId;
use crate::read_write::had_no_effect;
use crate::rng::SimRng;
use crate::strong::{CLIENTS, CallStatus, Clients, PendingCall, REQUEST_TIMEOUT};
use crate::world::World;

/// Number of calls in a run, without those of the watchers.
const OPERATIONS: usize = 500;
const WATCHERS: usize = 3;
/// Range of the pause of a client between two calls, and of a watcher that is slow.
const THINK_TIME: (Duration, Duration) = (Duration::ZERO, Duration::from_millis(250));
const SLOW_WATCHER_PAUSE: (Duration, Duration) = (Duration::ZERO, Duration::from_secs(4));
/// Fills large values, and is left out of messages.
const PADDING: char = '~';

#[derive(Default)]
struct Client {
    request: Option<(PendingCall, Call)>,
    idle_until: Time,
    /// The watch of a watcher.
    watch: Option<Watch>,
    /// When the last call with a definite reply was sent.
    last_served: Time,
}

/// The clients of the workload, and what they have observed.
pub struct EtcdClients {
    /// The watchers come last.
    clients: [Client; CLIENTS + WATCHERS],
    history: History,
    /// The number of calls before the first write of etcd's API.
    writes_from: usize,
    /// A client of files raises the ring before that write.
    is_raised_by_files: bool,
    has_large_values: bool,
    last_value_id: ValueId,
    operations: usize,
    /// When the last write of etcd's API that was served was sent, or `None` if a lost board
    /// prevents the raise.
    last_write: Option<Time>,
    /// For each board, when the last call that it has served was sent, and the last read of etcd's
    /// API.
    served_by: BTreeMap<usize, (Time, Time)>,
}

/// Formats a call or a reply for a message.
fn brief(value: &impl Debug) -> String {
    format!("{value:?}").replace(PADDING, "")
}

impl EtcdClients {
    pub fn new(seed: u64) -> EtcdClients {
        let mut rng = SimRng::new(!seed);
        EtcdClients {
            clients: Default::default(),
            history: History::default(),
            writes_from: rng.below(OPERATIONS / 2) * usize::from(rng.below(4) > 0),
            is_raised_by_files: rng.below(4) == 0,
            has_large_values: seed.is_multiple_of(4),
            last_value_id: 0,
            operations: 0,
            last_write: Some(Time::ZERO),
            served_by: BTreeMap::new(),
        }
    }

    fn draw_call(&mut self, rng: &mut SimRng, ledger: &Ledger) -> Call {
        let number = self.operations;
        self.operations += 1;
        let kind = rng.below(100);
        let large = rng.below(LARGE_KEYS.len());
        let is_missing = ledger.latest().items.len() < LARGE_KEYS.len() + 2;
        let mut draw = Draw {
            rng,
            ledger,
            last_value_id: &mut self.last_value_id,
        };
        let call = match kind {
            _ if self.is_raised_by_files && number == self.writes_from / 2 => {
                return Call::File(FileCall::Raise);
            }
            _ if self.has_large_values && number < LARGE_KEYS.len() => {
                return draw.large_put(number);
            }
            0..6 if self.has_large_values && (is_missing || kind < 2) => {
                return draw.large_put(large);
            }
            0..25 => return draw.native(),
            25..60 => draw.read(),
            _ if number < self.writes_from => return draw.native(),
            _ => draw.write(),
        };
        Call::Strong(StrongCall::Etcd(call))
    }

    fn send_request(&mut self, world: &mut World, index: usize) {
        let Some(node) = world.rng.pick(&world.up()) else {
            return;
        };
        let ledger = world.ledger.as_ref().expect("it is created first");
        let call = if index < CLIENTS {
            self.draw_call(&mut world.rng, ledger)
        } else {
            let watch = &mut self.clients[index].watch;
            watch.take_if(|_| world.rng.below(30) == 0);
            let watch = watch.get_or_insert_with(|| Watch::draw(&mut world.rng, ledger));
            Call::Strong(StrongCall::Etcd(EtcdCall::Events(watch.query.clone())))
        };
        world.log(|| format!("client {index} asks {node} for {}", brief(&call)));
        let pending = PendingCall::new(world, node, call.clone(), REQUEST_TIMEOUT);
        self.clients[index].request = Some((pending, call));
    }

    fn poll_reply(&mut self, world: &mut World, index: usize) {
        let client = &mut self.clients[index];
        let status = client.request.as_ref().map(|(it, _)| it.poll(world));
        let Some(status) = status.filter(|it| !matches!(it, CallStatus::Pending)) else {
            return;
        };
        world.log(|| format!("client {index} receives {}", brief(&status)));
        let (pending, call) = client.request.take().expect("it has asked");
        let pause = match index.checked_sub(CLIENTS) {
            Some(0) => SLOW_WATCHER_PAUSE,
            _ => THINK_TIME,
        };
        client.idle_until = world.now + world.rng.duration(pause);
        if let CallStatus::Replied(Err(CallError::NotServed {
            reason: Unavailability::Left,
            ..
        })) = status
        {
            // A board that has left the ring will serve no more reads.
            self.served_by.remove(&pending.node);
        }
        match status {
            _ if matches!(call, Call::File(_)) => {}
            CallStatus::Replied(Err(error)) if had_no_effect(&error) => {}
            CallStatus::Pending
            | CallStatus::Abandoned
            | CallStatus::Replied(Err(
                CallError::Unavailable { .. } | CallError::NotServed { .. },
            )) => self.history.add_unanswered(pending.called, &call),
            CallStatus::Replied(reply) => self.record(world, index, &pending, &call, reply),
        }
    }

    fn record(
        &mut self,
        world: &mut World,
        index: usize,
        pending: &PendingCall,
        call: &Call,
        mut reply: Result<Reply, CallError>,
    ) {
        let (client, called) = (&mut self.clients[index], pending.called);
        let (last_call, last_read) = self.served_by.entry(pending.node).or_default();
        (client.last_served, *last_call) = (called, called.max(*last_call));
        if let (Call::Strong(StrongCall::Etcd(call)), Ok(Reply::Strong(StrongReply::Etcd(reply)))) =
            (call, &mut reply)
        {
            match call.is_write() {
                true => self.last_write = self.last_write.max(Some(called)),
                false => *last_read = called.max(*last_read),
            }
            mutant::mutate(world, call, reply);
        }
        let ledger = world.ledger.as_ref().expect("it is created first");
        let times = (called, world.now);
        match (&mut client.watch, &reply) {
            (Some(watch), Ok(Reply::Strong(StrongReply::Etcd(reply)))) => {
                if let Some(revision) = watch.advance(ledger, reply).filter(|_| !ledger.is_closed) {
                    self.history.add_event(ledger, times, revision);
                }
            }
            _ if ledger.is_closed => self.history.add_unanswered(called, call),
            _ => self.history.add(ledger, times, call, &reply),
        }
    }
}

impl Clients for EtcdClients {
    fn step(&mut self, world: &mut World) {
        world.ledger.get_or_insert_with(Ledger::new);
        for index in 0..self.clients.len() {
            self.poll_reply(world, index);
            let client = &self.clients[index];
            if client.request.is_none() && client.idle_until <= world.now {
                self.send_request(world, index);
            }
        }
        if !world.lost.is_empty() {
            self.last_write = None;
        }
        // Drop the replies that no client waits for.
        let requests = self.clients.iter().filter_map(|it| it.request.as_ref());
        let pending: Vec<CallId> = requests.map(|(pending, _)| pending.call).collect();
        world.replies.retain(|(call, _)| pending.contains(call));
    }

    fn are_done(&self) -> bool {
        self.operations >= OPERATIONS
    }

    fn made_progress(&self, since: Time) -> bool {
        let all_are_served = self.clients.iter().all(|it| it.last_served > since);
        let mut serving = self.served_by.values().filter(|it| it.0 > since);
        let can_write = self.operations < self.writes_from + CLIENTS
            || self.last_write.is_none_or(|at| at > since);
        all_are_served && serving.all(|(_, last_read)| *last_read > since) && can_write
    }

    fn check(&mut self, world: &World) {
        // A pending write may have taken effect.
        for (pending, call) in self.clients.iter_mut().filter_map(|it| it.request.take()) {
            self.history.add_unanswered(pending.called, &call);
        }
        let ledger = world.ledger.as_ref().expect("it is created first");
        self.history.check(ledger);
    }
}
