//! Tracks how long each board has been offline, and the votes to remove it.
//!
//! Each board measures offline time on its own monotonic clock, and starts again after a restart.
//! After the grace time it votes for the removal, and it collects the votes of the others. Tracking
//! ends when the board returns, or when a majority of the roster, the offline board included, has
//! voted. Any board that counts this majority and has itself waited for the grace time performs the
//! removal. A minority never does. While no board is offline there is no state and no timer.
//!
//! A timeout on each board would not do, because the minority side of a partition would then
//! rewrite the roster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;

/// Returns the number of votes needed for a removal. `members` includes the offline boards.
pub fn majority(members: usize) -> usize {
    members / 2 + 1
}

#[derive(Debug)]
struct OfflineBoard {
    since: Time,
    /// The membership generation that the votes refer to. `votes` holds each voter's latest vote
    /// time.
    generation: u32,
    votes: BTreeMap<Id, Time>,
}

/// The offline members as seen by one board, with the votes to remove them.
#[derive(Debug, Default)]
pub struct Absence {
    offline: BTreeMap<Id, OfflineBoard>,
}

impl Absence {
    /// Sets the complete set of offline members.
    pub fn update(&mut self, now: Time, absent: &BTreeSet<Id>) {
        self.offline.retain(|id, _| absent.contains(id));
        for id in absent {
            self.offline.entry(*id).or_insert_with(|| OfflineBoard {
                since: now,
                generation: 0,
                votes: BTreeMap::new(),
            });
        }
    }

    /// Records a vote to remove a board in this generation. Ignores the vote if the board is not
    /// offline here or the generation is outdated.
    pub fn vote(&mut self, now: Time, absent: &Id, generation: u32, voter: Id) {
        let Some(offline) = self.offline.get_mut(absent) else {
            return;
        };
        if offline.generation < generation {
            offline.generation = generation;
            offline.votes.clear();
        }
        if offline.generation == generation {
            offline.votes.insert(voter, now);
        }
    }

    /// Returns the boards that have been offline for at least the grace time.
    pub fn overdue(&self, now: Time, grace: Duration) -> Vec<Id> {
        let is_over = |(_, offline): &(&Id, &OfflineBoard)| now.since(offline.since) >= grace;
        let overdue = self.offline.iter().filter(is_over);
        overdue.map(|(id, _)| *id).collect()
    }

    /// Returns the number of valid votes: those for this generation, from `members`, and not
    /// expired.
    pub fn votes(&self, now: Time, id: &Id, generation: u32, members: &[Id]) -> usize {
        let Some(offline) = self.offline.get(id).filter(|m| m.generation == generation) else {
            return 0;
        };
        let fresh = |(voter, at): &(&Id, &Time)| {
            now.since(**at) < limit::REMOVAL_VOTE_TIME_MAX && members.contains(voter)
        };
        offline.votes.iter().filter(fresh).count()
    }

    /// Returns how long a board has been offline.
    pub fn absent_for(&self, now: Time, id: &Id) -> Option<Duration> {
        self.offline.get(id).map(|offline| now.since(offline.since))
    }

    /// Returns the next time at which a grace time ends or votes must be repeated.
    pub fn next(&self, now: Time, grace: Duration) -> Option<Time> {
        let next = |offline: &OfflineBoard| match offline.since + grace {
            at if at > now => at,
            _ => now + limit::REMOVAL_VOTE_INTERVAL,
        };
        self.offline.values().map(next).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(600);

    fn id(n: u8) -> Id {
        Id::of(&[n])
    }

    fn at(seconds: u64) -> Time {
        Time(seconds * 1_000_000)
    }

    fn absent(ids: &[u8]) -> BTreeSet<Id> {
        ids.iter().map(|n| id(*n)).collect()
    }

    #[test]
    fn offline_time_restarts_after_a_brief_return() {
        let mut absence = Absence::default();
        assert_eq!(absence.next(at(0), GRACE), None, "nobody is absent");
        absence.update(at(0), &absent(&[1]));
        absence.update(at(300), &absent(&[1]));
        assert_eq!(absence.next(at(300), GRACE), Some(at(600)));
        assert_eq!(absence.overdue(at(599), GRACE), []);
        assert_eq!(absence.overdue(at(600), GRACE), [id(1)]);
        absence.update(at(601), &absent(&[]));
        absence.update(at(602), &absent(&[1]));
        assert_eq!(absence.overdue(at(1_201), GRACE), []);
        assert_eq!(absence.overdue(at(1_202), GRACE), [id(1)]);
    }

    #[test]
    fn only_fresh_votes_of_members_in_one_generation_count() {
        let mut absence = Absence::default();
        let members = [id(1), id(2), id(3)];
        absence.vote(at(0), &id(1), 4, id(2));
        assert_eq!(absence.votes(at(0), &id(1), 4, &members), 0, "not absent");
        absence.update(at(0), &absent(&[1]));
        absence.vote(at(1), &id(1), 4, id(2));
        absence.vote(at(1), &id(1), 4, id(2));
        absence.vote(at(1), &id(1), 4, id(9));
        assert_eq!(absence.votes(at(1), &id(1), 4, &members), 1);
        absence.vote(at(2), &id(1), 5, id(3));
        absence.vote(at(2), &id(1), 4, id(2));
        assert_eq!(absence.votes(at(2), &id(1), 5, &members), 1);
        assert_eq!(absence.votes(at(2), &id(1), 4, &members), 0);
        let late = at(2) + limit::REMOVAL_VOTE_TIME_MAX;
        assert_eq!(absence.votes(late, &id(1), 5, &members), 0);
    }

    #[test]
    fn majority_counts_offline_boards() {
        assert_eq!([1, 2, 3, 4, 5, 6].map(majority), [1, 2, 2, 3, 3, 4]);
    }
}
