//! The rules that protect the council against faults and lies. Tests disable one at a time, and
//! must detect it.

/// A rule of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// A site's own messages are stored before they are sent.
    StoreBeforeSend,
    /// A lock survives a restart.
    LockRestored,
    /// A quorum is more than two thirds of the seats.
    TwoThirds,
    /// A certificate counts each seat once, however many boards sign for it.
    SeatCountedOnce,
    /// Only the proposer of a round may propose.
    ProposerChecked,
    /// A signature is valid in one council only.
    CouncilIdSigned,
    /// The old charter's seats decide an amendment.
    CharterFromNextHeight,
    /// A snapshot must match the root of its block.
    RootChecked,
    /// Messages are repeated until their height is decided.
    MessagesRepeated,
}

/// Whether a rule is enforced: always, except in tests that disable it.
#[cfg(not(test))]
pub(super) const fn is_enforced(_: Rule) -> bool {
    true
}

#[cfg(test)]
thread_local! {
    /// The rule that is disabled on this thread.
    pub(super) static BROKEN: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub(super) fn is_enforced(rule: Rule) -> bool {
    BROKEN.get() != Some(rule)
}
