//! The rules that protect the last replica. Tests disable one at a time and must detect it.

/// A rule of `integrity`, `pair` or `separation`, wherever it is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) enum Rule {
    /// Records that may be outdated are set aside, and not dropped.
    SetAside,
    /// Boards that took this one for new are no witnesses, even after a merge of rings.
    AdmissionIsRemembered,
    /// A board that lost records is no witness.
    LossResetsHorizons,
    /// A board is no witness for what was written while it was cut off.
    HorizonEndsOffline,
    /// A record that a witness lacks is not restored.
    WitnessProvesRemoval,
    /// A board that returns to its former ring does not merge its old records into it.
    ReturnSetsAside,
    /// Freeing spares the blocks of records that are set aside.
    FreeingScansAside,
    /// Freeing stops after a loss.
    LossHoldsBlocks,
    /// A failed probe counts.
    ProbeCanFail,
    /// A probe that passed is reported.
    ProbeIsAnswered,
    /// The position of the scrub survives a restart.
    CursorIsStored,
    /// The receivers verify their data before a board leaves.
    LeaveIsVerified,
    /// A store that lacks a checkpoint of its own is quarantined.
    LineageIsChecked,
    /// No peer is a witness for records that this store has never seen it confirm.
    HorizonNeedsConfirmation,
    /// An offline board that may have the last replica of a block is not removed.
    SoleHolderStays,
    /// The blocks of removed files that are kept for a recovery are not replicated.
    KeptBlocksStayLocal,
    /// A full board drops a block only if two others have it.
    SheddingNeedsReplicas,
    /// One board of two lists files alone only with the mandate.
    ListingNeedsMandate,
    /// A board that has lost its router takes no mandate.
    MandateNeedsRouter,
    /// A board that has stalled takes no mandate.
    StallEndsPairing,
    /// A board is not paired while its peer has the mandate.
    MandateEndsPairing,
    /// A board is paired only once it was sent everything.
    PairingNeedsSync,
    /// A board remembers across restarts that it has written files alone.
    LoneWritesAreStored,
    /// If both boards have written alone, removed files come back.
    FileBeatsRemoval,
    /// Of two saves of a file whose order is unknown, both are kept.
    UnorderedSavesAreKept,
    /// Boards with one ring id find out whether they are in two rings before they exchange data.
    SidesAreCompared,
    /// One of those rings refuses writes.
    LowerRankWaits,
    /// The ring that is accepted gives up its program.
    PartingDropsProgram,
    /// What that ring has revoked stays revoked.
    PartingKeepsRevocations,
    /// Its old files do not come back into the buckets of the ring that stays.
    PartedBucketsAreCompared,
    /// A board writes no file while its buckets have yet to get their names.
    ImportStopsFileWrites,
}

#[cfg(test)]
thread_local! {
    /// The rule that is disabled on this thread.
    pub(in crate::board) static BROKEN: std::cell::Cell<Option<Rule>> =
        const { std::cell::Cell::new(None) };
}

impl Rule {
    /// Whether the rule is enforced: always, except in tests that disable it.
    #[cfg(not(test))]
    pub(in crate::board) const fn is_enforced(self) -> bool {
        true
    }

    #[cfg(test)]
    pub(in crate::board) fn is_enforced(self) -> bool {
        BROKEN.get() != Some(self)
    }
}
