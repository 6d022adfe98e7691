//! Bad requests for files: each gets its status and a reason, and leaves nothing visible.

use std::io::Read;
use std::net::{Shutdown, UdpSocket};

use roundel::base::limit;

use super::HELLO_CHUNK;
use super::connection::{BLOCK, Connection, content, expect, with_board, with_disk};
use crate::process::DEADLINE;

const EXPECT: &str = "Expect: 100-continue";
const CHUNKED: &str = "Transfer-Encoding: chunked";

#[test]
fn bad_requests_are_refused_with_a_reason() {
    with_board(|board| {
        let (put, chunk) = ("PUT /files/box/a", &*format!("PUT {HELLO_CHUNK}"));
        let long_name = format!("PUT /files/box/{}", "a".repeat(1_025));
        let other_hash = format!("PUT /cas/chunks/{}", "0".repeat(64));
        let metadata = format!("X-Amz-Meta-A: {}", "a".repeat(8_200));
        for (status, line, field, reason) in [
            (400, "PUT /files/Box/a", "A: b", "bucket's name"),
            (400, "PUT /files/box/", "A: b", "names no file"),
            (400, "PUT /files/box/a%00", "A: b", "NUL"),
            (400, "PUT /files/box/a%FF", "A: b", "UTF-8"),
            (400, "PUT /files/box/a?b", "A: b", "%3F"),
            (400, "PUT /files/box/a?key=b", "A: b", "twice"),
            (400, &long_name, "A: b", "1024 bytes"),
            (
                400,
                put,
                "Content-MD5: AAAAAAAAAAAAAAAAAAAAAA==",
                "not match",
            ),
            (400, put, "Content-MD5: AAAA", "invalid"),
            (400, put, "Content-Range: bytes 0-4/9", "whole"),
            (400, put, &metadata, "metadata"),
            (401, put, "Authorization: RND1 a", "token"),
            (401, put, "Authorization: Bearer a", "token"),
            (403, put, "Origin: http://example.com", "other sites"),
            (405, "POST /files/box/a", "A: b", "PUT"),
            (421, put, "Host: box.localhost", "hosts"),
            (400, "PUT /cas/chunks/abc", "A: b", "64 hex"),
            (400, &other_hash, "A: b", "SHA-256 is 2cf24"),
            (400, chunk, "X-Chunk-Size: 6", "X-Chunk-Size"),
            (400, chunk, "X-Chunk-Hash: 00", "X-Chunk-Hash"),
            (400, chunk, "X-Chunk-Index: a", "X-Chunk-Index"),
        ] {
            let text = expect(board, status, line, &[field], b"hello").text();
            assert!(text.contains(reason), "{line:.40} {field:.40}: {text}");
        }
        for (status, field) in [(411, CHUNKED), (413, "Content-Length: 67108865")] {
            let mut connection = Connection::local(board);
            connection.send_head(chunk, &[field, EXPECT]);
            assert_eq!(connection.read().status, status);
        }
        for line in ["GET /files/box/a", &format!("GET {HELLO_CHUNK}")] {
            let missing = expect(board, 404, line, &[], b"").text();
            assert!(missing.contains("bucket does not exist"), "{missing}");
        }
    });
}

#[test]
fn cut_or_malformed_body_keeps_the_previous_file() {
    with_board(|board| {
        expect(board, 201, "PUT /files/box/a", &[], b"previous");
        for (field, body) in [
            ("Content-Length: 6", b"hello".to_vec()),
            ("Content-Length: 9000000", content(2 * BLOCK + 1)),
            (CHUNKED, b"5\r\nhello\r\n".to_vec()),
            (CHUNKED, b"5\r\nhello\r\nzz\r\n".to_vec()),
        ] {
            let mut connection = Connection::local(board);
            connection.send_head("PUT /files/box/a", &[field]);
            connection.send(&body);
            connection.0.get_ref().shutdown(Shutdown::Write).unwrap();
            assert_eq!(connection.read().status, 400, "{field}");
            let got = expect(board, 200, "GET /files/box/a", &[], b"");
            assert_eq!(got.text(), "previous");
        }
    });
}

#[test]
fn continue_is_sent_only_for_a_body_that_is_wanted() {
    with_board(|board| {
        let mut connection = Connection::local(board);
        connection.send_head("PUT /files/box/a", &[CHUNKED, EXPECT]);
        assert_eq!(connection.read().status, 100);
        connection.send(b"2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n");
        assert_eq!(connection.read().field("etag"), super::HELLO_ETAG);

        let fields = ["Content-Length: 5", "If-None-Match: *", EXPECT];
        connection.send_head("PUT /files/box/a", &fields);
        let refused = connection.read();
        assert_eq!(
            (refused.status, refused.field("connection")),
            (412, "close")
        );

        // Without `100 Continue`, botocore misreads the next response on the connection.
        let empty = expect(board, 201, "PUT /files/box/b", &[EXPECT], b"");
        assert_eq!(empty.field("connection"), "close");
    });
}

#[test]
fn client_that_sends_a_whole_file_before_it_reads_gets_the_refusal() {
    with_board(|board| {
        let mut connection = Connection::remote(board, 9);
        for _ in 0..2 {
            let refused = connection.request("PUT /files/box/a", &[], &content(2 * BLOCK));
            assert_eq!((refused.status, refused.field("connection")), (401, ""));
        }
        let video = vec![7; 50_000_000];
        for line in ["PUT /files/box/a", "PUT /dav/box/a"] {
            let refused = Connection::remote(board, 9).request(line, &[], &video);
            assert_eq!(
                (refused.status, refused.field("connection")),
                (401, "close")
            );
        }
    });
}

#[test]
fn head_limit_holds_after_an_upload() {
    with_board(|board| {
        let mut connection = Connection::local(board);
        let put = connection.request("PUT /files/box/a", &[], &content(2 * BLOCK));
        assert_eq!(put.status, 201);
        let field = format!("A: {}", "a".repeat(limit::HEAD_BYTES_MAX));
        connection.send_head("GET /files/box/a", &[&field]);
        assert_eq!(connection.read_head().status, 431);
    });
}

#[test]
fn datagram_cannot_carry_a_file() {
    with_board(|board| {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        let request = b"GET /files/box/a HTTP/1.1\r\nHost: localhost\r\n\r\n";
        socket.send_to(request, board.address).unwrap();
        let mut response = vec![0; 2_000];
        socket.recv(&mut response).unwrap();
        let text = String::from_utf8_lossy(&response);
        assert!(text.contains(" 400 ") && text.contains("TCP"), "{text}");
    });
}

#[test]
fn file_without_room_is_refused_before_its_body() {
    with_disk(600, |board, _| {
        let mut connection = Connection::local(board);
        connection.send_head("PUT /files/box/a", &["Content-Length: 500000000", EXPECT]);
        let refused = connection.read();
        assert_eq!(refused.status, 507, "{}", refused.text());
        assert!(refused.text().contains("no room for this file: board"));
        assert_eq!(connection.0.read(&mut [0]).unwrap(), 0);
        expect(board, 201, "PUT /files/box/a", &[], &content(BLOCK));
    });
}
