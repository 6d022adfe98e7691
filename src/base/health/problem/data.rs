//! Records and files that are damaged, lost, set aside or kept under another name.

use crate::remark::Remark;
use crate::text::counted;

use crate::health::alert::{Action, Alert, AlertKind as K, Subject};
use crate::health::board::{Board, Reader};
use crate::health::wording::Wording;

const CHECK_FILES: &str = "Check whether files are missing, or removed ones have come back.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    /// Part of a board's store was damaged. `is_at_start`: this board found that when it opened it.
    Resynchronising {
        board: Board,
        is_at_start: bool,
    },
    /// No other board had that part.
    Lost {
        board: Board,
        is_at_start: bool,
    },
    /// A board has set records aside that no online board is known to have.
    Undecided(Board),
    /// A board has restored this many records that no other had.
    Restored(Board, u64),
    /// A board keeps removed records for a recovery.
    Kept {
        board: Board,
        count: u64,
        bytes: u64,
    },
    Unverified(Board),
    /// This many records of this board have failed their checksum.
    Corrupt(u64),
    /// This many files have no intact replica.
    FilesDamaged(u64),
    /// Files were kept under another name. The key comes from the remark's slot.
    Renamed {
        key: String,
        remark: Remark,
    },
}

impl Data {
    // Long function: one arm for each problem.
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        let name = |board| reader.name_or_this(board);
        match self {
            Data::Resynchronising { board, is_at_start } => {
                let wording = Wording::new(
                    format!(
                        "Part of the store of {} was damaged and is being resynchronised from the \
                         other boards",
                        name(board)
                    ),
                    "If this happens again, replace the device that holds the store.",
                    "",
                );
                let word = if *is_at_start { "Damaged" } else { "Repairing" };
                Alert::of_board("resynchronising", K::Repairing, (board, word), wording)
                    .with(Action::ShowBoards)
            }
            Data::Lost { board, is_at_start } => {
                let wording = Wording::new(
                    format!("Keys or files may be lost or outdated on {}", name(board)),
                    CHECK_FILES,
                    "Removed ones may have come back. \
                     If you have removed several boards, plug them in again. If this one runs from \
                     an old copy of its disk, put the original back. Otherwise part of its store \
                     was damaged or lost with its disk: check your backups, and run them again. \
                     For 30 days no space is freed, so that `roundel extract` can save what is \
                     left. Dismiss this with `roundel check --dismiss records`.",
                );
                let word = if *is_at_start {
                    "Damaged"
                } else {
                    "RecordsLost"
                };
                Alert::of_board("records_lost", K::RecordsLost, (board, word), wording)
                    .with(Action::CheckFiles)
            }
            Data::Undecided(board) => {
                let wording = Wording::new(
                    format!(
                        "Records are set aside on {} that no online board is known to have",
                        name(board)
                    ),
                    "Switch all boards on, and do not erase that one.",
                    "The records are restored once every board is online or has been removed.",
                );
                Alert::of_board(
                    "records_set_aside",
                    K::Repairing,
                    (board, "Undecided"),
                    wording,
                )
                .with(Action::ShowBoards)
            }
            Data::Restored(board, count) => {
                let wording = Wording::new(
                    format!(
                        "No other board had {} that {} has restored, so removed keys or files may \
                         have come back",
                        counted(*count, "record"),
                        name(board)
                    ),
                    "Check your files, and then choose Dismiss on the web page.",
                    "Or run `roundel check --dismiss records`.",
                );
                Alert::of_board(
                    "records_restored",
                    K::RecordsLost,
                    (board, "Restored"),
                    wording,
                )
                .with(Action::CheckFiles)
            }
            Data::Kept {
                board,
                count,
                bytes,
            } => {
                let wording = Wording::new(
                    format!(
                        "For a recovery, {} keeps {} that the ring has removed, with {} MB, for up \
                         to 30 days",
                        name(board),
                        counted(*count, "record"),
                        bytes.div_ceil(1_000_000)
                    ),
                    "If you miss no files, you need not do anything.",
                    "`roundel check --aside` lists them there, `--restore PREFIX` brings them \
                     back, and `roundel check --accept` deletes them.",
                );
                Alert::of_board("records_kept", K::RoomLow, (board, "Kept"), wording)
                    .with(Action::MakeRoom)
            }
            Data::Unverified(board) => {
                let wording = Wording::new(
                    format!(
                        "The data of {} has not been verified for 45 days",
                        name(board)
                    ),
                    "Choose Check now on the web page while all boards are online.",
                    "Or run `roundel check --now`.",
                );
                Alert::of_board("unverified", K::Unverified, (board, "Unverified"), wording)
                    .with(Action::CheckNow)
            }
            Data::Corrupt(count) => {
                let wording = Wording::new(
                    format!("This board has {}", counted(*count, "corrupt record")),
                    "If the number grows, replace its disk or SD card.",
                    "A corrupt record is not served; write its key again to repair it.",
                );
                Alert::own(
                    "records_corrupt",
                    K::Repairing,
                    (reader, "Corrupt"),
                    wording,
                )
                .with(Action::ShowBoards)
            }
            Data::FilesDamaged(count) => {
                let wording = Wording::new(
                    format!(
                        "Parts of {} are damaged on every board",
                        counted(*count, "file")
                    ),
                    "Replace them with their originals, or repair the backup that they belong to.",
                    "The web page lists them, and so does `roundel check`. An earlier disk may \
                     have them. For a backup, choose Repair under Backups. If you have the \
                     originals, remove the files and upload them again: programs skip a file that \
                     looks unchanged. Dismiss this with `roundel check --dismiss files`.",
                );
                Alert::new("files_damaged", K::FilesDamaged, "FilesDamaged", wording)
                    .with(Action::ShowDamaged)
            }
            Data::Renamed { key, remark } => renamed(key, remark),
        }
    }
}

fn renamed(key: &str, remark: &Remark) -> Alert {
    const DISMISS: &str =
        "Choose Dismiss or run `roundel check --dismiss renamed` to end this report.";
    let (alert, bucket) = match remark {
        Remark::BucketRenamed { from, to, .. } => {
            let wording = Wording::new(
                format!(
                    "A board that joined has brought a second folder {from}, which is now called \
                     {to}"
                ),
                "Check which of the two your programs should use, and repeat any backup that was \
                 running.",
                format!(
                    "A program that still names {from} reaches this ring's own bucket. {DISMISS}"
                ),
            );
            (
                Alert::new("bucket_renamed", K::FilesRenamed, key, wording),
                to,
            )
        }
        // Notifications name no files.
        Remark::FilesKeptTwice { bucket, count, .. } => {
            let wording = Wording::new(
                format!(
                    "Two boards that were apart had different versions of {} in the folder \
                     {bucket}, so both are kept",
                    counted(*count, "file")
                ),
                "Either may be the newer one, so compare them before you remove one.",
                format!(
                    "The second has \".conflict-\" in its name, and is in the same folder. \
                     {DISMISS}"
                ),
            );
            (
                Alert::new("files_kept_twice", K::FilesRenamed, key, wording),
                bucket,
            )
        }
    };
    alert
        .about(Subject::Bucket(bucket.clone()))
        .with(Action::ShowRenamed)
}
