//! The catalogue of problems: what each reader gets of each, in `catalogue.txt` and in the manual.
//!
//! With `ROUNDEL_BLESS=1`, the tests write both files. Read the difference as an owner would.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

use roundel_base::call::{MemberView, Overview};
use roundel_base::health::System;
use roundel_base::health::{Alert, Problem, REPLACEMENT};
use roundel_base::id::Id;
use roundel_service::health::Report;
use serde_json::Value;

use super::example::{board, combinations, problems};
use super::{FIRST, in_ring};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const WORDED: [&str; 4] = ["headline", "advice", "explanation", "text"];
const MANUAL_START: &str = "\n## ";

/// Runs a test with the overview of "attic", whose ring also has "shed".
fn with_overview(test: fn(&Overview)) {
    in_ring(1, async move || {
        let overview = FIRST.spawn(async |it| it.overview().await).await;
        let mut overview = overview.unwrap().unwrap();
        let member = |name: &str| MemberView {
            id: Id::of(name.as_bytes()),
            name: name.parse().ok(),
            ..overview.members[0].clone()
        };
        overview.members = vec![member("attic"), member("shed")];
        (overview.id, overview.name) = (Id::of(b"attic"), "attic".parse().unwrap());
        test(&overview);
    });
}

/// Returns the result of `get_health`, and the notifications with their former keys.
fn read(overview: &Overview, problems: &[Problem]) -> (Value, Vec<(Alert, Option<String>)>) {
    let mut report = Report::new(overview.clone().into());
    report.add_all(problems.to_vec());
    report.finish();
    let labels = [
        (board("attic"), None),
        (board("shed"), Some("Pi 2: Dr. Shed".to_owned())),
    ];
    (serde_json::json!(report.view()), report.news(&labels))
}

fn alerts(health: &Value) -> &[Value] {
    health["alerts"].as_array().unwrap()
}

fn cases() -> impl Iterator<Item = Vec<Problem>> {
    let single = problems()
        .into_iter()
        .flat_map(|it| it.1)
        .map(|it| vec![it]);
    single.chain(combinations().into_iter().map(|it| it.1))
}

/// Returns everything that the readers get, except the sentences.
fn outline(overview: &Overview, problems: &[Problem]) -> String {
    let ((health, news), mut text) = (read(overview, problems), String::new());
    for mut alert in alerts(&health).to_vec() {
        let members = alert.as_object_mut().unwrap();
        members.retain(|name, _| !WORDED.contains(&name.as_str()));
        // The id follows from the subject, and is long.
        members
            .entry("node")
            .and_modify(|it| *it = it.as_str().map(|id| &id[..8]).into());
        writeln!(text, "get_health      {alert}").unwrap();
    }
    writeln!(
        text,
        "verdict         {}",
        health["verdict"].as_str().unwrap()
    )
    .unwrap();
    for (alert, former) in news {
        let former = former.map(|it| format!(", formerly {it:?}"));
        writeln!(
            text,
            "key             {:?}{}",
            alert.key,
            former.unwrap_or_default()
        )
        .unwrap();
    }
    text
}

fn entry(overview: &Overview, problems: &[Problem]) -> String {
    let (health, news) = read(overview, problems);
    let mut text = outline(overview, problems);
    text.extend(
        roundel_cli::status::lines_of_health(&health)
            .iter()
            .flat_map(|it| [it, "\n"]),
    );
    for (Alert { wording, .. }, _) in news {
        writeln!(text, "notification    {}", wording.summary()).unwrap();
        let is_shown = alerts(&health)
            .iter()
            .any(|it| it["explanation"] == wording.details);
        if !is_shown {
            writeln!(text, "                Details: {}", wording.details).unwrap();
        }
    }
    text + "\n"
}

fn assert_file(name: &str, expected: &str) {
    let path = Path::new(ROOT).join(name);
    if std::env::var_os("ROUNDEL_BLESS").is_some() {
        std::fs::write(&path, expected).unwrap();
    }
    let found = std::fs::read_to_string(path).unwrap();
    let difference = found.lines().zip(expected.lines()).find(|it| it.0 != it.1);
    assert!(
        found == expected,
        "{name} differs; write it with ROUNDEL_BLESS=1: {difference:#?}"
    );
}

#[test]
fn catalogue_shows_what_every_reader_gets() {
    with_overview(|overview| {
        let mut text =
            "The problems of the board attic, whose ring also has shed. That has the label\n\
            \"Pi 2: Dr. Shed\". A notification's details are shown only where they differ.\n\n"
                .to_owned();
        for (subject, problems) in problems() {
            writeln!(text, "# {subject}\n").unwrap();
            text.extend(problems.into_iter().map(|it| entry(overview, &[it])));
        }
        for (title, problems) in combinations() {
            text += &format!("# {title}\n\n{}", entry(overview, &problems));
        }
        assert_file(
            "tests/service/health/catalogue.txt",
            &format!("{}\n", text.trim_end()),
        );
    });
}

#[test]
fn manual_lists_every_code() {
    with_overview(|overview| {
        let manual =
            std::fs::read_to_string(Path::new(ROOT).join("docs/reference/problems.md")).unwrap();
        let mut text = manual.split(MANUAL_START).next().unwrap().to_owned();
        let mut listed = BTreeSet::new();
        for (subject, problems) in problems() {
            write!(
                text,
                "{MANUAL_START}{subject}\n\n| Code | Example | Next step |\n|---|---|---|\n"
            )
            .unwrap();
            for problem in problems {
                let health = read(overview, &[problem]).0;
                let [code, headline, advice] = ["code", "headline", "advice"]
                    .map(|it| health["alerts"][0][it].as_str().unwrap());
                if listed.insert(code.to_owned()) {
                    writeln!(text, "| `{code}` | {headline}. | {advice} |").unwrap();
                }
            }
        }
        assert_file("docs/reference/problems.md", &text);
    });
}

#[test]
fn headline_and_advice_have_no_command_and_no_word_for_makers() {
    with_overview(|overview| {
        for problem in problems().into_iter().flat_map(|it| it.1) {
            let alert = read(overview, &[problem]).0["alerts"][0].take();
            let text = format!("{} {}", alert["headline"], alert["advice"]).to_lowercase();
            for word in ["replica", "bucket", "cluster key", "`roundel", " --"] {
                assert!(!text.contains(word), "{text}");
            }
        }
    });
}

#[test]
fn nothing_depends_on_a_wording() {
    with_overview(|overview| {
        let outlines = || Vec::from_iter(cases().map(|it| outline(overview, &it)));
        let before = outlines();
        REPLACEMENT.set(Some("x"));
        assert!(cases().all(|it| read(overview, &it).0["alerts"][0]["text"] == "x. x x"));
        assert_eq!(outlines(), before);
    });
}

#[test]
fn every_summary_suits_a_phone() {
    with_overview(|overview| {
        for problem in problems().into_iter().flat_map(|it| it.1) {
            let health = read(overview, &[problem]).0;
            let [headline, advice, _, text] =
                WORDED.map(|it| health["alerts"][0][it].as_str().unwrap());
            let summary = format!("{headline}. {advice}");
            assert!(
                summary.split(' ').count() <= 36 && !summary.contains('`'),
                "{summary}"
            );
            assert!(advice.ends_with('.') && !advice.contains(". "), "{advice}");
            assert!(
                text.ends_with(['.', ')']) && !text.contains("  ") && text.len() < 1_000,
                "{text}"
            );
        }
    });
}

/// Returns the text of all files in a folder of the project.
fn source(folder: &Path) -> String {
    let read = |entry: std::io::Result<std::fs::DirEntry>| match entry.unwrap().path() {
        path if path.is_dir() => source(&path),
        path => std::fs::read_to_string(path).unwrap_or_default(),
    };
    std::fs::read_dir(Path::new(ROOT).join(folder))
        .unwrap()
        .map(read)
        .collect()
}

#[test]
fn every_code_in_the_source_has_an_example_and_every_action_its_buttons() {
    with_overview(|overview| {
        let shown = Vec::from_iter(cases().flat_map(|it| alerts(&read(overview, &it).0).to_vec()));
        let codes = BTreeSet::from_iter(shown.iter().map(|it| it["code"].as_str().unwrap()));
        let files = ["src/front/site/problem.rs", "src/front/council/problem.rs"];
        let texts = files.map(|it| std::fs::read_to_string(Path::new(ROOT).join(it)).unwrap());
        let text = source(Path::new("src/base/health/problem")) + &texts.concat();
        // A code is the first argument of a call, or the first element of a tuple.
        let text = String::from_iter(text.lines().filter(|it| !it.contains("#[")).map(str::trim));
        let is_code = |it: &&str| {
            it.contains('_') && it.bytes().all(|it| it == b'_' || it.is_ascii_lowercase())
        };
        let written = text
            .split("(\"")
            .filter_map(|it| Some(it.split_once("\",")?.0))
            .filter(is_code);
        let written = BTreeSet::from_iter(written);
        assert!(written.len() > 100, "{written:?}");
        assert_eq!(Vec::from_iter(written.difference(&codes)), [&""; 0]);

        let buttons = include_str!("../../../src/service/web/assets/remedy.js");
        for action in shown.iter().filter_map(|it| it["action"].as_str()) {
            assert!(
                action == "show_boards" || buttons.contains(&format!("\n  {action}: ")),
                "{action}"
            );
        }
    });
}

#[test]
fn every_line_of_the_card_has_a_known_code() {
    let scripts = source(Path::new("board/common/root/lib/roundel"))
        + &source(Path::new("board/common/root/etc/init.d"));
    let starts = ["echo \"[", "s/^./[", " set_problem "];
    let labels = starts.iter().flat_map(|start| scripts.split(start).skip(1));
    let codes = labels
        .filter_map(|it| it.split([']', ' ']).next())
        .filter(|it| it.starts_with(char::is_lowercase));
    let daemon = ["discovery_port_taken"];
    assert_eq!(
        BTreeSet::from_iter(codes.chain(daemon)),
        System::line_codes().collect()
    );
}
