//! `roundel site` against a fake board: the parameters that it sends, and states that real rings
//! reach only slowly.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

fn with_site(site: Value) -> String {
    result(json!({"port": 38_480, "restricted": false, "sites": [site]}))
}

fn run(fake: &FakeBoard, line: &str) -> Output {
    fake.run(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn only_the_given_options_are_sent() {
    let fake = FakeBoard::new(|_, params| result(params.clone()));
    let copy = |member: &str, value: Value| json!({"site": "a", "share": "b", member: value});
    let site = |member: &str, value: Value| json!({"name": "a", member: value});
    for (line, params) in [
        (
            "keep a b --max 200G",
            copy("max_bytes", json!(200_u64 << 30)),
        ),
        ("keep a b --max 1.5mb", copy("max_bytes", json!(1_500_000))),
        (
            "keep a b --accept-removals",
            copy("accept_removals", json!(true)),
        ),
        ("keep a b --stop", copy("stop", json!(true))),
        ("restore a b --old --no-wait", copy("old", json!(true))),
        ("share a keys:b/ --stop", site("unshare", json!("keys:b/"))),
        ("set a --rate 512", site("rate_kib", json!(512))),
        ("set a --rate 2MiB/s", site("rate_kib", json!(2_048))),
        ("set a --no-serve", site("serve", json!(false))),
        ("set a --no-carry", site("carry", json!([]))),
        (
            "set a --reach x --reach y:1",
            site("reach", json!(["x", "y:1"])),
        ),
    ] {
        let output = run(&fake, &format!("site {line} --json"));
        let sent = serde_json::from_slice::<Value>(&output.stdout).ok();
        assert_eq!(sent, Some(params), "{line}: {output:?}");
    }
}

#[test]
fn usage_errors_send_nothing() {
    let fake = FakeBoard::new(|_, _| result(Value::Null));
    for line in [
        "invite a",
        "invite a --reach x --through b",
        "set a",
        "set a --serve --no-serve",
        "keep a b --max 0",
        "keep a b --max 5X",
        "keep a b --max 99999999999T",
        "keep a b --stop --now",
    ] {
        assert_eq!(code(&run(&fake, &format!("site {line}"))), 2, "{line}");
    }
    assert!(fake.requests().is_empty());
}

#[test]
fn list_shows_progress_and_holds_and_escapes_what_a_site_sent() {
    let fake = FakeBoard::new(|_, _| {
        with_site(json!({
            "name": "aunt", "paired": true, "last_seen_ago_s": 7_200,
            "offered": ["keys:$(id)'"], "shares": ["mail"],
            "copies": [{"share": "photos", "bucket": "aunt.photos", "held": true}],
            "remote_copies": [{"share": "mail", "running": true, "bytes": 1_024, "lacking": 2,
                "lacking_bytes": 3_072, "problem": "full\u{1b}[2J\nlinked"}],
        }))
    });
    let printed = text(&run(&fake, "site").stdout);
    for part in [
        "aunt: no link, last seen 2 h 0 min ago",
        "kept at aunt: copying, 1.0 KiB of 4.0 KiB (25%), 2 files to go",
        "last complete copy: none yet",
        r"problem: full\u{1b}[2J\nlinked",
        "kept in ring:aunt.photos: held",
        r"roundel site keep aunt 'keys:$(id)'\''' --max SIZE",
    ] {
        assert!(printed.contains(part), "{part}: {printed}");
    }
}

#[test]
#[ignore = "waits for the retries of a restore: ./tests/run lab"]
fn restore_waits_for_a_link_and_fails_with_the_problem_of_the_copy() {
    let polls = AtomicUsize::new(0);
    let fake = FakeBoard::new(move |method, _| {
        if method != "get_sites" {
            return result(json!({"bucket": "photos"}));
        }
        let linked = polls.fetch_add(1, Ordering::Relaxed) > 0;
        let problem = if linked { "no room" } else { "no link" };
        let copy = json!({"share": "photos", "restore": true, "problem": problem});
        with_site(json!({"name": "aunt", "linked": linked, "copies": [copy]}))
    });
    let output = run(&fake, "site restore aunt photos");
    assert_eq!(code(&output), 1);
    let printed = text(&output.stderr);
    assert!(printed.contains("cannot finish: no room"), "{printed}");
}
