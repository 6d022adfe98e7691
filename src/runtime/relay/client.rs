//! Connections of the message log: clients on one port, daemons of other makes on another.
//!
//! Each is a task that reads lines. A client is answered once its message was taken, so that a busy
//! board slows it down. Messages beyond the rate of a connection, or of its address, wait. A
//! connection that is evicted for a newcomer ends the next time it waits for its client.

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

use crate::rate::Rate;
use crate::share::{Charge, Holder};

/// A connection that says nothing for so long is closed.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// Between two signs of life for a daemon.
const KEEP_ALIVE_PERIOD: Duration = Duration::from_secs(120);
/// A daemon that could not be reached is tried again after this.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// Bytes of a wrong line that are written down.
const SHOWN_BYTES_MAX: usize = 80;

/// What a connection brings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Said {
    /// A client's message.
    Message(String),
    /// A daemon's, which is not to go back to daemons.
    Daemon(String),
    /// A line that is none, and why.
    Wrong(SocketAddr, String),
}

/// Who is at the other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A client of this board.
    Client,
    /// A daemon of another make.
    Daemon,
}

/// A connection that was accepted, with its share of the port.
pub(super) struct Admitted {
    pub(super) kind: Kind,
    pub(super) from: SocketAddr,
    pub(super) holder: Holder,
    pub(super) charge: Charge,
    /// Common to all connections, so that opening more of them gains a client nothing.
    pub(super) rate: Arc<Mutex<Rate>>,
}

impl Admitted {
    /// Waits until the address may log another line.
    async fn turn(&self) {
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
pub(super) async fn serve(stream: TcpStream, admitted: Admitted, said: mpsc::Sender<Said>) {
    tokio::select! {
        biased;
        () = converse(stream, &admitted, said) => {}
        () = admitted.holder.evicted() => {}
    }
}

async fn converse(mut stream: TcpStream, admitted: &Admitted, said: mpsc::Sender<Said>) {
    let Admitted { kind, from, .. } = *admitted;
    let mut buffer = BytesMut::with_capacity(limit::LOG_LINE_BYTES_MAX);
    let mut second = (Instant::now(), 0);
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
        let (told, answer, ends) = match read {
            Ok(Line::Hello) => (None, OK, false),
            Ok(Line::KeepAlive) => (None, ACK, false),
            Ok(Line::Quit) => (None, OK, true),
            Ok(Line::Text(text)) => {
                second = slow_down(second).await;
                let message = match kind {
                    Kind::Client => Said::Message(text),
                    Kind::Daemon => Said::Daemon(text),
                };
                (Some(message), OK, false)
            }
            Err(LineError::Empty) => (None, OK, false),
            Err(error) => {
                let shown = &line[..line.len().min(SHOWN_BYTES_MAX)];
                let text = format!("{error}: {}", shown.escape_ascii());
                (Some(Said::Wrong(from, text)), &b""[..], true)
            }
        };
        if let Some(told) = told {
            admitted.turn().await;
            if said.send(told).await.is_err() {
                return;
            }
        }
        if stream.write_all(answer).await.is_err() || ends {
            let _ = stream.shutdown().await;
            return;
        }
    }
}

/// The next line with its end, or what there is of one that is too long or has none. None: the
/// connection was silent for too long, or broke.
async fn next_line(stream: &mut TcpStream, buffer: &mut BytesMut) -> Option<BytesMut> {
    loop {
        if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            return Some(buffer.split_to(end + 1));
        }
        if buffer.len() >= limit::LOG_LINE_BYTES_MAX {
            return Some(buffer.split());
        }
        buffer.reserve(limit::LOG_LINE_BYTES_MAX);
        let read = timeout(SILENCE_MAX, stream.read_buf(buffer)).await;
        if read.ok()?.ok()? == 0 {
            return Some(buffer.split());
        }
    }
}

/// Counts a message, and waits where there were too many in this second.
async fn slow_down((began, count): (Instant, u32)) -> (Instant, u32) {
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

/// Keeps a connection to a daemon, for as long as lines may come. Lines of a time when it is not
/// there are lost, as its own makers have it.
pub(super) async fn tell_daemon(to: SocketAddr, mut lines: mpsc::Receiver<Vec<u8>>) {
    loop {
        if let Ok(Ok(stream)) = timeout(RETRY_TIME, TcpStream::connect(to)).await {
            tracing::info!(%to, "a daemon of the message log is there");
            if keep(stream, &mut lines).await.is_none() {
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

/// Sends lines until the connection breaks. None: no more will come.
async fn keep(mut stream: TcpStream, lines: &mut mpsc::Receiver<Vec<u8>>) -> Option<()> {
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
