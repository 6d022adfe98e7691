//! A disk can outlive its board's identity. For example, the owner replaces a dead SD card, and the
//! disk still has terabytes that need not be copied again.
//!
//! This module takes over a previous store of this ring, such as that of a dead SD card on the same
//! disk.
//!
//! The board takes its verified blocks before it asks the others for any. Once it is in sync, it
//! sets aside the records that it still lacks, and judges them as those of the previous board. It
//! takes nothing else: no definitions, roster, votes, horizons or mandate. Every step can be
//! repeated.
//!
//! A board that has yielded its identity to a clone has its records judged in the same way. They
//! are in its own store already (`trust/identity`).

use bytes::Bytes;

use super::aside::is_member;
use super::horizon::IN_SYNC;
use super::ledger::Ledger;
use super::{Integrity, Retry};
use crate::board::context::{
    AsideReason, Context, DataLoad, FormerStore, LoadPurpose, PartitionRecord, Phase,
};
use crate::roster::Roster;
use roundel_base::id::Id;
use roundel_base::integrity::{BOARD_FILE, META_INTEGRITY, ScrubStep, TakeoverStep};
use roundel_base::member::{ClusterId, Standing};
use roundel_base::object::key;
use roundel_base::store::{Load, Loaded, META_ROSTER, StoreError};
use roundel_base::version::Stamp;

/// After this many failures in a row the takeover waits for the next start, and repair goes ahead.
const FAILURES_MAX: u32 = 5;

/// The facts about a previous store.
#[derive(Clone, Copy, Debug)]
struct Source {
    ring: ClusterId,
    board: Id,
    /// Its ring had confirmed its records up to this timestamp.
    confirmed: Stamp,
}

/// A takeover that has not ended.
#[derive(Debug, Default)]
pub(super) struct Takeover {
    /// Set once the store is identified, with the next step.
    progress: Option<(Source, TakeoverStep)>,
    /// The first step has begun, so this is the store's ring.
    is_active: bool,
    is_running: bool,
    failures: u32,
    pub(super) retry: Retry,
}

fn identify(rows: &[(Bytes, Bytes)]) -> Option<Source> {
    let row = |name: &str| rows.iter().find(|it| it.0 == name).map(|it| &it.1[..]);
    let (roster, rest) = Roster::from_bytes(row(META_ROSTER)?).ok()?;
    let partition: Option<PartitionRecord> = postcard::from_bytes(rest).unwrap_or_default();
    let ledger = row(META_INTEGRITY).and_then(Ledger::decode);
    // An older release has not named its board, which is the only one without a horizon.
    let is_own = |id: &Id| match row(BOARD_FILE) {
        Some(text) => text.starts_with(id.to_string().as_bytes()),
        None => ledger
            .as_ref()
            .is_some_and(|it| !it.horizons.contains_key(id)),
    };
    let boards = Vec::from_iter(roster.holders().map(|it| it.id).filter(is_own));
    let (board, confirmed) = match boards[..] {
        [board]
            if ledger.is_some_and(|it| it.undecided.is_none()) && has_others(&roster, &board) =>
        {
            (board, partition.map_or(IN_SYNC, |it| Stamp(it.since)))
        }
        _ => (Id::ZERO, Stamp(0)),
    };
    Some(Source {
        ring: roster.cluster().id,
        board,
        confirmed,
    })
}

/// Returns whether a ring had another full member, which can have confirmed a board's records.
fn has_others(roster: &Roster, board: &Id) -> bool {
    let mut others = roster.holders().filter(|it| it.id != *board);
    others.any(|it| it.standing != Standing::Joining)
}

impl Integrity {
    /// Returns the timestamp up to which the ring had confirmed the records that this store has
    /// from its `former` identity.
    pub(in crate::board) fn confirmed_until(&self, cx: &Context, former: Id) -> Stamp {
        let had_others = (cx.roster.as_ref()).is_some_and(|it| has_others(it, &former));
        match self.ledger.taken_from {
            // The takeover was interrupted.
            Some((board, confirmed)) if board == former => confirmed,
            _ if self.ledger.undecided.is_some() || !had_others => Stamp(0),
            _ => cx.partition.as_ref().map_or(IN_SYNC, |it| Stamp(it.since)),
        }
    }

    /// Makes the ledger that of a new board, which is a witness of nothing and has lost nothing.
    pub(super) fn on_own_store(&mut self, cx: &mut Context, former: FormerStore) {
        self.ledger.taken_from = Some((former.board, former.confirmed));
        if let Some(origin) = &self.ledger.origin {
            self.ledger.import.set_home(origin.ring, former.apart_since);
        }
        self.ledger.horizons.clear();
        if self.ledger.unrepaired.take().is_some() {
            self.note_loss();
        }
        self.save(cx);
    }

    /// Returns whether there is a previous store which this ring cannot take over.
    pub(in crate::board) fn has_foreign_store(&self, cx: &Context) -> bool {
        let progress = self.takeover.as_ref().and_then(|it| it.progress.as_ref());
        cx.phase == Phase::Joined && progress.is_some_and(|it| !cx.is_own_ring(&it.0.ring))
    }

    pub(super) fn is_taking_over(&self) -> bool {
        self.takeover.as_ref().is_some_and(|it| it.is_active)
    }

    pub(super) fn is_taking_blocks(&self, cx: &Context) -> bool {
        self.takeover.as_ref().is_some_and(|it| match &it.progress {
            Some((source, TakeoverStep::Blocks(_))) => cx.is_own_ring(&source.ring),
            progress => progress.is_none(),
        })
    }

    pub(super) fn is_taking_records(&self) -> bool {
        let is_at_records = |it: &Takeover| matches!(it.progress, Some((_, TakeoverStep::Records)));
        self.takeover
            .as_ref()
            .is_some_and(|it| it.is_running && is_at_records(it))
    }

    /// Returns whether this board has the items and the horizons of the online members.
    fn may_judge(&self, cx: &Context) -> bool {
        let peers = cx.online_storage_peers();
        let has_sent = |id: &Id| {
            let is_silent = self
                .reports
                .current(cx, id)
                .is_some_and(|it| it.is_undecided);
            !cx.unsynced.contains(id)
                && (is_silent || self.ledger.horizons.get(id) == Some(&IN_SYNC))
        };
        is_member(cx)
            && self.ledger.undecided.is_none()
            && (cx.is_alone() || peers.iter().any(has_sent))
    }

    pub(super) fn advance_takeover(&mut self, cx: &mut Context) {
        let is_ready = |it: &&Takeover| !it.is_running && !it.retry.is_waiting(cx.now.time);
        let Some(takeover) = self.takeover.as_ref().filter(is_ready) else {
            return;
        };
        let step = match takeover.progress.clone() {
            None => TakeoverStep::Identify,
            Some((source, _)) if cx.phase != Phase::Joined || !cx.is_own_ring(&source.ring) => {
                return self.takeover.iter_mut().for_each(|it| it.is_active = false);
            }
            Some((_, TakeoverStep::Records)) if !self.may_judge(cx) => return,
            Some((source, TakeoverStep::Records)) => {
                self.note_origin(cx);
                self.ledger.undecided = Some(AsideReason::Damaged);
                self.ledger.taken_from = Some((source.board, source.confirmed));
                self.save(cx);
                TakeoverStep::Records
            }
            Some((_, step)) => step,
        };
        if let Some(takeover) = &mut self.takeover {
            (takeover.is_running, takeover.is_active) = (true, step != TakeoverStep::Identify);
        }
        cx.load(
            Load::Scrub(ScrubStep::Takeover(step)),
            LoadPurpose::Data(DataLoad::Takeover),
        );
    }

    pub(super) fn on_takeover_step(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(mut takeover) = self.takeover.take() else {
            return;
        };
        takeover.is_running = false;
        takeover.failures = if result.is_ok() {
            0
        } else {
            takeover.failures + 1
        };
        match (&mut takeover.progress, result) {
            (_, Err(_)) if takeover.failures < FAILURES_MAX => takeover.retry.schedule(cx.now.time),
            (None, Ok(Loaded::Rows { rows, .. })) => match identify(&rows) {
                Some(source) => {
                    takeover.progress =
                        Some((source, TakeoverStep::Blocks(key::before(key::BLOCKS))))
                }
                None => return,
            },
            (Some((_, step @ TakeoverStep::Blocks(_))), Ok(Loaded::Scrubbed { next, .. })) => {
                *step = match next {
                    Some(ScrubStep::Takeover(next)) => next,
                    _ => TakeoverStep::Records,
                };
            }
            (Some((_, step @ TakeoverStep::Records)), Ok(Loaded::Scrubbed { bytes, .. })) => {
                *step = TakeoverStep::Delete;
                if bytes > 0 {
                    self.note_aside(cx, Stamp(bytes));
                }
            }
            _ => return,
        }
        self.takeover = Some(takeover);
    }
}
