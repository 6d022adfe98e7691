//! The safety rules that protect committed entries. Tests disable one at a time and must detect it.

/// A safety rule of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SafetyRule {
    /// Of two voters, only one can form a quorum alone.
    CastingVote,
    /// A change of voters needs a quorum of both the old and the new ones.
    BothMajorities,
    /// The vote of a voter whose log is ahead does not count.
    NoneAhead,
    /// The leader's own replica counts only once it is durable.
    OwnCopyDurable,
    /// A leader counts replicas only for entries of its own ballot.
    OwnBallotCounted,
    /// A leader confirms that it still leads before it serves a read.
    ReadsConfirmed,
}

/// Whether a rule is enforced: always, except in tests that disable it.
#[cfg(not(test))]
pub(super) const fn is_enforced(_: SafetyRule) -> bool {
    true
}

#[cfg(test)]
thread_local! {
    /// The rule that is disabled on this thread.
    pub(super) static BROKEN: std::cell::Cell<Option<SafetyRule>> =
        const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub(super) fn is_enforced(rule: SafetyRule) -> bool {
    BROKEN.get() != Some(rule)
}
