//! A board whose own cable is pulled sees all others go offline. It must not tell the owner to
//! unplug one of those.
//!
//! This module decides whether a board has lost its peers or its own connection, by probing the
//! router while no peer is online.
//!
//! Some routers never answer. So a silent router counts only if it answered a short while before,
//! and only for ten minutes: the owner must still learn of a dead peer behind a new firewall rule.
//! One board of two probes it anyway (`pair/watch.rs`). In a larger ring, a request for the status
//! does so now and then, which costs a board without notifications nothing.

use std::collections::VecDeque;
use std::time::Duration;

use super::context::{Context, Phase, Timer};
use roundel_base::activity::Uplink;
use roundel_base::pair::{RouterQuery, RouterReply};
use roundel_base::time::Time;

/// The interval of the probes while no peer is online.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Their interval otherwise.
const TEST_INTERVAL: Duration = Duration::from_secs(600);
/// A router that has not answered for this long is not expected to.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(900);
/// Nor is one that had been silent for this long while the peers were still online.
const SILENCE_TIME_MAX: Duration = Duration::from_secs(20);
/// After this time without a peer, a silent router no longer shows that the board is cut off.
const CUT_OFF_TIME_MAX: Duration = Duration::from_secs(600);
/// A board whose connection is back has found its peers after this time.
const RECONNECT_TIME: Duration = Duration::from_secs(15);
/// The peers count as offline up to this long after the connection has failed.
const DETECTION_TIME: Duration = Duration::from_secs(6);
/// Dropouts are counted for this long, and up to this number.
const DROPS_AGE_MAX: Duration = Duration::from_secs(3_600);
const DROPS_MAX: usize = 8;

/// A time in which the ring has other members, and none is online.
#[derive(Clone, Copy, Debug)]
struct Solitude {
    since: Time,
    /// The router was expected to answer when it began.
    has_router: bool,
}

/// The router's answers, and the times without a peer.
#[derive(Debug, Default)]
pub(super) struct UplinkWatch {
    probed: Option<Time>,
    /// The last query was a probe, and not only a look at the routing table.
    is_probing: bool,
    answered: Option<Time>,
    missed: Option<Time>,
    /// The first miss after the last answer.
    silent_since: Option<Time>,
    solitude: Option<Solitude>,
    cut_off_until: Time,
    /// The end of each dropout, and whether it was this board's own.
    drops: VecDeque<(Time, bool)>,
    /// The query that the driver has yet to take.
    pub(super) query: Option<RouterQuery>,
}

impl UplinkWatch {
    /// Records a query that the driver has taken, whichever part has made it.
    pub(super) fn note_query(&mut self, now: Time, query: RouterQuery) {
        self.is_probing = query.is_probe;
        self.probed = query.is_probe.then_some(now).or(self.probed);
    }

    pub(super) fn on_reply(&mut self, now: Time, reply: RouterReply) {
        let is_doubtful = match (reply.has_answered, self.solitude) {
            (false, _) if !self.is_probing => return,
            (false, solitude) => {
                solitude.is_some_and(|it| it.has_router && now.since(it.since) < CUT_OFF_TIME_MAX)
            }
            // The cable may have been out for longer, or since the start.
            (true, solitude) => solitude.is_some() && self.silent_since.is_some(),
        };
        if is_doubtful {
            self.cut_off_until = now + RECONNECT_TIME;
        }
        match reply.has_answered {
            true => (self.answered, self.silent_since) = (Some(now), None),
            false => {
                (self.missed, self.silent_since) = (Some(now), self.silent_since.or(Some(now)))
            }
        }
    }

    /// Notices that the last peer has gone or the first is back, and probes meanwhile.
    pub(super) fn advance(&mut self, cx: &mut Context) {
        let now = cx.now.time;
        let is_alone = cx.phase == Phase::Joined
            && cx.online_peers().is_empty()
            && !cx.offline_members().is_empty();
        match (self.solitude, is_alone) {
            (None, true) => {
                let has_router = self
                    .answered
                    .is_some_and(|at| now.since(at) < ANSWER_AGE_MAX)
                    && self
                        .silent_since
                        .is_none_or(|at| now.since(at) < SILENCE_TIME_MAX);
                self.solitude = Some(Solitude {
                    since: now,
                    has_router,
                });
                if has_router {
                    self.cut_off_until = now + RECONNECT_TIME;
                }
            }
            (Some(solitude), false) => self.end_solitude(now, solitude),
            _ => {}
        }
        if self.solitude.is_some_and(|it| it.has_router) && !cx.is_armed(Timer::Uplink) {
            self.probe_if_due(cx, PROBE_INTERVAL);
            cx.arm(now + PROBE_INTERVAL, Timer::Uplink);
        }
    }

    /// Probes the router if that is due, because a report is being made.
    pub(super) fn test(&mut self, cx: &mut Context) {
        self.advance(cx);
        let is_urgent = self.solitude.is_some()
            || self
                .silent_since
                .is_some_and(|at| cx.now.time.since(at) < SILENCE_TIME_MAX);
        let interval = if is_urgent {
            PROBE_INTERVAL
        } else {
            TEST_INTERVAL
        };
        self.probe_if_due(cx, interval);
    }

    pub(super) fn status(&self, now: Time) -> Uplink {
        let recent = self
            .drops
            .iter()
            .filter(|it| now.since(it.0) < DROPS_AGE_MAX);
        Uplink {
            is_isolated: self.solitude.is_some() && self.silent_since.is_some(),
            has_had_router: self.answered.is_some(),
            is_cut_off: now < self.cut_off_until,
            own_drop_count: recent.clone().filter(|it| it.1).count(),
            peer_drop_count: recent.filter(|it| !it.1).count(),
        }
    }

    fn end_solitude(&mut self, now: Time, solitude: Solitude) {
        // A peer has answered, so the earlier misses say nothing about the router.
        (self.solitude, self.silent_since, self.probed) = (None, None, None);
        if solitude.has_router {
            let is_own = self
                .missed
                .is_some_and(|at| at + DETECTION_TIME >= solitude.since);
            self.drops.push_back((now, is_own));
            self.drops
                .drain(..self.drops.len().saturating_sub(DROPS_MAX));
        }
    }

    fn probe_if_due(&mut self, cx: &Context, interval: Duration) {
        if self
            .probed
            .is_none_or(|at| cx.now.time.since(at) >= interval)
        {
            let mut peers = cx.storage_members().filter(|id| *id != cx.me);
            let peer = peers.find_map(|id| Some(cx.roster_contact(&id)?.endpoint.ip()));
            self.query = peer.map(|peer| RouterQuery {
                peer,
                is_probe: true,
            });
        }
    }
}
