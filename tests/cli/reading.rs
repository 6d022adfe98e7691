//! The pages of a key's history.

use super::*;

#[test]
fn pages_of_history_are_printed_oldest_first_under_one_header() {
    let fake = FakeBoard::new(|_, params| {
        let (times, next) = match params["before"].as_str() {
            None => (vec![3, 4], "3"),
            Some(_) => (vec![2], "2"),
        };
        assert_eq!(params["last"], times[0] * 2 - 3);
        let readings = times
            .iter()
            .map(|it| json!({"time_ms": it * 1_000, "value": it}));
        result(json!({"readings": Vec::from_iter(readings), "next": next}))
    });
    for (option, header, first) in [
        (Some("--csv"), 1, "1970-01-01T00:00:02.000Z,2"),
        (Some("--json"), 0, r#"{"time_ms":2000,"value":2}"#),
        (None, 1, "1970-01-01 00:00:02  2"),
    ] {
        let args = ["history", "keys:a", "--last", "3"]
            .into_iter()
            .chain(option);
        let printed = text(&fake.run(&Vec::from_iter(args)).stdout).to_owned();
        let rows = Vec::from_iter(printed.lines().skip(header));
        assert_eq!((rows.len(), rows[0]), (3, first), "{printed}");
    }
}

#[test]
fn history_that_may_lack_values_is_printed_and_fails() {
    let past = json!({"readings": [{"time_ms": 0, "value": 7}], "degraded": true});
    let output = FakeBoard::new(move |_, _| result(past.clone())).run(&["history", "keys:a"]);
    assert!(code(&output) == 4 && text(&output.stdout).ends_with("  7\n"));
}
