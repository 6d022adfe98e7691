//! Marked names and contents, and the search for them on a board's disk and in its answers.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use roundel_test_support::client::{Client, Response};
use roundel_test_support::lab::node::Node;
use serde_json::json;

use crate::fire::call;
use crate::process::DEADLINE;

pub const FILE_NAME: &str = "marked-file-name";
pub const FILE_CONTENT: &str = "marked-file-content";
const KEY_NAME: &str = "marked-key-name";
const KEY_VALUE: &str = "marked-key-value";
const STRONG_NAME: &str = "marked-strong-name";
const STRONG_VALUE: &str = "marked-strong-value";
const SCRIPT_NAME: &str = "marked_script_name";
const SCRIPT_SOURCE: &str = "marked-script-source";
const MARKS: [&str; 8] = [
    FILE_NAME,
    FILE_CONTENT,
    KEY_NAME,
    KEY_VALUE,
    STRONG_NAME,
    STRONG_VALUE,
    SCRIPT_NAME,
    SCRIPT_SOURCE,
];
const STRONG_TTL_S: u64 = 23 * 86_400;

/// Stores a marked key, a marked strong key that expires, and a marked script.
pub fn store_keys(node: &Node) {
    call(node, "put", json!({"key": KEY_NAME, "value": KEY_VALUE}));
    let key = format!("strong/{STRONG_NAME}");
    let strong = json!({"key": key, "value": STRONG_VALUE, "ttl_s": STRONG_TTL_S});
    call(node, "put", strong);
    let code = format!("function {SCRIPT_NAME}() {{ return '{SCRIPT_SOURCE}' }}");
    let script = json!({"name": SCRIPT_NAME, "code": code});
    call(node, "set_method", script);
}

/// Asserts that a ring has all that [`store_keys`] stores.
pub fn check_keys(node: &Node) {
    let key = call(node, "get", json!({"key": KEY_NAME}));
    assert_eq!(key["value"], KEY_VALUE);
    let prefix = format!("strong/{STRONG_NAME}");
    let strong = call(node, "scan_items", json!({"prefix": prefix}))["items"][0].take();
    assert_eq!(strong["value"], STRONG_VALUE);
    let left_s = strong["ttl_s"].as_u64().unwrap();
    assert!(
        (STRONG_TTL_S - 3_600..=STRONG_TTL_S).contains(&left_s),
        "{left_s}"
    );
    assert_eq!(call(node, SCRIPT_NAME, json!({})), SCRIPT_SOURCE);
}

/// Asserts that the keeper has no mark, and that the same search finds them all at the source.
pub fn check_only_the_source_has_marks(source: (&Node, &Path), keeper: (&Node, &Path)) {
    let all = BTreeSet::from(MARKS);
    assert_eq!(on_disk(source.1), all, "the source's disk");
    assert_eq!(in_answers(source.0), all, "the source's answers");
    check_has_no_marks(keeper.0, keeper.1);
}

pub fn check_has_no_marks(keeper: &Node, data: &Path) {
    assert_eq!(on_disk(data), BTreeSet::new(), "the keeper's disk");
    assert_eq!(in_answers(keeper), BTreeSet::new(), "the keeper's answers");
}

fn found_in(bytes: &[u8]) -> BTreeSet<&'static str> {
    let text = String::from_utf8_lossy(bytes);
    MARKS.into_iter().filter(|it| text.contains(it)).collect()
}

/// Searches the names and the contents of all files below a folder.
fn on_disk(path: &Path) -> BTreeSet<&'static str> {
    let mut found = found_in(path.as_os_str().as_encoded_bytes());
    match fs::read_dir(path) {
        Ok(entries) => found.extend(entries.flatten().flat_map(|it| on_disk(&it.path()))),
        // The running board may have removed a file since the listing.
        Err(_) if path.is_file() => found.extend(found_in(&fs::read(path).unwrap_or_default())),
        Err(_) => {}
    }
    found
}

/// Searches what a board tells its administrator: its state, its keys, and every file.
fn in_answers(node: &Node) -> BTreeSet<&'static str> {
    let mut found = BTreeSet::new();
    let mut ask = |method: &str, params| {
        let answer = call(node, method, params);
        assert!(answer["next"].is_null(), "{method} has another page");
        found.extend(found_in(answer.to_string().as_bytes()));
        answer
    };
    for method in ["get_sites", "get_health", "get_backups", "get_program"] {
        ask(method, json!({}));
    }
    for prefix in ["", "strong/"] {
        ask("scan_items", json!({"prefix": prefix, "limit": 1_000}));
    }
    let mut paths = Vec::new();
    for bucket in ask("list_objects", json!({}))["buckets"]
        .as_array()
        .unwrap()
    {
        let bucket = bucket["name"].as_str().unwrap();
        ask("list_versions", json!({"bucket": bucket}));
        let listed = ask("list_objects", json!({"bucket": bucket}));
        let keys = listed["objects"].as_array().unwrap().iter();
        paths.extend(keys.map(|it| format!("/files/{bucket}/{}", it["key"].as_str().unwrap())));
    }
    let (to, mut served) = (node.endpoint(), 0);
    for path in paths {
        let request = format!("GET {path} HTTP/1.1\r\nHost: {to}\r\nConnection: close\r\n\r\n");
        let get = move || Client::new(to, DEADLINE).exchange(request.as_bytes());
        let response = node.board().agent().run(get).unwrap();
        let status = Response::parse(&response).unwrap().status;
        // A pass may have replaced the object since the listing.
        assert!([200, 404].contains(&status), "{path}: {status}");
        served += usize::from(status == 200);
        found.extend(found_in(&response));
    }
    assert!(served >= crate::fire::PHOTOS, "{served} files were served");
    found
}
