//! Strong keys that are unavailable, or near their limits.

use crate::strong::capacity::Limit;
use crate::text::counted;

use crate::health::alert::{Action, Alert, AlertKind as K};
use crate::health::board::{Board, Reader};
use crate::health::wording::{Wording, when};

const UNAVAILABLE: &str = "Strong keys and locks are unavailable";
const RECONNECT: &str = "Reconnect a board that is offline.";
const REMOVE: &str = "Or remove it with `roundel nodes --forget NAME` if it is permanently lost.";
const MAKE_ROOM: &str = "Remove strong keys that you no longer need.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Strong {
    /// `needed` of `voter_count` voters must be online.
    VotersOffline {
        offline: Vec<Board>,
        voter_count: usize,
        needed: usize,
    },
    /// These offline boards may have newer values.
    LogsOffline(Vec<Board>),
    /// This many keys of a merged ring wait for room.
    Waiting(usize),
    /// Keys of an older release do not fit: the first ones, and their number.
    NotConverted(Vec<String>, usize),
    /// Puts that an older release has accepted are not in effect: the first keys, and their number.
    NotAdopted(Vec<String>, usize),
    /// This percentage of a limit is in use.
    NearLimit(Limit, u64),
}

impl Strong {
    // Long function: one arm for each problem.
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        let own = |code, word, wording| {
            Alert::own(code, K::StrongKeys, (reader, word), wording).with(Action::ShowBoards)
        };
        let first = |names: &[String], count| {
            format!("{}{}", names.join(", "), when(count > names.len(), ", ..."))
        };
        match self {
            Strong::VotersOffline {
                offline,
                voter_count,
                needed,
            } => {
                let details = format!(
                    "{needed} of {} must be online{}. Offline: {}. {REMOVE}",
                    counted(*voter_count, "voter"),
                    when(*voter_count == 2, ", including the tie-breaker"),
                    reader.list(offline)
                );
                own(
                    "voters_offline",
                    "VotersAbsent",
                    Wording::new(UNAVAILABLE, RECONNECT, details),
                )
            }
            Strong::LogsOffline(boards) => {
                let details = format!(
                    "Too few online boards have them, and an offline board may have newer values. \
                     Offline: {}. {REMOVE}",
                    reader.list(boards)
                );
                own(
                    "strong_keys_offline",
                    "LogsAbsent",
                    Wording::new(UNAVAILABLE, RECONNECT, details),
                )
            }
            Strong::Waiting(count) => {
                let wording = Wording::new(
                    format!(
                        "This board holds {} from a merged ring that cannot be added",
                        counted(*count, "strong key")
                    ),
                    MAKE_ROOM,
                    "The limits are 16,384 keys and 8 MiB. Waiting keys are added within ten \
                     minutes once there is room.",
                );
                own("strong_keys_waiting", "StrongKeysWait", wording)
            }
            Strong::NotConverted(names, count) => {
                let wording = Wording::new(
                    format!(
                        "The limits of 16,384 strong keys and 8 MiB leave no room for {} that an \
                         older release stored below strong/",
                        counted(*count, "key")
                    ),
                    MAKE_ROOM,
                    format!(
                        "Then put these again: {}. Until then, such keys remain ordinary keys.",
                        first(names, *count)
                    ),
                );
                own("strong_keys_not_converted", "StrongKeysOrdinary", wording)
            }
            Strong::NotAdopted(names, count) => {
                let wording = Wording::new(
                    "Puts that this board accepted while it ran a release without strong keys are \
                     not in effect",
                    "Check these keys, and put the values that you still want again.",
                    format!(
                        "The keys are {} ({count} in all). `roundel get` shows their values.",
                        first(names, *count)
                    ),
                );
                own("strong_puts_not_adopted", "StrongPutsNotAdopted", wording)
            }
            Strong::NearLimit(limit, percent) => {
                let wording = Wording::new(
                    format!("The strong keys use {percent} % of their limit of {limit}"),
                    MAKE_ROOM,
                    format!("Puts fail when it is reached: {}.", limit.remedy()),
                );
                Alert::new(
                    "strong_keys_near_limit",
                    K::NearLimit,
                    "StrongKeysNearLimit",
                    wording,
                )
            }
        }
    }
}
