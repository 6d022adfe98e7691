//! The reason why a call on strong keys timed out, and its message.

use std::fmt;

use crate::id::Id;

const ADVICE: &str = "reconnect the offline boards, or remove any that are permanently lost \
     with `roundel nodes --forget ID`";
/// A voter whose disk is full or failing looks the same as a slow one.
const RETRY: &str = "try again, and see `roundel status` if this continues";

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
                "too few online boards have the strong keys, and an offline board may have newer \
                 values. Offline: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::AllVotersOffline => write!(
                f,
                "no voter for strong keys is online. Offline: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::TooFewToBootstrap { online } => write!(
                f,
                "strong keys are not available yet: they need {needed} of the boards that store \
                 replicas to be online (now: {online}). Offline: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::BootstrapBlocked => write!(
                f,
                "the boards have not elected a leader for strong keys, and may be waiting for an \
                 offline board. Offline: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::Bootstrapping => {
                write!(
                    f,
                    "the boards are electing a leader for strong keys; {RETRY}"
                )
            }
            QuorumTimeoutCause::NoAnswer => {
                write!(f, "the voters for strong keys did not answer; {RETRY}")
            }
            QuorumTimeoutCause::CastingVoteOffline => write!(
                f,
                "strong keys have two voters, and the tie-breaker is offline: {names}; {ADVICE}"
            ),
            QuorumTimeoutCause::TooFewVoters { online, voters } => write!(
                f,
                "strong keys have no quorum: {online} of {voters} voters online, {needed} needed. \
                 Offline: {names}; {ADVICE}"
            ),
        }
    }
}
