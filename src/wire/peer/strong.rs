//! Messages about strong keys. `proto/consensus` tells the story of the voters, and
//! `proto/board/strong` that of those who ask them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::strong::capacity::{Limit, Usage};
use roundel_base::strong::request::{Answer, Request, Revision, Seen};
use roundel_base::strong::{self as base, Ballot, End, Entry, LogId, Snapshot, Voter};

/// A message about the strong keys of a ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Strong {
    /// The sender's ring. Another one's messages are dropped.
    pub ring: ClusterId,
    /// Rises with each group that begins in this ring; 0: the sender knows of none. Messages
    /// between voters are for those of the same epoch.
    pub epoch: u16,
    /// What it says.
    pub body: Body,
}

/// What such a message says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// From voter to voter.
    Consensus(Box<Consensus>),
    /// A part of one that is too long.
    Part(Part),
    /// This part is there.
    Taken {
        /// As the part said.
        number: u64,
        /// As well.
        from: u32,
    },
    /// Who votes?
    Who,
    /// Those who vote, as far as the sender knows.
    Voters(Voters),
    /// May the sender begin a group, if none is there?
    Begin {
        /// These boards have given up to begin one themselves.
        with: Vec<Id>,
    },
    /// The sender lets this board begin one, and no other. It has that on its card.
    Granted(Id),
    /// Begin a group: the receiver has the lowest id among those who are there.
    Found,
    /// Too many logs are lost, and the receiver's is the best: ask for all, and go on with it.
    Recover,
    /// The sender stops in a moment and will be back.
    Pauses,
    /// Lead: the sender does not any longer.
    Lead,
    /// Whether the sender can vote. It cannot while its card has keys of a ring that has ended.
    Votes(bool),
    /// Something that a client wants.
    Ask(Box<Ask>),
    /// The leader has it.
    Heard {
        /// Whose it is.
        board: Id,
        /// Its number there.
        number: u64,
    },
    /// What became of it.
    Told {
        /// Whose it was.
        board: Id,
        /// Its number there.
        number: u64,
        /// The answer.
        told: Box<Told>,
    },
    /// Which log has the receiver? The number tells the answer from earlier ones.
    Inquire(u64),
    /// The answer.
    Account(Box<Account>),
    /// The leader tells a board without a vote how full the strong keys are. Protocol 5.
    Usage(Usage),
}

/// A board's answer to [`Body::Inquire`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// The number of the question.
    pub number: u64,
    /// Its log, if it has one.
    pub log: Option<Outline>,
    /// Boards that the owner has given up for lost, by a call to the sender.
    pub lost: Vec<Id>,
}

/// All that an election depends on of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline {
    /// The name by which it votes. None: its card was damaged.
    pub name: Option<LogId>,
    /// Its end.
    pub end: End,
    /// The latest voters that it names.
    pub voters: base::Voters,
}

/// A part of a long message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The sender's number of the message.
    pub number: u64,
    /// Bytes before this part.
    pub from: u32,
    /// Bytes of the whole.
    pub length: u32,
    /// These.
    pub bytes: Bytes,
}

/// Who votes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters {
    /// Their boards; none: the sender has heard of no group.
    pub boards: Vec<Id>,
    /// The place in the log that says so.
    pub since: u64,
    /// The board that leads them.
    pub leader: Option<Id>,
}

/// What a client of a board wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ask {
    /// The board.
    pub board: Id,
    /// How often it has started.
    pub start: u64,
    /// Its number there.
    pub number: u64,
    /// The board has the answers to all up to this one.
    pub heard: u64,
    /// Times that it was passed on.
    pub hops: u8,
    /// What is wanted.
    pub wish: Wish,
}

/// See [`Ask`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wish {
    /// An entry of the log.
    Act(Request),
    /// The value under a key.
    Read {
        /// The key.
        key: Key,
        /// Any voter may answer from its memory.
        may_be_old: bool,
    },
    /// What changes below a prefix.
    Watch {
        /// The prefix.
        prefix: String,
        /// Since then; none: what is there.
        since: Option<Revision>,
        /// Of what is there, only keys after this one.
        after: Option<Key>,
        /// If nothing has changed, something may within this time.
        wait_ms: u32,
    },
    /// A lease is to go on.
    Renew(Revision),
    /// How much there is.
    Figures,
    /// A position in the queue of a lock. Answered by [`Told::Turn`]. Protocol 5.
    Queue {
        /// The key of the lock.
        key: Key,
        /// The hash of the value that the client will store there.
        holder: Id,
        /// The client waits at most this long.
        wait_ms: u32,
    },
}

/// What became of a wish.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Told {
    /// An entry was decided.
    Done {
        /// What it came to.
        answer: Answer,
        /// Cards that have it.
        copies: u8,
    },
    /// The value, if there is one.
    Value {
        /// With its version.
        found: Option<(Value, Revision)>,
        /// Voters that stand behind the answer.
        copies: u8,
    },
    /// The key is an ordinary one: there was no room for it.
    Ordinary,
    /// What was seen.
    Seen(Seen),
    /// The lease goes on for so many seconds; none: it is over.
    Lease(Option<u32>),
    /// How much there is.
    Figures(Figures),
    /// Nothing was done, for this reason.
    Refused(String),
    /// Nothing was written, because of this limit. Protocol 5.
    NoRoom(Limit),
    /// Try to take the lock now: it is the client's turn, or its wait is over. Protocol 5.
    Turn,
}

/// How much there is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Figures {
    /// The last change.
    pub revision: Revision,
    /// Keys.
    pub items: u64,
    /// Bytes of their names and values.
    pub bytes: u64,
    /// Leases.
    pub leases: u64,
}

/// A message between voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consensus {
    /// May I lead by this ballot?
    RequestVote {
        /// Higher than any that the sender knows.
        ballot: Ballot,
        /// The sender.
        voter: Voter,
        /// Where its log ends.
        end: End,
        /// The last place that it knows to be decided.
        decided: u64,
    },
    /// The receiver may.
    Vote {
        /// As asked.
        ballot: Ballot,
        /// The sender.
        voter: Voter,
        /// Where the log ends that it speaks for.
        end: End,
        /// `tail` begins after this place.
        from: u64,
        /// What the receiver lacks, if the sender is ahead and still has it.
        tail: Vec<Entry>,
    },
    /// Entries of the leader.
    Append {
        /// The leader's.
        ballot: Ballot,
        /// The leader.
        voter: Voter,
        /// Where its log ends on flash.
        kept: End,
        /// The entry before these.
        before: End,
        /// In order; none: the leader asks whether it still leads, or tells what is decided.
        entries: Vec<Entry>,
        /// The last place that is decided.
        decided: u64,
        /// Returned in the answer.
        round: u64,
    },
    /// The answer to entries, and to a snapshot.
    Appended {
        /// The leader's.
        ballot: Ballot,
        /// The sender.
        voter: Voter,
        /// Its log is that of the leader up to this place. None: it has another entry before those
        /// that were sent.
        matched: Option<u64>,
        /// Where to try next, if nothing matched.
        hint: u64,
        /// Of the question.
        round: u64,
    },
    /// The state in place of entries that the leader does not keep any more.
    Install {
        /// The leader's.
        ballot: Ballot,
        /// The leader.
        voter: Voter,
        /// What it stands for.
        snapshot: Snapshot,
        /// All keys.
        state: Bytes,
        /// Returned in the answer.
        round: u64,
    },
    /// The sender has started: what does the receiver remember of it?
    CheckIn {
        /// The sender.
        voter: Voter,
    },
    /// What it remembers.
    Known {
        /// As asked.
        voter: Voter,
        /// The highest ballot that it has promised.
        promised: Ballot,
        /// The latest end of its log that it has acknowledged to whoever leads by that.
        acked: End,
        /// Where the log of whoever answers ends.
        end: End,
    },
    /// A higher ballot was promised.
    Refused {
        /// That one.
        promised: Ballot,
    },
}
