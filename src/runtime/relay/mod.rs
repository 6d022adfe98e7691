//! The message log: its ports, its files, and its messages on their way to other boards.
//!
//! Messages travel as calls over the ring's own links. Audit lines stay on the board that wrote
//! them. How they spread is `proto/relay`; lines are `wire/relay`. Nothing of this exists on
//! a board where it is off.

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
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use roundel_base::call::{Call, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::sync::lock;
use roundel_proto::relay::{Message, Output, Relay};
use roundel_service::http::caller::Entrance;
use roundel_service::relay::{Answering, Ask, Audit, Entry, EntryKind, Log, request};
use roundel_service::{Backend, Failure};
use roundel_wire::jsonrpc::Code;
use roundel_wire::relay::{plain, to_daemon};

use crate::rate::Rate;
use client::{Kind, Said};
use file::LogFile;
use history::History;
use port::listen;

/// Where clients send their messages.
pub const PORT_CLIENTS: u16 = 55_552;
/// Where daemons of other makes talk.
pub const PORT_DAEMONS: u16 = 55_551;
/// Lines wait for others for so long.
const GATHER_TIME: Duration = Duration::from_secs(5);
/// Changes of the ring within this time cause one look.
const LOOK_DELAY: Duration = Duration::from_millis(300);
/// What waits for this task.
const WAITING_MAX: usize = 64;
/// Messages on their way to other boards.
const SENT_MAX: usize = 256;
/// The same with those that wait for their turn. Beyond it, clients wait or are refused.
const BACKLOG_MAX: usize = 1_024;
/// Audit lines that wait for this task. Refusals may take half of the room.
const AUDITS_WAITING_MAX: usize = 256;
/// Refused calls of one address that are logged at once.
pub const REFUSALS_BURST: u32 = 5;
/// After that, one more is logged in this time.
pub const REFUSAL_INTERVAL: Duration = Duration::from_secs(60);
/// Bytes of a line's text once its control characters are escaped.
const TEXT_BYTES_MAX: usize = 1_024;

/// What the log is told at its start.
pub struct Settings {
    /// This board.
    pub me: Id,
    /// Its count of starts.
    pub boot: u64,
    /// Where its files lie.
    pub directory: PathBuf,
    /// Daemons of other makes.
    pub daemons: Vec<IpAddr>,
    /// Tells who is on the LAN, and the time.
    pub entrance: Entrance,
}

type Asked = (Ask, oneshot::Sender<Result<Vec<Entry>, Failure>>);

/// The ends that exist before the task runs.
pub struct Ends {
    /// For the service.
    pub log: Log,
    asked: mpsc::Receiver<Asked>,
    audits: mpsc::Receiver<Audit>,
}

impl Default for Ends {
    fn default() -> Self {
        let (asks, asked) = mpsc::channel::<Asked>(WAITING_MAX);
        let (auditor, audits) = mpsc::channel(AUDITS_WAITING_MAX);
        let refusals = Mutex::new(Rate::new(REFUSALS_BURST, REFUSAL_INTERVAL));
        let keeper = move |ask| -> Answering {
            let ask = match ask {
                Ask::Audit(audit) => match submit(audit, &auditor, &refusals) {
                    Ok(()) => return Box::pin(std::future::ready(Ok(Vec::new()))),
                    Err(audit) => Ask::Audit(audit),
                },
                other => other,
            };
            let asks = asks.clone();
            Box::pin(async move {
                let stopping = || Failure::new(Code::Unavailable, "the board is stopping");
                let (answer, told) = oneshot::channel();
                asks.send((ask, answer)).await.map_err(|_| stopping())?;
                told.await.map_err(|_| stopping())?
            })
        };
        let log = Log {
            keeper: Some(Arc::new(keeper)),
        };
        Ends { log, asked, audits }
    }
}

/// Queues an audit line without waiting. A refusal beyond the rate of its address is dropped.
///
/// # Errors
/// The line, if it is no refusal and the queue is full.
fn submit(audit: Audit, queue: &mpsc::Sender<Audit>, refusals: &Mutex<Rate>) -> Result<(), Audit> {
    if audit.kind == EntryKind::Refusal {
        let mut rate = lock(refusals);
        let has_room = queue.capacity() > AUDITS_WAITING_MAX / 2;
        if !has_room || rate.admit(Instant::now(), audit.source).is_err() {
            return Ok(());
        }
    }
    queue.try_send(audit).map_err(|full| full.into_inner())
}

/// A task that runs.
pub struct Running {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Running {
    /// Has it write what waits, and end.
    pub async fn stop(self) {
        let _ = self.stop.send(());
        let _ = self.task.await;
    }
}

struct Task<B> {
    board: B,
    settings: Settings,
    relay: Relay,
    access: LogFile,
    error: LogFile,
    audit: LogFile,
    refused: LogFile,
    write_at: Option<Instant>,
    history: History,
    daemons: Vec<mpsc::Sender<Vec<u8>>>,
    /// Messages that daemons know already.
    from_daemons: BTreeSet<String>,
    sent: Arc<Semaphore>,
    /// Each task passes a message on, and returns it if it is to be logged then.
    forwarding: JoinSet<Option<Message>>,
    start: Instant,
}

/// Binds the ports and starts the task. `changes` says when the ring may differ.
///
/// # Errors
/// When a port is taken.
pub fn start<B: Backend>(
    board: B,
    changes: watch::Receiver<()>,
    settings: Settings,
    ends: Ends,
) -> io::Result<Running> {
    let (said, heard) = mpsc::channel(WAITING_MAX);
    let on_link = settings.entrance.on_link.clone();
    let is_near = move |ip: IpAddr| ip.is_loopback() || on_link(ip);
    listen(PORT_CLIENTS, Kind::Client, Arc::new(is_near), &said)?;
    if !settings.daemons.is_empty() {
        let known = settings.daemons.clone();
        let is_known = Arc::new(move |ip: IpAddr| known.contains(&ip));
        listen(PORT_DAEMONS, Kind::Daemon, is_known, &said)?;
    }
    let daemons = settings.daemons.iter().map(|ip| {
        let (lines, taken) = mpsc::channel(WAITING_MAX);
        tokio::spawn(client::tell_daemon(
            SocketAddr::new(*ip, PORT_DAEMONS),
            taken,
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
        sent: Arc::new(Semaphore::new(SENT_MAX)),
        forwarding: JoinSet::new(),
        start: Instant::now(),
        settings,
    };
    let (stop, stopped) = oneshot::channel();
    let run = task.run(ends, stopped, changes, heard);
    Ok(Running {
        stop,
        task: tokio::spawn(run),
    })
}

impl<B: Backend> Task<B> {
    async fn run(
        mut self,
        mut ends: Ends,
        mut stopped: oneshot::Receiver<()>,
        mut changes: watch::Receiver<()>,
        mut heard: mpsc::Receiver<Said>,
    ) {
        self.look().await;
        let mut look_at = None;
        loop {
            let due = [self.write_at, look_at].into_iter().flatten().min();
            tokio::select! {
                _ = &mut stopped => break,
                Some((ask, answer)) = ends.asked.recv() => {
                    // A reader sees the audit lines of all calls that were answered before.
                    self.take_audits(&mut ends.audits);
                    // Whoever asked may have gone.
                    let _ = answer.send(self.ask(ask));
                }
                Some(audit) = ends.audits.recv() => self.keep_audit(&audit),
                Some(said) = heard.recv(), if !self.is_backlogged() => self.hear(said),
                Some(passed) = self.forwarding.join_next() => {
                    if let Ok(Some(message)) = passed {
                        self.write(&message);
                    }
                }
                Ok(()) = changes.changed() => {
                    look_at.get_or_insert_with(|| Instant::now() + LOOK_DELAY);
                }
                () = until(due) => {}
            }
            if look_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.look().await;
            }
            self.spread();
            let is_full = self.files().iter().any(|file| file.is_full());
            if is_full || self.write_at.is_some_and(|at| at <= Instant::now()) {
                self.flush().await;
            }
        }
        self.take_audits(&mut ends.audits);
        self.flush().await;
    }

    fn now(&self) -> roundel_base::time::Time {
        roundel_base::time::Time::ZERO + self.start.elapsed()
    }

    /// Looks who is there.
    async fn look(&mut self) {
        if let Ok(Reply::Overview(overview)) = self.board.call(Call::Overview).await {
            let present = overview.members.iter().filter(|member| member.alive);
            let now = self.now();
            self.relay.handle_ring(now, present.map(|member| member.id));
        }
    }

    fn is_backlogged(&self) -> bool {
        self.forwarding.len() >= BACKLOG_MAX
    }

    fn ask(&mut self, ask: Ask) -> Result<Vec<Entry>, Failure> {
        let now = self.now();
        match ask {
            Ask::Log(_) if self.is_backlogged() => {
                let reason = "too many messages wait for other boards; try again in a moment";
                return Err(Failure::new(Code::Unavailable, reason));
            }
            Ask::Log(text) => self.relay.handle_text(now, text),
            Ask::Pass(message) if self.is_backlogged() => {
                self.relay.handle_message(Message { wrap: 0, ..message });
            }
            Ask::Pass(message) => self.relay.handle_message(message),
            Ask::Note(text) => self.keep(EntryKind::Message, self.settings.me, &text),
            Ask::Audit(audit) => self.keep_audit(&audit),
            Ask::Read(after, max) => return Ok(self.history.read(None, after, max)),
            Ask::ReadKind(kind, after, max) => {
                return Ok(self.history.read(Some(kind), after, max));
            }
        }
        Ok(Vec::new())
    }

    fn take_audits(&mut self, audits: &mut mpsc::Receiver<Audit>) {
        for _ in 0..audits.len() {
            if let Ok(audit) = audits.try_recv() {
                self.keep_audit(&audit);
            }
        }
    }

    fn keep_audit(&mut self, audit: &Audit) {
        self.keep(audit.kind, self.settings.me, &audit.text);
    }

    fn hear(&mut self, said: Said) {
        let now = self.now();
        match said {
            Said::Message(text) => self.relay.handle_text(now, text),
            Said::Daemon(text) => {
                self.from_daemons.insert(text.clone());
                self.relay.handle_text(now, text);
            }
            Said::Wrong(from, text) => {
                let line = format!("{} {from} {text}", self.stamp());
                self.error.add(&line);
                self.write_at
                    .get_or_insert_with(|| Instant::now() + GATHER_TIME);
            }
        }
    }

    /// Passes messages on. Each is written down once that is done, or has failed.
    fn spread(&mut self) {
        let mut sends = Vec::new();
        while let Some(output) = self.relay.poll_output() {
            match output {
                Output::Send(to, message) => sends.push((to, message)),
                Output::Log(message) if sends.is_empty() => self.write(&message),
                Output::Log(message) => {
                    self.tell(std::mem::take(&mut sends), Some(message));
                }
            }
        }
        if !sends.is_empty() {
            self.tell(sends, None);
        }
    }

    fn tell(&mut self, sends: Vec<(Id, Message)>, then: Option<Message>) {
        let (board, sent) = (self.board.clone(), self.sent.clone());
        self.forwarding.spawn(async move {
            let _place = sent.acquire().await.ok()?;
            // At the same time: one that has just died must not hold up the others.
            let mut calls = JoinSet::new();
            for (to, message) in sends {
                let (board, request) = (board.clone(), request(&message));
                calls.spawn(async move {
                    if let Err(error) = board.call(Call::Relay { dest: to, request }).await {
                        tracing::debug!(to = %to.short(), %error, "a message was not passed on");
                    }
                });
            }
            while calls.join_next().await.is_some() {}
            then
        });
    }

    /// Writes a message down, and tells daemons of this board's own.
    fn write(&mut self, message: &Message) {
        let is_theirs = self.from_daemons.remove(&message.text);
        if message.origin == self.settings.me && !is_theirs {
            for daemon in &self.daemons {
                // One that takes nothing loses it.
                let _ = daemon.try_send(to_daemon(&message.text));
            }
        }
        self.keep(EntryKind::Message, message.origin, &message.text);
    }

    fn keep(&mut self, kind: EntryKind, board: Id, text: &str) {
        let mut text = plain(text);
        if text.len() > TEXT_BYTES_MAX {
            let end = (0..=TEXT_BYTES_MAX).rfind(|end| text.is_char_boundary(*end));
            text = format!("{}…", &text[..end.unwrap_or_default()]);
        }
        let line = format!("{} {text}", self.stamp());
        match kind {
            EntryKind::Message => self.access.add(&line),
            EntryKind::Audit => self.audit.add(&line),
            EntryKind::Refusal => self.refused.add(&line),
        }
        self.write_at
            .get_or_insert_with(|| Instant::now() + GATHER_TIME);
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

    /// The time, or how long the board has run where its clock is not set.
    fn stamp(&self) -> String {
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
            tracing::warn!(%error, "lines of the message log were lost; check the medium");
        }
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
