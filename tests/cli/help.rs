//! The grouped help, aliases, reserved names, and the forms of a board's address.

use super::*;

#[test]
fn help_lists_every_verb_once_under_a_heading() {
    for args in [&["--help"][..], &["-h"], &["help"], &[]] {
        let output = roundel(args, b"");
        let help = text(&[output.stdout, output.stderr].concat());
        let (verbs, _) = help.split_once("\nOptions:").expect(&help);
        let headings = verbs.lines().filter(|line| line.ends_with(':'));
        assert!(headings.count() > 4, "{help}");
        let rows = verbs.lines().filter_map(|line| line.strip_prefix("  "));
        let mut listed: Vec<_> = rows.filter_map(|row| row.split(' ').next()).collect();
        let mut all = verb_names();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all, "{help}");
        assert!(help.lines().all(|it| it.chars().count() <= 100), "{help}");
        assert!(help.contains("(also: del, delete)"), "{help}");
        assert!(!help.contains('\u{1b}'), "{help}");
    }
}

#[test]
fn aliases_run_their_verbs() {
    let fake = FakeBoard::new(|_, _| {
        result(json!({"key": "k", "node": "n", "version": "v", "acks": 1, "removed": true}))
    });
    for (args, printed) in [
        (&["set", "k", "1"][..], "stored k on 1 board ("),
        (&["del", "k"], "removed k"),
        (&["delete", "k"], "removed k"),
        (&["restore"], "1 item stored"),
    ] {
        let output = fake.run_with(args, br#"{"key":"k","value":1}"#);
        assert!(text(&output.stdout).starts_with(printed), "{output:?}");
    }
}

#[test]
fn backup_includes_the_program() {
    let fake = FakeBoard::new(|method, _| match method {
        "get_program" => result(json!({"methods": [{"name": "double"}]})),
        _ => result(json!({"items": [{"key": "k", "value": 1}], "next": null})),
    });
    let output = fake.run(&["backup"]);
    let backup = text(&output.stdout);
    assert!(backup.starts_with(r#"{"backup":1"#) && backup.contains("double"));
    assert!(text(&output.stderr).contains("1 item and 1 definition written"));
}

#[test]
fn file_verbs_with_a_key_point_to_the_right_verb() {
    let fake = FakeBoard::new(|_, _| result(Value::Null));
    for (args, verb) in [
        (&["ls", "sensor/"][..], "roundel scan"),
        (&["rm", "k"], "roundel remove"),
    ] {
        let output = fake.run(args);
        assert_eq!(code(&output), 2);
        assert!(text(&output.stderr).contains(verb), "{output:?}");
    }
    assert!(fake.requests().is_empty());
}

#[test]
fn usage_error_is_json_on_request() {
    let output = roundel(&["put", "k", "--json"], b"");
    let printed: Value = serde_json::from_slice(&output.stderr).unwrap();
    assert_eq!((code(&output), &printed["error"]["exit"]), (2, &json!(2)));
    let message = printed["error"]["message"].as_str().unwrap();
    assert!(message.contains("<VALUE>"), "{message}");
}

#[test]
fn node_may_be_a_url() {
    let fake = FakeBoard::new(|_, _| result(json!({"key": "k", "value": 1})));
    let address = fake.address;
    for url in [
        format!("http://{address}"),
        format!("https://{address}/presentation#keys"),
        format!("{address}/presentation?key=k"),
    ] {
        let by_option = roundel(&["get", "k", "--node", &url], b"");
        let by_variable = command(&["get", "k"]).env("ROUNDEL_NODE", &url).output();
        for output in [by_option, by_variable.unwrap()] {
            assert_eq!(text(&output.stdout), "1\n", "{url}: {output:?}");
        }
    }
}
