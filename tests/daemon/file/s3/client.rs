//! An S3 client that can sign what real clients never send.

use std::time::{SystemTime, UNIX_EPOCH};

use roundel::s3::wire::{Authorization, Head, date};
use roundel::security::sigv4::{Chain, Signer};
use roundel_test_support::daemon::Daemon;
use serde_json::{Value, json};

use crate::file::connection::Connection;
use crate::kv::Fetched;

/// The field that describes the body. Its default is `UNSIGNED-PAYLOAD`.
pub const PAYLOAD: &str = "x-amz-content-sha256";

/// A client on another host.
#[derive(Clone)]
pub struct S3Client<'a> {
    pub board: &'a Daemon,
    pub access_key: String,
    pub secret: String,
    /// The error of its clock.
    pub skew_s: i64,
}

impl<'a> S3Client<'a> {
    /// Creates a client with a new key. `params` are those of `make_s3_key`.
    pub fn with_key(board: &'a Daemon, params: Value) -> Self {
        let key = board.call("make_s3_key", params).unwrap();
        S3Client {
            board,
            access_key: key["access_key"].as_str().unwrap().into(),
            secret: key["secret_key"].as_str().unwrap().into(),
            skew_s: 0,
        }
    }

    /// Creates a client that may do everything, and the bucket `box`.
    pub fn new(board: &'a Daemon) -> Self {
        let client = S3Client::with_key(board, json!({"scope": "write"}));
        client.expect("200", "PUT /box", &[], b"");
        client
    }

    /// Sends the signed head of a request. Returns the chain for the signatures of its chunks.
    pub fn begin(&self, line: &str, fields: &[&str]) -> (Connection, Chain) {
        let (timestamp, credential) = self.credential();
        let pairs = fields.iter().map(|field| field.split_once(": ").unwrap());
        let mut all: Vec<(String, String)> = pairs.map(|(a, b)| (a.into(), b.into())).collect();
        for (name, value) in [
            ("Host", "localhost"),
            (PAYLOAD, "UNSIGNED-PAYLOAD"),
            ("x-amz-date", &timestamp),
        ] {
            if !all.iter().any(|(known, _)| known == name) {
                all.push((name.into(), value.into()));
            }
        }
        let mut names: Vec<_> = all.iter().map(|(name, _)| name.to_lowercase()).collect();
        names.sort();
        let names = names.join(";");
        let start =
            format!("AWS4-HMAC-SHA256 Credential={credential},SignedHeaders={names},Signature=");
        all.push(("Authorization".into(), start));
        let (signature, chain) = self.sign(line, &all);
        all.last_mut().unwrap().1 += &signature;
        let lines: Vec<_> = all.iter().map(|(a, b)| format!("{a}: {b}")).collect();
        let mut connection = Connection::remote(self.board, 9);
        connection.send_head(line, &Vec::from_iter(lines.iter().map(String::as_str)));
        (connection, chain)
    }

    /// Sends a request, and checks its [`outcome`].
    #[track_caller]
    pub fn expect(&self, expected: &str, line: &str, fields: &[&str], body: &[u8]) -> Fetched {
        let length = format!("content-length: {}", body.len());
        let (mut connection, _) = self.begin(line, &[fields, &[&length]].concat());
        connection.send(body);
        let response = match line.starts_with("HEAD") {
            true => connection.read_head(),
            false => connection.read(),
        };
        let text = response.text();
        assert_eq!(
            outcome(&response),
            expected,
            "{line} {fields:?}: {text:.400}"
        );
        response
    }

    /// Returns the request line with a signature in its query.
    pub fn presign(&self, line: &str, expires_s: u64) -> String {
        let (timestamp, credential) = self.credential();
        let start = format!(
            "{line}?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={credential}&\
             X-Amz-Date={timestamp}&X-Amz-Expires={expires_s}&X-Amz-SignedHeaders=host&\
             X-Amz-Signature="
        );
        let (signature, _) = self.sign(&start, &[("host".into(), "localhost".into())]);
        start + &signature
    }

    fn credential(&self) -> (String, String) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let timestamp = date::basic(now.as_secs().saturating_add_signed(self.skew_s) * 1_000);
        let credential = format!(
            "{}/{}/any/s3/aws4_request",
            self.access_key,
            &timestamp[..8]
        );
        (timestamp, credential)
    }

    fn sign(&self, line: &str, fields: &[(String, String)]) -> (String, Chain) {
        let (method, target) = line.split_once(' ').unwrap();
        let head = Head::parse(method, target, fields).unwrap();
        let parsed = Authorization::parse(&head).unwrap();
        let signer = Signer::new(&self.secret, &parsed.timestamp, &parsed.scope);
        let request = &parsed.canonical_requests(&head)[0];
        let signature = signer.sign(request);
        let chain = signer.verify(request, &signature).unwrap();
        (signature, chain)
    }
}

/// Returns the status, followed by the error code if there is one: `404 NoSuchKey`.
pub fn outcome(response: &Fetched) -> String {
    let outcome = format!("{} {}", response.status, element(response, "Code"));
    outcome.trim_end().to_owned()
}

/// Returns the text of the first element with this name; empty if there is none.
pub fn element(response: &Fetched, name: &str) -> String {
    let text = response.text();
    let rest = text.split_once(&format!("<{name}>")).unwrap_or_default().1;
    rest.split('<').next().unwrap().to_owned()
}
