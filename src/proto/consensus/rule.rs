//! The rules that keep what was decided. Tests break one of them at a time and have to notice.

/// A rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// Of two voters only one decides alone.
    CastingVote,
    /// Voters change only when the old ones and the new ones agree.
    BothMajorities,
    /// A vote of somebody whose log is ahead does not count.
    NoneAhead,
    /// A leader's copy counts once it is on its card.
    OwnCopyKept,
    /// Copies of an entry are counted only by the leader that made it.
    OwnBallotCounted,
    /// A leader that is asked for a value asks whether it still leads.
    ReadsConfirmed,
}

/// The rule holds: always, but for tests that break it.
#[cfg(not(test))]
pub(super) const fn holds(_: Rule) -> bool {
    true
}

#[cfg(test)]
thread_local! {
    /// The rule that this thread breaks.
    pub(super) static BROKEN: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub(super) fn holds(rule: Rule) -> bool {
    BROKEN.get() != Some(rule)
}
