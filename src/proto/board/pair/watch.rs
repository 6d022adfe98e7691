//! Silence looks the same from both sides. If a cable is pulled, for example, each board sees its
//! peer vanish, and only one may go on.
//!
//! This module tells a dead peer from a pulled cable, by asking the router while the peer is
//! silent.
//!
//! Two boards that both reach their router are assumed to reach each other. So the one that is cut
//! off gives up its right to the mandate after seconds, long before the other takes it.

use std::time::Duration;

use crate::board::context::Context;
use roundel_base::endpoint::IpAddr;
use roundel_base::id::Id;
use roundel_base::pair::{RouterQuery, RouterReply};
use roundel_base::time::Time;

/// The silence after which the router is probed, and the interval of the probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A board that has heard neither peer nor router for this long has missed three probes.
const CUT_OFF_TIME: Duration = Duration::from_secs(4);
/// The silence after which the peer counts as dead.
const DEAD_TIME: Duration = Duration::from_secs(15);
/// The interval at which the routing table is read, which sends nothing.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
/// While the peer answers, the router is probed at this interval, so that the owner can be warned.
const TEST_INTERVAL: Duration = Duration::from_secs(60);
/// The same after a probe without an answer.
const RETEST_INTERVAL: Duration = Duration::from_secs(10);

/// The meaning of the peer's silence so far.
pub(super) enum Verdict {
    Open,
    CutOff,
    Dead,
}

/// The last signs of life of the peer and the router.
#[derive(Debug, Default)]
pub(in crate::board) struct Watch {
    peer_heard: Time,
    router_heard: Time,
    pub(super) gateway: Option<IpAddr>,
    /// The gateway that the peer has last reported.
    peer_gateway: Option<IpAddr>,
    asked: Option<Time>,
    probed: Option<Time>,
    /// The probes in a row that the router has not answered.
    pub(super) misses: u64,
    /// The query that the driver has yet to take.
    pub(in crate::board) query: Option<RouterQuery>,
}

impl Watch {
    pub(super) fn new(peer_heard: Time) -> Self {
        Watch {
            peer_heard,
            ..Watch::default()
        }
    }

    /// Asks again at once, because the network may be back.
    pub(super) fn ask_again(&mut self) {
        if !self.can_judge() {
            (self.asked, self.probed, self.misses) = (None, None, self.misses.min(1));
        }
    }

    pub(super) fn hear_peer(&mut self, now: Time) {
        self.peer_heard = now;
    }

    pub(in crate::board) fn on_reply(&mut self, now: Time, reply: RouterReply) {
        self.gateway = reply.gateway;
        self.misses = match reply.has_answered || !self.has_router() {
            true => 0,
            false => self.misses + u64::from(self.probed.is_some() && self.probed == self.asked),
        };
        if reply.has_answered && self.has_router() {
            self.router_heard = now;
        }
    }

    /// Returns whether both boards have the same router.
    pub(super) fn has_router(&self) -> bool {
        self.gateway.is_some() && self.gateway == self.peer_gateway
    }

    /// Returns whether the router would show that a silent peer is dead.
    pub(super) fn can_judge(&self) -> bool {
        self.has_router() && self.misses == 0
    }

    /// Returns whether the router has answered while the peer was silent.
    pub(super) fn has_own_link(&self) -> bool {
        self.router_heard.since(self.peer_heard) >= PROBE_INTERVAL
    }

    pub(super) fn is_silent(&self, now: Time) -> bool {
        now.since(self.peer_heard) >= PROBE_INTERVAL
    }

    /// Asks about the router if that is due. `reported` is the gateway in the peer's status.
    pub(super) fn advance(
        &mut self,
        cx: &Context,
        peer: Id,
        reported: Option<Option<IpAddr>>,
        is_paired: bool,
    ) -> Verdict {
        let now = cx.now.time;
        self.peer_gateway = reported.unwrap_or(self.peer_gateway);
        let pause = if self.misses == 0 {
            TEST_INTERVAL
        } else {
            RETEST_INTERVAL
        };
        let is_test_due = self.probed.is_none_or(|at| now.since(at) >= pause);
        let is_probe =
            is_paired && (self.is_silent(now) || is_test_due) && self.peer_gateway.is_some();
        let is_urgent = is_probe || (reported.is_some() && self.gateway != self.peer_gateway);
        let interval = if is_urgent {
            PROBE_INTERVAL
        } else {
            LOOKUP_INTERVAL
        };
        if self.asked.is_none_or(|at| now.since(at) >= interval) {
            let address = cx.roster_contact(&peer).map(|it| it.endpoint.ip());
            self.query = address.map(|peer| RouterQuery { peer, is_probe });
            self.asked = Some(now);
            self.probed = self.asked.filter(|_| is_probe).or(self.probed);
        }
        let is_unreachable = !cx.is_online(&peer) && !cx.is_linked(&peer);
        if now.since(self.peer_heard.max(self.router_heard)) >= CUT_OFF_TIME {
            Verdict::CutOff
        } else if now.since(self.peer_heard) >= DEAD_TIME && is_unreachable {
            Verdict::Dead
        } else {
            Verdict::Open
        }
    }
}
