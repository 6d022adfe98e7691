//! The files of which only the absent board of two has the content.
//!
//! Records arrive before blocks, so a board that was catching up or full may have such files. When
//! it is left alone, it audits at once, and listings wait for the result. It serves without those
//! files only on the owner's word (`pair`), and `object/incomplete` then hides them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Integrity;
use super::aside::is_member;
use crate::board::context::Context;
use crate::object::detector::name::Restic;
use roundel_base::id::Id;
use roundel_base::integrity::IncompleteFiles;
use roundel_base::object::Extent;
use roundel_base::pair::{MarkCause, PairState};

/// The files that are named when the owner is asked. `roundel check` lists all.
const NAMED_MAX: usize = 10;

/// Returns whether this board has the records of files.
pub(super) fn has_files(cx: &Context) -> bool {
    cx.files.is_raised && is_member(cx) && !cx.is_resyncing
}

/// The board without which this one writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Absence {
    board: Id,
    /// Its disk has failed, and may still be read.
    is_online: bool,
}

impl Absence {
    pub(super) fn of(cx: &Context) -> Option<Self> {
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
    repositories: BTreeSet<String>,
    /// The extents that belong to packs of restic.
    pub(super) packs: u64,
}

impl Gaps {
    pub(super) fn new(absence: Option<Absence>) -> Self {
        Gaps {
            absence,
            ..Gaps::default()
        }
    }

    pub(super) fn add(&mut self, name: &str, extent: Extent) {
        let is_new = Arc::make_mut(&mut self.extents).insert(extent);
        if let Some(folder) = Restic::Pack.repository_of(name) {
            self.repositories.insert(folder.to_owned());
            self.packs += u64::from(is_new);
        }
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
            PairState::Waiting { .. } | PairState::Marked(MarkCause::Owner) => true,
            _ => cx.data.without_room.contains(&cx.me),
        };
        may_lack_blocks && Absence::of(cx).is_some() && !self.is_current(cx)
    }
}

impl Integrity {
    /// Returns the incomplete files, or `None` until an audit has found them.
    pub(super) fn incomplete_files(&self, cx: &Context) -> Option<IncompleteFiles> {
        let (audit, mut files) = (&self.audit, IncompleteFiles::default());
        if audit.gaps.is_awaited(cx) {
            return None;
        }
        if audit.offline_finding(cx).is_some() {
            let named = audit.offline.files.iter().take(NAMED_MAX);
            files.names = named.map(|it| it.name.clone()).collect();
            files.count = audit.offline.count;
            if cx.pair.state == PairState::Marked(MarkCause::Owner) {
                files.hidden = audit.gaps.extents.clone();
            }
        }
        // This also covers the time from a removal until the packs are known to be lost.
        if audit.gaps.packs > self.ledger.dismissed_packs {
            files.repositories = audit.gaps.repositories.clone();
        }
        if audit.lost.unaccepted() > 0 {
            let lost = audit.lost.files.iter();
            let folders = lost.filter_map(|it| Restic::Pack.repository_of(&it.name));
            files.repositories.extend(folders.map(str::to_owned));
        }
        Some(files)
    }
}
