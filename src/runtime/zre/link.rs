//! The connection over which this board sends to one ZRE peer, and the queue in front of it.
//!
//! Everything in the queue is charged to the peer's address. A peer that does not read is
//! disconnected when its address has no room left, or when a lighter address needs the room.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use roundel_base::limit;

use super::LinkKey;
use crate::dealer;
use crate::share::{Charge, Consumer};
use crate::zmtp::Channel;

/// Bytes charged for a queued message besides its frames.
const MESSAGE_OVERHEAD_BYTES: usize = 512;

/// A change of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The connection is open, with this local address.
    Opened(IpAddr),
    /// The connection could not be opened, or has ended.
    Closed,
}

type Queued = (Vec<Bytes>, Charge);

/// A connection. Dropping it closes the connection and frees its queue.
pub(super) struct Link {
    /// Distinguishes this connection from earlier ones to the same peer.
    pub(super) number: u64,
    /// The consumer that is charged for data sent to the peer.
    pub(super) consumer: Consumer,
    queue: mpsc::UnboundedSender<Queued>,
    task: SendTask,
}

/// The task of a connection, which ends when this is dropped.
pub(super) struct SendTask(AbortHandle);

impl Link {
    pub(super) fn open(
        key: LinkKey,
        to: SocketAddr,
        identity: Bytes,
        consumer: Consumer,
        events: mpsc::UnboundedSender<(LinkKey, Event)>,
    ) -> Self {
        let (queue, queued) = mpsc::unbounded_channel();
        let charged = consumer.clone();
        let task = tokio::spawn(async move {
            let run = async {
                let opened = timeout(limit::LINK_OPEN_TIME_MAX, dealer::connect(to, identity));
                if let Ok(Ok((channel, local))) = opened.await {
                    let _ = events.send((key, Event::Opened(local)));
                    send_queued(channel, queued).await;
                }
            };
            tokio::select! {
                () = run => {}
                () = charged.evicted() => {}
            }
            let _ = events.send((key, Event::Closed));
        });
        Link {
            number: key.2,
            consumer,
            queue,
            task: SendTask(task.abort_handle()),
        }
    }

    /// Queues a message whose content, the frames after the first, is charged already. Returns
    /// false if there is no room or the connection has ended.
    pub(super) fn send(&self, frames: Vec<Bytes>) -> bool {
        let bytes = MESSAGE_OVERHEAD_BYTES + frames.first().map_or(0, Bytes::len);
        let charge = self.consumer.charge(bytes);
        charge.is_some_and(|charge| self.queue.send((frames, charge)).is_ok())
    }

    /// Closes the connection once its queue is empty, or when the result is dropped.
    pub(super) fn finish(self) -> SendTask {
        self.task
    }
}

impl Drop for SendTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Sends until the queue or the connection ends. Peers reply over their own connections, so input
/// here is discarded, and must be small.
async fn send_queued(mut channel: Channel, mut queued: mpsc::UnboundedReceiver<Queued>) {
    loop {
        tokio::select! {
            message = queued.recv() => {
                let Some((frames, _charge)) = message else {
                    let _ = channel.end().await;
                    return;
                };
                if channel.send_shared(&frames).await.is_err() {
                    return;
                }
            }
            read = channel.read() => {
                if !matches!(read, Ok(true)) || !discard(&mut channel).await {
                    return;
                }
            }
        }
    }
}

/// Discards buffered input. Returns false if it is malformed or large.
async fn discard(channel: &mut Channel) -> bool {
    loop {
        match channel.next_arrival().await {
            Ok(Some(_)) => {}
            Ok(None) => return channel.held_bytes() <= limit::ZMTP_HANDSHAKE_BYTES_MAX,
            Err(_) => return false,
        }
    }
}
