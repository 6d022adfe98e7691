//! Boards whose release is too old for what the ring does.

use crate::health::alert::{Action, Alert, AlertKind as K};
use crate::health::board::{Board, Reader};
use crate::health::wording::{Wording, some_of};

const UPDATE: &str = "Update it under Boards on the web page.";

#[derive(Clone, Debug)]
pub enum Release {
    WithoutScripts(Vec<Board>),
    WithoutStrongKeys(Vec<Board>),
    WithoutCertificate(Vec<Board>),
    WithoutOwnership(Vec<Board>),
    /// These boards cannot read these definitions.
    WithoutDefinitions(Vec<Board>, Vec<String>),
    /// This private ring refuses a board that cannot encrypt.
    WithoutEncryption(Board),
    /// This ring refuses a board that lacks its storage format.
    WithoutFormat(Board),
    /// This ring cannot upgrade to the format of another, for this reason.
    CannotMerge(String),
}

impl Release {
    // Long function: one arm for each problem.
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        let own = |code, word, wording| Alert::own(code, K::OldRelease, (reader, word), wording);
        let older =
            |boards, fact: &str| format!("The older software on {} {fact}", reader.list(boards));
        let alert = match self {
            Release::WithoutScripts(boards) => {
                let headline = older(
                    boards,
                    "does not run scripts, and writes made there do not fire triggers",
                );
                own(
                    "release_without_scripts",
                    "ProgramPassedOver",
                    Wording::new(headline, UPDATE, ""),
                )
            }
            Release::WithoutStrongKeys(boards) => {
                let wording = Wording::new(
                    older(boards, "does not support strong keys"),
                    "Update it, and use another board until then.",
                    "A get there does not find them, and a put there does not change them.",
                );
                own(
                    "release_without_strong_keys",
                    "StrongKeysPassedOver",
                    wording,
                )
            }
            Release::WithoutCertificate(boards) => {
                let headline = older(
                    boards,
                    "cannot use the imported certificate, and presents its self-signed one",
                );
                own(
                    "release_without_certificate",
                    "DefinitionsUnreadable",
                    Wording::new(headline, UPDATE, ""),
                )
            }
            Release::WithoutOwnership(boards) => {
                let wording = Wording::new(
                    older(
                        boards,
                        "lets anyone on this network read all keys, and perhaps files",
                    ),
                    UPDATE,
                    "Until the ring is confirmed, they can also change keys and files there.",
                );
                own("release_without_ownership", "OpenToGuests", wording)
            }
            Release::WithoutDefinitions(boards, names) => {
                let names = some_of(names.iter().cloned(), names.len());
                let wording = Wording::new(
                    older(boards, &format!("cannot use these definitions: {names}")),
                    UPDATE,
                    "Scripts that need them may fail there.",
                );
                own(
                    "release_without_definitions",
                    "DefinitionsUnreadable",
                    wording,
                )
            }
            Release::WithoutEncryption(board) => {
                let wording = Wording::new(
                    format!(
                        "{board} runs older software that cannot encrypt its links, so this \
                         private ring refuses it"
                    ),
                    "Update it on its own web page.",
                    "That board does not protect the values it still has. To let it in as it is, \
                     run `roundel key private off`.",
                );
                own("release_without_encryption", "Unencrypted", wording)
            }
            Release::WithoutFormat(board) => {
                let wording = Wording::new(
                    format!(
                        "{board} runs an older release or is testing an update, so it cannot join \
                         this ring"
                    ),
                    "Update it, and it will join.",
                    "This ring has a newer storage format. That board keeps its data.",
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
