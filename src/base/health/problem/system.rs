//! Problems of a board's settings, image and hardware. The other boards repeat them.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::id::Id;
use crate::problem::StartupProblem;

use crate::health::alert::{Action, Alert, AlertKind as K};
use crate::health::board::{Board, Reader};
use crate::health::wording::{Wording, sentences, when};

const MOVE: &str = "Leave it attached, plug in a new disk, and move the data there.";
const CHECK_DISK: &str = "Check its cable and power supply.";
const SEE_BOARDS: &str = "If you miss files, continue with it under Boards on the web page.";

/// The codes of the lines that the card's scripts and the daemon write, each with its headline, its
/// advice and its action. The line itself gives the details.
#[rustfmt::skip]
const LINES: &[(&str, &str, &str, Option<Action>)] = &[
    ("voltage_low", "The supply voltage has dropped too low",
        "Use the official power supply, power the disk separately, and restart the board.", None),
    ("disk_worn", "The disk is wearing out", MOVE, Some(Action::MoveDisk)),
    ("disk_failing", "The disk is failing", MOVE, Some(Action::MoveDisk)),
    ("disk_checking", "The disk is being checked", "Wait, and leave the board on.", None),
    ("disk_unreadable", "The disk cannot be read", CHECK_DISK, Some(Action::FixDisk)),
    ("disk_unwritable", "The disk cannot be written", CHECK_DISK, Some(Action::FixDisk)),
    ("disk_silent", "The disk has stopped responding", CHECK_DISK, Some(Action::FixDisk)),
    ("disk_unplugged", "The disk was unplugged", "Plug it in again.", Some(Action::FixDisk)),
    ("disk_missing", "The disk is missing", "Plug it in, and do not erase it.",
        Some(Action::FixDisk)),
    ("disk_outdated", "An older copy of the disk is attached", "Plug in the original.", SHOW),
    ("disk_cloned", "A clone of the disk is attached",
        "Unplug the clone, which the details name.", SHOW),
    ("disk_swapped", "The disk of another board is attached",
        "If the disks were swapped, swap them back.", SHOW),
    ("disk_unknown", "A disk has no usable file system",
        "Check in a computer what it holds before you erase it.", SHOW),
    ("disk_not_adopted", "The data could not be moved to the new disk",
        "Check that disk, or try another.", SHOW),
    ("store_of_other_board", "A disk holds an old store of another board",
        "If that board misses the disk, give it back.", SHOW),
    ("store_pending", "A disk holds a store of another ring",
        "Accept this board in that ring, and wait.", SHOW),
    ("store_taken_over", "An old store was taken over",
        "Keep it until a backup has been restored as a test, or you need its room.", SHOW),
    ("store_damaged", "A disk may hold a damaged store", SEE_BOARDS, SHOW),
    ("store_unused", "A disk holds an old store", SEE_BOARDS, SHOW),
    ("boot_partition_unreadable", "The settings on the SD card cannot be read",
        "Check the SD card in a computer.", None),
    ("data_partition_repaired", "The SD card was damaged and has been repaired",
        "If this happens again, replace it.", None),
    ("data_partition_unusable", "The SD card cannot store data",
        "Write the roundel image to a new one, and keep the old one.", None),
    ("wifi_settings", "The Wi-Fi settings cannot be used",
        "Put the SD card into a computer, and correct wifi.conf.", None),
    ("update_key", "The update key was not adopted",
        "Put the SD card into a computer, and correct update.pub.", None),
    ("discovery_port_taken", "Other boards cannot find this one",
        "Stop the program that occupies UDP port 1900 on it.", None),
];
const SHOW: Option<Action> = Some(Action::ShowBoards);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum System {
    /// A mistake in the settings, or a line of the card's scripts.
    Line(StartupProblem),
    /// The script engine cannot start, for this reason.
    NoScripts(String),
    /// The data directory has the previous store of another ring.
    ForeignStore,
    /// The board keeps finding damage on its disk. `has_image`: it runs the SD card image.
    DiskWorn {
        has_image: bool,
    },
    DiskSlow {
        has_image: bool,
    },
    UpdateRolledBack {
        version: String,
        reason: Option<String>,
        endpoint: SocketAddr,
    },
    /// A problem of another board, which sends the notification itself.
    Relayed(Board, Relayed),
}

/// A problem as one board passes it to another, whose release may not know the code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relayed {
    pub code: String,
    pub action: Option<Action>,
    pub wording: Wording,
}

impl From<Alert> for Relayed {
    fn from(alert: Alert) -> Self {
        Relayed {
            code: alert.code.into(),
            action: alert.action,
            wording: alert.wording,
        }
    }
}

impl System {
    /// Returns the codes that a line may have.
    pub fn line_codes() -> impl Iterator<Item = &'static str> {
        LINES.iter().map(|it| it.0)
    }

    // Long function: one arm for each problem.
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        let own = |code, wording| {
            Alert::own(code, K::System, (reader, code), wording).with(Action::ShowBoards)
        };
        match self {
            System::Line(line) => describe_line(line, reader),
            System::NoScripts(reason) => {
                let wording = Wording::new(
                    "No script can run on this board",
                    "Restart it.",
                    format!("The reason: {reason}."),
                );
                own("script_engine_failed", wording)
            }
            System::ForeignStore => {
                let wording = Wording::new(
                    "The files in store/previous of this board's data directory are not in this \
                     ring, because they belong to another",
                    "Do not erase them.",
                    "If that ring still runs, add this board to it. Otherwise stop the board, move \
                     that folder elsewhere, and run `roundel extract` on it.",
                );
                own("foreign_store", wording)
            }
            System::DiskWorn { has_image } => {
                let details = format!(
                    "The board keeps finding damaged data on it. {}",
                    how_to_move(*has_image)
                );
                with_move(
                    own(
                        "disk_keeps_damaging",
                        Wording::new("The disk is wearing out", MOVE, details),
                    ),
                    *has_image,
                )
            }
            System::DiskSlow { has_image } => {
                let wording = Wording::new(
                    "The disk is very slow",
                    "Check its cable and power supply, and replace it if it stays slow.",
                    format!(
                        "Its writes take seconds, so backups stall or fail. {}",
                        how_to_move(*has_image)
                    ),
                );
                with_move(own("disk_slow", wording), *has_image)
            }
            System::UpdateRolledBack {
                version,
                reason,
                endpoint,
            } => {
                let wording = Wording::new(
                    format!("The update to {version} was rolled back"),
                    "Update the board again under Boards on the web page.",
                    format!(
                        "The reason: {}. The board runs its previous release. Dismiss this on its \
                         web page, or with `roundel check --dismiss update --node {endpoint}`.",
                        reason.as_deref().unwrap_or("it failed its trial")
                    ),
                );
                Alert::own(
                    "update_rolled_back",
                    K::UpdateFailed,
                    (reader, "update"),
                    wording,
                )
                .with(Action::RepeatUpdate)
            }
            System::Relayed(
                board,
                Relayed {
                    code,
                    action,
                    wording,
                },
            ) => {
                let headline = format!("{}: {}", reader.name(board), wording.headline);
                let wording = Wording::new(headline, &wording.advice, &wording.details);
                Alert {
                    code: code.clone().into(),
                    // Only the board itself can dismiss the report of its update.
                    action: action.map(|it| {
                        if it == Action::RepeatUpdate {
                            Action::ShowBoards
                        } else {
                            it
                        }
                    }),
                    ..Alert::of_board("", K::System, (board, code), wording)
                }
            }
        }
    }
}

fn describe_line(line: &StartupProblem, reader: Reader<'_>) -> Alert {
    let label = line.label();
    let known = label.and_then(|(code, _)| LINES.iter().find(|it| it.0 == code));
    if let Some(((code, headline, advice, action), (_, instance))) = known.zip(label) {
        let wording = Wording::new(*headline, *advice, format!("The board reports: {line}."));
        let word = sentences([code, instance]);
        return Alert {
            action: *action,
            ..Alert::own(code, K::System, (reader, &word), wording)
        };
    }
    // A line without a code is its own identity, and its own wording.
    let word = format!("line {}", Id::of(line.to_string().as_bytes()).short());
    let headline = StartupProblem {
        remedy: String::new(),
        ..line.clone()
    }
    .to_string();
    let mut advice = when(!line.remedy.is_empty(), format!("{}.", line.remedy));
    if let Some(first) = advice.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    let wording = Wording::new(headline, advice, "");
    Alert::own("board_problem", K::System, (reader, &word), wording).with(Action::ShowBoards)
}

fn with_move(alert: Alert, has_image: bool) -> Alert {
    alert.with(if has_image {
        Action::MoveDisk
    } else {
        Action::ShowBoards
    })
}

fn how_to_move(has_image: bool) -> &'static str {
    match has_image {
        true => {
            "To move the data, choose Erase and use for the new disk under Boards on the web page."
        }
        false => {
            "To move the data, stop the board, and copy its data directory to the new disk or SD \
             card."
        }
    }
}
