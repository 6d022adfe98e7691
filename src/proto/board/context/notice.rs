//! What a part tells the others: queued here, and handed on by the board once the part has
//! returned, so that nothing a part does can come back to it while it is at work.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::{CallPurpose, Context};
use crate::board::outbox::{LinkId, Route, Transmit};
use roundel_base::call::{Call, CallId, PageRequest};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::member::{ClusterId, Contact};
use roundel_base::store::StoreId;
use roundel_base::strong::request::Tenure;
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::{EncodeError, Message, Refusal, RingCall};

/// A request to be admitted that waits for a way to its sender.
#[derive(Debug)]
pub(in crate::board) struct Request {
    pub(in crate::board) call: u64,
    pub(in crate::board) membership: (u32, Option<ClusterId>),
    pub(in crate::board) diskless: bool,
}

/// A page of strong keys.
#[derive(Debug)]
pub(in crate::board) struct StrongPage {
    pub(in crate::board) items: Vec<Item>,
    /// Names among them that are ordinary keys.
    pub(in crate::board) ordinary: Vec<Key>,
    /// Those that go with a lease.
    pub(in crate::board) leased: BTreeMap<Key, Tenure>,
    /// There are more after this one.
    pub(in crate::board) next: Option<Key>,
}

/// Something that another part is to know or to do.
#[derive(Debug)]
pub(in crate::board) enum Notice {
    /// A frame for a board to which no link is up.
    Frame {
        to: Id,
        bytes: Bytes,
        after: Option<StoreId>,
    },
    /// A request for this board could not be encoded; `reply` stands for its error reply.
    Unsent { to: Id, reply: Box<Message> },
    /// A call to another board.
    Call {
        to: Id,
        body: RingCall,
        purpose: CallPurpose,
    },
    /// Open a link to an address, unless so many are on their way.
    Open {
        remote: SocketAddr,
        wanted: Option<Id>,
        opening_max: usize,
    },
    /// Open a link to a board that is known by one of its own.
    CallBack(Id),
    /// The same, unless it is being called.
    CallBackAgain(Id),
    /// The board cannot be reached.
    Unreachable(Id),
    /// No link to this address could be had, at which nobody was expected.
    NobodyAt(SocketAddr),
    /// A link is gone.
    LinkGone(LinkId),
    /// The board that asked to be admitted has taken a link of this one's making.
    Reached { id: Id, request: Request },
    /// Close every link.
    DropLinks,
    /// Close the links to this board.
    DropLinksTo(Id),
    /// The board holds a write of this stamp on its medium, by its own word.
    Acknowledged { by: Id, stamp: Stamp },
    /// Two versions of a key met.
    VersionsMet {
        key: Key,
        one: Version,
        other: Version,
    },
    /// A copy missed a write that nobody keeps a hint of.
    CopyLags { copy: Id, key: Key },
    /// Items may lie where they do not belong.
    HandoverWanted,
    /// The same, and nothing that was waited for is any longer.
    HandoverHurried,
    /// A hand-over under way comes to nothing.
    HandoverAbandoned,
    /// The board is to be compared with.
    Lagging(Id),
    /// A board that holds copies went down: what the others hold is to be compared.
    CopiesInDoubt,
    /// The board is down, and hints count in its place.
    CopyGone(Id),
    /// Drop all that is held here.
    Discard,
    /// Look up who coordinates this operation.
    LookUp { operation: u64, key: Key },
    /// The others refuse what is here under the key: it is stamped too far ahead.
    StampAhead(Key),
    /// Nobody that this board knows is to hold these items.
    Strays(Vec<(Key, Version)>),
    /// These boards have all that they should hold of this one.
    UpToDate(BTreeSet<Id>),
    /// Entries of the roster changed.
    EntriesChanged,
    /// Mode `partial`: the roster changed.
    NeighbourhoodChanged,
    /// This board came into a ring that may have an owner.
    OwnerJoined,
    /// Tell this member the owner's credential.
    TellOwner(Id),
    /// The board is told of by another, or said so itself.
    Learnt(Box<Contact>),
    /// The board is there.
    HeardOf(Id),
    /// This board has founded a ring.
    RingFounded,
    /// It is back in its ring.
    RingResumed,
    /// It was admitted by the sponsor; `anew`: it comes from another ring.
    RingEntered { sponsor: Id, anew: bool },
    /// It leaves the ring's pointers.
    RingLeft { orderly: bool },
    /// A call to join ends well.
    JoinEnds(CallId),
    /// The board is about to leave in order.
    LeaveBegins,
    /// It leaves and holds nothing.
    LeavesWithNothing,
    /// It stays after all.
    LeaveReverts,
    /// It has left, and this call asked for it.
    LeaveEnds(CallId),
    /// What others lack is known: the board may leave.
    ReadyToLeave,
    /// All that this board held is on its other copies.
    HandedOver,
    /// Scan the ring, for this board itself.
    Scan { call: CallId, page: PageRequest },
    /// The strong keys of a scan's page; none: nobody could say.
    StrongPage { scan: u64, page: Option<StrongPage> },
    /// A timer of this version has fired for the last time.
    TimerOver { name: String, version: Version },
    /// This board, as the leader, has removed strong keys whose leases ran out.
    KeysExpired { keys: Vec<Key>, version: Version },
    /// A call on a key that is an ordinary one in this ring.
    Ordinary { id: CallId, call: Box<Call> },
}

impl Context {
    /// Tells the other parts.
    pub(in crate::board) fn notify(&mut self, notice: Notice) {
        self.notices.push_back(notice);
    }

    /// Sends to a board.
    pub(in crate::board) fn send(&mut self, to: &Id, message: &Message) {
        self.send_after(to, message, None);
    }

    /// Sends once the store has returned.
    pub(in crate::board) fn send_after(
        &mut self,
        to: &Id,
        message: &Message,
        after: Option<StoreId>,
    ) {
        let bytes = match message.try_encode() {
            Ok(bytes) => bytes,
            Err(error) => match self.refuse_unsent(to, message, error) {
                Some(bytes) => bytes,
                None => return,
            },
        };
        match self.linked.get_mut(to) {
            Some(linked) => {
                linked.used = self.now.time;
                self.out.transmits.push_back(Transmit {
                    to: Route::Link(linked.link),
                    bytes,
                    after,
                });
            }
            None => self.notify(Notice::Frame {
                to: *to,
                bytes,
                after,
            }),
        }
    }

    /// Reports a message that cannot be encoded to the side that waits for it. Returns the frame to
    /// send in its place, if that side is the receiver.
    #[cold]
    fn refuse_unsent(&mut self, to: &Id, message: &Message, error: EncodeError) -> Option<Bytes> {
        tracing::debug!(peer = %to.short(), %error, "message not sent");
        self.counters.count("messages_too_large");
        match message.refusal(error)? {
            Refusal::Remote(reply) => Some(reply.encode()),
            Refusal::Local(reply) => {
                let reply = Box::new(reply);
                self.notify(Notice::Unsent { to: *to, reply });
                None
            }
        }
    }

    /// Compares rosters with a board.
    pub(in crate::board) fn compare_rosters(&mut self, with: &Id) {
        let digest = self.knowledge();
        self.call(with, RingCall::Digest(digest), CallPurpose::Exchange);
    }

    /// Sends the whole roster to a board and takes its answer.
    pub(in crate::board) fn push_roster(&mut self, to: &Id, purpose: CallPurpose) {
        if let Some(roster) = &self.roster {
            let body = RingCall::Roster {
                state: roster.state(),
                digest: roster.knowledge(),
            };
            self.call(to, body, purpose);
        }
    }

    /// Opens a link to an address, unless one is on its way.
    pub(in crate::board) fn open_link(&mut self, remote: SocketAddr, wanted: Option<Id>) {
        self.open_link_unless_busy(remote, wanted, usize::MAX);
    }

    /// The same, if fewer links than that are on their way.
    pub(in crate::board) fn open_link_unless_busy(
        &mut self,
        remote: SocketAddr,
        wanted: Option<Id>,
        opening_max: usize,
    ) {
        self.notify(Notice::Open {
            remote,
            wanted,
            opening_max,
        });
    }

    /// Drops all that is held here; `is_discarding` says until when.
    pub(in crate::board) fn discard(&mut self) {
        self.is_discarding = true;
        self.notify(Notice::Discard);
    }

    /// Remembers where a board is.
    pub(in crate::board) fn learn(&mut self, contact: Contact) {
        self.notify(Notice::Learnt(Box::new(contact)));
    }

    /// Takes this board's place in the ring, next to its sponsor.
    pub(in crate::board) fn enter_ring(&mut self, sponsor: Id, anew: bool) {
        self.has_place &= !anew;
        self.notify(Notice::RingEntered { sponsor, anew });
    }

    /// Calls another board.
    pub(in crate::board) fn call(&mut self, to: &Id, body: RingCall, purpose: CallPurpose) {
        self.notify(Notice::Call {
            to: *to,
            body,
            purpose,
        });
    }
}
