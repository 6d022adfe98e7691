//! The vector clock behind the `vts` member of JSON-RPC messages, if the owner enables it.
//!
//! Given two responses, the clock shows whether one board knew of the other response when it sent
//! its own. It does not order stored data. After a restart, a board's own counter resumes above all
//! its earlier values.
//!
//! Source: Fidge 1988, "Timestamps in Message-Passing Systems"; Mattern 1989.

use std::collections::BTreeMap;

use roundel_base::id::Id;

/// The low bits of a counter, which count events within one boot.
const COUNTER_BITS: u32 = 32;

/// A vector clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vector {
    me: Id,
    times: BTreeMap<Id, u64>,
    boards_max: usize,
}

impl Vector {
    /// Creates the clock for this boot of a board. It tracks at most `boards_max` boards.
    pub fn new(me: Id, boot: u64, boards_max: usize) -> Self {
        Vector {
            me,
            times: BTreeMap::from([(me, boot << COUNTER_BITS)]),
            boards_max,
        }
    }

    /// Merges a received vector. Boards beyond the capacity are ignored.
    pub fn receive(&mut self, theirs: &BTreeMap<Id, u64>) {
        for (id, time) in theirs.iter().filter(|(id, _)| **id != self.me) {
            if self.times.len() < self.boards_max || self.times.contains_key(id) {
                let own = self.times.entry(*id).or_default();
                *own = (*own).max(*time);
            }
        }
    }

    /// Increments this board's counter for a local event, and returns the vector.
    pub fn tick(&mut self) -> &BTreeMap<Id, u64> {
        *self.times.entry(self.me).or_default() += 1;
        &self.times
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn is_before(one: &BTreeMap<Id, u64>, other: &BTreeMap<Id, u64>) -> bool {
        one != other && one.iter().all(|(id, time)| other.get(id) >= Some(time))
    }

    proptest! {
        #[test]
        fn vectors_capture_causality(
            events in prop::collection::vec((0usize..4, prop::option::of(0usize..40)), 1..40),
        ) {
            let ids: Vec<Id> = (0u8..4).map(|board| Id::of(&[board])).collect();
            let mut clocks: Vec<Vector> = ids.iter().map(|id| Vector::new(*id, 1, 64)).collect();
            // For each event: its vector, and the events that its board knew of.
            let mut past: Vec<(BTreeMap<Id, u64>, Vec<bool>)> = Vec::new();
            let mut known = vec![vec![false; events.len()]; 4];
            for (number, (board, heard)) in events.iter().copied().enumerate() {
                if let Some((stamp, knew)) = heard.and_then(|heard| past.get(heard)) {
                    clocks[board].receive(stamp);
                    let all = known[board].iter_mut().zip(knew);
                    all.for_each(|(known, knew)| *known |= *knew);
                }
                known[board][number] = true;
                past.push((clocks[board].tick().clone(), known[board].clone()));
            }
            for (one, (stamp, _)) in past.iter().enumerate() {
                for (other, (later, knew)) in past.iter().enumerate() {
                    let knows = one != other && knew[one];
                    prop_assert_eq!(is_before(stamp, later), knows, "{} {}", one, other);
                }
            }
        }
    }

    #[test]
    fn counter_increases_across_restarts_and_size_is_bounded() {
        let me = Id::of(b"me");
        let mut clock = Vector::new(me, 3, 2);
        let before = clock.tick()[&me];
        let unknown = (0u8..9).map(|board| (Id::of(&[board]), 7)).collect();
        clock.receive(&unknown);
        assert_eq!(clock.tick().len(), 2);
        assert!(Vector::new(me, 4, 2).tick()[&me] > before + (1 << 31));
    }
}
