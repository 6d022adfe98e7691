//! The JSON-RPC methods for files on a real board: buckets, share links, S3 keys and triggers.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use roundel::base::access::Scope;
use roundel::security::hmac::MacKey;
use roundel::security::key::ClusterKey;
use roundel::security::token::Token;
use roundel_test_support::client::{Response, request};
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::keyed::{code, keyed, reason, rpc};
use crate::process::{DEADLINE, start_board};

/// The MD5 of "hello".
const HELLO_ETAG: &str = "5d41402abc4b2a76b9719d911017c592";

fn file(name: &str) -> Value {
    let (bucket, key) = name.split_once('/').expect("a bucket and a key");
    json!({"bucket": bucket, "key": key})
}

fn with(mut params: Value, name: &str, value: impl Into<Value>) -> Value {
    params[name] = value.into();
    params
}

fn put(board: &Daemon, name: &str, text: &str) -> Value {
    board
        .call("put_object", with(file(name), "text", text))
        .unwrap()
}

/// Sends a request with a token of the ring that [`keyed`] starts.
fn send_as(board: &Daemon, scope: Scope, line: &str, body: &str) -> Response {
    let token = Token::new(&ClusterKey::new(3, [0x5a; 32]), [7; 8], scope, None);
    let host = format!("Host: {}", board.address);
    let authorization = format!("Authorization: Bearer {}", token.to_text());
    let fields = [&host, &authorization, "Content-Type: application/json"];
    board
        .client()
        .request(line, &fields, body.as_bytes())
        .unwrap()
}

fn call_as(board: &Daemon, scope: Scope, method: &str, params: Value) -> Value {
    send_as(
        board,
        scope,
        "POST /rpc",
        &request(method, params).to_string(),
    )
    .json()
}

/// Requests a URL with the scope read, which does not open a private bucket.
fn download(board: &Daemon, url: &str) -> Response {
    send_as(board, Scope::Read, &format!("GET {url}"), "")
}

fn share(board: &Daemon, name: &str, expires_s: u64) -> String {
    let link = board.call("share_object", with(file(name), "expires_s", expires_s));
    link.unwrap()["url"].as_str().unwrap().to_owned()
}

fn is_raised(board: &Daemon) -> bool {
    board.call("get_file_state", json!({})).unwrap()["raised"] == true
}

/// Checks the code and the reason of each refusal, and that the ring still has a single bucket.
fn assert_refused(board: &Daemon, cases: &[(&str, Value, i64, &str)]) {
    for (method, params, expected, cause) in cases {
        let error = board.call(method, params.clone()).unwrap_err();
        assert!(
            code(&error) == *expected && reason(&error).contains(cause),
            "{method}: {error}"
        );
    }
    let buckets = board.call("list_objects", json!({})).unwrap();
    assert_eq!(buckets["buckets"].as_array().unwrap().len(), 1, "{buckets}");
}

#[test]
fn undo_revives_no_share_link_and_outdates_downloads() {
    keyed(|board| {
        let next_second = || std::thread::sleep(std::time::Duration::from_millis(1_100));
        put(board, "box/a", "good");
        let link = share(board, "box/a", 0);
        let keep = json!({"bucket": "box", "keep_s": 600});
        board.call("set_history", keep).unwrap();
        next_second();
        assert_eq!(download(board, &link).status, 200);
        let later = roundel::wire::conditional::format_date(
            std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64,
        );
        board.call("remove_object", file("box/a")).unwrap();
        next_second();
        board.call("undo_objects", json!(["box"])).unwrap();
        assert_eq!(download(board, &link).status, 401);
        let link = share(board, "box/a", 0);
        let host = format!("Host: {}", board.address);
        let since = format!("If-Modified-Since: {later}");
        let again = board
            .client()
            .request(&format!("GET {link}"), &[&host, &since], b"");
        assert_eq!(again.unwrap().status, 200);
        assert_eq!(download(board, &link).body, "good");
    });
}

#[test]
fn undo_revives_no_share_link_from_before_protocol_8() {
    keyed(|board| {
        put(board, "box/a", "hello");
        let time_ms = || {
            let list = board.call("list_objects", json!({"bucket": "box"}));
            list.unwrap()["objects"][0]["time_ms"].as_u64().unwrap()
        };
        let before_ms = time_ms();
        let key = ClusterKey::new(3, [0x5a; 32]).derive(&[b"roundel share link"]);
        let message = format!("0\0box/a\0{HELLO_ETAG}\0{before_ms}\0\0");
        let tag = URL_SAFE_NO_PAD.encode(MacKey::new(&key).tag(&[message.as_bytes()]));
        let link = format!("/files/box/a?expires=0&share={tag}");
        let keep = json!({"bucket": "box", "keep_s": 600});
        board.call("set_history", keep).unwrap();
        assert_eq!(download(board, &link).status, 401);
        for _ in 0..2 {
            board.call("remove_object", file("box/a")).unwrap();
            board.call("undo_objects", json!(["box"])).unwrap();
            assert!(time_ms() > before_ms);
            assert_eq!(download(board, &link).status, 401);
        }
    });
}

#[test]
fn files_are_written_listed_copied_and_removed() {
    keyed(|board| {
        assert_eq!(
            board.call("list_objects", json!({})),
            Ok(json!({"buckets": []}))
        );
        assert!(!is_raised(board));
        let keys = ["..", "a+b (1)", "a/", "a//b", "Ünï"];
        for key in keys {
            assert_eq!(
                put(board, &format!("box/{key}"), "hello")["etag"],
                HELLO_ETAG
            );
        }
        let list = |params| board.call("list_objects", params).unwrap();
        let page = list(json!({"bucket": "box", "delimiter": "/", "limit": 3}));
        assert_eq!(
            (&page["objects"][1]["key"], &page["folders"]),
            (&json!(keys[1]), &json!(["a/"]))
        );
        let rest = list(json!({"bucket": "box", "delimiter": "/", "after": page["next"]}));
        assert_eq!(
            (&rest["objects"][0]["key"], &rest["next"]),
            (&json!("Ünï"), &Value::Null)
        );
        let bytes: Vec<u8> = (0..512 * 1_024).map(|at| (at % 251) as u8).collect();
        let content = STANDARD.encode(bytes);
        board
            .call(
                "put_object",
                with(file("box/big"), "value_base64", &*content),
            )
            .unwrap();
        board
            .call("copy_object", with(file("box/big"), "to", "other/a/b"))
            .unwrap();
        for removed in [true, false] {
            assert_eq!(
                board.call("remove_object", file("box/big")).unwrap()["removed"],
                removed
            );
        }
        let copy = board.call("get_object", file("other/a/b")).unwrap();
        assert!(copy["value_base64"] == content && copy["size"] == 512 * 1_024);
        let state = board.call("get_file_state", json!({})).unwrap();
        assert!(
            state["raised"] == true && state["bytes"].as_u64() >= Some(512 * 1_024),
            "{state}"
        );
        assert_eq!(
            board.call("scan_items", json!({})).unwrap()["items"],
            json!([])
        );
    });
}

#[test]
fn bad_calls_on_files_name_the_cause_and_change_nothing() {
    keyed(|board| {
        board
            .call("put_object", with(file("box/a"), "value_base64", "/w=="))
            .unwrap();
        let large = "x".repeat(512 * 1_024 + 1);
        assert_eq!(
            send_as(board, Scope::Write, "PUT /files/box/large", &large).status,
            201
        );
        let text = |name: &str| with(file(name), "text", "x");
        let cases = [
            ("put_object", text("Box/a"), -32602, "lower-case"),
            ("put_object", text("new/"), -32602, "1 to 1024 bytes"),
            ("put_object", text("new/a\0"), -32602, "NUL"),
            ("put_object", text("cas/a"), -32602, "/cas/chunks"),
            ("put_object", file("new/a"), -32602, "either"),
            (
                "put_object",
                with(file("new/a"), "text", large),
                -32005,
                "roundel cp",
            ),
            ("get_object", file("box/large"), -32005, "roundel cp"),
            ("get_object", file("box/b"), -32004, "file does not exist"),
            ("get_object", file("new/b"), -32004, "bucket does not exist"),
            (
                "get_object",
                with(file("box/a"), "encoding", "text"),
                -32602,
                "not UTF-8",
            ),
            (
                "copy_object",
                with(file("box/a"), "to", "new"),
                -32602,
                "BUCKET/KEY",
            ),
            (
                "copy_object",
                with(file("box/a"), "to", "cas/a"),
                -32602,
                "/cas/chunks",
            ),
            (
                "copy_object",
                with(file("box/b"), "to", "new/a"),
                -32004,
                "does not exist",
            ),
            ("share_object", file("box/b"), -32004, "does not exist"),
        ];
        assert_refused(board, &cases);
    });
}

#[test]
fn bad_calls_on_buckets_and_keys_name_the_cause_and_change_nothing() {
    keyed(|board| {
        put(board, "box/a", "hello");
        let trigger = json!({"name": "t", "bucket": "box", "sweep": true});
        let cases = [
            (
                "list_objects",
                json!({"bucket": "new"}),
                -32004,
                "does not exist",
            ),
            (
                "list_objects",
                json!({"prefix": "b"}),
                -32602,
                "give a 'bucket'",
            ),
            ("remove_bucket", json!(["box"]), -32010, "not empty"),
            ("remove_bucket", json!(["new"]), -32004, "does not exist"),
            ("set_bucket", json!([null]), -32602, "is null"),
            ("set_bucket", json!(["new", "yes"]), -32602, "true or false"),
            (
                "make_s3_key",
                json!(["admin"]),
                -32602,
                "\"read\" or \"write\"",
            ),
            ("make_s3_key", json!(["read", ""]), -32602, "lower-case"),
            ("remove_s3_key", json!(["RK0"]), -32004, "--list"),
            ("set_trigger", trigger, -32602, "leave them out"),
        ];
        assert_refused(board, &cases);
    });
}

#[test]
fn bucket_is_private_until_an_administrator_publishes_it_and_again_after_its_removal() {
    keyed(|board| {
        let read = |method, params| call_as(board, Scope::Read, method, params);
        let assert_private = || {
            for name in ["box/a", "box/missing", "missing/a"] {
                assert_eq!(read("get_object", file(name))["error"]["code"], -32002);
            }
            assert_eq!(
                read("list_objects", json!(["box"]))["error"]["code"],
                -32002
            );
            assert_eq!(
                read("list_objects", json!({}))["result"]["buckets"],
                json!([])
            );
        };
        put(board, "box/a", "hello");
        put(board, "secret/a", "hello");
        let refused = call_as(board, Scope::Write, "set_bucket", json!(["box", true]));
        assert_eq!(refused["error"]["code"], -32002);
        assert_private();
        board.call("set_bucket", json!(["box", true])).unwrap();
        board.call("set_program", json!({"replace": true})).unwrap();
        board.call("remove_bucket", json!(["box"])).unwrap_err();
        let unchanged = call_as(board, Scope::Write, "set_bucket", json!(["box"]));
        assert_eq!(
            unchanged["result"],
            json!({"name": "box", "public": true, "created": false})
        );
        assert_eq!(
            read("get_object", file("box/a"))["result"]["etag"],
            HELLO_ETAG
        );
        let buckets = &read("list_objects", json!({}))["result"]["buckets"];
        assert!(
            buckets[0]["name"] == "box" && buckets[1].is_null(),
            "{buckets}"
        );
        board.call("remove_object", file("box/a")).unwrap();
        let removed = call_as(board, Scope::Write, "remove_bucket", json!(["box"]));
        assert_eq!(removed["result"]["name"], "box");
        put(board, "box/a", "hello");
        assert_private();
    });
}

#[test]
fn open_ring_has_only_public_buckets_and_no_s3_keys() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("roundel.toml");
        std::fs::write(&config, "open = true\n").unwrap();
        let board = start_board(
            &directory.path().join("data"),
            &["--config", config.to_str().unwrap()],
        );
        put(&board, "box/a", "hello");
        assert_eq!(
            board.call("set_bucket", json!(["box"])).unwrap()["public"],
            true
        );
        assert_eq!(share(&board, "box/a", 60), "/files/box/a");
        for (method, params) in [
            ("set_bucket", json!(["box", false])),
            ("make_s3_key", json!(["read"])),
        ] {
            let error = board.call(method, params).unwrap_err();
            assert!(reason(&error).contains("a cluster key first"), "{error}");
        }
    });
}

#[test]
fn share_link_opens_one_file_until_it_expires_or_changes() {
    keyed(|board| {
        for name in ["box/a", "box/b", "box/..", "box/../a+b (Ü)?"] {
            put(board, name, "hello");
            assert_eq!(
                download(board, &share(board, name, 0)).body,
                "hello",
                "{name}"
            );
        }
        let url = share(board, "box/a", 3_600);
        for forged in [
            url.replace("/a?", "/b?"),
            url.replace("/a?", "/missing?"),
            url.replace("expires=", "expires=9"),
            url[..url.len() - 3].to_owned(),
        ] {
            assert_eq!(download(board, &forged).status, 401, "{forged}");
        }
        assert_eq!(
            send_as(board, Scope::Read, &format!("DELETE {url}"), "").status,
            401
        );
        assert_eq!(download(board, &url).body, "hello");
        let brief = share(board, "box/b", 1);
        until("the link expires", DEADLINE, || {
            let status = download(board, &brief).status;
            (status == 401).then_some(()).ok_or(status.to_string())
        });
        put(board, "box/a", "other");
        assert_eq!(download(board, &url).status, 401);
    });
}

#[test]
fn s3_key_outlives_rotations_and_a_replaced_program() {
    keyed(|board| {
        let params = json!({"scope": "read", "bucket": "box", "name": "laptop"});
        let key = board.call("make_s3_key", params).unwrap();
        assert!(is_raised(board));
        board.call("set_program", json!({"replace": true})).unwrap();
        board.call("rotate_key", json!({})).unwrap();
        let keys = || board.call("list_s3_keys", json!({})).unwrap()["keys"].clone();
        let expected = json!([{"access_key": key["access_key"], "name": "laptop", "scope": "read",
            "bucket": "box", "time_ms": keys()[0]["time_ms"], "last_used_ago_s": null,
            "exposed": false, "refused": null}]);
        assert_eq!(keys(), expected);
        board
            .call("remove_s3_key", json!([key["access_key"]]))
            .unwrap();
        assert_eq!(keys(), json!([]));
    });
}

#[test]
fn trigger_sees_either_keys_or_the_files_of_its_bucket() {
    keyed(|board| {
        let code = "function note(params, event) { \
            print([event.name, event.cause, event.bucket, event.key, event.size, event.etag, \
            event.value].join()) }";
        let program = json!({
            "methods": [{"name": "note", "code": code}],
            "triggers": [
                {"name": "files", "bucket": "box", "prefix": "in/", "method": "note"},
                {"name": "keys", "prefix": "", "sweep": true, "method": "note"},
            ],
        });
        put(board, "box/in/old", "hello");
        board.call("set_program", program).unwrap();
        let mut expected = Vec::new();
        let mut expect = |line: &str| {
            expected.push(json!(line));
            until(line, DEADLINE, || {
                let log = board.call("get_script_log", json!({})).unwrap();
                let lines = log["lines"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|it| &it["text"]);
                lines.eq(&expected).then_some(()).ok_or(log.to_string())
            });
        };
        for ignored in ["box/out/a", "box2/in/a"] {
            put(board, ignored, "hello");
        }
        put(board, "box/in/a", "hello");
        expect(&format!("files,written,box,in/a,5,{HELLO_ETAG},"));
        board
            .call("copy_object", with(file("box/out/a"), "to", "box/in/b"))
            .unwrap();
        expect(&format!("files,written,box,in/b,5,{HELLO_ETAG},"));
        send_as(board, Scope::Write, "PUT /files/box/in/c", "hello");
        expect(&format!("files,written,box,in/c,5,{HELLO_ETAG},"));
        board.call("remove_object", file("box/in/a")).unwrap();
        expect("files,removed,box,in/a,,,");
        board.call("remove_trigger", json!(["keys"])).unwrap();
        board
            .call(
                "set_trigger",
                json!({"name": "keys", "prefix": "o", "method": "note"}),
            )
            .unwrap();
        put(board, "box/out/b", "hello");
        // The record of a file has a key with this text.
        board
            .call("put", json!({"key": "obox/in/a", "value": 1}))
            .unwrap();
        expect("keys,written,,obox/in/a,,,1");
        send_as(board, Scope::Write, "DELETE /files/box/in/c", "");
        expect("files,removed,box,in/c,,,");
    });
}

#[test]
fn trigger_that_writes_its_own_bucket_stops() {
    keyed(|board| {
        let code = "function again(params, {bucket, key}) { \
            ring.call('copy_object', {bucket, key, to: `${bucket}/${key}x`}) }";
        let program = json!({
            "methods": [{"name": "again", "code": code, "timeout": 5_000}],
            "triggers": [{"name": "t", "bucket": "box", "method": "again"}],
        });
        board.call("set_program", program).unwrap();
        put(board, "box/a", "hello");
        until("the loop is detected", 2 * DEADLINE, || {
            let log = board.call("get_script_log", json!({})).unwrap().to_string();
            log.contains("in a loop").then_some(()).ok_or(log)
        });
        let files = board.call("list_objects", json!(["box"])).unwrap();
        assert!(files["objects"].as_array().unwrap().len() <= 9, "{files}");
    });
}

#[test]
fn dry_run_changes_no_file_and_does_not_raise_the_ring() {
    keyed(|board| {
        let dry = |(method, params): (&str, Value)| {
            let response = rpc(board.client(), &with(request(method, params), "dry", true));
            assert_eq!(
                response["result"]["would"][0]["method"], method,
                "{response}"
            );
        };
        let state = || {
            let lists = [
                ("list_objects", json!([])),
                ("list_objects", json!(["box"])),
                ("list_s3_keys", json!([])),
            ];
            lists.map(|(method, params)| board.call(method, params))
        };
        let before = state();
        let calls = [
            ("raise_ring", json!({})),
            ("make_s3_key", json!(["write"])),
            ("set_bucket", json!(["box", true])),
            ("put_object", with(file("box/a"), "text", "hello")),
        ];
        calls.into_iter().for_each(dry);
        assert!(!is_raised(board) && state() == before);
        put(board, "box/a", "hello");
        board.call("set_bucket", json!(["empty", true])).unwrap();
        let key = board.call("make_s3_key", json!(["read"])).unwrap();
        let before = state();
        let calls = [
            ("copy_object", with(file("box/a"), "to", "new/a")),
            ("remove_object", file("box/a")),
            ("remove_bucket", json!(["empty"])),
            ("remove_s3_key", json!([key["access_key"]])),
        ];
        calls.into_iter().for_each(dry);
        assert_eq!(state(), before);
    });
}

#[test]
fn script_uses_files_with_its_own_scope() {
    keyed(|board| {
        let code = "function read_text(file) { \
            return ring.call('get_object', {...file, encoding: 'text'}).text }";
        let method = json!({"name": "read_text", "code": code, "scope": "read"});
        board.call("set_method", method).unwrap();
        // The manual of 0.2.0 allows a leading underscore.
        let code = "ring.call('_put_object', {bucket: 'box', key: 'a', text: 'hello'}).size";
        assert_eq!(
            board.call("post_job", json!({"code": code, "timeout": 5_000})),
            Ok(json!(5))
        );
        assert_eq!(board.call("read_text", file("box/a")), Ok(json!("hello")));
        let refused = call_as(board, Scope::Read, "read_text", file("box/a"));
        assert!(
            reason(&refused["error"]).contains("scope 'write'"),
            "{refused}"
        );
    });
}
