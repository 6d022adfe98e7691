//! Shares a board's transfer slots among clients. A client is an address with a credential, because
//! a whole family may be behind one proxy.
//!
//! A free slot goes to the waiting client that has fewest. A request that has waited for a while
//! ends another transfer and takes its slot: a paused download, or else, if its own client has no
//! slot, the newest transfer of the client that has most.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_base::time::Time;

use crate::quota::Class;
use crate::stream::Carrier;

/// Concurrent transfers of a board.
const TRANSFERS_MAX: usize = 24;
/// Further slots, for the first transfer of a client with credentials, so that it ends no other.
const SPARE_TRANSFERS: usize = 4;
/// Concurrent transfers of one client.
const TRANSFERS_PER_SOURCE_MAX: usize = 18;
/// The transfers, among [`TRANSFERS_MAX`], that unauthenticated clients may have.
const UNAUTHENTICATED_TRANSFERS_MAX: usize = 8;
/// The same limit for one source address.
const UNAUTHENTICATED_TRANSFERS_PER_SOURCE_MAX: usize = 6;
/// A download counts as paused if its client has taken no block for this long.
const PAUSED_TIME: Duration = Duration::from_secs(20);
/// Blocks that the transfers read at the same time. Each has at least one in flight.
const BLOCKS_MAX: usize = 8;
/// Blocks that one transfer reads ahead: enough to overlap the network with the replicas' disks.
const WINDOW_MAX: usize = 4;

/// The transfers of a board, by their order of arrival.
#[derive(Default)]
pub(super) struct Slots {
    running: BTreeMap<u64, Entry>,
    waiting: BTreeMap<u64, Entry>,
    arrivals: u64,
    /// The number of slots that were granted so far.
    grants: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Client {
    /// The address, and a hash of the credential.
    pub(super) id: (std::net::IpAddr, u64),
    pub(super) class: Class,
}

struct Entry {
    source: Client,
    carrier: Arc<dyn Carrier>,
    granted: Arc<Notify>,
    /// Set while a download waits for its client.
    idle_since: Option<Time>,
}

/// A transfer slot or a place in the queue for one, released on drop.
pub struct Transfer {
    slots: Arc<Mutex<Slots>>,
    number: u64,
    /// Notified once, when the transfer gets its slot.
    pub(super) granted: Arc<Notify>,
}

impl Slots {
    fn count_of(&self, source: Client) -> usize {
        let all = self.running.values();
        all.filter(|it| it.source.id == source.id).count()
    }

    /// Returns whether a source could start a transfer if the one numbered `without` ended.
    fn has_room(&self, source: Client, without: Option<u64>) -> bool {
        let is_below = |class: Option<Class>, total_max, own_max| {
            let others = self.running.iter().filter(|(number, it)| {
                Some(**number) != without && class.is_none_or(|class| it.source.class == class)
            });
            let own = others.clone().filter(|it| it.1.source.id == source.id);
            others.count() < total_max && own.count() < own_max
        };
        let has_spare = || {
            source.class == Class::Authenticated
                && is_below(None, TRANSFERS_MAX + SPARE_TRANSFERS, 1)
        };
        (is_below(None, TRANSFERS_MAX, TRANSFERS_PER_SOURCE_MAX) || has_spare())
            && (source.class != Class::Unauthenticated
                || is_below(
                    Some(source.class),
                    UNAUTHENTICATED_TRANSFERS_MAX,
                    UNAUTHENTICATED_TRANSFERS_PER_SOURCE_MAX,
                ))
    }

    fn grant(&mut self) {
        while let Some((&number, _)) = (self.waiting.iter())
            .filter(|(_, it)| self.has_room(it.source, None))
            .min_by_key(|(_, it)| self.count_of(it.source))
            && let Some(entry) = self.waiting.remove(&number)
        {
            entry.granted.notify_one();
            self.grants += 1;
            self.running.insert(number, entry);
        }
    }

    /// Returns the transfer that must make room for a source.
    fn choose_victim(&self, source: Client, now: Time) -> Option<u64> {
        let all = self.running.iter();
        let useful = all.filter(|(number, _)| self.has_room(source, Some(**number)));
        let idle = useful
            .clone()
            .filter_map(|it| Some((it.1.idle_since?, *it.0)));
        if let Some((_, number)) = idle.min().filter(|it| now.since(it.0) >= PAUSED_TIME) {
            return Some(number);
        }
        let (most, number) = useful.map(|it| (self.count_of(it.1.source), *it.0)).max()?;
        (most > 1 && self.count_of(source) == 0).then_some(number)
    }
}

impl Transfer {
    /// Joins the queue.
    pub(super) fn new(
        slots: &Arc<Mutex<Slots>>,
        source: Client,
        carrier: Arc<dyn Carrier>,
    ) -> Self {
        let (mut all, granted) = (lock(slots), Arc::new(Notify::new()));
        all.arrivals += 1;
        let (number, slots) = (all.arrivals, slots.clone());
        let entry = Entry {
            source,
            carrier,
            granted: granted.clone(),
            idle_since: None,
        };
        all.waiting.insert(number, entry);
        all.grant();
        Transfer {
            slots,
            number,
            granted,
        }
    }

    /// Returns the number of blocks that this transfer may read at the same time now.
    pub(crate) fn window(&self) -> usize {
        (BLOCKS_MAX / lock(&self.slots).running.len().max(1)).clamp(1, WINDOW_MAX)
    }

    /// Returns the number of blocks that this transfer may write at the same time now.
    pub(crate) fn write_window(&self) -> usize {
        let running = &lock(&self.slots).running;
        let active = running.values().filter(|it| it.idle_since.is_none());
        limit::BLOCK_WRITES_MAX.div_ceil(active.count().max(1))
    }

    /// Returns a number that changes whenever the queue advances.
    pub(super) fn progress(&self) -> u64 {
        lock(&self.slots).grants
    }

    /// Records since when a download has been waiting for its client.
    pub(super) fn set_idle_since(&self, since: Option<Time>) {
        if let Some(entry) = lock(&self.slots).running.get_mut(&self.number) {
            entry.idle_since = since;
        }
    }

    /// Ends another transfer, if one must make room for this one.
    pub(super) fn preempt(&self, now: Time) {
        let mut slots = lock(&self.slots);
        let own = slots.waiting.get(&self.number);
        let victim = own.and_then(|it| slots.choose_victim(it.source, now));
        if let Some(victim) = victim.and_then(|it| slots.running.remove(&it)) {
            victim.carrier.disconnect();
            slots.grant();
        }
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let mut slots = lock(&self.slots);
        slots.waiting.remove(&self.number);
        if slots.running.remove(&self.number).is_some() {
            slots.grant();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Socket;

    impl Carrier for Socket {
        fn is_exempt(&self) -> bool {
            false
        }
        fn authenticate(&self) {}
        fn offload(&self, _: Box<dyn FnOnce() + Send>) {}
    }

    fn start(hosts: &[u8]) -> Vec<Transfer> {
        start_as(Class::Unauthenticated, hosts)
    }

    fn start_as(class: Class, hosts: &[u8]) -> Vec<Transfer> {
        let slots = Arc::default();
        let sources = hosts.iter().map(|it| Client {
            id: ([192, 0, 2, *it].into(), 0),
            class,
        });
        sources
            .map(|it| Transfer::new(&slots, it, Arc::new(Socket)))
            .collect()
    }

    fn without_slot(all: &[Transfer]) -> Vec<usize> {
        let slots = lock(&all[0].slots);
        (0..all.len())
            .filter(|at| !slots.running.contains_key(&all[*at].number))
            .collect()
    }

    #[test]
    fn only_an_address_without_a_slot_takes_one_and_never_the_last() {
        let all = start(&[1, 1, 1, 1, 1, 2, 2, 2, 2, 3, 3]);
        all.iter().for_each(|it| it.preempt(Time::ZERO));
        assert_eq!(without_slot(&all), [4, 8, 10]);
        let all = start(&[1, 2, 3, 4, 5, 6, 7, 8, 9]);
        all[8].preempt(Time::ZERO);
        assert_eq!(without_slot(&all), [8]);
    }

    #[test]
    fn first_transfer_of_a_key_gets_a_spare_slot() {
        let hosts = [&[1; 12][..], &[2; 12], &[3, 3, 4, 5, 6, 7]].concat();
        assert_eq!(
            without_slot(&start_as(Class::Authenticated, &hosts)),
            [25, 29]
        );
    }

    #[test]
    fn paused_download_ends_only_if_that_makes_room() {
        let all = start(&[2, 1, 1, 1, 1, 1, 1, 1]);
        all[0].set_idle_since(Some(Time::ZERO));
        all[3].set_idle_since(Some(Time::ZERO + PAUSED_TIME));
        all[7].preempt(Time::ZERO + PAUSED_TIME);
        assert_eq!(without_slot(&all), [7]);
        all[7].preempt(Time::ZERO + 2 * PAUSED_TIME);
        assert_eq!(without_slot(&all), [3]);
    }
}
