//! Boards whose release is too old for what the ring does.

use serde_json::json;

use crate::health::alert::{Action, Alert, AlertKind as K};
use crate::health::board::{Board, Reader};
use crate::health::wording::Wording;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Release {
    /// These boards are refused, because their release is older than the last one.
    TooOld {
        boards: Vec<Board>,
        /// One of them is a member, so an update of this board is rolled back.
        has_member: bool,
    },
    /// These boards run the last release, which serves unauthenticated clients.
    WithoutOwnership(Vec<Board>),
    /// This ring refuses a board that is not ready for its storage format.
    WithoutFormat(Board),
    /// This ring cannot upgrade to the format of another, for this reason.
    CannotMerge(String),
}

impl Release {
    // Long function: one arm for each problem.
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        let own = |code, word, wording| Alert::own(code, K::OldRelease, (reader, word), wording);
        let alert = match self {
            Release::TooOld { boards, has_member } => {
                let (they_run, page) = match boards.len() {
                    1 => ("runs", "its web page"),
                    _ => ("run", "the web page of each"),
                };
                let wording = Wording::new(
                    format!(
                        "{} {they_run} a release that is too old for this one",
                        reader.list(boards)
                    ),
                    format!("Open {page}, and update it to 0.2.0 first."),
                    "A release works only beside the one before it. No data is lost meanwhile. If \
                     you have installed roundel as a package, you can instead stop all boards, and \
                     update them together.",
                );
                Alert {
                    data: Some(json!({"has_member": has_member})),
                    ..own("release_too_old", "TooOld", wording)
                }
            }
            Release::WithoutOwnership(boards) => {
                let wording = Wording::new(
                    format!(
                        "The older software on {} lets anyone on this network read all keys, and \
                         perhaps files",
                        reader.list(boards)
                    ),
                    "Update it under Boards on the web page.",
                    "If the ring is not confirmed, they can also change keys and files there.",
                );
                own("release_without_ownership", "OpenToGuests", wording)
            }
            Release::WithoutFormat(board) => {
                let wording = Wording::new(
                    format!("{board} cannot join, because this ring has a newer storage format"),
                    "Update it on its own web page, or wait ten minutes if you just did.",
                    "A board joins once it has tested its update. It keeps its data meanwhile.",
                );
                own("release_without_format", "CannotStoreFiles", wording)
            }
            Release::CannotMerge(reason) => {
                let wording = Wording::new(
                    "This ring cannot merge with another one that has a newer storage format",
                    "Switch all boards on, and update them.",
                    format!("The reason: {reason}."),
                );
                Alert::own(
                    "format_prevents_merge",
                    K::Membership,
                    (reader, "ApartFromFiles"),
                    wording,
                )
            }
        };
        alert.with(Action::ShowBoards)
    }
}
