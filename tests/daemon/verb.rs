//! The verbs against a real board: `--json`, and removal by prefix.

use std::collections::BTreeSet;
use std::path::Path;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::process::{self, Process};
use roundel_test_support::wait::until_true;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::backup::roundel;
use crate::keyed::keyed;
use crate::process::DEADLINE;

/// Verbs without a result: they print a file in another format.
const WITHOUT_JSON: [&str; 2] = ["man", "completions"];

/// The expected behaviour of a command on a single board with the default configuration.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    /// Prints a result and exits.
    Prints,
    /// Prints a result and keeps running.
    Streams,
    /// Prints a result or fails, depending on the machine or on a service that is off.
    PrintsOrFails,
}

/// The commands in the order in which they run.
const COMMANDS: &[(&str, Outcome)] = &[
    ("put lamp 1", Outcome::Prints),
    ("put strong/door 1", Outcome::Prints),
    ("get lamp", Outcome::Prints),
    ("count visits -1", Outcome::Prints),
    ("add fruit apple pear", Outcome::Prints),
    ("discard fruit pear", Outcome::Prints),
    ("field heating target 21.5", Outcome::Prints),
    ("field heating target", Outcome::Prints),
    ("key hook bell --count rings", Outcome::Prints),
    ("key link panel --write lamp/", Outcome::Prints),
    ("key link --list", Outcome::Prints),
    ("key link panel --remove", Outcome::Prints),
    ("key hook --list", Outcome::Prints),
    ("key hook bell --remove", Outcome::Prints),
    ("list", Outcome::Prints),
    ("scan", Outcome::Prints),
    ("export", Outcome::Prints),
    ("export items.jsonl", Outcome::Prints),
    ("backup backup.jsonl", Outcome::Prints),
    ("remove lamp", Outcome::Prints),
    ("import backup.jsonl", Outcome::Prints),
    ("remove --prefix lamp --yes", Outcome::Prints),
    ("cp backup.jsonl ring:saved/", Outcome::Prints),
    ("login", Outcome::Prints),
    ("cp items.jsonl ring:saved/", Outcome::Prints),
    ("mv ring:saved/items.jsonl ring:saved/a/", Outcome::Prints),
    ("notify add http://127.0.0.1:9/", Outcome::Prints),
    ("notify expect saved 3d", Outcome::Prints),
    ("notify list", Outcome::Prints),
    ("notify remove webhook", Outcome::Prints),
    ("key token --list", Outcome::Prints),
    ("logout", Outcome::Prints),
    ("ls ring:saved", Outcome::Prints),
    ("share ring:saved/backup.jsonl", Outcome::Prints),
    ("site", Outcome::Prints),
    ("site invite aunt --reach 127.0.0.1", Outcome::Prints),
    ("site set aunt --allow read", Outcome::Prints),
    ("site share aunt keys:a", Outcome::Prints),
    ("site keep aunt photos --max 1M", Outcome::Prints),
    ("site restore aunt keys:none/ --no-wait", Outcome::Prints),
    ("site remove aunt", Outcome::Prints),
    ("council found --as ann", Outcome::Prints),
    ("council", Outcome::Prints),
    ("council put k 1", Outcome::Prints),
    ("council get k", Outcome::Prints),
    ("council list", Outcome::Prints),
    ("council watch", Outcome::Streams),
    ("council prove k", Outcome::Prints),
    ("council remove k", Outcome::Prints),
    ("council admit aunt", Outcome::PrintsOrFails),
    ("council leave", Outcome::Prints),
    ("history ring:saved --keep 1d", Outcome::Prints),
    ("rm ring:saved/backup.jsonl", Outcome::Prints),
    ("undo ring:saved --yes", Outcome::Prints),
    ("key s3", Outcome::Prints),
    ("certificate authority", Outcome::PrintsOrFails),
    ("certificate show", Outcome::PrintsOrFails),
    ("status", Outcome::Prints),
    ("check --now", Outcome::Prints),
    ("ring", Outcome::Prints),
    ("nodes", Outcome::Prints),
    ("top", Outcome::Prints),
    ("call get_node_state", Outcome::Prints),
    ("search --interface lo", Outcome::Prints),
    ("doctor --interface lo", Outcome::PrintsOrFails),
    ("job 6*7", Outcome::Prints),
    ("script list", Outcome::Prints),
    ("script zone", Outcome::Prints),
    ("script pull program", Outcome::Prints),
    ("shell -c get_node_state(.)", Outcome::Prints),
    ("lock door --json -- echo 1", Outcome::Prints),
    ("watch strong/", Outcome::Streams),
    ("bench --seconds 1 --keys 10 --rate 20", Outcome::Prints),
    ("key show", Outcome::Prints),
    ("key new new.key", Outcome::Prints),
    ("key import new.key --data other", Outcome::Prints),
    (
        "run --interface lo --data second --cluster second",
        Outcome::Streams,
    ),
    ("key export copy.key --data second", Outcome::Prints),
    ("extract second --to saved", Outcome::PrintsOrFails),
    ("erase --data second --yes --discard", Outcome::Prints),
    ("zre list", Outcome::PrintsOrFails),
    ("relay log", Outcome::PrintsOrFails),
    ("update missing.update", Outcome::PrintsOrFails),
    ("join 127.0.0.1:9", Outcome::PrintsOrFails),
    ("leave --immediate", Outcome::PrintsOrFails),
    ("demo --once", Outcome::Streams),
];

/// Runs a command with `--json`. Returns its output if that is not JSON lines.
fn non_json_output(board: &Daemon, dir: &Path, line: &str, outcome: Outcome) -> Option<String> {
    let mut command = process::command(ROUNDEL);
    command
        .args(line.split(' '))
        .args((!line.contains("--json")).then_some("--json"))
        .env("ROUNDEL_NODE", board.address.to_string())
        .env("XDG_CONFIG_HOME", dir)
        .current_dir(dir);
    let mut child = Process::spawn(&mut command);
    let has_succeeded = if outcome == Outcome::Streams {
        until_true(line, DEADLINE, || child.stdout().contains('\n'));
        child.signal(nix::sys::signal::Signal::SIGINT);
        child.wait_exit(DEADLINE);
        true
    } else {
        child.wait_exit(DEADLINE).success()
    };
    let (stdout, stderr) = (child.stdout(), child.log());
    let parse = |line: &str| serde_json::from_str::<Value>(line).ok();
    let error = stderr.lines().last().and_then(parse).unwrap_or_default();
    let is_reported = match has_succeeded {
        true => !stdout.is_empty(),
        false => outcome == Outcome::PrintsOrFails && error["error"]["exit"].is_u64(),
    };
    let is_json = is_reported && stdout.lines().all(|line| parse(line).is_some());
    (!is_json).then(|| format!("roundel {line}:\n{stdout}{stderr}"))
}

/// Returns the names of the commands below `command` that have no `--json`.
fn commands_without_json(command: &clap::Command, name: &str) -> Vec<String> {
    let has_json = command
        .get_arguments()
        .any(|it| it.get_long() == Some("json"));
    if !command.has_subcommands() && !has_json {
        return vec![name.trim().to_owned()];
    }
    let nested = |it| commands_without_json(it, &format!("{name} {}", clap::Command::get_name(it)));
    command.get_subcommands().flat_map(nested).collect()
}

#[test]
fn every_verb_with_a_result_takes_json() {
    let without = commands_without_json(&roundel::cli::command(), "");
    let without: BTreeSet<_> = without.iter().map(String::as_str).collect();
    assert_eq!(without, WITHOUT_JSON.into());
}

#[test]
fn every_verb_with_a_result_prints_json() {
    let verbs = COMMANDS.iter().filter_map(|it| it.0.split(' ').next());
    let covered: BTreeSet<_> = verbs.chain(WITHOUT_JSON).collect();
    let command = roundel::cli::command();
    let all: BTreeSet<_> = command.get_subcommands().map(|it| it.get_name()).collect();
    assert_eq!(covered, all);
    keyed(|board| {
        let dir = tempfile::tempdir().unwrap();
        let run = |(line, outcome): &(&str, _)| non_json_output(board, dir.path(), line, *outcome);
        let failures: Vec<_> = COMMANDS.iter().filter_map(run).collect();
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    });
}

#[test]
fn prefix_removal_takes_ordinary_and_strong_keys_but_no_lock() {
    keyed(|board| {
        for key in ["s", "sensor/a", "strong/door", "r", "t"] {
            board.call("put", json!({"key": key, "value": 1})).unwrap();
        }
        let lock = json!({"name": "door", "ttl_s": 600});
        board.call("take_lock", lock).unwrap();
        let (code, printed) = roundel(board, &["remove", "--prefix", "s", "--yes"]);
        assert!(code == 0 && printed.contains("removed 3 keys"), "{printed}");
        let left = board.call("scan_items", json!({})).unwrap();
        let left = left["items"].as_array().unwrap();
        assert_eq!(left.len(), 3, "{left:?}");
        assert_eq!(
            (&left[0]["key"], &left[2]["key"]),
            (&json!("r"), &json!("t"))
        );
        assert_eq!(left[1]["locked"], true);
    });
}
