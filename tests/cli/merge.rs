//! `count`, `add`, `discard` and `field`: the requests that they send, and their errors.

use super::*;

fn board() -> FakeBoard {
    FakeBoard::new(|_, _| result(json!({"key": "k", "type": "pncounter", "value": 7})))
}

/// Returns the last request from its method on, exactly as it was sent.
fn last_call(fake: &FakeBoard) -> String {
    let request = fake.requests().pop().unwrap();
    let (_, call) = request.split_once("\"method\":").unwrap();
    call.replace("\"params\":", "")
}

#[test]
fn arguments_are_sent_as_typed() {
    let fake = board();
    for (line, sent) in [
        ("count k -1", r#""add_count",{"by":-1,"key":"k"}"#),
        ("count k +5", r#""add_count",{"by":5,"key":"k"}"#),
        (
            "count k -20 --consistency all",
            r#""add_count",{"by":-20,"consistency":"all","key":"k"}"#,
        ),
        (
            "add k 07 -1 true @a \"",
            r#""add_elements",{"elements":["07","-1","true","@a","\""],"key":"k"}"#,
        ),
        ("discard k a", r#""remove_elements",{"elements":["a"]"#),
        ("field k a -1.50", r#""set_fields",{"fields":{"a":-1.50}"#),
        ("field k a null", r#"{"fields":{"a":null}"#),
        ("field k \" on", r#"{"fields":{"\"":"on"}"#),
        ("field k a 1 --string", r#"{"fields":{"a":"1"}"#),
        ("field k a -", r#"{"fields":{"a":[1, 2]}"#),
        ("field k a --remove", r#""remove_fields",{"fields":["a"]"#),
    ] {
        let output = fake.run_with(&line.split(' ').collect::<Vec<_>>(), b"[1, 2]\n");
        assert_eq!(text(&output.stdout), "7\n", "{line}: {output:?}");
        assert!(last_call(&fake).contains(sent), "{}", last_call(&fake));
    }
}

#[test]
fn shell_treats_only_a_quoted_value_as_a_string() {
    let fake = board();
    for (line, sent) in [
        ("count k -1", r#"{"by":-1,"#),
        (r#"add k "a b" 1"#, r#"["a b","1"]"#),
        (r#"field k "1" 1"#, r#"{"1":1}"#),
        (r#"field k 1 "1" --consistency one"#, r#"{"1":"1"}"#),
        (r#"field k a "-""#, r#"{"a":"-"}"#),
        (r#"field --remove k "a b""#, r#"["a b"]"#),
    ] {
        let output = fake.run(&["shell", "-c", line]);
        assert_eq!(code(&output), 0, "{line}: {output:?}");
        assert!(last_call(&fake).contains(sent), "{}", last_call(&fake));
    }
}

#[test]
fn bad_arguments_send_nothing() {
    let fake = board();
    for (args, said) in [
        (&["count", "k"][..], "<BY>"),
        (&["count", "k", ""], "whole number"),
        (&["count", "k", "-1.5"], "whole number"),
        (&["count", "k", "9223372036854775808"], "2^53"),
        (&["count", "k", "-9223372036854775808"], "2^53"),
        (&["add", "k", "a", ""], "1 to 1024 bytes"),
        (&["field", "k", "", "1"], "1 to 1024 bytes"),
        (&["add"; 67], "xargs -n 64"),
        (&["add", "k"], "<ELEMENT>"),
        (&["field", "k", "a", "1", "--remove"], "--remove"),
        (&["field", "k", "a", "-"], "a field holds JSON"),
        (&["shell", "-c", "field k a -"], "standard input"),
        (&["key", "hook", "bell"], "--count"),
        (&["key", "hook", "b", "--count", "a", "--put", "a"], "--put"),
        (&["incr", "k"], "roundel count"),
    ] {
        let output = fake.run_with(args, b"not JSON");
        assert_eq!(code(&output), 2, "{args:?}");
        assert!(text(&output.stderr).contains(said), "{output:?}");
    }
    assert!(fake.requests().is_empty());
}

#[test]
fn field_without_a_value_only_reads() {
    let fake = FakeBoard::new(|method, params| {
        assert_eq!(method, "get");
        match params["key"] == "map" {
            true => r#""result":{"value":{"a":1.50}}"#.to_owned(),
            false => result(json!({"value": 7})),
        }
    });
    assert_eq!(text(&fake.run(&["field", "map", "a"]).stdout), "1.50\n");
    assert_eq!(code(&fake.run(&["field", "map", "b"])), 3);
    let output = fake.run(&["field", "number", "a"]);
    assert!(text(&output.stderr).contains("not a map"), "{output:?}");
}

#[test]
fn unknown_outcome_warns_that_only_a_count_cannot_be_repeated() {
    let fake = FakeBoard::new(|_, _| error(-32_003, json!({"outcome": "unknown"})));
    for (verb, said) in [("count", "count it twice"), ("add", "safe to repeat")] {
        let output = fake.run(&[verb, "k", "1"]);
        assert_eq!(code(&output), 4);
        assert!(text(&output.stderr).contains(said), "{output:?}");
    }
    assert_eq!(fake.requests().len(), 2);
}

#[test]
fn specific_remedy_of_the_board_is_the_next_step() {
    for (answer, remedy) in [
        (-32_005, "discard some elements"),
        (-32_002, "confirm it with `roundel key confirm`"),
    ] {
        let reason = json!({"reason": format!("refused; {remedy}")});
        let fake = FakeBoard::new(move |_, _| error(answer, reason.clone()));
        let printed = text(&fake.run(&["add", "k", "a"]).stderr);
        assert!(printed.contains(&format!("next: {remedy}")), "{printed}");
    }
}

#[test]
fn import_stores_a_line_with_a_foreign_type_as_a_plain_value() {
    let fake = board();
    let lines = br#"{"key":"a","value":1,"type":"sensor"}
{"key":"b","value":1,"type":5}"#;
    let output = fake.run_with(&["import"], lines);
    assert_eq!(text(&output.stdout), "2 items stored, 0 left out\n");
    assert_eq!(text(&output.stderr).matches("plain values").count(), 1);
    assert!(fake.requests().iter().all(|it| !it.contains("type")));
}
