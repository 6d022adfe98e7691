//! Describes the problems with a board's data and disk, and whether its data is replicated.

use std::time::Duration;

use roundel_base::call::{Health, MemberView, Risk};
use roundel_base::integrity::Finding;
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::text::counted;

pub(super) const FOREIGN_STORE: &str = "The files in `store/previous` of this board's data \
    directory are not in this ring, because they belong to another. Do not erase them. If that \
    ring still runs, add this board to it. Otherwise stop the board, move that folder elsewhere, \
    and run `roundel extract` on it.";

pub(super) const BROKEN_REPOSITORY: &str = "Backups of restic are refused, because its repository \
    lacks files. If a board is offline, get it running, or continue without it. Remove the files \
    that `roundel check` lists as damaged. Then run `restic unlock` and `restic repair index \
    --read-all-packs` (`rebuild-index` before 0.16) on the computer, which ends this report.";

/// Describes a finding of the board with this name, or of this board.
pub(crate) fn describe_finding(board: Option<&str>, finding: &Finding) -> String {
    let board = board.unwrap_or("this board");
    match finding {
        Finding::DiskFailed(reason) => format!(
            "The disk of {board} has failed: {reason}. Its replicas cannot be relied on. Check the \
             disk and its cable, or replace it, and restart that board."
        ),
        Finding::DiskFull => format!(
            "The disk of {board} is full, so it refuses puts. Free some space, or use a larger SD \
             card or disk."
        ),
        Finding::DiskFullForFiles => format!(
            "The disk of {board} has no room for more files, so they lack a replica. Give that \
             board a larger disk; `roundel status` says which."
        ),
        Finding::FullAsAccepted => {
            format!("The disk of {board} has no room for more files, so the others store them.")
        }
        Finding::Repairing => format!(
            "Part of the store of {board} was damaged and is being resynchronised from the other \
             boards. If this happens again, replace the device that holds the store."
        ),
        Finding::Undecided => format!(
            "Records are set aside on {board} that no online board is known to have. They are \
             restored once every board is online or has been removed. Do not erase that board."
        ),
        Finding::Restored(count) => format!(
            "No other board had {} that {board} has restored, so removed keys or files may have \
             come back. Dismiss this with `roundel check --dismiss records`.",
            counted(*count, "record")
        ),
        Finding::RecordsLost => format!(
            "Part of the store of {board} was damaged or lost with its disk, or all replicas of \
             some data were removed from the ring. Keys or files may be lost or outdated, and \
             removed ones may have come back. If it runs from an old copy, put the original back. \
             If you have removed several boards, plug them in again. Otherwise check your backups, \
             and run them again. For 30 days no space is freed, so that `roundel extract` can save \
             what is left. Dismiss this with `roundel check --dismiss records`."
        ),
        Finding::FilesDamaged(count) => format!(
            "Parts of {} are damaged on every board. List them with `roundel check`. An earlier \
             disk may have them. If you have the originals, remove the files and upload them \
             again: programs skip a file that looks unchanged. Dismiss this with `roundel check \
             --dismiss files`.",
            counted(*count, "file")
        ),
        Finding::FilesOffline(count) => format!(
            "Parts of {} are only on a board that is offline, so that board stays in the ring. Do \
             not erase its disk: get it running, or give the disk to a new board. List them with \
             `roundel check`. If they are lost for good, remove that board: no other can take its \
             place until then.",
            counted(*count, "file")
        ),
        Finding::Kept(count, bytes) => format!(
            "For a recovery, {board} keeps {} that the ring has removed, with {} MB, for up to 30 \
             days. `roundel check --aside` lists them there, `--restore PREFIX` brings them back, \
             and `roundel check --accept` deletes them.",
            counted(*count, "record"),
            bytes.div_ceil(1_000_000)
        ),
        Finding::Unverified => format!(
            "The data of {board} has not been verified for 45 days. Run `roundel check --now` \
             while all boards are online."
        ),
        Finding::BoardRemoved(name) => removed(name, None, false),
    }
}

/// Describes a lost board. `is_awaited`: no space is freed until the owner removes it too.
pub(super) fn removed(name: &str, replicas: Option<usize>, is_awaited: bool) -> String {
    let left = match replicas {
        Some(1) => "only one replica is left",
        Some(2) => "two replicas are left of three",
        _ => "fewer replicas are left",
    };
    let remedy = match is_awaited {
        true => outage_remedy(name),
        false => {
            "Add a new board or, if you did not remove it, check its power and cable.".to_owned()
        }
    };
    format!(
        "{name} was removed, so {left}. {remedy} To accept the smaller ring, run `roundel check \
         --dismiss board`."
    )
}

pub(super) fn unused_disk(name: &str) -> String {
    format!(
        "{name} does not use its disk. Its files are on the SD card, which is small and wears out. \
         Choose Erase and use on the web page, or unplug the disk if it holds data that you need."
    )
}

pub(super) fn being_replaced(name: &str) -> String {
    format!("{name} was removed, so a board is being filled in its place. Keep all boards on.")
}

pub(super) fn awaited(name: &str) -> String {
    format!(
        "The space of removed files is not freed while {name} may return. Plug it in again. If it \
         is lost for good, run `roundel nodes --forget {}`.",
        short_id(name)
    )
}

/// Returns what to do about an offline board. `name` ends in its short id.
pub(crate) fn outage_remedy(name: &str) -> String {
    format!(
        "Check its power and cable. If it has died, unplug it, run `roundel nodes --forget {}`, \
         and add a new board.",
        short_id(name)
    )
}

/// Returns the id in "attic (7002aaed)", for a command: a board and its successor may share a name.
fn short_id(name: &str) -> &str {
    let id = name
        .rsplit('(')
        .next()
        .unwrap_or(name)
        .trim_end_matches(')');
    match !id.is_empty() && id.bytes().all(|it| it.is_ascii_hexdigit()) {
        true => id,
        false => "ID",
    }
}

pub(super) fn awaits_ring(names: &[String], wait: Duration) -> String {
    if wait == Duration::MAX {
        return "This board has an empty disk, and waits for the other boards of its ring, which \
                have the data. Start them, and add no new board until then. Only if their data is \
                lost too, start an empty ring with `roundel check --resume`."
            .to_owned();
    }
    let boards = match names.is_empty() {
        true => "its other boards".to_owned(),
        false => names.join(", "),
    };
    format!(
        "This board still has its data, and waits for the ring that it was in, which may have \
         newer data. Start {boards}. Otherwise it continues with its own data in {} s, or at once \
         after `roundel check --resume`.",
        wait.as_secs().max(1)
    )
}

pub(super) fn replaced(old: &str, new: &str) -> String {
    format!(
        "A new board, {new}, has taken the place of {old}, without its data. If the disk of that \
         board is not mounted, mount it and restart the board. If it was replaced on purpose, \
         remove the old one with `roundel nodes --forget {}`.",
        short_id(old)
    )
}

/// Returns "yes", "no" or "unknown": whether the other replicas have all of this board's data. The
/// reason for any other answer than "yes" is that of the risk or, without one, a missing disk.
pub(crate) fn replicated(health: &Health, members: &[MemberView]) -> &'static str {
    let has_outage = |it: &MemberView| !it.alive && it.standing.belongs();
    let storing = members
        .iter()
        .filter(|member| member.standing.is_storage_member());
    let lacks_disk = storing.count() < limit::COPIES_MAX
        && members
            .iter()
            .any(|member| member.standing == Standing::Diskless);
    match health.risk {
        // A diskless board is safe to unplug, but knows nothing of the replicas.
        None if health.store == "diskless" => match members.iter().any(has_outage) {
            true => "no",
            false => "unknown",
        },
        None if lacks_disk => "no",
        None => "yes",
        Some(Risk::Unconfirmed(_) | Risk::Unsettled | Risk::Copying(_)) => "unknown",
        Some(_) => "no",
    }
}
