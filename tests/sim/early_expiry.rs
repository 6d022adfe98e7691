//! The mutants that expire leases early: a new leader that ignores the leases granted before its
//! election, and a deposed leader that misses later renewals.

use std::collections::BTreeMap;

use roundel_base::call::{Call, StrongCall};
use roundel_base::strong::request::Revision;
use roundel_base::time::Time;

use crate::lease::Hold;
use crate::mutant::Mutant;
use crate::world::World;

/// State of the mutants that expire leases early.
#[derive(Default)]
pub struct EarlyExpiry {
    /// The leaders at the previous check.
    leaders: Vec<usize>,
    /// Expiry time of each lease, as known to a board that was leader at its grant or renewal.
    expiries: BTreeMap<(usize, Revision), Time>,
}

impl EarlyExpiry {
    /// Ends the leases that the mutant considers expired.
    pub fn end_leases(&mut self, world: &mut World, holds: &[Hold]) {
        let is_enabled = matches!(
            world.mutant,
            Mutant::LeasesForgotten | Mutant::LeasesOfThePast
        );
        if !is_enabled {
            return;
        }
        let mut leaders = world.up();
        leaders.retain(|node| {
            let overview = world.overview(*node);
            overview.is_some_and(|it| it.strong.leader == Some(it.id))
        });
        let running = holds.iter().filter(|hold| hold.until > world.now);
        let running: Vec<Hold> = running.copied().collect();
        let expired = match world.mutant {
            Mutant::LeasesForgotten => {
                let new = leaders.iter().filter(|node| !self.leaders.contains(node));
                let all = new.flat_map(|node| running.iter().map(|hold| (*node, hold.lease)));
                all.collect()
            }
            _ => self.expired_at_old_leaders(world, &leaders, &running),
        };
        self.leaders = leaders;
        for (node, lease) in expired {
            world.call(node, Call::Strong(StrongCall::End(lease)), None);
        }
    }

    fn expired_at_old_leaders(
        &mut self,
        world: &World,
        leaders: &[usize],
        running: &[Hold],
    ) -> Vec<(usize, Revision)> {
        for node in leaders {
            let known = running.iter().map(|hold| ((*node, hold.lease), hold.until));
            self.expiries.extend(known);
        }
        let mut expired = Vec::new();
        self.expiries.retain(|known, end| {
            let is_expired = *end <= world.now;
            if is_expired {
                expired.push(*known);
            }
            !is_expired
        });
        expired.retain(|(node, _)| world.nodes[*node].is_up() && !leaders.contains(node));
        expired
    }
}
