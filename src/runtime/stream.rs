//! TCP streams to other boards. Each has a task that splits the input into frames and writes the
//! board's output.
//!
//! Until the peer has proved its identity ([`Writer::trust`]), at most one hello's worth of bytes
//! is read. Reading also pauses while the driver's event queue is full. An unauthenticated client
//! therefore cannot exhaust memory.
//!
//! Dropping a stream's [`Writer`] closes the stream once the queued frames are written. The write
//! queue is bounded: a peer that reads too slowly loses the stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot, watch};

use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;
use roundel_proto::board::LinkId;
use roundel_wire::frame::{self, Frame};

/// Bytes read at a time from a quiet stream; most frames are smaller.
const READ_BYTES: usize = 4_096;
/// Bytes of small frames read at a time from a busy stream.
const BUSY_READ_BYTES_MAX: usize = 32 * 1_024;
/// Bytes read at a time from an unauthenticated peer, which sends only a hello.
const UNTRUSTED_READ_BYTES: usize = 512;
/// Bytes gathered for one write.
const WRITE_BYTES: usize = 64 * 1_024;
/// A buffer that grew beyond this size is freed once it is empty.
const BUFFER_RETAINED_BYTES_MAX: usize = 64 * 1_024;

/// An event that a stream reports to the driver.
#[derive(Debug)]
pub enum StreamEvent {
    /// The connection is established; pass it to [`run`].
    Opened(TcpStream),
    /// A complete frame was received.
    Frame(Frame),
    /// The stream has closed, or could not be opened.
    Closed,
}

/// The channel for stream events. It is bounded: streams wait while it is full.
pub type Events = mpsc::Sender<(LinkId, StreamEvent)>;

/// The sending end of a stream.
#[derive(Debug)]
pub struct Writer {
    queue: Option<mpsc::UnboundedSender<Bytes>>,
    queued_bytes: Arc<AtomicUsize>,
    trusted: watch::Sender<bool>,
    /// Cancels a pending connection attempt when the writer is dropped.
    _cancel: Option<oneshot::Sender<()>>,
}

impl Writer {
    /// Marks the peer as authenticated, which allows it to send large frames.
    pub fn trust(&self) {
        self.trusted.send_replace(true);
    }

    /// Queues a frame. Returns false if the queue exceeds its limit or the stream has ended; the
    /// caller must then close the stream.
    pub fn send(&self, bytes: Bytes) -> bool {
        let Some(queue) = &self.queue else {
            return true;
        };
        let length = bytes.len();
        let queued_bytes = self.queued_bytes.fetch_add(length, Ordering::Relaxed) + length;
        queued_bytes <= limit::LINK_QUEUE_BYTES_MAX && queue.send(bytes).is_ok()
    }
}

/// Starts connecting to `to`. The outcome is reported through `events`.
pub fn open(id: LinkId, to: SocketAddr, events: Events) -> Writer {
    let (cancel, cancelled) = oneshot::channel();
    tokio::spawn(async move {
        let connect = tokio::time::timeout(limit::LINK_OPEN_TIME_MAX, TcpStream::connect(to));
        tokio::select! {
            connected = connect => {
                let event = match connected {
                    Ok(Ok(socket)) => StreamEvent::Opened(socket),
                    _ => StreamEvent::Closed,
                };
                let _ = events.send((id, event)).await;
            }
            _ = cancelled => {}
        }
    });
    Writer {
        queue: None,
        queued_bytes: Arc::default(),
        trusted: watch::channel(false).0,
        _cancel: Some(cancel),
    }
}

/// Sets `TCP_NODELAY` and `TCP_USER_TIMEOUT`: small messages are sent at once, and a peer that
/// accepts no data for `user_timeout` is disconnected. Failures are ignored, since neither option
/// is essential.
pub fn prepare(socket: &TcpStream, user_timeout: Duration) {
    let socket = SockRef::from(socket);
    let _ = socket.set_tcp_nodelay(true);
    let _ = socket.set_tcp_user_timeout(Some(user_timeout));
}

/// Spawns the task of an established stream and returns its writer.
pub fn run(id: LinkId, socket: TcpStream, events: Events) -> Writer {
    prepare(&socket, limit::LINK_STALL_TIME_MAX);
    let (queue, queued) = mpsc::unbounded_channel();
    let queued_bytes = Arc::new(AtomicUsize::new(0));
    let left = queued_bytes.clone();
    let (trusted, trust) = watch::channel(false);
    let (read_half, write_half) = socket.into_split();
    tokio::spawn(async move {
        tokio::select! {
            () = read(id, read_half, &events, trust) => {}
            () = write(write_half, queued, left) => {}
        }
        let _ = events.send((id, StreamEvent::Closed)).await;
    });
    Writer {
        queue: Some(queue),
        queued_bytes,
        trusted,
        _cancel: None,
    }
}

async fn read(
    id: LinkId,
    mut socket: OwnedReadHalf,
    events: &Events,
    mut trust: watch::Receiver<bool>,
) {
    let mut buffer = BytesMut::new();
    let mut room = READ_BYTES;
    loop {
        if buffer.len() >= limit::HELLO_BYTES_MAX && trust.wait_for(|it| *it).await.is_err() {
            return;
        }
        let trusted = *trust.borrow();
        buffer.reserve(if trusted {
            room.max(frame::missing(&buffer))
        } else {
            UNTRUSTED_READ_BYTES
        });
        match socket.read_buf(&mut buffer).await {
            Ok(0) | Err(_) => return,
            Ok(length) => room = (2 * length).clamp(READ_BYTES, BUSY_READ_BYTES_MAX),
        }
        loop {
            match frame::take(&mut buffer) {
                Ok(Some(frame)) => {
                    if events.send((id, StreamEvent::Frame(frame))).await.is_err() {
                        return;
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    tracing::debug!(%error, "stream refused");
                    return;
                }
            }
        }
        if buffer.is_empty() && buffer.capacity() > BUFFER_RETAINED_BYTES_MAX {
            buffer = BytesMut::new();
        }
    }
}

async fn write(
    mut socket: OwnedWriteHalf,
    mut queued: mpsc::UnboundedReceiver<Bytes>,
    queued_bytes: Arc<AtomicUsize>,
) {
    while let Some(first) = queued.recv().await {
        let mut length = first.len();
        let sent = match queued.try_recv() {
            Err(_) => socket.write_all(&first).await,
            Ok(second) if first.len() + second.len() > WRITE_BYTES => {
                length += second.len();
                match socket.write_all(&first).await {
                    Ok(()) => socket.write_all(&second).await,
                    failed => failed,
                }
            }
            Ok(second) => {
                let mut gathered = BytesMut::from(&first[..]);
                length += second.len();
                gathered.extend_from_slice(&second);
                while gathered.len() < WRITE_BYTES
                    && let Ok(more) = queued.try_recv()
                {
                    length += more.len();
                    gathered.extend_from_slice(&more);
                }
                socket.write_all(&gathered).await
            }
        };
        queued_bytes.fetch_sub(length, Ordering::Relaxed);
        if sent.is_err() {
            return;
        }
    }
    let _ = socket.shutdown().await;
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn stalled_link_times_out_before_tombstones_expire() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await;
        let socket = socket.unwrap();
        prepare(&socket, limit::LINK_STALL_TIME_MAX);
        let set = SockRef::from(&socket).tcp_user_timeout().unwrap();
        assert_eq!(set, Some(limit::LINK_STALL_TIME_MAX));
        assert!(limit::LINK_STALL_TIME_MAX < limit::TOMBSTONE_AGE);
    }
}
