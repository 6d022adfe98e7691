//! Fair sharing of a limited resource between source addresses. Used for ZRE bytes and for
//! connections to the message log.
//!
//! There is a limit per source and a total limit. When the total is exhausted, the heaviest source
//! loses: its own requests are refused, and a request from a lighter source evicts one of its
//! consumers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use tokio::sync::Notify;

use roundel_base::sync::lock;

/// The shared resource. Clones share the same accounting.
#[derive(Clone, Debug)]
pub(crate) struct Shares(Arc<Mutex<State>>);

/// A connection or call that uses part of the resource and can be evicted as a whole.
#[derive(Clone, Debug)]
pub(crate) struct Consumer {
    shares: Shares,
    source: IpAddr,
    evicted: Arc<Notify>,
}

/// An amount that is in use until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    shares: Shares,
    number: u64,
}

/// The address and the length of a buffer.
type Buffer = (usize, usize);

#[derive(Debug, Default)]
struct State {
    source_max: usize,
    total_max: usize,
    total: usize,
    /// A logical clock that numbers charges and orders their uses.
    clock: u64,
    sources: BTreeMap<IpAddr, usize>,
    charges: BTreeMap<u64, Record>,
    /// The number of charges for each buffer. A buffer counts once in the total, however many
    /// queues refer to it.
    buffers: BTreeMap<Buffer, usize>,
}

#[derive(Debug)]
struct Record {
    source: IpAddr,
    amount: usize,
    buffer: Option<Buffer>,
    used_at: u64,
    evicted: Arc<Notify>,
}

struct ChargedBytes {
    bytes: Bytes,
    _charge: Charge,
}

impl Shares {
    pub(crate) fn new(source_max: usize, total_max: usize) -> Self {
        Shares(Arc::new(Mutex::new(State {
            source_max,
            total_max,
            ..State::default()
        })))
    }

    /// Creates a consumer that uses nothing yet.
    pub(crate) fn consumer(&self, source: IpAddr) -> Consumer {
        Consumer {
            shares: self.clone(),
            source: source.to_canonical(),
            evicted: Arc::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}

impl Consumer {
    /// Charges an amount. Returns `None` if the source has no room for it.
    pub(crate) fn charge(&self, amount: usize) -> Option<Charge> {
        self.take(amount, None)
    }

    /// Charges an amount, evicting the least recently used consumer of the same source if needed.
    pub(crate) fn charge_or_replace(&self, amount: usize) -> Option<Charge> {
        self.charge(amount).or_else(|| {
            self.shares.state().evict(|source, _| source == self.source);
            self.charge(amount)
        })
    }

    /// Returns the same bytes, charged for as long as they or a clone of them exist.
    pub(crate) fn hold(&self, bytes: Bytes) -> Option<Bytes> {
        let buffer = (bytes.as_ptr().addr(), bytes.len());
        let _charge = self.take(bytes.len(), Some(buffer))?;
        Some(Bytes::from_owner(ChargedBytes { bytes, _charge }))
    }

    /// Waits until this consumer is evicted. The caller must then drop its charges.
    pub(crate) async fn evicted(&self) {
        self.evicted.notified().await;
    }

    fn take(&self, amount: usize, buffer: Option<Buffer>) -> Option<Charge> {
        let mut state = self.shares.state();
        let wanted = state.used_by(self.source) + amount;
        if wanted > state.source_max {
            return None;
        }
        let growth = |state: &State| match buffer {
            Some(buffer) if state.buffers.contains_key(&buffer) => 0,
            _ => amount,
        };
        while state.total + growth(&state) > state.total_max {
            if !state.evict(|source, used| source != self.source && used >= wanted) {
                return None;
            }
        }
        state.total += growth(&state);
        state.sources.insert(self.source, wanted);
        if let Some(buffer) = buffer {
            *state.buffers.entry(buffer).or_default() += 1;
        }
        state.clock += 1;
        let number = state.clock;
        let record = Record {
            source: self.source,
            amount,
            buffer,
            used_at: number,
            evicted: self.evicted.clone(),
        };
        state.charges.insert(number, record);
        let shares = self.shares.clone();
        Some(Charge { shares, number })
    }
}

impl Charge {
    /// Marks the charge as just used, so that idle ones are evicted before it.
    pub(crate) fn touch(&self) {
        let mut state = self.shares.state();
        state.clock += 1;
        let now = state.clock;
        if let Some(record) = state.charges.get_mut(&self.number) {
            record.used_at = now;
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.shares.state().release(self.number);
    }
}

impl State {
    fn used_by(&self, source: IpAddr) -> usize {
        self.sources.get(&source).copied().unwrap_or_default()
    }

    /// Evicts a consumer of the heaviest eligible source: the one with the largest charge, and
    /// among equals the least recently used. Returns false if no source is eligible.
    fn evict(&mut self, is_eligible: impl Fn(IpAddr, usize) -> bool) -> bool {
        let sources = self.sources.iter().map(|(source, used)| (*source, *used));
        let eligible = sources.filter(|(source, used)| is_eligible(*source, *used));
        let Some(most) = eligible.map(|(_, used)| used).max() else {
            return false;
        };
        let records = self.charges.values();
        let heaviest = records.filter(|it| self.used_by(it.source) == most);
        let victim = heaviest
            .filter(|it| is_eligible(it.source, most))
            .max_by_key(|it| (it.amount, Reverse(it.used_at)));
        let Some(consumer) = victim.map(|it| it.evicted.clone()) else {
            return false;
        };
        let charges = self.charges.iter();
        let victim_charges = charges.filter(|(_, it)| Arc::ptr_eq(&it.evicted, &consumer));
        for number in victim_charges
            .map(|(number, _)| *number)
            .collect::<Vec<_>>()
        {
            self.release(number);
        }
        consumer.notify_one();
        true
    }

    fn release(&mut self, number: u64) {
        let Some(record) = self.charges.remove(&number) else {
            return;
        };
        subtract(&mut self.sources, record.source, record.amount);
        let left = record.buffer.map(|it| subtract(&mut self.buffers, it, 1));
        if left.unwrap_or_default() == 0 {
            self.total -= record.amount;
        }
    }
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Lowers a count and removes the entry at zero. Returns the remaining count.
fn subtract<K: Ord>(counts: &mut BTreeMap<K, usize>, key: K, amount: usize) -> usize {
    let left = counts.remove(&key).unwrap_or_default() - amount;
    if left > 0 {
        counts.insert(key, left);
    }
    left
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn ip(last: u8) -> IpAddr {
        [192, 0, 2, last].into()
    }

    async fn is_evicted(consumer: &Consumer) -> bool {
        let evicted = tokio::time::timeout(Duration::ZERO, consumer.evicted());
        evicted.await.is_ok()
    }

    #[tokio::test]
    async fn heaviest_source_is_evicted() {
        let shares = Shares::new(6, 10);
        let [heavy, middle, light] = [1, 2, 3].map(|last| shares.consumer(ip(last)));
        let held = (heavy.charge(6).unwrap(), middle.charge(4).unwrap());
        assert!(heavy.charge(1).is_none(), "the limit of one source");
        let small = light.charge(1).unwrap();
        assert!(is_evicted(&heavy).await && !is_evicted(&middle).await);
        let more = light.charge(5).unwrap();
        assert!(heavy.charge(7).is_none() && !is_evicted(&light).await);
        drop((held, small, more));
        let state = shares.state();
        assert!(state.total == 0 && state.sources.is_empty() && state.charges.is_empty());
    }

    #[tokio::test]
    async fn source_at_limit_evicts_its_idlest_consumer() {
        let shares = Shares::new(2, 10);
        let [first, second, third] = [1, 1, 1].map(|last| shares.consumer(ip(last)));
        let held = [&first, &second].map(|it| it.charge(1).unwrap());
        held[0].touch();
        assert!(third.charge_or_replace(1).is_some());
        assert!(is_evicted(&second).await && !is_evicted(&first).await);
    }

    #[test]
    fn a_buffer_in_many_queues_counts_once_in_the_total() {
        let shares = Shares::new(100, 150);
        let shout = Bytes::from(vec![7; 100]);
        let hold = |last| shares.consumer(ip(last)).hold(shout.clone()).unwrap();
        let mut queued: Vec<_> = (1..=20).map(hold).collect();
        queued.truncate(1);
        assert_eq!(shares.state().total, 100);
        drop(queued);
        assert_eq!(shares.state().total, 0);
    }
}
