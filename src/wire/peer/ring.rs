//! Calls between the members of a ring, and their replies: rosters, lookups, votes, and operations
//! that another board coordinates.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::RosterDigest;
use roundel_base::call::{Consistency, Coverage, WriteOutcome};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Value};
use roundel_base::member::{Cluster, ClusterId, Contact, Entry, Incarnation};
use roundel_base::pointer;
use roundel_base::version::Version;

/// A vote that a board is suspect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspicion {
    /// The suspected incarnation of the board.
    pub board: Incarnation,
    /// The number of suspicions that the board had refuted within that renewal. A higher count
    /// refutes this vote.
    pub refuted: u16,
    /// A second board with the same vote. The time to refute has passed, and the two votes declare
    /// the board down.
    pub second: Option<Id>,
}

/// A roster as one board knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RosterState {
    /// The cluster's parameters.
    pub cluster: Cluster,
    /// Current and former members.
    pub entries: Vec<Entry>,
    /// Their addresses.
    pub contacts: Vec<Contact>,
}

/// A call from one member to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RingCall {
    /// The sender wants to join. Its id is known from its hello.
    Join {
        /// The generation of the sender's last known membership. It joins with a higher one.
        generation: u32,
        /// The sender's current ring. A receiver that has meanwhile joined that ring has no board
        /// to admit.
        cluster: Option<ClusterId>,
        /// The sender has no storage for replicas.
        diskless: bool,
    },
    /// Pushes a roster. The receiver replies with its own when that still differs after the merge.
    Roster {
        /// The whole roster, or its changes.
        state: RosterState,
        /// Digest of the whole roster.
        digest: RosterDigest,
    },
    /// The digest of the sender's roster. The receiver replies with its own roster when that
    /// differs.
    Digest(RosterDigest),
    /// Requests the receiver's items, for a scan of the whole ring.
    List {
        /// Keys start with this.
        prefix: String,
        /// Keys come after this.
        after: Option<Key>,
        /// The maximum number of items.
        limit: u32,
    },
    /// A JSON-RPC request, forwarded to the receiver's service.
    Relay(Bytes),
    /// A vote to remove a board that the sender has seen offline for the whole grace period.
    GiveUp {
        /// The offline board.
        board: Id,
        /// The generation of the membership that is to end.
        generation: u32,
    },
    /// Mode `partial`: a request of Zave's Chord maintenance or of a lookup.
    Ask {
        /// The cluster that the request is for. A board of another ring replies that it is not a
        /// member.
        cluster: ClusterId,
        /// The Chord request.
        request: pointer::Request,
    },
    /// Mode `partial`: an operation for the receiver, which is the key's primary or substitutes for
    /// it.
    Operate(OperationRequest),
    /// Mode `partial`: requests the boards that follow the receiver, and whether each is online.
    /// The request goes once round the ring before an offline board is removed.
    Count {
        /// The cluster whose ring is counted.
        cluster: ClusterId,
    },
    /// Like `List`, without the items that the caller already has. From protocol version 3 on.
    Differing {
        /// Keys start with this.
        prefix: String,
        /// Keys come after this.
        after: Option<Key>,
        /// The last key of the range, or `None` for no upper bound.
        until: Option<Key>,
        /// The maximum number of items to examine.
        limit: u32,
        /// The caller's items in the range: the first eight bytes of each item's digest
        /// (`base/tree.rs`).
        held: Vec<[u8; 8]>,
    },
    /// Like `List`, in descending key order. From protocol 11 on.
    ListReverse {
        /// Keys start with this.
        prefix: String,
        /// The lower bound of the scan. The page has own keys if this is one.
        after: Option<Key>,
        /// Keys come before this.
        before: Option<Key>,
        /// The maximum number of items.
        limit: u32,
    },
}

/// An operation on one key, for the board that coordinates it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationRequest {
    /// The key to operate on.
    pub key: Key,
    /// The operation.
    pub goal: OperationKind,
    /// How many replicas must agree.
    pub consistency: Consistency,
}

/// The kind of an operation on a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationKind {
    /// Store this value.
    Put(Value),
    /// Read the value.
    Get,
    /// Remove the key.
    Remove,
}

/// The result of an [`OperationRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationResult {
    /// A put or remove was acknowledged.
    Written {
        /// The key's primary.
        node: Id,
        /// The version written.
        version: Version,
        /// For a remove: whether the key had a value.
        existed: bool,
        /// The replicas and hints that confirmed the write.
        coverage: Coverage,
    },
    /// The stored value.
    Value {
        /// The value, as it was put.
        value: Value,
        /// The value's version.
        version: Version,
        /// The replicas that replied.
        coverage: Coverage,
    },
    /// Nothing is stored.
    NotFound,
    /// Too few replicas replied.
    Unavailable {
        /// A description for people.
        reason: String,
        /// For a write: its outcome.
        outcome: Option<WriteOutcome>,
        /// The number of replicas that replied.
        acks: u32,
        /// The number of replies that were needed.
        needed: u32,
        /// The offline boards that the operation needed.
        absent: Vec<Id>,
    },
    /// The receiver is not a replica of this key, and did nothing.
    Elsewhere,
}

/// The reply to a [`RingCall`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RingReply {
    /// The roster, in reply to `Join` (the board is admitted) or to `Roster`.
    Roster(RosterState),
    /// In reply to `Roster`: the receiver has the same one on stable storage. In reply to a vote:
    /// it was counted.
    Same,
    /// The reply to `List`.
    Items {
        /// In key order, tombstones included.
        items: Vec<Item>,
        /// Whether more items follow.
        more: bool,
    },
    /// The JSON-RPC response to a forwarded request; `None` for a notification.
    Relayed(Option<Bytes>),
    /// The call was refused; the reason is for people.
    Refused(String),
    /// The reply to a Chord request.
    Told {
        /// The Chord reply.
        reply: pointer::Reply,
        /// Addresses of the boards that the reply mentions, as far as the sender knows them.
        contacts: Vec<Contact>,
    },
    /// The reply to `Operate`.
    Operated(OperationResult),
    /// In reply to `Join` in mode `partial`: this board is nearer to the joiner's position in the
    /// ring.
    Nearer(Contact),
    /// The reply to `Count`.
    Counted {
        /// The boards that follow, in ring order, and whether each is online.
        boards: Vec<(Id, bool)>,
        /// The last of them, if it is online. It knows the boards after it.
        next: Option<Contact>,
    },
    /// The reply to `Differing`.
    Differing {
        /// In key order, tombstones included.
        items: Vec<Item>,
        /// More items may follow this key. `None` on the last page.
        next: Option<Key>,
    },
}
