//! Routes: the addresses at which other boards are reachable, which may differ from those that they
//! announce.
//!
//! A board announces one address. A peer without a route to that address may still reach the board
//! on a second network, or by link-local addresses on a LAN without DHCP. Once a board has accepted
//! an outgoing link, all traffic for it goes to that link's address.
//!
//! An unreachable board must not become a member. From behind a firewall it could send requests but
//! never receive any, and the others would wait for its replicas. So a board that requests to join
//! over its own outgoing link is called back first. Likewise, this board does not join through a
//! board that it knows only from an incoming link. An unreachable board stays in a ring of its own.
//! Both sides report the reason.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Context, LinkId, Links, Notice, Timer};
use crate::board::context::JoinRequest;
use roundel_base::endpoint::SocketAddr;
use roundel_base::health::{Board, Membership, Problem};
use roundel_base::id::Id;
use roundel_base::member::{ClusterId, Contact};
use roundel_base::time::Time;
use roundel_wire::peer::{Message, RingReply};

/// Time for a joining board to accept the call-back. Its join request times out slightly later.
const CALL_BACK_TIME: Duration = Duration::from_millis(1_200);
/// A failed call-back is reported for this long. A refused board retries more often than this.
const REPORT_TIME: Duration = Duration::from_secs(60);

/// A call-back in progress.
#[derive(Debug)]
struct CallBack {
    contact: Contact,
    until: Time,
    request: Option<JoinRequest>,
}

/// The routes to other boards, and the state of call-backs.
#[derive(Debug, Default)]
pub(in crate::board) struct Routes {
    /// Addresses of boards that are not reached at their announced address.
    overrides: BTreeMap<Id, SocketAddr>,
    /// Call-backs in progress.
    call_backs: BTreeMap<Id, CallBack>,
    /// Boards whose call-back failed, with their contact and the time of the failure.
    unreached: BTreeMap<Id, (Contact, Time)>,
}

impl Routes {
    /// Returns the address to use for a board that announces `announced`.
    pub(in crate::board) fn resolve(&self, id: &Id, announced: SocketAddr) -> SocketAddr {
        self.overrides.get(id).copied().unwrap_or(announced)
    }

    /// Returns whether a call-back to the board is in progress.
    pub(in crate::board) fn is_calling(&self, id: &Id) -> bool {
        self.call_backs.contains_key(id)
    }

    /// Drops the route to a board after a connection to that address has failed.
    pub(in crate::board) fn failed(&mut self, id: &Id, at: &SocketAddr) {
        if self.overrides.get(id) == Some(at) {
            self.overrides.remove(id);
        }
    }

    /// Keeps only the routes of `known` boards, and expires old failures.
    pub(in crate::board) fn retain(&mut self, now: Time, known: impl Fn(&Id) -> bool) {
        self.overrides.retain(|id, _| known(id));
        self.unreached
            .retain(|_, (_, tried)| now.since(*tried) < REPORT_TIME);
    }
}

/// Returns whether an address is usable as it is: not unspecified, and not link-local without a
/// scope.
pub(in crate::board) fn is_routable(endpoint: &SocketAddr) -> bool {
    match endpoint {
        SocketAddr::V4(v4) => !v4.ip().is_unspecified(),
        SocketAddr::V6(v6) => {
            !(v6.ip().is_unspecified() || v6.ip().is_unicast_link_local() && v6.scope_id() == 0)
        }
    }
}

impl Links {
    /// Updates the route to a board after a link has come up.
    pub(in crate::board) fn note_route(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        remote: SocketAddr,
        contact: &Contact,
    ) {
        let id = contact.id;
        if link.0 & LinkId::INCOMING != 0 {
            let is_elsewhere = remote.ip() != contact.endpoint.ip();
            if !is_elsewhere {
                // The announced address works. The other one may have ended with a restart.
                self.routes.overrides.remove(&id);
            } else if cx.is_member(&id) && !cx.has_reached(&id) {
                self.call_back(cx, &id);
            }
            return;
        }
        cx.reached.insert(id);
        self.routes.unreached.remove(&id);
        if remote == contact.endpoint {
            self.routes.overrides.remove(&id);
        } else if !self.is_up_at(&contact.endpoint) {
            self.routes.overrides.insert(id, remote);
        }
        let call_back = self.routes.call_backs.remove(&id);
        if let Some(request) = call_back.and_then(|call_back| call_back.request) {
            cx.notify(Notice::Reached { id, request });
        }
    }

    /// Opens outgoing links to a board that is known only from an incoming one: to its announced
    /// address, and to the source address of that link.
    pub(in crate::board) fn call_back(&mut self, cx: &mut Context, id: &Id) {
        let Some(contact) = cx.linked_contact(id) else {
            return;
        };
        let until = cx.now.time + CALL_BACK_TIME;
        self.routes
            .call_backs
            .entry(*id)
            .or_insert_with(|| CallBack {
                contact: contact.clone(),
                until,
                request: None,
            });
        cx.arm(until, Timer::CallBack);
        let link = cx.link_to(id);
        let link = link.and_then(|link| self.links.get(&link));
        let observed = link.map(|link| {
            let mut observed = link.remote;
            observed.set_port(contact.endpoint.port());
            observed
        });
        let announced = Some(contact.endpoint).filter(is_routable);
        let second = observed.filter(|observed| announced != Some(*observed));
        for endpoint in announced.into_iter().chain(second) {
            self.open_link(cx, endpoint, Some(*id));
        }
    }

    /// Defers a join request from a board that has not been reached yet until the call-back
    /// succeeds or times out.
    pub(in crate::board) fn defer_join(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        membership: (u32, Option<ClusterId>),
        diskless: bool,
    ) {
        let request = JoinRequest {
            call,
            membership,
            diskless,
        };
        let until = cx.now.time + CALL_BACK_TIME;
        if let Some(contact) = cx.linked_contact(&from) {
            let request = Some(request);
            let call_back = CallBack {
                contact,
                until,
                request,
            };
            self.routes.call_backs.insert(from, call_back);
        }
        self.call_back(cx, &from);
    }

    /// Expires overdue call-backs and refuses the join requests that waited for them.
    pub(in crate::board) fn on_call_back_timer(&mut self, cx: &mut Context) {
        let call_back = self.routes.call_backs.iter();
        let late: Vec<Id> = call_back
            .filter(|(_, call_back)| call_back.until <= cx.now.time)
            .map(|(id, _)| *id)
            .collect();
        for id in late {
            let Some(call_back) = self.routes.call_backs.remove(&id) else {
                continue;
            };
            let CallBack {
                contact, request, ..
            } = call_back;
            self.routes.unreached.insert(id, (contact, cx.now.time));
            cx.counters.count("boards_unreached");
            if let Some((request, refusal)) = request.zip(self.refuse_unreached(cx, &id)) {
                self.answer_request(cx, &id, request.call, refusal);
            }
        }
    }

    /// Returns the reply for a board whose call-back has failed.
    pub(in crate::board) fn refuse_unreached(&self, cx: &Context, id: &Id) -> Option<RingReply> {
        let at = self.routes.unreached.get(id)?.0.endpoint;
        Some(RingReply::Refused(format!(
            "{} cannot reach this board at {at}: allow port {} (TCP and UDP) in the firewall, and \
             make sure both boards have addresses in the same network",
            cx.settings.name,
            at.port()
        )))
    }

    pub(in crate::board) fn answer_request(
        &mut self,
        cx: &mut Context,
        to: &Id,
        call: u64,
        body: RingReply,
    ) {
        let after = cx.roster_storing;
        cx.send_after(to, &Message::RingReply { call, body }, after);
    }

    /// Returns a problem for each board that tried to join and is unreachable.
    pub(in crate::board) fn unreachable_problems(&self, cx: &Context) -> Vec<Problem> {
        let unreached = self.routes.unreached.iter();
        let recent = unreached.filter(|(id, (_, tried))| {
            cx.now.time.since(*tried) < REPORT_TIME && !cx.is_member(id)
        });
        recent
            .map(|(id, (contact, _))| {
                let board = Board::new(*id, Some(contact.name.as_str()));
                Membership::Unreached(board, contact.endpoint).into()
            })
            .collect()
    }
}
