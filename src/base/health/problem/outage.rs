//! Boards that are offline or were removed, and what stops without them.

use crate::text::counted;

use crate::health::alert::{Action, Alert, AlertKind as K, Subject};
use crate::health::board::{Board, OUTAGE, Reader};
use crate::health::wording::{Wording, sentences, when};

/// The key of the problems that stop all backups. At most one of them is present.
const STOPPED_KEY: &str = "backups";
const STOPPED: &str = "Backups have stopped, and so has the drive";
const CHECK_CABLE: &str = "Check its power and cable.";
const ADD_OR_CHECK: &str =
    "Add a new board or, if you did not remove it, check its power and cable.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outage {
    Offline(Offline),
    /// The ring has lost a board, and with it a replica.
    Removed {
        board: Board,
        /// The replicas that are left, if that is known.
        replicas: Option<usize>,
        /// No space is freed until the owner removes the board too.
        is_awaited: bool,
        has_successor: bool,
        /// The owner has revoked the board, so it cannot rejoin.
        is_revoked: bool,
    },
    /// No space is freed while this removed board may return.
    Awaited(Board),
    /// A board without the data of `old` answers at its address.
    Replaced {
        old: Board,
        new: Board,
    },
    /// Only these offline boards have all the data.
    NoData(Vec<Board>),
    /// One board of two waits for the other, or for the owner's word.
    AwaitsPeer,
    /// Two boards have each written alone.
    Comparing,
    /// As many boards are offline as a record has replicas.
    AllReplicasOffline,
    NoQuorum,
    /// This many keys lack a replica.
    KeysLackReplicas(u64),
    /// This many files have blocks only on an offline board.
    FilesOffline(u64),
}

/// A member that does not answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offline {
    pub board: Board,
    /// A board without a disk has a temporary identity, which ends when it is repaired.
    pub stores_data: bool,
    /// At most half of the boards are offline.
    pub is_minority: bool,
    /// The board that is left writes with one replica.
    pub leaves_one: bool,
    /// A removal could lose files.
    pub is_indispensable: bool,
    /// If too few boards are online to remove it: their number, that of all, and the majority.
    pub votes: Option<[usize; 3]>,
    pub impact: Option<Impact>,
}

/// What a notification adds to an outage. The page and `status` show it elsewhere.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impact {
    /// The local time at which the outage began, if it is known.
    pub since: Option<String>,
    pub replicas_left: usize,
    pub replicas_wanted: usize,
    /// The board had a replica of everything.
    pub is_total: bool,
    pub has_failed_over: bool,
    pub stops_strong_keys: bool,
}

impl Outage {
    // Long function: one arm for each problem.
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        let of_outage = |code, kind, board: &Board, wording| {
            Alert::new(code, kind, format!("{OUTAGE}{board}"), wording)
                .about(Subject::Board(board.clone()))
        };
        match self {
            Outage::Offline(it) => {
                let action = if it.is_indispensable {
                    Action::SwitchOn
                } else {
                    Action::GetRunning
                };
                of_outage(
                    "board_offline",
                    K::BoardOffline,
                    &it.board,
                    it.wording(reader),
                )
                .with(action)
                .degraded_if(it.is_minority)
            }
            Outage::Removed {
                board,
                has_successor: true,
                is_awaited: false,
                ..
            } => {
                let wording = Wording::new(
                    format!(
                        "{} was removed, so a board is being filled in its place",
                        reader.name(board)
                    ),
                    "Keep all boards on.",
                    "",
                );
                of_outage("board_being_replaced", K::BoardRemoved, board, wording)
                    .with(Action::ShowBoards)
            }
            Outage::Removed {
                board,
                replicas,
                is_awaited,
                is_revoked,
                ..
            } => {
                let left = match replicas {
                    Some(1) => "only one copy is left",
                    Some(2) => "two copies are left of three",
                    _ => "fewer copies are left",
                };
                let (verb, advice) = match is_revoked {
                    true => ("revoked", "Add a new board."),
                    false => ("removed", ADD_OR_CHECK),
                };
                let wording = Wording::new(
                    format!("{} was {verb}, so {left}", reader.name(board)),
                    advice,
                    sentences([
                        when(*is_awaited, removal(board)),
                        "To accept the smaller ring, run `roundel check --dismiss board`."
                            .to_owned(),
                    ]),
                );
                of_outage("board_removed", K::BoardRemoved, board, wording).with(Action::AddBoard)
            }
            Outage::Awaited(board) => {
                let wording = Wording::new(
                    format!(
                        "The space of removed files is not freed while {} may return",
                        reader.name(board)
                    ),
                    "Plug it in again.",
                    format!(
                        "If it is lost for good, choose Remove on the web page, or run `roundel \
                         nodes --forget {}`.",
                        board.argument()
                    ),
                );
                of_outage("board_awaited", K::BoardAwaited, board, wording)
                    .with(Action::RemoveBoard)
                    .degraded()
            }
            Outage::Replaced { old, new } => {
                let wording = Wording::new(
                    format!("A new board, {new}, has taken the place of {old}, without its data"),
                    "If that was not on purpose, connect the board's disk, and restart it.",
                    format!(
                        "If it was replaced on purpose, choose Remove on the web page, or remove \
                         the old one with `roundel nodes --forget {}`.",
                        old.argument()
                    ),
                );
                Alert::new(
                    "board_replaced",
                    K::BoardReplaced,
                    format!("Replaced {old}"),
                    wording,
                )
                .about(Subject::Board(old.clone()))
                .with(Action::RemoveBoard)
            }
            Outage::NoData(boards) => {
                let wording = Wording::new(
                    "No board with all of the ring's data is online, so this one cannot serve it",
                    format!("Switch on one of these: {}.", reader.list(boards)),
                    "If they are lost, erase no disk. A computer gets the files from one with \
                     `roundel extract`.",
                );
                Alert::own("data_offline", K::Membership, (reader, "NoData"), wording)
                    .with(Action::ShowBoards)
            }
            Outage::AwaitsPeer => {
                let wording = Wording::new(
                    STOPPED,
                    "Get the other board running, or continue without it.",
                    "The board that is left cannot tell whether the other has newer files. To \
                     continue, choose Continue with this board on the web page, or run `roundel \
                     nodes --carry-on`.",
                );
                Alert::new("peer_awaited", K::BackupsStopped, STOPPED_KEY, wording)
                    .with(Action::ContinueAlone)
            }
            Outage::Comparing => {
                let wording = Wording::new(
                    "Both boards have changed files alone, and are comparing them",
                    "Wait, and if this lasts for an hour, switch either board off.",
                    "Nothing is lost, but files are unavailable meanwhile.",
                );
                Alert::new("boards_comparing", K::Repairing, STOPPED_KEY, wording).degraded()
            }
            Outage::AllReplicasOffline => {
                let wording = Wording::new(
                    STOPPED,
                    "Switch the offline boards on.",
                    "Some keys and names of files may be only on the boards that are offline. If \
                     you remove them instead, such files are lost, even if their content is on the \
                     other boards.",
                );
                Alert::new("all_replicas_offline", K::Membership, STOPPED_KEY, wording)
                    .with(Action::ShowBoards)
            }
            Outage::NoQuorum => {
                let wording = Wording::new(
                    STOPPED,
                    "Switch the offline boards on, and remove one only if it does not start.",
                    "There are too few boards online to list files. To remove one, choose Remove \
                     on the web page, or run `roundel nodes --forget NAME`. Keep its disk. To get \
                     files back meanwhile, choose Open under Backups.",
                );
                Alert::new("no_quorum", K::Membership, STOPPED_KEY, wording)
                    .with(Action::ShowBoards)
            }
            Outage::KeysLackReplicas(count) => {
                let wording = Wording::new(
                    format!(
                        "Copies are missing for {} on this board",
                        counted(*count, "key")
                    ),
                    "They are restored once every board has room, and is online or removed.",
                    "",
                );
                Alert::own(
                    "keys_lack_replicas",
                    K::ReplicasMissing,
                    (reader, "Lacking"),
                    wording,
                )
                .with(Action::ShowBoards)
                .degraded()
            }
            Outage::FilesOffline(count) => {
                let wording = Wording::new(
                    format!(
                        "Parts of {} are only on a board that is offline",
                        counted(*count, "file")
                    ),
                    "Do not erase its disk: get it running, or give the disk to a new board.",
                    "That board stays in the ring. List the files with `roundel check`. If they \
                     are lost for good, remove that board: no other can take its place until then.",
                );
                Alert::new("files_offline", K::ReplicasMissing, "FilesOffline", wording)
                    .with(Action::ShowBoards)
            }
        }
    }
}

impl Offline {
    fn wording(&self, reader: Reader<'_>) -> Wording {
        let name = reader.name(&self.board);
        let remedy = when(!self.is_indispensable, removal(&self.board));
        let Some(impact) = self.impact.as_ref().filter(|_| reader.labels.is_some()) else {
            let votes = self.votes.map(|[online, all, needed]| {
                format!(
                    "Automatic removal needs a majority: {online} of {all} boards online, \
                 {needed} needed."
                )
            });
            let alone = when(
                self.leaves_one,
                "Until it is back, new writes have only one replica.",
            );
            let details = sentences([remedy, alone, votes.unwrap_or_default()]);
            return Wording::new(format!("{name} is offline"), CHECK_CABLE, details);
        };
        let headline = match &impact.since {
            Some(time) => format!("{name} has been offline since {time}"),
            None => format!("{name} is offline"),
        };
        let data = if impact.is_total {
            "Your data"
        } else {
            "Some of your data"
        };
        let left = counted(impact.replicas_left, "replica");
        let details = sentences([
            format!("{data} has {left} instead of {}.", impact.replicas_wanted),
            remedy,
            when(
                impact.has_failed_over,
                "Backups go on with the other board.",
            ),
            when(
                impact.stops_strong_keys,
                "Strong keys and locks are unavailable until it is back.",
            ),
        ]);
        Wording::new(headline, CHECK_CABLE, details)
    }
}

fn removal(board: &Board) -> String {
    format!(
        "If it has died, unplug it, choose Remove on the web page or run `roundel nodes --forget \
         {}`, and add a new board.",
        board.argument()
    )
}
