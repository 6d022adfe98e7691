//! Pacing of multicast records: tracks those waiting to be sent and those sent in the last second.
//!
//! Both lists are bounded, because they hold only the board's own records, each once per link.
//! Source: RFC 6762 §6 and §7.2.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use roundel_base::time::Time;
use roundel_wire::mdns::Record;

/// A record is multicast on a link at most once in this time.
pub(super) const MULTICAST_INTERVAL: Duration = Duration::from_secs(1);
/// The shorter interval for replies to a probe, whose sender waits only 750 ms.
pub(super) const DEFENCE_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
struct Entry {
    link: u32,
    record: Record,
    /// When the record is due or was sent.
    at: Time,
    /// The host that is waiting for the record, if there is exactly one.
    querier: Option<IpAddr>,
}

impl Entry {
    fn is(&self, link: u32, record: &Record) -> bool {
        self.link == link && self.record == *record
    }
}

#[derive(Debug, Default)]
pub(super) struct Schedule {
    waiting: Vec<Entry>,
    sent: Vec<Entry>,
}

impl Schedule {
    /// Returns whether the record was multicast on the link in the last second.
    pub(super) fn is_recent(&self, now: Time, link: u32, record: &Record) -> bool {
        let sent = self.last_sent(link, record);
        sent.is_some_and(|at| now.since(at) < MULTICAST_INTERVAL)
    }

    /// Schedules a record. If it is already scheduled, the earlier time applies.
    pub(super) fn add(&mut self, at: Time, link: u32, record: Record, querier: Option<IpAddr>) {
        match self.waiting.iter_mut().find(|it| it.is(link, &record)) {
            Some(entry) => {
                entry.at = entry.at.min(at);
                entry.querier = querier.filter(|_| entry.querier == querier);
            }
            None => self.waiting.push(Entry {
                link,
                record,
                at,
                querier,
            }),
        }
    }

    /// Schedules a record for now, or for `interval` after it was last sent if that is later.
    pub(super) fn add_paced(&mut self, now: Time, link: u32, record: Record, interval: Duration) {
        let sent = self.last_sent(link, &record);
        let at = sent.map_or(now, |at| now.max(at + interval));
        self.add(at, link, record, None);
    }

    /// Drops the waiting records that match.
    pub(super) fn cancel(&mut self, matches: impl Fn(&Record) -> bool) {
        self.waiting.retain(|it| !matches(&it.record));
    }

    /// Drops the matching records that only this querier waits for.
    pub(super) fn cancel_for(&mut self, querier: IpAddr, matches: impl Fn(&Record) -> bool) {
        self.waiting
            .retain(|it| it.querier != Some(querier) || !matches(&it.record));
    }

    pub(super) fn next_due(&self) -> Option<Time> {
        self.waiting.iter().map(|it| it.at).min()
    }

    /// Removes and returns the records that are due, by link, and marks them as sent.
    pub(super) fn take_due(&mut self, now: Time) -> BTreeMap<u32, Vec<Record>> {
        let mut by_link: BTreeMap<u32, Vec<Record>> = BTreeMap::new();
        let due: Vec<Entry> = self.waiting.extract_if(.., |it| it.at <= now).collect();
        for Entry { link, record, .. } in due {
            self.note_sent(now, link, &record);
            by_link.entry(link).or_default().push(record);
        }
        by_link
    }

    /// Records a multicast of the record, which also satisfies a scheduled one.
    pub(super) fn note_sent(&mut self, now: Time, link: u32, record: &Record) {
        self.waiting.retain(|it| !it.is(link, record));
        self.sent
            .retain(|it| now.since(it.at) < MULTICAST_INTERVAL && !it.is(link, record));
        self.sent.push(Entry {
            link,
            record: record.clone(),
            at: now,
            querier: None,
        });
    }

    fn last_sent(&self, link: u32, record: &Record) -> Option<Time> {
        let sent = self.sent.iter().find(|it| it.is(link, record));
        sent.map(|it| it.at)
    }
}
