//! Disks that have failed, are full, or are not used.

use crate::health::alert::{Action, Alert, AlertKind as K};
use crate::health::board::{Board, Reader};
use crate::health::wording::Wording;

const CHECK_DISK: &str = "Check the disk and its cable, or replace it and keep the old one.";
const MAKE_ROOM: &str = "Free some space under Files, or use a larger SD card or disk.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disk {
    /// The disk of a board has failed a probe, for this reason.
    Failed(Board, String),
    /// A board runs without a disk, under a temporary identity.
    Missing {
        board: Board,
        /// Only the board itself knows it.
        reason: Option<String>,
        /// The offline member at its address.
        former: Option<Board>,
    },
    /// This board's store cannot be opened, for this reason.
    StoreUnusable(String),
    /// The store is closed or read-only. The reason has its own remedy.
    StoreLimited {
        state: &'static str,
        reason: String,
    },
    RosterNotSaved(String),
    KeysNotSaved(String),
    /// A board refuses puts.
    Full(Board),
    /// The same of this board, which has the figures.
    OwnFull {
        free_bytes: u64,
        needed_bytes: u64,
    },
    /// A board has no room for blocks. `costs_replicas`: too few others have room.
    FullForFiles {
        board: Board,
        costs_replicas: bool,
    },
    /// A board keeps files on its SD card beside a blank disk.
    Unused(Board),
}

impl Disk {
    // Long function: one arm for each problem.
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        let own = |code, word, wording| {
            Alert::own(code, K::DiskFailed, (reader, word), wording).with(Action::FixDisk)
        };
        let failed = |code, board, wording| {
            Alert::of_board(code, K::DiskFailed, (board, "disk"), wording).with(Action::FixDisk)
        };
        let full = |code, board, wording| {
            Alert::of_board(code, K::DiskFull, (board, "full"), wording).with(Action::MakeRoom)
        };
        match self {
            Disk::Failed(board, reason) => {
                let wording = Wording::new(
                    format!("The disk of {} has failed", reader.name_or_this(board)),
                    CHECK_DISK,
                    format!(
                        "The reason: {reason}. Its replicas cannot be relied on. Restart that \
                         board afterwards."
                    ),
                );
                failed("disk_failed", board, wording)
            }
            Disk::Missing {
                reason: Some(reason),
                ..
            } => {
                let wording = Wording::new(
                    "This board has no working disk",
                    CHECK_DISK,
                    format!(
                        "The reason: {reason}. It stores no replicas, and runs under a temporary \
                         identity. While no other board is online, it serves what it can still \
                         read. Check the device that holds its data (`dmesg`), and restart the \
                         board."
                    ),
                );
                own("no_disk", "disk", wording)
            }
            Disk::Missing { board, .. } => {
                let wording = Wording::new(
                    format!(
                        "{} has no working disk, so it stores no copies",
                        reader.name(board)
                    ),
                    CHECK_DISK,
                    "Its own web page shows the cause, and so does `roundel status` on it.",
                );
                failed("member_without_disk", board, wording)
            }
            Disk::StoreUnusable(reason) => {
                let details = format!("The reason: {reason}. Fix the cause and restart the board.");
                own(
                    "store_unusable",
                    "disk",
                    Wording::new("The store cannot be used", CHECK_DISK, details),
                )
            }
            Disk::StoreLimited { state, reason } => {
                let wording = Wording::new(
                    format!("The store is {state}"),
                    CHECK_DISK,
                    format!("The reason: {reason}."),
                );
                own("store_limited", "disk", wording)
            }
            Disk::RosterNotSaved(reason) => {
                let wording = Wording::new(
                    "The member list could not be saved",
                    "Check the SD card or disk.",
                    format!("The reason: {reason}."),
                );
                own("members_not_saved", "RosterNotStored", wording)
            }
            Disk::KeysNotSaved(reason) => {
                let wording = Wording::new(
                    "The ring's secret could not be saved",
                    "Check the SD card or disk, but do not restart the board yet.",
                    format!(
                        "A restart now may lock this board out of the ring. The reason: {reason}."
                    ),
                );
                own("cluster_keys_not_saved", "KeysNotStored", wording)
            }
            Disk::Full(board) => {
                let headline = format!(
                    "The disk of {} is full, so it refuses puts",
                    reader.name_or_this(board)
                );
                full("disk_full", board, Wording::new(headline, MAKE_ROOM, ""))
            }
            Disk::OwnFull {
                free_bytes,
                needed_bytes,
            } => {
                let headline = format!(
                    "This board's disk is nearly full ({} MiB free, {} needed), so it refuses puts",
                    free_bytes >> 20,
                    needed_bytes >> 20
                );
                full(
                    "own_disk_full",
                    reader.me,
                    Wording::new(headline, MAKE_ROOM, ""),
                )
                .naming_its_finder(reader)
            }
            Disk::FullForFiles {
                board,
                costs_replicas,
            } => {
                let (effect, advice) = match costs_replicas {
                    true => ("they lack a copy", "Give that board a larger disk."),
                    false => ("the others store them", "You need not do anything."),
                };
                let name = reader.name_or_this(board);
                let headline =
                    format!("The disk of {name} has no room for more files, so {effect}");
                full(
                    "disk_full_for_files",
                    board,
                    Wording::new(headline, advice, ""),
                )
            }
            Disk::Unused(board) => {
                let wording = Wording::new(
                    format!("{} does not use its disk", reader.name(board)),
                    "Choose Erase and use on the web page, or unplug the disk if it holds data \
                     that you need.",
                    "Its files are on the SD card, which is small and wears out.",
                );
                Alert::of_board(
                    "disk_unused",
                    K::DiskUnused,
                    (board, "unused disk"),
                    wording,
                )
                .with(Action::UseDisk)
            }
        }
    }
}
