//! The rows of the matrix for files: `/files`, `/cas/chunks`, `/media`, `/backups`, WebDAV and
//! S3.
//!
//! The bucket `closed` is private and `shown` is public. Writes name a missing file or carry a
//! wrong checksum, so an authorised caller gets an error too, but another one than a refusal.

use std::sync::OnceLock;

use roundel::base::access::Scope;
use roundel::base::id::Id;
use roundel::security::hmac::MacKey;
use roundel_test_support::lab::node::Node;
use serde_json::{Value, json};

use super::{Caller, Transport, send, status_and_body};

/// The content of every file.
const CONTENT: &str = "the content";
const WRONG_MD5: &str = "AAAAAAAAAAAAAAAAAAAAAA==";
const CHUNK: &str = "/cas/chunks/0000000000000000000000000000000000000000000000000000000000000000";
const VERSION: &str = "/files/shown/a.jpg?version=00000000000000000000000000000000";
const CONTENT_DIRECTORY: &str = "urn:schemas-upnp-org:service:ContentDirectory:1";

/// Who may make a request.
#[derive(Clone, Copy)]
enum Needs {
    /// Any caller whose request is not refused as a whole.
    Nothing,
    /// The same, but a private ring also needs TLS.
    Link,
    Write,
}

/// Method, target, requirement, and the status for an authorised caller.
const FILE_ROUTES: [(&str, &str, Needs, u16); 14] = [
    ("GET", "/files/shown?zip=missing", Needs::Nothing, 404),
    ("GET", "/files/closed?zip=missing", Needs::Write, 404),
    ("GET", "/files/shown/a.jpg", Needs::Nothing, 200),
    ("GET", "/files/shown/a.jpg?as_of=9d", Needs::Write, 400),
    ("GET", VERSION, Needs::Write, 404),
    ("PUT", "/files/shown/new", Needs::Write, 400),
    ("DELETE", "/files/shown/missing", Needs::Write, 404),
    ("GET", "/files/closed/a.jpg", Needs::Write, 200),
    ("GET", "/files/closed/missing", Needs::Write, 404),
    ("PUT", "/files/closed/new", Needs::Write, 400),
    ("DELETE", "/files/closed/missing", Needs::Write, 404),
    ("GET", CHUNK, Needs::Write, 404),
    ("PUT", CHUNK, Needs::Write, 400),
    ("DELETE", CHUNK, Needs::Write, 204),
];

/// Method, target, and the status for an authorised caller.
const DRIVE_ROUTES: [(&str, &str, u16); 11] = [
    ("GET", "/dav/shown/a.jpg", 200),
    ("PROPFIND", "/dav/", 207),
    ("PROPFIND", "/dav/closed/", 207),
    ("PUT", "/dav/closed/missing/new", 409),
    ("MKCOL", "/dav/closed/missing/new", 409),
    ("DELETE", "/dav/closed/missing", 404),
    ("COPY", "/dav/closed/a.jpg", 400),
    ("MOVE", "/dav/closed/a.jpg", 400),
    ("PROPPATCH", "/dav/closed/a.jpg", 400),
    ("LOCK", "/dav/closed/a.jpg", 412),
    ("UNLOCK", "/dav/closed/a.jpg", 400),
];

/// Method, path below `/backups/`, and the status for the logged-in owner.
const BACKUP_ROUTES: [(&str, &str, u16); 9] = [
    ("POST", "open", 400),
    ("POST", "close", 200),
    ("GET", "state", 200),
    ("GET", "days", 423),
    ("GET", "folder", 423),
    ("GET", "search", 423),
    ("GET", "versions", 423),
    ("GET", "file", 423),
    ("GET", "zip", 423),
];

/// What each S3 key may do in the buckets `closed` and `shown`.
const S3_GRANTS: [(&str, &str, &str); 8] = [
    ("write", "write", "write"),
    ("read", "read", "read"),
    ("write-closed", "write", "read"),
    ("write-other", "-", "read"),
    ("wrong-secret", "-", "-"),
    ("unknown", "-", "-"),
    ("removed", "-", "-"),
    ("roundel", "-", "-"),
];

/// The share link and the S3 keys of the ring.
pub(super) struct Files {
    link: String,
    /// The results of `make_s3_key`, by the names in [`S3_GRANTS`].
    keys: Value,
}

impl Files {
    /// Creates the buckets, the link and the keys.
    pub(super) fn create(node: &Node<'_>) -> Files {
        let call = |method, params| node.call(method, params).expect(method);
        for bucket in ["closed", "shown"] {
            call(
                "put_object",
                json!({"bucket": bucket, "key": "a.jpg", "text": CONTENT}),
            );
        }
        let key = |scope: &str, bucket: Option<&str>| call("make_s3_key", json!([scope, bucket]));
        let (write, removed) = (key("write", None), key("write", None));
        call("remove_s3_key", json!([removed["access_key"]]));
        let keys = json!({
            "read": key("read", None),
            "write-closed": key("write", Some("closed")),
            "write-other": key("write", Some("other")),
            "wrong-secret": {"access_key": write["access_key"], "secret_key": "wrong"},
            "unknown": {"access_key": "RK0", "secret_key": write["secret_key"]},
            "roundel": {"access_key": "roundel", "secret_key": "roundel"},
            "removed": removed,
            "write": write,
        });
        call("set_bucket", json!(["shown", true]));
        let link = call("share_object", json!(["closed", "a.jpg", 0]));
        let link = link["url"].as_str().expect("a URL").to_owned();
        Files { link, keys }
    }

    /// Tries every route for files, and returns the differences from the tables.
    pub(super) fn compare(
        &self,
        caller: &mut Caller<'_>,
        cell: &str,
        is_private: bool,
    ) -> Vec<String> {
        let mut wrong = Vec::new();
        // The methods already show that both address families identify the same callers.
        if caller.route.to.is_ipv6() && std::env::var_os("ROUNDEL_LONG").is_none() {
            return wrong;
        }
        let (status, _) = caller.request("GET", "/media/description.xml", "");
        if matches!(status, 200 | 413) != (cell != "-") {
            wrong.push(format!("{status} for the media server"));
        }
        if caller.route.transport == Transport::Udp {
            let (_, body) = caller.request("GET", "/files/closed/a.jpg", "");
            wrong.extend(body.contains(CONTENT).then(|| "a file by UDP".to_owned()));
            return wrong;
        }
        let needs_tls = is_private && caller.route.column == "lan";
        let link = ("GET", self.link.as_str(), Needs::Link, 200);
        for (method, target, needs, expected) in FILE_ROUTES.into_iter().chain([link]) {
            // An RND1 signature cannot cover a streamed body.
            let is_allowed = caller.name != "key"
                && match needs {
                    Needs::Nothing => cell != "-",
                    Needs::Link => cell != "-" && !needs_tls,
                    Needs::Write => Scope::from_word(cell) >= Some(Scope::Write),
                };
            let fields = vec![("Content-MD5", WRONG_MD5.to_owned())];
            let (status, _) = caller.request_with(method, target, fields, "");
            if !matches(status, is_allowed.then_some(expected)) {
                wrong.push(format!("{status} for {method} {target}"));
            }
        }
        wrong.extend(compare_drive(caller, cell));
        wrong.extend(compare_backups(caller));
        match caller.name {
            "nobody" => {
                wrong.extend(compare_media(caller));
                wrong.extend(self.compare_s3(caller, needs_tls));
            }
            "foreign-host" | "foreign-origin" => {
                for (key, expected) in [("write", 200), ("roundel", 403)] {
                    let status = self.s3(caller, key, "GET", "/shown/a.jpg");
                    wrong.extend(
                        (status != expected).then(|| format!("{status} for S3 with {key}")),
                    );
                }
            }
            _ => {}
        }
        wrong
    }

    /// Checks that an S3 key outlives a rotation, and that a public mark does not outlive its
    /// bucket.
    pub(super) fn remove_public_bucket_after_rotation(&self, node: &Node<'_>, caller: &Caller<'_>) {
        let call = |method, params| node.call(method, params).expect(method);
        call("rotate_key", json!({}));
        assert_eq!(self.s3(caller, "write", "DELETE", "/shown/a.jpg"), 204);
        assert_eq!(self.s3(caller, "write", "DELETE", "/shown"), 204);
        assert_eq!(call("set_bucket", json!(["shown"]))["public"], false);
    }

    fn compare_s3(&self, caller: &mut Caller<'_>, needs_tls: bool) -> Vec<String> {
        let mut wrong = Vec::new();
        let (status, body) = caller.request("GET", "/closed/a.jpg", "");
        if status < 400 || body.contains(CONTENT) {
            wrong.push(format!("{status} for S3 without a key"));
        }
        for (key, closed, shown) in S3_GRANTS {
            for (bucket, grant) in [("closed", closed), ("shown", shown)] {
                let granted = match grant {
                    "-" => None,
                    _ if needs_tls => (bucket == "shown").then_some(Scope::Read),
                    _ => Scope::from_word(grant),
                };
                for (method, path, needed, expected) in [
                    ("GET", "/a.jpg", Scope::Read, 200),
                    ("GET", "", Scope::Read, 200),
                    ("PUT", "/new", Scope::Write, 400),
                    ("DELETE", "", Scope::Write, 409),
                    ("PUT", "?versioning=", Scope::Write, 400),
                ] {
                    let status = self.s3(caller, key, method, &format!("/{bucket}{path}"));
                    if status
                        != if granted >= Some(needed) {
                            expected
                        } else {
                            403
                        }
                    {
                        wrong.push(format!(
                            "{status} for S3 {method} /{bucket}{path} with {key}"
                        ));
                    }
                }
            }
        }
        wrong
    }

    /// Sends a request without a body, with Signature V4, and returns the status.
    fn s3(&self, caller: &Caller<'_>, key: &str, method: &'static str, path: &str) -> u16 {
        const SIGNED: &str = "host;x-amz-content-sha256;x-amz-date";
        let member = |name: &str| self.keys[key][name].as_str().expect("a key has it");
        let sha256 = |text: &str| hex::encode(Id::of(text.as_bytes()).as_bytes());
        let mut head = caller.head(method, path);
        let (time, payload) = (amz_date(), sha256(""));
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let canonical = format!(
            "{method}\n{path}\n{query}\nhost:{}\nx-amz-content-sha256:{payload}\n\
             x-amz-date:{time}\n\n{SIGNED}\n{payload}",
            head.host
        );
        let scope = format!("{}/roundel/s3/aws4_request", &time[..8]);
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(&canonical));
        let secret = format!("AWS4{}", member("secret_key")).into_bytes();
        let sign = |key: Vec<u8>, part: &str| MacKey::new(&key).tag(&[part.as_bytes()]).to_vec();
        let signature = hex::encode(scope.split('/').chain([&*text]).fold(secret, sign));
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={SIGNED}, Signature={signature}",
            member("access_key")
        );
        head.fields.extend([
            ("x-amz-date", time),
            ("x-amz-content-sha256", payload),
            ("Authorization", authorization),
        ]);
        head.fields
            .extend((method == "PUT").then(|| ("Content-MD5", WRONG_MD5.to_owned())));
        status_and_body(&send(caller.from, caller.route, &head, "")).0
    }
}

/// Tries each method of WebDAV. Only an address that may write needs no S3 key; tokens, cookies and
/// signatures count for nothing. `tests/control_point/s3/drive.rs` tries the keys.
fn compare_drive(caller: &mut Caller<'_>, cell: &str) -> Vec<String> {
    let is_allowed = match caller.name {
        "nobody" => Scope::from_word(cell) >= Some(Scope::Write),
        "owner" => caller.route.column == "board",
        _ => false,
    };
    let mut wrong = Vec::new();
    for (method, target, expected) in DRIVE_ROUTES {
        let (status, _) = caller.request(method, target, "");
        if !matches(status, is_allowed.then_some(expected)) {
            wrong.push(format!("{status} for {method} {target}"));
        }
    }
    wrong
}

/// Returns whether a status is the expected one, or a refusal if none is expected.
fn matches(status: u16, expected: Option<u16>) -> bool {
    expected.map_or(matches!(status, 401 | 403 | 421), |expected| {
        status == expected
    })
}

/// Browses the media server, which must show the public bucket and not the private one.
fn compare_media(caller: &Caller<'_>) -> Option<String> {
    let browse = |id: &str| {
        let mut head = caller.head("POST", "/media/directory/control");
        head.content_type = "text/xml";
        head.fields
            .push(("SOAPAction", format!("\"{CONTENT_DIRECTORY}#Browse\"")));
        let body = format!(
            "<s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\"><s:Body>\
             <u:Browse xmlns:u=\"{CONTENT_DIRECTORY}\"><ObjectID>{id}</ObjectID>\
             <BrowseFlag>BrowseDirectChildren</BrowseFlag></u:Browse></s:Body></s:Envelope>"
        );
        send(caller.from, caller.route, &head, &body)
    };
    // The ids are "shown/" and "closed/" in base64url.
    let (root, shown, closed) = (browse("0"), browse("c2hvd24v"), browse("Y2xvc2VkLw"));
    let is_right = root.contains("shown")
        && !root.contains("closed")
        && shown.contains("a.jpg")
        && closed.contains("<errorCode>701<");
    (!is_right).then(|| format!("the media server shows {root}\n{shown}\n{closed}"))
}

/// Returns the time of the first call. Signatures are valid for 15 minutes.
fn amz_date() -> String {
    static TIME: OnceLock<String> = OnceLock::new();
    TIME.get_or_init(|| {
        let output = std::process::Command::new("date")
            .args(["-u", "+%Y%m%dT%H%M%SZ"])
            .output();
        let output = output.expect("date runs").stdout;
        String::from_utf8_lossy(&output).trim().to_owned()
    })
    .clone()
}

/// No key, token or address stands in for the owner's login, and that counts only where nobody can
/// read it.
fn compare_backups(caller: &mut Caller<'_>) -> Vec<String> {
    let is_on_board = ["board", "strict"].contains(&caller.route.column);
    let is_confidential = caller.route.transport == Transport::Tls || is_on_board;
    let is_allowed = caller.name == "owner" && is_confidential;
    let differences = BACKUP_ROUTES
        .into_iter()
        .filter_map(|(method, name, expected)| {
            let (status, _) = caller.request(method, &format!("/backups/{name}?backup=closed"), "");
            (!matches(status, is_allowed.then_some(expected)))
                .then(|| format!("{status} for {name}"))
        });
    differences.collect()
}
