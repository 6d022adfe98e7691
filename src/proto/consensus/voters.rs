//! Quorum rules for a voter configuration.

use roundel_base::id::Id;
use roundel_base::strong::{Voter, Voters};

/// Quorum checks on the voters of a log.
pub(super) trait Quorum {
    /// Whether the voters that satisfy `has` may commit and elect a leader.
    fn is_quorum(&self, has: impl Fn(&Voter) -> bool) -> bool;
    /// Whether at least two voters satisfy `has`, or the only one, so that an entry survives the
    /// loss of a disk.
    fn is_redundant(&self, has: impl Fn(&Voter) -> bool) -> bool;
    /// Whether the voter is in the current configuration, or in the old one during a change.
    fn includes(&self, voter: &Voter) -> bool;
    /// Iterates over the boards of all old and new voters.
    fn boards(&self) -> impl Iterator<Item = Id>;
}

impl Quorum for Voters {
    fn is_quorum(&self, has: impl Fn(&Voter) -> bool) -> bool {
        let is_majority = |voters: &[Voter]| {
            let count = voters.iter().filter(|voter| has(voter)).count();
            match voters {
                // If either could commit alone, the two could commit different entries.
                [casting, _] => has(casting),
                _ => count > voters.len() / 2,
            }
        };
        is_majority(&self.now) && (self.before.is_empty() || is_majority(&self.before))
    }

    fn is_redundant(&self, has: impl Fn(&Voter) -> bool) -> bool {
        self.now.iter().filter(|voter| has(voter)).count() >= self.now.len().min(2)
    }

    fn includes(&self, voter: &Voter) -> bool {
        self.now.contains(voter) || self.before.contains(voter)
    }

    fn boards(&self) -> impl Iterator<Item = Id> {
        self.now.iter().chain(&self.before).map(|voter| voter.board)
    }
}
