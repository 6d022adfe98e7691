//! The top-level help, which lists the verbs in groups, and the hints for reserved verb names.
//!
//! clap can only list subcommands under one heading, so the list is part of the help template. The
//! verbs themselves stay visible, for completions and manual pages.

use std::fmt::Write;

use clap::Command;

use super::failure::Failure;

/// The headings of the help with their verbs. Every verb is in exactly one group.
const GROUPS: [(&str, &[&str]); 11] = [
    ("Get started", &["run", "demo", "login", "logout"]),
    ("Keys and values", &["put", "get", "remove", "scan", "list"]),
    (
        "Counters, sets and maps",
        &["count", "add", "discard", "field"],
    ),
    (
        "Files",
        &["cp", "ls", "mv", "rm", "share", "history", "undo"],
    ),
    ("Locks and change notifications", &["lock", "watch"]),
    (
        "Backup and recovery",
        &["backup", "export", "import", "site", "check", "extract"],
    ),
    ("Agreement between sites", &["council"]),
    (
        "Monitoring and diagnosis",
        &[
            "status", "notify", "nodes", "ring", "top", "search", "doctor", "bench",
        ],
    ),
    (
        "Administration",
        &["key", "certificate", "join", "leave", "erase", "update"],
    ),
    (
        "Scripts and messaging",
        &["script", "job", "call", "shell", "relay", "zre"],
    ),
    ("Documentation and shell setup", &["man", "completions"]),
];

/// Returns `command` with a help that lists its verbs by group.
pub(super) fn with_groups(command: Command) -> Command {
    let (heading, name) = {
        let styles = command.get_styles();
        (*styles.get_header(), *styles.get_literal())
    };
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    // Writing to a `String` cannot fail.
    for (title, verbs) in GROUPS {
        let _ = writeln!(template, "\n{heading}{title}:{heading:#}");
        for verb in verbs.iter().filter_map(|it| command.find_subcommand(it)) {
            let (word, summary) = (verb.get_name(), summary(verb));
            let _ = writeln!(template, "  {name}{word:<11}{name:#}  {summary}");
        }
    }
    let _ = writeln!(template, "\n{heading}Options:{heading:#}");
    command.help_template(template + "{options}{after-help}")
}

/// Returns the error for a word that users may expect to be a verb, which points to the right one.
pub(super) fn reserved(word: &str) -> Option<Failure> {
    let next = match word {
        "timer" | "cron" => "to schedule a job, see `roundel script --help`",
        "trash" | "versions" => "see `roundel ls --removed` and `roundel ls --versions`",
        "link" => "to create a link for a control point, see `roundel key link --help`",
        "hook" | "webhook" => "to create a webhook, see `roundel key hook --help`",
        "incr" | "incrby" | "decr" | "decrby" => "to change a counter, use `roundel count KEY BY`",
        "sadd" | "srem" => "to change a set, use `roundel add` and `roundel discard`",
        "hset" | "hget" | "hdel" => "for the fields of a map, see `roundel field --help`",
        _ => return None,
    };
    Some(Failure::usage(format!("'{word}' is not a command"), next))
}

fn summary(verb: &Command) -> String {
    let about = verb.get_about().map(ToString::to_string);
    let about = about.unwrap_or_default();
    let aliases: Vec<&str> = verb.get_visible_aliases().collect();
    match aliases.is_empty() {
        true => about,
        false => format!("{about} (also: {})", aliases.join(", ")),
    }
}
