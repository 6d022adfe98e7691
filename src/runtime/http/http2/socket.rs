//! The socket of an HTTP/2 connection: it meters what is read, and gathers what is written.
//!
//! h2 decodes for as long as it can read, and flushes after every larger frame. So the connection
//! works in *turns*. A turn reads a limited number of bytes, which bounds the frames that h2 queues
//! before their streams run. It ends with one write for all the responses that are ready.

use std::io;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use roundel_base::sync::lock;

use super::meter::Meter;
use crate::tls::Channel;

/// Bytes that a turn reads, besides the rest of a frame that has begun.
const TURN_BYTES_MAX: usize = 16 * 1_024;
/// The same limit for connections that count towards the limits. h2 keeps the space of its longest
/// queue, which is 25 times the size of the smallest frames.
const COUNTED_TURN_BYTES_MAX: usize = 2 * 1_024;
/// Bytes that are gathered for one write.
const GATHERED_BYTES_MAX: usize = 32 * 1_024;
/// A larger write buffer is freed once it is empty.
const KEPT_BUFFER_BYTES_MAX: usize = 4 * 1_024;

pub(super) struct Socket {
    channel: Channel,
    pub(super) meter: Meter,
    /// Bytes have arrived since this was last cleared.
    pub(super) has_received: bool,
    turn_bytes_max: usize,
    turn_bytes_left: usize,
    gathered: Vec<u8>,
    /// Bytes of `gathered` that are written.
    written: usize,
    /// The client does not take what is written. Nothing is read then, so no responses pile up.
    is_blocked: bool,
}

/// h2's handle on a socket. Flushing it does nothing: [`Socket::poll_send`] ends each turn.
pub(super) struct SharedSocket<'a>(pub(super) &'a Mutex<Socket>);

impl Socket {
    pub(super) fn new(channel: Channel, is_counted: bool) -> Self {
        let turn_bytes_max = match is_counted {
            true => COUNTED_TURN_BYTES_MAX,
            false => TURN_BYTES_MAX,
        };
        Socket {
            channel,
            meter: Meter::new(Instant::now()),
            has_received: false,
            turn_bytes_max,
            turn_bytes_left: turn_bytes_max,
            gathered: Vec::new(),
            written: 0,
            is_blocked: false,
        }
    }

    /// Begins a turn. `credit` is what responses have earned since the last one.
    pub(super) fn begin_turn(&mut self, credit: usize) {
        self.meter.add_credit(credit);
        self.turn_bytes_left = self.turn_bytes_max + self.meter.payload_left();
    }

    /// Writes the gathered bytes.
    pub(super) fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.gathered.is_empty() {
            return Poll::Ready(Ok(()));
        }
        self.is_blocked = true;
        while self.written < self.gathered.len() {
            let rest = &self.gathered[self.written..];
            match ready!(Pin::new(&mut self.channel).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                length => self.written += length,
            }
        }
        ready!(Pin::new(&mut self.channel).poll_flush(context))?;
        (self.written, self.is_blocked) = (0, false);
        self.gathered.clear();
        if self.gathered.capacity() > KEPT_BUFFER_BYTES_MAX {
            self.gathered = Vec::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for SharedSocket<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let socket = &mut *lock(self.0);
        if socket.is_blocked {
            ready!(socket.poll_send(context))?;
        }
        if socket.turn_bytes_left == 0 {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        let mut limited = (&mut socket.channel).take(socket.turn_bytes_left as u64);
        ready!(Pin::new(&mut limited).poll_read(context, buffer))?;
        let received = &mut buffer.filled_mut()[before..];
        socket.turn_bytes_left -= received.len();
        socket.has_received = true;
        socket.meter.receive(received, Instant::now());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SharedSocket<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut socket = lock(self.0);
        if socket.gathered.len() == GATHERED_BYTES_MAX {
            ready!(socket.poll_send(context))?;
        }
        let length = bytes.len().min(GATHERED_BYTES_MAX - socket.gathered.len());
        if socket.gathered.len() + length > KEPT_BUFFER_BYTES_MAX {
            let room = GATHERED_BYTES_MAX - socket.gathered.len();
            socket.gathered.reserve_exact(room);
        }
        socket.gathered.extend_from_slice(&bytes[..length]);
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut socket = lock(self.0);
        ready!(socket.poll_send(context))?;
        Pin::new(&mut socket.channel).poll_shutdown(context)
    }
}
