//! The driver: the event loop that runs a board's machine, with its sockets, clock and store.
//!
//! One task runs the board. Each stream to another board has a task (`runtime/stream.rs`), and the
//! store has its own threads (`runtime/store`). After a run of inputs the driver drains the board's
//! queues. A transmit that depends on a store waits until that store has completed, and is dropped
//! if it failed. The board learns how late the loop wakes, so that it does not mistake its own
//! stalls for failures of other boards.
//!
//! All other code reaches the board through its [`Handle`].

mod credential;
mod failover;
mod guess;
mod handle;
mod health;
mod link;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::Instant;
use zeroize::Zeroizing;

pub use guess::BorrowedClock;
pub use handle::Handle;

use credential::keys_of;
use handle::Command;

use super::alarm::Alarm;
use super::door::FrameConnection;
use super::http::{self, Gate};
use super::keyring;
use super::owner::Keeper;
use super::reception::Slot;
use super::store::{Store, StoreReply};
use super::stream::{self, StreamEvent};
use super::udp::{Received, Udp};
use roundel_base::call::{Call, CallError, CallId, Event, Reply};
use roundel_base::endpoint::{IpAddr, SocketAddr};
use roundel_base::hint::Hint;
use roundel_base::limit;
use roundel_base::program::Program;
use roundel_base::program::firing::{Firing, Misfire};
use roundel_base::store::StoreId;
use roundel_base::sync::lock;
use roundel_base::time::{Now, Time, WallTime};
use roundel_proto::board::{Board, LinkCommand, LinkId, Transmit};
use roundel_service::http::caller::Keys;
use roundel_telemetry::operation::{self, Operation};

/// Maximum number of inputs taken from each source before the queues are drained.
const INPUTS_PER_TURN: usize = 64;
/// Capacity of the queue of calls to the driver.
const CALLS_WAITING_MAX: usize = limit::OPERATIONS_MAX;

/// A report from the driver to the node.
#[derive(Debug)]
pub enum Report {
    /// An event of the board.
    Event(Event),
    /// The result of opening the store.
    Store(Result<(), super::store::OpenError>),
    /// A timer or trigger fires on this board. [`Call::Ran`] reports the outcome.
    Due(Firing),
    /// A misfire: a firing was skipped or interrupted.
    Incident(Misfire),
    /// A JSON-RPC request that another board forwarded to this board's service. Answer it with
    /// [`Handle::reply_forwarded`].
    Relayed {
        /// The token to return with the reply.
        token: u64,
        /// The JSON-RPC request.
        request: Bytes,
    },
    /// An HTTP message received over UDP.
    Httpu {
        /// The sender's address.
        from: SocketAddr,
        /// The message.
        datagram: HttpuDatagram,
    },
}

/// An HTTP message that arrived as a datagram.
#[derive(Debug)]
pub struct HttpuDatagram {
    /// The local address that the datagram was sent to, if the kernel reports it.
    pub to: Option<IpAddr>,
    /// The message.
    pub bytes: Bytes,
    /// The gate admitted the source. If false, the message at least claims to be signed.
    pub admitted: bool,
    /// The message's share of the memory budget for HTTPU, held until it is processed.
    pub share: OwnedSemaphorePermit,
}

/// The clocks of this process.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    /// Starts the monotonic clock at zero.
    pub fn start() -> Self {
        Clock {
            start: Instant::now(),
        }
    }

    /// Reads the monotonic clock and the wall clock.
    pub fn now(&self) -> Now {
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Now {
            time: Time(self.start.elapsed().as_micros() as u64),
            wall: WallTime(wall.as_millis() as u64),
        }
    }

    fn instant(&self, time: Time) -> Instant {
        self.start + Duration::from_micros(time.0)
    }
}

/// The driver of one board.
pub struct Driver {
    board: Board,
    clock: Clock,
    alarm: Alarm,
    store: Store,
    udp: Arc<Udp>,
    calls: mpsc::Receiver<(Call, oneshot::Sender<Result<Reply, CallError>>)>,
    commands: mpsc::UnboundedReceiver<Command>,
    store_replies: mpsc::UnboundedReceiver<StoreReply>,
    hints: mpsc::Receiver<Hint>,
    accepted: mpsc::Receiver<FrameConnection>,
    streams: mpsc::Receiver<(LinkId, StreamEvent)>,
    stream_events: stream::Events,
    reports: mpsc::UnboundedSender<Report>,
    changed: watch::Sender<()>,
    /// A store completed in this turn of the loop, which `changed` announces at its end.
    has_stored: bool,
    keys: watch::Sender<Arc<Keys>>,
    owner: Arc<Keeper>,
    program: watch::Sender<Arc<Program>>,
    keyrings: mpsc::UnboundedSender<Zeroizing<String>>,
    keyrings_written: mpsc::UnboundedReceiver<Result<(), String>>,
    writers: BTreeMap<LinkId, stream::Writer>,
    /// Signalled when a stream can take its next block.
    block_written: Arc<Notify>,
    /// Slots of streams whose peer has not proved its identity yet.
    unauthenticated: BTreeMap<LinkId, Slot>,
    gate: Arc<Mutex<Gate>>,
    /// The remaining memory budget for HTTPU messages, in KiB.
    httpu: Arc<Semaphore>,
    failover: failover::Failover,
    guess: Option<guess::Guess>,
    next_incoming: u64,
    next_call: u64,
    waiting: BTreeMap<CallId, PendingCall>,
    storing: BTreeSet<StoreId>,
    deferred: BTreeMap<StoreId, Vec<Transmit>>,
    /// Stores that failed since the outputs were last drained. Transmits that depend on them must
    /// be dropped.
    failed: BTreeSet<StoreId>,
}

/// A call that awaits its reply.
struct PendingCall {
    answer: oneshot::Sender<Result<Reply, CallError>>,
    /// For a put, get or remove: the operation and its start time.
    operation: Option<(Operation, Instant)>,
}

impl PendingCall {
    fn new(call: &Call, answer: oneshot::Sender<Result<Reply, CallError>>, now: Instant) -> Self {
        let operation = match call {
            Call::Put { .. } => Some(Operation::Put),
            Call::Get { .. } => Some(Operation::Get),
            Call::Remove { .. } => Some(Operation::Remove),
            _ => None,
        };
        PendingCall {
            answer,
            operation: operation.map(|operation| (operation, now)),
        }
    }

    fn complete(self, result: Result<Reply, CallError>) {
        if let Some((operation, since)) = self.operation {
            operation::count(operation, result.is_ok(), since.elapsed());
        }
        // A client that has disconnected needs no reply.
        let _ = self.answer.send(result);
    }
}

/// The components of a driver.
pub struct Parts {
    /// The board, not yet opened.
    pub board: Board,
    /// The clock with which the board was created.
    pub clock: Clock,
    /// The timer that wakes the driver.
    pub alarm: Alarm,
    /// The store, which is still opening.
    pub store: Store,
    /// The store's replies.
    pub store_replies: mpsc::UnboundedReceiver<StoreReply>,
    /// The node's datagram sockets.
    pub udp: Arc<Udp>,
    /// Incoming streams from other boards, passed on by the listener.
    pub accepted: mpsc::Receiver<FrameConnection>,
    /// The source filter and rate limiter for HTTPU.
    pub gate: Arc<Mutex<Gate>>,
    /// The channel for reports to the node.
    pub reports: mpsc::UnboundedSender<Report>,
    /// The path of the keyring file.
    pub keyring: PathBuf,
    /// The owner's password and sessions.
    pub owner: Arc<Keeper>,
}

impl Driver {
    /// Creates the driver and a handle to it.
    pub fn new(parts: Parts) -> (Driver, Handle) {
        let (calls_in, calls) = mpsc::channel(CALLS_WAITING_MAX);
        let (commands_in, commands) = mpsc::unbounded_channel();
        let (hints_in, hints) = mpsc::channel(limit::HINTS_WAITING_MAX);
        let (stream_events, streams) = mpsc::channel(limit::STREAM_EVENTS_MAX);
        let (changed, changes) = watch::channel(());
        let (keys_in, keys) = watch::channel(keys_of(&parts.board));
        let (program_in, program) = watch::channel(Arc::default());
        let (owner, raised) = (parts.owner, parts.store.raised());
        owner.set_generation(parts.board.keys().generation());
        let (keyrings, keyrings_written) =
            keyring::writer_with_owner(parts.keyring, Some(owner.clone()));
        let (failover, front) = failover::Failover::new(&commands_in);
        let driver = Driver {
            board: parts.board,
            clock: parts.clock,
            alarm: parts.alarm,
            store: parts.store,
            udp: parts.udp,
            calls,
            commands,
            store_replies: parts.store_replies,
            hints,
            accepted: parts.accepted,
            streams,
            stream_events,
            reports: parts.reports,
            changed,
            has_stored: false,
            keys: keys_in,
            owner,
            program: program_in,
            keyrings,
            keyrings_written,
            writers: BTreeMap::new(),
            block_written: Arc::default(),
            unauthenticated: BTreeMap::new(),
            gate: parts.gate,
            httpu: Arc::new(Semaphore::new(limit::HTTPU_BYTES_MAX / 1_024)),
            failover,
            guess: None,
            next_incoming: 0,
            next_call: 0,
            waiting: BTreeMap::new(),
            storing: BTreeSet::new(),
            deferred: BTreeMap::new(),
            failed: BTreeSet::new(),
        };
        (
            driver,
            Handle {
                calls: calls_in,
                commands: commands_in,
                hints: hints_in,
                changes,
                raised,
                front,
                keys,
                program,
            },
        )
    }

    /// Runs until every handle is dropped, then closes the store.
    pub async fn run(mut self) {
        let mut packet = vec![0; limit::DATAGRAM_RECEIVE_BYTES_MAX];
        loop {
            let due = self.board.poll_timeout();
            let wake = due.map(|due| self.clock.instant(due).into_std());
            tokio::select! {
                reply = self.store_replies.recv() => match reply {
                    Some(reply) => self.on_store_reply(self.clock.now(), reply),
                    None => break,
                },
                Some((link, event)) = self.streams.recv() => {
                    self.on_stream_event(self.clock.now(), link, event);
                }
                received = self.udp.receive(&mut packet) => {
                    if let Ok(received) = received {
                        self.on_datagram(&packet[..received.length], received);
                    }
                }
                command = self.commands.recv() => match command {
                    Some(command) => self.on_command(command),
                    None => break,
                },
                Some((call, answer)) = self.calls.recv() => {
                    self.on_call(self.clock.now(), call, answer);
                }
                Some(result) = self.keyrings_written.recv() => {
                    self.board.handle_keyring(self.clock.now(), result);
                }
                Some(hint) = self.hints.recv() => {
                    self.board.handle_hint(self.clock.now(), &hint);
                }
                Some(connection) = self.accepted.recv() => self.accept(connection),
                () = self.block_written.notified() => self.send_blocks(),
                () = self.alarm.until(wake) => {}
            }
            self.drain_inputs(&mut packet);
            self.tick(due);
            self.drain_outputs();
            if std::mem::take(&mut self.has_stored) {
                self.changed.send_replace(());
            }
        }
        let store = self.store;
        let _ = tokio::task::spawn_blocking(move || store.close()).await;
    }

    /// Handles inputs that are already queued, so that outputs are drained once for many inputs.
    /// The clock is read once for each source.
    fn drain_inputs(&mut self, packet: &mut [u8]) {
        let now = self.clock.now();
        for _ in 0..self.store_replies.len().min(INPUTS_PER_TURN) {
            if let Ok(reply) = self.store_replies.try_recv() {
                self.on_store_reply(now, reply);
            }
        }
        let now = self.clock.now();
        for _ in 0..self.streams.len().min(INPUTS_PER_TURN) {
            if let Ok((link, event)) = self.streams.try_recv() {
                self.on_stream_event(now, link, event);
            }
        }
        let now = self.clock.now();
        for _ in 0..self.calls.len().min(INPUTS_PER_TURN) {
            if let Ok((call, answer)) = self.calls.try_recv() {
                self.on_call(now, call, answer);
            }
        }
        for _ in 0..INPUTS_PER_TURN {
            let Some(received) = self.udp.try_receive(packet) else {
                break;
            };
            self.on_datagram(&packet[..received.length], received);
        }
    }

    fn tick(&mut self, due: Option<Time>) {
        let now = self.clock.now();
        self.check_clock(now);
        if let Some(due) = due.filter(|due| *due <= now.time) {
            self.board.handle_lag(now, now.time.since(due));
            self.board.handle_timeout(now);
        }
        self.advance_failover(now.time);
    }

    fn on_store_reply(&mut self, now: Now, reply: StoreReply) {
        match reply {
            StoreReply::Opened(Ok(opened)) => {
                let failing = self.failing_metas(&opened.metas);
                let metas = opened.metas.into_iter().chain(failing);
                self.board.handle_opened(now, metas, opened.high_water);
                let _ = self.reports.send(Report::Store(Ok(())));
            }
            StoreReply::Opened(Err(error)) => {
                self.board.handle_open_failed(error.to_string());
                let _ = self.reports.send(Report::Store(Err(error)));
            }
            StoreReply::Disk(event) => self.board.handle_disk_event(now, event),
            StoreReply::Loaded(id, result) => self.board.handle_loaded(now, id, result),
            StoreReply::Stored(id, result) => {
                self.storing.remove(&id);
                let deferred = self.deferred.remove(&id).unwrap_or_default();
                match result.is_ok() {
                    true => deferred
                        .into_iter()
                        .for_each(|deferred| self.transmit(deferred)),
                    false => _ = self.failed.insert(id),
                }
                self.board.handle_stored(now, id, result);
                self.has_stored = true;
            }
        }
    }

    fn on_datagram(&mut self, bytes: &[u8], received: Received) {
        match bytes.first() {
            Some(byte) if byte.is_ascii_alphabetic() => self.on_httpu(bytes, received),
            Some(_) => self.board.handle_datagram(self.clock.now(), bytes),
            None => {}
        }
    }

    /// Reports an HTTPU message, if the gate and the memory budget allow it.
    fn on_httpu(&mut self, bytes: &[u8], received: Received) {
        let Received { from, to, .. } = received;
        let mut gate = lock(&self.gate);
        let admitted = gate.admit(Instant::now(), from.ip());
        drop(gate);
        if !admitted && !http::names_a_key(bytes) {
            return;
        }
        let kib = bytes.len().div_ceil(1_024) as u32;
        if let Ok(share) = self.httpu.clone().try_acquire_many_owned(kib) {
            let datagram = HttpuDatagram {
                to,
                bytes: Bytes::copy_from_slice(bytes),
                admitted,
                share,
            };
            let _ = self.reports.send(Report::Httpu { from, datagram });
        }
    }

    fn on_command(&mut self, command: Command) {
        let now = self.clock.now();
        match command {
            Command::Endpoint(endpoint) => self.board.handle_endpoint(now, endpoint),
            // The credential may have been invalidated while the command was queued.
            Command::Owner(credential) if !self.owner.holds(&credential) => {}
            Command::Owner(credential) => self.board.handle_owner(now, credential),
            Command::ForwardedReply(token, answer) => self.board.handle_relayed(now, token, answer),
            Command::Router(reply) => self.board.handle_router(now, reply),
            Command::TrialEnded => self.board.handle_trial_end(),
            Command::Stop(time_max) => self.board.handle_stop(now, time_max),
        }
    }

    fn on_call(&mut self, now: Now, call: Call, answer: oneshot::Sender<Result<Reply, CallError>>) {
        if let Some(store) = self.failing_store_for(&call) {
            return store.call(call, answer);
        }
        self.next_call += 1;
        let id = CallId(self.next_call);
        let pending = PendingCall::new(&call, answer, self.clock.instant(now.time));
        self.waiting.insert(id, pending);
        self.board.handle_call(now, id, call);
    }

    /// Drains and executes all outputs of the board.
    fn drain_outputs(&mut self) {
        loop {
            let mut idle = true;
            while let Some((id, batch)) = self.board.poll_store() {
                self.storing.insert(id);
                self.commit(id, batch);
                idle = false;
            }
            while let Some((id, load)) = self.board.poll_load() {
                self.load(id, load);
                idle = false;
            }
            let mut closing = Vec::new();
            while let Some(command) = self.board.poll_link() {
                match command {
                    LinkCommand::Open(..) => self.run_link_command(command),
                    LinkCommand::Close(_) => closing.push(command),
                }
                idle = false;
            }
            while let Some(transmit) = self.board.poll_transmit() {
                match transmit.after.filter(|id| self.storing.contains(id)) {
                    Some(id) => self.deferred.entry(id).or_default().push(transmit),
                    None if transmit.after.is_some_and(|id| self.failed.contains(&id)) => {}
                    None => self.transmit(transmit),
                }
                idle = false;
            }
            // Close links only after their pending frames have been queued.
            closing
                .into_iter()
                .for_each(|command| self.run_link_command(command));
            idle &= !self.publish_keys();
            while let Some(answer) = self.board.poll_reply() {
                let mut result = answer.result;
                if let Ok(Reply::Overview(overview)) = &mut result {
                    health::add_store(overview, &self.store);
                }
                if let Some(waiting) = self.waiting.remove(&answer.call) {
                    waiting.complete(result);
                }
                idle = false;
            }
            while let Some(relayed) = self.board.poll_relayed() {
                let report = Report::Relayed {
                    token: relayed.token,
                    request: relayed.request,
                };
                let _ = self.reports.send(report);
                idle = false;
            }
            while let Some(event) = self.board.poll_event() {
                self.report_event(event);
                idle = false;
            }
            if idle && !self.publish_program() {
                self.failed.clear();
                return;
            }
        }
    }

    /// Publishes the program to the service, and reports firings and misfires. Returns false if
    /// there is no new program and no firing.
    fn publish_program(&mut self) -> bool {
        let program = self.board.poll_program();
        let is_changed = program.is_some();
        if let Some(program) = program {
            self.program.send_replace(program);
        }
        while let Some(misfire) = self.board.poll_misfire() {
            let _ = self.reports.send(Report::Incident(misfire));
        }
        let due: Vec<Firing> = std::iter::from_fn(|| self.board.poll_due()).collect();
        let is_due = !due.is_empty();
        for firing in due {
            let _ = self.reports.send(Report::Due(firing));
        }
        is_changed || is_due
    }
}
