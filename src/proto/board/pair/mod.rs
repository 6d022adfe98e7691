//! Backups must go on when one board of two fails. restic, for example, begins with a listing, for
//! which a quorum would need both.
//!
//! In a ring of two, one board takes a *mandate* and serves the files without the other.
//!
//! Two boards cannot tell a dead peer from a silent one, and a listing that omits a file makes
//! backup programs delete data. So at most one of them may list alone.
//!
//! | State | Stored | Without its peer, the board |
//! |---|---|---|
//! | paired | no | takes the mandate if the peer resigns, or is silent while the router answers |
//! | mandated | yes | reads, lists and writes like a ring of one |
//! | waiting | only that it has written | reads and writes, but lists nothing |
//!
//! A board is paired once its peer has sent it everything, and neither has the mandate. It waits
//! after a start, a stall or a failed commit, when it resigns, and when it loses both peer and
//! router. In a reunion, writes need both boards again, each sends the other everything, the
//! mandate is cleared on disk, and only then is the peer told.
//!
//! | Module | Purpose |
//! |---|---|
//! | `stored` | the mandate on disk |
//! | `watch` | the silence of the peer, and the probes of the router |
//! | `status` | tells the other members and parts |
//! | `rescue` | if both boards have written alone, a file beats its removal |
//! | `conflict` | of two saves whose order is unknown, both are kept |
//! | `claim` | claims and locks in memory, while strong keys have no quorum |
//!
//! A pair whose boards work stores nothing here, has no timer, and only tests its router.

mod claim;
mod conflict;
mod rescue;
mod status;
mod stored;
#[cfg(test)]
mod tests;
mod watch;

use std::time::Duration;

use super::context::{Context, Notice, Phase, Timer};
use roundel_base::call::CallError;
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::pair::{HOLDER, MandateCause, NO_FAILOVER, PairState, PairStatus};
use roundel_base::program::{Namespace, Program};
use roundel_base::rng::RngExt;
use roundel_base::store::StoreId;
use roundel_base::time::Now;
use roundel_base::version::Stamp;
use roundel_wire::peer::Message;
use roundel_wire::peer::integrity::IntegrityMessage;

/// The interval of the checks, which run on the timers of other parts unless something is pending.
const TICK: Duration = Duration::from_millis(250);
/// A board that has not run for this long may have missed its peer's mandate.
const STALL_TIME: Duration = Duration::from_secs(5);

/// The progress of sending everything to the peer, for one of its rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sync {
    /// Stores below this one may be lone writes, which a comparison must see.
    Draining(StoreId),
    Requested,
    Running,
    Done,
}

/// The state of the pair part.
#[derive(Debug, Default)]
pub(super) struct Pair {
    /// The time of the last check; `None` until the store is open.
    checked: Option<Now>,
    /// The other board, if this one is one of two.
    peer: Option<Id>,
    is_paired: bool,
    round: u64,
    sync: Option<(u64, Sync)>,
    is_stopping: bool,
    has_resigned: bool,
    is_rejoining: bool,
    /// Files were written alone, perhaps with a clock that was not set.
    may_be_misdated: bool,
    /// The highest timestamp when the boards met. Later writes know those of both.
    met: Stamp,
    /// The owner has switched the mandate off.
    is_off: bool,
    /// The board that has last taken over the ring's name and address.
    holder: Option<Id>,
    stored: stored::Stored,
    statuses: status::Statuses,
    pub(super) watch: watch::Watch,
    pub(super) rescue: rescue::Rescue,
    pub(super) claims: claim::Claims,
}

/// Returns whether this board's store has lost nothing that it is known to have had.
fn is_intact(cx: &Context) -> bool {
    !(cx.is_resyncing || cx.is_discarding || cx.data.is_in_doubt)
}

impl Pair {
    /// Runs the checks if they are due.
    pub(super) fn tick(&mut self, cx: &mut Context) {
        let is_due = |it: Now| cx.now.time.since(it.time) >= TICK;
        if self.peer.is_some() && self.checked.is_some_and(is_due) {
            self.advance(cx);
        }
    }

    /// Takes every step that has become possible.
    pub(super) fn advance(&mut self, cx: &mut Context) {
        let Some(last) = self.checked else { return };
        self.checked = Some(cx.now);
        let boards = cx.pair_boards().filter(|it| it.contains(&cx.me));
        let peer = boards.and_then(|it| it.into_iter().find(|id| *id != cx.me));
        self.follow_roster(cx, peer);
        if let Some(peer) = peer {
            // Only the wall clock runs while a machine sleeps.
            let slept = Duration::from_millis(cx.now.wall.0.saturating_sub(last.wall.0));
            let has_stalled = cx.now.time.since(last.time).max(slept) >= STALL_TIME;
            let has_resigned = self.is_stopping
                || cx.data.has_failed
                || cx.phase != Phase::Joined
                || self.is_in_the_way(cx, peer);
            if std::mem::replace(&mut self.has_resigned, has_resigned) != has_resigned
                || has_stalled
            {
                self.start_waiting(cx);
            }
            self.advance_sync(cx, peer);
            self.advance_pairing(cx, peer);
            self.advance_mandate(cx, peer);
        }
        self.stored.retry(cx);
        self.advance_rescue(cx);
        self.publish(cx);
        let is_pending = cx.pair.is_guarded
            || cx.pair.state == PairState::Deciding
            || peer.is_some_and(|it| {
                !cx.is_online(&it) && cx.pair.lone.is_none() && cx.settings.writes_alone
            });
        if is_pending && !cx.is_armed(Timer::Pair) {
            cx.arm(cx.now.time + TICK, Timer::Pair);
        }
    }

    /// Returns whether this board has no room even for records, while its peer could go on alone.
    fn is_in_the_way(&self, cx: &Context, peer: Id) -> bool {
        let is_ready = |it: PairStatus| it.is_paired || it.has_mandate;
        cx.data.unwritable == [cx.me]
            && cx.data.without_room == [cx.me]
            && self.statuses.of(cx, &peer).is_some_and(is_ready)
    }

    /// Gives up the right to the mandate, until the peer has sent everything again.
    pub(super) fn start_waiting(&mut self, cx: &mut Context) {
        self.is_paired = false;
        self.round = cx.rng.random();
    }

    /// Tells the peer that this board stops.
    pub(super) fn resign(&mut self, cx: &mut Context) {
        self.is_stopping = true;
        self.advance(cx);
    }

    pub(super) fn on_program(&mut self, cx: &mut Context, program: &Program) {
        self.is_off = program.get(Namespace::Setting, NO_FAILOVER).is_some();
        let holder = program.get(Namespace::Setting, HOLDER);
        self.holder = holder.and_then(|it| it.0.text.trim_matches('"').parse().ok());
        self.advance(cx);
    }

    /// Handles a store that has lost records.
    pub(super) fn on_damage(&mut self, cx: &mut Context) {
        self.start_waiting(cx);
        self.stored.save(cx, None, None);
    }

    /// Gives the waiting board the mandate, on the owner's word.
    pub(super) fn carry_on(&mut self, cx: &mut Context) -> Result<(), CallError> {
        self.advance(cx);
        match (cx.pair.state, cx.pair.lone) {
            (PairState::Waiting { .. }, Some(it)) if it.survivor == cx.me => {
                self.take_mandate(cx, it.absent, MandateCause::Owner);
                self.advance(cx);
            }
            (PairState::Waiting { .. }, Some(it)) => {
                cx.send(&it.survivor, &Message::Integrity(IntegrityMessage::CarryOn));
            }
            (PairState::Mandated(_), _) => {}
            _ => return Err(CallError::unavailable(self.obstacle(cx))),
        }
        Ok(())
    }

    /// Returns the reason why the owner cannot give the mandate.
    fn obstacle(&self, cx: &Context) -> &'static str {
        if cx.offline_storage_peers().is_empty() && cx.pair.lone.is_none() {
            "no board is offline, so there is nothing to carry on without; see `roundel status`"
        } else if cx.pair_boards().is_none() {
            "only one board of two can carry on alone; see `roundel status` for this ring"
        } else if !cx.files.is_raised {
            "this ring has no files, and its keys work without this"
        } else if self.is_off || !cx.settings.writes_alone {
            "failover is off; run `roundel nodes --failover on`, and leave `writes_alone` on"
        } else {
            "the board that is left is not ready; see `roundel status`, and try again"
        }
    }

    /// Returns whether the ring may have a mandate.
    fn is_enabled(&self, cx: &Context) -> bool {
        cx.files.is_raised && cx.settings.writes_alone && !self.is_off
    }

    /// Returns the peer, if it is online but could not carry on without this board yet.
    pub(super) fn unready_peer(&self, cx: &Context) -> Option<Id> {
        let is_unready = |id: &Id| !self.statuses.of(cx, id).is_some_and(|it| it.is_paired);
        self.peer.filter(|it| self.is_enabled(cx) && is_unready(it))
    }

    /// Ends the state that belongs to another peer.
    fn follow_roster(&mut self, cx: &mut Context, peer: Option<Id>) {
        let (former, own) = (
            std::mem::replace(&mut self.peer, peer),
            cx.standing_of(&cx.me),
        );
        let mut written = cx.pair.written_without;
        if former != peer {
            self.start_waiting(cx);
            (self.sync, self.watch) = (None, watch::Watch::new(cx.now.time));
            // A board that has removed its peer writes without it from then on.
            let is_removed = |id: &Id| cx.standing_of(id) == Some(Standing::Forgotten);
            written = former
                .filter(|it| is_removed(it) && own == Some(Standing::Member))
                .or(written);
        }
        let is_enabled = self.is_enabled(cx);
        let is_apart = |id: &Id| {
            peer == Some(*id) || [own, cx.standing_of(id)].contains(&Some(Standing::Forgotten))
        };
        let mandate = self
            .stored
            .mandate
            .filter(|it| is_enabled && peer == Some(it.peer))
            // Only the owner can choose to serve without some files.
            .filter(|it| it.cause == MandateCause::Owner || !cx.data.lacks_content);
        // Three members have a majority, and need no record of who has written.
        let is_member = |id: &Id| cx.standing_of(id) == Some(Standing::Member);
        let is_of_three = is_member(&cx.me) && cx.storage_members().filter(is_member).count() > 2;
        let written = written.filter(|it| cx.files.is_raised && is_apart(it) && !is_of_three);
        cx.pair.tracked = peer.filter(|_| is_enabled);
        self.stored.save(cx, mandate, written);
    }

    /// Returns the status of a peer that takes part in writes.
    fn present_status(&self, cx: &Context, peer: Id) -> Option<PairStatus> {
        let status = self.statuses.of(cx, &peer);
        status.filter(|it| cx.is_online(&peer) && !it.has_resigned && !self.has_resigned)
    }

    fn advance_sync(&mut self, cx: &mut Context, peer: Id) {
        // A pass leaves out the blocks for which the peer has no room. Such a board audits its
        // files before it lists them alone, and is no longer paired once it has room again.
        let is_held = cx.pair.is_guarded || cx.data.withholds_blocks;
        let may_sync = cx.files.is_raised && is_intact(cx) && !is_held;
        let status = self.present_status(cx, peer).filter(|_| may_sync);
        let Some(round) = status.map(|it| it.round) else {
            self.sync = None;
            return;
        };
        self.sync.take_if(|it| it.0 != round);
        let begin = || (round, Sync::Draining(StoreId(cx.out.next_id())));
        let (_, sync) = self.sync.get_or_insert_with(begin);
        if matches!(*sync, Sync::Draining(last) if cx.stores.iter().all(|it| it.0 > last)) {
            *sync = Sync::Requested;
            cx.notify(Notice::Resync(peer));
        }
    }

    /// Records that only passes which begin from now on can report the peer as up to date.
    pub(super) fn on_sync_started(&mut self) {
        if let Some((_, sync @ Sync::Requested)) = &mut self.sync {
            *sync = Sync::Running;
        }
    }

    /// Handles a pass that has sent a board everything.
    pub(super) fn on_sent_all(&mut self, cx: &mut Context, to: Id) {
        if let Some((_, sync @ Sync::Running)) = &mut self.sync
            && self.peer == Some(to)
        {
            *sync = Sync::Done;
            self.advance(cx);
        }
    }

    /// Returns the peer's round in which it was sent everything.
    fn sent_for(&self) -> Option<u64> {
        let is_done = |it: &(u64, Sync)| it.1 == Sync::Done;
        self.sync.filter(is_done).map(|it| it.0)
    }

    fn advance_pairing(&mut self, cx: &mut Context, peer: Id) {
        let theirs = self.statuses.of(cx, &peer).unwrap_or_default();
        let has_received =
            theirs.sent_for == Some(self.round) && self.present_status(cx, peer).is_some();
        if self.sent_for().is_some() && has_received {
            self.stored.save(cx, None, None);
        }
        let may_pair = self.is_enabled(cx)
            && is_intact(cx)
            && self.stored.mandate.is_none()
            && !theirs.has_mandate
            && (has_received || !theirs.has_written);
        self.is_paired = may_pair && (self.is_paired || has_received);
    }

    fn advance_mandate(&mut self, cx: &mut Context, peer: Id) {
        if !self.is_enabled(cx) {
            return;
        }
        let theirs = self.statuses.of(cx, &peer);
        let verdict = self
            .watch
            .advance(cx, peer, theirs.map(|it| it.gateway), self.is_paired);
        match verdict {
            _ if !self.is_paired => {}
            watch::Verdict::CutOff => self.start_waiting(cx),
            _ if theirs.is_some_and(|it| it.has_resigned) => {
                self.take_mandate(cx, peer, MandateCause::Resigned);
            }
            watch::Verdict::Dead => self.take_mandate(cx, peer, MandateCause::Silent),
            watch::Verdict::Open => {}
        }
    }

    fn take_mandate(&mut self, cx: &mut Context, peer: Id, cause: MandateCause) {
        self.start_waiting(cx);
        let written = cx.pair.written_without;
        self.stored
            .save(cx, Some(stored::Mandate { peer, cause }), written);
    }
}
