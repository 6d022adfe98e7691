//! The message log: its ports, its files, and the forwarding of messages to other boards.
//!
//! Messages travel as calls over the ring's own links. Audit lines stay on the board that wrote
//! them. `proto/relay` decides how messages spread, and `wire/relay` parses the lines. None of this
//! runs on a board where the log is disabled.
//!
//! Boards do not use pzog's port 55551 among themselves. It is unauthenticated, so anyone could
//! pose as a board.

mod client;
mod file;
mod history;
mod port;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use roundel_base::call::{Call, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::sync::lock;
use roundel_proto::relay::{Message, Output, Relay};
use roundel_service::http::caller::AccessPolicy;
use roundel_service::relay::{Audit, Entry, EntryKind, Log, LogFuture, LogRequest, request};
use roundel_service::{BoardHandle, Failure};
use roundel_wire::jsonrpc::Code;
use roundel_wire::relay::{plain, to_daemon};

use crate::rate::RateLimiter;
use crate::task::{Running, until};
use client::{Input, Kind};
use file::LogFile;
use history::History;
use port::listen;

/// The port on which clients send their messages.
pub const PORT_CLIENTS: u16 = 55_552;
/// The port for third-party log daemons.
pub const PORT_DAEMONS: u16 = 55_551;
/// Lines are buffered for this long before they are written.
const FLUSH_DELAY: Duration = Duration::from_secs(5);
/// Changes of the ring within this time cause a single refresh of the member list.
const REFRESH_DELAY: Duration = Duration::from_millis(300);
/// Capacity of each input queue of the task.
const QUEUE_MAX: usize = 64;
/// Maximum number of messages in flight to other boards.
const IN_FLIGHT_MAX: usize = 256;
/// Maximum number of messages in flight or queued. Beyond it, clients wait or are refused.
const BACKLOG_MAX: usize = 1_024;
/// Capacity of the queue of audit lines. Refusals may use half of it.
const AUDITS_WAITING_MAX: usize = 256;
/// The number of refused calls from one address that are logged in a burst.
pub const REFUSALS_BURST: u32 = 5;
/// After the burst, one more refusal is logged per interval.
pub const REFUSAL_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum size of a line's text after its control characters are escaped.
const TEXT_BYTES_MAX: usize = 1_024;

/// The configuration of the message log.
pub struct Settings {
    /// This board's id.
    pub me: Id,
    /// This board's boot number.
    pub boot: u64,
    /// The directory of the log files.
    pub directory: PathBuf,
    /// Addresses of third-party daemons.
    pub daemons: Vec<IpAddr>,
    /// The access policy, which provides the on-link check and the clock.
    pub entrance: AccessPolicy,
}

type PendingRequest = (LogRequest, oneshot::Sender<Result<Vec<Entry>, Failure>>);

/// The task's channels, created before the task starts.
pub struct Channels {
    /// The service's handle to the log.
    pub log: Log,
    requests: mpsc::Receiver<PendingRequest>,
    audits: mpsc::Receiver<Audit>,
}

impl Default for Channels {
    fn default() -> Self {
        let (sender, requests) = mpsc::channel::<PendingRequest>(QUEUE_MAX);
        let (auditor, audits) = mpsc::channel(AUDITS_WAITING_MAX);
        let refusals = Mutex::new(RateLimiter::new(REFUSALS_BURST, REFUSAL_INTERVAL));
        let handler = move |request| -> LogFuture {
            let request = match request {
                LogRequest::Audit(audit) => match submit(audit, &auditor, &refusals) {
                    Ok(()) => return Box::pin(std::future::ready(Ok(Vec::new()))),
                    Err(audit) => LogRequest::Audit(audit),
                },
                other => other,
            };
            let sender = sender.clone();
            Box::pin(async move {
                let stopping = || Failure::new(Code::Unavailable, "the board is stopping");
                let (reply, response) = oneshot::channel();
                sender
                    .send((request, reply))
                    .await
                    .map_err(|_| stopping())?;
                response.await.map_err(|_| stopping())?
            })
        };
        let log = Log {
            keeper: Some(Arc::new(handler)),
        };
        Channels {
            log,
            requests,
            audits,
        }
    }
}

/// Queues an audit line without waiting. A refusal beyond the rate of its address is dropped.
///
/// # Errors
/// Returns the line if the queue is full and the line is not a refusal.
fn submit(
    audit: Audit,
    queue: &mpsc::Sender<Audit>,
    refusals: &Mutex<RateLimiter>,
) -> Result<(), Audit> {
    if audit.kind == EntryKind::Refusal {
        let mut rate = lock(refusals);
        let has_room = queue.capacity() > AUDITS_WAITING_MAX / 2;
        if !has_room || rate.admit(Instant::now(), audit.source).is_err() {
            return Ok(());
        }
    }
    queue.try_send(audit).map_err(|full| full.into_inner())
}

struct Task {
    board: BoardHandle,
    settings: Settings,
    relay: Relay,
    access: LogFile,
    error: LogFile,
    audit: LogFile,
    refused: LogFile,
    write_at: Option<Instant>,
    history: History,
    daemons: Vec<mpsc::Sender<Vec<u8>>>,
    /// Messages that came from daemons, and must not be sent back to them.
    from_daemons: BTreeSet<String>,
    in_flight: Arc<Semaphore>,
    /// Each task forwards a message, and returns it if it is to be logged afterwards.
    forwarding: JoinSet<Option<Message>>,
    start: Instant,
}

/// Binds the ports and starts the task, which flushes the buffered lines when it is stopped.
/// `changes` signals that the ring may have changed.
///
/// # Errors
/// Fails if a port is in use.
pub fn start(
    board: BoardHandle,
    changes: watch::Receiver<()>,
    settings: Settings,
    channels: Channels,
) -> io::Result<Running> {
    let (input, inputs) = mpsc::channel(QUEUE_MAX);
    let on_link = settings.entrance.on_link.clone();
    let is_near = move |ip: IpAddr| ip.is_loopback() || on_link(ip);
    listen(PORT_CLIENTS, Kind::Client, Arc::new(is_near), &input)?;
    if !settings.daemons.is_empty() {
        let known = settings.daemons.clone();
        let is_known = Arc::new(move |ip: IpAddr| known.contains(&ip));
        listen(PORT_DAEMONS, Kind::Daemon, is_known, &input)?;
    }
    let daemons = settings.daemons.iter().map(|ip| {
        let (lines, receiver) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(client::feed_daemon(
            SocketAddr::new(*ip, PORT_DAEMONS),
            receiver,
        ));
        lines
    });
    let task = Task {
        board,
        relay: Relay::new(settings.me, settings.boot),
        access: LogFile::new(&settings.directory, "access.log"),
        error: LogFile::new(&settings.directory, "error.log"),
        audit: LogFile::new(&settings.directory, "audit.log"),
        refused: LogFile::new(&settings.directory, "refused.log"),
        write_at: None,
        history: History::default(),
        daemons: daemons.collect(),
        from_daemons: BTreeSet::new(),
        in_flight: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
        forwarding: JoinSet::new(),
        start: Instant::now(),
        settings,
    };
    let (stop, stopped) = oneshot::channel();
    let run = task.run(channels, stopped, changes, inputs);
    Ok(Running {
        stop,
        task: tokio::spawn(run),
    })
}

impl Task {
    async fn run(
        mut self,
        mut channels: Channels,
        mut stopped: oneshot::Receiver<()>,
        mut changes: watch::Receiver<()>,
        mut inputs: mpsc::Receiver<Input>,
    ) {
        self.refresh_members().await;
        let mut refresh_at = None;
        loop {
            let due = [self.write_at, refresh_at].into_iter().flatten().min();
            tokio::select! {
                _ = &mut stopped => break,
                Some((request, reply)) = channels.requests.recv() => {
                    // A reader sees the audit lines of all calls that were answered before.
                    self.drain_audits(&mut channels.audits);
                    // The caller may have disconnected.
                    let _ = reply.send(self.handle_request(request));
                }
                Some(audit) = channels.audits.recv() => self.record_audit(&audit),
                Some(input) = inputs.recv(), if !self.is_backlogged() => self.handle_input(input),
                Some(passed) = self.forwarding.join_next() => {
                    if let Ok(Some(message)) = passed {
                        self.write(&message);
                    }
                }
                Ok(()) = changes.changed() => {
                    refresh_at.get_or_insert_with(|| Instant::now() + REFRESH_DELAY);
                }
                () = until(due) => {}
            }
            if refresh_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.refresh_members().await;
            }
            self.forward_queued();
            let is_full = self.files().iter().any(|file| file.is_full());
            if is_full || self.write_at.is_some_and(|at| at <= Instant::now()) {
                self.flush().await;
            }
        }
        self.drain_audits(&mut channels.audits);
        self.flush().await;
    }

    fn now(&self) -> roundel_base::time::Time {
        roundel_base::time::Time::ZERO + self.start.elapsed()
    }

    /// Passes the boards that are currently online to the relay machine.
    async fn refresh_members(&mut self) {
        if let Ok(Reply::Overview(overview)) = self.board.call(Call::Overview).await {
            let present = overview.members.iter().filter(|member| member.alive);
            let now = self.now();
            self.relay.handle_ring(now, present.map(|member| member.id));
        }
    }

    fn is_backlogged(&self) -> bool {
        self.forwarding.len() >= BACKLOG_MAX
    }

    fn handle_request(&mut self, request: LogRequest) -> Result<Vec<Entry>, Failure> {
        let now = self.now();
        match request {
            LogRequest::Log(_) if self.is_backlogged() => {
                let reason = "too many messages are queued for other boards; try again in a moment";
                return Err(Failure::new(Code::Unavailable, reason));
            }
            LogRequest::Log(text) => self.relay.handle_text(now, text),
            LogRequest::Pass(message) if self.is_backlogged() => {
                self.relay.handle_message(Message { wrap: 0, ..message });
            }
            LogRequest::Pass(message) => self.relay.handle_message(message),
            LogRequest::Note(text) => self.record(EntryKind::Message, self.settings.me, &text),
            LogRequest::Audit(audit) => self.record_audit(&audit),
            LogRequest::Read(after, max) => return Ok(self.history.read(None, after, max)),
            LogRequest::ReadKind(kind, after, max) => {
                return Ok(self.history.read(Some(kind), after, max));
            }
        }
        Ok(Vec::new())
    }

    fn drain_audits(&mut self, audits: &mut mpsc::Receiver<Audit>) {
        for _ in 0..audits.len() {
            if let Ok(audit) = audits.try_recv() {
                self.record_audit(&audit);
            }
        }
    }

    fn record_audit(&mut self, audit: &Audit) {
        self.record(audit.kind, self.settings.me, &audit.text);
    }

    fn handle_input(&mut self, input: Input) {
        let now = self.now();
        match input {
            Input::Message(text) => self.relay.handle_text(now, text),
            Input::Daemon(text) => {
                self.from_daemons.insert(text.clone());
                self.relay.handle_text(now, text);
            }
            Input::Invalid(from, text) => {
                let line = format!("{} {from} {text}", self.timestamp());
                self.error.add(&line);
                self.write_at
                    .get_or_insert_with(|| Instant::now() + FLUSH_DELAY);
            }
        }
    }

    /// Forwards queued messages. Each is logged once forwarding has finished or failed.
    fn forward_queued(&mut self) {
        let mut sends = Vec::new();
        while let Some(output) = self.relay.poll_output() {
            match output {
                Output::Send(to, message) => sends.push((to, message)),
                Output::Log(message) if sends.is_empty() => self.write(&message),
                Output::Log(message) => {
                    self.forward(std::mem::take(&mut sends), Some(message));
                }
            }
        }
        if !sends.is_empty() {
            self.forward(sends, None);
        }
    }

    fn forward(&mut self, sends: Vec<(Id, Message)>, then: Option<Message>) {
        let (board, in_flight) = (self.board.clone(), self.in_flight.clone());
        self.forwarding.spawn(async move {
            let _permit = in_flight.acquire().await.ok()?;
            // Concurrently, so that a board that has just failed does not delay the others.
            let mut calls = JoinSet::new();
            for (to, message) in sends {
                let (board, request) = (board.clone(), request(&message));
                calls.spawn(async move {
                    if let Err(error) = board.call(Call::Relay { dest: to, request }).await {
                        tracing::debug!(to = %to.short(), %error, "message not forwarded");
                    }
                });
            }
            while calls.join_next().await.is_some() {}
            then
        });
    }

    /// Logs a message and, if it originated on this board, sends it to the daemons.
    fn write(&mut self, message: &Message) {
        let is_from_daemon = self.from_daemons.remove(&message.text);
        if message.origin == self.settings.me && !is_from_daemon {
            for daemon in &self.daemons {
                // A daemon that is not reading loses the message.
                let _ = daemon.try_send(to_daemon(&message.text));
            }
        }
        self.record(EntryKind::Message, message.origin, &message.text);
    }

    fn record(&mut self, kind: EntryKind, board: Id, text: &str) {
        let mut text = plain(text);
        if text.len() > TEXT_BYTES_MAX {
            let end = (0..=TEXT_BYTES_MAX).rfind(|end| text.is_char_boundary(*end));
            text = format!("{}…", &text[..end.unwrap_or_default()]);
        }
        let line = format!("{} {text}", self.timestamp());
        match kind {
            EntryKind::Message => self.access.add(&line),
            EntryKind::Audit => self.audit.add(&line),
            EntryKind::Refusal => self.refused.add(&line),
        }
        self.write_at
            .get_or_insert_with(|| Instant::now() + FLUSH_DELAY);
        let entrance = &self.settings.entrance;
        let time = (entrance.is_clock_set)().then(|| (entrance.now)().wall);
        self.history.add(kind, time, board, text);
    }

    fn files(&mut self) -> [&mut LogFile; 4] {
        [
            &mut self.audit,
            &mut self.refused,
            &mut self.access,
            &mut self.error,
        ]
    }

    /// Returns the wall-clock time, or the board's uptime if the clock is not set.
    fn timestamp(&self) -> String {
        let entrance = &self.settings.entrance;
        if (entrance.is_clock_set)() {
            return (entrance.now)().wall.to_string();
        }
        let seconds = self.start.elapsed().as_secs();
        let (hours, minutes, rest) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
        format!(
            "boot {} +{hours:02}:{minutes:02}:{rest:02}",
            self.settings.boot
        )
    }

    async fn flush(&mut self) {
        self.write_at = None;
        let lines: Vec<_> = self.files().into_iter().filter_map(LogFile::take).collect();
        let written = tokio::task::spawn_blocking(move || {
            lines
                .iter()
                .try_for_each(|(path, lines)| file::append(path, lines))
        });
        if let Ok(Err(error)) = written.await {
            tracing::warn!(%error, "cannot write lines to the message log; check the storage");
        }
    }
}
