//! Two rings with one cluster name and key become one. For example, a board was tried alone, and is
//! then plugged in at home.
//!
//! The boards of one ring *yield*: each leaves its ring by itself, and joins the other.
//! `weight.rs` decides which ring that is. In mode `partial`, it is the one with the higher
//! id.
//!
//! ```text
//! member ──yields──▶ in no ring, sets its records aside ──▶ join request ──admitted──▶ Joining
//!    ▲                                                           │ not admitted in time
//!    ╰───────────────────────────────────────────────────────────╯
//! ```
//!
//! A board thus enters a ring with none of its records in effect. `integrity/import` then adds
//! them. A board that has never stored a record skips these steps.

use super::*;

/// A board that the other ring has not admitted after this time returns to its own.
const ADMISSION_TIME_MAX: Duration = Duration::from_secs(6);
/// The delays before it yields again, because each attempt rewrites all its records.
const RETRY: Backoff = Backoff::new(Duration::from_secs(4), Duration::from_secs(600));

/// The state of a board that yields to another ring.
#[derive(Debug)]
pub(super) struct Yielding {
    /// Set while the board is between the rings: the time at which it returns.
    deadline: Option<Time>,
    retry: Backoff,
    next_attempt: Time,
}

impl Default for Yielding {
    fn default() -> Self {
        Yielding {
            deadline: None,
            retry: RETRY,
            next_attempt: Time::ZERO,
        }
    }
}

impl Yielding {
    pub(super) fn is_active(&self) -> bool {
        self.deadline.is_some()
    }
}

impl Member {
    /// Handles a board from another ring with the same cluster name, which may lead to a merge.
    pub(in crate::board) fn handle_other_ring(
        &mut self,
        cx: &mut Context,
        from: &Id,
        mine: &Cluster,
        theirs: &Cluster,
    ) {
        if theirs.mode != mine.mode || theirs.name != mine.name {
            cx.counters.count("merges_refused");
        } else if cx.is_stranded() {
            self.yield_to(cx, from, theirs.id);
        } else if !cx.is_partial() {
            cx.notify(Notice::OtherRing(*from, theirs.id));
        } else if theirs.id < mine.id {
            self.yield_to(cx, from, theirs.id);
        } else if !cx.is_diskless() {
            cx.push_roster(from, CallPurpose::Exchange);
        }
    }

    /// Connects to a full member of another ring, if its roster came from a board that is still
    /// joining it. That board cannot tell the ring's weight.
    pub(super) fn meet_full_member(&mut self, cx: &mut Context, from: &Id, state: &RosterState) {
        let is_full = |id: &Id| {
            let mut entries = state.entries.iter();
            entries.any(|it| it.id == *id && it.standing == Standing::Member)
        };
        if is_full(from) || cx.is_partial() {
            return;
        }
        let members = state.contacts.iter().filter(|it| is_full(&it.id));
        let me = cx.me;
        for contact in members.filter(|it| it.id != me).take(PROBES_MAX) {
            match cx.is_linked(&contact.id) {
                true => cx.notify(Notice::OtherRing(contact.id, state.cluster.id)),
                false => cx.open_link(contact.endpoint, Some(contact.id)),
            }
        }
    }

    /// Leaves this board's ring for `ring`, of which `sponsor` is a member.
    pub(in crate::board) fn yield_to(&mut self, cx: &mut Context, sponsor: &Id, ring: ClusterId) {
        let is_busy = cx.is_leaving() || cx.is_discarding || self.membership.founding;
        if is_busy || cx.now.time < self.membership.yielding.next_attempt {
            return;
        }
        // Otherwise the request only makes the sponsor prove that this board can reach it.
        if cx.has_reached(sponsor) && brings_records(cx, ring) {
            self.leave_ring(cx);
            cx.is_discarding = true;
            cx.notify(Notice::Data(DataEvent::Yielding(ring)));
        }
        self.request_join(cx, sponsor);
    }

    fn leave_ring(&mut self, cx: &mut Context) {
        cx.notify(Notice::HandoffAborted);
        (cx.phase, cx.pointers) = (Phase::Alone, None);
        self.membership.since = cx.now.time;
        self.membership.joining = None;
        self.membership.yielding.deadline = Some(cx.now.time + ADMISSION_TIME_MAX);
        self.reset_detector(cx, cx.detector.me().renewal + 1);
        cx.rearm(cx.now.time, Timer::Bootstrap);
    }

    /// Returns whether this is the ring that the board is leaving, whose members still offer it.
    pub(super) fn is_left_ring(&self, cx: &Context, ring: ClusterId) -> bool {
        self.membership.yielding.is_active() && is_stored_ring(cx, ring)
    }

    /// Returns whether the board may use an admission. If it still has records from elsewhere, it
    /// sets them aside and then asks again.
    pub(super) fn may_enter(&mut self, cx: &mut Context, sponsor: &Id, ring: ClusterId) -> bool {
        if brings_records(cx, ring) {
            self.yield_to(cx, sponsor, ring);
        }
        !brings_records(cx, ring)
    }

    /// Prepares to enter a ring. Returns whether the board was between two.
    pub(super) fn end_yielding(&mut self, cx: &mut Context, ring: ClusterId) -> bool {
        let was_active = std::mem::take(&mut self.membership.yielding).is_active();
        // In mode `partial` the values have stayed.
        cx.data.has_records |= was_active;
        if cx.is_rejoining() {
            // This board and the members may have declared each other down.
            self.reset_detector(cx, cx.detector.me().renewal + 1);
        }
        if was_active || cx.roster.is_some() && !is_stored_ring(cx, ring) {
            let has_parted =
                (cx.roster.as_ref()).is_some_and(|it| it.cluster().id.has_parted_from(ring));
            cx.notify(Notice::RingChanged { has_parted });
        }
        was_active
    }

    /// Returns to the board's own ring, if the other one has not admitted it in time.
    pub(super) fn check_yielding(&mut self, cx: &mut Context) {
        let (yielding, now) = (&mut self.membership.yielding, cx.now.time);
        let Some(deadline) = &mut yielding.deadline else {
            return;
        };
        if cx.is_discarding {
            *deadline = now + ADMISSION_TIME_MAX;
        } else if now >= *deadline {
            let wait = yielding.retry.advance();
            (yielding.deadline, yielding.next_attempt) = (None, now + wait);
            cx.data.has_records = true;
            if cx.roster_entry(&cx.me).is_some() {
                self.resume(cx);
                self.contact_changed(cx);
                self.apply_own_standing(cx);
                // New links announce this board to the members again.
                cx.notify(Notice::DropLinks);
                cx.rearm(now, Timer::Reconnect);
            }
        }
    }
}

fn is_stored_ring(cx: &Context, ring: ClusterId) -> bool {
    (cx.roster.as_ref()).is_some_and(|roster| roster.cluster().id == ring)
}

/// Returns whether the store may have records in effect that are not from this ring.
fn brings_records(cx: &Context, ring: ClusterId) -> bool {
    cx.data.has_records && !cx.is_diskless() && !is_stored_ring(cx, ring)
}
