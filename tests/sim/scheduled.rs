//! An entry of the world's queue of events, which is ordered by time and then by arrival.

use roundel_base::time::Time;

use crate::world::SimEvent;

#[derive(Debug)]
pub struct Scheduled {
    pub at: Time,
    pub sequence: u64,
    /// Boxed, because the heap moves its elements.
    pub sim_event: Box<SimEvent>,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.sequence == other.sequence
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.sequence).cmp(&(other.at, other.sequence))
    }
}
