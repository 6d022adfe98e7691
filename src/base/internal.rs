//! The calls on a board that are not exported, and may therefore grow. A new call belongs here.
//!
//! `Call` and `Reply` are released and gain no variant. Their variant `Check` carries these types.

use crate::activity::{ExcludedBoard, KeyCall};
use crate::integrity::{Action, BoardData, FileReplicas, IncompleteFiles};
use crate::item::Key;
use crate::pair::PairState;
use crate::strong::operation::StrongCall;

/// A call of the service on its board. Unless noted, it is answered by `Reply::Done`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InternalCall {
    /// Sends an action to every storage member. Answered by [`InternalReply::Boards`].
    Survey(Action),
    /// Lists the records that this board has set aside, after this key. Answered by `Reply::Page`.
    Aside(Option<Key>),
    /// Makes a board that waits for its ring continue with its own data.
    Resume,
    /// Audits the files, because a download has found a lost block.
    Audit,
    /// Asks whether this board may stand in for a ring without a quorum. Answered by
    /// [`InternalReply::Survivor`].
    Survivor,
    /// Like `FileCall::Usage`, but answered by [`InternalReply::Replicas`].
    Replicas,
    /// Answered by [`InternalReply::Pair`].
    Pair,
    /// Answered by [`InternalReply::Status`].
    Status,
    /// Answered by [`InternalReply::Incomplete`].
    Incomplete,
    /// Gives the waiting board of two the mandate.
    CarryOn,
    /// Removes all [`Remark`](crate::remark::Remark)s.
    DismissRemarks,
    /// Answered by `Reply::Keys` or [`InternalReply::Excluded`].
    Key(KeyCall),
    /// A call on claims or locks of files, which a mandated board may execute by itself. Answered
    /// like `Call::Strong`.
    Claims {
        /// A transaction or a listing.
        call: Box<StrongCall>,
        /// The claim must also exclude a board that is only cut off.
        is_strict: bool,
    },
}

/// The reply to a [`InternalCall`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InternalReply {
    /// Every storage member.
    Boards(Vec<BoardData>),
    /// The time up to which this board has every write, in milliseconds since 1970. `None` if its
    /// store cannot stand in for the ring.
    Survivor(Option<u64>),
    /// The space for files, and their replicas.
    Replicas(Box<FileReplicas>),
    /// The availability of the files in a ring of two.
    Pair(PairState),
    /// What the board knows of itself besides its overview.
    Status(Box<crate::status::BoardStatus>),
    /// The boards that take no part in the ring.
    Excluded(Vec<ExcludedBoard>),
    /// The other rings on the LAN, and the waiting boards of earlier releases.
    Outsiders(crate::outsider::Outsiders),
    /// `None` while a board that is left alone has yet to find out.
    Incomplete(Option<Box<IncompleteFiles>>),
}
