//! A lack of room for files, or for their replicas.

use serde_json::json;

use crate::health::alert::{Action, Alert, AlertKind as K, Subject};
use crate::health::board::{Board, Reader};
use crate::health::wording::amount;
use crate::health::wording::{Wording, sentences};

/// The prefix of the keys of notices, which are sent once and are no problems.
pub const NOTICE: &str = "notice ";
/// Older releases sent this warning for rings with history, under this key.
pub const LOW_KEY: &str = "history";
pub const FULL_KEY: &str = "ring full";
pub const SECOND_KEY: &str = "second replica";
pub const THIRD_KEY: &str = "third replica";
pub const NEEDED_KEY: &str = "full boards";
/// The prefix of the keys about a bucket's trash.
pub const TRASH_KEY: &str = "trash ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Room {
    Short(Shortage),
    Trash(LargeTrash),
    /// The history of keys takes these bytes of a ring that has little room.
    Readings(u64),
    /// These full boards hold the lists of files, which the boards with room could do alone.
    NeedsFullBoards(Vec<Board>),
    /// New files lack a replica, or soon will, until `board` gets a disk. `purchase` is the
    /// sentence that says which.
    Replicas {
        lack: Lack,
        board: Board,
        purchase: Option<String>,
    },
}

/// The replica that new files lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lack {
    /// Only this board has room.
    Second(Board),
    /// These bytes are left for files with two replicas.
    SecondSoon(u64),
    /// The owner has asked for three.
    Third,
    /// The owner has not, so this is only a notice.
    ThirdUnasked,
}

/// The room of a ring that has little.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    pub fullness: Fullness,
    /// `None` if the boards that are online have enough.
    pub left_bytes: Option<u64>,
    /// The sentence that says which disks to buy.
    pub purchase: Option<String>,
    pub trash: Option<Trash>,
    /// The bytes that are kept for a recovery.
    pub kept_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fullness {
    Low,
    /// An upload was refused, but smaller ones fit.
    Refused,
    Full,
}

/// The trash of a bucket takes much of a ring that has little room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LargeTrash {
    pub bucket: String,
    pub bytes: u64,
    pub effect: TrashEffect,
}

/// The uploads that a trash stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrashEffect {
    WillStopBucket,
    StopsBucket,
    /// The owner has chosen it, so it may take all the room.
    FillsRing,
}

/// The old versions that the buckets keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trash {
    Ordinary,
    /// A large change is yet to be undone or accepted.
    Precious,
}

impl Trash {
    /// Says how to free its room. This names no bucket, since anybody may read it.
    pub fn advice(self) -> &'static str {
        match self {
            Trash::Precious => {
                "Much of a bucket was replaced or removed, so its trash may hold the only good \
                 files; `roundel history` shows how to undo that first, or to accept it if it was \
                 meant, and then how to free room"
            }
            Trash::Ordinary => {
                "Removed and replaced files take room until you empty the trash; see `roundel \
                 history`"
            }
        }
    }
}

impl Room {
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        let (alert, purchase) = match self {
            Room::Short(it) => (it.describe(), &it.purchase),
            Room::Trash(it) => return it.describe(),
            Room::Readings(bytes) => {
                let size = amount(*bytes);
                let wording = Wording::new(
                    format!("The history of keys takes {size}, and the ring is nearly full"),
                    "If you do not need all those past values, keep them for a shorter time under \
                     Keys.",
                    "`roundel history keys:PREFIX --keep 7d` removes older values within an hour, \
                     and `--purge` destroys all of them. To keep them, use larger disks.",
                );
                let alert = Alert::new("history_fills_ring", K::TrashLarge, "readings", wording);
                return alert.with(Action::MakeRoom);
            }
            Room::NeedsFullBoards(boards) => {
                let wording = Wording::new(
                    format!(
                        "{} are full, but all backups stop while two of them are off",
                        reader.list(boards)
                    ),
                    "Retire all but one of them, or give them disks.",
                    "They take no more files, but still keep a share of the lists of files. Choose \
                     Retire on the web page, or run `roundel leave` on the board.",
                );
                let alert = Alert::new("full_boards_needed", K::DiskSmall, NEEDED_KEY, wording);
                return alert.with(Action::RetireBoard);
            }
            Room::Replicas {
                lack,
                board,
                purchase,
            } => {
                let alert = lack.describe(reader, board, purchase.as_deref().unwrap_or_default());
                (
                    alert
                        .about(Subject::Board(board.clone()))
                        .with(Action::GiveDisk),
                    purchase,
                )
            }
        };
        Alert {
            data: purchase.as_ref().map(|it| json!({"purchase": it})),
            ..alert
        }
    }
}

impl Shortage {
    fn describe(&self) -> Alert {
        let headline = match self.fullness {
            Fullness::Low => "The ring is nearly full",
            Fullness::Refused => "The ring is nearly full, and has refused an upload",
            Fullness::Full => "The ring is full, and refuses uploads",
        };
        let kept = describe_kept(self.kept_bytes).map_or(String::new(), |it| it + ".");
        let wording = match self.left_bytes {
            None => Wording::new(
                headline,
                "Repair the board that is offline or lacks its disk, or replace it by one with a \
                 larger disk.",
                sentences(["That board may still be short of room.", &kept]),
            ),
            Some(bytes) => Wording::new(
                headline,
                "Remove files or old backups and empty their trash, or use larger disks.",
                sentences([
                    format!("Only {} MB are left for files.", bytes / 1_000_000),
                    self.purchase.clone().unwrap_or_default(),
                    self.trash
                        .map_or(String::new(), |it| format!("{}.", it.advice())),
                    "Room comes back about 20 minutes after a trash is emptied.".to_owned(),
                    kept,
                ]),
            ),
        };
        let alert = match self.fullness {
            Fullness::Low => Alert::new("room_low", K::RoomLow, LOW_KEY, wording),
            _ => Alert::new("ring_full", K::RingFull, FULL_KEY, wording),
        };
        alert.with(Action::MakeRoom)
    }
}

impl LargeTrash {
    fn describe(&self) -> Alert {
        const OTHERS: &str = "Other buckets can use the room that is left.";
        let (code, effect, others) = match self.effect {
            TrashEffect::WillStopBucket => ("trash_large", "will soon stop its uploads", OTHERS),
            TrashEffect::StopsBucket => ("trash_full", "has stopped its uploads", OTHERS),
            TrashEffect::FillsRing => ("trash_fills_ring", "the ring is nearly full", ""),
        };
        let (bucket, size) = (&self.bucket, amount(self.bytes));
        let wording = Wording::new(
            format!("The trash of the folder {bucket} takes {size}, and {effect}"),
            "If you do not need its removed files, empty that trash, or keep none there.",
            sentences([
                others,
                &format!(
                    "`roundel history ring:{bucket} --purge` empties it for good. With `--keep 0` \
                     instead, the bucket keeps no trash, which suits a recorder but not a \
                     backup. To keep the files, use larger disks."
                ),
            ]),
        );
        Alert::new(
            code,
            K::TrashLarge,
            format!("{TRASH_KEY}{bucket} {code}"),
            wording,
        )
        .about(Subject::Bucket(bucket.clone()))
        .with(Action::LimitTrash)
    }
}

impl Lack {
    fn describe(&self, reader: Reader<'_>, board: &Board, purchase: &str) -> Alert {
        const TWO: &str =
            "New files get two copies instead of three, because only two boards have room";
        let advice = format!("Give {} a larger disk.", reader.name(board));
        match self {
            Lack::Second(only) => {
                let wording = Wording::new(
                    format!(
                        "New files get only one copy, because only {} has room for them",
                        reader.name(only)
                    ),
                    advice,
                    sentences([
                        "Until then, those files are lost if that one disk fails.",
                        purchase,
                    ]),
                );
                Alert::new("one_replica", K::DiskSmall, SECOND_KEY, wording)
            }
            Lack::SecondSoon(bytes) => {
                let headline = format!(
                    "New files will soon get only one copy, because only {} are left for files \
                     with two",
                    amount(*bytes)
                );
                Alert::new(
                    "one_replica_soon",
                    K::DiskSmall,
                    SECOND_KEY,
                    Wording::new(headline, advice, purchase),
                )
            }
            Lack::Third => {
                let accept =
                    "To accept two replicas instead, run `roundel check --file-replicas 2`.";
                let wording = Wording::new(TWO, advice, sentences([accept, purchase]));
                Alert::new("two_replicas", K::DiskSmall, THIRD_KEY, wording)
            }
            Lack::ThirdUnasked => {
                let advice = "You need not do anything, since they survive the loss of one disk.";
                let wording = Wording::new(TWO, advice, purchase);
                Alert::new(
                    "two_replicas_notice",
                    K::DiskSmall,
                    format!("{NOTICE}{THIRD_KEY}"),
                    wording,
                )
            }
        }
    }
}

/// Describes the room that the boards keep for a recovery, if there is any.
pub fn describe_kept(bytes: u64) -> Option<String> {
    let mb = bytes.div_ceil(1_000_000);
    (mb > 0).then(|| {
        format!("Removed files that are kept for a recovery take {mb} MB; see `roundel check`")
    })
}
