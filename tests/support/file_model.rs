//! A client of files, and a model of the contents that each file may have.
//!
//! An acknowledged operation leaves one possible content. An operation with an unknown outcome adds
//! one, which stays possible until the next acknowledged write: it may be on a single replica, and
//! appear only after repair.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::client::{Client, Response};
use crate::lab::ring::NOT_FOUND;
use crate::wait;

/// The bucket of all files here.
pub const BUCKET: &str = "crash";
/// Bytes of a full block.
pub const BLOCK_BYTES: usize = 512 * 1_024;
/// Deadline for a file to be readable in a ring whose boards are all online.
const READ_TIME_MAX: Duration = Duration::from_secs(60);

/// Pseudo-random bytes, which are generated again for each comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Content {
    /// Contents with different seeds differ in every block.
    pub seed: u64,
    /// The length.
    pub bytes: usize,
}

impl Content {
    /// Generates the bytes.
    pub fn to_vec(self) -> Vec<u8> {
        let mut random = Random(self.seed);
        let mut bytes = Vec::with_capacity(self.bytes + 8);
        while bytes.len() < self.bytes {
            bytes.extend_from_slice(&random.next_u64().to_le_bytes());
        }
        bytes.truncate(self.bytes);
        bytes
    }
}

/// The SplitMix64 generator, with its state.
pub struct Random(pub u64);

impl Random {
    /// Returns the next number.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in `0..bound`.
    pub fn below(&mut self, bound: usize) -> usize {
        (self.next_u64() % bound as u64) as usize
    }
}

/// The interface through which a file is written or deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// `/files`.
    Files,
    /// JSON-RPC, which takes at most one block.
    Rpc,
}

/// What a client knows about an operation afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The board confirmed it.
    Acknowledged,
    /// The board answered that the file does not exist.
    NotFound,
    /// The board refused the connection.
    NotSent,
    /// It may have happened or not. Holds the error.
    Unknown(String),
}

impl Outcome {
    fn of_response(response: io::Result<Response>) -> Self {
        match response {
            Ok(response) if (200..300).contains(&response.status) => Outcome::Acknowledged,
            Ok(response) if response.status == 404 => Outcome::NotFound,
            Ok(response) => Outcome::Unknown(format!("{}: {}", response.status, response.body)),
            Err(error) => Outcome::of_error(&error),
        }
    }

    fn of_call(answer: io::Result<Result<Value, Value>>) -> Self {
        match answer {
            Ok(Ok(_)) => Outcome::Acknowledged,
            Ok(Err(error)) if error["code"] == NOT_FOUND => Outcome::NotFound,
            Ok(Err(error)) => Outcome::Unknown(error.to_string()),
            Err(error) => Outcome::of_error(&error),
        }
    }

    fn of_error(error: &io::Error) -> Self {
        match error.kind() {
            ErrorKind::ConnectionRefused => Outcome::NotSent,
            _ => Outcome::Unknown(error.to_string()),
        }
    }
}

/// The contents that each file may have. `None` stands for a missing file.
#[derive(Debug, Default)]
pub struct FileModel {
    files: BTreeMap<String, Vec<Option<Content>>>,
}

impl FileModel {
    /// Uploads a file. The key must need no percent-encoding.
    pub fn put(&mut self, client: Client, route: Route, key: &str, content: Content) -> Outcome {
        let bytes = content.to_vec();
        let outcome = match route {
            Route::Files => Outcome::of_response(client.send_json("PUT", &path(key), &bytes)),
            Route::Rpc => {
                let value = BASE64_STANDARD.encode(bytes);
                let params = json!({"bucket": BUCKET, "key": key, "value_base64": value});
                Outcome::of_call(client.try_call("put_object", params))
            }
        };
        assert_ne!(outcome, Outcome::NotFound, "LOST: the bucket of {key}");
        self.record(key, vec![Some(content)], &outcome);
        outcome
    }

    /// Deletes a file.
    pub fn delete(&mut self, client: Client, route: Route, key: &str) -> Outcome {
        let params = json!({"bucket": BUCKET, "key": key});
        let outcome = match route {
            Route::Files => Outcome::of_response(client.send_json("DELETE", &path(key), b"")),
            Route::Rpc => Outcome::of_call(client.try_call("remove_object", params)),
        };
        if outcome == Outcome::NotFound {
            self.assert_may_be_missing(key);
        }
        self.record(key, vec![None], &outcome);
        outcome
    }

    /// Copies a file, and deletes the original if the copy was acknowledged.
    pub fn rename(&mut self, client: Client, route: Route, from: &str, to: &str) -> Outcome {
        let params = json!({"bucket": BUCKET, "key": from, "to": format!("{BUCKET}/{to}")});
        let outcome = Outcome::of_call(client.try_call("copy_object", params));
        let mut contents = self.possible(from).clone();
        contents.retain(Option::is_some);
        match outcome {
            Outcome::NotFound => self.assert_may_be_missing(from),
            Outcome::Acknowledged => {
                assert!(!contents.is_empty(), "{from} was deleted, but was copied");
                self.record(to, contents, &outcome);
                return self.delete(client, route, from);
            }
            _ => self.record(to, contents, &outcome),
        }
        outcome
    }

    /// Returns the keys of all files that were ever written or deleted.
    pub fn keys(&self) -> Vec<String> {
        self.files.keys().cloned().collect()
    }

    /// Downloads a file and compares it. Returns its length, or `None` if it is missing.
    ///
    /// # Panics
    /// If the model does not allow what was read, or the file stays unreadable.
    pub fn check(&self, client: Client, key: &str, what: &str) -> Option<usize> {
        let possible = &self.files[key];
        let what = format!("{what}: {key}, which is one of {possible:?}");
        let found = wait::until(&what, READ_TIME_MAX, || download(client, key));
        let matches = |content: &Option<Content>| match (content, &found) {
            (Some(content), Some(found)) => {
                content.bytes == found.len() && content.to_vec() == *found
            }
            (content, found) => content.is_none() && found.is_none(),
        };
        let length = found.as_ref().map(Vec::len);
        assert!(
            possible.iter().any(matches),
            "LOST or TORN: {what}: read other bytes, of length {length:?}"
        );
        length
    }

    fn possible(&mut self, key: &str) -> &mut Vec<Option<Content>> {
        let file = self.files.entry(key.to_owned());
        file.or_insert_with(|| vec![None])
    }

    fn assert_may_be_missing(&mut self, key: &str) {
        let possible = self.possible(key);
        assert!(possible.contains(&None), "LOST: {key}: {possible:?}");
    }

    fn record(&mut self, key: &str, mut contents: Vec<Option<Content>>, outcome: &Outcome) {
        let possible = self.possible(key);
        match outcome {
            Outcome::Acknowledged => *possible = contents,
            Outcome::Unknown(_) => {
                contents.retain(|content| !possible.contains(content));
                possible.extend(contents);
            }
            Outcome::NotFound | Outcome::NotSent => {}
        }
    }
}

/// Creates the bucket, which raises the ring.
///
/// # Panics
/// If the ring keeps refusing.
pub fn create_bucket(client: Client) {
    wait::until("the bucket is created", READ_TIME_MAX, || {
        let created = client.call("set_bucket", json!({"bucket": BUCKET}));
        created.map_err(|error| error.to_string())
    });
}

/// Downloads a file. Returns `None` if the board answers that it does not exist.
///
/// # Errors
/// Any other status than 200 and 404, or a body that ends early.
pub fn download(client: Client, key: &str) -> Result<Option<Vec<u8>>, String> {
    let host = client.address();
    let target = path(key);
    let request = format!("GET {target} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    let mut bytes = (client.exchange(request.as_bytes())).map_err(|error| error.to_string())?;
    let end = bytes.windows(4).position(|it| it == b"\r\n\r\n");
    let body = bytes.split_off(end.ok_or("the response has no head")? + 4);
    let head = String::from_utf8_lossy(&bytes).to_lowercase();
    let is_whole = head.contains(&format!("\r\ncontent-length: {}\r\n", body.len()));
    match head.split(' ').nth(1) {
        Some("200") if is_whole => Ok(Some(body)),
        Some("200") => Err(format!("the body ends after {} bytes", body.len())),
        Some("404") => Ok(None),
        _ => Err(format!("{head}{}", String::from_utf8_lossy(&body))),
    }
}

/// Returns the path of a file in requests.
pub fn path(key: &str) -> String {
    format!("/files/{BUCKET}/{key}")
}
