//! A record that is set aside can be restored only with its content. For example, an old disk
//! returns with a video that the ring has removed, and the owner may want it back.
//!
//! This module keeps the blocks of removed files on the one board that has their records set aside.
//!
//! Such blocks would look like any other to anti-entropy, and fill every disk. So a board offers
//! no blocks until its records have their verdicts, and then has the store keep those blocks apart
//! from its items. That needs all live records, since two files may share a block.

use super::aside::{compare_again, is_member};
use super::{Integrity, Retry};
use crate::board::context::{Context, DataLoad, LoadPurpose, Notice};
use roundel_base::integrity::{Finding, ScrubStep};
use roundel_base::store::{Load, Loaded, StoreError};

/// The state of the kept blocks.
#[derive(Debug, Default)]
pub(super) struct KeptBlocks {
    is_requested: bool,
    /// The argument of the running step.
    running: Option<bool>,
    /// Blocks of removed files may still be among the items.
    is_mixed: bool,
    is_apart: bool,
    bytes: u64,
    pub(super) retry: Retry,
}

impl KeptBlocks {
    pub(super) fn request(&mut self, cx: &Context, has_removed_records: bool) {
        self.is_requested = cx.files.is_raised;
        self.is_mixed = self.is_requested && has_removed_records;
        self.is_apart = false;
    }

    /// Handles new live records, which may need a kept block.
    pub(super) fn repeat(&mut self, cx: &Context) {
        self.is_requested |= self.bytes > 0 && cx.files.is_raised;
    }

    pub(super) fn is_busy(&self) -> bool {
        self.running.is_some()
    }
}

impl Integrity {
    pub(super) fn advance_kept(&mut self, cx: &mut Context) {
        let kept = &mut self.kept;
        if kept.is_requested
            && !kept.is_busy()
            && !kept.retry.is_waiting(cx.now.time)
            && is_member(cx)
        {
            let separates = self.ledger.undecided.is_none()
                && self.ledger.kept_until.is_some()
                && cx.is_fully_replicated();
            (kept.is_requested, kept.running) = (false, Some(separates));
            cx.load(
                Load::Scrub(ScrubStep::KeptBlocks(separates)),
                LoadPurpose::Data(DataLoad::Kept),
            );
        }
    }

    pub(super) fn on_kept(&mut self, cx: &mut Context, result: Result<Loaded, StoreError>) {
        let (has_separated, kept) = (self.kept.running.take() == Some(true), &mut self.kept);
        kept.is_mixed &= kept.is_requested;
        let Ok(Loaded::Scrubbed { bytes, .. }) = result else {
            kept.is_requested = true;
            return kept.retry.schedule(cx.now.time);
        };
        kept.is_apart = has_separated && !kept.is_requested;
        if std::mem::replace(&mut kept.bytes, bytes) != bytes {
            cx.notify(Notice::Garbage);
            compare_again(cx);
            self.audit.request(cx);
        }
    }

    pub(super) fn publish_kept(&self, cx: &mut Context) {
        let (is_undecided, data) = (self.ledger.undecided.is_some(), &mut cx.data);
        data.keeps_blocks_apart =
            self.kept.is_apart && !is_undecided && !data.without_room.contains(&cx.me);
        // Repair must not wait for a board that is offline, or for a verdict that cannot be stored.
        let is_pending = self.kept.is_mixed
            || ((is_undecided || self.is_taking_over()) && !self.review.has_waited);
        let withholds = is_pending && cx.files.is_raised && !data.unwritable.contains(&cx.me);
        if std::mem::replace(&mut data.withholds_blocks, withholds) && !withholds {
            compare_again(cx);
            cx.notify(Notice::Pair);
        }
    }

    pub(super) fn kept_finding(&self) -> Option<Finding> {
        let (count, is_decided) = (self.ledger.aside_count, self.ledger.undecided.is_none());
        (count > 0 && is_decided).then_some(Finding::Kept(count, self.kept.bytes))
    }

    /// Returns the bytes that the online boards keep.
    pub(in crate::board) fn kept_bytes(&self, cx: &Context) -> u64 {
        let findings = self.all_findings(cx).into_iter();
        findings.fold(0, |sum: u64, it| match it.1 {
            Finding::Kept(_, bytes) => sum.saturating_add(bytes),
            _ => sum,
        })
    }
}
