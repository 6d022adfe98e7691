//! The reasons for which a board refuses a call, each with its message.
//!
//! A front end matches on the reason to choose its status code. The message says what is wrong and
//! what to do. It is the reason's `Display`, because the board also writes it to its log and sends
//! it to other boards.

use super::{CallError, QuorumTimeout};
use crate::endpoint::{Name, SocketAddr};
use crate::id::Id;
use crate::keys::Digits;

const ANOTHER_CODE: &str = "create a new one with `roundel key code` on a board of the ring";

/// The reason why a board cannot serve a valid call in its current state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailability {
    /// Too many operations are running on this board.
    #[error("the board is busy; try again in a moment")]
    Busy,
    /// The store is not open yet.
    #[error("the board is starting; try again in a second")]
    Starting,
    /// The store could not be opened, for this reason.
    #[error("the store cannot be used: {0}; see `roundel status`")]
    StoreFailed(String),
    /// The board is still looking for a ring.
    #[error(
        "this board is not in a ring yet and is searching for other boards; try again in a \
         second, or see `roundel status`"
    )]
    Searching,
    /// The board has no roster yet.
    #[error("this board is not in a ring yet; try again in a second")]
    NoRoster,
    /// The board has left its ring.
    #[error("this board has left its ring; rejoin with `roundel join ADDRESS`")]
    Left,
    /// The board is alone, so its finger table is empty.
    #[error("this board is alone, so its finger table is empty")]
    NoFingers,
    /// The board cannot route lookups yet (mode partial).
    #[error("this board is still looking for its successor in the ring; try again")]
    NoSuccessorYet,
    /// Too few boards on the path of a lookup answered.
    #[error("the lookup failed because too few boards answered; try again in a second")]
    LookupFailed,
    /// The ring is too large for a scan (mode partial).
    #[error("the ring has too many boards to scan; list the keys of each board separately")]
    TooManyToScan,
    /// A scan found no successor that answers.
    #[error("no successor answers; try again in a second")]
    NoSuccessorAnswers,
    /// The board of this name, to which a request was to be forwarded, is offline.
    #[error("board {0} is offline")]
    BoardOffline(String),
    /// The board with this id did not answer a forwarded request.
    #[error("board {} does not answer; try again", .0.short())]
    NoAnswer(Id),
    /// Another call to join is running.
    #[error("another join is in progress; try again")]
    JoinInProgress,
    /// No ring could be joined at an address.
    #[error(
        "cannot join a ring of cluster '{cluster}' at {address}: {cause}; check the address and \
         the cluster name"
    )]
    JoinFailed {
        /// The cluster name of this board.
        cluster: Name,
        /// The address that was tried.
        address: SocketAddr,
        /// The step that failed.
        cause: JoinFailure,
    },
    /// The board is already leaving.
    #[error("this board is already leaving")]
    LeaveInProgress,
    /// No other board is online to take over the items of this one.
    #[error(
        "no other board is online to take over the data; to leave without handing it over, run \
         `roundel leave --immediate`"
    )]
    NoBoardToTakeOver,
    /// An immediate leave replaced the orderly one.
    #[error("the handover was cancelled by a request to leave immediately")]
    LeftImmediately,
    /// The handoff of this board's items did not finish in time.
    #[error("the handover timed out, so this board stays a member; see `roundel status`")]
    HandoffTimedOut,
    /// The boards of these names are offline and cannot confirm the handoff.
    #[error(
        "offline boards cannot confirm the handover, so this board stays a member. Offline: {}. \
         Wait for them, remove them with `roundel nodes --forget ID`, or leave without a \
         handover: `roundel leave --immediate`",
        .0.join(", ")
    )]
    HandoffBlocked(Vec<String>),
    /// The disks of the boards of these names failed the probe before a leave, or have no room for
    /// its files.
    #[error(
        "the disk of {} is too small for this board's files or has failed, so this board stays a \
         member and keeps its data; replace that disk first, or retire its board",
        .0.join(", ")
    )]
    ReceiverFailed(Vec<String>),
    /// Records are set aside, and may be the only replicas of their keys.
    #[error(
        "a board has records set aside that no other board is known to have; see `roundel status`, \
         and try again when they are restored"
    )]
    RecordsUndecided,
    /// A call on strong keys timed out while the disks of the boards of these names refuse writes.
    #[error(
        "strong keys have no quorum, because the disk is full or has failed on {}; free some space \
         there, or see `roundel status`",
        .0.join(", ")
    )]
    DisksUnwritable(Vec<String>),
    /// The keyring was changed in memory, and could not be stored for this reason.
    #[error(
        "the change is in effect, but this board could not save it and will lose it on restart: \
         {0}; fix the storage and repeat the request"
    )]
    KeyringNotStored(String),
    /// Another rotation of the cluster key is running.
    #[error("another rotation of the cluster key is in progress; try again in a few seconds")]
    RotationInProgress,
    /// Another board replaced the cluster key during this rotation.
    #[error("another board replaced the cluster key at the same time; try again")]
    RotationSuperseded,
    /// The board is starting or has left, so it cannot try a join code.
    #[error("this board is starting or has left its ring; see `roundel status`")]
    NotReadyForCode,
    /// Another join code replaced this one.
    #[error("another join code was entered in the meantime; wait for its result")]
    CodeSuperseded,
    /// The join code was correct, and the ring has not admitted this board yet.
    #[error(
        "the join code is correct, but the ring has not admitted this board yet; see `roundel \
         status` for progress"
    )]
    AdmissionPending,
    /// No board with this cluster name was discovered.
    #[error("no board of cluster '{0}' was discovered; run `roundel doctor` to check the network")]
    NoBoardDiscovered(Name),
    /// None of the discovered boards has a valid join code.
    #[error(
        "no board of cluster '{cluster}' has a valid join code ({boards} discovered): a code \
         expires after ten minutes, five attempts or one use; {ANOTHER_CODE}"
    )]
    NoBoardHasCode {
        /// The cluster name.
        cluster: Name,
        /// The number of discovered boards.
        boards: usize,
    },
    /// Too many changes of the program are queued.
    #[error("other changes to the program are queued; try again in a second")]
    ProgramBusy,
    /// The program could not be stored, so it is unchanged.
    #[error(
        "this board could not write to its disk, so nothing has changed; see `roundel status`, or \
         send the request to another board"
    )]
    ProgramNotStored,
    /// A later release wrote the stored strong keys, and this one cannot read them.
    #[error("the strong keys on this board were written by a newer release; update this board")]
    StrongKeysTooNew,
    /// The voters did not answer a call on strong keys in time.
    #[error("{0}")]
    NoQuorum(Box<QuorumTimeout>),
    /// The ring cannot be raised, because the boards of these names do not answer.
    #[error(
        "the first use of this feature upgrades the storage format, for which every board must be \
         online. Offline: {}. Reconnect them, or remove them with `roundel nodes --forget ID`",
        .0.join(", ")
    )]
    RaiseNeedsBoards(Vec<String>),
    /// The ring cannot confirm itself, because the boards of these names do not answer.
    #[error(
        "the first bucket or secret gives the ring an owner, and every board must be online for \
         that (offline: {}); switch them on, or go on without them by `roundel key confirm`",
        .0.join(", ")
    )]
    OwnerNeedsBoards(Vec<String>),
    /// The ring cannot be raised, because the board of this name is not ready.
    #[error(
        "the first use of this feature upgrades the storage format, but {0} is still testing an \
         update; wait until its update is confirmed"
    )]
    RaiseNeedsUpdate(String),
    /// The board of this name runs the last release, which lacks the feature.
    #[error("this needs the current release on every board; update {0}")]
    NeedsRelease(String),
    /// A deadline cannot be set, because no clock is.
    #[error(
        "a value cannot expire while no board knows the time; connect the ring to the internet or \
         a time server, or leave the time to live out"
    )]
    NoClock,
    /// The boards of these names have not confirmed that they report their changes.
    #[error("the keys cannot be followed until {} answers; try again", .0.join(", "))]
    NotFollowed(Vec<String>),
    /// This board is not raised, and cannot rule out that other boards have files.
    #[error(
        "this board cannot tell whether the ring has files, because other boards are offline or \
         it has just started; see `roundel status` and try again"
    )]
    FilesUnknown,
    /// A transfer's blocks are no longer protected from being freed.
    #[error(
        "this board has left or rejoined the ring during the transfer, or the transfer stalled for \
         too long, so nothing was written; try again"
    )]
    HoldExpired,
    /// Another writer took over the claim of a conditional write.
    #[error(
        "the conditional write took too long and may or may not be stored; read the file to find \
         out"
    )]
    ClaimLost,
}

/// The cause of [`Unavailability::JoinFailed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinFailure {
    /// No link to the address could be established.
    #[error("no board answers there, or it has a different cluster key (see `roundel key --help`)")]
    Unreachable,
    /// The board at the address is in no ring that can be joined.
    #[error("the board there is not in a ring that can be joined")]
    NoRing,
}

/// The reason why a call is not valid for this board or its ring. Repeating it does not help.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The board with this id is online, so it must leave instead of being removed.
    #[error(
        "board {} cannot be removed because it is online; run `roundel leave --node ITS-ADDRESS` \
         instead",
        .0.short()
    )]
    BoardOnline(Id),
    /// The board with this id holds the only replica of the data, so it cannot be removed.
    #[error(
        "board {} cannot be removed: no other board has the data of this ring; reconnect it. If \
         it is permanently lost, start a new ring: stop the remaining boards, move their data \
         directories away and start them again (power-cycle a board that has no data partition)",
        .0.short()
    )]
    LastReplica(Id),
    /// No board of the ring has this address.
    #[error("no board of this ring is at {0}; list the boards with `roundel nodes`")]
    UnknownAddress(SocketAddr),
    /// Files need every board to know the whole roster.
    #[error("files need a ring in mode \"full\"; this one runs in mode \"partial\"")]
    FilesNeedFullMode,
    /// Expiry, the history of keys and following need mode `full`.
    #[error(
        "in mode partial, ordinary keys cannot expire, keep a history or be followed; use a ring \
         in mode full"
    )]
    ReadingsNeedFullMode,
    /// An open cluster needs no approval of boards.
    #[error("this cluster is open: every board may join")]
    OpenClusterAcceptsAll,
    /// An open cluster has no cluster key to confirm.
    #[error("this cluster is open: it has no cluster key to confirm")]
    NoKeyToConfirm,
    /// An open cluster has no cluster key to rotate.
    #[error("this cluster is open: it has no cluster key to replace")]
    NoKeyToRotate,
    /// A revoked board cannot be accepted again.
    #[error(
        "this board was revoked, and its private key may be compromised; give it a new identity: \
         run `roundel key reset --join` on it"
    )]
    BoardRevoked,
    /// The board to accept is already a member.
    #[error("this board is already a member of the ring")]
    AlreadyMember,
    /// A board cannot revoke itself.
    #[error(
        "a board cannot revoke itself; send the request to another board, or run `roundel leave`"
    )]
    RevokesItself,
    /// Only a board that is alone can ask to join another ring.
    #[error(
        "this board is in a ring with others; to move it to another ring, first run `roundel \
         leave` on it"
    )]
    NotAlone,
    /// The cluster key was configured, so pairing cannot replace it.
    #[error(
        "this board's cluster key came from a file; install the other ring's cluster key with \
         `roundel key import`"
    )]
    KeyFromFile,
    /// The fingerprint differs from the one that the owner compared.
    #[error(
        "the fingerprint has changed: it is now {} (boards: {boards}); compare it on every board \
         again",
        .digits.map_or("not computed yet".to_owned(), |digits| digits.to_string())
    )]
    FingerprintChanged {
        /// The current fingerprint; none if it is not computed yet.
        digits: Option<Digits>,
        /// The number of members.
        boards: usize,
    },
    /// The members changed while the fingerprint was being confirmed.
    #[error("boards joined or left in the meantime; compare the fingerprint again")]
    MembersChanged,
    /// An open cluster makes no join codes.
    #[error("this cluster is open: every board may join without a code")]
    OpenClusterNeedsNoCode,
    /// This board is trying a join code, so it cannot make one.
    #[error("this board is verifying a join code; wait until it has finished")]
    CodeInProgress,
    /// An open board cannot join a ring that has a cluster key.
    #[error(
        "this board is open, but join codes are for rings with a cluster key; remove `open = \
         true` from its configuration and restart it"
    )]
    OpenBoardTakesNoCode,
    /// A join code cannot replace a configured or confirmed cluster key.
    #[error(
        "this board's cluster key was set or confirmed by its owner, so a join code cannot \
         replace it. If it was revoked, run `roundel key reset --join` here and enter \
         a new code. Otherwise run `roundel key export` on a board of the ring that was not \
         revoked, then `roundel key import` here"
    )]
    KeyConfirmed,
    /// A join code admits only a board that is alone; its ring has this many boards.
    #[error("this board is in a ring of {0} boards; a code lets in a board that is alone")]
    CodeNeedsSingleBoard(usize),
    /// The board joined a ring before its join code was verified.
    #[error(
        "this board joined a ring on its own before the join code was verified; `roundel nodes` \
         shows which ring"
    )]
    JoinedWithoutCode,
    /// The join code is wrong, and no attempts are left.
    #[error("the code is wrong, and no attempts are left; {ANOTHER_CODE}")]
    CodeAttemptsExhausted,
    /// The join code is wrong, and this many attempts are left.
    #[error(
        "the code is wrong, attempts left: {0}; compare it with what was shown, or \
         {ANOTHER_CODE}"
    )]
    WrongCode(u32),
    /// A board declined the join code without a reason.
    #[error(
        "a board rejected the code without giving a reason; compare it with what was shown, or \
         {ANOTHER_CODE}"
    )]
    CodeDeclined,
    /// The join code was already used, or has expired.
    #[error("the code has been used or has expired; {ANOTHER_CODE}")]
    CodeExpired,
    /// An open ring cannot be private.
    #[error(
        "an open ring has no cluster key, so it cannot be private; remove `open = true` from the \
         configuration and restart the boards"
    )]
    PrivacyNeedsKey,
    /// A ring cannot be private before its cluster key is confirmed.
    #[error("this ring still trusts the LAN; run `roundel key confirm` first")]
    PrivacyNeedsConfirmation,
    /// A ring in mode partial cannot be private.
    #[error(
        "in mode partial no board can check that all others encrypt their links; use a ring in \
         mode full"
    )]
    PrivacyNeedsFullMode,
    /// A ring in mode partial has no program.
    #[error(
        "scripts are not available in mode partial, where no board knows all the others; set up a \
         ring in mode full"
    )]
    ProgramNeedsFullMode,
    /// A ring in mode partial has no strong keys.
    #[error(
        "a ring in mode \"partial\" has no strong keys; set up a ring with ring_mode = \"full\""
    )]
    StrongKeysNeedFullMode,
}

impl From<Unavailability> for CallError {
    fn from(reason: Unavailability) -> Self {
        CallError::NotServed {
            reason,
            outcome: None,
        }
    }
}
