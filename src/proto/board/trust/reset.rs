//! The reset of a revoked board, which ends every credential, target and claim of its former ring.
//! Otherwise a backup could go to this board, succeed there, and never reach the ring.
//!
//! ```text
//! out ──drops the program──▶ that is durable ──▶ a new cluster key, durable ──▶ a new identity
//! ```
//!
//! The program has the S3 keys, named tokens, webhooks, certificates, scripts, devices,
//! notifications and sites, and the ring's address. Other tokens and share links end with the
//! cluster key. A power cut before the last step leaves a board that is still out, and can be reset
//! again. The owner's password stays, because it may be the only way to administer the board.
//!
//! While it is alone, the new board leaves `roundel.local` to its former ring, until discovery has
//! reported none of that ring's boards for [`SILENCE_TIME`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Trust;
use crate::board::context::{Context, StorePurpose, Timer};
use roundel_base::call::{CallError, CallId};
use roundel_base::id::Id;
use roundel_base::pair::META_FORMER_RING;
use roundel_base::rng::RngExt;
use roundel_base::store::{Batch, Change, META_PROGRAM};
use roundel_base::time::Time;

/// The time for the reply to reach the owner, before the board restarts with a new identity.
const RESET_DELAY: Duration = Duration::from_millis(500);
/// Longer than a restart, an update or a disk check of the former ring.
const SILENCE_TIME: Duration = Duration::from_secs(3_600);
/// Bounds the stored record. Any one of these boards shows that the former ring is present.
const BOARDS_MAX: usize = 256;

/// The stored record of the ring that has revoked this board.
#[derive(Debug, Serialize, Deserialize)]
struct FormerRing {
    /// The identity that was revoked. The record applies only to a later one.
    revoked: Id,
    boards: BTreeSet<Id>,
    /// None of them was seen for [`SILENCE_TIME`]. Stored, so that a restart needs no new wait.
    is_silent: bool,
}

/// The state of a reset, and what remains of it afterwards.
#[derive(Debug, Default)]
pub(super) struct Reset {
    /// The call that waits for the program's removal, and whether the board then asks to join.
    pending: Option<(CallId, bool)>,
    /// The former ring, and when it was last seen. The board's start counts as such a time.
    former: Option<(FormerRing, Time)>,
}

impl Trust {
    /// Fails unless this board can be reset. Returns the signer of its revocation.
    pub(in crate::board) fn check_reset(&self) -> Result<Id, CallError> {
        let Some(signer) = self.revoked_by() else {
            return Err(not_revoked());
        };
        if self.reset.pending.is_some() {
            return Err(CallError::unavailable(
                "this board is being reset; wait until it has restarted",
            ));
        }
        Ok(signer)
    }

    /// Starts the reset once the program is dropped. With `joins`, the board then asks to join.
    pub(in crate::board) fn begin_reset(
        &mut self,
        cx: &mut Context,
        call: CallId,
        signer: Id,
        joins: bool,
    ) {
        let entries = cx.roster.iter().flat_map(|it| it.state().entries);
        let others = entries.map(|it| it.id).filter(|id| *id != cx.me);
        let former = FormerRing {
            revoked: cx.me,
            boards: others.take(BOARDS_MAX).chain([signer]).collect(),
            is_silent: false,
        };
        // `drop_all` may put its write off, and does not report the result.
        let (name, value) = (META_PROGRAM, None);
        let changes = vec![Change::Meta { name, value }, record(Some(&former))];
        cx.store(Batch::new(changes), StorePurpose::Reset);
        self.reset.pending = Some((call, joins));
    }

    /// Replaces the cluster key, now that no restart can bring the program back. With the old key
    /// the board could join a member that has missed the revocation.
    pub(in crate::board) fn on_reset_stored(&mut self, cx: &mut Context, is_durable: bool) {
        let Some((call, joins)) = self.reset.pending.take() else {
            return;
        };
        if !self.is_out() {
            return cx.out.answer(call, Err(not_revoked()));
        } else if !is_durable {
            let error = CallError::unavailable(
                "this board cannot write to its disk, so it was not reset; check the disk, and \
                 try again",
            );
            return cx.out.answer(call, Err(error));
        }
        self.keys.start_afresh(cx.rng.random());
        self.keys.sign(self.signer.as_ref());
        if joins {
            self.keys.release_key();
        }
        self.answer_when_stored(cx, call);
        delay_reset(cx);
    }

    /// Restores the record of the former ring.
    pub(in crate::board) fn open_former_ring(
        &mut self,
        cx: &Context,
        metas: &BTreeMap<String, Bytes>,
    ) {
        let stored = metas.get(META_FORMER_RING);
        let former = stored.and_then(|it| postcard::from_bytes::<FormerRing>(it).ok());
        let former = former.filter(|it| it.revoked != cx.me);
        self.reset.former = former.map(|it| (it, cx.now.time));
    }

    /// Returns whether the ring's name and address may belong to the former ring.
    pub(in crate::board) fn defers_to_former_ring(&self) -> bool {
        (self.reset.former.as_ref()).is_some_and(|(former, _)| !former.is_silent)
    }

    /// Handles discovery's report of a board.
    pub(in crate::board) fn note_former_board(&mut self, cx: &mut Context, id: &Id) {
        if let Some((former, seen)) = &mut self.reset.former
            && former.boards.contains(id)
        {
            *seen = cx.now.time;
            if std::mem::take(&mut former.is_silent) {
                self.store_former_ring(cx);
            }
        }
    }

    /// Notes the former ring's silence. The record ends once this board has a ring with others,
    /// whose members must agree on the board that serves the name.
    pub(in crate::board) fn settle_former_ring(&mut self, cx: &mut Context) {
        let Some((former, seen)) = &mut self.reset.former else {
            return;
        };
        if !cx.is_alone() && cx.is_member(&cx.me) {
            self.reset.former = None;
        } else if !former.is_silent && cx.now.time.since(*seen) >= SILENCE_TIME {
            former.is_silent = true;
        } else {
            return;
        }
        self.store_former_ring(cx);
    }

    fn store_former_ring(&mut self, cx: &mut Context) {
        let change = record(self.reset.former.as_ref().map(|(former, _)| former));
        cx.store(Batch::new(vec![change]), StorePurpose::Identity(None));
    }
}

/// Arms the timer after which the board takes a new identity, if its new key is durable by then.
pub(in crate::board) fn delay_reset(cx: &mut Context) {
    cx.rearm(cx.now.time + RESET_DELAY, Timer::Reset);
}

fn record(former: Option<&FormerRing>) -> Change {
    let value = former.and_then(|it| postcard::to_vec(it).ok());
    Change::Meta {
        name: META_FORMER_RING,
        value: value.map(Bytes::from),
    }
}

fn not_revoked() -> CallError {
    CallError::unavailable("only a revoked board can be reset; name that board with --node")
}
