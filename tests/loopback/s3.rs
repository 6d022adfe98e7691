//! A file that is uploaded through S3 survives the loss of boards.
//!
//! The requests are signed here, by Signature Version 4, and not with the product's own code.

use std::time::UNIX_EPOCH;

use ::ring::{digest, hmac};
use roundel::s3::wire::date;
use roundel_test_support::client::Response;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ring::{DEADLINE, Ring};

#[test]
fn file_survives_a_crash_of_all_boards_and_the_loss_of_one() {
    let mut ring = Ring::with_key("s3");
    let key = ring.call(0, "make_s3_key", json!({"scope": "write"}));
    // Several blocks, and no two lines alike.
    let content: String = (0..350_000).map(|line| format!("{line}\n")).collect();
    for (path, body) in [("/papers", ""), ("/papers/lines.txt", &content)] {
        let response = send(&ring.boards[0], &key, "PUT", path, body);
        assert_eq!(response.status, 200, "{path}: {response:?}");
    }
    let wrong_key = json!({"access_key": key["access_key"], "secret_key": "wrong"});
    let refused = send(&ring.boards[0], &wrong_key, "GET", "/papers/lines.txt", "");
    assert_eq!(refused.status, 403);

    ring.kill_and_restart();
    assert!(download(&ring.boards[1], &key) == content);
    ring.boards[0].kill();
    assert!(download(&ring.boards[2], &key) == content);
}

/// Downloads the file. Like an S3 client, it repeats a request that gets 503 Service Unavailable.
fn download(board: &Daemon, key: &Value) -> String {
    until("the ring serves files", DEADLINE, || {
        let response = send(board, key, "GET", "/papers/lines.txt", "");
        match response.status {
            200 => Ok(response.body),
            503 => Err(response.body),
            _ => panic!("{response:?}"),
        }
    })
}

/// Sends a request that is signed with a result of `make_s3_key`.
pub fn send(board: &Daemon, key: &Value, method: &str, path: &str, body: &str) -> Response {
    let time = date::basic(UNIX_EPOCH.elapsed().unwrap().as_secs() * 1_000);
    let scope = format!("{}/roundel/s3/aws4_request", &time[..8]);
    let payload = sha256(body);
    let headers = [
        format!("host:{}", board.address),
        format!("x-amz-content-sha256:{payload}"),
        format!("x-amz-date:{time}"),
    ];
    let names = "host;x-amz-content-sha256;x-amz-date";
    let lines = headers.join("\n");
    let canonical = format!("{method}\n{path}\n\n{lines}\n\n{names}\n{payload}");
    let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(&canonical));

    let [access_key, secret] = ["access_key", "secret_key"].map(|it| key[it].as_str().unwrap());
    let mut signature = format!("AWS4{secret}").into_bytes();
    for part in scope.split('/').chain([signed.as_str()]) {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &signature);
        signature = hmac::sign(&key, part.as_bytes()).as_ref().to_vec();
    }
    let authorization = format!(
        "Authorization: AWS4-HMAC-SHA256 Credential={access_key}/{scope}, \
         SignedHeaders={names}, Signature={}",
        hex(&signature)
    );
    let fields = Vec::from_iter(headers.iter().chain([&authorization]).map(String::as_str));
    let line = format!("{method} {path}");
    let response = board.client().request(&line, &fields, body.as_bytes());
    response.unwrap()
}

fn sha256(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
