//! User-facing descriptions of a board's problems. Each states what is wrong and what to do.
//!
//! Call errors carry their own text, since boards send them to each other.

use roundel_base::call::{HealthProblem, Overview, RemovalProgress, Risk, VotersView};
use roundel_base::id::Id;
use roundel_base::integrity::Finding;
use roundel_base::pair::COUNTER_ROUTER_MISSES;
use roundel_base::text::counted;

use super::data;

fn script_fails(name: &str, failures: u32, wait_s: u64) -> String {
    format!(
        "Script {name:?} has failed {failures} times in a row and will be retried in {wait_s} s. \
         See `roundel script log {name}` for the cause, or stop it with `roundel script pause \
         {name}`."
    )
}

fn trigger_overflowed(name: &str) -> String {
    format!(
        "Trigger {name:?} has dropped changes in the last 24 hours, because its queue was full \
         (1,024 changes or 2 MiB). Write less often, or make its method faster. Setting the \
         trigger again clears this message."
    )
}

/// The number of definitions that a message lists by name; the rest are only counted.
const NAMED_MAX: usize = 4;

fn unreadable(boards: &[String], definitions: &[String]) -> String {
    if definitions == [roundel_base::program::CERTIFICATE] {
        return format!(
            "The older software on {} cannot use the imported certificate, and presents its \
             self-signed one. Update it.",
            boards.join(", ")
        );
    }
    let mut named = definitions[..definitions.len().min(NAMED_MAX)].join(", ");
    if definitions.len() > NAMED_MAX {
        named += &format!(" and {} more", definitions.len() - NAMED_MAX);
    }
    format!(
        "The older software on {} cannot use these definitions: {named}. Scripts that need them \
         may fail there. Update it.",
        boards.join(", ")
    )
}

fn names_unknown(lacking: &[(String, String)]) -> String {
    let named = lacking.iter().take(NAMED_MAX);
    let mut named: Vec<_> = named
        .map(|(name, lacks)| format!("{name:?} needs {lacks:?}"))
        .collect();
    if lacking.len() > NAMED_MAX {
        named.push(format!("and {} more", lacking.len() - NAMED_MAX));
    }
    format!(
        "Some rules cannot run because they refer to undefined names: {}. Add the missing \
         definitions or correct the names; `roundel script list` shows what is defined.",
        named.join(", ")
    )
}

/// Describes a problem in one or more sentences.
// Long function: one arm for each problem.
pub fn describe_problem(problem: &HealthProblem) -> String {
    match problem {
        HealthProblem::StoreUnusable(reason) => {
            format!("The store cannot be used: {reason}. Fix the cause and restart the board.")
        }
        HealthProblem::NotAdmitted(reason) => {
            format!("The ring refused to admit this board: {reason}.")
        }
        HealthProblem::Absent {
            names,
            alone,
            giving_up,
            holders,
        } => boards_offline(names, *alone, *giving_up, *holders),
        HealthProblem::VotersAbsent {
            names,
            voters,
            needed,
        } => voters_offline(names, *voters, *needed),
        HealthProblem::LogsAbsent(names) => logs_offline(names),
        HealthProblem::ScriptFails {
            name,
            failures,
            wait,
        } => script_fails(name, *failures, wait.as_secs()),
        HealthProblem::Data { board, finding } => data::describe_finding(board.as_deref(), finding),
        HealthProblem::Damaged { lost: true } => {
            data::describe_finding(None, &Finding::RecordsLost)
        }
        HealthProblem::Damaged { lost: false } => data::describe_finding(None, &Finding::Repairing),
        HealthProblem::AwaitsRing { names, wait } => data::awaits_ring(names, *wait),
        HealthProblem::Replaced { old, new } => data::replaced(old, new),
        HealthProblem::Site(text) => text.clone(),
        HealthProblem::TriggerOverflowed(name) => trigger_overflowed(name),
        HealthProblem::NamesUnknown(lacking) => names_unknown(lacking),
        HealthProblem::ProgramPassedOver(names) => format!(
            "The older software on {} does not run scripts, and writes made there do not fire \
             triggers. Update it.",
            names.join(", ")
        ),
        HealthProblem::DefinitionsUnreadable {
            boards,
            definitions,
        } => unreadable(boards, definitions),
        HealthProblem::StrongKeysPassedOver(names) => format!(
            "The older software on {} does not support strong keys: a get there does not find \
             them, and a put there does not change them. Update it, and use another board until \
             then.",
            names.join(", ")
        ),
        HealthProblem::StrongKeysWait(count) => format!(
            "This board holds {} from a merged ring that cannot be added: the limits are \
             16,384 keys and 8 MiB. Remove strong keys that you no longer need; waiting keys are \
             then added within ten minutes.",
            counted(*count, "strong key")
        ),
        HealthProblem::StrongKeysOrdinary { names, count } => format!(
            "The limits of 16,384 strong keys and 8 MiB leave no room for {} that an older \
             release stored below strong/: {}{}. Such keys remain ordinary keys. Remove strong \
             keys that you no longer need, then put these again.",
            counted(*count, "key"),
            names.join(", "),
            if *count > names.len() { ", ..." } else { "" }
        ),
        HealthProblem::StrongPutsNotAdopted { names, count } => puts_not_adopted(names, *count),
        HealthProblem::StrongKeysNearLimit { limit, percent } => format!(
            "The strong keys use {percent} % of their limit of {limit}. Puts fail when it is \
             reached: {}.",
            limit.remedy()
        ),
        HealthProblem::Diskless(reason) => format!(
            "This board has no working disk: {reason}. It stores no replicas, and runs under \
             a temporary identity. While no other board is online, it serves what it can still \
             read. Check the device that holds its data (`dmesg`), and restart the board."
        ),
        HealthProblem::DisklessMember(name) => format!(
            "{name} has no working disk, so it stores no replicas. Run `roundel status` \
             on it for the cause."
        ),
        HealthProblem::Unreached { name, id, endpoint } => format!(
            "{name} ({}) cannot join: it has discovered this board, but is unreachable at \
             {endpoint}. Open port {} (TCP and UDP) in its firewall, or put both boards on the \
             same subnet.",
            id.short(),
            endpoint.port()
        ),
        HealthProblem::Unencrypted(name) => format!(
            "{name} runs older software that cannot encrypt its links, so this private ring \
             refuses it. That board does not protect the values it still has. Update it, or run \
             `roundel key private off`."
        ),
        HealthProblem::CannotStoreFiles(name) => format!(
            "{name} runs an older release or is testing an update, so it cannot join this ring, \
             which has a newer storage format. It keeps its data. Update it, and it will join."
        ),
        HealthProblem::ApartFromFiles(reason) => {
            format!(
                "This ring cannot merge with another one that has a newer storage format: {reason}."
            )
        }
        HealthProblem::Clone(endpoint) => format!(
            "Another board with this board's identity answered at {endpoint}: one SD card is a \
             clone of the other. One of the two takes a new identity and joins the ring."
        ),
        HealthProblem::RosterNotStored(reason) => {
            format!("The member list could not be saved: {reason}. Check the SD card or disk.")
        }
        HealthProblem::KeysNotStored(reason) => format!(
            "The cluster keys could not be saved: {reason}. Check the SD card or disk; a restart \
             now may lock this board out of the ring."
        ),
        HealthProblem::Lacking(keys) => {
            format!(
                "Replicas are missing for {} on this board. They are restored when the offline \
                 boards return or are removed.",
                counted(*keys, "key")
            )
        }
        HealthProblem::Store { state, reason } => format!("The store is {state}: {reason}"),
        HealthProblem::MediumFull {
            free_bytes,
            needed_bytes,
        } => format!(
            "This board's disk is nearly full ({} MiB free, {} needed), so it refuses puts. Free \
             some space, or use a larger SD card or disk.",
            free_bytes >> 20,
            needed_bytes >> 20
        ),
        HealthProblem::Corrupt(records) => format!(
            "This board has {}. A corrupt record is not served; write its key again to repair it.",
            counted(*records, "corrupt record")
        ),
        HealthProblem::InDoubt
        | HealthProblem::NoRing
        | HealthProblem::NoRingToFound
        | HealthProblem::Left { .. } => fixed_text(problem).to_owned(),
    }
}

fn voters_offline(names: &[String], voters: usize, needed: usize) -> String {
    let tie_breaker = match voters {
        2 => ", including the tie-breaker",
        _ => "",
    };
    format!(
        "Strong keys and locks are unavailable: {needed} of {} must be online{tie_breaker}. \
         Offline: {}. Reconnect a board, or remove it with `roundel nodes --forget NAME` if it is \
         permanently lost.",
        counted(voters, "voter"),
        names.join(", ")
    )
}

fn puts_not_adopted(names: &[String], count: usize) -> String {
    format!(
        "Puts that this board accepted while it ran a release without strong keys are not in \
         effect: {}{} ({count} in all). Check these keys with `roundel get`, and put the values \
         that you still want again.",
        names.join(", "),
        if count > names.len() { ", ..." } else { "" }
    )
}

fn logs_offline(names: &[String]) -> String {
    format!(
        "Strong keys and locks are unavailable: too few online boards have them, and an offline \
         board may have newer values. Offline: {}. Reconnect it, or remove it with `roundel nodes \
         --forget NAME` if it is permanently lost.",
        names.join(", ")
    )
}

/// Describes the problems whose text is constant.
fn fixed_text(problem: &HealthProblem) -> &'static str {
    match problem {
        HealthProblem::InDoubt => {
            "This board's storage was damaged or restored from a backup, so its data may be out \
             of date. When it reaches the other boards, it sets that data aside and is \
             resynchronised. It continues with the data that it has after the grace period, or at \
             once after `roundel check --resume`."
        }
        HealthProblem::NoRing => {
            "This board is not in a ring yet. Run `roundel doctor` to check the network."
        }
        HealthProblem::NoRingToFound => {
            "This board is not in a ring. Without a data partition it cannot start one, so it is \
             waiting to join one. If it is your only board, see its disks under Boards on the web \
             page. Otherwise run `roundel doctor` to check the network."
        }
        HealthProblem::Left { handed_over: true } => {
            "This board has left its ring. Rejoin with `roundel join ADDRESS`, or unplug it."
        }
        HealthProblem::Left { handed_over: false } => {
            "This board has left without handing over its data, some of which may exist nowhere \
             else. Rejoin with `roundel join ADDRESS`."
        }
        other => unreachable!("{other:?} has a sentence of its own"),
    }
}

fn boards_offline(
    names: &[String],
    alone: bool,
    first: Option<RemovalProgress>,
    holders: usize,
) -> String {
    let alone = match alone {
        true => " Until it is back, new writes have only one replica.",
        false => "",
    };
    let removal = match first {
        Some(it) if it.present < it.needed && holders > 2 => format!(
            " Automatic removal needs a majority: {} of {holders} boards online, {} needed.",
            it.present, it.needed
        ),
        _ => String::new(),
    };
    let each = names
        .iter()
        .map(|it| format!("{it} is offline. {}", data::outage_remedy(it)));
    format!("{}{alone}{removal}", Vec::from_iter(each).join(" "))
}

/// Returns why the board should not be unplugged, or an empty string if it is safe to.
pub(crate) fn unplug_reason(risk: Option<&Risk>) -> String {
    let fixed = match risk {
        None => "",
        Some(Risk::LeftAtOnce) => {
            "it left without handing over its data, some of which may exist nowhere else"
        }
        Some(Risk::NoRing) => "the board is not in a ring, so no other board has its data",
        Some(Risk::OnlyHolder) => {
            "it is the only board that stores replicas, so no other board has its data"
        }
        Some(Risk::Unsettled) => "boards are joining or leaving; wait until that is done",
        Some(Risk::Copying(None)) => "data is still being replicated; wait a moment",
        Some(Risk::Copying(Some(keys))) => {
            let keys = counted(*keys, "key");
            return format!("data is still being replicated ({keys}); wait a moment");
        }
        Some(Risk::Absent(names)) => {
            return format!("another board is already offline: {}", names.join(", "));
        }
        Some(Risk::Unwritable(names)) => {
            return format!("the disk of {} is full or has failed", names.join(", "));
        }
        Some(Risk::Unconfirmed(names)) => {
            let names = names.join(", ");
            return format!("the replicas on {names} are not confirmed yet; wait a moment");
        }
        Some(Risk::Filling(names)) => {
            let names = names.join(", ");
            return format!("data is still being replicated to {names}; wait a moment");
        }
    };
    fixed.to_owned()
}

/// Returns which service stops without this board, even though no data is lost.
pub(crate) fn unplug_caveat(overview: &Overview) -> Option<String> {
    let files = overview
        .counters
        .iter()
        .find(|it| it.0 == COUNTER_ROUTER_MISSES)
        .map(
            |_| "backups stop unless you shut it down first, because no router answers the boards",
        );
    let all = Vec::from_iter(
        files
            .into_iter()
            .chain(voter_caveat(&overview.id, &overview.strong)),
    );
    (!all.is_empty()).then(|| all.join(", and "))
}

fn voter_caveat(board: &Id, strong: &VotersView) -> Option<&'static str> {
    let is_needed = strong.voters.len() == 2 && strong.voters[0] == *board;
    is_needed.then_some("strong keys and locks stop without it, because it is the tie-breaker")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn describe_offline(after_s: u64, present: usize) -> String {
        let giving_up = RemovalProgress {
            after: Duration::from_secs(after_s),
            votes: 1,
            present,
            needed: 2,
        };
        describe_problem(&HealthProblem::Absent {
            names: vec!["cellar".into(), "shed".into()],
            alone: false,
            giving_up: Some(giving_up),
            holders: 3,
        })
    }

    #[test]
    fn offline_boards_are_named_without_a_countdown() {
        let text = describe_offline(9, 2);
        assert!(text.starts_with("cellar is offline. Check") && text.contains("shed is offline"));
        assert_eq!(text, describe_offline(0, 2));
        let nobody = " Automatic removal needs a majority: 1 of 3 boards online, 2 needed.";
        assert!(describe_offline(9, 1).ends_with(nobody));
    }

    #[test]
    fn every_constant_problem_has_a_description() {
        for it in [
            HealthProblem::InDoubt,
            HealthProblem::NoRing,
            HealthProblem::NoRingToFound,
            HealthProblem::Left { handed_over: true },
            HealthProblem::Left { handed_over: false },
            HealthProblem::Damaged { lost: true },
            HealthProblem::Damaged { lost: false },
        ] {
            assert!(describe_problem(&it).ends_with('.'));
        }
    }

    #[test]
    fn only_the_first_of_two_voters_has_an_unplug_caveat() {
        let ids = [b"a", b"b", b"c"].map(|name| Id::of(name));
        let warned = |count: usize| {
            let strong = VotersView {
                voters: ids[..count].to_vec(),
                ..VotersView::default()
            };
            ids.map(|id| voter_caveat(&id, &strong).is_some())
        };
        assert_eq!(warned(0), [false; 3]);
        assert_eq!(warned(2), [true, false, false]);
        assert_eq!(warned(3), [false; 3]);
    }

    #[test]
    fn unplug_reason_is_empty_when_safe() {
        assert_eq!(unplug_reason(None), "");
        let copying = unplug_reason(Some(&Risk::Copying(Some(7))));
        assert_eq!(
            copying,
            "data is still being replicated (7 keys); wait a moment"
        );
    }
}
