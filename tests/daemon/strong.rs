//! Strong keys on a real board: what a client is told that asks for too much, or the wrong thing.

use serde_json::{Value, json};

use crate::keyed::{ask, code, keyed, reason};

#[test]
fn a_condition_that_is_not_met_names_the_version_that_stands() {
    keyed(|board| {
        let put = |expect: &Value| {
            let params = json!({"key": "strong/a", "value": 1, "expect": expect});
            ask(board, "put", params).map(|done| done["version"].clone())
        };
        let first = put(&Value::Null).unwrap();
        let second = put(&first).unwrap();
        for stale in [Value::Null, first] {
            let error = put(&stale).unwrap_err();
            assert_eq!(
                (code(&error), &error["data"]["version"]),
                (-32_010, &second)
            );
            assert!(reason(&error).contains(second.as_str().unwrap()), "{error}");
        }
    });
}

#[test]
fn a_transaction_stores_null_and_says_how_a_condition_is_written() {
    keyed(|board| {
        let then = json!([{"put": {"key": "strong/a", "value": null}}]);
        ask(board, "transact", json!({"then": then})).unwrap();
        let got = ask(board, "get", json!({"key": "strong/a"})).unwrap();
        assert_eq!(got.get("value"), Some(&Value::Null));
        let wrong = json!({"if": [{"key": "strong/a", "version": 3}], "then": then});
        let error = ask(board, "transact", wrong).unwrap_err();
        assert!(reason(&error).contains("'version' of an answer"), "{error}");
    });
}

#[test]
fn a_full_store_refuses_puts_and_takes_removes() {
    keyed(|board| {
        let value = "x".repeat(500_000);
        let put = |n: u8| {
            ask(
                board,
                "put",
                json!({"key": format!("strong/{n}"), "value": value}),
            )
        };
        for number in 0..16 {
            put(number).unwrap();
        }
        let error = put(16).unwrap_err();
        assert_eq!(code(&error), -32_005, "{error}");
        ask(board, "remove", json!({"key": "strong/0"})).unwrap();
        put(16).unwrap();
    });
}
