//! User-facing descriptions of a board's problems. Each states what is wrong and what to do.
//!
//! Call errors carry their own text, since boards send them to each other.

use roundel_base::call::{HealthProblem, RemovalProgress, Risk, VotersView};
use roundel_base::id::Id;

fn script_fails(name: &str, failures: u32, wait_s: u64) -> String {
    format!(
        "{name:?} has failed {failures} times in a row and begins again in {wait_s} s. `roundel \
         script log {name}` says why; `roundel script pause {name}` ends it for now."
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
        .map(|(name, lacks)| format!("{name:?} lacks {lacks:?}"))
        .collect();
    if lacking.len() > NAMED_MAX {
        named.push(format!("and {} more", lacking.len() - NAMED_MAX));
    }
    format!(
        "Rules cannot run, since they name what is not defined: {}. Define it or correct the \
         name; `roundel script list` shows what there is.",
        named.join(", ")
    )
}

/// Describes a problem in one or more sentences.
// Long function: one arm for each problem.
pub(super) fn describe_problem(problem: &HealthProblem) -> String {
    match problem {
        HealthProblem::StoreUnusable(reason) => {
            format!("The store cannot be used: {reason}. Put it right and start the board again.")
        }
        HealthProblem::NotAdmitted(reason) => {
            format!("The ring that was asked does not admit it: {reason}.")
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
        HealthProblem::TriggerOverflowed(name) => trigger_overflowed(name),
        HealthProblem::NamesUnknown(lacking) => names_unknown(lacking),
        HealthProblem::ProgramPassedOver(names) => format!(
            "No script runs on {}, of an older release, and what is written there sets off no \
             trigger. Update it.",
            names.join(", ")
        ),
        HealthProblem::DefinitionsUnreadable {
            boards,
            definitions,
        } => unreadable(boards, definitions),
        HealthProblem::StrongKeysPassedOver(names) => format!(
            "Strong keys are unknown to {}, of an older release: a get there misses them, and a \
             put there does not change them. Ask another board, and update that one.",
            names.join(", ")
        ),
        HealthProblem::StrongKeysWait(count) => format!(
            "{count} strong keys of a ring that this one met wait on this board: there is no room \
             for them among 16,384 keys and 8 MiB. Remove strong keys that nobody needs, and they \
             follow within ten minutes."
        ),
        HealthProblem::StrongKeysOrdinary { names, count } => format!(
            "{count} keys below strong/ are from an older release and have no room among 16,384 \
             strong keys and 8 MiB: {}{}. They stay ordinary keys. Remove strong keys that nobody \
             needs, and put these again.",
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
            "This board has no data partition: {reason}. It keeps no copies, and when the power \
             goes it forgets everything, its identity too. Check the card (`dmesg`), replace it if \
             it is worn out, and restart the board."
        ),
        HealthProblem::DisklessMember(name) => format!(
            "{name} runs without a data partition and keeps no copies. Check its card; its own \
             `roundel status` says more."
        ),
        HealthProblem::Unreached { name, id, endpoint } => format!(
            "{name} ({}) would join and stays outside: it hears this board, and does not answer at \
             {endpoint}. Let port {} (TCP and UDP) through its firewall, or give both boards \
             addresses of one network.",
            id.short(),
            endpoint.port()
        ),
        HealthProblem::Unencrypted(name) => format!(
            "{name} runs older software that cannot encrypt its links, so this private ring \
             refuses it. That board does not protect the values it still has. Update it, or run \
             `roundel key private off`."
        ),
        HealthProblem::Clone(endpoint) => format!(
            "Another board with this board's identity answered at {endpoint}: its card is a clone \
             of this one, and it ended. Remove identity.pk8 and the rest of its data directory, so \
             that it starts as a board of its own."
        ),
        HealthProblem::RosterNotStored(reason) => {
            format!("The roster could not be stored: {reason}. Check the medium.")
        }
        HealthProblem::KeysNotStored(reason) => format!(
            "The cluster's keys could not be stored: {reason}. Check the medium; a restart now may \
             lock this board out."
        ),
        HealthProblem::Lacking(keys) => {
            format!("{keys} keys held here lack a copy until the absent are back.")
        }
        HealthProblem::Store { state, reason } => format!("The store is {state}: {reason}"),
        HealthProblem::MediumFull {
            free_bytes,
            needed_bytes,
        } => format!(
            "Its medium is nearly full ({} MiB free, {} needed), so it takes no puts: free some \
             space, or give it a larger one.",
            free_bytes >> 20,
            needed_bytes >> 20
        ),
        HealthProblem::Corrupt(records) => format!(
            "{records} records failed their check and are not served; a new write heals each."
        ),
        HealthProblem::InDoubt
        | HealthProblem::NoRing
        | HealthProblem::NoRingToFound
        | HealthProblem::Left { .. }
        | HealthProblem::Damaged { .. } => fixed_text(problem).to_owned(),
    }
}

fn voters_offline(names: &[String], voters: usize, needed: usize) -> String {
    let casting = match voters {
        2 => ", the one with the casting vote",
        _ => "",
    };
    format!(
        "Strong keys and locks stand still: of the {voters} boards that decide on them {needed} \
         have to be there{casting}. Absent: {}. Bring one back, or strike it off with `roundel \
         nodes --forget ID` if it is lost for good.",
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
        "Strong keys and locks stand still: too few of the boards that are there have them, and \
         another may have newer ones. Absent: {}. Bring it back, or strike it off with `roundel \
         nodes --forget ID` if it is lost for good.",
        names.join(", ")
    )
}

/// Describes the problems whose text is constant.
fn fixed_text(problem: &HealthProblem) -> &'static str {
    match problem {
        HealthProblem::InDoubt => {
            "Its card was damaged, or put back from a copy: what it holds may be long overwritten. \
             It drops that and takes its share anew once it meets the others; if there are none, \
             it goes on with what it has after the grace time."
        }
        HealthProblem::NoRing => {
            "This board is in no ring yet; `roundel doctor` says what it hears."
        }
        HealthProblem::NoRingToFound => {
            "This board is in no ring: without a data partition it founds none and waits for one; \
             `roundel doctor` says what it hears."
        }
        HealthProblem::Left { handed_over: true } => {
            "This board has left. Bring it back with `roundel join ADDRESS`, or unplug it."
        }
        HealthProblem::Left { handed_over: false } => {
            "This board has left without handing over. Bring it back with `roundel join ADDRESS`: \
             some of what it holds may be nowhere else."
        }
        HealthProblem::Damaged { lost: true } => {
            "A part of its store was damaged and is lost: no other board had it. It goes on with \
             the rest; if this comes again, replace the card."
        }
        HealthProblem::Damaged { lost: false } => {
            "A part of its store was damaged and is taken anew from the others; if this comes \
             again, replace the card."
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
        true => " Until it is back, what this board is given has one copy.",
        false => "",
    };
    let given_up = match first {
        None => String::new(),
        Some(it) if it.present < it.needed => format!(
            " Nobody is given up: {} of {holders} boards are there, {} would have to agree.",
            it.present, it.needed
        ),
        Some(it) if it.after.is_zero() => format!(
            " It is being given up: {} of the {} boards needed agree.",
            it.votes, it.needed
        ),
        Some(it) => format!(" It will be given up in {} s.", it.after.as_secs().max(1)),
    };
    format!(
        "Absent: {}. Plug it in again, or strike it from the ring for good with \
         `roundel nodes --forget ID`.{alone}{given_up}",
        names.join(", ")
    )
}

/// Returns why the board should not be unplugged, or an empty string if it is safe to.
pub(super) fn unplug_reason(risk: Option<&Risk>) -> String {
    let fixed = match risk {
        None => "",
        Some(Risk::LeftAtOnce) => {
            "it left without handing over, so some of its data may be nowhere else"
        }
        Some(Risk::NoRing) => "the board is in no ring, so nobody else has its data",
        Some(Risk::OnlyHolder) => {
            "it is the only board that keeps copies, so nobody else has its data"
        }
        Some(Risk::Unsettled) => "boards are joining or leaving; wait until that is done",
        Some(Risk::Copying(None)) => "copies are still being made; wait a moment",
        Some(Risk::Copying(Some(keys))) => {
            return format!("copies are still being made ({keys} keys); wait a moment");
        }
        Some(Risk::Absent(names)) => {
            return format!("another board is absent already: {}", names.join(", "));
        }
        Some(Risk::Filling(names)) => {
            let names = names.join(", ");
            return format!("copies are still being made on {names}; wait a moment");
        }
    };
    fixed.to_owned()
}

/// Returns which service stops without this board, even though no data is lost.
pub(super) fn unplug_caveat(board: &Id, strong: &VotersView) -> Option<&'static str> {
    let is_needed = strong.voters.len() == 2 && strong.voters[0] == *board;
    is_needed.then_some("strong keys and locks stand still without it: it has the casting vote")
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
    fn offline_boards_are_named_with_their_removal_status() {
        assert!(describe_offline(9, 2).starts_with("Absent: cellar, shed. Plug it in again"));
        assert!(describe_offline(9, 2).ends_with(" It will be given up in 9 s."));
        assert!(
            describe_offline(0, 2)
                .ends_with(" It is being given up: 1 of the 2 boards needed agree.")
        );
        let nobody = " Nobody is given up: 1 of 3 boards are there, 2 would have to agree.";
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
            ids.map(|id| unplug_caveat(&id, &strong).is_some())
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
            "copies are still being made (7 keys); wait a moment"
        );
    }
}
