//! A ZeroMQ connection: drives the machine of `proto/zmtp` over a TCP socket.
//!
//! `router` uses it to serve clients, and `dealer` to send messages.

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
/// A buffer that grew beyond this size is freed once its message has been taken.
const BUFFER_RETAINED_BYTES_MAX: usize = 16 * 1_024;
/// Idle time before TCP keep-alive checks that a client is still there. Clients may stay idle
/// indefinitely.
const KEEP_ALIVE_TIME: Duration = Duration::from_secs(60);
/// Bytes of further requests that are read while one is served, to find the PINGs between them.
const READ_AHEAD_BYTES_MAX: usize = 8 * 1_024;
/// Interval of the board's own PINGs while the read-ahead is full and the client's PINGs cannot be
/// reached.
const PING_PERIOD: Duration = Duration::from_millis(250);

/// The reason why a connection failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChannelError {
    /// The peer violated the protocol or exceeded a limit.
    #[error(transparent)]
    Protocol(#[from] ZmtpError),
    /// The connection broke.
    #[error(transparent)]
    Socket(#[from] io::Error),
}

/// A ZMTP connection with its socket and buffers.
pub(crate) struct Channel {
    stream: TcpStream,
    machine: Connection,
    buffer: BytesMut,
    /// The buffer's allocation is large, even if its remaining capacity is small.
    is_grown: bool,
    /// Input that [`Channel::keep_alive`] has read ahead. Nothing follows an error.
    ahead: VecDeque<Result<Arrival, ZmtpError>>,
    /// Memory used by `ahead`.
    ahead_bytes: usize,
    /// The rest of a write that was cancelled.
    unsent: Bytes,
}

impl Channel {
    /// Wraps a stream from which nothing has been read.
    pub(crate) fn new(stream: TcpStream, machine: Connection) -> Self {
        super::stream::prepare(&stream, limit::UNREAD_TIME_MAX);
        let keepalive = TcpKeepalive::new()
            .with_time(KEEP_ALIVE_TIME)
            .with_interval(KEEP_ALIVE_TIME / 4);
        // If this fails, a dead peer is only noticed later.
        let _ = SockRef::from(&stream).set_tcp_keepalive(&keepalive);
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

    /// Returns the next input that has already arrived, after writing any protocol output for it.
    ///
    /// # Errors
    /// [`ChannelError`]. The reason for a protocol error is sent to the peer.
    pub(crate) async fn next_arrival(&mut self) -> Result<Option<Arrival>, ChannelError> {
        let arrival = match self.ahead.pop_front() {
            Some(arrival) => {
                self.ahead_bytes -= memory_bytes(&arrival);
                arrival.map(Some)
            }
            None => self.machine.next(&mut self.buffer),
        };
        if self.is_grown && self.buffer.len() < BUFFER_RETAINED_BYTES_MAX / 2 {
            (self.buffer, self.is_grown) = (BytesMut::from(&self.buffer[..]), false);
        }
        if let Err(error) = &arrival {
            self.machine.refuse(&error.to_string());
        }
        self.flush().await?;
        Ok(arrival?)
    }

    /// Waits for more bytes. Returns false if the peer has closed the connection.
    ///
    /// # Errors
    /// Any socket error.
    pub(crate) async fn read(&mut self) -> io::Result<bool> {
        self.buffer.reserve(READ_BYTES.max(self.buffer.len()));
        self.is_grown |= self.buffer.capacity() > BUFFER_RETAINED_BYTES_MAX;
        Ok(self.stream.read_buf(&mut self.buffer).await? > 0)
    }

    /// Answers heartbeats while a request is served, and queues further messages for
    /// [`Channel::next_arrival`]. Cancel-safe. Returns when the stream has ended.
    ///
    /// # Errors
    /// Any socket error.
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

    /// Returns whether the handshake is complete.
    pub(crate) fn is_open(&self) -> bool {
        self.machine.is_open()
    }

    /// Sends a message of these frames.
    ///
    /// # Errors
    /// Any socket error.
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
    /// Any socket error.
    pub(crate) async fn send_shared(&mut self, frames: &[Bytes]) -> io::Result<()> {
        if frames.iter().map(Bytes::len).sum::<usize>() <= BUFFER_RETAINED_BYTES_MAX {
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

    /// Sends the peer the reason for closing the connection.
    pub(crate) async fn refuse(&mut self, reason: &str) {
        self.machine.refuse(reason);
        // The peer may have disconnected already.
        let _ = self.flush().await;
    }

    /// Shuts down the write side, after all data has been sent.
    ///
    /// # Errors
    /// Any socket error.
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

/// Returns the memory used by a message that was read ahead. Empty frames use some too.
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
