//! A ZeroMQ connection on a socket: the machine of `proto/zmtp` with its bytes.
//!
//! `router` answers clients over it, `dealer` sends over it.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use roundel_base::limit;
use roundel_proto::zmtp::{Arrival, Connection};
use roundel_wire::zmtp::ZmtpError;

/// Bytes read at a time; most messages are smaller.
const READ_BYTES: usize = 512;
/// A buffer that grew beyond this is given back once its message was taken.
const BUFFER_KEPT_BYTES: usize = 16 * 1_024;
/// Clients may be silent for as long as they like. Whether one is still there is asked this often.
const KEEP_ALIVE_TIME: Duration = Duration::from_secs(60);
/// Bytes of further requests that are read while one is served, to find the PINGs between them.
const READ_AHEAD_BYTES_MAX: usize = 8 * 1_024;
/// Beyond these the client's PINGs are out of reach, and the board sends its own this often.
const PING_PERIOD: Duration = Duration::from_millis(250);

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChannelError {
    /// The other end speaks something else, or too much of it.
    #[error(transparent)]
    Protocol(#[from] ZmtpError),
    /// The connection broke.
    #[error(transparent)]
    Socket(#[from] io::Error),
}

/// The connection.
pub(crate) struct Channel {
    stream: TcpStream,
    machine: Connection,
    buffer: BytesMut,
    /// The allocation behind the buffer is large, though what is left of it may be small.
    is_grown: bool,
    /// Input that [`Channel::keep_alive`] has read ahead. Nothing follows an error.
    ahead: VecDeque<Result<Arrival, ZmtpError>>,
    /// The memory that this takes.
    ahead_bytes: usize,
    /// The rest of a write that was cancelled.
    unsent: Bytes,
}

impl Channel {
    /// On a stream of which nothing was read.
    pub(crate) fn new(stream: TcpStream, machine: Connection) -> Self {
        super::stream::prepare(&stream, limit::UNREAD_TIME_MAX);
        let asking = TcpKeepalive::new()
            .with_time(KEEP_ALIVE_TIME)
            .with_interval(KEEP_ALIVE_TIME / 4);
        // Nothing is lost but time where the system will not do it.
        let _ = SockRef::from(&stream).set_tcp_keepalive(&asking);
        Channel {
            stream,
            machine,
            buffer: BytesMut::new(),
            is_grown: false,
            ahead: VecDeque::new(),
            ahead_bytes: 0,
            unsent: Bytes::new(),
        }
    }

    /// What has arrived and was not taken yet, once what is to be said for it was written.
    ///
    /// # Errors
    /// [`ChannelError`]; the other end was told why.
    pub(crate) async fn arrived(&mut self) -> Result<Option<Arrival>, ChannelError> {
        let arrival = match self.ahead.pop_front() {
            Some(arrival) => {
                self.ahead_bytes -= memory_bytes(&arrival);
                arrival.map(Some)
            }
            None => self.machine.next(&mut self.buffer),
        };
        if self.is_grown && self.buffer.len() < BUFFER_KEPT_BYTES / 2 {
            (self.buffer, self.is_grown) = (BytesMut::from(&self.buffer[..]), false);
        }
        if let Err(error) = &arrival {
            self.machine.refuse(&error.to_string());
        }
        self.flush().await?;
        Ok(arrival?)
    }

    /// Waits for more bytes; false: the other end has ended.
    ///
    /// # Errors
    /// The socket's.
    pub(crate) async fn read(&mut self) -> io::Result<bool> {
        self.buffer.reserve(READ_BYTES.max(self.buffer.len()));
        self.is_grown |= self.buffer.capacity() > BUFFER_KEPT_BYTES;
        Ok(self.stream.read_buf(&mut self.buffer).await? > 0)
    }

    /// Answers heartbeats while a request is served, and keeps further messages for
    /// [`Channel::arrived`]. It can be cancelled at any time. Returns when the stream has ended.
    ///
    /// # Errors
    /// The socket's.
    pub(crate) async fn keep_alive(&mut self) -> io::Result<()> {
        loop {
            while self.ahead_bytes < READ_AHEAD_BYTES_MAX
                && !self.has_failed()
                && let Some(arrival) = self.machine.next(&mut self.buffer).transpose()
            {
                self.ahead_bytes += memory_bytes(&arrival);
                self.ahead.push_back(arrival);
            }
            self.flush().await?;
            if self.has_failed() || self.held_bytes() >= READ_AHEAD_BYTES_MAX {
                tokio::time::sleep(PING_PERIOD).await;
                self.machine.ping();
            } else if !self.read().await? {
                return Ok(());
            }
        }
    }

    fn has_failed(&self) -> bool {
        self.ahead.back().is_some_and(Result::is_err)
    }

    /// Bytes that were received and not yet returned as a message.
    pub(crate) fn held_bytes(&self) -> usize {
        self.buffer.len() + self.machine.held_bytes() + self.ahead_bytes
    }

    /// The handshake is done.
    pub(crate) fn is_open(&self) -> bool {
        self.machine.is_open()
    }

    /// Sends a message of these frames.
    ///
    /// # Errors
    /// The socket's.
    pub(crate) async fn send<'a>(
        &mut self,
        frames: impl IntoIterator<Item = &'a [u8]>,
    ) -> io::Result<()> {
        self.machine.send(frames);
        self.flush().await
    }

    /// Sends a message without copying its frames, which other connections may be sending too.
    ///
    /// # Errors
    /// The socket's.
    pub(crate) async fn send_shared(&mut self, frames: &[Bytes]) -> io::Result<()> {
        if frames.iter().map(Bytes::len).sum::<usize>() <= BUFFER_KEPT_BYTES {
            return self.send(frames.iter().map(|frame| &frame[..])).await;
        }
        self.flush().await?;
        for (index, frame) in frames.iter().enumerate() {
            let head = long_head(frame.len(), index + 1 < frames.len());
            self.stream.write_all(&head).await?;
            self.stream.write_all(frame).await?;
        }
        Ok(())
    }

    /// Tells the other end why the connection ends.
    pub(crate) async fn refuse(&mut self, reason: &str) {
        self.machine.refuse(reason);
        // It may be gone already.
        let _ = self.flush().await;
    }

    /// Ends the connection once all was taken.
    ///
    /// # Errors
    /// The socket's.
    pub(crate) async fn end(mut self) -> io::Result<()> {
        self.stream.shutdown().await
    }

    async fn flush(&mut self) -> io::Result<()> {
        loop {
            self.stream.write_all_buf(&mut self.unsent).await?;
            self.unsent = self.machine.take_output();
            if self.unsent.is_empty() {
                return Ok(());
            }
        }
    }
}

/// The memory of a message that was read ahead. Empty frames take some too.
fn memory_bytes(arrival: &Result<Arrival, ZmtpError>) -> usize {
    let frames = match arrival {
        Ok(Arrival::Message(frames)) => &frames[..],
        _ => &[],
    };
    let content: usize = frames.iter().map(Bytes::len).sum();
    size_of_val(arrival) + size_of_val(frames) + content
}

/// The head of a frame in its long form, which is valid for any length (ZeroMQ RFC 37).
fn long_head(length: usize, more: bool) -> [u8; 9] {
    const LONG: u8 = 2;
    let mut head = [LONG | u8::from(more); 9];
    head[1..].copy_from_slice(&(length as u64).to_be_bytes());
    head
}
