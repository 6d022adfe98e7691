//! The reason why a call on strong keys timed out, and its message.

use std::fmt;

use crate::id::Id;

const ADVICE: &str =
    "bring it back, or strike it off with `roundel nodes --forget ID` if it is lost for good";

/// The state of the voters when a call on strong keys timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumTimeout {
    /// The most likely cause.
    pub cause: QuorumTimeoutCause,
    /// The number of boards that form a quorum.
    pub needed: usize,
    /// The offline boards that are waited for.
    pub offline: Vec<Id>,
    /// Their names.
    pub offline_names: Vec<String>,
    /// The names of online boards that run a release without strong keys.
    pub outdated_names: Vec<String>,
}

/// The most likely cause of a [`QuorumTimeout`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumTimeoutCause {
    /// Too few online boards have a log, and an offline one may have a newer log.
    LogsOffline,
    /// A group of voters exists, and none of them is online.
    AllVotersOffline,
    /// No group of voters exists yet, and too few boards are online to found one.
    TooFewToBootstrap {
        /// The online boards that hold replicas.
        online: usize,
    },
    /// No group of voters exists yet, and an offline board may have begun to found one.
    BootstrapBlocked,
    /// The boards are founding a group of voters.
    Bootstrapping,
    /// A quorum is online, and did not answer.
    NoAnswer,
    /// Of two voters, the one with the casting vote is offline.
    CastingVoteOffline,
    /// Fewer voters than a quorum are online.
    TooFewVoters {
        /// The online voters.
        online: usize,
        /// All voters.
        voters: usize,
    },
}

impl fmt::Display for QuorumTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (names, needed) = (self.offline_names.join(", "), self.needed);
        match self.cause {
            QuorumTimeoutCause::LogsOffline => write!(
                f,
                "too few of the boards that are there have the strong keys, and another may have \
                 newer ones. Absent: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::AllVotersOffline => write!(
                f,
                "no board that decides on strong keys is online. Absent: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::TooFewToBootstrap { online } => write!(
                f,
                "nobody decides on strong keys yet: that begins once {needed} of the boards that \
                 keep copies are there, and {online} are. Absent: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::BootstrapBlocked => write!(
                f,
                "the boards have not agreed on who decides on strong keys, and may be waiting for \
                 another. Absent: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::Bootstrapping => {
                f.write_str("the boards are agreeing on who decides on strong keys; try again")
            }
            QuorumTimeoutCause::NoAnswer => {
                f.write_str("the boards that decide on strong keys did not answer; try again")
            }
            QuorumTimeoutCause::CastingVoteOffline => write!(
                f,
                "of the two boards that decide on strong keys the one with the casting vote is \
                 absent: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::TooFewVoters { online, voters } => write!(
                f,
                "{online} of the {voters} boards that decide on strong keys are there, and \
                 {needed} have to be. Absent: {names}; {ADVICE}"
            ),
        }?;
        if self.outdated_names.is_empty() {
            return Ok(());
        }
        let names = self.outdated_names.join(", ");
        write!(
            f,
            ". Update {names}: a release without strong keys runs there"
        )
    }
}
