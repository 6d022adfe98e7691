//! Calls on a board and their replies: the values that services and state machines exchange.
//!
//! JSON-RPC, SOAP, the web page and the command line all result in a [`Call`]. `service/` owns
//! names and JSON shapes; this module owns the meaning. The component types are grouped by subject:
//! `bucket` (items), `ring` (boards), `health` (the state of a board), `event`, and
//! [`keys`](super::keys) (cluster keys).

mod bucket;
mod event;
mod follow;
mod health;
mod quorum;
mod refusal;
mod ring;
mod strong;

use std::collections::BTreeMap;

use bytes::Bytes;

pub use bucket::{Consistency, Coverage, PageRequest, WriteOutcome, directed};
pub use event::Event;
pub use follow::{FollowRequest, Followed};
pub use health::{EVERY_ITEM, Health, Overview, Risk};
pub use quorum::{QuorumTimeout, QuorumTimeoutCause};
pub use refusal::{JoinFailure, Rejection, Unavailability};
pub use ring::{Finger, LeaveMode, MemberView, NodeRef, NodeState, RemovalProgress, Target};
pub use strong::{KeyTimes, StrongCall, StrongReply, StrongView, VotersView};

use super::activity::ExcludedBoard;
use super::code::JoinCode;
use super::endpoint::SocketAddr;
use super::id::Id;
use super::integrity::{Action, BoardData, FileReplicas, IncompleteFiles};
use super::item::{Item, Key, Value};
use super::keys::{CodeView, Digits, KeyView};
use super::merge::{MergeError, Mutation};
use super::object::{FileCall, FileReply};
use super::outsider::OtherRing;
use super::pair::PairState;
use super::program::delay::{Delay, DelayView};
use super::program::firing::{RunOutcome, ScheduleView};
use super::program::{Definition, Slot};
use super::strong::capacity::Limit;
use super::strong::request::LeaseInfo;
use super::version::Version;

/// Identifies a call until its reply has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// A request to a board.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Stores a value. Answered by [`Reply::Written`].
    Put {
        /// The key to write.
        key: Key,
        /// The value; at most 512 KiB.
        value: Value,
        /// How many replicas must have the write on stable storage.
        consistency: Consistency,
        /// The seconds after which the value of an ordinary key expires.
        ttl_s: Option<u32>,
    },
    /// Reads a value. Answered by [`Reply::Value`].
    Get {
        /// The key to read.
        key: Key,
        /// How many replicas must reply.
        consistency: Consistency,
    },
    /// Removes a key (a tombstone is written). Answered by [`Reply::Written`].
    Remove {
        /// The key to remove.
        key: Key,
        /// How many replicas must have the tombstone on stable storage.
        consistency: Consistency,
    },
    /// Changes a merged value, or applies a foreign peer's delta. Answered by [`Reply::Mutated`].
    Mutate {
        /// The key to change.
        key: Key,
        /// The change.
        mutation: Mutation,
        /// How many replicas must have the result on stable storage.
        consistency: Consistency,
    },
    /// Waits for changes of keys. Answered by [`Reply::Followed`].
    Follow(FollowRequest),
    /// Raises the ring to store format 5 before a change to the history of keys, for which every
    /// member must be online. Clients cannot make this call. Answered by [`Reply::Done`].
    PrepareReadings,
    /// An operation that only strong keys support. Answered by [`Reply::Strong`].
    Strong(StrongCall),
    /// A step of a procedure on files. Clients cannot make this call.
    File(FileCall),
    /// A call on claims or locks of files, which a mandated board may execute by itself. Answered
    /// like [`Call::Strong`].
    Claims {
        /// A transaction or a listing.
        call: Box<StrongCall>,
        /// The claim must also exclude a board that is only cut off.
        is_strict: bool,
    },
    /// Sends an action to every storage member. Answered by [`Reply::Boards`].
    Survey(Action),
    /// Lists the records that this board has set aside, after this key. Answered by
    /// [`Reply::Page`].
    ListAside(Option<Key>),
    /// Makes a board that waits for its ring continue with its own data. Answered by
    /// [`Reply::Done`].
    Resume,
    /// Audits the files, because a download has found a lost block. Answered by [`Reply::Done`].
    Audit,
    /// Asks whether this board may stand in for a ring without a quorum. Answered by
    /// [`Reply::Survivor`].
    Survivor,
    /// Surveys the space for files, and their replicas. Answered by [`Reply::Replicas`].
    Replicas,
    /// Requests the availability of the files in a ring of two. Answered by [`Reply::Pair`].
    Pair,
    /// Requests the files that lack content. Answered by [`Reply::Incomplete`].
    Incomplete,
    /// Gives the waiting board of two the mandate. Answered by [`Reply::Done`].
    CarryOn,
    /// Removes all [`Remark`](crate::remark::Remark)s. Answered by [`Reply::Done`].
    DismissRemarks,
    /// Probes the router if that is due, for the [`Overview::uplink`] of a report. Answered by
    /// [`Reply::Done`].
    TestUplink,
    /// Lists the items stored on this board. Answered by [`Reply::Page`].
    ListItems(PageRequest),
    /// Lists the items of the whole ring in key order. Answered by [`Reply::Page`].
    ScanItems(PageRequest),
    /// Like [`Call::ScanItems`], but lists the records as they are stored: with tombstones, with
    /// the state of merged values, and without strong keys.
    ScanRecords(PageRequest),
    /// Chord's find_successor; with `None`, this board's own successor. Answered by
    /// [`Reply::Lookup`].
    FindSuccessor(Option<Target>),
    /// Chord's find_predecessor; with `None`, this board's own predecessor. Answered by
    /// [`Reply::Lookup`].
    FindPredecessor(Option<Target>),
    /// Predecessor, successors and fingers. Answered by [`Reply::Fingers`].
    Fingers,
    /// Runs one round of stabilisation now. Answered by [`Reply::Stabilized`].
    Stabilize,
    /// Recomputes every finger. Answered by [`Reply::FingersInitialized`].
    InitFingers,
    /// Recomputes the next finger. Answered by [`Reply::FingerFixed`].
    FixFingers,
    /// Chord's notify: another board believes that it is this board's predecessor. Answered by
    /// [`Reply::Notified`].
    Notify {
        /// The other board's address.
        node: SocketAddr,
    },
    /// Joins the ring of the board at that address. Answered by [`Reply::Joined`].
    Join {
        /// Any member of the ring.
        sponsor: SocketAddr,
    },
    /// Leaves the ring. Answered by [`Reply::Left`].
    Leave(LeaveMode),
    /// Prepares for a short stop by handing over work that other boards would wait for. Clients
    /// cannot make this call. Answered by [`Reply::Done`] within half a second.
    Pause,
    /// Permanently removes an offline board from the roster. Answered by [`Reply::Done`].
    Forget {
        /// The board to remove.
        id: Id,
    },
    /// Requests the status of this board's cluster keys. Answered by [`Reply::Keys`].
    KeyState,
    /// Admits a board that has no cluster key of this ring. Answered by [`Reply::Keys`].
    Accept {
        /// The board to admit.
        id: Id,
    },
    /// Ignores a board's join requests until this board restarts. Answered by [`Reply::Keys`].
    Refuse {
        /// The board to ignore.
        id: Id,
    },
    /// Makes a board that is alone in its ring request admission to another. The other ring and its
    /// cluster key survive. Answered by [`Reply::Keys`].
    AskIn,
    /// Generates a one-time code that admits one board. Answered by [`Reply::Code`].
    MakeCode,
    /// Joins another ring with a one-time code that a person entered on this board. Answered by
    /// [`Reply::Keys`] once the board is admitted.
    EnterCode {
        /// The code that was entered.
        code: JoinCode,
    },
    /// Confirms the key that the boards agreed on as the cluster key. From then on, anyone without
    /// it is an unauthenticated client. Answered by [`Reply::Keys`].
    Confirm {
        /// The fingerprint that the owner compared. The call is refused if it has changed since.
        seen: Option<Digits>,
    },
    /// Replaces the cluster key, once all online members have the next one. Answered by
    /// [`Reply::Keys`].
    Rotate {
        /// A board that does not receive the new key and is removed from the roster.
        without: Option<Id>,
    },
    /// Rotates the cluster key, and ends all earlier ones at once. Answered by [`Reply::Keys`].
    RotateNow,
    /// Confirms the ring, but only if every member takes the new cluster key. Answered by
    /// [`Reply::Keys`].
    ConfirmAll,
    /// Closes a ring that is not confirmed, because it has an owner's files or password. Answered
    /// by [`Reply::Keys`].
    CloseRing,
    /// Lets a board pair that has waited for a search for files, which has found none. Answered by
    /// [`Reply::Done`].
    ResumePairing,
    /// Makes a board that is out a ring of its own. Answered by [`Reply::Keys`].
    StartNewRing,
    /// Lists the boards that take no part in the ring. Answered by [`Reply::Excluded`].
    Excluded,
    /// Requests the times of strong keys from this board alone. Answered by [`StrongReply::Times`].
    StrongTimes(Vec<Key>),
    /// Lists the other rings of this cluster name. Answered by [`Reply::OtherRings`].
    OtherRings,
    /// Makes the ring private, or public again. Answered by [`Reply::Keys`].
    SetPrivate(bool),
    /// Everything the board knows about itself and its ring. Answered by [`Reply::Overview`].
    Overview,
    /// Changes the ring's program atomically. `None` removes the slot's definition. Answered by
    /// [`Reply::Done`].
    Define(Vec<(Slot, Option<Definition>)>),
    /// Notifies triggers that a client or a script has written or removed a key, before that caller
    /// gets its reply. Answered by [`Reply::Done`] once the key's replicas have been notified.
    Touched {
        /// The changed key.
        key: Key,
        /// The version of the write.
        version: Version,
        /// Whether the key was removed.
        removed: bool,
        /// The number of runs that led to the write.
        hops: u8,
    },
    /// Like [`Call::Touched`] for a put, with the value for triggers that run every change.
    Wrote {
        /// The changed key.
        key: Key,
        /// The version of the write.
        version: Version,
        /// The value that the put stored.
        value: Value,
        /// The number of runs that led to the write.
        hops: u8,
    },
    /// The method of this trigger is `parallel`, so several of its runs may be due at once.
    /// Answered by [`Reply::Done`].
    Parallel {
        /// The trigger's name.
        name: String,
    },
    /// Raises an event on this board that triggers may be waiting for. Answered by [`Reply::Done`].
    Raised {
        /// The event's name in the journal.
        event: String,
        /// The board that the event concerns.
        board: Option<Id>,
        /// The number of runs that led to the event.
        hops: u8,
    },
    /// Reports the end of a run that was due on this board. Answered by [`Reply::Done`].
    Ran {
        /// The number of the firing.
        number: u64,
        /// The outcome of the run.
        ended: RunOutcome,
    },
    /// Requests the scheduling status of timers and triggers. Answered by [`Reply::Duties`].
    Duties,
    /// Starts, restarts or cancels a named delay. Answered by [`Reply::Done`] once the other boards
    /// know.
    SetDelay {
        /// The delay's name.
        name: String,
        /// The delay to start, or `None` to cancel it.
        delay: Option<Box<Delay>>,
    },
    /// The pending delays. Answered by [`Reply::Delays`].
    Delays,
    /// Forwards a JSON-RPC message to the service of another board. Answered by [`Reply::Relayed`].
    Relay {
        /// The destination board.
        dest: Id,
        /// The JSON-RPC request, at most 1 MiB less an envelope.
        request: Bytes,
    },
    /// Like [`Call::Relay`] for a call at a site, which may take longer.
    RelayToSite {
        /// The board that has the link to the site.
        dest: Id,
        /// The JSON-RPC request.
        request: Bytes,
    },
}

/// The reply to a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The reply to calls about cluster keys.
    Keys(Box<KeyView>),
    /// The reply to [`Call::MakeCode`].
    Code {
        /// The new code.
        code: JoinCode,
        /// The code's remaining lifetime and attempts.
        view: CodeView,
    },
    /// The reply to a put or a remove.
    Written {
        /// The key's primary.
        node: Id,
        /// The version written.
        version: Version,
        /// For a remove: whether the key had a value. For the write of a given version: whether no
        /// replica had a newer one.
        existed: bool,
        /// The replicas and hints that confirmed the write.
        coverage: Coverage,
    },
    /// The reply to a get.
    Value {
        /// The value, exactly as it was received.
        value: Value,
        /// The value's version.
        version: Version,
        /// The replicas that replied.
        coverage: Coverage,
    },
    /// The reply to [`Call::Mutate`].
    Mutated {
        /// The key's value after the change, as a get returns it. `None` if it has none.
        value: Option<Value>,
        /// The version of that value.
        version: Version,
        /// False if the change had no effect, such as the removal of a missing element.
        is_changed: bool,
        /// The replicas and hints that confirmed the result.
        coverage: Coverage,
    },
    /// The reply to [`Call::Follow`].
    Followed(Followed),
    /// The reply to a call on strong keys.
    Strong(StrongReply),
    /// The reply to a step of a procedure on files.
    File(FileReply),
    /// The reply to [`Call::Survey`]: every storage member.
    Boards(Vec<BoardData>),
    /// The time up to which this board has every write, in milliseconds since 1970. `None` if its
    /// store cannot stand in for the ring.
    Survivor(Option<u64>),
    /// The reply to [`Call::Replicas`].
    Replicas(Box<FileReplicas>),
    /// The reply to [`Call::Pair`].
    Pair(PairState),
    /// The reply to [`Call::Incomplete`]. `None` while a board that is left alone has yet to find
    /// out.
    Incomplete(Option<Box<IncompleteFiles>>),
    /// The reply to [`Call::Excluded`].
    Excluded(Vec<ExcludedBoard>),
    /// The reply to [`Call::OtherRings`]: one board of each.
    OtherRings(Vec<OtherRing>),
    /// The reply to a list or a scan. Tombstones are omitted.
    Page {
        /// The items in key order.
        items: Vec<Item>,
        /// Pass this as `after` for the next page. `None` on the last page.
        next: Option<Key>,
        /// For a scan: a board was offline, so some items may be missing.
        degraded: bool,
        /// The listed strong keys that are attached to a lease.
        leased: BTreeMap<Key, LeaseInfo>,
    },
    /// The reply to the two lookups.
    Lookup {
        /// The board that was found.
        node: NodeRef,
        /// The boards queried during the lookup, starting with this one.
        path: Vec<Id>,
        /// Steps of the path that left this board.
        hops: usize,
        /// For a key: its replicas, the primary first.
        copies: Vec<NodeRef>,
    },
    /// The reply to [`Call::Fingers`].
    Fingers {
        /// The nearest live board before this one.
        predecessor: NodeRef,
        /// The nearest live boards after this one, at most 8.
        successors: Vec<NodeRef>,
        /// The 256 rows of the finger table.
        fingers: Vec<Finger>,
    },
    /// The reply to [`Call::Stabilize`].
    Stabilized {
        /// The nearest live boards after this one; this board itself when alone.
        successors: Vec<NodeRef>,
        /// Whether the successor list has changed.
        changed: bool,
    },
    /// The reply to [`Call::InitFingers`].
    FingersInitialized {
        /// The number of rows computed.
        count: usize,
    },
    /// The reply to [`Call::FixFingers`].
    FingerFixed(Finger),
    /// The reply to [`Call::Notify`].
    Notified {
        /// Whether the notifying board is the predecessor.
        accepted: bool,
        /// This board's predecessor.
        predecessor: NodeRef,
    },
    /// The reply to [`Call::Join`].
    Joined {
        /// This board's id.
        id: Id,
        /// This board's predecessor in the ring that it joined.
        predecessor: NodeRef,
        /// This board's successors.
        successors: Vec<NodeRef>,
    },
    /// The reply to [`Call::Leave`].
    Left {
        /// The number of items handed off.
        transferred: u64,
        /// The boards that received them.
        to: Vec<Id>,
    },
    /// The reply to calls that return no data.
    Done,
    /// The reply to [`Call::Duties`], ordered by name.
    Duties(Vec<ScheduleView>),
    /// The reply to [`Call::Delays`], ordered by name.
    Delays(Vec<DelayView>),
    /// The reply to [`Call::Overview`].
    Overview(Box<Overview>),
    /// The JSON-RPC response to a forwarded request; `None` for a notification.
    Relayed(Option<Bytes>),
}

/// Why a call failed. Services translate it to codes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Too few replicas replied, there is no ring, or the board is too full or busy; retry later.
    #[error("{reason}")]
    Unavailable {
        /// The problem and its remedy, in one or two full sentences.
        reason: String,
        /// For a write: whether it may have taken effect.
        outcome: Option<WriteOutcome>,
        /// The number of replicas that replied.
        acks: usize,
        /// The number of replies that were needed.
        needed: usize,
        /// The offline boards that the operation needed.
        absent: Vec<Id>,
    },
    /// The key has no value.
    #[error("no value is stored under this key")]
    NotFound,
    /// A condition on a strong key is not met.
    #[error("{reason}")]
    Unmet {
        /// The key's current state and the remedy.
        reason: String,
        /// The key, or `None` if the condition was on a lease.
        key: Option<Key>,
        /// The key's current version, or `None` if it does not exist.
        version: Option<Version>,
    },
    /// The lease has expired or was revoked.
    #[error("lease {0} has expired or was released; take the lock again")]
    Over(u64),
    /// A transaction reads too much, or the strong keys are full. The log has one result for both.
    #[error(
        "the transaction reads more than 512 KiB, or the strong keys are full: the limits are \
         16,384 keys, 8 MiB in total and 4,096 leases; read fewer keys at once, and see whether \
         `roundel status` reports a limit"
    )]
    Full,
    /// No board of that id is in the roster.
    #[error("no board {0} is known; list the boards with `roundel nodes`")]
    UnknownNode(Id),
    /// The caller's argument cannot be carried out.
    #[error("{0}")]
    Invalid(String),
    /// A key or a value is too large.
    #[error("{what} has {got} bytes; the limit is {max}")]
    TooLarge {
        /// The name of the part that is too large.
        what: &'static str,
        /// The part's size in bytes.
        got: usize,
        /// The limit.
        max: usize,
    },
    /// An internal invariant is broken.
    #[error("{0}")]
    Internal(String),
    /// A write would exceed this limit of the strong keys.
    #[error(
        "the strong keys are full, so nothing was written: the limit is {0}; {remedy}",
        remedy = .0.remedy()
    )]
    NoRoom(Limit),
    /// The board cannot serve the call in its current state. [`CallError::Unavailable`] is the same
    /// with a reason in text, such as one that another board has sent.
    #[error("{reason}")]
    NotServed {
        /// The state that prevents it.
        reason: Unavailability,
        /// For a write that was already under way: whether it may have taken effect.
        outcome: Option<WriteOutcome>,
    },
    /// The call is not valid for this board or its ring. [`CallError::Invalid`] is the same with a
    /// reason in text.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// A change of a merged value was refused.
    #[error(transparent)]
    Merge(#[from] MergeError),
}

impl CallError {
    /// Returns whether the call may succeed later or on another board.
    pub fn is_unavailable(&self) -> bool {
        matches!(
            self,
            CallError::Unavailable { .. } | CallError::NotServed { .. }
        )
    }

    /// Creates a [`CallError::Unavailable`] for a call that failed before anything was sent or
    /// written.
    pub fn unavailable(reason: impl Into<String>) -> Self {
        CallError::Unavailable {
            reason: reason.into(),
            outcome: None,
            acks: 0,
            needed: 0,
            absent: Vec::new(),
        }
    }
}
