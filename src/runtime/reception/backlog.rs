//! Connections that wait for a slot because their source has reached its limit.
//!
//! A host may start hundreds of watchers at once. Each needs an ordinary slot only until its call
//! waits, so the slots turn over quickly. A connection in the backlog is not read and takes about
//! 1 KiB. It is refused as soon as the slots of its source stop turning over.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use roundel_base::endpoint::IpAddr;
use roundel_base::sync::lock;

/// Maximum number of connections in the backlog.
const BACKLOG_MAX: usize = 512;
/// Maximum number of connections from one source: equal to its limit on waiting calls.
const BACKLOG_PER_SOURCE_MAX: usize = 256;
/// A connection is refused if its source has obtained no slot for this long.
const STALL_TIME_MAX: Duration = Duration::from_secs(2);
/// A connection stays in the backlog no longer than this.
const BACKLOG_TIME_MAX: Duration = Duration::from_secs(10);

/// The reason why a connection gets no slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Full {
    /// The source has reached its connection limit.
    Source,
    /// All slots are taken, and no connection is idle.
    Board,
}

/// The waiting connections, in one queue per source address.
#[derive(Default)]
pub(crate) struct Backlog(Arc<Mutex<Queues>>);

#[derive(Default)]
struct Queues {
    /// Each source's queue with its length. No queue is empty.
    by_source: HashMap<IpAddr, (Arc<SourceQueue>, usize)>,
    total: usize,
}

/// The connections of one source, in order of arrival.
struct SourceQueue {
    /// Locked by the first connection. Holds the time at which the queue last advanced.
    front: tokio::sync::Mutex<Instant>,
    slot_freed: Notify,
}

/// A connection is in the backlog until this is dropped.
pub(crate) struct Queued {
    queues: Arc<Mutex<Queues>>,
    queue: Arc<SourceQueue>,
    source: IpAddr,
}

impl Backlog {
    /// Adds a connection. Returns `None` if the backlog is full.
    pub(crate) fn enqueue(&self, source: IpAddr) -> Option<Queued> {
        let mut queues = lock(&self.0);
        let length = queues.by_source.get(&source).map_or(0, |queue| queue.1);
        if queues.total >= BACKLOG_MAX || length >= BACKLOG_PER_SOURCE_MAX {
            return None;
        }
        queues.total += 1;
        let (queue, length) = queues.by_source.entry(source).or_insert_with(|| {
            let queue = SourceQueue {
                front: Instant::now().into(),
                slot_freed: Notify::new(),
            };
            (Arc::new(queue), 0)
        });
        *length += 1;
        Some(Queued {
            queues: self.0.clone(),
            queue: queue.clone(),
            source,
        })
    }

    pub(super) fn slot_freed(&self, source: IpAddr) {
        if let Some((queue, _)) = lock(&self.0).by_source.get(&source) {
            queue.slot_freed.notify_one();
        }
    }
}

impl Queued {
    /// Waits until `admit` returns a slot. Returns `None` if the connection must be refused.
    pub(crate) async fn admitted<S>(self, admit: impl Fn() -> Result<S, Full>) -> Option<S> {
        let arrived = Instant::now();
        let admitted = async {
            let mut advanced = self.queue.front.lock().await;
            loop {
                match admit() {
                    Ok(slot) => {
                        *advanced = Instant::now();
                        return Some(slot);
                    }
                    Err(Full::Board) => return None,
                    Err(Full::Source) => {}
                }
                let stalled = arrived.max(*advanced) + STALL_TIME_MAX;
                let freed = self.queue.slot_freed.notified();
                timeout_at(stalled, freed).await.ok()?;
            }
        };
        timeout(BACKLOG_TIME_MAX, admitted).await.ok()?
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        let mut queues = lock(&self.queues);
        queues.total -= 1;
        if let Some((_, length)) = queues.by_source.get_mut(&self.source) {
            *length -= 1;
            if *length == 0 {
                queues.by_source.remove(&self.source);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backlog_is_limited_by_source_and_in_total() {
        let backlog = Backlog::default();
        let fill = |last| -> Vec<_> {
            let enqueue = |_| backlog.enqueue([192, 0, 2, last].into());
            (0..999).map_while(enqueue).collect()
        };
        let queues = [fill(1), fill(2), fill(3)];
        assert_eq!(queues.each_ref().map(Vec::len), [256, 256, 0]);
        drop(queues);
        let queues = lock(&backlog.0);
        assert_eq!((queues.total, queues.by_source.len()), (0, 0));
    }

    #[tokio::test]
    async fn a_connection_gets_the_next_slot_of_its_source() {
        let (backlog, source) = (Backlog::default(), [192, 0, 2, 1].into());
        let slot = std::cell::Cell::new(Err(Full::Source));
        let queued = backlog.enqueue(source).unwrap();
        let free = async {
            slot.set(Ok(7));
            backlog.slot_freed(source);
        };
        let (admitted, ()) = tokio::join!(biased; queued.admitted(|| slot.get()), free);
        assert_eq!(admitted, Some(7));
    }
}
