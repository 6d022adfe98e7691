//! A semaphore that is fair between source addresses.
//!
//! A task first takes a permit of its own source and then a common one, each in order of arrival.
//! So a source has a limited number of tasks in the common queue, however many it starts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use roundel_base::endpoint::IpAddr;
use roundel_base::sync::lock;

/// A semaphore with a total limit and a limit for each source address.
#[derive(Debug)]
pub struct FairQueue {
    common: Arc<Semaphore>,
    per_source_max: usize,
    sources: Mutex<Sources>,
}

#[derive(Debug, Default)]
struct Sources {
    /// The semaphore of a source lives while a task holds or awaits one of its permits.
    semaphores: BTreeMap<IpAddr, Weak<Semaphore>>,
    /// Dead entries are removed when the map reaches this length.
    prune_at: usize,
}

/// The right to run, until this is dropped.
#[derive(Debug)]
pub struct Permit {
    _of_source: Option<OwnedSemaphorePermit>,
    _common: Option<OwnedSemaphorePermit>,
}

impl FairQueue {
    /// Creates a queue with `total_max` permits, of which one source can hold `per_source_max`.
    pub fn new(total_max: usize, per_source_max: usize) -> Self {
        FairQueue {
            common: Arc::new(Semaphore::new(total_max)),
            per_source_max,
            sources: Mutex::default(),
        }
    }

    /// Waits for a permit. The caller bounds the time and the number of waiting tasks.
    pub async fn acquire(&self, source: IpAddr) -> Permit {
        // Acquiring fails only on a closed semaphore, and these are never closed.
        Permit {
            _of_source: self.semaphore_of(source).acquire_owned().await.ok(),
            _common: self.common.clone().acquire_owned().await.ok(),
        }
    }

    fn semaphore_of(&self, source: IpAddr) -> Arc<Semaphore> {
        let mut sources = lock(&self.sources);
        if let Some(semaphore) = sources.semaphores.get(&source).and_then(Weak::upgrade) {
            return semaphore;
        }
        if sources.semaphores.len() >= sources.prune_at {
            sources.semaphores.retain(|_, it| it.strong_count() > 0);
            sources.prune_at = 2 * sources.semaphores.len() + 16;
        }
        let semaphore = Arc::new(Semaphore::new(self.per_source_max));
        let weak = Arc::downgrade(&semaphore);
        sources.semaphores.insert(source, weak);
        semaphore
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[tokio::test]
    async fn sources_take_turns_however_many_tasks_one_of_them_has() {
        let queue = FairQueue::new(1, 1);
        let order = Mutex::new(Vec::new());
        let task = async |last: u8| {
            let _permit = queue.acquire([192, 0, 2, last].into()).await;
            lock(&order).push(last);
            let mut is_first = true;
            let pause = std::future::poll_fn(|context| {
                context.waker().wake_by_ref();
                match std::mem::take(&mut is_first) {
                    true => std::task::Poll::Pending,
                    false => std::task::Poll::Ready(()),
                }
            });
            pause.await;
        };
        tokio::join!(biased; task(1), task(1), task(1), task(2));
        assert_eq!(*lock(&order), [1, 2, 1, 1]);
    }

    #[tokio::test]
    async fn idle_sources_are_pruned() {
        let queue = FairQueue::new(1, 1);
        for number in 0..1_000 {
            queue.acquire(Ipv4Addr::from(number).into()).await;
        }
        assert!(lock(&queue.sources).semaphores.len() <= 16);
    }
}
