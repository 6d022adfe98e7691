//! Webhooks and labels on a real board: the forms of a value, and the limits.

use roundel_test_support::daemon::Daemon;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::keyed::{keyed, reason};
use crate::kv::{curl, stored};
use crate::process::DEADLINE;

/// Creates a webhook and returns its path.
pub fn create(board: &Daemon, params: Value) -> String {
    let made = until("a webhook", DEADLINE, || {
        let made = board.call("create_hook", params.clone());
        made.map_err(|error| error.to_string())
    });
    made["path"].as_str().unwrap().to_owned()
}

#[test]
fn value_comes_from_query_form_or_body() {
    keyed(|board| {
        let path = create(board, json!({"name": "one", "key": "k"}));
        for (query, body, value) in [
            ("?value=21.5&id=7", None, json!(21.5)),
            ("/?value=on+air", None, json!("on air")),
            ("?temp=21&id=a1", None, json!({"temp": 21, "id": "a1"})),
            ("", None, json!(true)),
            ("", Some("value=K%C3%BCche\r\n"), json!("Küche")),
            ("", Some("{\"a\":\"b=c\"}"), json!({"a": "b=c"})),
            ("?id=7", Some("50%"), json!("50%")),
        ] {
            let method = if body.is_some() { "POST" } else { "GET" };
            let line = format!("{method} {path}{query}");
            let answer = curl(board, &line, &[], body.map(str::as_bytes));
            assert_eq!(answer.text(), "ok\n", "{query} {body:?}");
            assert_eq!(stored(board, "k"), Some(value));
        }
        for (rest, status) in [("?value=%", 400), ("/more", 400), ("x", 404)] {
            let answer = curl(board, &format!("GET {path}{rest}"), &[], None);
            assert_eq!(answer.status, status, "{rest}");
        }
        assert_eq!(curl(board, &format!("PUT {path}"), &[], None).status, 405);
        assert_eq!(stored(board, "k"), Some(json!("50%")));
    });
}

#[test]
fn webhook_writes_only_its_prefix_or_calls_only_its_script() {
    keyed(|board| {
        let path = create(board, json!({"name": "room", "prefix": "attic/"}));
        let get = |rest: &str| curl(board, &format!("GET {path}{rest}"), &[], None).status;
        assert_eq!(get("?temp=21&hum=40"), 200);
        assert_eq!(get("/../door?value=open"), 200);
        assert_eq!((get("?value=1"), get("?=1")), (400, 400));
        assert_eq!(get(&format!("?early=1&{}=2", "x".repeat(1_024))), 413);
        let items = board.call("scan_items", json!({})).unwrap();
        let items = items["items"].as_array().unwrap().iter();
        let keys: Vec<&Value> = items.map(|item| &item["key"]).collect();
        assert_eq!(keys, ["attic/../door", "attic/hum", "attic/temp"]);

        let built_in = board.call("create_hook", json!({"name": "any", "method": "put"}));
        assert!(reason(&built_in.unwrap_err()).contains("no script named"));
        let code = "function echo(p) { if (!p.n) throw 'hidden'; ring.put('n', p.n); return 7 }";
        let script = json!({"name": "echo", "code": code});
        board.call("set_method", script).unwrap();
        let path = create(board, json!({"name": "run", "method": "echo"}));
        let get = |rest: &str| curl(board, &format!("GET {path}{rest}"), &[], None);
        assert_eq!(get("?n=3").text(), "ok\n");
        assert_eq!(stored(board, "n"), Some(json!(3)));
        assert!(get("").status == 500 && !get("").text().contains("hidden"));
        // Replacing the program keeps the webhook, which must not fall back to a built-in method.
        board.call("set_program", json!({"replace": true})).unwrap();
        assert_eq!(get("?n=4").status, 503);
    });
}

#[test]
fn webhook_is_limited_in_rate_and_size_and_its_secret_is_not_logged() {
    keyed(|board| {
        let path = create(board, json!({"name": "one", "key": "k"}));
        let other = create(board, json!({"name": "two", "key": "k"}));
        let large = curl(board, &format!("POST {path}"), &[], Some(&[b'1'; 17_000]));
        assert_eq!((large.status, stored(board, "k")), (413, None));
        let status = |path: &str| board.client().get(path).unwrap().status;
        let accepted = (0..500).take_while(|_| status(&path) == 200).count();
        assert!((19..500).contains(&accepted), "{accepted}");
        assert_eq!(status(&other), 200, "each webhook has its own limit");
        until("it is accepted again", DEADLINE, || {
            (status(&path) == 200).then_some(()).ok_or("429".to_owned())
        });

        let listed = board.call("get_credentials", json!({})).unwrap();
        assert_eq!(listed["hooks"][1]["uses"], 1);
        assert!(listed["hooks"][1]["last_used_ago_s"].is_u64());
        let secret = path.strip_prefix("/hook/").unwrap();
        let program = board.call("export_program", json!({})).unwrap();
        let metrics = board.client().get("/metrics").unwrap().body;
        for text in [
            board.log(),
            listed.to_string(),
            program.to_string(),
            metrics,
        ] {
            assert!(!text.contains(secret), "{text}");
        }
        let again = json!({"name": "again", "key": "k", "secret": secret});
        assert!(reason(&board.call("create_hook", again.clone()).unwrap_err()).contains("'one'"));
        board.call("revoke_hook", json!({"name": "one"})).unwrap();
        assert_eq!(status(&path), 404);
        assert_eq!(create(board, again), path);
        let taken = board.call("create_hook", json!({"name": "two", "key": "x"}));
        assert!(reason(&taken.unwrap_err()).contains("in use"));
    });
}

#[test]
fn label_is_one_line_of_any_text() {
    keyed(|board| {
        let labels =
            || board.call("get_cluster_state", json!({})).unwrap()["cluster"]["labels"].take();
        let set = until("a label", DEADLINE, || {
            let set = board.call("set_label", json!({"label": " Küche 厨房 "}));
            set.map_err(|error| error.to_string())
        });
        assert_eq!(labels()[set["node"].as_str().unwrap()], "Küche 厨房");
        for bad in [
            json!({"label": "a\nb"}),
            json!({"label": "ü".repeat(65)}),
            json!({"label": "a", "node": "0".repeat(64)}),
        ] {
            assert!(board.call("set_label", bad).is_err());
        }
        board.call("set_label", json!({"label": ""})).unwrap();
        assert_eq!(labels(), Value::Null);
    });
}

#[test]
fn url_above_the_limit_is_refused_with_its_reason() {
    keyed(|board| {
        let path = create(board, json!({"name": "long", "key": "k"}));
        let answer = curl(
            board,
            &format!("GET {path}?value={}", "x".repeat(17_000)),
            &[],
            None,
        );
        assert!(
            answer.status == 431 && answer.text().contains("exceed 16 KiB"),
            "{}",
            answer.text()
        );
    });
}
