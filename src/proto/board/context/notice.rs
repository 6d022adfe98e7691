//! Notices between parts, and helpers for sending. The board dispatches a queued notice only after
//! the part has returned, so a part is never re-entered.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::{AsideReason, CallPurpose, Context, DataEvent};
use crate::board::outbox::{LinkId, Route, Transmit};
use roundel_base::call::{Call, CallId, PageRequest, Unavailability};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::member::{ClusterId, Contact};
use roundel_base::remark::Remark;
use roundel_base::store::StoreId;
use roundel_base::strong::request::LeaseInfo;
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::{EncodeError, Message, Refusal, RingCall};

/// A join request that waits until its sender is confirmed to be reachable.
#[derive(Debug)]
pub(in crate::board) struct JoinRequest {
    pub(in crate::board) call: u64,
    pub(in crate::board) membership: (u32, Option<ClusterId>),
    pub(in crate::board) diskless: bool,
}

/// A page of strong keys.
#[derive(Debug)]
pub(in crate::board) struct StrongPage {
    pub(in crate::board) items: Vec<Item>,
    /// Keys in this range that are ordinary keys despite their names.
    pub(in crate::board) ordinary: Vec<Key>,
    /// Keys that are attached to a lease.
    pub(in crate::board) leased: BTreeMap<Key, LeaseInfo>,
    /// The key after which the next page starts, if there is one.
    pub(in crate::board) next: Option<Key>,
}

/// An event or a command for another part.
#[derive(Debug)]
pub(in crate::board) enum Notice {
    /// Send a frame to a board to which no link is up.
    Frame {
        to: Id,
        bytes: Bytes,
        after: Option<StoreId>,
    },
    /// A request to this board could not be encoded. `reply` substitutes for its error reply.
    Unsent { to: Id, reply: Box<Message> },
    /// Call another board.
    Call {
        to: Id,
        body: RingCall,
        purpose: CallPurpose,
    },
    /// Open a link to an address, unless `opening_max` links are already being opened.
    Open {
        remote: SocketAddr,
        wanted: Option<Id>,
        opening_max: usize,
    },
    /// Open an outgoing link to a board that is known only from an incoming one.
    CallBack(Id),
    /// Like `CallBack`, unless a call-back is already in progress.
    CallBackAgain(Id),
    /// The board cannot be reached.
    Unreachable(Id),
    /// The last link to the board has closed. A new one may succeed, as after a change of address.
    LinkLost(Id),
    /// A link to this address failed, and no particular board was expected there.
    ConnectFailed(SocketAddr),
    /// A link was closed.
    LinkClosed(LinkId),
    /// The sender of a join request has accepted an outgoing link from this board.
    Reached { id: Id, request: JoinRequest },
    /// Close every link.
    DropLinks,
    /// This board is raised. Links to boards outside its ring must be opened again.
    Raised,
    /// Close the links to this board.
    DropLinksTo(Id),
    /// The board has acknowledged that it stored a write with this timestamp.
    Acknowledged { by: Id, stamp: Stamp },
    /// Two different versions of a key were compared.
    VersionsDiffer {
        key: Key,
        one: Version,
        other: Version,
    },
    /// A replica missed a write for which no hint is stored.
    ReplicaLags { replica: Id, key: Key },
    /// Items may be misplaced, so a handoff is needed.
    HandoffWanted,
    /// Like `HandoffWanted`, and any backoff is cancelled.
    HandoffUrgent,
    /// Abort the handoff in progress.
    HandoffAborted,
    /// Records that were set aside are back in the store, and no other board has been offered them.
    Restored,
    /// The board may lack items and needs anti-entropy.
    Lagging(Id),
    /// A storage member went down, so the remaining replicas must be compared.
    CompareReplicas,
    /// The board is down, and hints replace it.
    ReplicaDown(Id),
    /// Set the local records aside.
    Discard(AsideReason),
    /// An event for the `integrity` part.
    Data(DataEvent),
    /// Compare replicas with this board now, and repair the differences.
    Compare(Id),
    /// The board with this id has room again for the blocks that it was not offered.
    HasRoom(Id),
    /// Send this board everything, by a comparison that begins after this notice.
    Resync(Id),
    /// Something has changed on which the `pair` part depends.
    Pair,
    /// One board of two has begun or ceased to write alone.
    LoneChanged,
    /// Look up the coordinator of this operation.
    LookUp { operation: u64, key: Key },
    /// Other boards refuse the local item under this key because of its future timestamp.
    FutureStamp(Key),
    /// This board does not know the replicas of these items.
    Strays(Vec<(Key, Version)>),
    /// These boards have all of this board's items that they should hold.
    UpToDate(BTreeSet<Id>),
    /// Entries of the roster changed.
    EntriesChanged,
    /// Mode `partial`: the roster changed.
    NeighbourhoodChanged,
    /// This board joined a ring that may have its own owner's credential.
    YieldCredential,
    /// Send the owner's credential to this member, and compare programs with it.
    GossipWith(Id),
    /// This board is in another ring, with which the weights must be compared.
    OtherRing(Id, ClusterId),
    /// This board enters a ring with what it has stored elsewhere, perhaps on another side of it.
    RingChanged { has_parted: bool },
    /// A contact was received, from the board itself or from another one.
    ContactLearnt(Box<Contact>),
    /// The board is online.
    PeerOnline(Id),
    /// This board has founded a ring.
    RingFounded,
    /// This board has resumed its membership.
    RingResumed,
    /// The sponsor has admitted this board. `anew` is set if it comes from another ring.
    RingEntered { sponsor: Id, anew: bool },
    /// This board leaves the pointer ring.
    RingLeft { orderly: bool },
    /// A join call has succeeded.
    JoinDone(CallId),
    /// This board is about to leave in an orderly way.
    LeaveStarted,
    /// The boards that will hold this board's data have been checked.
    ReceiversChecked(Result<(), Unavailability>),
    /// The check or the handoff before a leave is making progress.
    LeaveProgress,
    /// This board leaves and has no items to hand off.
    DisklessLeave,
    /// The leave was cancelled.
    LeaveCancelled,
    /// The leave that this call requested is complete.
    LeaveDone(CallId),
    /// The comparisons before a leave are complete, so the board may announce it.
    ReadyToLeave,
    /// All of this board's items are on their other replicas.
    HandoffDone,
    /// Scan the ring on this board's own behalf.
    Scan { call: CallId, page: PageRequest },
    /// A scan needs the strong keys of this page.
    StrongPageWanted { scan: u64, page: PageRequest },
    /// The strong keys for a scan's page, or `None` if no voter could provide them.
    StrongPage { scan: u64, page: Option<StrongPage> },
    /// Some blocks of files may be unused, such as one that a handoff has copied back.
    Garbage,
    /// Remove these records of multipart uploads, which are too old.
    UploadsExpired(Vec<(Key, Version)>),
    /// This board left a ring with these other storage members, in order to merge into another.
    RingAbandoned(Vec<Id>),
    /// Store this remark for the owner, unless the ring has it or the owner has dismissed it.
    Tell(Remark),
    /// A timer of this version has fired for the last time.
    TimerFinished { name: String, version: Version },
    /// This board, as the leader, has removed strong keys whose leases expired.
    KeysExpired { keys: Vec<Key>, version: Version },
    /// Values in this board's store have expired, and these tombstones are to follow.
    DeadlinesPassed(Vec<roundel_wire::peer::follow::Commit>),
    /// This board, as the leader, has removed strong keys for a call of etcd's API.
    KeysRemoved { keys: Vec<Key>, version: Version },
    /// The ring is raised, so a call that was waiting for that can run.
    Resume { id: CallId, call: Box<Call> },
    /// A call on a key that is an ordinary key in this ring.
    Ordinary { id: CallId, call: Box<Call> },
}

impl Context {
    /// Queues a notice for the other parts.
    pub(in crate::board) fn notify(&mut self, notice: Notice) {
        self.notices.push_back(notice);
    }

    /// Sends a message to a board.
    pub(in crate::board) fn send(&mut self, to: &Id, message: &Message) {
        self.send_after(to, message, None);
    }

    /// Sends a message to a board once the store `after` has completed.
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
                linked.last_used = self.now.time;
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
        let digest = self.gossip_digest();
        self.call(with, RingCall::Digest(digest), CallPurpose::Exchange);
    }

    /// Sends the whole roster to a board and merges its reply.
    pub(in crate::board) fn push_roster(&mut self, to: &Id, purpose: CallPurpose) {
        if let Some(roster) = &self.roster {
            let body = RingCall::Roster {
                state: roster.state(),
                digest: roster.knowledge(),
            };
            self.call(to, body, purpose);
        }
    }

    /// Opens a link to an address, unless one is already being opened.
    pub(in crate::board) fn open_link(&mut self, remote: SocketAddr, wanted: Option<Id>) {
        self.open_link_unless_busy(remote, wanted, usize::MAX);
    }

    /// Like `open_link`, but only while fewer than `opening_max` links are being opened.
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

    /// Sets the local records aside. `is_discarding` stays set until that is complete.
    pub(in crate::board) fn discard(&mut self, reason: AsideReason) {
        self.is_discarding = true;
        self.notify(Notice::Discard(reason));
    }

    /// Caches a board's contact for routing.
    pub(in crate::board) fn learn(&mut self, contact: Contact) {
        self.notify(Notice::ContactLearnt(Box::new(contact)));
    }

    /// Enters the pointer ring next to the sponsor.
    pub(in crate::board) fn enter_ring(&mut self, sponsor: Id, anew: bool) {
        self.in_pointer_ring &= !anew;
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
