//! A blocking S3 client on one connection, which sends the same requests to every system: path
//! style, Signature V4 and unsigned payloads. Bodies are streamed, so their size does not matter.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use ring::{digest, hmac};
use roundel_test_support::file_model::Content;

use crate::fault::Fault;

pub const BUCKET: &str = "bench";
pub const REGION: &str = "roundel";
/// The limit for each read and write.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Bodies are generated and compared in pieces of this size.
const PIECE_BYTES: usize = 256 * 1_024;
/// Distance between the marks that make a body unique.
const MARK_DISTANCE: usize = 4_096;
const SIGNED_HEADERS: &str = "host;x-amz-content-sha256;x-amz-date";
const PAYLOAD: &str = "UNSIGNED-PAYLOAD";

static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let (seed, bytes) = (0, PIECE_BYTES);
    Content { seed, bytes }.to_vec()
});

/// An S3 key.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub access_key: String,
    pub secret_key: String,
}

/// A connection to one node. Keys must need no percent-encoding.
pub struct S3Client {
    stream: BufReader<TcpStream>,
    host: SocketAddr,
    credentials: Credentials,
}

impl S3Client {
    pub fn connect(host: SocketAddr, credentials: &Credentials) -> Result<Self, Fault> {
        let stream = TcpStream::connect(host)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(S3Client {
            stream: BufReader::new(stream),
            host,
            credentials: credentials.clone(),
        })
    }

    pub fn create_bucket(&mut self) -> Result<(), Fault> {
        self.call("PUT", "", "").map(drop)
    }

    /// Uploads `bytes` bytes that follow from the key.
    pub fn put(&mut self, key: &str, bytes: u64) -> Result<(), Fault> {
        self.put_with(key, bytes, "")
    }

    /// Like [`S3Client::put`], on the condition that the object does not exist.
    pub fn put_new(&mut self, key: &str, bytes: u64) -> Result<(), Fault> {
        self.put_with(key, bytes, "If-None-Match: *\r\n")
    }

    /// Downloads an object, and compares it with what [`S3Client::put`] sent.
    pub fn get(&mut self, key: &str, bytes: u64) -> Result<(), Fault> {
        let head = self.head("GET", &format!("/{key}"), "", "");
        self.stream.get_mut().write_all(head.as_bytes())?;
        if self.read_head()? != Some(bytes) {
            return Err(Fault::new(format!("{key} has another length")));
        }
        let mut found = vec![0; PIECE_BYTES.min(bytes as usize)];
        fill(key, bytes, |piece| {
            self.stream.read_exact(&mut found[..piece.len()])?;
            match found[..piece.len()] == *piece {
                true => Ok(()),
                false => Err(Fault::new(format!("{key} has other bytes"))),
            }
        })
    }

    pub fn delete(&mut self, key: &str) -> Result<(), Fault> {
        self.call("DELETE", &format!("/{key}"), "").map(drop)
    }

    /// Lists the keys with a prefix in pages of 1,000, and returns their number.
    pub fn count(&mut self, prefix: &str) -> Result<u64, Fault> {
        let (mut count, mut token) = (0, String::new());
        loop {
            let page = self.call("GET", "", &format!("{token}list-type=2&prefix={prefix}"))?;
            let keys = page.matches("<Key>").count() as u64;
            count += keys;
            let next = page.split_once("<NextContinuationToken>");
            match next.and_then(|(_, rest)| rest.split_once('<')) {
                Some((next, _)) if keys > 0 => {
                    token = format!("continuation-token={}&", percent_encode(next));
                }
                _ => return Ok(count),
            }
        }
    }

    fn put_with(&mut self, key: &str, bytes: u64, fields: &str) -> Result<(), Fault> {
        let fields = format!("{fields}Content-Length: {bytes}\r\n");
        let mut head = self.head("PUT", &format!("/{key}"), "", &fields);
        let stream = self.stream.get_mut();
        let sent = fill(key, bytes, |piece| match std::mem::take(&mut head) {
            // A small object takes one packet.
            head if !head.is_empty() => Ok(stream.write_all(&[head.as_bytes(), piece].concat())?),
            _ => Ok(stream.write_all(piece)?),
        });
        // A refusal explains why the body could not be sent.
        let length = self.read_head()?;
        self.read_body(length).and(sent)
    }

    fn call(&mut self, method: &str, path: &str, query: &str) -> Result<String, Fault> {
        let head = self.head(method, path, query, "Content-Length: 0\r\n");
        self.stream.get_mut().write_all(head.as_bytes())?;
        let length = self.read_head()?;
        self.read_body(length)
    }

    /// Builds the signed head of a request. `query` must be in canonical form.
    fn head(&self, method: &str, path: &str, query: &str, fields: &str) -> String {
        let (host, time) = (self.host, timestamp());
        let canonical = format!(
            "{method}\n/{BUCKET}{path}\n{query}\nhost:{host}\nx-amz-content-sha256:{PAYLOAD}\n\
             x-amz-date:{time}\n\n{SIGNED_HEADERS}\n{PAYLOAD}"
        );
        let hash = hex(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
        let scope = format!("{}/{REGION}/s3/aws4_request", &time[..8]);
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}");
        let secret = format!("AWS4{}", self.credentials.secret_key).into_bytes();
        let signature = scope.split('/').chain([&*text]).fold(secret, |key, part| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
            hmac::sign(&key, part.as_bytes()).as_ref().to_vec()
        });
        let mark = if query.is_empty() { "" } else { "?" };
        format!(
            "{method} /{BUCKET}{path}{mark}{query} HTTP/1.1\r\nHost: {host}\r\n\
             x-amz-content-sha256: {PAYLOAD}\r\nx-amz-date: {time}\r\n\
             Authorization: AWS4-HMAC-SHA256 Credential={}/{scope}, \
             SignedHeaders={SIGNED_HEADERS}, Signature={}\r\n{fields}\r\n",
            self.credentials.access_key,
            hex(&signature),
        )
    }

    /// Reads the head of a successful response. Returns the body's length, unless it is chunked.
    fn read_head(&mut self) -> Result<Option<u64>, Fault> {
        let (status, mut length) = (self.read_line()?, Some(0));
        loop {
            match self.read_line()?.to_lowercase().split_once(": ") {
                Some(("content-length", value)) => length = Some(value.parse()?),
                Some(("transfer-encoding", _)) => length = None,
                Some(_) => {}
                None => break,
            }
        }
        if status.starts_with("HTTP/1.1 2") {
            return Ok(length);
        }
        let (host, body) = (self.host, self.read_body(length)?);
        Err(Fault::new(format!("{host} answers {status}: {body}")))
    }

    fn read_body(&mut self, length: Option<u64>) -> Result<String, Fault> {
        let mut body = Vec::new();
        if let Some(length) = length {
            (&mut self.stream).take(length).read_to_end(&mut body)?;
        }
        while length.is_none() {
            let chunk = u64::from_str_radix(&self.read_line()?, 16)?;
            (&mut self.stream).take(chunk).read_to_end(&mut body)?;
            self.read_line()?;
            if chunk == 0 {
                break;
            }
        }
        Ok(String::from_utf8(body)?)
    }

    fn read_line(&mut self) -> Result<String, Fault> {
        let mut line = String::new();
        match self.stream.read_line(&mut line)? {
            0 => Err(Fault::new(format!("{} closed the connection", self.host))),
            _ => Ok(line.trim_end_matches(['\r', '\n']).to_owned()),
        }
    }
}

/// Passes the content of an object to `take`, piece by piece. No 4 KiB of it occur twice, here or
/// under another key, because Garage stores equal blocks only once.
pub fn fill(
    key: &str,
    bytes: u64,
    mut take: impl FnMut(&[u8]) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    let mut mark = hasher.finish();
    let mut piece = NOISE[..PIECE_BYTES.min(bytes as usize)].to_vec();
    for offset in (0..bytes).step_by(PIECE_BYTES) {
        piece.truncate((bytes - offset) as usize);
        for part in piece.chunks_mut(MARK_DISTANCE) {
            mark = mark.wrapping_add(1);
            let length = part.len().min(8);
            part[..length].copy_from_slice(&mark.to_le_bytes()[..length]);
        }
        take(&piece)?;
    }
    Ok(())
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn percent_encode(text: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

/// Returns the time in UTC, as in `20261231T235959Z`. Valid until the year 2100.
fn timestamp() -> String {
    let seconds = SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_secs();
    let (mut year, mut month, mut day) = (1970, 1, seconds / 86_400);
    loop {
        let days = match month {
            2 => 28 + u64::from(year % 4 == 0),
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        };
        if day < days {
            break;
        }
        (year, month, day) = (year + month / 12, month % 12 + 1, day - days);
    }
    let (hour, minute, second) = (seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
    let day = day + 1;
    format!("{year}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z")
}
