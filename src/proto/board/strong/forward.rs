//! Forwarding of client requests from a follower to the leader.
//!
//! The follower remembers each request, to route the reply back and to resend the request to the
//! next leader. Forwarding is also the failure detector: there are no heartbeats, so a follower
//! campaigns when the leader does not acknowledge a request in time.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::time::Time;
use roundel_wire::peer::strong::{Body, ClientRequest};

use super::request::{PendingRequest, RequestId};
use crate::board::context::Context;

/// The leader acknowledges or answers a request within this time, or an election starts.
const ACK_TIMEOUT: Duration = Duration::from_millis(400);
/// Range of the random delay between two campaigns, which breaks ties between candidates.
const CAMPAIGN_BACKOFF_MS: (u64, u64) = (150, 450);
/// A request is forgotten after this time, which exceeds the timeout of any client.
const REQUEST_AGE_MAX: Duration = Duration::from_secs(70);
/// Requests that are remembered. One more evicts the one with the lowest id.
const REQUESTS_MAX: usize = 8_192;
/// A request with this many hops is in a loop, and is dropped.
const HOPS_MAX: u8 = 3;

/// The next step for a request that was given to [`Forwarder::forward`].
#[derive(Debug)]
pub(super) enum Output {
    Send {
        to: Id,
        body: Body,
    },
    /// No leader is online.
    Campaign,
}

#[derive(Debug)]
struct ForwardedRequest {
    pending: PendingRequest,
    /// The leader that it was sent to, or `None` while it waits for an election.
    to: Option<Id>,
    is_acked: bool,
    /// The start of [`ACK_TIMEOUT`].
    sent_at: Time,
    received_at: Time,
}

impl ForwardedRequest {
    fn due(&self, backoff_until: Time) -> Time {
        match (self.to, self.is_acked) {
            (_, true) => self.received_at + REQUEST_AGE_MAX,
            (Some(_), _) => self.sent_at + ACK_TIMEOUT,
            (None, _) => backoff_until,
        }
    }
}

/// The requests that this board has forwarded, and the backoff of its campaigns.
#[derive(Debug, Default)]
pub(super) struct Forwarder {
    requests: BTreeMap<RequestId, ForwardedRequest>,
    /// No request is due before this time. It is not advanced when a request is acknowledged or
    /// answered, because that would take a scan after every input.
    earliest: Time,
    /// The leader at the last call of [`Forwarder::set_leader`].
    leader: Option<Id>,
    /// This board does not campaign before this time.
    backoff_until: Time,
    /// Another board has asked this one to campaign, and it has not yet done so.
    is_nominated: bool,
    /// Leadership was handed over once in this election, by this board or to it.
    has_transferred: bool,
}

impl Forwarder {
    /// Forwards a request to `leader`, or keeps it until one is elected.
    pub(super) fn forward(
        &mut self,
        cx: &Context,
        leader: Option<Id>,
        pending: PendingRequest,
    ) -> Option<Output> {
        let id = pending.id();
        let known = self.requests.get(&id);
        if known.is_some_and(|known| known.pending.has_fewer_hops_than(&pending)) {
            // Without an acknowledgement the sender would campaign against the leader.
            let (to, body) = (pending.from, id.ack());
            return Some(Output::Send { to, body });
        }
        let to = leader.filter(|id| *id != cx.me && cx.is_online(id));
        let output = match to {
            None => Output::Campaign,
            // A leader that forwarded the request itself still has it, and the client retries one
            // that is in a loop. Campaigning here would never end, because each of two boards
            // would hold a request that came from the other.
            Some(to) if to == pending.from || pending.request.hops >= HOPS_MAX => return None,
            Some(to) => {
                let request = ClientRequest {
                    hops: pending.request.hops + 1,
                    ..pending.request.clone()
                };
                let body = Body::Ask(Box::new(request));
                Output::Send { to, body }
            }
        };
        if self.requests.len() >= REQUESTS_MAX {
            self.requests.pop_first();
        }
        let forwarded = ForwardedRequest {
            pending,
            to,
            is_acked: false,
            sent_at: cx.now.time,
            received_at: cx.now.time,
        };
        let due = forwarded.due(self.backoff_until);
        if self.requests.is_empty() || due < self.earliest {
            self.earliest = due;
        }
        self.requests.insert(id, forwarded);
        Some(output)
    }

    /// Records the leader's acknowledgement. Returns the previous hop of a known request.
    pub(super) fn handle_ack(&mut self, id: RequestId) -> Option<Id> {
        let forwarded = self.requests.get_mut(&id)?;
        forwarded.is_acked = true;
        Some(forwarded.pending.from)
    }

    /// Forgets an answered request. Returns the previous hop of a known request.
    pub(super) fn handle_reply(&mut self, id: RequestId) -> Option<Id> {
        self.requests.remove(&id).map(|it| it.pending.from)
    }

    /// Returns `None` if the leader is unchanged, and otherwise the requests to route again.
    pub(super) fn set_leader(&mut self, leader: Option<Id>) -> Option<Vec<PendingRequest>> {
        if std::mem::replace(&mut self.leader, leader) == leader {
            return None;
        }
        let requests = match leader {
            Some(_) => std::mem::take(&mut self.requests),
            None => BTreeMap::new(),
        };
        Some(requests.into_values().map(|it| it.pending).collect())
    }

    /// Returns whether to campaign, because requests were forwarded to the offline board.
    pub(super) fn handle_offline(&mut self, board: &Id) -> bool {
        let mut needs_leader = false;
        for request in self
            .requests
            .values_mut()
            .filter(|it| it.to == Some(*board))
        {
            (request.to, request.is_acked, needs_leader) = (None, false, true);
        }
        self.find_earliest();
        needs_leader
    }

    /// Returns whether to campaign, because a request has no leader or no acknowledgement.
    pub(super) fn handle_timeout(&mut self, now: Time) -> bool {
        self.requests
            .retain(|_, it| now.since(it.received_at) < REQUEST_AGE_MAX);
        let mut needs_leader = false;
        for request in self.requests.values_mut().filter(|it| !it.is_acked) {
            if request.to.is_none() || now.since(request.sent_at) >= ACK_TIMEOUT {
                (request.to, request.sent_at, needs_leader) = (None, now, true);
            }
        }
        self.find_earliest();
        needs_leader
    }

    pub(super) fn due(&self) -> Option<Time> {
        (!self.requests.is_empty()).then_some(self.earliest)
    }

    /// Returns whether this board may campaign now. If so, the next backoff starts.
    pub(super) fn try_campaign(&mut self, cx: &mut Context) -> bool {
        if cx.now.time < self.backoff_until {
            return false;
        }
        self.back_off(cx);
        self.has_transferred = std::mem::take(&mut self.is_nominated);
        true
    }

    /// Delays this board's next campaign, so that another board can win first.
    pub(super) fn back_off(&mut self, cx: &mut Context) {
        let delay = cx.jitter_ms(CAMPAIGN_BACKOFF_MS.0, CAMPAIGN_BACKOFF_MS.1);
        self.backoff_until = cx.now.time + delay;
        self.find_earliest();
    }

    /// Ends the backoff, because another board has asked this one to campaign.
    pub(super) fn accept_leadership_transfer(&mut self, now: Time) {
        self.backoff_until = now;
        self.is_nominated = true;
        self.find_earliest();
    }

    /// Returns whether to ask a board with a better log to campaign in place of this one.
    ///
    /// A candidate that is too far behind to win would otherwise depose the leader again and again
    /// while clients send only to it. It asks once per election: two boards that both remember a
    /// third board's log would ask each other forever.
    pub(super) fn try_transfer_leadership(&mut self) -> bool {
        !std::mem::replace(&mut self.has_transferred, true)
    }

    pub(super) fn check_invariants(&self) {
        assert!(
            self.requests.len() <= REQUESTS_MAX,
            "forwarded requests are bounded"
        );
    }

    fn find_earliest(&mut self) {
        let times = self.requests.values().map(|it| it.due(self.backoff_until));
        self.earliest = times.min().unwrap_or_default();
    }
}
