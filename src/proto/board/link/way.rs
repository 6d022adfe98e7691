//! Ways: where other boards are reached, which is not always where they say that they are.
//!
//! A board announces one address. Another may have no route there and speak with it all the same:
//! by its second network, or by the link-local addresses of a LAN where nobody hands out others.
//! Whoever took a link of this board's is reached where that link leads, with everything that goes
//! to it.
//!
//! Nobody becomes a member who cannot be reached: from behind a firewall a board could ask for
//! everything and would answer nothing, and the others would wait for its copies. So a board that
//! asks to be admitted over a link of its own making is called back first, and neither does this
//! board ask one that it knows from such a link only. Who cannot be reached stays outside, in a
//! ring of its own; the others say why, and so does it if it asked.

use std::time::Duration;

use super::{Context, LinkId, Links, Notice, Timer};
use crate::board::context::Request;
use roundel_base::call::Trouble;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::member::{ClusterId, Contact};
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_wire::peer::{Message, RingReply};

/// A board that asked to be admitted takes the link back within this: it waits a little longer for
/// its answer.
const CALL_BACK_TIME: Duration = Duration::from_millis(1_200);
/// What was tried in vain is told for so long: who is kept out asks again sooner.
const TOLD_TIME: Duration = Duration::from_secs(60);

/// A board that is called back.
#[derive(Debug)]
struct Called {
    contact: Contact,
    until: Time,
    request: Option<Request>,
}

/// Where others are reached.
#[derive(Debug, Default)]
pub(in crate::board) struct Ways {
    /// Those that are not reached where they say.
    others: Table<Id, SocketAddr>,
    /// Boards that are called back.
    called: Table<Id, Called>,
    /// Boards that were called back in vain: where, and when that was.
    unreached: Table<Id, (Contact, Time)>,
}

impl Ways {
    /// Where to send what is for a board that says that it is `there`.
    pub(in crate::board) fn to(&self, id: &Id, there: SocketAddr) -> SocketAddr {
        self.others.get(id).copied().unwrap_or(there)
    }

    /// A link to the board is on its way, to see whether it can be reached.
    pub(in crate::board) fn is_calling(&self, id: &Id) -> bool {
        self.called.contains_key(id)
    }

    /// No link could be opened to that address.
    pub(in crate::board) fn failed(&mut self, id: &Id, at: &SocketAddr) {
        if self.others.get(id) == Some(at) {
            self.others.remove(id);
        }
    }

    /// Keeps those of `known` boards only.
    pub(in crate::board) fn retain(&mut self, now: Time, known: impl Fn(&Id) -> bool) {
        self.others.retain(|id, _| known(id));
        self.unreached
            .retain(|_, (_, tried)| now.since(*tried) < TOLD_TIME);
    }
}

/// An address that means the same to everybody who has a route.
pub(in crate::board) fn is_of_use(endpoint: &SocketAddr) -> bool {
    match endpoint {
        SocketAddr::V4(v4) => !v4.ip().is_unspecified(),
        SocketAddr::V6(v6) => {
            !(v6.ip().is_unspecified() || v6.ip().is_unicast_link_local() && v6.scope_id() == 0)
        }
    }
}

impl Links {
    /// A link is up: whether this board made it, and where it leads.
    pub(in crate::board) fn note_way(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        remote: SocketAddr,
        who: &Contact,
    ) {
        let id = who.id;
        if link.0 & LinkId::INCOMING != 0 {
            let is_elsewhere = remote.ip() != who.endpoint.ip();
            if is_elsewhere && cx.is_member(&id) && !cx.has_reached(&id) {
                self.call_back(cx, &id);
            }
            return;
        }
        cx.reached.insert(id);
        self.ways.unreached.remove(&id);
        if remote == who.endpoint {
            self.ways.others.remove(&id);
        } else if !self.is_up_at(&who.endpoint) {
            self.ways.others.insert(id, remote);
        }
        let called = self.ways.called.remove(&id);
        if let Some(request) = called.and_then(|called| called.request) {
            cx.notify(Notice::Reached { id, request });
        }
    }

    /// Opens a link to a board that is known by one of its own: to where it says that it is, and to
    /// where that link comes from.
    pub(in crate::board) fn call_back(&mut self, cx: &mut Context, id: &Id) {
        let Some(contact) = cx.introduced(id) else {
            return;
        };
        let until = cx.now.time + CALL_BACK_TIME;
        self.ways.called.entry(*id).or_insert_with(|| Called {
            contact: contact.clone(),
            until,
            request: None,
        });
        cx.arm(until, Timer::CallBack);
        let link = cx.link_to(id);
        let link = link.and_then(|link| self.links.get(&link));
        let seen = link.map(|link| {
            let mut seen = link.remote;
            seen.set_port(contact.endpoint.port());
            seen
        });
        let says = Some(contact.endpoint).filter(is_of_use);
        let second = seen.filter(|seen| says != Some(*seen));
        for endpoint in says.into_iter().chain(second) {
            self.open_link(cx, endpoint, Some(*id));
        }
    }

    /// A board asks to be admitted and has not been reached yet: it is called back, and answered
    /// once that has come to something.
    pub(in crate::board) fn wait_for_way(
        &mut self,
        cx: &mut Context,
        from: Id,
        call: u64,
        membership: (u32, Option<ClusterId>),
        diskless: bool,
    ) {
        let request = Request {
            call,
            membership,
            diskless,
        };
        let until = cx.now.time + CALL_BACK_TIME;
        if let Some(contact) = cx.introduced(&from) {
            let request = Some(request);
            let called = Called {
                contact,
                until,
                request,
            };
            self.ways.called.insert(from, called);
        }
        self.call_back(cx, &from);
    }

    /// Those that were not reached in time are told so, if they asked.
    pub(in crate::board) fn call_back_due(&mut self, cx: &mut Context) {
        let called = self.ways.called.iter();
        let late: Vec<Id> = called
            .filter(|(_, called)| called.until <= cx.now.time)
            .map(|(id, _)| *id)
            .collect();
        for id in late {
            let Some(called) = self.ways.called.remove(&id) else {
                continue;
            };
            let Called {
                contact, request, ..
            } = called;
            let at = contact.endpoint;
            self.ways.unreached.insert(id, (contact, cx.now.time));
            cx.counters.count("boards_unreached");
            let Some(request) = request else { continue };
            let reason = format!(
                "{} cannot reach this board at {at}: let port {} (TCP and UDP) through its \
                 firewall, and give both addresses of one network",
                cx.settings.name,
                at.port()
            );
            self.answer_request(cx, &id, request.call, RingReply::Refused(reason));
        }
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

    /// Boards that would come in and cannot be reached, in words.
    pub(in crate::board) fn unreached_troubles(&self, cx: &Context) -> Vec<Trouble> {
        let unreached = self.ways.unreached.iter();
        let recent = unreached
            .filter(|(id, (_, tried))| cx.now.time.since(*tried) < TOLD_TIME && !cx.is_member(id));
        recent
            .map(|(id, (contact, _))| Trouble::Unreached {
                name: contact.name.clone(),
                id: *id,
                endpoint: contact.endpoint,
            })
            .collect()
    }
}
