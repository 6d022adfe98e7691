//! A board that is left alone may list files that it cannot read. For example, its peer dies while
//! a new disk is still being filled.
//!
//! The files of which only the absent board of two has the content.
//!
//! Records arrive before blocks, so a board that was catching up or full may have such files. When
//! it is left alone, it audits at once, and listings wait for the result. It serves without those
//! files only on the owner's word (`pair`), and `object/incomplete` then hides them, also after
//! that board is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Integrity;
use super::aside::is_member;
use crate::board::context::Context;
use crate::object::detector::name::Restic;
use crate::object::incomplete::{MARKERS, outdated_marker, repaired_marker};
use roundel_base::id::Id;
use roundel_base::integrity::IncompleteFiles;
use roundel_base::object::Extent;
use roundel_base::pair::{MandateCause, PairState};

/// The files that are named when the owner is asked. `roundel check` lists all.
const NAMED_MAX: usize = 10;

/// Returns whether this board has the records of files.
pub(super) fn has_files(cx: &Context) -> bool {
    cx.files.is_raised && is_member(cx) && !cx.is_resyncing
}

/// The board without which this one writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Absence {
    board: Id,
    /// Its disk has failed, and may still be read.
    is_online: bool,
}

impl Absence {
    fn of(cx: &Context) -> Option<Self> {
        let board = cx
            .pair
            .lone
            .filter(|it| it.survivor == cx.me && has_files(cx))?
            .absent;
        let is_online = cx.is_online(&board);
        Some(Absence { board, is_online })
    }
}

/// The content that an audit has found on no board that answered.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// The absence that has lasted since the audit began.
    absence: Option<Absence>,
    extents: Arc<BTreeSet<Extent>>,
    /// As [`IncompleteFiles::repositories`].
    packs: BTreeMap<String, u128>,
    /// The names of the markers of restic's indexes.
    markers: BTreeSet<String>,
    /// The audit has had records to walk.
    is_known: bool,
}

impl Gaps {
    pub(super) fn new(cx: &Context) -> Self {
        Gaps {
            absence: Absence::of(cx),
            is_known: has_files(cx),
            ..Gaps::default()
        }
    }

    pub(super) fn add(&mut self, name: &str, extent: Extent) {
        let is_new = Arc::make_mut(&mut self.extents).insert(extent);
        if let Some(folder) = Restic::Pack.repository_of(name).filter(|_| is_new) {
            *self.packs.entry(folder.to_owned()).or_default() ^= u128::from_be_bytes(extent.0);
        }
    }

    pub(super) fn note_file(&mut self, name: &str) {
        if name.contains(MARKERS) {
            self.markers.insert(name.to_owned());
        }
    }

    /// Returns whether the index of some restic repository refers to a missing pack.
    pub(super) fn has_broken_repository(&self) -> bool {
        let (mut packs, outdated) = (self.packs.iter(), outdated_marker("/"));
        packs.any(|(folder, digest)| !self.markers.contains(&repaired_marker(folder, *digest)))
            || self.markers.iter().any(|it| it.ends_with(&outdated))
    }

    /// Notes that the other board was back, and may have sent more records.
    pub(super) fn follow(&mut self, cx: &Context) {
        self.absence.take_if(|it| Some(*it) != Absence::of(cx));
    }

    /// Returns whether these are the gaps of a board that is still alone.
    pub(super) fn is_current(&self, cx: &Context) -> bool {
        self.absence.is_some() && self.absence == Absence::of(cx)
    }

    /// Returns whether this board is alone, and has no evidence that its files are complete.
    pub(super) fn is_awaited(&self, cx: &Context) -> bool {
        let may_lack_blocks = match cx.pair.state {
            PairState::Waiting { .. } | PairState::Mandated(MandateCause::Owner) => true,
            _ => cx.data.without_room.contains(&cx.me),
        };
        may_lack_blocks && Absence::of(cx).is_some() && !self.is_current(cx)
    }
}

impl Integrity {
    /// Returns the incomplete files, or `None` until an audit has found them.
    pub(super) fn incomplete_files(&self, cx: &Context) -> Option<IncompleteFiles> {
        let (audit, mut files) = (&self.audit, IncompleteFiles::default());
        let is_starting = self.ledger.hides_files && !audit.gaps.is_known && has_files(cx);
        if audit.gaps.is_awaited(cx) || is_starting {
            return None;
        }
        if audit.offline_finding(cx).is_some() {
            let named = audit.offline.files.iter().take(NAMED_MAX);
            files.names = named.map(|it| it.name.clone()).collect();
            files.count = audit.offline.count;
        }
        (files.missing, files.are_hidden) = (audit.gaps.extents.clone(), self.ledger.hides_files);
        files.repositories = audit.gaps.packs.clone();
        Some(files)
    }

    /// Returns whether the snapshots of some repository are refused.
    pub(in crate::board) fn has_broken_repository(&self) -> bool {
        self.audit.gaps.has_broken_repository()
    }

    /// Records the owner's choice to go on without some files, and forgets it once none is missing.
    pub(super) fn advance_incomplete(&mut self, cx: &mut Context) {
        let (gaps, ledger) = (&self.audit.gaps, &mut self.ledger);
        let is_chosen =
            cx.pair.state == PairState::Mandated(MandateCause::Owner) && gaps.is_current(cx);
        if !ledger.hides_files && is_chosen && self.audit.offline.count > 0 {
            ledger.hides_files = true;
            self.save(cx);
        } else if ledger.hides_files && gaps.is_known && gaps.extents.is_empty() {
            ledger.hides_files = false;
            self.save(cx);
        }
    }
}
