//! An owner who reads only notifications, and does only what they say.
//!
//! Where a message leaves a choice, the owner looks at the board and sees its [`Defect`].

use std::fs;

use nix::sys::signal::Signal::SIGKILL;
use roundel_test_support::wait::poll;

use crate::house::{Defect, House, TIME_MAX, shell};

/// Sentences that ask for nothing, or for nothing yet.
const INFORMATION: [&str; 14] = [
    // It ends when the offline board is back.
    "Backups of restic are refused",
    "Edits and removals wait until",
    "is being filled in its place",
    "do not erase that one",
    "Do not erase its disk",
    "are comparing them",
    // Each of those boards has a message of its own.
    "Switch the offline boards on",
    // The relative's board is on, and another board takes the link over.
    "has no link",
    // A hold has to wait for the owner's `undo`: see `release_photos`.
    "The copy of the folder photos",
    "You need not do anything",
    "is being resynchronised",
    "Copies are missing for",
    "has no working disk",
    "Strong keys and locks are unavailable",
];

/// Acts on one problem. `has_blundered` tells whether the owner has deleted photos by mistake.
// Long function: one arm for each kind of advice.
pub fn follow(house: &mut House, aunt: &House, problem: &str, has_blundered: &mut bool) {
    let says = |text: &str| problem.contains(text);
    let advises = |text: &str| problem.to_lowercase().contains(text);
    let named = |at: &usize| says(house.machines[*at].name);
    let asks_for_disk = ["use a larger", "a larger disk", "gives every file"]
        .into_iter()
        .any(says);
    let broken =
        (house.boards().filter(named)).find_map(|at| Some((at, house.machines[at].defect?)));
    let is_about_disk = says("Check the disk and its cable") || says("Check the device that holds");
    match broken {
        Some((at, Defect::Unplugged)) if advises("check its power") => {
            house.machines[at].defect = None;
            house.power_on(at);
        }
        Some((at, defect @ (Defect::DeadCard | Defect::DeadCardOnly)))
            if advises("add a new board") =>
        {
            if says("nodes --forget") {
                run_quoted(house, problem, "nodes --forget");
            }
            let hand_on = "mv data/store previous && rm -r data && mkdir -p data/store
                mv previous data/store/";
            match defect {
                Defect::DeadCard => house.replace_disk(at),
                _ => drop(shell(house.laptop(), &house.machines[at].disk.path(), hand_on).unwrap()),
            }
            house.machines[at].defect = None;
            house.power_on(at);
        }
        Some((at, Defect::LooseDiskCable)) if is_about_disk => restart(house, at),
        Some((at, Defect::DeadDisk)) if says("or replace it") => {
            house.power_off(at, SIGKILL);
            house.replace_disk(at);
            restart(house, at);
        }
        Some((at, Defect::Junk)) if says("Free some space") => {
            fs::remove_file(house.machines[at].disk.path().join("junk")).unwrap();
            house.machines[at].defect = None;
        }
        Some((at, Defect::SmallDisk)) if asks_for_disk => {
            house.enlarge_disk(at);
            house.machines[at].defect = None;
        }
        // The year damages some disks again and again.
        _ if says("The disk is wearing out") => {
            let is_worn = |at: &usize| problem.starts_with(house.machines[*at].name);
            let at = house.boards().find(is_worn).expect("it names its board");
            house.enlarge_disk(at);
        }
        // The board has got a new disk since, and with it a new id.
        None if says("If it has died") => run_quoted(house, problem, "nodes --forget"),
        _ if says("nodes --carry-on") => run_quoted(house, problem, "nodes --carry-on"),
        _ if says("has taken the place of") || says("may return") => {
            run_quoted(house, problem, "nodes --forget")
        }
        // restic's prune was meant.
        _ if says("The copy of the folder backup") && says("to accept the change") => {
            run(aunt, "site keep home backup --accept-removals");
        }
        _ if says("check --accept") => run_quoted(house, problem, "check --accept"),
        _ if says("roundel undo") => match std::mem::take(has_blundered) {
            true => run_quoted(house, problem, "undo"),
            false => run_quoted(house, problem, "history"),
        },
        _ if says("may have come back") => {
            run_quoted(house, problem, "check --dismiss");
        }
        _ => {
            let hardware = ["check its power", "free some space", "a larger"];
            let is_known = is_about_disk
                || INFORMATION.into_iter().any(says)
                || hardware.into_iter().any(advises);
            assert!(is_known, "the owner does not know what to do: {problem}");
        }
    }
}

/// Asks the relative to end the hold of which a notification has told, once the photos are back.
pub fn release_photos(aunt: &House, status: &str, read: &[String]) {
    let is_held = |text: &str| text.contains("The copy of the folder photos at site aunt is held");
    if is_held(status) && read.iter().any(|it| is_held(it)) {
        run(aunt, "site keep home photos --accept-removals");
    }
}

/// Runs every command that an earlier message has quoted for boards and their data.
pub fn follow_again(house: &House, problem: &str) {
    for verb in [
        "nodes --forget",
        "nodes --carry-on",
        "check --dismiss",
        "check --accept",
    ] {
        if problem.contains(&format!("`roundel {verb}")) {
            run_quoted(house, problem, verb);
        }
    }
}

fn restart(house: &mut House, at: usize) {
    house.power_off(at, SIGKILL);
    house.machines[at].defect = None;
    house.power_on(at);
}

/// Runs the command that a message quotes, as it stands, and confirms its question.
fn run_quoted(house: &House, problem: &str, verb: &str) {
    let mut quoted = problem
        .split('`')
        .filter_map(|it| it.strip_prefix("roundel "));
    let command = quoted.find(|it| it.starts_with(verb));
    let command = command.unwrap_or_else(|| panic!("no `roundel {verb}` in: {problem}"));
    let consent = if matches!(verb, "undo" | "nodes --carry-on") {
        " --yes"
    } else {
        ""
    };
    run(house, &format!("{command}{consent}"));
}

/// Runs a command, and repeats it while its error says to try again.
///
/// Other errors are only recorded, because a notification may arrive twice or after its problem has
/// ended. If the problem remains, `Year::recover` times out and fails the test.
fn run(house: &House, command: &str) {
    let attempt = || {
        let output = house.try_command(house.working(), command);
        super::say(&format!("the owner runs `{command}`: {output:?}"));
        match output {
            Err(error) if error.contains("next: try again in a moment") => Err(error),
            _ => Ok(()),
        }
    };
    poll(TIME_MAX, super::POLL_INTERVAL, attempt).expect("trying again helps");
}
