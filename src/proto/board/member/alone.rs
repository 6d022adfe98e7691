//! What discovery heard, and what a board that belongs to nothing makes of it: it probes, waits for
//! a lower id, or founds.

use super::*;

/// A board that hears of nobody lower for this long founds.
/// How the id of a cluster begins that makes way for any other.
const YIELDING: [u8; 8] = [0xff; 8];
const FOUND_DELAY: Duration = Duration::from_millis(300);
/// A lower id that was heard of but neither founds nor answers is waited for this long.
const LOWER_PATIENCE: Duration = Duration::from_secs(3);
/// Links on their way to boards that may be in a ring are waited for this much longer.
const OPENING_PATIENCE: Duration = Duration::from_millis(700);
/// A hint not heard again for this long is forgotten.
const HINT_LIFE: Duration = Duration::from_secs(10);
/// Links opened at once to boards that were only heard of: forged hints cost no more than this.
const GREETS_MAX: usize = 32;

impl Member {
    pub(in crate::board) fn note_hint(&mut self, now: Now, id: Id, endpoint: SocketAddr) {
        let heard = &mut self.membership.heard;
        if heard.len() >= limit::HINTS_MAX && !heard.contains_key(&id) {
            let oldest = heard
                .iter()
                .min_by_key(|(_, heard)| heard.at)
                .map(|(id, _)| *id);
            oldest.and_then(|id| heard.remove(&id));
        }
        // IPv4 is the address boards tell each other; IPv6 is for where there is nothing else.
        let fresh = |heard: &&Heard| now.time.since(heard.at) < HINT_LIFE;
        let known = heard.get(&id).filter(fresh).map(|heard| heard.endpoint);
        let endpoint = match known {
            Some(known) if known.is_ipv4() && endpoint.is_ipv6() => known,
            _ => endpoint,
        };
        let first = heard.get(&id).map_or(now.time, |heard| heard.first);
        let diskless = heard.get(&id).is_some_and(|heard| heard.diskless);
        heard.insert(
            id,
            Heard {
                endpoint,
                at: now.time,
                first,
                diskless,
            },
        );
    }

    pub(in crate::board) fn follow_hint(&mut self, cx: &mut Context, id: Id) {
        match cx.phase {
            Phase::Alone => cx.rearm(cx.now.time, Timer::Consider),
            Phase::Joined if !cx.is_present(&id) => {
                let belongs = cx.roster.as_ref().is_some_and(|roster| roster.has(&id));
                let greeter = cx.pointers().successor_of(&id) == cx.me;
                let wait = match belongs || greeter {
                    true => Duration::ZERO,
                    // It may well be a member far away: whoever is next to its place knows.
                    false if cx.is_partial() => return,
                    false => cx.jitter_ms(800, 2_000),
                };
                if !cx.is_armed(Timer::Greet(id)) {
                    cx.arm(cx.now.time + wait, Timer::Greet(id));
                }
            }
            _ => {}
        }
    }

    /// Opens a link to a board that was heard of and is not in the ring yet.
    pub(in crate::board) fn greet(&mut self, cx: &mut Context, id: Id) {
        let endpoint = self.membership.hinted(&id);
        if let (Phase::Joined, false, Some(endpoint)) = (&cx.phase, cx.is_present(&id), endpoint) {
            if cx.is_linked(&id) && !cx.has_reached(&id) {
                cx.notify(Notice::CallBack(id));
            } else if cx.is_linked(&id) {
                cx.compare_rosters(&id);
            } else {
                cx.open_link_unless_busy(endpoint, Some(id), GREETS_MAX);
            }
        }
    }

    /// A hinted board could not be reached.
    pub(in crate::board) fn hint_failed(&mut self, cx: &mut Context, id: Option<&Id>) {
        if let Some(id) = id.filter(|_| cx.phase == Phase::Alone) {
            self.membership.heard.remove(id);
        }
        if cx.phase == Phase::Alone {
            cx.rearm(cx.now.time, Timer::Consider);
        }
    }

    /// A board alone looks at what it has heard: probes, waits, or founds. So many links are on
    /// their way.
    pub(in crate::board) fn consider(&mut self, cx: &mut Context, opening: usize) {
        self.look_after_join(cx);
        if cx.phase == Phase::Joined && cx.is_returning() {
            self.own_standing(cx);
        }
        if cx.phase != Phase::Alone || self.membership.founding {
            return;
        }
        if self.membership.doubt.is_deep() {
            self.consider_doubt(cx);
            return;
        }
        if cx.is_discarding {
            cx.rearm(cx.now.time + CONSIDER_PERIOD, Timer::Consider);
            return;
        }
        cx.rearm(cx.now.time + CONSIDER_PERIOD, Timer::Consider);
        let wanted = cx.roster.is_some();
        self.membership
            .heard
            .retain(|_, heard| wanted || cx.now.time.since(heard.at) < HINT_LIFE);
        if self
            .membership
            .joining
            .is_some_and(|(_, at)| cx.now.time.since(at) < JOIN_PATIENCE)
        {
            return;
        }
        self.membership.joining = None;
        if self.asks_again(cx) {
            return;
        }
        if let Some(address) = self.membership.join_address {
            if !cx.is_linked_at(&address) {
                cx.open_link(address, None);
            }
            return;
        }
        let lowest_first: Vec<(Id, Heard)> = self
            .membership
            .heard
            .iter()
            .map(|(id, heard)| (*id, heard.clone()))
            .collect();
        let mut is_opening = opening > 0;
        for (id, heard) in &lowest_first {
            if !cx.is_linked(id) {
                cx.open_link_unless_busy(heard.endpoint, Some(*id), PROBES_MAX);
                is_opening = true;
            } else if !cx.has_reached(id) {
                // Its own link stays up, so that nothing but this asks it again.
                cx.notify(Notice::CallBackAgain(*id));
            }
        }
        let patient = |heard: &Heard| cx.now.time.since(heard.first) < LOWER_PATIENCE;
        let lower = lowest_first
            .iter()
            .any(|(id, h)| !h.diskless && *id < cx.me && (patient(h) || cx.is_linked(id)));
        let waited = cx.now.time.since(self.membership.since);
        let delay = if wanted { LOWER_PATIENCE } else { FOUND_DELAY };
        if !lower
            && !cx.is_diskless()
            && waited >= delay
            && (!is_opening || waited >= delay + OPENING_PATIENCE)
        {
            self.found_cluster(cx);
        }
    }

    pub(in crate::board) fn found_cluster(&mut self, cx: &mut Context) {
        let cluster = Cluster {
            id: ClusterId(cx.rng.random()),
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

    /// A ring has let this board in, and both have a cluster of their own: of two that meet the one
    /// of the lower id stays. That is to be the one that lets in, with its owner, its key and what
    /// it has removed; so this board, alone in its own, gives that an id above all others.
    pub(in crate::board) fn yield_cluster(&mut self, cx: &mut Context) {
        let is_alone = cx.phase == Phase::Joined && cx.member_ids() == [cx.me];
        let Some(roster) = cx.roster.as_ref().filter(|_| is_alone) else {
            return;
        };
        let mut state = roster.state();
        state.cluster.id.0[..YIELDING.len()].copy_from_slice(&YIELDING);
        cx.roster = Some(Roster::from_state(state).around(cx.me));
        cx.view = None;
        cx.pointers = None;
        self.persist_roster(cx);
    }

    /// The founder's roster could not be stored: it belongs to nothing as before.
    pub(in crate::board) fn founding_failed(&mut self, cx: &mut Context) -> bool {
        let failed = std::mem::take(&mut self.membership.founding);
        if failed {
            cx.roster = None;
            cx.view = None;
        }
        failed
    }
}
