//! A bucket's name must not change its meaning under a running client. For example, this board
//! joins a ring that has a bucket `laptop` too, while restic is writing to its own.
//!
//! This module remembers who uses which bucket. If the board then joins another ring and that
//! bucket is renamed, those clients are refused until they give up or the report is dismissed.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use roundel_base::object::BucketName;
use roundel_base::program::Program;
use roundel_base::remark::Remark;
use roundel_base::time::Time;

/// A client that has not written for this long has ended. restic renews its lock every five
/// minutes, and repeats a failed request for fifteen.
const SILENCE_TIME: Duration = Duration::from_secs(20 * 60);
/// A client that appears so soon after the join may have begun before it, through another board.
const ARRIVAL_TIME: Duration = Duration::from_secs(2 * 60);
/// The clients that are remembered. The one that has been silent longest makes room.
const WRITERS_MAX: usize = 256;

/// A client, and the bucket to which it writes.
pub(super) type Writer = (IpAddr, BucketName);

/// The clients that have lately written files through this board.
#[derive(Debug, Default)]
pub(super) struct Writers {
    /// When each began, and when it wrote last.
    spans: BTreeMap<Writer, (Time, Time)>,
    /// When this board last left its ring for another.
    pub(super) moved_at: Option<Time>,
}

impl Writers {
    /// Records a request that has lasted from `began` until `now`. Returns whether its client was
    /// running before this board joined its ring.
    pub(super) fn note(&mut self, writer: Writer, began: Time, now: Time) -> bool {
        let known = (self.spans.get(&writer)).filter(|it| began.since(it.1) < SILENCE_TIME);
        let since = known.map_or(began, |it| it.0.min(began));
        self.spans.insert(writer, (since, now));
        if self.spans.len() > WRITERS_MAX
            && let Some((oldest, _)) = self.spans.iter().min_by_key(|it| it.1.1)
        {
            self.spans.remove(&oldest.clone());
        }
        self.moved_at.is_some_and(|it| since <= it + ARRIVAL_TIME)
    }
}

/// Returns the name that a join has given to a second bucket of this name.
pub(super) fn new_name(program: &Program, bucket: &BucketName) -> Option<String> {
    Remark::all(program)
        .into_iter()
        .find_map(|(_, remark)| match remark {
            Remark::BucketRenamed { from, to, .. } if from == bucket.as_str() => Some(to),
            _ => None,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_of_a_former_ring_stays_one_until_it_is_silent() {
        let client = |last: u8| {
            (
                IpAddr::from([10, 0, 0, last]),
                BucketName::new("box").unwrap(),
            )
        };
        let (mut writers, mut now) = (Writers::default(), Time::ZERO);
        assert!(!writers.note(client(1), now, now));
        writers.moved_at = Some(now + SILENCE_TIME / 4);
        let soon = now + SILENCE_TIME / 4 + ARRIVAL_TIME;
        assert!(writers.note(client(4), soon, soon));
        for _ in 0..3 {
            now = now + SILENCE_TIME / 2;
            assert!(writers.note(client(1), now, now) && !writers.note(client(2), now, now));
        }
        now = now + SILENCE_TIME;
        assert!(!writers.note(client(1), now, now));
        assert!(
            writers.note(client(3), Time::ZERO, now),
            "a long upload is not silent"
        );
    }
}
