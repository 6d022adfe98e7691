//! Boards without configuration must end up in one ring. For example, three new boards are switched
//! on together, and none knows whether a ring exists.
//!
//! Bootstrap: tracks discovery hints, and decides whether a board without a ring probes others,
//! waits for a lower id, or founds a ring.
//!
//! Only the lowest id founds a ring. If every board did, thirty boards that start together would
//! need thirty merges. `merge` handles two rings that do meet.

use super::*;
use crate::board::context::LinkedPeer;

/// Prefix of a ring id that loses every merge in which the lower id survives.
const YIELDING_ID_PREFIX: [u8; 8] = [0xff; 8];
/// A board founds a ring after this long without a hint of a lower id.
const FOUND_DELAY: Duration = Duration::from_millis(300);
/// Time to wait for a discovered board with a lower id that neither founds a ring nor replies.
const LOWER_ID_TIMEOUT: Duration = Duration::from_secs(3);
/// Time to wait for a linked board with a lower id. It may be unable to found a ring, or to admit
/// this board. A ring that it founds later merges with this board's.
const LINKED_LOWER_ID_TIMEOUT: Duration = Duration::from_secs(10);
/// Additional time to wait for pending links to boards that may be in a ring.
const OPENING_TIMEOUT: Duration = Duration::from_millis(700);
/// A board that has found the likely founder defers its links to newly discovered boards for
/// this long. The rest of `LOWER_ID_TIMEOUT` suffices for a link if no ring is founded.
const LINK_DELAY: Duration = Duration::from_millis(1_500);
/// A hint that is not renewed within this time expires.
const HINT_TTL: Duration = Duration::from_secs(10);
/// Maximum number of pending links to boards known only from hints. This bounds the cost of forged
/// hints.
const CONNECTS_MAX: usize = 32;

/// Returns whether the ring `own` has given up its id, so that `other` survives their merge.
pub(super) fn yields_to(own: ClusterId, other: Option<ClusterId>) -> bool {
    own.0.starts_with(&YIELDING_ID_PREFIX) && other.is_some_and(|it| it < own)
}

impl Member {
    pub(in crate::board) fn note_hint(&mut self, now: Now, id: Id, endpoint: SocketAddr) {
        let discovered = &mut self.membership.discovered;
        if discovered.len() >= limit::HINTS_MAX && !discovered.contains_key(&id) {
            let oldest = discovered
                .iter()
                .min_by_key(|(_, discovered)| discovered.last_seen)
                .map(|(id, _)| *id);
            oldest.and_then(|id| discovered.remove(&id));
        }
        // Boards announce their IPv4 address to each other. IPv6 is used only if there is none.
        let fresh = |discovered: &&DiscoveredBoard| now.time.since(discovered.last_seen) < HINT_TTL;
        let known = discovered
            .get(&id)
            .filter(fresh)
            .map(|discovered| discovered.endpoint);
        let endpoint = match known {
            Some(known) if known.is_ipv4() && endpoint.is_ipv6() => known,
            _ => endpoint,
        };
        let first = discovered
            .get(&id)
            .map_or(now.time, |discovered| discovered.first_seen);
        let diskless = discovered
            .get(&id)
            .is_some_and(|discovered| discovered.diskless);
        let expected_failures = discovered.get(&id).map_or(0, |it| it.expected_failures);
        discovered.insert(
            id,
            DiscoveredBoard {
                endpoint,
                last_seen: now.time,
                first_seen: first,
                diskless,
                expected_failures,
            },
        );
    }

    pub(in crate::board) fn follow_hint(&mut self, cx: &mut Context, id: Id) {
        match cx.phase {
            Phase::Alone => cx.rearm(cx.now.time, Timer::Bootstrap),
            Phase::Joined if !cx.is_online(&id) => {
                let belongs = cx.roster.as_ref().is_some_and(|roster| roster.has(&id));
                let is_successor = cx.pointers().successor_of(&id) == cx.me;
                let wait = match belongs || is_successor {
                    true => Duration::ZERO,
                    // The board may be a distant member. Its own neighbours will know.
                    false if cx.is_partial() => return,
                    false => cx.jitter_ms(800, 2_000),
                };
                if !cx.is_armed(Timer::Connect(id)) {
                    cx.arm(cx.now.time + wait, Timer::Connect(id));
                }
            }
            _ => {}
        }
    }

    /// Opens a link to a discovered board that is not an online member yet.
    pub(in crate::board) fn connect_hinted(&mut self, cx: &mut Context, id: Id) {
        let endpoint = self.membership.hinted(&id);
        if let (Phase::Joined, false, Some(endpoint)) = (&cx.phase, cx.is_online(&id), endpoint) {
            if cx.is_linked(&id) && !cx.has_reached(&id) {
                cx.notify(Notice::CallBack(id));
            } else if cx.is_linked(&id) {
                cx.compare_rosters(&id);
            } else {
                cx.open_link_unless_busy(endpoint, Some(id), CONNECTS_MAX);
            }
        }
    }

    /// Prepares to join a ring after a raise, which closes all links to its boards.
    pub(in crate::board) fn expect_reconnect(&mut self, cx: &mut Context) {
        if cx.phase != Phase::Alone {
            return self.yield_cluster(cx);
        }
        self.membership.has_met_ring = true;
        for discovered in self.membership.discovered.values_mut() {
            // Each side may have opened a link.
            discovered.expected_failures = 2;
        }
    }

    /// Handles a failed connection to a discovered board.
    pub(in crate::board) fn hint_failed(&mut self, cx: &mut Context, id: Option<&Id>) {
        let discovered = &mut self.membership.discovered;
        if let Some(id) = id.filter(|_| cx.phase == Phase::Alone) {
            match discovered.get_mut(id).filter(|it| it.expected_failures > 0) {
                Some(board) => board.expected_failures -= 1,
                None => _ = discovered.remove(id),
            }
        }
        if cx.phase == Phase::Alone {
            cx.rearm(cx.now.time, Timer::Bootstrap);
        }
    }

    /// Runs one bootstrap step: probes discovered boards, waits, or founds a ring after
    /// `FOUND_DELAY` without a lower id. `opening` is the number of pending links to boards
    /// that have not said yet whether they are in a ring.
    pub(in crate::board) fn bootstrap(&mut self, cx: &mut Context, opening: usize) {
        self.advance_join_call(cx);
        self.check_yielding(cx);
        if cx.phase == Phase::Joined && cx.is_rejoining() {
            self.apply_own_standing(cx);
        }
        if cx.phase != Phase::Alone || self.membership.founding {
            return;
        }
        if self.membership.quarantine.is_active() {
            self.advance_quarantine(cx);
            return;
        }
        if cx.is_discarding {
            cx.rearm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
            return;
        }
        cx.rearm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
        let has_roster = cx.roster.is_some();
        self.membership.discovered.retain(|_, discovered| {
            has_roster || cx.now.time.since(discovered.last_seen) < HINT_TTL
        });
        if self
            .membership
            .joining
            .is_some_and(|(_, at)| cx.now.time.since(at) < JOIN_REQUEST_TIMEOUT)
        {
            return;
        }
        self.membership.joining = None;
        if self.retry_join(cx) {
            return;
        }
        if let Some(address) = self.membership.join_address {
            if !cx.is_linked_at(&address) {
                cx.open_link(address, None);
            }
            return;
        }
        self.probe_or_found(cx, opening);
    }

    /// Opens links to the discovered boards, and founds a ring if none with a lower id is expected
    /// to do so.
    fn probe_or_found(&mut self, cx: &mut Context, opening: usize) {
        let lowest_first: Vec<(Id, DiscoveredBoard)> = self
            .membership
            .discovered
            .iter()
            .map(|(id, discovered)| (*id, discovered.clone()))
            .collect();
        let mut is_opening = opening > 0;
        let mut has_founder = false;
        for (id, discovered) in &lowest_first {
            let may_found = *id < cx.me && !discovered.diskless;
            if has_founder && can_defer_link(cx, id, discovered) {
                continue;
            } else if !cx.is_linked(id) {
                cx.open_link_unless_busy(discovered.endpoint, Some(*id), PROBES_MAX);
                is_opening = true;
                has_founder |= may_found && cx.now.time.since(discovered.first_seen) < FOUND_DELAY;
            } else if cx.has_reached(id) {
                has_founder |= may_found;
            } else {
                // The peer's own link stays up, so nothing else would trigger another call-back.
                cx.notify(Notice::CallBackAgain(*id));
            }
        }
        let lower = lowest_first.iter().any(|(id, discovered)| {
            let seen = discovered.first_seen;
            // A board behind a firewall can open a link, but can never be joined.
            let until = match cx.is_linked(id) && cx.has_reached(id) {
                true => seen.max(self.membership.since) + LINKED_LOWER_ID_TIMEOUT,
                false => seen + LOWER_ID_TIMEOUT,
            };
            !discovered.diskless && *id < cx.me && cx.now.time < until
        });
        if !lower && !cx.is_diskless() {
            self.found_when_due(cx, is_opening);
        }
    }

    /// Founds a ring if an existing one has had its time to appear.
    fn found_when_due(&mut self, cx: &mut Context, is_opening: bool) {
        let mut due = match cx.roster {
            _ if self.membership.yielding.is_active() => return,
            _ if self.membership.has_new_disk && !self.membership.wants_own_ring => return,
            _ if cx.data.awaits_ring && !self.membership.wants_own_ring => {
                self.membership.since + cx.settings.grace_time
            }
            Some(_) => self.membership.since + LOWER_ID_TIMEOUT,
            None => self.membership.since + FOUND_DELAY,
        };
        if is_opening {
            due = due + OPENING_TIMEOUT;
        }
        if due <= cx.now.time {
            self.found_cluster(cx);
        } else if due < cx.now.time + BOOTSTRAP_PERIOD {
            cx.rearm(due, Timer::Bootstrap);
        }
    }

    pub(in crate::board) fn found_cluster(&mut self, cx: &mut Context) {
        self.membership.wants_own_ring = false;
        let mut id = ClusterId(cx.rng.random());
        if std::mem::take(&mut self.membership.has_met_ring) || self.awaited_ring(cx).is_some() {
            // The other ring must survive a merge, even if its own id has the yielding prefix.
            id.0[..YIELDING_ID_PREFIX.len() + 4].fill(0xff);
        }
        let cluster = Cluster {
            id,
            name: cx.settings.cluster_name.clone(),
            copies: limit::COPIES_MAX as u8,
            points: cx.settings.ring_mode.points(),
            mode: cx.settings.ring_mode,
        };
        cx.roster = Some(Roster::found(cluster, cx.my_contact()).around(cx.me));
        cx.view = None;
        self.membership.founding = true;
        self.persist_roster(cx);
    }

    /// Puts this board into a ring of one whose id is above all others, after another ring has
    /// admitted it. The admitting ring must survive the merge, with its owner, its key and its
    /// removals.
    pub(in crate::board) fn yield_cluster(&mut self, cx: &mut Context) {
        // The others may be admitted too, and must not take this ring for theirs. The last four
        // bytes stay, by which `integrity/import` knows that they bring the same buckets.
        self.become_own_ring(cx, |cx, mut id| {
            let middle = cx.rng.random_range(0..u32::MAX >> 1).to_be_bytes();
            id.0[..12].copy_from_slice(&[&YIELDING_ID_PREFIX[..], &middle].concat());
            id
        });
    }

    /// Like [`Member::yield_cluster`], if the admitting ring has the id of this one. The buckets of
    /// this side are then told from that ring's by its roster. The others of this `side` are
    /// listed as having left.
    pub(in crate::board) fn part(&mut self, cx: &mut Context, side: &[Id]) {
        self.become_own_ring(cx, |cx, id| {
            let side = (cx.placement_digest().0 as u32).to_be_bytes();
            id.parted(cx.rng.random(), side)
        });
        if let Some(roster) = &mut cx.roster {
            let (generation, standing) = (1, Standing::Left);
            side.iter().for_each(|&id| {
                _ = roster.set(Entry {
                    id,
                    generation,
                    standing,
                })
            });
        }
        // The two sides may have declared each other down, which only a renewal undoes.
        self.reset_detector(cx, cx.detector.me().renewal + 1);
        self.contact_changed(cx);
    }

    fn become_own_ring(
        &mut self,
        cx: &mut Context,
        new_id: fn(&mut Context, ClusterId) -> ClusterId,
    ) {
        let is_member = cx.phase == Phase::Joined && cx.is_member(&cx.me);
        let Some(roster) = cx.roster.as_ref().filter(|_| is_member) else {
            return;
        };
        let mut state = roster.state();
        let mut changes = Changes::default();
        let label = cx.ring_label();
        let others = Vec::from_iter(roster.holders().map(|it| it.id).filter(|id| *id != cx.me));
        state.cluster.id = new_id(cx, state.cluster.id);
        state.entries.retain(|it| it.id == cx.me);
        state.contacts.retain(|it| it.id == cx.me);
        if !cx.is_alone() {
            cx.notify(Notice::RingAbandoned(others));
            for id in cx.member_ids() {
                cx.detector.remove(cx.now.time, &id);
                cx.unsynced.remove(&id);
            }
            changes.entries.clone_from(&state.entries);
        }
        cx.notify(Notice::Data(DataEvent::Accepted(state.cluster.id, label)));
        cx.roster = Some(Roster::from_state(state).around(cx.me));
        cx.view = None;
        cx.pointers = None;
        self.persist_roster(cx);
        self.roster_changed(cx, changes, false);
    }

    /// Reverts a founding whose roster could not be stored. Returns whether one was in progress.
    pub(in crate::board) fn abort_founding(&mut self, cx: &mut Context) -> bool {
        let failed = std::mem::take(&mut self.membership.founding);
        if failed {
            cx.roster = None;
            cx.view = None;
        }
        failed
    }
}

/// Returns whether a link to a board can wait while a lower id founds a ring. The founder links to
/// every board, and handshakes between all other pairs would only delay it. A board that connects
/// from another address than it announces is called back at once, to find the route to it.
fn can_defer_link(cx: &Context, id: &Id, discovered: &DiscoveredBoard) -> bool {
    let is_direct = |peer: &LinkedPeer| peer.remote.ip() == peer.contact.endpoint.ip();
    cx.now.time.since(discovered.first_seen) < LINK_DELAY && cx.linked.get(id).is_none_or(is_direct)
}
