//! Keys over plain HTTP, with curl against a real board.

use roundel_test_support::daemon::Daemon;
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::keyed::keyed;
use crate::process::DEADLINE;

/// A response as curl has received it.
#[derive(Debug)]
pub struct Fetched {
    pub status: u16,
    /// The header, in lower case.
    pub head: String,
    pub body: Vec<u8>,
}

impl Fetched {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn field(&self, name: &str) -> &str {
        let mut lines = self.head.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        value.unwrap_or_default()
    }
}

/// Sends a request with curl. A body is labelled as a form, unless `options` say otherwise.
pub fn curl(board: &Daemon, line: &str, options: &[&str], body: Option<&[u8]>) -> Fetched {
    let (method, path) = line.split_once(' ').unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut command = process::command("curl");
    command.args(["-sig", "--path-as-is", "-H", "Expect:", "-X", method]);
    if let Some(body) = body {
        std::fs::write(file.path(), body).unwrap();
        command.args(["--data-binary", &format!("@{}", file.path().display())]);
    }
    let url = format!("http://{}{path}", board.address);
    let output = command.args(options).arg(url).output().unwrap().stdout;
    let end = output.windows(4).position(|it| it == b"\r\n\r\n");
    let (head, body) = output.split_at(end.expect("a response") + 4);
    let head = String::from_utf8_lossy(head).to_lowercase();
    Fetched {
        status: head[9..12].parse().unwrap(),
        head,
        body: body.to_vec(),
    }
}

pub fn stored(board: &Daemon, key: &str) -> Option<Value> {
    let item = board.call("get", json!({ "key": key }));
    item.ok().map(|mut item| item["value"].take())
}

#[test]
fn body_is_stored_as_json_text_or_bytes_and_read_back() {
    keyed(|board| {
        for (body, value, read, kind) in [
            ("21.5", json!(21.5), "21.5", "application/json"),
            ("21.5\r\n", json!(21.5), "21.5", "application/json"),
            ("\u{feff}[1]", json!([1]), "[1]", "application/json"),
            ("a=Küche", json!("a=Küche"), "a=Küche", "text/plain"),
            ("007", json!("007"), "007", "text/plain"),
            ("\"21\"", json!("21"), "\"21\"", "application/json"),
            ("", json!(""), "", "text/plain"),
        ] {
            let put = curl(
                board,
                "PUT /kv/a/../b+%20%C3%9C",
                &[],
                Some(body.as_bytes()),
            );
            assert_eq!(put.status, 200, "{body}");
            assert_eq!(stored(board, "a/../b+ Ü"), Some(value));
            let got = curl(board, "GET /kv/a%2F../b%2B%20%C3%9C", &[], None);
            assert_eq!(got.text(), read);
            assert!(got.field("content-type").starts_with(kind), "{got:?}");
            assert_eq!(got.field("etag"), put.field("etag"));
        }
        let as_bytes = ["-H", "Content-Type: application/octet-stream"];
        curl(board, "PUT /kv/raw", &as_bytes, Some(b"1\xff\0"));
        assert_eq!(curl(board, "GET /kv/raw", &[], None).body, b"1\xff\0");
        for removed in ["\"removed\":true", "\"removed\":false"] {
            let answer = curl(board, "DELETE /kv/raw", &[], None);
            assert!(answer.text().contains(removed), "{answer:?}");
        }
        assert_eq!(curl(board, "GET /kv/raw", &[], None).status, 404);
    });
}

#[test]
fn path_is_decoded_once_and_never_normalised() {
    keyed(|board| {
        for (path, key) in [
            ("a//b", "a//b"),
            ("/v9/", "/v9/"),
            ("%252Fv9", "%2Fv9"),
            ("%23a@b:c,d%3F", "#a@b:c,d?"),
            ("a%C2%A0b", "a\u{a0}b"),
        ] {
            curl(board, &format!("PUT /kv/{path}"), &[], Some(b"1"));
            assert_eq!(stored(board, key), Some(json!(1)), "{path}");
        }
    });
}

#[test]
fn stored_value_never_becomes_a_page() {
    keyed(|board| {
        let html = ["-H", "Content-Type: text/html"];
        curl(board, "PUT /kv/x.html", &html, Some(b"<script>1</script>"));
        let got = curl(board, "GET /kv/x.html", &["-H", "Accept: text/html"], None);
        assert_eq!(got.field("content-type"), "text/plain; charset=utf-8");
        assert_eq!(got.field("x-content-type-options"), "nosniff");
        assert_eq!(got.field("content-security-policy"), "sandbox");
    });
}

#[test]
fn preconditions_guard_strong_keys() {
    keyed(|board| {
        let write = |method: &str, field: &str| {
            let body = (method == "PUT").then_some(&b"1"[..]);
            curl(
                board,
                &format!("{method} /kv/strong/a"),
                &["-H", field],
                body,
            )
        };
        until("strong keys", DEADLINE, || {
            let answer = write("PUT", "If-Match: *");
            (answer.status == 412).then_some(()).ok_or(answer.text())
        });
        let first = write("PUT", "If-None-Match: *");
        assert_eq!(first.status, 200);
        assert_eq!(write("PUT", "If-None-Match: *").status, 412);
        let first = first.field("etag");
        assert_eq!(
            write("GET", &format!("If-None-Match: W/{first}")).status,
            304
        );
        assert_eq!(write("PUT", &format!("If-Match: W/{first}")).status, 412);
        let second = write("PUT", &format!("If-Match: \"other\", {first}"));
        assert_eq!(second.status, 200);
        for method in ["GET", "PUT", "DELETE"] {
            assert_eq!(write(method, &format!("If-Match: {first}")).status, 412);
        }
        // Of several writers that have read the same version, one wins.
        let current = format!("If-Match: {}", second.field("etag"));
        let statuses = std::thread::scope(|scope| {
            let writers = [(); 6].map(|()| scope.spawn(|| write("PUT", &current).status));
            writers.map(|writer| writer.join().unwrap())
        });
        assert_eq!(statuses.iter().filter(|it| **it == 200).count(), 1);
        assert_eq!(write("DELETE", "If-Match: *").status, 200);
        curl(board, "PUT /kv/strong/b?ttl_s=90", &[], Some(b"1"));
        let listed = curl(board, "GET /kv/?prefix=strong/", &[], None).text();
        assert!(listed.contains("\"ttl_s\":90"), "{listed}");
    });
}

#[test]
fn listing_is_paged_by_its_link() {
    keyed(|board| {
        let keys = ["a&\r\n/1", "a&\r\n/2", "a&\r\n/3 >", "b"];
        for key in keys {
            board.call("put", json!({"key": key, "value": 1})).unwrap();
        }
        for (query, expected) in [
            ("prefix=a%26%0D%0A&limit=2", [0, 1, 2]),
            ("before=b&limit=2", [0, 1, 2]),
            ("after=a%26%0D%0A/1&reverse=true&limit=2", [3, 2, 1]),
        ] {
            let (mut path, mut listed) = (format!("/kv/?{query}"), Vec::new());
            for _ in 0..2 {
                let page = curl(board, &format!("GET {path}"), &[], None);
                let items: Value = serde_json::from_slice(&page.body).unwrap();
                let items = items["items"].as_array().unwrap().iter();
                listed.extend(items.map(|item| item["key"].clone()));
                let link = page.field("link");
                path = link.split(['<', '>']).nth(1).unwrap_or_default().to_owned();
            }
            let expected = json!(expected.map(|index| keys[index]));
            assert_eq!((json!(listed), path.as_str()), (expected, ""));
        }
    });
}

#[test]
fn bad_requests_are_refused_and_change_nothing() {
    keyed(|board| {
        curl(board, "PUT /kv/k", &[], Some(b"old"));
        let (large, long) = (
            "x".repeat(600_000),
            format!("PUT /kv/{}", "k".repeat(1_025)),
        );
        let deep = "[".repeat(63) + &"]".repeat(63);
        let json = "Content-Type: application/json";
        let latin = "Content-Type: text/plain; charset=latin1";
        let cases: [(&str, &str, &[u8], u16, &str); 15] = [
            ("PUT /kv/k", "A: a", large.as_bytes(), 413, "limit"),
            (&long, "A: a", b"1", 413, "choose another key"),
            ("PUT /kv/k", json, b"{\"a\":", 400, "not JSON"),
            ("PUT /kv/k", "A: a", deep.as_bytes(), 400, "nests"),
            ("PUT /kv/k", "A: a", b"K\xfcche", 400, "octet-stream"),
            ("PUT /kv/k", latin, b"1", 415, "UTF-8"),
            (
                "PUT /kv/k",
                "Content-Encoding: gzip",
                b"1",
                415,
                "compressed",
            ),
            ("PUT /kv/k%", "A: a", b"1", 400, "%25"),
            ("PUT /kv/k%ff", "A: a", b"1", 400, "UTF-8"),
            ("PUT /kv/k?tll=1", "A: a", b"1", 400, "no parameter 'tll'"),
            ("PUT /kv/k?ttl_s=0", "A: a", b"1", 400, "ttl_s"),
            ("PUT /kv/k", "If-None-Match: *", b"1", 400, "strong/k"),
            ("POST /kv/k", "A: a", b"1", 405, "PUT"),
            ("DELETE /kv/?prefix=k", "A: a", b"", 405, "GET"),
            ("GET /kv/?limit=1001", "A: a", b"", 400, "at most 1000"),
        ];
        for (line, field, body, status, reason) in cases {
            let answer = curl(board, line, &["-H", field], Some(body));
            assert_eq!(answer.status, status, "{line:.40}: {}", answer.text());
            assert!(answer.text().contains(reason), "{}", answer.text());
        }
        assert_eq!(stored(board, "k"), Some(json!("old")));
        let all = board.call("scan_items", json!({})).unwrap();
        assert_eq!(all["items"].as_array().unwrap().len(), 1);
    });
}
