//! Connections of the message log: clients on one port, third-party daemons on another.
//!
//! Each connection is a task that reads lines. A client gets its reply only once its message is
//! queued, so a busy board slows it down. Messages above the rate of a connection, or of its
//! address, are delayed. An evicted connection ends the next time it waits for its client.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_wire::relay::{ACK, Line, LineError, OK, read, read_daemon};

use crate::rate::RateLimiter;
use crate::share::{Charge, Consumer};

/// A connection that is idle for this long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Interval of keep-alive lines to a daemon.
const KEEP_ALIVE_PERIOD: Duration = Duration::from_secs(120);
/// Delay before reconnecting to an unreachable daemon.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// Maximum number of bytes of an invalid line that are logged.
const SHOWN_BYTES_MAX: usize = 80;

/// Input from a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// A client's message.
    Message(String),
    /// A daemon's message, which must not be sent back to daemons.
    Daemon(String),
    /// An invalid line: its sender, and a description of the error.
    Invalid(SocketAddr, String),
}

/// The kind of peer on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A client of this board.
    Client,
    /// A third-party daemon.
    Daemon,
}

/// A connection that was accepted, with its share of the port.
pub(super) struct Admitted {
    pub(super) kind: Kind,
    pub(super) from: SocketAddr,
    pub(super) consumer: Consumer,
    pub(super) charge: Charge,
    /// Shared by all connections, so that opening more of them gains a client nothing.
    pub(super) rate: Arc<Mutex<RateLimiter>>,
}

impl Admitted {
    /// Waits until the address may log another line.
    async fn wait_for_rate(&self) {
        let admit = || {
            let mut rate = lock(&self.rate);
            rate.admit(Instant::now(), Some(self.from.ip()))
        };
        while let Err(later) = admit() {
            sleep_until(later).await;
        }
    }
}

/// Serves a connection until it ends or is evicted.
pub(super) async fn serve(stream: TcpStream, admitted: Admitted, inputs: mpsc::Sender<Input>) {
    tokio::select! {
        biased;
        () = read_lines(stream, &admitted, inputs) => {}
        () = admitted.consumer.evicted() => {}
    }
}

async fn read_lines(mut stream: TcpStream, admitted: &Admitted, inputs: mpsc::Sender<Input>) {
    let Admitted { kind, from, .. } = *admitted;
    let mut buffer = BytesMut::with_capacity(limit::LOG_LINE_BYTES_MAX);
    let mut window = (Instant::now(), 0);
    loop {
        let Some(line) = next_line(&mut stream, &mut buffer).await else {
            return;
        };
        if line.is_empty() {
            return;
        }
        admitted.charge.touch();
        let read = match kind {
            Kind::Client => read(&line),
            Kind::Daemon => read_daemon(&line),
        };
        let (input, answer, closes) = match read {
            Ok(Line::Hello) => (None, OK, false),
            Ok(Line::KeepAlive) => (None, ACK, false),
            Ok(Line::Quit) => (None, OK, true),
            Ok(Line::Text(text)) => {
                window = throttle(window).await;
                let message = match kind {
                    Kind::Client => Input::Message(text),
                    Kind::Daemon => Input::Daemon(text),
                };
                (Some(message), OK, false)
            }
            Err(LineError::Empty) => (None, OK, false),
            Err(error) => {
                let shown = &line[..line.len().min(SHOWN_BYTES_MAX)];
                let text = format!("{error}: {}", shown.escape_ascii());
                (Some(Input::Invalid(from, text)), &b""[..], true)
            }
        };
        if let Some(input) = input {
            admitted.wait_for_rate().await;
            if inputs.send(input).await.is_err() {
                return;
            }
        }
        if stream.write_all(answer).await.is_err() || closes {
            let _ = stream.shutdown().await;
            return;
        }
    }
}

/// Reads the next line with its terminator, or the available part of an overlong or unterminated
/// line. Returns `None` if the connection timed out or failed.
async fn next_line(stream: &mut TcpStream, buffer: &mut BytesMut) -> Option<BytesMut> {
    loop {
        if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            return Some(buffer.split_to(end + 1));
        }
        if buffer.len() >= limit::LOG_LINE_BYTES_MAX {
            return Some(buffer.split());
        }
        buffer.reserve(limit::LOG_LINE_BYTES_MAX);
        let read = timeout(IDLE_TIMEOUT, stream.read_buf(buffer)).await;
        if read.ok()?.ok()? == 0 {
            return Some(buffer.split());
        }
    }
}

/// Counts a message in the current one-second window, and waits if the window is full.
async fn throttle((began, count): (Instant, u32)) -> (Instant, u32) {
    let end = began + Duration::from_secs(1);
    if end <= Instant::now() {
        return (Instant::now(), 1);
    }
    if count < limit::LOG_MESSAGES_PER_SECOND_MAX {
        return (began, count + 1);
    }
    sleep_until(end).await;
    (Instant::now(), 1)
}

/// Maintains a connection to a daemon until `lines` is closed. Lines are dropped while the daemon
/// is unreachable, as its own implementation does.
pub(super) async fn feed_daemon(to: SocketAddr, mut lines: mpsc::Receiver<Vec<u8>>) {
    loop {
        if let Ok(Ok(stream)) = timeout(RETRY_TIME, TcpStream::connect(to)).await {
            tracing::info!(%to, "connected to a message log daemon");
            if send_lines(stream, &mut lines).await.is_none() {
                return;
            }
        }
        let again = Instant::now() + RETRY_TIME;
        loop {
            tokio::select! {
                line = lines.recv() => if line.is_none() { return },
                () = sleep_until(again) => break,
            }
        }
    }
}

/// Sends lines until the connection fails. Returns `None` if `lines` is closed.
async fn send_lines(mut stream: TcpStream, lines: &mut mpsc::Receiver<Vec<u8>>) -> Option<()> {
    let mut answers = [0; 64];
    let mut next = b"HELLO\r\n".to_vec();
    loop {
        if stream.write_all(&next).await.is_err() {
            return Some(());
        }
        next = loop {
            tokio::select! {
                line = lines.recv() => break line?,
                () = tokio::time::sleep(KEEP_ALIVE_PERIOD) => break b"KEEPALIVE\r\n".to_vec(),
                read = stream.read(&mut answers) => {
                    if !matches!(read, Ok(1..)) {
                        return Some(());
                    }
                }
            }
        };
    }
}
