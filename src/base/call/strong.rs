//! Parts of calls on strong keys.

use std::time::Duration;

use crate::id::Id;
use crate::item::{Key, Value};
use crate::strong::request::{Answer, Condition, Revision, Seen, Step, Transaction};

use super::Coverage;
use super::Trouble;

/// A call that only strong keys know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StrongCall {
    /// Steps that run together, or not at all. Answered by [`StrongReply::Done`].
    Transact(Transaction),
    /// One put or remove, if all of this is true. Answered by [`Reply::Written`](super::Reply).
    Write {
        /// The conditions.
        conditions: Vec<Condition>,
        /// What is done.
        step: Step,
    },
    /// What changes below a prefix. Answered by [`StrongReply::Seen`].
    Watch {
        /// The prefix.
        prefix: String,
        /// Since then; none: what is there.
        since: Option<Revision>,
        /// Of what is there, only keys after this one.
        after: Option<Key>,
        /// If nothing has changed, something may within this time.
        wait: Duration,
    },
    /// Puts a value under a key that nobody has, with a new lease. Answered by
    /// [`StrongReply::Lease`].
    Lock {
        /// The key.
        key: Key,
        /// Tells others who has it.
        value: Value,
        /// Seconds that the lease is granted for.
        ttl_s: u32,
        /// While another has it, it is waited for so long.
        wait: Duration,
    },
    /// Has a lease go on. Answered by [`StrongReply::Lease`].
    Renew(Revision),
    /// Ends a lease. Answered by [`StrongReply::Done`].
    End(Revision),
    /// Who votes, and how much there is. Answered by [`StrongReply::State`].
    State,
}

/// The reply to a [`StrongCall`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StrongReply {
    /// An entry was decided.
    Done {
        /// What it came to.
        answer: Answer,
        /// Cards that have it.
        coverage: Coverage,
    },
    /// What was seen.
    Seen(Seen),
    /// This lease runs for so many seconds.
    Lease {
        /// Its name, which is higher than that of every earlier one.
        lease: Revision,
        /// From here on.
        ttl_s: u32,
    },
    /// The state of the strong keys.
    State(Box<StrongView>),
}

/// Who decides on strong keys, as far as a board knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VotersView {
    /// The boards that vote; none: nobody has asked for a strong key yet.
    pub voters: Vec<Id>,
    /// Of these, who is not there. With `lacks_logs`: the boards that are waited for.
    pub absent: Vec<Id>,
    /// Boards that would have to be there.
    pub needed: usize,
    /// Enough of them are there.
    pub can_decide: bool,
    /// The logs that are there elect no leader, and absent voters alone do not explain that.
    pub lacks_logs: bool,
    /// The board that leads them.
    pub leader: Option<Id>,
    /// Rises with each group that begins.
    pub epoch: u16,
}

impl VotersView {
    /// The absence that keeps strong keys from being decided, if any does.
    pub fn trouble(&self, name: impl Fn(&Id) -> String) -> Option<Trouble> {
        let names = self.absent.iter().map(name).collect();
        let trouble = match self.lacks_logs {
            true => Trouble::LogsAbsent(names),
            false => Trouble::VotersAbsent {
                names,
                voters: self.voters.len(),
                needed: self.needed,
            },
        };
        (!self.can_decide && !self.absent.is_empty()).then_some(trouble)
    }
}

/// The state of the strong keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StrongView {
    /// Who decides.
    pub voters: VotersView,
    /// What a candidate does that meets a better log.
    pub election: &'static str,
    /// The last change.
    pub revision: Revision,
    /// Keys.
    pub items: u64,
    /// Bytes of their names and values.
    pub bytes: u64,
    /// Leases.
    pub leases: u64,
}
