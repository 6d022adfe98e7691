//! Thinning: bounds the versions of a name that is written very often.
//!
//! Thinning keeps the ten newest entries and the ten newest distinct, non-empty contents; the last
//! and the longest-lived content of each hour; the oldest content; and the marker that follows each
//! of them. An attacker can therefore displace only what was written in the same hour and lived
//! shorter than their own file, and never a file that is written once, as backups are.
//!
//! Two versions share an hour only if their timestamps and the counter both say so: the counter may
//! stand still for months, and so may a clock.
//!
//! Only a pass thins. If a write did, a failed save could remove the last good version.

use super::moves::Fingerprint;
use super::walk::{NEWEST_KEPT, Row};
use roundel_base::object::history::RunningTime;
use roundel_base::version::Stamp;

/// An hour by the timestamp, and by the counter with its epoch.
type Hour = (u64, u64, u32);

pub(super) fn hour_of(stamp: Stamp, at: RunningTime) -> Hour {
    (stamp.wall_ms() / 3_600_000, at.seconds / 3_600, at.epoch)
}

/// Decides about the entries of one name, which it is given from the newest to the oldest.
#[derive(Debug, Default)]
pub(super) struct Thinning {
    newest: Vec<Fingerprint>,
    /// The hour of the previous content that is not empty, and of the previous empty one.
    hours: [Option<Hour>; 2],
    /// The number of entries so far, and the time of the last.
    seen: (usize, u64),
    /// A content that stays if it is the oldest, and otherwise competes with `longest`.
    content: Option<Candidate>,
    /// The longest-lived content of its hour so far. The last of an hour and the oldest take no
    /// part: they seem to live longer once their successors are dropped.
    longest: Option<Candidate>,
    /// A marker that is dropped if the next older entry that stays is a marker too.
    marker: Option<Row>,
}

#[derive(Debug)]
struct Candidate {
    hour: Hour,
    life_ms: u64,
    /// `None` if the entry stays for another reason.
    row: Option<Row>,
}

impl Thinning {
    /// Takes the next entry. If `may_drop`, it is passed to `decide` now or later, with whether it
    /// is dropped.
    pub(super) fn add(&mut self, row: &Row, may_drop: bool, decide: &mut impl FnMut(Row, bool)) {
        let life_ms = self.seen.1.saturating_sub(row.id.time_ms());
        self.seen = (self.seen.0 + 1, row.id.time_ms());
        let mut held = may_drop.then(|| row.clone());
        let Some(object) = &row.entry.object else {
            // If a content lies between them, it may turn out to stay.
            let is_redundant = self.content.as_ref().is_none_or(|it| it.row.is_none());
            if let Some(newer) = std::mem::replace(&mut self.marker, held) {
                decide(newer, is_redundant && self.seen.0 > NEWEST_KEPT + 1);
            }
            return;
        };
        let hour = hour_of(row.id.stamp, row.entry.at);
        let (is_empty, fingerprint) = (object.size() == 0, Fingerprint::of(object));
        let is_last_of_hour = self.hours[usize::from(is_empty)].replace(hour) != Some(hour);
        let is_newest =
            !is_empty && self.newest.len() < NEWEST_KEPT && !self.newest.contains(&fingerprint);
        self.newest.extend(is_newest.then_some(fingerprint));
        if !is_empty && let Some(newer) = self.content.take() {
            self.compete(newer, decide);
        }
        if !may_drop || is_last_of_hour || is_newest || self.seen.0 <= NEWEST_KEPT {
            [self.marker.take(), held.take()]
                .into_iter()
                .flatten()
                .for_each(|it| decide(it, false));
        }
        if is_empty {
            held.into_iter().for_each(|it| decide(it, true));
        } else if may_drop && !is_last_of_hour {
            self.content = Some(Candidate {
                hour,
                life_ms,
                row: held,
            });
        }
    }

    fn compete(&mut self, new: Candidate, decide: &mut impl FnMut(Row, bool)) {
        let rival_ms = self
            .longest
            .as_ref()
            .filter(|it| it.hour == new.hour)
            .map(|it| it.life_ms);
        let other = match rival_ms > Some(new.life_ms) {
            true => Some(new),
            false => {
                self.marker
                    .take()
                    .into_iter()
                    .for_each(|it| decide(it, false));
                self.longest.replace(new)
            }
        };
        if let Some(row) = other.and_then(|it| it.row) {
            decide(row, rival_ms.is_some());
        }
    }

    /// Keeps the entries that are still undecided.
    pub(super) fn finish(self, decide: &mut impl FnMut(Row, bool)) {
        let contents = [self.content, self.longest]
            .into_iter()
            .filter_map(|it| it?.row);
        contents.chain(self.marker).for_each(|it| decide(it, false));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::walk::Place;
    use super::*;
    use roundel_base::object::history::{Entry, VersionId};
    use roundel_base::object::{Content, Object};

    const HOUR_S: u64 = 3_600;

    /// A write: its second by the clock and by the counter, and its content. 0 is empty.
    type Write = (u64, u64, Option<u32>);

    /// Returns the writes that stay of those given, oldest first.
    fn thin(writes: &[Write]) -> Vec<Write> {
        let (mut thinning, mut kept, mut decided) = (Thinning::default(), Vec::new(), 0);
        let mut decide = |row: Row, is_dropped: bool| {
            decided += 1;
            kept.extend((!is_dropped).then(|| writes[usize::from(row.id.stamp.counter())]));
        };
        for (index, (clock_s, seconds, content)) in writes.iter().copied().enumerate().rev() {
            let object = content.map(|it| Object {
                time_ms: 0,
                md5: u128::from(it).to_le_bytes(),
                upload: None,
                metadata: Vec::new(),
                checksum: None,
                content: Content::Inline(vec![0; usize::from(it > 0)].into()),
            });
            let entry = Entry {
                object,
                at: RunningTime { epoch: 1, seconds },
                is_numbered: false,
                is_undo: false,
            };
            let (id, place) = (
                VersionId::first_at(Stamp::new(clock_s * 1_000, index as u16)),
                Place::Log,
            );
            thinning.add(
                &Row {
                    id,
                    entry,
                    place,
                    authors: Default::default(),
                },
                true,
                &mut decide,
            );
        }
        thinning.finish(&mut decide);
        assert_eq!(decided, writes.len());
        kept.sort_unstable();
        kept
    }

    #[test]
    fn camera_keeps_two_versions_an_hour() {
        let writes = Vec::from_iter((0..5 * HOUR_S).map(|it| (it, it, Some(it as u32 + 1))));
        let kept = thin(&writes);
        assert_eq!(kept.len(), 1 + 4 + 5 + NEWEST_KEPT);
        assert_eq!([kept[0].0, kept[2].0], [0, HOUR_S - 1]);
    }

    #[test]
    fn empty_and_repeated_contents_displace_nothing() {
        let saves = (0..10).flat_map(|it| [Some(0), Some(it + 1), Some(it + 1)]);
        let writes = Vec::from_iter((0..).zip(saves).map(|(at, content)| (at, 0, content)));
        let kept = thin(&writes);
        assert!((1..=10).all(|content| kept.iter().any(|it| it.2 == Some(content))));
    }

    #[test]
    fn hour_is_shared_only_if_the_clock_and_the_counter_agree() {
        for (clock, counter) in [(HOUR_S, 0), (1, HOUR_S)] {
            let writes = (0..30).map(|it| (it * clock, it * counter, Some(it as u32 + 1)));
            assert_eq!(thin(&Vec::from_iter(writes)).len(), 30);
        }
    }

    proptest! {
        #[test]
        fn longest_lived_content_of_each_hour_outlasts_every_later_pass(
            pauses in prop::collection::vec(1..300_u64, 20..120),
        ) {
            let mut now = 0;
            let writes = Vec::from_iter((1..).zip(pauses).map(|(content, pause)| {
                now += pause;
                (now, now, Some(content))
            }));
            let hours = writes.chunk_by(|a, b| a.0 / HOUR_S == b.0 / HOUR_S);
            let kept = hours.clone().fold(Vec::new(), |kept, hour| thin(&[&kept, hour].concat()));
            for hour in hours {
                let longest = hour.windows(2).rev().max_by_key(|it| it[1].0 - it[0].0);
                prop_assert!(longest.is_none_or(|it| kept.contains(&it[0])));
            }
        }

        #[test]
        fn state_at_the_end_of_each_hour_and_the_first_content_stay(
            steps in prop::collection::vec((1..400_u64, prop::option::of(0..40_u32)), 1..200),
        ) {
            let mut now = 0;
            let writes = Vec::from_iter(steps.into_iter().map(|(pause, content)| {
                now += pause;
                (now, now, content)
            }));
            let kept = thin(&writes);
            let state = |all: &[Write], at| all.iter().rfind(|it| it.0 < at).and_then(|it| it.2);
            for hour in 1..=now / HOUR_S + 1 {
                prop_assert_eq!(state(&kept, hour * HOUR_S), state(&writes, hour * HOUR_S));
            }
            let first = writes.iter().find(|it| it.2 > Some(0));
            prop_assert!(first.is_none_or(|it| kept.contains(it)));
        }
    }
}
