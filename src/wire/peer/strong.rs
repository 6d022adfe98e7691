//! Messages about strong keys. `proto/consensus` describes the protocol between voters, and
//! `proto/board/strong` the protocol between voters and their clients.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::strong::capacity::{Limit, Usage};
use roundel_base::strong::etcd::{EtcdCall, EtcdError, EtcdResult};
use roundel_base::strong::request::{Answer, Request, Revision, WatchPage};
use roundel_base::strong::{self as base, Ballot, Entry, LogId, LogPosition, Snapshot, Voter};

/// A message about the strong keys of a ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Strong {
    /// The sender's ring. Messages from another ring are dropped.
    pub ring: ClusterId,
    /// Incremented with each consensus group that starts in this ring; 0 if the sender knows of
    /// none. Messages between voters apply only within the same epoch.
    pub epoch: u16,
    /// The content of the message.
    pub body: Body,
}

/// The content of a [`Strong`] message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// A consensus message from voter to voter.
    Consensus(Box<Consensus>),
    /// One part of a consensus message that is too long for a frame.
    Part(Part),
    /// Acknowledges a part.
    Taken {
        /// The number of the message that the part belongs to.
        number: u64,
        /// Bytes received so far: the offset of the next part.
        from: u32,
    },
    /// Requests the current voters.
    Who,
    /// The voters, as far as the sender knows them.
    Voters(Voters),
    /// Requests permission to bootstrap a group, if none exists.
    Begin {
        /// Boards that have withdrawn their own attempt to bootstrap.
        with: Vec<Id>,
    },
    /// The sender permits this board, and no other, to bootstrap a group. It has persisted that
    /// promise.
    Granted(Id),
    /// Asks the receiver to bootstrap a group, since it has the lowest id among the online boards.
    Found,
    /// Too many logs are lost and the receiver's is the best. The receiver must query all logs and
    /// recover from its own.
    Recover,
    /// The sender is about to stop and will be back.
    Pauses,
    /// The sender has stepped down and asks the receiver to take over as leader.
    Lead,
    /// Whether the sender can vote. It cannot while it stores keys of a ring that ended in a merge.
    Votes(bool),
    /// A client's request.
    Ask(Box<ClientRequest>),
    /// The leader has received the request.
    Heard {
        /// The board that sent the request.
        board: Id,
        /// The request's number on that board.
        number: u64,
    },
    /// The reply to a client's request.
    Told {
        /// The board that sent the request.
        board: Id,
        /// The request's number on that board.
        number: u64,
        /// The reply.
        told: Box<ClientReply>,
    },
    /// Requests a summary of the receiver's log. The number distinguishes the reply from earlier
    /// ones.
    Inquire(u64),
    /// The reply to a log query.
    Account(Box<LogReport>),
    /// The leader tells a board without a vote how full the strong keys are.
    Usage(Usage),
}

/// A board's reply to a log query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    /// The number of the query.
    pub number: u64,
    /// The board's log, if it has one.
    pub log: Option<LogSummary>,
    /// Boards that the owner has declared lost, in a call to the sender.
    pub lost: Vec<Id>,
}

/// The properties of a log that an election depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSummary {
    /// The id under which the log votes, or `None` if the storage was damaged.
    pub name: Option<LogId>,
    /// The position of the last entry.
    pub end: LogPosition,
    /// The latest voter configuration in the log.
    pub voters: base::Voters,
}

/// A part of a long message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The sender's number for the message.
    pub number: u64,
    /// The byte offset of this part.
    pub from: u32,
    /// The length of the whole message in bytes.
    pub length: u32,
    /// The bytes of this part.
    pub bytes: Bytes,
}

/// The voters and the leader, as one board knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters {
    /// The boards that vote. Empty if the sender knows of no group.
    pub boards: Vec<Id>,
    /// The log index of this configuration.
    pub since: u64,
    /// The current leader.
    pub leader: Option<Id>,
}

/// A request that a board sends to a voter on behalf of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRequest {
    /// The board that sends the request.
    pub board: Id,
    /// The boot count of that board.
    pub start: u64,
    /// The request's number on that board.
    pub number: u64,
    /// The board has received the replies to all requests up to this number.
    pub heard: u64,
    /// The number of times that the request was forwarded.
    pub hops: u8,
    /// The requested operation.
    pub wish: ClientOp,
}

/// The operation of a [`ClientRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientOp {
    /// Proposes a log entry.
    Act(Request),
    /// Reads a key.
    Read {
        /// The key to read.
        key: Key,
        /// A stale read is acceptable, so any voter may reply from its local state.
        may_be_old: bool,
    },
    /// Watches the keys below a prefix.
    Watch {
        /// The key prefix to watch.
        prefix: String,
        /// Return the changes after this revision, or the current keys if `None`.
        since: Option<Revision>,
        /// When listing the current keys, start after this one.
        after: Option<Key>,
        /// Milliseconds to wait for a change if there is none yet.
        wait_ms: u32,
    },
    /// Renews a lease.
    Renew(Revision),
    /// Requests the usage statistics.
    Figures,
    /// Requests a position in the queue of a lock. Answered by [`ClientReply::Turn`].
    Queue {
        /// The key of the lock.
        key: Key,
        /// The hash of the value that the client will store there.
        holder: Id,
        /// The client waits at most this long.
        wait_ms: u32,
    },
    /// A call of etcd's API that does not write. Answered by [`ClientReply::Etcd`], or by the first
    /// [`ClientReply::Chunk`].
    Etcd(EtcdCall),
    /// Requests the next chunk of a large reply.
    Chunk {
        /// The reply.
        reply: LargeReply,
        /// The bytes received so far.
        offset: u32,
    },
    /// Lists the keys below a prefix in descending order. From protocol 11 on.
    ListReverse {
        /// Keys start with this.
        prefix: String,
        /// Keys come before this.
        before: Option<Key>,
    },
}

/// Identifies a reply that exceeds a frame. The leader keeps it for a few seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LargeReply {
    /// The number of the request on its board.
    pub number: u64,
    /// The revision at which the keys were read.
    pub revision: Revision,
    /// The bytes of the encoded [`EtcdResult`].
    pub length: u32,
}

/// The reply to a [`ClientRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientReply {
    /// The log entry was committed.
    Done {
        /// The result of applying the entry.
        answer: Answer,
        /// The number of boards that have persisted the entry.
        copies: u8,
    },
    /// The result of a read.
    Value {
        /// The value and its revision, if the key exists.
        found: Option<(Value, Revision)>,
        /// The number of voters that confirm the result.
        copies: u8,
    },
    /// The key is still an ordinary item, because there was no room for it.
    Ordinary,
    /// The result of a watch.
    Seen(WatchPage),
    /// The lease was renewed for this many seconds; `None` if it has ended.
    Lease(Option<u32>),
    /// The usage statistics.
    Figures(Stats),
    /// Nothing was done, for this reason.
    Refused(String),
    /// Nothing was written, because of this limit.
    NoRoom(Limit),
    /// Try to take the lock now: it is the client's turn, or its wait is over.
    Turn,
    /// The revision at which a call of etcd's API was served, and its result.
    Etcd(Revision, Result<EtcdResult, EtcdError>),
    /// A chunk of a large reply.
    Chunk {
        /// The reply.
        reply: LargeReply,
        /// The byte offset of this chunk.
        offset: u32,
        /// The bytes. Empty if the leader no longer has the reply, so the call must be repeated.
        bytes: Bytes,
    },
}

/// Usage statistics of the strong keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stats {
    /// The revision of the last change.
    pub revision: Revision,
    /// The number of keys.
    pub items: u64,
    /// The bytes of all keys and values.
    pub bytes: u64,
    /// The number of leases.
    pub leases: u64,
}

/// A message between voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consensus {
    /// A candidate requests a vote.
    RequestVote {
        /// The candidate's ballot, higher than any that it knows.
        ballot: Ballot,
        /// The candidate.
        voter: Voter,
        /// The last position of the candidate's log.
        end: LogPosition,
        /// The candidate's commit index.
        decided: u64,
    },
    /// Grants a vote.
    Vote {
        /// The ballot of the request.
        ballot: Ballot,
        /// The sender.
        voter: Voter,
        /// The last log position that the sender vouches for.
        end: LogPosition,
        /// `tail` starts after this index.
        from: u64,
        /// The entries that the candidate lacks, if the sender is ahead and still has them.
        tail: Vec<Entry>,
    },
    /// Replicates the leader's entries, like Raft's AppendEntries.
    Append {
        /// The leader's ballot.
        ballot: Ballot,
        /// The leader.
        voter: Voter,
        /// The last position of the leader's log on disk.
        kept: LogPosition,
        /// The position of the entry before `entries`.
        before: LogPosition,
        /// The entries in order. If empty, the message confirms leadership or announces the commit
        /// index.
        entries: Vec<Entry>,
        /// The leader's commit index.
        decided: u64,
        /// The round of leadership confirmation, returned in the reply.
        round: u64,
    },
    /// The reply to `Append` and `Install`.
    Appended {
        /// The leader's ballot.
        ballot: Ballot,
        /// The sender.
        voter: Voter,
        /// The sender's log matches the leader's up to this index. `None` if the entry before those
        /// that were sent does not match.
        matched: Option<u64>,
        /// The index to try next, if nothing matched.
        hint: u64,
        /// The round of the request.
        round: u64,
    },
    /// Sends a snapshot in place of entries that the leader has compacted.
    Install {
        /// The leader's ballot.
        ballot: Ballot,
        /// The leader.
        voter: Voter,
        /// The snapshot's position and voters.
        snapshot: Snapshot,
        /// The encoded state with all keys.
        state: Bytes,
        /// The round of leadership confirmation, returned in the reply.
        round: u64,
    },
    /// The sender has started and asks what the receiver remembers of its votes and
    /// acknowledgements.
    CheckIn {
        /// The sender.
        voter: Voter,
    },
    /// The reply to `CheckIn`.
    Known {
        /// The voter that checked in.
        voter: Voter,
        /// The highest ballot that this voter has promised.
        promised: Ballot,
        /// The latest log position that this voter has acknowledged to the leader of that ballot.
        acked: LogPosition,
        /// The last position of the replying board's own log.
        end: LogPosition,
    },
    /// Rejects a message, because a higher ballot was promised.
    Refused {
        /// The higher ballot.
        promised: Ballot,
    },
}
