//! The troubles of a board in words: each says what is wrong, and what to do.
//!
//! Errors of calls carry their sentence, since boards tell each other of them.

use roundel_base::call::{GivingUp, Risk, Trouble, VotersView};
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

/// Definitions that are named; the rest is counted.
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

/// A sentence or more about a trouble.
// Long function: one arm for each trouble.
pub(super) fn trouble(trouble: &Trouble) -> String {
    match trouble {
        Trouble::StoreUnusable(reason) => {
            format!("The store cannot be used: {reason}. Put it right and start the board again.")
        }
        Trouble::NotAdmitted(reason) => {
            format!("The ring that was asked does not admit it: {reason}.")
        }
        Trouble::Absent {
            names,
            alone,
            giving_up,
            holders,
        } => absent(names, *alone, *giving_up, *holders),
        Trouble::VotersAbsent {
            names,
            voters,
            needed,
        } => voters_absent(names, *voters, *needed),
        Trouble::LogsAbsent(names) => logs_absent(names),
        Trouble::ScriptFails {
            name,
            failures,
            wait,
        } => script_fails(name, *failures, wait.as_secs()),
        Trouble::TriggerOverflowed(name) => trigger_overflowed(name),
        Trouble::NamesUnknown(lacking) => names_unknown(lacking),
        Trouble::ProgramPassedOver(names) => format!(
            "No script runs on {}, of an older release, and what is written there sets off no \
             trigger. Update it.",
            names.join(", ")
        ),
        Trouble::DefinitionsUnreadable {
            boards,
            definitions,
        } => unreadable(boards, definitions),
        Trouble::StrongKeysPassedOver(names) => format!(
            "Strong keys are unknown to {}, of an older release: a get there misses them, and a \
             put there does not change them. Ask another board, and update that one.",
            names.join(", ")
        ),
        Trouble::StrongKeysWait(count) => format!(
            "{count} strong keys of a ring that this one met wait on this board: there is no room \
             for them among 16,384 keys and 8 MiB. Remove strong keys that nobody needs, and they \
             follow within ten minutes."
        ),
        Trouble::StrongKeysOrdinary { names, count } => format!(
            "{count} keys below strong/ are from an older release and have no room among 16,384 \
             strong keys and 8 MiB: {}{}. They stay ordinary keys. Remove strong keys that nobody \
             needs, and put these again.",
            names.join(", "),
            if *count > names.len() { ", ..." } else { "" }
        ),
        Trouble::StrongPutsNotAdopted { names, count } => puts_not_adopted(names, *count),
        Trouble::StrongKeysNearLimit { limit, percent } => format!(
            "The strong keys use {percent} % of their limit of {limit}. Puts fail when it is \
             reached: {}.",
            limit.remedy()
        ),
        Trouble::Diskless(reason) => format!(
            "This board has no data partition: {reason}. It keeps no copies, and when the power \
             goes it forgets everything, its identity too. Check the card (`dmesg`), replace it if \
             it is worn out, and restart the board."
        ),
        Trouble::DisklessMember(name) => format!(
            "{name} runs without a data partition and keeps no copies. Check its card; its own \
             `roundel status` says more."
        ),
        Trouble::Unreached { name, id, endpoint } => format!(
            "{name} ({}) would join and stays outside: it hears this board, and does not answer at \
             {endpoint}. Let port {} (TCP and UDP) through its firewall, or give both boards \
             addresses of one network.",
            id.short(),
            endpoint.port()
        ),
        Trouble::Unencrypted(name) => format!(
            "{name} runs older software that cannot encrypt its links, so this private ring \
             refuses it. That board does not protect the values it still has. Update it, or run \
             `roundel key private off`."
        ),
        Trouble::Clone(endpoint) => format!(
            "Another board with this board's identity answered at {endpoint}: its card is a clone \
             of this one, and it ended. Remove identity.pk8 and the rest of its data directory, so \
             that it starts as a board of its own."
        ),
        Trouble::RosterNotStored(reason) => {
            format!("The roster could not be stored: {reason}. Check the medium.")
        }
        Trouble::KeysNotStored(reason) => format!(
            "The cluster's keys could not be stored: {reason}. Check the medium; a restart now may \
             lock this board out."
        ),
        Trouble::Lacking(keys) => {
            format!("{keys} keys held here lack a copy until the absent are back.")
        }
        Trouble::Store { state, reason } => format!("The store is {state}: {reason}"),
        Trouble::MediumFull {
            free_bytes,
            needed_bytes,
        } => format!(
            "Its medium is nearly full ({} MiB free, {} needed), so it takes no puts: free some \
             space, or give it a larger one.",
            free_bytes >> 20,
            needed_bytes >> 20
        ),
        Trouble::Corrupt(records) => format!(
            "{records} records failed their check and are not served; a new write heals each."
        ),
        Trouble::InDoubt
        | Trouble::NoRing
        | Trouble::NoRingToFound
        | Trouble::Left { .. }
        | Trouble::Damaged { .. } => fixed(trouble).to_owned(),
    }
}

fn voters_absent(names: &[String], voters: usize, needed: usize) -> String {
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

fn logs_absent(names: &[String]) -> String {
    format!(
        "Strong keys and locks stand still: too few of the boards that are there have them, and \
         another may have newer ones. Absent: {}. Bring it back, or strike it off with `roundel \
         nodes --forget ID` if it is lost for good.",
        names.join(", ")
    )
}

/// The sentences in which nothing varies.
fn fixed(trouble: &Trouble) -> &'static str {
    match trouble {
        Trouble::InDoubt => {
            "Its card was damaged, or put back from a copy: what it holds may be long overwritten. \
             It drops that and takes its share anew once it meets the others; if there are none, \
             it goes on with what it has after the grace time."
        }
        Trouble::NoRing => "This board is in no ring yet; `roundel doctor` says what it hears.",
        Trouble::NoRingToFound => {
            "This board is in no ring: without a data partition it founds none and waits for one; \
             `roundel doctor` says what it hears."
        }
        Trouble::Left { handed_over: true } => {
            "This board has left. Bring it back with `roundel join ADDRESS`, or unplug it."
        }
        Trouble::Left { handed_over: false } => {
            "This board has left without handing over. Bring it back with `roundel join ADDRESS`: \
             some of what it holds may be nowhere else."
        }
        Trouble::Damaged { lost: true } => {
            "A part of its store was damaged and is lost: no other board had it. It goes on with \
             the rest; if this comes again, replace the card."
        }
        Trouble::Damaged { lost: false } => {
            "A part of its store was damaged and is taken anew from the others; if this comes \
             again, replace the card."
        }
        other => unreachable!("{other:?} has a sentence of its own"),
    }
}

fn absent(names: &[String], alone: bool, first: Option<GivingUp>, holders: usize) -> String {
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

/// Why the board should not be unplugged; empty: it may be.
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

/// The service that stops without this board, though no data is lost.
pub(super) fn unplug_caveat(board: &Id, strong: &VotersView) -> Option<&'static str> {
    let is_needed = strong.voters.len() == 2 && strong.voters[0] == *board;
    is_needed.then_some("strong keys and locks stand still without it: it has the casting vote")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn told(after_s: u64, present: usize) -> String {
        let giving_up = GivingUp {
            after: Duration::from_secs(after_s),
            votes: 1,
            present,
            needed: 2,
        };
        trouble(&Trouble::Absent {
            names: vec!["cellar".into(), "shed".into()],
            alone: false,
            giving_up: Some(giving_up),
            holders: 3,
        })
    }

    #[test]
    fn absent_boards_are_named_with_what_becomes_of_them() {
        assert!(told(9, 2).starts_with("Absent: cellar, shed. Plug it in again"));
        assert!(told(9, 2).ends_with(" It will be given up in 9 s."));
        assert!(told(0, 2).ends_with(" It is being given up: 1 of the 2 boards needed agree."));
        let nobody = " Nobody is given up: 1 of 3 boards are there, 2 would have to agree.";
        assert!(told(9, 1).ends_with(nobody));
    }

    #[test]
    fn every_trouble_without_figures_has_a_sentence() {
        for it in [
            Trouble::InDoubt,
            Trouble::NoRing,
            Trouble::NoRingToFound,
            Trouble::Left { handed_over: true },
            Trouble::Left { handed_over: false },
            Trouble::Damaged { lost: true },
            Trouble::Damaged { lost: false },
        ] {
            assert!(trouble(&it).ends_with('.'));
        }
    }

    #[test]
    fn only_the_first_of_two_voters_stops_strong_keys_by_itself() {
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
    fn board_that_may_be_unplugged_has_no_reason_against_it() {
        assert_eq!(unplug_reason(None), "");
        let copying = unplug_reason(Some(&Risk::Copying(Some(7))));
        assert_eq!(
            copying,
            "copies are still being made (7 keys); wait a moment"
        );
    }
}
