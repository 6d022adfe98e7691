//! The driver: the event loop that runs a board's machine, with its sockets, clock and store.
//!
//! One task runs the board. Each stream to another board has a task (`runtime/stream.rs`), and the
//! store has its threads (`runtime/store`). After every input the driver drains the board's queues.
//! A transmit that must follow a store waits until that store has returned, and is dropped if it
//! failed. The board is told how late the loop wakes, so that it does not take its own stalls for
//! deaths of others.
//!
//! Everybody else reaches the board by its [`Handle`].

mod credential;
mod handle;
mod health;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::Instant;
use zeroize::Zeroizing;

pub use handle::Handle;

use credential::keys_of;
use handle::Order;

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
use roundel_base::program::occasion::{Incident, Occasion};
use roundel_base::store::StoreId;
use roundel_base::sync::lock;
use roundel_base::time::{Now, Time, WallTime};
use roundel_proto::board::{Board, LinkCommand, LinkEvent, LinkId, Route, Transmit};
use roundel_service::http::caller::Keys;
use roundel_telemetry::operation::{self, Operation};

/// Inputs taken in one go before the queues are drained.
const INPUTS_PER_TURN: usize = 64;
/// Calls that wait for the driver's loop.
const CALLS_WAITING_MAX: usize = limit::OPERATIONS_MAX;

/// What the driver tells the node.
#[derive(Debug)]
pub enum Report {
    /// Something happened to the board.
    Event(Event),
    /// The store is open, or why it is not.
    Store(Result<(), super::store::OpenError>),
    /// A timer or a trigger is to run here; [`Call::Ran`] says how that ended.
    Due(Occasion),
    /// One was skipped or interrupted.
    Incident(Incident),
    /// A JSON-RPC request for this board's service; answer with [`Handle::relayed`].
    Relayed {
        /// To be returned with the answer.
        token: u64,
        /// The request.
        request: Bytes,
    },
    /// A datagram that is an HTTP message.
    Httpu {
        /// Where it came from.
        from: SocketAddr,
        /// The message.
        datagram: HttpuDatagram,
    },
}

/// An HTTP message that came as a datagram.
#[derive(Debug)]
pub struct HttpuDatagram {
    /// This board's address that it was sent to, if the system tells.
    pub to: Option<IpAddr>,
    /// The message.
    pub bytes: Bytes,
    /// The gate let its source pass; it names a key otherwise.
    pub admitted: bool,
    /// What it holds of the memory for such messages, until it is read.
    pub share: OwnedSemaphorePermit,
}

/// The clocks of this process.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    /// Counts from here.
    pub fn start() -> Self {
        Clock {
            start: Instant::now(),
        }
    }

    /// Both clocks.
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
    orders: mpsc::UnboundedReceiver<Order>,
    store_replies: mpsc::UnboundedReceiver<StoreReply>,
    hints: mpsc::Receiver<Hint>,
    accepted: mpsc::Receiver<FrameConnection>,
    streams: mpsc::Receiver<(LinkId, StreamEvent)>,
    stream_events: stream::Events,
    reports: mpsc::UnboundedSender<Report>,
    changed: watch::Sender<()>,
    keys: watch::Sender<Arc<Keys>>,
    owner: Arc<Keeper>,
    program: watch::Sender<Arc<Program>>,
    keyrings: mpsc::UnboundedSender<Zeroizing<String>>,
    keyrings_written: mpsc::UnboundedReceiver<Result<(), String>>,
    writers: BTreeMap<LinkId, stream::Writer>,
    /// Slots of streams whose other end has not proved its identity.
    unproved: BTreeMap<LinkId, Slot>,
    gate: Arc<Mutex<Gate>>,
    /// KiB of HTTP messages in datagrams that may still be held.
    httpu: Arc<Semaphore>,
    next_incoming: u64,
    next_call: u64,
    waiting: BTreeMap<CallId, Waiting>,
    storing: BTreeSet<StoreId>,
    held: BTreeMap<StoreId, Vec<Transmit>>,
    /// Stores that failed since all was last carried out: what is to follow them must not go.
    failed: BTreeSet<StoreId>,
}

/// A call whose reply has not come.
struct Waiting {
    answer: oneshot::Sender<Result<Reply, CallError>>,
    /// An operation of the bucket, and since when it runs.
    operation: Option<(Operation, Instant)>,
}

impl Waiting {
    fn new(call: &Call, answer: oneshot::Sender<Result<Reply, CallError>>) -> Self {
        let operation = match call {
            Call::Put { .. } => Some(Operation::Put),
            Call::Get { .. } => Some(Operation::Get),
            Call::Remove { .. } => Some(Operation::Remove),
            _ => None,
        };
        Waiting {
            answer,
            operation: operation.map(|operation| (operation, Instant::now())),
        }
    }

    fn end(self, result: Result<Reply, CallError>) {
        if let Some((operation, since)) = self.operation {
            operation::count(operation, result.is_ok(), since.elapsed());
        }
        // A client that is gone needs no answer.
        let _ = self.answer.send(result);
    }
}

/// What a driver is made of.
pub struct Parts {
    /// The board, not yet opened.
    pub board: Board,
    /// The clock its `new` was given.
    pub clock: Clock,
    /// What wakes the driver.
    pub alarm: Alarm,
    /// The store, opening.
    pub store: Store,
    /// Its replies.
    pub store_replies: mpsc::UnboundedReceiver<StoreReply>,
    /// The node's datagram sockets.
    pub udp: Arc<Udp>,
    /// Streams of other boards, as the HTTP listener hands them over.
    pub accepted: mpsc::Receiver<FrameConnection>,
    /// Whose HTTP messages in datagrams are read.
    pub gate: Arc<Mutex<Gate>>,
    /// Where reports go.
    pub reports: mpsc::UnboundedSender<Report>,
    /// Where the keyring is kept.
    pub keyring: PathBuf,
    /// The owner's password and sessions.
    pub owner: Arc<Keeper>,
}

impl Driver {
    /// Puts the parts together.
    pub fn new(parts: Parts) -> (Driver, Handle) {
        let (calls_in, calls) = mpsc::channel(CALLS_WAITING_MAX);
        let (orders_in, orders) = mpsc::unbounded_channel();
        let (hints_in, hints) = mpsc::channel(limit::HINTS_WAITING_MAX);
        let (stream_events, streams) = mpsc::channel(limit::STREAM_EVENTS_MAX);
        let (changed, changes) = watch::channel(());
        let (keys_in, keys) = watch::channel(keys_of(&parts.board));
        let (program_in, program) = watch::channel(Arc::default());
        let owner = parts.owner;
        owner.set_generation(parts.board.keys().generation());
        let (keyrings, keyrings_written) =
            keyring::writer_with_owner(parts.keyring, Some(owner.clone()));
        let driver = Driver {
            board: parts.board,
            clock: parts.clock,
            alarm: parts.alarm,
            store: parts.store,
            udp: parts.udp,
            calls,
            orders,
            store_replies: parts.store_replies,
            hints,
            accepted: parts.accepted,
            streams,
            stream_events,
            reports: parts.reports,
            changed,
            keys: keys_in,
            owner,
            program: program_in,
            keyrings,
            keyrings_written,
            writers: BTreeMap::new(),
            unproved: BTreeMap::new(),
            gate: parts.gate,
            httpu: Arc::new(Semaphore::new(limit::HTTPU_BYTES_MAX / 1_024)),
            next_incoming: 0,
            next_call: 0,
            waiting: BTreeMap::new(),
            storing: BTreeSet::new(),
            held: BTreeMap::new(),
            failed: BTreeSet::new(),
        };
        (
            driver,
            Handle {
                calls: calls_in,
                orders: orders_in,
                hints: hints_in,
                changes,
                keys,
                program,
            },
        )
    }

    /// Runs until every handle is gone; then the store is closed.
    pub async fn run(mut self) {
        let mut packet = vec![0; limit::DATAGRAM_RECEIVE_BYTES_MAX];
        loop {
            let due = self.board.poll_timeout();
            let wake = due.map(|due| self.clock.instant(due).into_std());
            tokio::select! {
                reply = self.store_replies.recv() => match reply {
                    Some(reply) => self.store_replied(reply),
                    None => break,
                },
                Some((link, event)) = self.streams.recv() => self.stream_event(link, event),
                received = self.udp.receive(&mut packet) => {
                    if let Ok(received) = received {
                        self.datagram(&packet[..received.length], received);
                    }
                }
                order = self.orders.recv() => match order {
                    Some(order) => self.order(order),
                    None => break,
                },
                Some((call, answer)) = self.calls.recv() => self.take_call(call, answer),
                Some(result) = self.keyrings_written.recv() => {
                    self.board.handle_keyring(self.clock.now(), result);
                }
                Some(hint) = self.hints.recv() => {
                    self.board.handle_hint(self.clock.now(), &hint);
                }
                Some(connection) = self.accepted.recv() => self.accept(connection),
                () = self.alarm.until(wake) => {}
            }
            self.take_more(&mut packet);
            self.tick(due);
            self.carry_out();
        }
        let store = self.store;
        let _ = tokio::task::spawn_blocking(move || store.close()).await;
    }

    /// Takes what is there already, so that the queues are drained once for many inputs.
    fn take_more(&mut self, packet: &mut [u8]) {
        for _ in 0..INPUTS_PER_TURN {
            let mut idle = true;
            if let Ok(reply) = self.store_replies.try_recv() {
                self.store_replied(reply);
                idle = false;
            }
            if let Ok((link, event)) = self.streams.try_recv() {
                self.stream_event(link, event);
                idle = false;
            }
            if let Ok((call, answer)) = self.calls.try_recv() {
                self.take_call(call, answer);
                idle = false;
            }
            if let Some(received) = self.udp.try_receive(packet) {
                self.datagram(&packet[..received.length], received);
                idle = false;
            }
            if idle {
                return;
            }
        }
    }

    fn tick(&mut self, due: Option<Time>) {
        let now = self.clock.now();
        if let Some(due) = due.filter(|due| *due <= now.time) {
            self.board.handle_lag(now, now.time.since(due));
            self.board.handle_timeout(now);
        }
    }

    fn store_replied(&mut self, reply: StoreReply) {
        let now = self.clock.now();
        match reply {
            StoreReply::Opened(Ok(opened)) => {
                self.board
                    .handle_opened(now, opened.metas, opened.high_water);
                let _ = self.reports.send(Report::Store(Ok(())));
            }
            StoreReply::Opened(Err(error)) => {
                self.board.handle_open_failed(error.to_string());
                let _ = self.reports.send(Report::Store(Err(error)));
            }
            StoreReply::Loaded(id, result) => self.board.handle_loaded(now, id, result),
            StoreReply::Stored(id, result) => {
                self.storing.remove(&id);
                let held = self.held.remove(&id).unwrap_or_default();
                match result.is_ok() {
                    true => held.into_iter().for_each(|held| self.transmit(held)),
                    false => _ = self.failed.insert(id),
                }
                self.board.handle_stored(now, id, result);
                self.changed.send_replace(());
            }
        }
    }

    fn datagram(&mut self, bytes: &[u8], received: Received) {
        match bytes.first() {
            Some(byte) if byte.is_ascii_alphabetic() => self.httpu(bytes, received),
            Some(_) => self.board.handle_datagram(self.clock.now(), bytes),
            None => {}
        }
    }

    /// Reports a message that is to be read, as far as there is room.
    fn httpu(&mut self, bytes: &[u8], received: Received) {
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

    fn order(&mut self, order: Order) {
        let now = self.clock.now();
        match order {
            Order::Endpoint(endpoint) => self.board.handle_endpoint(now, endpoint),
            // The credential may have become void while the order was queued.
            Order::Owner(credential) if !self.owner.holds(&credential) => {}
            Order::Owner(credential) => self.board.handle_owner(now, credential),
            Order::Relayed(token, answer) => self.board.handle_relayed(now, token, answer),
            Order::Stop(time_max) => self.board.handle_stop(now, time_max),
        }
    }

    fn take_call(&mut self, call: Call, answer: oneshot::Sender<Result<Reply, CallError>>) {
        self.next_call += 1;
        let id = CallId(self.next_call);
        self.waiting.insert(id, Waiting::new(&call, answer));
        self.board.handle_call(self.clock.now(), id, call);
    }

    fn accept(&mut self, connection: FrameConnection) {
        self.next_incoming += 1;
        let id = LinkId(LinkId::INCOMING | self.next_incoming);
        let writer = stream::run(id, connection.stream, self.stream_events.clone());
        self.writers.insert(id, writer);
        self.unproved.insert(id, connection.slot);
        let remote = connection.from;
        self.board
            .handle_link(self.clock.now(), id, LinkEvent::Accepted { remote });
    }

    fn stream_event(&mut self, id: LinkId, event: StreamEvent) {
        let now = self.clock.now();
        let event = match event {
            StreamEvent::Opened(socket) => {
                if !self.writers.contains_key(&id) {
                    return;
                }
                self.writers
                    .insert(id, stream::run(id, socket, self.stream_events.clone()));
                self.unproved.insert(id, Slot::exempt());
                LinkEvent::Opened
            }
            StreamEvent::Frame(frame) => LinkEvent::Frame(frame),
            StreamEvent::Closed => {
                self.writers.remove(&id);
                self.unproved.remove(&id);
                LinkEvent::Closed
            }
        };
        self.board.handle_link(now, id, event);
        if self.unproved.contains_key(&id) && self.board.is_proved(id) {
            self.unproved.remove(&id);
            if let Some(writer) = self.writers.get(&id) {
                writer.trust();
            }
        }
    }

    /// Carries out everything the board has asked for.
    fn carry_out(&mut self) {
        loop {
            let mut idle = true;
            while let Some((id, batch)) = self.board.poll_store() {
                self.storing.insert(id);
                self.store.commit(id, batch);
                idle = false;
            }
            while let Some((id, load)) = self.board.poll_load() {
                self.store.load(id, load);
                idle = false;
            }
            let mut closing = Vec::new();
            while let Some(command) = self.board.poll_link() {
                match command {
                    LinkCommand::Open(..) => self.link(command),
                    LinkCommand::Close(_) => closing.push(command),
                }
                idle = false;
            }
            while let Some(transmit) = self.board.poll_transmit() {
                match transmit.after.filter(|id| self.storing.contains(id)) {
                    Some(id) => self.held.entry(id).or_default().push(transmit),
                    None if transmit.after.is_some_and(|id| self.failed.contains(&id)) => {}
                    None => self.transmit(transmit),
                }
                idle = false;
            }
            // What was said on them before is sent first.
            closing.into_iter().for_each(|command| self.link(command));
            idle &= !self.publish_keys();
            while let Some(answer) = self.board.poll_reply() {
                let mut result = answer.result;
                if let Ok(Reply::Overview(overview)) = &mut result {
                    health::add_store(overview, &self.store);
                }
                if let Some(waiting) = self.waiting.remove(&answer.call) {
                    waiting.end(result);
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
            if idle && !self.tell_program() {
                self.failed.clear();
                return;
            }
        }
    }

    /// Tells the service what is defined, and what of it is to run. False: there is nothing new.
    fn tell_program(&mut self) -> bool {
        let program = self.board.poll_program();
        let is_news = program.is_some();
        if let Some(program) = program {
            self.program.send_replace(program);
        }
        while let Some(incident) = self.board.poll_incident() {
            let _ = self.reports.send(Report::Incident(incident));
        }
        let due: Vec<Occasion> = std::iter::from_fn(|| self.board.poll_due()).collect();
        let is_due = !due.is_empty();
        for occasion in due {
            let _ = self.reports.send(Report::Due(occasion));
        }
        is_news || is_due
    }

    fn transmit(&mut self, transmit: Transmit) {
        let Some(bytes) = self.board.seal(&transmit) else {
            return;
        };
        match transmit.to {
            Route::Datagram(to, _) => self.udp.send(&bytes, to),
            Route::Link(id) => {
                let full = self.writers.get(&id).is_some_and(|w| !w.send(bytes));
                if full {
                    self.writers.remove(&id);
                    self.board
                        .handle_link(self.clock.now(), id, LinkEvent::Closed);
                }
            }
        }
    }

    fn link(&mut self, command: LinkCommand) {
        match command {
            LinkCommand::Open(id, to) => {
                self.writers
                    .insert(id, stream::open(id, to, self.stream_events.clone()));
            }
            LinkCommand::Close(id) => {
                self.writers.remove(&id);
                self.unproved.remove(&id);
            }
        }
    }
}
