//! Counters, sets and maps on a real board: by JSON-RPC, `/kv`, scripts, triggers and webhooks.

use roundel_test_support::daemon::Daemon;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::dry_run::dry_run;
use crate::keyed::{code, keyed, reason};
use crate::kv::{curl, stored};
use crate::process::DEADLINE;
use crate::webhook;

fn items(board: &Daemon) -> Value {
    board.call("scan_items", json!({})).unwrap()["items"].take()
}

/// Returns the value and the `type` of a result.
fn typed(result: &Value) -> Value {
    json!([result["value"], result["type"]])
}

#[test]
fn changes_return_the_new_value_and_reads_show_its_type() {
    keyed(|board| {
        let steps = json!([
            ["add_count", ["n"], 1, "pncounter"],
            ["add_count", {"key": "n", "by": -5, "consistency": "all"}, -4, "pncounter"],
            ["add_elements", ["s", ["b", "ä\"", "a", "b"]], ["a", "b", "ä\""], "orset"],
            ["remove_elements", ["s", ["b", "never"]], ["a", "ä\""], "orset"],
            ["set_fields", ["m", {"a": null, "b": [1]}], {"a": null, "b": [1]}, "lwwmap"],
            ["set_fields", ["m", {"b": 2}], {"a": null, "b": 2}, "lwwmap"],
            ["remove_fields", ["m", ["a"]], {"b": 2}, "lwwmap"],
            ["remove_elements", ["missing", ["a"]], [], "orset"],
            ["remove_fields", ["missing", ["a"]], {}, "lwwmap"],
            ["get", ["n"], -4, "pncounter"]
        ]);
        for step in steps.as_array().unwrap() {
            let result = board.call(step[0].as_str().unwrap(), step[1].clone());
            assert_eq!(typed(&result.unwrap()), json!([step[2], step[3]]), "{step}");
        }
        board.call("put", json!(["p", 1])).unwrap();
        let expected = [
            json!([{"b": 2}, "lwwmap"]),
            json!([-4, "pncounter"]),
            json!([1, null]),
            json!([["a", "ä\""], "orset"]),
        ];
        for method in ["list_items", "scan_items"] {
            let page = board.call(method, json!({})).unwrap();
            let rows: Vec<Value> = page["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(typed)
                .collect();
            assert_eq!(rows, expected, "{method}");
        }
        assert_eq!(board.call("get", json!(["p"])).unwrap().get("type"), None);
    });
}

#[test]
fn put_and_remove_replace_a_merged_value_and_put_can_restore_one() {
    keyed(|board| {
        let count = || board.call("add_count", json!(["k"])).unwrap()["value"].take();
        assert_eq!(count(), 1);
        assert_eq!(board.call("remove", json!(["k"])).unwrap()["removed"], true);
        assert_eq!(count(), 1);
        board.call("put", json!(["k", "plain"])).unwrap();
        assert_eq!(stored(board, "k"), Some(json!("plain")));
        let put = json!({"key": "k", "value": 41, "type": "pncounter"});
        assert_eq!(board.call("put", put).unwrap()["acks"], 1);
        assert_eq!(count(), 42);

        let many: Vec<String> = (100..200).map(|number| number.to_string()).collect();
        let body = json!(many).to_string();
        let put = curl(board, "PUT /kv/k?type=orset", &[], Some(body.as_bytes()));
        let read = curl(board, "GET /kv/k", &[], None);
        assert_eq!((read.text(), read.field("x-roundel-type")), (body, "orset"));
        assert_eq!(read.field("etag"), put.field("etag"));
        for query in ["type=lwwmap", "type=list", "type=pncounter&ttl_s=5"] {
            let refused = curl(board, &format!("PUT /kv/k?{query}"), &[], Some(b"1"));
            assert_eq!(refused.status, 400, "{query}");
        }
        assert_eq!(stored(board, "k"), Some(json!(many)));
    });
}

#[test]
fn bad_change_names_its_cause_and_changes_nothing() {
    keyed(|board| {
        board.call("put", json!(["plain", 1])).unwrap();
        board.call("add_count", json!(["n", 1_u64 << 53])).unwrap();
        let half = "x".repeat(40_000);
        board.call("set_fields", json!(["m", {"a": half}])).unwrap();
        let before = items(board);
        let cases = json!([
            ["add_count", ["plain"], -32602, "holds a plain value", "plain"],
            ["add_elements", ["n", ["a"]], -32602, "holds a counter", "pncounter"],
            ["remove_elements", ["m", ["a"]], -32602, "holds a map", "lwwmap"],
            ["add_count", ["n", 1], -32602, "must stay between"],
            ["add_count", ["k", 1.5], -32602, "whole number"],
            ["add_count", ["k", "1"], -32602, "whole number"],
            ["add_count", ["k", i64::MIN], -32602, "must stay between"],
            ["add_count", ["strong/k"], -32602, "do not merge"],
            ["add_elements", ["k", "a"], -32602, "array of texts"],
            ["add_elements", ["k", [7]], -32602, "array of texts"],
            ["add_elements", ["k", []], -32602, "1 to 64"],
            ["add_elements", ["k", vec!["a"; 65]], -32602, "1 to 64"],
            ["add_elements", ["k", ["a", ""]], -32602, "1 to 1024 bytes"],
            ["remove_fields", ["m", ["a", "x".repeat(1_025)]], -32602, "1 to 1024 bytes"],
            ["set_fields", ["k", ["a"]], -32602, "must be an object"],
            ["set_fields", ["m", {"b": half}], -32005, "separate key"],
            ["put", {"key": "n", "value": 1, "type": "list"}, -32602, "pncounter"],
            ["put", {"key": "n", "value": [1], "type": "orset"}, -32602, "array of texts"],
            ["put", {"key": "n", "value_base64": "MQ==", "type": "pncounter"}, -32602, "number"],
            ["put", {"key": "n", "value": 1, "type": "pncounter", "ttl_s": 5}, -32602, "expire"]
        ]);
        for (index, case) in cases.as_array().unwrap().iter().enumerate() {
            let method = case[0].as_str().unwrap();
            let real = board.call(method, case[1].clone()).unwrap_err();
            let dry = dry_run(board, method, case[1].clone())["error"].take();
            for error in [real, dry] {
                let found = (&error["code"], &error["data"]["type"]);
                assert_eq!(found, (&case[2], &case[4]), "{index}: {error}");
                let cause = case[3].as_str().unwrap();
                assert!(reason(&error).contains(cause), "{index}: {error}");
            }
        }
        assert_eq!(items(board), before);
    });
}

#[test]
fn script_api_gives_the_same_results_in_a_dry_run_and_a_real_one() {
    keyed(|board| {
        board.call("add_count", json!(["n", 10])).unwrap();
        board.call("add_elements", json!(["s", ["old"]])).unwrap();
        let steps = json!([
            ["ring.count('n')", 11],
            ["ring.count('n', -2, {consistency: 'all'})", 9],
            ["ring.count('n', NaN)", -32602],
            ["ring.call('get', ['n']).type + ring.get('n')", "pncounter9"],
            ["ring.add('s', 'a')", ["a", "old"]],
            ["ring.add('s', 'b', 'c')", -32602],
            ["ring.discard('s', ['old', 'never'])", ["a"]],
            ["ring.discard('never', 'a')", []],
            ["ring.fields('m', {a: 1, b: [2]})", {"a": 1, "b": [2]}],
            ["ring.removeFields('m', 'a')", {"b": [2]}],
            ["ring.count('m')", -32602],
            ["ring.list('').items.map(it => it.type)", ["lwwmap", "pncounter", "orset"]],
            ["ring.remove('n') && ring.count('n', 3)", 3],
            ["ring.put('n', 5) && ring.count('n')", -32602],
            ["ring.put('n', 5, {type: 'pncounter'}) && ring.count('n')", 6]
        ]);
        let column =
            |at: usize| Value::from_iter(steps.as_array().unwrap().iter().map(|it| it[at].clone()));
        let code = "params.map(step => { try { return eval(step) } catch (e) { return e.code } })";
        let job = json!({"code": code, "params": column(0), "timeout": 5_000});
        let before = items(board);
        let dry = dry_run(board, "post_job", job.clone())["result"].take();
        assert_eq!((&dry["result"], items(board)), (&column(1), before));
        let first = json!({"method": "add_count", "params": {"key": "n"}});
        assert_eq!(dry["would"][0], first);
        assert_eq!(board.call("post_job", job).unwrap(), column(1));
    });
}

#[test]
fn dry_run_copies_at_most_one_megabyte_of_merged_values() {
    keyed(|board| {
        let value = json!({"a": 1, "large": "x".repeat(220_000)});
        for key in 0..5 {
            let put = json!({"key": key.to_string(), "value": value, "type": "lwwmap"});
            board.call("put", put).unwrap();
        }
        let code = "[...'01234'].map(key => { \
                    try { return ring.removeFields(key, 'a') && 0 } catch (e) { return e.code } })";
        let response = dry_run(board, "post_job", json!({"code": code, "timeout": 5_000}));
        assert_eq!(response["result"]["result"], json!([0, 0, 0, 0, -32005]));
    });
}

#[test]
fn webhook_counts_and_a_trigger_sees_each_total() {
    keyed(|board| {
        let path = webhook::create(board, json!({"name": "meter", "count": "wh"}));
        let note = "function note(params, event) { ring.add('totals', `${event.value}`) }";
        let program = json!({
            "methods": [{"name": "note", "code": note, "timeout": 5_000}],
            "triggers": [{"name": "t", "prefix": "wh", "method": "note", "each": true}],
        });
        board.call("set_program", program).unwrap();
        for (rest, body, status, total) in [
            ("", None, 200, 1),
            ("?device=7&state=on", None, 200, 2),
            ("?by=10&device=7", None, 200, 12),
            ("?value=-4", None, 200, 8),
            ("", Some("{\"by\": 20}"), 200, 28),
            ("", Some("2\n"), 200, 30),
            ("?by=0.5", None, 400, 30),
            ("?by=many", None, 400, 30),
            ("/other", None, 400, 30),
        ] {
            let method = if body.is_some() { "POST" } else { "GET" };
            let line = format!("{method} {path}{rest}");
            let answer = curl(board, &line, &[], body.map(str::as_bytes));
            assert_eq!(answer.status, status, "{rest} {body:?}: {}", answer.text());
            assert_eq!(answer.text() == "ok\n", status == 200);
            assert_eq!(stored(board, "wh"), Some(json!(total)), "{rest} {body:?}");
        }
        let expected = json!(["1", "12", "2", "28", "30", "8"]);
        until("the trigger has run for each total", DEADLINE, || {
            let totals = stored(board, "totals").unwrap_or_default();
            (totals == expected).then_some(()).ok_or(totals.to_string())
        });
        let listed = board.call("get_credentials", json!({})).unwrap();
        assert_eq!(listed["hooks"][0]["count"], "wh");
        for bad in [
            json!({"name": "b", "count": "totals"}),
            json!({"name": "b", "count": "strong/n"}),
            json!({"name": "b", "count": "n", "key": "n"}),
        ] {
            assert_eq!(code(&board.call("create_hook", bad).unwrap_err()), -32602);
        }
    });
}
