//! TCP streams to other boards. Each has a task that splits the input into frames and writes the
//! board's output.
//!
//! Until the peer has proved its identity ([`Writer::trust`]), at most one hello's worth of bytes
//! is read. Reading also pauses while the driver's event queue is full. An unauthenticated client
//! therefore cannot exhaust memory.
//!
//! Dropping a stream's [`Writer`] closes the stream once the queued frames are written. The write
//! queue is bounded: a peer that reads too slowly loses the stream.
//!
//! Writes of blocks wait in a second queue, which the driver serves. It runs on the same thread as
//! the tasks of the streams.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Notify, mpsc, oneshot, watch};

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
/// Unsent bytes above which a socket takes no more. A later frame would wait behind them.
const UNSENT_BYTES_MAX: u32 = 256 * 1_024;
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

/// The frames that are queued for a stream's task.
#[derive(Debug, Default)]
struct Backlog {
    bytes: AtomicUsize,
    /// The bytes up to the end of the last block.
    bytes_before_block: AtomicUsize,
    written: Arc<Notify>,
}

impl Backlog {
    fn note_written(&self, length: usize) {
        self.bytes.fetch_sub(length, Ordering::Relaxed);
        let less = |bytes: usize| (bytes > 0).then(|| bytes.saturating_sub(length));
        let before = self
            .bytes_before_block
            .try_update(Ordering::Relaxed, Ordering::Relaxed, less);
        if before.is_ok_and(|bytes| bytes <= length) {
            self.written.notify_one();
        }
    }
}

/// The sending end of a stream.
#[derive(Debug)]
pub struct Writer {
    queue: Option<mpsc::UnboundedSender<Bytes>>,
    backlog: Arc<Backlog>,
    /// Writes of blocks that wait, not yet sealed, so that other frames can pass them.
    blocks: VecDeque<Bytes>,
    held_bytes: usize,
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
        let queued_bytes = self.backlog.bytes.fetch_add(length, Ordering::Relaxed) + length;
        queued_bytes + self.held_bytes <= limit::LINK_QUEUE_BYTES_MAX && queue.send(bytes).is_ok()
    }

    /// Holds the write of a block back for [`Writer::send_block`]. Returns false like `send`.
    pub(crate) fn hold_block(&mut self, frame: Bytes) -> bool {
        self.held_bytes += frame.len();
        self.blocks.push_back(frame);
        self.backlog.bytes.load(Ordering::Relaxed) + self.held_bytes <= limit::LINK_QUEUE_BYTES_MAX
    }

    /// Seals and queues the next block, once the one before it is written. A small frame therefore
    /// waits behind one block at most, and no number of them delays a block by more than a turn.
    /// Returns false like `send`.
    pub(crate) fn send_block(&mut self, mut seal: impl FnMut(Bytes) -> Option<Bytes>) -> bool {
        while self.backlog.bytes_before_block.load(Ordering::Relaxed) == 0
            && let Some(frame) = self.blocks.pop_front()
        {
            self.held_bytes -= frame.len();
            if seal(frame).is_some_and(|sealed| !self.send(sealed)) {
                return false;
            }
            let queued_bytes = self.backlog.bytes.load(Ordering::Relaxed);
            self.backlog
                .bytes_before_block
                .store(queued_bytes, Ordering::Relaxed);
        }
        true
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
        backlog: Arc::default(),
        blocks: VecDeque::new(),
        held_bytes: 0,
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
    run_with_signal(id, socket, events, Arc::default())
}

/// Like [`run`]. `written` is signalled when the frames up to a block have left the queue.
pub(crate) fn run_with_signal(
    id: LinkId,
    socket: TcpStream,
    events: Events,
    written: Arc<Notify>,
) -> Writer {
    prepare(&socket, limit::LINK_STALL_TIME_MAX);
    let _ = SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    let (queue, queued) = mpsc::unbounded_channel();
    let backlog = Arc::new(Backlog {
        written,
        ..Backlog::default()
    });
    let left = backlog.clone();
    let (trusted, trust) = watch::channel(false);
    let (read_half, write_half) = socket.into_split();
    tokio::spawn(async move {
        tokio::select! {
            () = read(id, read_half, &events, trust) => {}
            () = write(write_half, queued, &left) => {}
        }
        let _ = events.send((id, StreamEvent::Closed)).await;
    });
    Writer {
        queue: Some(queue),
        backlog,
        blocks: VecDeque::new(),
        held_bytes: 0,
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
        buffer.reserve(match frame::missing(&buffer) {
            _ if !trusted => UNTRUSTED_READ_BYTES,
            // Room beyond the end of a large frame would move all of it to another buffer.
            missing if buffer.len() > BUSY_READ_BYTES_MAX => missing,
            missing => room.max(missing),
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
    backlog: &Backlog,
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
                let queued_bytes = backlog.bytes.load(Ordering::Relaxed);
                let mut gathered = Vec::with_capacity(queued_bytes.min(WRITE_BYTES));
                length += second.len();
                gathered.extend_from_slice(&first);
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
        backlog.note_written(length);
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
    async fn small_frames_keep_their_order_and_pass_all_blocks_but_one() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await;
        let (mut peer, _) = listener.accept().await.unwrap();
        let (written, (events, _receiver)) = (Arc::new(Notify::new()), mpsc::channel(1));
        let mut writer = run_with_signal(LinkId(1), socket.unwrap(), events, written.clone());
        for block in ["A", "B", "C"] {
            assert!(writer.hold_block(block.into()) && writer.send_block(Some));
        }
        // The queue of small frames is never empty when a block is due.
        for (first, second) in [("1", "2"), ("3", "4")] {
            assert!(writer.send(first.into()));
            let wait = tokio::time::timeout(Duration::from_secs(60), written.notified());
            wait.await.expect("a block is written");
            assert!(writer.send(second.into()) && writer.send_block(Some));
        }
        drop(writer);
        let mut received = String::new();
        peer.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "A12B34C");
    }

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
