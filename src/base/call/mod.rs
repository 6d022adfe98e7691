//! Calls on a board and their replies: the values between services and machines.
//!
//! JSON-RPC, SOAP, the page and the command line all end in a [`Call`]. `service/` owns names and
//! JSON shapes; this module owns the meaning. The parts of calls and replies lie with their
//! subject: `bucket` (items), `ring` (boards), `health` (the state of a board), `event`, and keys
//! in [`keys`](super::keys).

mod bucket;
mod event;
mod health;
mod quorum;
mod refusal;
mod ring;
mod strong;
mod trouble;

use std::collections::BTreeMap;

use bytes::Bytes;

pub use bucket::{Consistency, Coverage, PageRequest, WriteOutcome};
pub use event::Event;
pub use health::{EVERY_ITEM, Health, Overview};
pub use quorum::{QuorumTimeout, QuorumTimeoutCause};
pub use refusal::{JoinFailure, Rejection, Unavailability};
pub use ring::{Finger, GivingUp, LeaveMode, MemberView, NodeRef, NodeState, Target};
pub use strong::{StrongCall, StrongReply, StrongView, VotersView};
pub use trouble::{Risk, Trouble};

use super::code::JoinCode;
use super::endpoint::SocketAddr;
use super::id::Id;
use super::item::{Item, Key, Value};
use super::keys::{CodeView, Digits, KeyView};
use super::program::delay::{Delay, DelayView};
use super::program::occasion::{DutyView, Ended};
use super::program::{Definition, Slot};
use super::strong::capacity::Limit;
use super::strong::request::Tenure;
use super::version::Version;

/// Names a call until its reply has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// A request to a board.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Stores a value. Answered by [`Reply::Written`].
    Put {
        /// The key.
        key: Key,
        /// At most 512 KiB.
        value: Value,
        /// How many copies must have it on stable storage.
        consistency: Consistency,
    },
    /// Reads a value. Answered by [`Reply::Value`].
    Get {
        /// The key.
        key: Key,
        /// How many copies must answer.
        consistency: Consistency,
    },
    /// Removes a key (a tombstone is written). Answered by [`Reply::Written`].
    Remove {
        /// The key.
        key: Key,
        /// As for a put.
        consistency: Consistency,
    },
    /// What only strong keys know. Answered by [`Reply::Strong`].
    Strong(StrongCall),
    /// This board's own bucket. Answered by [`Reply::Page`].
    ListItems(PageRequest),
    /// The whole ring, in key order. Answered by [`Reply::Page`].
    ScanItems(PageRequest),
    /// Chord's find_successor; none: this board's own successor. Answered by [`Reply::Lookup`].
    FindSuccessor(Option<Target>),
    /// Chord's find_predecessor; none: this board's own predecessor. Answered by [`Reply::Lookup`].
    FindPredecessor(Option<Target>),
    /// Predecessor, successors and fingers. Answered by [`Reply::Fingers`].
    Fingers,
    /// Runs one round of stabilisation now. Answered by [`Reply::Stabilized`].
    Stabilize,
    /// Computes every finger anew. Answered by [`Reply::FingersInitialized`].
    InitFingers,
    /// Computes the next finger anew. Answered by [`Reply::FingerFixed`].
    FixFingers,
    /// Somebody believes it is this board's predecessor. Answered by [`Reply::Notified`].
    Notify {
        /// Its address.
        node: SocketAddr,
    },
    /// Joins the ring of the board at that address. Answered by [`Reply::Joined`].
    Join {
        /// Any member of the ring.
        sponsor: SocketAddr,
    },
    /// Leaves the ring. Answered by [`Reply::Left`].
    Leave(LeaveMode),
    /// The board stops in a moment and will be back: what others would wait for is passed on. No
    /// client asks for this. Answered by [`Reply::Done`], within half a second.
    Pause,
    /// Strikes an absent board from the roster for good. Answered by [`Reply::Done`].
    Forget {
        /// The board.
        id: Id,
    },
    /// How this board stands with the cluster's keys. Answered by [`Reply::Keys`].
    KeyState,
    /// Lets a board in that holds no key of the cluster. Answered by [`Reply::Keys`].
    Accept {
        /// The board.
        id: Id,
    },
    /// Passes over a board that asks, until this one starts anew. Answered by [`Reply::Keys`].
    Refuse {
        /// The board.
        id: Id,
    },
    /// Has a board that is alone in its ring ask others to let it in: theirs survives, with its
    /// key. Answered by [`Reply::Keys`].
    AskIn,
    /// Makes a one-time code with which one board comes in. Answered by [`Reply::Code`].
    MakeCode,
    /// A person entered a one-time code here, of a ring that this board is to join. Answered by
    /// [`Reply::Keys`] once it is in.
    EnterCode {
        /// The code.
        code: JoinCode,
    },
    /// The key that the boards agreed on is the cluster's: whoever has none is a stranger from
    /// here on. Answered by [`Reply::Keys`].
    Confirm {
        /// The fingerprint that was compared; another by now is refused.
        seen: Option<Digits>,
    },
    /// Replaces the cluster's key, once the members that are there hold the next. Answered by
    /// [`Reply::Keys`].
    Rotate {
        /// A board that does not get it, and is struck from the roster.
        without: Option<Id>,
    },
    /// Makes the ring private, or public again. Answered by [`Reply::Keys`].
    SetPrivate(bool),
    /// Everything the board knows about itself and its ring. Answered by [`Reply::Overview`].
    Overview,
    /// Changes the program of the ring, all or nothing; none: what stands there is removed.
    /// Answered by [`Reply::Done`].
    Define(Vec<(Slot, Option<Definition>)>),
    /// A client or a script has written or removed a key, and has not been answered yet: triggers
    /// may want to know. Answered by [`Reply::Done`] once the boards that keep the key have heard.
    Touched {
        /// The key.
        key: Key,
        /// Of the write.
        version: Version,
        /// It was removed.
        removed: bool,
        /// So many runs have led to it.
        hops: u8,
    },
    /// Like [`Call::Touched`] for a put, with the value for triggers that run every change.
    Wrote {
        /// The key.
        key: Key,
        /// Of the write.
        version: Version,
        /// The value that the put stored.
        value: Value,
        /// The number of runs that led to the write.
        hops: u8,
    },
    /// The method of this trigger is `parallel`, so several of its runs may be due at once.
    /// Answered by [`Reply::Done`].
    Parallel {
        /// The trigger.
        name: String,
    },
    /// Something has happened on this board that triggers may wait for. Answered by
    /// [`Reply::Done`].
    Raised {
        /// As the journal names it.
        event: String,
        /// Whom it is about.
        board: Option<Id>,
        /// So many runs have led to it.
        hops: u8,
    },
    /// A run that was due here has ended. Answered by [`Reply::Done`].
    Ran {
        /// As the occasion said.
        number: u64,
        /// How.
        ended: Ended,
    },
    /// When timers and triggers run. Answered by [`Reply::Duties`].
    Duties,
    /// Starts, restarts or cancels a named delay. Answered by [`Reply::Done`] once the other boards
    /// know.
    SetDelay {
        /// Its name.
        name: String,
        /// None: it is cancelled.
        delay: Option<Box<Delay>>,
    },
    /// The pending delays. Answered by [`Reply::Delays`].
    Delays,
    /// Hands a JSON-RPC message to the service of another board. Answered by [`Reply::Relayed`].
    Relay {
        /// Which board.
        dest: Id,
        /// The JSON-RPC request, at most 1 MiB less an envelope.
        request: Bytes,
    },
}

/// The reply to a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// To what has to do with keys.
    Keys(Box<KeyView>),
    /// To make code.
    Code {
        /// The code.
        code: JoinCode,
        /// How long it holds, and for how many attempts.
        view: CodeView,
    },
    /// To put and remove.
    Written {
        /// The board that owns the key.
        node: Id,
        /// The version written.
        version: Version,
        /// For a remove: a value was there.
        existed: bool,
        /// How well it is covered.
        coverage: Coverage,
    },
    /// To get.
    Value {
        /// As received.
        value: Value,
        /// Its version.
        version: Version,
        /// How well it is covered.
        coverage: Coverage,
    },
    /// To a call on strong keys.
    Strong(StrongReply),
    /// To list and scan; tombstones are left out.
    Page {
        /// In key order.
        items: Vec<Item>,
        /// Pass this as `after` for the next page; none: that was all.
        next: Option<Key>,
        /// For a scan: a board was absent, so that some items may be missing.
        degraded: bool,
        /// Strong keys that go with a lease.
        leased: BTreeMap<Key, Tenure>,
    },
    /// To the two lookups.
    Lookup {
        /// The answer.
        node: NodeRef,
        /// Boards asked on the way, this one first.
        path: Vec<Id>,
        /// Steps of the path that left this board.
        hops: usize,
        /// For a key: its copies, owner first.
        copies: Vec<NodeRef>,
    },
    /// To fingers.
    Fingers {
        /// The nearest live board before this one.
        predecessor: NodeRef,
        /// The nearest live boards after this one, at most 8.
        successors: Vec<NodeRef>,
        /// 256 rows.
        fingers: Vec<Finger>,
    },
    /// To stabilise.
    Stabilized {
        /// The nearest live boards after this one; this board itself when alone.
        successors: Vec<NodeRef>,
        /// The list differs from the one before.
        changed: bool,
    },
    /// To init fingers.
    FingersInitialized {
        /// Rows computed.
        count: usize,
    },
    /// To fix fingers.
    FingerFixed(Finger),
    /// To notify.
    Notified {
        /// It is the predecessor.
        accepted: bool,
        /// The predecessor.
        predecessor: NodeRef,
    },
    /// To join.
    Joined {
        /// This board.
        id: Id,
        /// Its predecessor in the ring it joined.
        predecessor: NodeRef,
        /// Its successors.
        successors: Vec<NodeRef>,
    },
    /// To leave.
    Left {
        /// Items handed over.
        transferred: u64,
        /// The boards that took them.
        to: Vec<Id>,
    },
    /// To what has no other answer.
    Done,
    /// To duties, by their names.
    Duties(Vec<DutyView>),
    /// To [`Call::Delays`], ordered by name.
    Delays(Vec<DelayView>),
    /// To overview.
    Overview(Box<Overview>),
    /// To relay: the JSON-RPC answer; none for a notification.
    Relayed(Option<Bytes>),
}

/// Why a call failed. Services translate it to codes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Too few copies answered, there is no ring, or the board is too full or busy; retry later.
    #[error("{reason}")]
    Unavailable {
        /// What was wrong and what to do, a full sentence or two.
        reason: String,
        /// For a write: what became of it.
        outcome: Option<WriteOutcome>,
        /// Copies that answered.
        acks: usize,
        /// Answers that were needed.
        needed: usize,
        /// Absent boards that were asked for.
        absent: Vec<Id>,
    },
    /// The key has no value.
    #[error("no value is stored under this key")]
    NotFound,
    /// A condition on a strong key is not met.
    #[error("{reason}")]
    Unmet {
        /// What stands there, and what to do.
        reason: String,
        /// The key; none: the condition was on a lease.
        key: Option<Key>,
        /// What is under it now; none: nothing.
        version: Option<Version>,
    },
    /// A lease is over.
    #[error("lease {0} is over: it ran out or was ended; take the lock anew")]
    Over(u64),
    /// The strong keys are full.
    #[error(
        "the strong keys are full: they have room for 16,384 keys of 8 MiB in all, and for 4,096 \
         leases; remove some, or keep large values under other names"
    )]
    Full,
    /// No board of that id is in the roster.
    #[error("no board {0} is known; list the boards with `roundel nodes`")]
    UnknownNode(Id),
    /// The caller's argument cannot be carried out.
    #[error("{0}")]
    Invalid(String),
    /// A key or a value is too large.
    #[error("{what} has {got} bytes; at most {max} fit")]
    TooLarge {
        /// Which part.
        what: &'static str,
        /// Its bytes.
        got: usize,
        /// The limit.
        max: usize,
    },
    /// An invariant of ours is broken.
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
}

impl CallError {
    /// Returns whether the call may succeed later or on another board.
    pub fn is_unavailable(&self) -> bool {
        matches!(
            self,
            CallError::Unavailable { .. } | CallError::NotServed { .. }
        )
    }

    /// An [`CallError::Unavailable`] before anything was asked or written.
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
