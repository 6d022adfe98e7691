//! The times at which this leader has applied the writes. They are held only in memory.

use roundel_base::call::KeyTimes;
use roundel_base::item::Key;
use roundel_base::strong::request::Revision;
use roundel_base::time::Time;

use super::Leader;
use crate::consensus::state::State;

/// The marks that may exist beyond two for each key.
const SPARE_MARKS: usize = 256;

/// The first revision of each second that had a write, ascending.
#[derive(Debug, Default)]
pub(super) struct WriteTimes(Vec<(Revision, Time)>);

impl WriteTimes {
    pub(super) fn note(&mut self, now: Time, revision: Revision, state: &State) {
        if (self.0.last()).is_some_and(|(_, at)| now.since(*at).as_secs() == 0) {
            return;
        }
        if self.0.len() > 2 * state.size().0 + SPARE_MARKS {
            let mut needed = Vec::from_iter(state.revisions().filter_map(|it| self.mark_of(it)));
            needed.sort_unstable();
            needed.dedup();
            self.0 = needed;
        }
        self.0.push((revision, now));
    }

    fn mark_of(&self, revision: Revision) -> Option<(Revision, Time)> {
        let after = self.0.partition_point(|(first, _)| *first <= revision);
        self.0[..after].last().copied()
    }
}

impl Leader {
    /// Returns the times of a key, if it exists and this leader serves requests.
    pub(in crate::board) fn times_of(
        &self,
        now: Time,
        state: &State,
        key: Key,
    ) -> Option<KeyTimes> {
        let (_, revision) = state.get(&key).filter(|_| self.is_ready)?;
        let written_at = self.write_times.mark_of(revision).map(|(_, at)| at);
        let lease = state.lease_of(&key);
        Some(KeyTimes {
            age: now.since(written_at.unwrap_or(self.elected_at)),
            is_older: written_at.is_none(),
            lease: lease.map(|it| (it, self.leases.remaining(now, &it))),
            key,
            revision,
        })
    }
}
