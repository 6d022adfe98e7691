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
        ("copy-now a", site("copy_now", json!(true))),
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
        "sheet",
        "restore a --stop --password-file x",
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

#[test]
fn list_has_a_row_for_each_part_and_says_what_is_readable() {
    let fake = FakeBoard::new(|_, _| {
        let parts = json!([
            {"share": "mail", "title": "mail", "objects": 2, "bytes": 1_024, "whole_at": 1,
                "readable": true},
            {"share": "wedding", "title": "wedding"},
            {"share": "keys:", "title": "keys and scripts", "objects": 3, "whole_at": 1}]);
        with_site(json!({"name": "aunt", "paired": true, "shares_ring": true,
            "encryption": {"readable": ["mail"], "waits_for": "owner"},
            "remote_ring_copy": {"share": "*", "whole_at": 1, "parts": parts}}))
    });
    let printed = text(&run(&fake, "site").stdout);
    for part in [
        "kept at aunt: waiting",
        "aunt can still read mail; encryption waits until you log in",
        "print its key with `roundel site sheet aunt`",
        "mail: 2 files (1.0 KiB), as of ",
        " ago, not encrypted",
        "wedding: 0 files (0 B), not complete yet",
        "keys and scripts: 3 keys (0 B), as of ",
    ] {
        assert!(printed.contains(part), "{part}: {printed}");
    }
}

#[test]
fn board_of_the_last_release_lists_and_restores_and_is_not_called_encrypted() {
    let fake = FakeBoard::new(|method, _| match method {
        "get_sites" => with_site(json!({"name": "aunt", "shares_ring": true,
            "remote_ring_copy": {"share": "*", "whole_at": 1},
            "remote_copies": [{"share": "mail", "part": true, "objects": 1, "whole_at": 1}],
            "ring_restore": {"share": "*", "restore": true, "done": true, "objects": 1},
            "copies": [{"share": "keys:", "restore": true, "done": true, "objects": 2}]})),
        _ => result(json!({})),
    });
    for (line, exit, part) in [
        ("list", 0, "mail: complete, 1 file"),
        ("share aunt", 0, "so aunt can read it"),
        ("sheet aunt", 1, "update the ring first"),
        ("restore aunt", 0, "restored 1 file"),
        ("restore aunt keys:", 0, "restored 2 keys"),
    ] {
        let output = run(&fake, &format!("site {line}"));
        let printed = text(&output.stdout) + &text(&output.stderr);
        assert!(
            code(&output) == exit && printed.contains(part),
            "{line}: {printed}"
        );
    }
}

#[test]
fn restore_that_lacks_a_part_fails_with_its_problem_and_its_report() {
    let fake = FakeBoard::new(|method, _| match method {
        "get_sites" => with_site(json!({"name": "aunt", "remote_ring_copy": {"share": "*"},
            "ring_restore": {"share": "*", "restore": true, "done": true, "missing": 0,
                "missing_parts": ["mail"], "report": "restore-report/2027-01-08/",
                "problem": "The copy had nothing of mail."}})),
        _ => result(json!({})),
    });
    let output = run(&fake, "site restore aunt");
    let printed = text(&output.stderr);
    assert_eq!((code(&output), text(&output.stdout)), (1, String::new()));
    for part in ["had nothing of mail", "ring:restore-report/2027-01-08/"] {
        assert!(printed.contains(part), "{part}: {printed}");
    }
}

#[test]
fn locked_copy_is_not_restored_without_a_usable_secret() {
    let fake = FakeBoard::new(|_, _| {
        with_site(json!({"name": "aunt", "remote_ring_copy": {"share": "*"},
            "encryption": {"is_locked": true}}))
    });
    let restore = |file: &str, input: &[u8]| {
        fake.run_with(&["site", "restore", "aunt", "--password-file", file], input)
    };
    for (output, part) in [
        (run(&fake, "site restore aunt"), "--password-file FILE"),
        (run(&fake, "site restore aunt mail"), "--password-file FILE"),
        (restore("/nowhere", b""), "cannot read /nowhere"),
        (
            restore("/dev/stdin", b"\nsecond"),
            "its first line is empty",
        ),
        (restore("/dev/stdin", b"\xff"), "UTF-8"),
    ] {
        assert!(
            code(&output) == 2 && text(&output.stderr).contains(part),
            "{output:?}"
        );
    }
    assert!(fake.requests().iter().all(|it| it.contains("get_sites")));
}
