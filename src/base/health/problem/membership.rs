//! Boards that are outside their ring, or may not join it.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde_json::json;

use crate::outsider::{MergeStep, OtherRing};

use crate::health::alert::{Action, Alert, AlertKind as K, Subject};
use crate::health::board::{Board, Reader};
use crate::health::wording::{Wording, some_of};

/// What *Join them* costs the board on which it is chosen.
pub const COST_OF_JOINING: &str = "The board that joins gives up its password, cluster key, \
    tokens, S3 keys, scripts and settings. It keeps its keys and files, and a bucket whose name is \
    taken comes in under another name.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// Every board starts like this, and founds a ring if it finds none.
    NoRing,
    /// This board cannot found one, because it has no data partition.
    NoRingToFound,
    Left {
        has_handed_over: bool,
    },
    /// The ring has refused this board for this reason.
    NotAdmitted(String),
    /// A board wants to join, but does not answer at this address.
    Unreached(Board, SocketAddr),
    /// A board with this one's identity has answered at this address.
    Cloned(SocketAddr),
    /// This board's storage was damaged or restored, and it has met no other since.
    Quarantined,
    /// This board waits for the ring that it was in, at most for this time.
    AwaitsRing(Vec<Board>, Duration),
    /// It waits without a limit, because its disk is empty.
    AwaitsRingEmpty,
    Revoked,
    /// This board was removed, and has missed a new cluster key.
    LacksKey,
    /// This board asks another ring to accept it.
    Asking {
        /// The boards that it has paired with, which the owner should accept together with it.
        companions: Vec<Board>,
        /// That ring has accepted one of its members, which therefore seems offline.
        is_left_behind: bool,
    },
    /// Boards ask this ring to accept them.
    Waiting {
        boards: Vec<Waiter>,
        has_empty_disk: bool,
    },
    /// A removal by hand has made these boards another ring.
    Separated {
        boards: Vec<Waiter>,
        /// The credentials that their acceptance ends.
        stops: Vec<String>,
        /// This board refuses writes meanwhile.
        is_waiting: bool,
    },
    RevokedBoardRuns(Board),
    /// A member runs with another cluster key.
    OtherKey(Board),
    OtherRing(OtherRing),
}

/// A board that waits to be accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiter {
    pub board: Board,
    pub address: IpAddr,
}

impl Membership {
    // Long function: one arm for each problem.
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        let own = |code, word, wording| {
            Alert::own(code, K::Membership, (reader, word), wording).with(Action::ShowBoards)
        };
        let awaits = |code, word, wording| {
            Alert::own(code, K::RingAwaited, (reader, word), wording)
                .with(Action::ContinueWithoutRing)
        };
        let excluded = |code, board: &Board, wording| {
            Alert::new(
                code,
                K::Membership,
                format!("excluded {}", board.argument()),
                wording,
            )
            .about(Subject::Board(board.clone()))
            .with(Action::ShowBoards)
        };
        match self {
            Membership::NoRing => {
                let wording = Wording::new(
                    "This board is not in a ring yet",
                    "If this lasts for a minute, check its network cable.",
                    "Run `roundel doctor` to check the network.",
                );
                own("no_ring", "NoRing", wording).degraded()
            }
            Membership::NoRingToFound => {
                let wording = Wording::new(
                    "This board is not in a ring",
                    "If it is your only board, see its disks under Boards on the web page.",
                    "Without a data partition it cannot start one, so it is waiting to join one. \
                     Run `roundel doctor` to check the network.",
                );
                own("no_ring_without_disk", "NoRingToFound", wording).degraded()
            }
            Membership::Left {
                has_handed_over: true,
            } => {
                let wording = Wording::new(
                    "This board has left its ring",
                    "Unplug it, or restart it so that it joins again.",
                    "You can also rejoin with `roundel join ADDRESS`.",
                );
                own("left", "Left", wording)
            }
            Membership::Left {
                has_handed_over: false,
            } => {
                let wording = Wording::new(
                    "This board has left without handing over its data, some of which may exist \
                     nowhere else",
                    "Restart it so that it joins again, and do not erase it.",
                    "You can also rejoin with `roundel join ADDRESS`.",
                );
                own("left_with_data", "Left", wording)
            }
            Membership::NotAdmitted(reason) => {
                let wording = Wording::new(
                    "The ring refused to admit this board",
                    "Open the web page of another board, which may list it as waiting.",
                    format!("The reason: {reason}."),
                );
                own("not_admitted", "NotAdmitted", wording)
            }
            Membership::Unreached(board, endpoint) => {
                let wording = Wording::new(
                    format!("{board} cannot join"),
                    "Connect both boards to the same router, and not to its guest network.",
                    format!(
                        "It has discovered this board, but is unreachable at {endpoint}. Open port \
                         {} (TCP and UDP) in its firewall, or put both boards on the same subnet.",
                        endpoint.port()
                    ),
                );
                Alert::new("board_unreachable", K::Membership, "Unreached", wording)
                    .naming_its_finder(reader)
                    .with(Action::ShowBoards)
            }
            Membership::Cloned(endpoint) => {
                let wording = Wording::new(
                    format!("Another board with this board's identity answered at {endpoint}"),
                    "Leave both on: one of the two takes a new identity and joins the ring.",
                    "One SD card is a clone of the other.",
                );
                own("board_cloned", "Clone", wording)
            }
            Membership::Quarantined => {
                let wording = Wording::new(
                    "This board's storage was damaged or restored from a backup, so its data may \
                     be out of date",
                    "Switch the other boards on.",
                    "When it reaches them, it sets that data aside and is resynchronised. It \
                     continues with the data that it has after the grace period, or at once after \
                     `roundel check --resume`.",
                );
                awaits("store_outdated", "InDoubt", wording)
            }
            Membership::AwaitsRing(boards, wait) => {
                let boards = match boards.is_empty() {
                    true => "its other boards".to_owned(),
                    false => reader.list(boards),
                };
                let wording = Wording::new(
                    "This board still has its data, and waits for the ring that it was in, which \
                     may have newer data",
                    format!("Start {boards}."),
                    format!(
                        "Otherwise it continues with its own data in {} s, or at once after \
                         `roundel check --resume`.",
                        wait.as_secs().max(1)
                    ),
                );
                awaits("ring_awaited", "AwaitsRing", wording)
            }
            Membership::AwaitsRingEmpty => {
                let wording = Wording::new(
                    "This board has an empty disk, and waits for the other boards of its ring, \
                     which have the data",
                    "Start them, and add no new board until then.",
                    "Only if their data is lost too, start an empty ring with `roundel check \
                     --resume`.",
                );
                awaits("ring_awaited_with_empty_disk", "AwaitsRing", wording)
            }
            Membership::Revoked => {
                let wording = Wording::new(
                    "This board was revoked, and serves nothing",
                    "Switch it off, or reset it to use it again.",
                    "Both keep its data. On this board, `roundel key reset --join` asks its ring \
                     to accept it, and `roundel key reset` makes it a new ring.",
                );
                Alert::own("revoked", K::BoardRevoked, (reader, "out"), wording)
                    .with(Action::ResetBoard)
            }
            Membership::LacksKey => {
                let wording = Wording::new(
                    "This board was removed, and lacks the ring's new secret",
                    "Choose Accept on the web page of another board.",
                    format!(
                        "Or run `roundel key accept {}` there.",
                        reader.me.argument()
                    ),
                );
                Alert::own(
                    "cluster_key_missed",
                    K::BoardWaiting,
                    (reader, "waits_for_acceptance"),
                    wording,
                )
            }
            Membership::Asking { companions, .. } => {
                let wording = asking(reader.me, companions);
                Alert::of_board(
                    "acceptance_awaited",
                    K::BoardWaiting,
                    (reader.me, "waiting"),
                    wording,
                )
            }
            Membership::Waiting {
                boards,
                has_empty_disk,
            } => waiting(boards, *has_empty_disk),
            Membership::Separated {
                boards,
                stops,
                is_waiting,
            } => separated(boards, stops, *is_waiting),
            Membership::RevokedBoardRuns(board) => {
                let wording = Wording::new(
                    format!("The revoked board {board} is running on this network"),
                    "Switch it off, or reset it on its own web page.",
                    "It gets no data from this ring.",
                );
                excluded("revoked_board_running", board, wording).degraded()
            }
            Membership::OtherKey(board) => {
                let wording = Wording::new(
                    format!(
                        "{} is running, but does not share this ring's secret",
                        reader.name(board)
                    ),
                    "If you have revoked that board, switch it off; otherwise open its web page.",
                    "If you have imported or replaced the key, import it on every board and \
                     restart them.",
                );
                excluded("other_cluster_key", board, wording)
            }
            Membership::OtherRing(other) => other_ring(other, reader.me),
        }
    }
}

fn asking(me: &Board, companions: &[Board]) -> Wording {
    let ids = Vec::from_iter([me].into_iter().chain(companions).map(Board::argument));
    let what = match ids.len() {
        1 => "it with its data, choose Accept".to_owned(),
        count => format!("all {count} new boards with their data, choose Accept all"),
    };
    Wording::new(
        format!("A board is waiting: this one, {me}, has found a ring on this network"),
        format!("To add {what} on the web page of that ring."),
        format!(
            "Or run `roundel key accept {}` on one of its boards.",
            ids.join(" ")
        ),
    )
}

/// The command has ids, because a board chooses its own name.
fn waiting(boards: &[Waiter], has_empty_disk: bool) -> Alert {
    let ids = Vec::from_iter(boards.iter().map(|it| it.board.argument()).take(4)).join(" ");
    let names = boards
        .iter()
        .map(|it| format!("{} at {}", it.board, it.address));
    let (subject, they_are) = match boards.len() {
        1 => ("A board is".to_owned(), "it is"),
        count => (format!("{count} boards are"), "they are"),
    };
    let (advice, details) = match has_empty_disk {
        true => (
            "A new board can be accepted once the boards with your data are back.".to_owned(),
            "If one of those is waiting here, because it has missed a new cluster key, run \
             `roundel check --resume` and then accept it."
                .to_owned(),
        ),
        false => (
            format!("If {they_are} yours, choose Accept on the web page."),
            format!("Or run `roundel key accept {ids}`. Otherwise choose Refuse."),
        ),
    };
    let wording = Wording::new(
        format!(
            "{subject} waiting to join this ring: {}",
            some_of(names, boards.len())
        ),
        advice,
        details,
    );
    Alert::new("boards_waiting", K::BoardWaiting, "waiting", wording).with(Action::AcceptBoard)
}

/// Says what it costs to accept a board that a removal by hand has separated.
pub fn cost_of_accepting(stops: &[String]) -> String {
    let names = Vec::from_iter(stops.iter().map(|it| format!("{it:?}"))).join(", ");
    let mut text = "This ring then stays as it is. The other only adds its keys and files, and \
                    gives up its password, tokens, S3 keys, scripts and settings."
        .to_owned();
    if !stops.is_empty() {
        text += &format!(" The backups and programs with these keys or tokens stop: {names}.");
    }
    text
}

fn separated(boards: &[Waiter], stops: &[String], is_waiting: bool) -> Alert {
    let names = (boards.iter()).map(|it| format!("{} at {}", it.board, it.address));
    let effect = match is_waiting {
        true => "so this one takes no writes",
        false => "so the two share no data",
    };
    let first = boards.first().map(|it| it.board.argument());
    let wording = Wording::new(
        format!(
            "A removal has put {} in another ring, {effect}",
            some_of(names, boards.len())
        ),
        "Choose Accept on the web page of the ring that you want to keep.",
        format!(
            "To keep this one, you can also run `roundel key accept {}` here. {}",
            first.unwrap_or_default(),
            cost_of_accepting(stops)
        ),
    );
    Alert::new("rings_separated", K::BoardWaiting, "separated", wording).with(Action::AcceptBoard)
}

/// The other board is not authenticated, so every step depends on the owner knowing it.
fn other_ring(other: &OtherRing, me: &Board) -> Alert {
    let board = Board::new(other.board, Some(other.name.as_str()));
    let join = |page: &dyn std::fmt::Display| {
        (
            format!("If both are yours and stay here, choose Join them on the page of {page}."),
            format!(
                "Or run `roundel key join` there. Then accept it in the other ring. \
                 {COST_OF_JOINING}"
            ),
        )
    };
    let import = |boards: &str| {
        (
            format!("If both are yours, give {boards} the other ring's secret."),
            "That is its cluster key. Use `roundel key export` in the ring that stays, then \
             `roundel key import` and a restart on each board that joins."
                .to_owned(),
        )
    };
    let (advice, steps) = match other.step {
        MergeStep::JoinHere => join(me),
        MergeStep::JoinThere => join(&board),
        MergeStep::JoinEither => join(&"the board without your backups"),
        MergeStep::ImportEverywhere => import("every board of the newer ring"),
        MergeStep::Import => import("the board that you are adding"),
    };
    let wording = Wording::new(
        format!(
            "{board} at {} is in another ring of this name, so the two share no data",
            other.endpoint.ip()
        ),
        advice,
        format!(
            "{steps} If they are meant to be separate, choose Keep them apart, or run `roundel \
             key apart`."
        ),
    );
    let may_join = matches!(other.step, MergeStep::JoinHere | MergeStep::JoinEither);
    let alert = Alert::new(
        "other_ring",
        K::OtherRing,
        format!("other ring {}", other.ring),
        wording,
    );
    Alert {
        data: Some(json!({"address": other.endpoint.to_string(),
            "join": may_join.then_some(COST_OF_JOINING)})),
        ..alert.about(Subject::Board(board)).with(Action::JoinRings)
    }
}
