//! Misfires: firings that did not run exactly once to completion, reported for the run history.

use std::collections::BTreeMap;

use super::{On, Scheduler, Split};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::program::firing::{Misfire, MisfireReason};
use roundel_base::time::Now;

impl Scheduler {
    /// Returns the next misfire for the run history.
    pub fn poll_misfire(&mut self) -> Option<Misfire> {
        self.misfires.pop_front()
    }

    /// Counts a skipped firing. `reason` is `None` if the history already has it.
    pub(super) fn skip(&mut self, name: &str, reason: Option<MisfireReason>) {
        if let Some(rule) = self.rules.get_mut(name) {
            rule.skipped += 1;
        }
        if let Some(reason) = reason {
            self.report(name, reason);
        }
    }

    pub(super) fn report(&mut self, name: &str, reason: MisfireReason) {
        if self.misfires.len() < limit::SCRIPT_RUNS_KEPT_MAX {
            let name = name.to_owned();
            self.misfires.push_back(Misfire {
                name,
                mishap: reason,
            });
        }
    }

    /// Reports runs during a partition. A board that returns without a restart was partitioned, and
    /// ran the due firings on its side too.
    pub(super) fn report_partitions(&mut self, now: Now, before: &BTreeMap<Id, u64>) {
        for (id, boot) in before {
            let is_offline = *id != self.me && !self.boards.contains_key(id);
            if is_offline && self.offline.len() < limit::ROSTER_MAX {
                self.offline.push((*id, *boot, now.time));
            }
        }
        for (id, boot, since) in std::mem::take(&mut self.offline) {
            let Some(current_boot) = self.boards.get(&id) else {
                self.offline.push((id, boot, since));
                continue;
            };
            let ran = self.rules.iter().filter(|(_, it)| {
                let is_shared = it.schedule.on == On::One && it.schedule.split == Split::Both;
                *current_boot == boot && is_shared && it.last_started >= Some(since)
            });
            let names: Vec<String> = ran.map(|(name, _)| name.clone()).collect();
            for name in names {
                self.report(&name, MisfireReason::Split(id));
            }
        }
    }
}
