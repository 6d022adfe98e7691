//! The latest entries of the log, in memory. An audit line or a refusal is evicted only by a newer
//! entry of its own kind, so that ordinary entries cannot push it out.

use std::collections::VecDeque;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::WallTime;
use roundel_service::relay::{Entry, EntryKind};

/// Maximum number of audit lines among the [`limit::LOG_MESSAGES_MAX`] entries.
const AUDITS_MAX: usize = 256;
/// Maximum number of refusals among those entries.
const REFUSALS_MAX: usize = 64;

/// A bounded list of the latest entries, numbered in order.
#[derive(Debug, Default)]
pub(super) struct History {
    entries: VecDeque<Entry>,
    logged: u64,
}

impl History {
    pub(super) fn add(&mut self, kind: EntryKind, time: Option<WallTime>, board: Id, text: String) {
        let count = || self.entries.iter().filter(|it| it.kind == kind).count();
        let dropped = match kind {
            EntryKind::Audit if count() >= AUDITS_MAX => Some(kind),
            EntryKind::Refusal if count() >= REFUSALS_MAX => Some(kind),
            _ => (self.entries.len() >= limit::LOG_MESSAGES_MAX).then_some(EntryKind::Message),
        };
        let oldest = |kind| self.entries.iter().position(|it| it.kind == kind);
        if let Some(index) = dropped.and_then(oldest) {
            self.entries.remove(index);
        }
        self.logged += 1;
        self.entries.push_back(Entry {
            number: self.logged,
            time,
            board,
            kind,
            text,
        });
    }

    /// Returns at most `max` entries: the first ones after the number `after`, or else the latest.
    pub(super) fn read(
        &self,
        kind: Option<EntryKind>,
        after: Option<u64>,
        max: usize,
    ) -> Vec<Entry> {
        let wanted = self.entries.iter().filter(|entry| {
            kind.is_none_or(|kind| entry.kind == kind) && Some(entry.number) > after
        });
        let skipped = match after {
            Some(_) => 0,
            None => wanted.clone().count().saturating_sub(max),
        };
        wanted.skip(skipped).take(max).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_and_refusals_push_out_no_audit_line() {
        let mut history = History::default();
        let mut add = |kind| history.add(kind, None, Id::of(b"a"), String::new());
        add(EntryKind::Audit);
        for _ in 0..2_000 {
            add(EntryKind::Refusal);
            add(EntryKind::Message);
        }
        let all = history.read(None, None, usize::MAX);
        assert_eq!((all.len(), all[0].number), (limit::LOG_MESSAGES_MAX, 1));
        let refusals = history.read(Some(EntryKind::Refusal), None, usize::MAX);
        assert_eq!(refusals.len(), REFUSALS_MAX);
    }
}
