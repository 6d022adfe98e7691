//! Removes the segments that have aged.
//!
//! Age is running time, so that neither a wrong clock nor a month without power removes anything.
//! One board counts it while any prefix has a history. Each hour it stores a *mark*: the running
//! time, and a timestamp that it has just drawn. Whatever was written before a mark is at least as
//! old as that mark.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::call::{Call, CallError, Consistency, Reply};
use roundel_base::item::{Key, Value};
use roundel_base::object::history::{HistoryCall, Role};
use roundel_base::object::{FileCall, FileReply, key};
use roundel_base::reading::{RUNNING_TIME, Rules};
use roundel_base::version::Stamp;

use super::{Segment, Segments, segments};
use crate::{BoardHandle, Service};

/// The marks of an age differ by at least this part of it, which bounds their number.
const PRECISION: u64 = 50;
/// The interval at which the ring's room is checked.
const ROOM_INTERVAL: Duration = Duration::from_secs(30);

/// The ring's running time, as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct RunningTime {
    /// Seconds of running time with the timestamp at that moment, oldest first.
    marks: Vec<(u64, Stamp)>,
}

impl RunningTime {
    fn now_s(&self) -> u64 {
        self.marks.last().map_or(0, |it| it.0)
    }

    /// Adds a mark, and drops those that are close to their neighbours for their age.
    fn advance(&mut self, elapsed: Duration, stamp: Stamp) {
        let now_s = self.now_s() + elapsed.as_secs();
        self.marks.push((now_s, stamp));
        let mut index = 1;
        while let Some([before, _, after]) = self.marks.get(index - 1..=index + 1) {
            match (after.0 - before.0) * PRECISION <= now_s - after.0 {
                true => _ = self.marks.remove(index),
                false => index += 1,
            }
        }
    }

    /// Returns a timestamp before which every write is at least this many seconds old.
    fn older_than(&self, age_s: u64) -> Option<Stamp> {
        let until_s = self.now_s().checked_sub(age_s)?;
        let first = self.marks.iter().rposition(|it| it.0 <= until_s)?;
        // A later mark is lower if the clock has been set back meanwhile.
        self.marks[first..].iter().map(|it| it.1).min()
    }
}

/// Runs the upkeep for as long as the board does. Without rules it only waits.
pub async fn run(service: Service) {
    let (mut program, key) = (service.env().program.clone(), key::before(RUNNING_TIME));
    let (mut counted_since, mut counted_at) = (None, 0);
    loop {
        while Rules::of(&program.borrow_and_update()).0.is_empty() {
            (counted_since, counted_at) = (None, 0);
            super::room::forget(&service);
            if program.changed().await.is_err() {
                return;
            }
        }
        let (role, now) = (role(service.board(), &key).await, service.now().time);
        if role.is_some_and(|it| it.is_first) {
            let elapsed = (counted_since.replace(now)).map(|since| now.since(since));
            // The next round removes what this one could not.
            let _ = age(&service, &key, elapsed.unwrap_or_default()).await;
        } else {
            counted_since = None;
        }
        let until = service.now().time + role.map_or(ROOM_INTERVAL, |it| it.period());
        while service.now().time < until {
            let _ = super::room::count(&service, &mut counted_at).await;
            let left = until.since(service.now().time);
            service.sleep(left.min(ROOM_INTERVAL)).await;
        }
    }
}

async fn role(board: &BoardHandle, key: &Key) -> Option<Role> {
    let call = FileCall::History(HistoryCall::Role(key.clone()));
    match board.call(Call::File(call)).await {
        Ok(Reply::File(FileReply::Role(role))) => Some(role),
        _ => None,
    }
}

/// Counts the time that has elapsed, and removes the segments that are old enough now.
async fn age(service: &Service, key: &Key, elapsed: Duration) -> Result<(), CallError> {
    let board = service.board();
    let time = count(board, key, elapsed).await?;
    let rules = super::rules(service);
    for rule in &rules.0 {
        let Some(limit) = time.older_than(rule.keep_s) else {
            continue;
        };
        let mut walk = Segments::below(&rule.prefix);
        while let Some(mut page) = walk.next_complete(board).await? {
            if let Some(last) = page.last() {
                walk.skip_to(last.key(), limit);
            }
            // The last reading of such a segment precedes a mark that is `keep_s` old. Its writer
            // has closed it, because that is at least an hour.
            let rules = super::rules(service);
            page.retain(|it: &Segment| it.changed < limit && rules.find(it.key()) == Some(rule));
            segments::remove(board, &page).await?;
        }
    }
    Ok(())
}

/// Stores a new mark. Of two boards that both count, the later write wins, so no time counts twice.
async fn count(
    board: &BoardHandle,
    key: &Key,
    elapsed: Duration,
) -> Result<RunningTime, CallError> {
    let (key, consistency) = (key.clone(), Consistency::Quorum);
    let get = Call::Get {
        key: key.clone(),
        consistency,
    };
    let mut time: RunningTime = match board.call(get).await {
        Ok(Reply::Value { value, .. }) => serde_json::from_slice(value.bytes()).unwrap_or_default(),
        Ok(_) | Err(CallError::NotFound) => RunningTime::default(),
        Err(error) => return Err(error),
    };
    let drawn = board.call(Call::File(FileCall::NextVersion(None))).await?;
    let Reply::File(FileReply::Version(version)) = drawn else {
        return Err(CallError::Internal("the board drew no version".into()));
    };
    time.advance(elapsed, version.stamp);
    let value = Value::Json(serde_json::json!(time).to_string().into());
    let put = Call::Put {
        key,
        value,
        consistency,
        ttl_s: None,
    };
    board.call(put).await.map(|_| time)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn marks_stay_few_and_never_overstate_an_age() {
        let mut time = RunningTime::default();
        for hour in 1..=10_000 {
            time.advance(HOUR, Stamp(hour));
        }
        assert!(time.marks.len() < 500, "{}", time.marks.len());
        for age in [1, 24, 720, 9_000] {
            let Stamp(hour) = time.older_than(age * 3_600).unwrap();
            let expected = 10_000 - age;
            assert!((expected - age / PRECISION..=expected).contains(&hour));
        }
        assert_eq!(time.older_than(10_000 * 3_600), None);
    }

    #[test]
    fn mark_of_a_clock_that_was_ahead_removes_nothing_later() {
        let mut time = RunningTime::default();
        for stamp in [9_000, 10, 20] {
            time.advance(HOUR, Stamp(stamp));
        }
        assert_eq!(time.older_than(7_200), Some(Stamp(10)));
    }
}
