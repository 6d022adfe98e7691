//! Files and chunks over plain HTTP, against a real board: what works, and who may do it.

mod archive;
mod connection;
mod drive;
mod refusal;
mod s3;
mod transfer;

use serde_json::json;

use connection::{BLOCK, Connection, content, expect, with_board};

/// The MD5 of `hello`, as an entity tag.
const HELLO_ETAG: &str = "\"5d41402abc4b2a76b9719d911017c592\"";
/// The path of the chunk `hello`.
const HELLO_CHUNK: &str =
    "/cas/chunks/2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";

#[test]
fn files_of_every_size_class_are_read_back_on_one_connection() {
    with_board(|board| {
        expect(board, 404, "GET /files/box/a", &[], b"");
        let mut connection = Connection::local(board);
        for size in [0, 1, 4_096, 4_097, 65_536, 65_537, BLOCK, 3 * BLOCK + 1] {
            let bytes = content(size);
            let put = connection.request("PUT /files/box/a", &[], &bytes);
            assert_eq!(put.status, 201, "{size}: {}", put.text());
            assert_eq!(put.field("x-roundel-copies"), "1");
            let head = connection.request("HEAD /files/box/a", &[], b"");
            assert_eq!(head.field("content-length"), size.to_string());
            let got = connection.request("GET /files/box/a", &[], b"");
            assert!(got.body == bytes, "{size}: {}", got.head);
            assert_eq!(got.field("etag"), put.field("etag"));
        }
        expect(board, 204, "DELETE /files/box/a", &[], b"");
        expect(board, 404, "DELETE /files/box/a", &[], b"");
        expect(board, 404, "GET /files/box/a", &[], b"");
    });
}

#[test]
fn unescaped_number_sign_does_not_change_the_path_before_it() {
    with_board(|board| {
        let body = b"DELETE /files/box/a#b HTTP/1.1\r\n\r\n";
        expect(board, 201, "PUT /files/box/a", &[], body);
        for line in [
            "PUT /files/box/a#b",
            "DELETE /files/box/a#",
            "MOVE /dav/box/#b",
        ] {
            expect(board, 400, line, &[], b"");
            let mut reused = Connection::local(board);
            assert_eq!(reused.request("GET /files/box/a#b", &[], b"").body, body);
            let refusal = reused.request(line, &[], b"other");
            assert_eq!(refusal.status, 400);
            assert!(refusal.text().contains("%23"), "{}", refusal.text());
        }
        expect(board, 201, "PUT /files/box/a%23b", &[], b"");
    });
}

#[test]
fn names_are_decoded_once_and_never_normalised() {
    with_board(|board| {
        let names = [
            ("/a//b", "?key=a//b"),
            ("/a/b", "/a%2Fb"),
            ("/a/", "?key=a/"),
            ("/..", "?key=.."),
            ("/a+b%20(1)", "?key=a%2Bb+(1)"),
            ("/%C3%9Cn%C3%AF", "/Ünï"),
            ("/%252F", "?key=%252F"),
        ];
        for (name, _) in names {
            let line = format!("PUT /files/box{name}");
            expect(board, 201, &line, &[], name.as_bytes());
        }
        for (name, other) in names {
            let got = expect(board, 200, &format!("GET /files/box{other}"), &[], b"");
            assert_eq!(got.text(), name);
        }
    });
}

#[test]
fn stored_page_is_sandboxed_and_player_gets_its_headers() {
    with_board(|board| {
        let fields = ["Content-Type: text/html", "Set-Cookie: a=b"];
        let put = expect(board, 201, "PUT /files/box/%22a%0D%0A", &fields, b"hello");
        assert_eq!(put.field("etag"), HELLO_ETAG);
        let page = expect(board, 200, "GET /files/box/%22a%0D%0A?download", &[], b"");
        for (name, value) in [
            ("content-type", "text/html"),
            ("content-security-policy", "sandbox"),
            ("x-content-type-options", "nosniff"),
            ("cross-origin-resource-policy", "same-origin"),
            (
                "content-disposition",
                "attachment; filename*=utf-8''%22a%0d%0a",
            ),
            ("set-cookie", ""),
            ("transfermode.dlna.org", ""),
        ] {
            assert_eq!(page.field(name), value, "{name}");
        }
        let untyped = ["Content-Type: application/octet-stream"];
        expect(board, 201, "PUT /files/box/a.MP4", &untyped, b"film");
        let player = ["getcontentFeatures.dlna.org: 1"];
        let film = expect(board, 200, "HEAD /files/box/a.MP4", &player, b"");
        assert_eq!(film.field("content-type"), "video/mp4");
        assert_eq!(film.field("transfermode.dlna.org"), "streaming");
        assert!(film.field("contentfeatures.dlna.org").contains("op=01"));
    });
}

#[test]
fn ranges_cross_blocks_and_conditions_are_evaluated() {
    with_board(|board| {
        let (bytes, get) = (content(2 * BLOCK + 10), "GET /files/box/a");
        let put = expect(board, 201, "PUT /files/box/a", &[], &bytes);
        let (etag, size) = (put.field("etag"), bytes.len());
        for (first, last) in [(0, 0), (BLOCK - 1, BLOCK), (7, 2 * BLOCK), (9, size - 1)] {
            let range = format!("Range: bytes={first}-{last}");
            let got = expect(board, 206, get, &[&range], b"");
            assert!(got.body == bytes[first..=last], "{range}");
            let place = format!("bytes {first}-{last}/{size}");
            assert_eq!(got.field("content-range"), place);
        }
        let past = expect(board, 416, get, &[&format!("Range: bytes={size}-")], b"");
        assert_eq!(past.field("content-range"), format!("bytes */{size}"));
        expect(
            board,
            200,
            get,
            &["Range: bytes=-1", "If-Range: \"x\""],
            b"",
        );
        expect(board, 304, get, &[&format!("If-None-Match: {etag}")], b"");
        expect(board, 412, get, &["If-Match: \"x\""], b"");
    });
}

#[test]
fn writes_honour_their_conditions() {
    with_board(|board| {
        let (put, delete) = ("PUT /files/box/lock", "DELETE /files/box/lock");
        let matching = format!("If-Match: {HELLO_ETAG}");
        expect(board, 412, put, &[&matching], b"other");
        expect(board, 201, put, &["If-None-Match: *"], b"hello");
        expect(board, 412, put, &["If-None-Match: *"], b"other");
        expect(board, 201, put, &["If-None-Match: \"x\""], b"hello");
        expect(
            board,
            412,
            put,
            &[&format!("If-None-Match: {HELLO_ETAG}")],
            b"other",
        );
        for (status, year) in [(412, "Sat, 01 Jan 2000"), (201, "Fri, 01 Jan 2100")] {
            expect(
                board,
                status,
                put,
                &[&format!("If-Unmodified-Since: {year} 00:00:00 GMT")],
                b"hello",
            );
        }
        expect(board, 412, delete, &["If-Match: \"x\""], b"");
        let second = expect(board, 201, put, &[&matching], b"second");
        expect(board, 412, put, &[&matching], b"third");
        let matching = format!("If-Match: {}", second.field("etag"));
        expect(board, 204, delete, &[&matching], b"");
        expect(board, 201, put, &["If-None-Match: *"], b"hello");
    });
}

#[test]
fn chunk_is_stored_under_its_hash() {
    with_board(|board| {
        let line = |method: &str| format!("{method} {HELLO_CHUNK}");
        let fields = ["X-Chunk-Index: 7", "X-Chunk-Size: 5"];
        expect(board, 201, &line("PUT"), &fields, b"hello");
        expect(board, 200, &line("PUT"), &fields, b"hello");
        let got = expect(board, 200, &line("GET"), &[], b"");
        assert_eq!(got.text(), "hello");
        assert_eq!(got.field("x-chunk-index"), "7");
        assert_eq!(got.field("x-chunk-size"), "5");
        let hash = got.field("x-chunk-hash");
        expect(board, 200, &format!("GET /files/cas/{hash}"), &[], b"");
        expect(board, 403, &format!("PUT /files/cas/{hash}"), &[], b"other");
        expect(board, 403, &format!("DELETE /files/cas/{hash}"), &[], b"");
        expect(board, 204, &line("DELETE"), &[], b"");
        expect(board, 204, &line("DELETE"), &[], b"");
        expect(board, 404, &line("HEAD"), &[], b"");

        // Large content is hashed on another thread.
        let large = content(BLOCK + 70_000);
        let hash = hex::encode(roundel::security::rnd1::body_digest(&large));
        expect(board, 201, &format!("PUT /cas/chunks/{hash}"), &[], &large);
    });
}

#[test]
fn unauthenticated_client_reads_only_public_and_shared_files() {
    with_board(|board| {
        let remote = |line: &str| Connection::remote(board, 9).request(line, &[], b"");
        expect(board, 201, "PUT /files/box/a", &[], b"hello");
        for line in [
            "GET /files/box/a",
            "PUT /files/box/a",
            "DELETE /files/box/a",
        ] {
            assert_eq!(remote(line).status, 401, "{line}");
        }
        assert_eq!(remote(&format!("GET {HELLO_CHUNK}")).status, 401);
        for query in ["", "?expires=0&share=AAAA"] {
            let reason = |key: &str| {
                let refused = remote(&format!("GET /files/box/{key}{query}"));
                let body: serde_json::Value = serde_json::from_slice(&refused.body).unwrap();
                (refused.status, body["error"].clone())
            };
            assert_eq!(reason("a"), reason("missing"));
        }

        let share = board.call("share_object", json!({"bucket": "box", "key": "a"}));
        let url = share.unwrap()["url"].as_str().unwrap().to_owned();
        assert_eq!(remote(&format!("GET {url}&download")).text(), "hello");
        assert_eq!(remote(&format!("DELETE {url}")).status, 401);
        expect(board, 201, "PUT /files/box/a", &[], b"other");
        assert_eq!(remote(&format!("GET {url}")).status, 401);

        let public = board.call("set_bucket", json!({"bucket": "box", "public": true}));
        public.unwrap();
        assert_eq!(remote("GET /files/box/a").text(), "other");
        assert_eq!(remote("PUT /files/box/a").status, 401);
    });
}
