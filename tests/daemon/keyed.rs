//! Starts a board with a cluster key, and calls its methods.

use roundel::security::key::ClusterKey;
use roundel_test_support::client::Client;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::process;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::process::start_board;

/// Runs a test against a board that has a cluster key.
pub fn keyed(test: impl FnOnce(&Daemon) + Send + 'static) {
    keyed_with(|| {}, test);
}

/// Like [`keyed`], but runs `setup` in the namespace before the board starts.
pub fn keyed_with(setup: impl FnOnce() + Send, test: impl FnOnce(&Daemon) + Send) {
    isolated(move || {
        setup();
        let directory = tempfile::tempdir().expect("a directory");
        let key = directory.path().join("cluster.key");
        let text = ClusterKey::new(3, [0x5a; 32]).to_text();
        std::fs::write(&key, text).expect("it is ours");
        let key = key.to_str().expect("the path is text");
        let data = directory.path().join("data");
        test(&start_board(&data, &["--key-file", key]));
    });
}

pub fn rpc(client: Client, request: &Value) -> Value {
    client.post(request.to_string().as_bytes()).json()
}

pub fn job(board: &Daemon, code: &str) -> Result<Value, Value> {
    board.call("post_job", json!({"code": code, "timeout": 5_000}))
}

/// Runs code that does not end by itself.
pub fn endless_job(board: &Daemon, code: &str) -> Result<Value, Value> {
    board.call("post_job", json!({"code": code, "timeout": 300}))
}

/// Returns the pids of a board's script workers.
pub fn workers(board: &Daemon) -> Vec<i32> {
    let path = format!("/proc/{0}/task/{0}/children", board.pid());
    let children = std::fs::read_to_string(path).expect("the kernel lists them");
    let ids = children.split_whitespace().map(str::parse);
    ids.map(|id| id.expect("a number")).collect()
}

/// What `roundel script` prints.
pub fn script(board: &Daemon, words: &[&str]) -> String {
    let mut command = process::command(ROUNDEL);
    command.arg("script").args(words);
    let output = command
        .args(["--node", &board.address.to_string()])
        .output();
    let output = output.expect("it is the program");
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).expect("it prints text")
}

pub fn code(error: &Value) -> i64 {
    error["code"].as_i64().expect("an error has a code")
}

pub fn reason(error: &Value) -> &str {
    error["data"]["reason"]
        .as_str()
        .expect("an error has a reason")
}
