//! S3 against a real board: bad input, rights and checksums. `tests/control_point/s3` has the tests
//! with real clients.

mod client;
mod multipart;

use std::net::Shutdown;

use serde_json::json;

use super::connection::{BLOCK, Connection, content, with_board};
use client::{PAYLOAD, S3Client, element, outcome};

/// The CRC-32 of `hello`.
const HELLO_CRC32: &str = "x-amz-checksum-crc32: NhCmhg==";

#[test]
fn wrong_credentials_and_dates_are_refused() {
    with_board(|board| {
        let s3 = S3Client::new(board);
        let changed = |access_key: &str, secret: &str, skew_s| S3Client {
            board,
            access_key: access_key.into(),
            secret: secret.into(),
            skew_s,
        };
        let skewed = |skew_s| changed(&s3.access_key, &s3.secret, skew_s);
        for (client, expected) in [
            (changed(&s3.access_key, "a", 0), "403 SignatureDoesNotMatch"),
            (changed("RK0", &s3.secret, 0), "403 InvalidAccessKeyId"),
            (changed("roundel", "roundel", 0), "403 AccessDenied"),
            (skewed(-1_000), "403 RequestTimeTooSkewed"),
            (skewed(1_000), "403 RequestTimeTooSkewed"),
        ] {
            let refused = client.expect(expected, "PUT /box/a", &[], b"hello");
            assert_eq!(
                element(&refused, "ServerTime").is_empty(),
                client.skew_s == 0
            );
            let id = element(&refused, "RequestId").to_lowercase();
            assert_eq!(refused.field("x-amz-request-id"), id);
        }
        skewed(800).expect("404 NoSuchKey", "GET /box/a", &[], b"");

        let follow = |line: &str, fields: &[&str]| {
            outcome(&Connection::remote(board, 8).request(line, fields, b""))
        };
        let link = skewed(-3_600).presign("PUT /box/a", 7_200);
        let copy = ["x-amz-copy-source: box/secret"];
        assert_eq!(follow(&link, &copy), "403 AccessDenied");
        for forged in [link.replace("/box/a", "/box/b"), link.replace("PUT", "GET")] {
            assert_eq!(follow(&forged, &[]), "403 SignatureDoesNotMatch");
        }
        let expired = skewed(-3_600).presign("PUT /box/a", 3_000);
        assert_eq!(follow(&expired, &[]), "403 AccessDenied");
        s3.expect("404 NoSuchKey", "GET /box/a", &[], b"");
        assert_eq!(follow(&link, &[]), "200");
    });
}

#[test]
fn limited_key_cannot_copy_from_or_list_another_bucket() {
    with_board(|board| {
        let s3 = S3Client::new(board);
        s3.expect("200", "PUT /box/secret", &[], b"hello");
        let own = S3Client::with_key(board, json!({"scope": "write", "bucket": "own"}));
        own.expect("200", "PUT /own", &[], b"");
        let begun = own.expect("200", "POST /own/a?uploads", &[], b"");
        let id = element(&begun, "UploadId");
        for line in [
            "PUT /own/a",
            &format!("PUT /own/a?partNumber=1&uploadId={id}"),
        ] {
            for source in ["box/secret", "box/missing", "missing/a"] {
                let field = format!("x-amz-copy-source: {source}");
                own.expect("403 AccessDenied", line, &[&field], b"");
            }
        }
        let buckets = own.expect("200", "GET /", &[], b"").text();
        assert!(buckets.contains(">own<") && !buckets.contains(">box<"));

        let public = json!({"bucket": "box", "public": true});
        board.call("set_bucket", public).unwrap();
        own.expect("200", "PUT /own/a", &["x-amz-copy-source: box/secret"], b"");
        own.expect("403 AccessDenied", "GET /box?uploads", &[], b"");
        let hosted = own.expect("200", "GET /a", &["Host: own.localhost"], b"");
        assert_eq!(hosted.text(), "hello");
        s3.expect("403 AccessDenied", "PUT /cas/a", &[], b"");

        let waiting = ["content-length: 5", "expect: 100-continue"];
        let (mut upload, _) = own.begin("PUT /own/late", &waiting);
        assert_eq!(upload.read_head().status, 100);
        board
            .call("remove_s3_key", json!([own.access_key]))
            .unwrap();
        upload.send(b"hello");
        assert_eq!(outcome(&upload.read()), "403 InvalidAccessKeyId");
        s3.expect("404 NoSuchKey", "GET /own/late", &[], b"");
    });
}

#[test]
fn host_names_a_bucket_only_below_an_own_domain() {
    with_board(|board| {
        let s3 = S3Client::new(board);
        s3.expect("200", "PUT /box/a", &[], b"hello");
        s3.expect("200", "GET /a", &["Host: box.localhost:1"], b"");
        // `board` is this board's name, and could be a top-level domain.
        for host in ["box.board", "box.127.0.0.1", "box.example.com"] {
            s3.expect("200", "GET /box/a", &[&format!("Host: {host}")], b"");
        }
    });
}

#[test]
fn bad_bodies_change_nothing() {
    with_board(|board| {
        let s3 = S3Client::new(board);
        s3.expect("200", "PUT /box/a", &[HELLO_CRC32], b"hello");
        let hash = format!("{PAYLOAD}: {}", "0".repeat(64));
        let metadata = format!("x-amz-meta-a: {}", "a".repeat(8_200));
        let delete = b"<Delete><Object><Key>a</Key></Object></Delete>";
        for (field, expected) in [
            (&*hash, "400 XAmzContentSHA256Mismatch"),
            ("content-md5: XUFAKrxLKna5cZ2REBfFkg==", "400 BadDigest"),
            (HELLO_CRC32, "400 BadDigest"),
        ] {
            s3.expect(expected, "PUT /box/a", &[field], &content(BLOCK + 1));
            s3.expect(expected, "POST /box?delete", &[field], delete);
        }
        s3.expect("400 MetadataTooLarge", "PUT /box/a", &[&metadata], b"");
        let with_doctype = [b"<!DOCTYPE Delete>", &delete[..]].concat();
        s3.expect("400 MalformedXML", "POST /box?delete", &[], &with_doctype);
        s3.expect("416 InvalidRange", "GET /box/a", &["range: bytes=5-"], b"");

        for (line, length, expected) in [
            (
                "PUT /box/a",
                "content-length: 5368709121",
                "400 EntityTooLarge",
            ),
            (
                "PUT /box/a",
                "transfer-encoding: chunked",
                "411 MissingContentLength",
            ),
            ("PUT /none/a", "content-length: 5", "404 NoSuchBucket"),
            (
                "PUT /box/a?tagging",
                "content-length: 5",
                "501 NotImplemented",
            ),
            (
                "POST /box?delete",
                "content-length: 2097153",
                "400 MalformedXML",
            ),
        ] {
            let (mut connection, _) = s3.begin(line, &[length, "expect: 100-continue"]);
            assert_eq!(outcome(&connection.read()), expected, "{line} {length}");
        }
        let (mut cut, _) = s3.begin("PUT /box/a", &["content-length: 9"]);
        cut.send(b"cut");
        cut.0.get_ref().shutdown(Shutdown::Write).unwrap();
        assert_eq!(outcome(&cut.read()), "400 IncompleteBody");
        assert_eq!(s3.expect("200", "GET /box/a", &[], b"").text(), "hello");
    });
}

/// Uploads `content` in signed chunks with a signed trailer. `change` may alter the encoded body.
fn put_chunked(
    s3: &S3Client<'_>,
    (content, declared): (&[u8], usize),
    crc32: &str,
    change: impl FnOnce(&mut Vec<u8>),
) -> String {
    let fields = [
        &*format!("{PAYLOAD}: STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"),
        &format!("x-amz-decoded-content-length: {declared}"),
        "x-amz-trailer: x-amz-checksum-crc32",
        "content-encoding: aws-chunked",
        "transfer-encoding: chunked",
    ];
    let (mut connection, mut chain) = s3.begin("PUT /box/a", &fields);
    let mut body = Vec::new();
    for chunk in content.chunks(70_000) {
        chain.update(chunk);
        let header = format!(
            "{:x};chunk-signature={}\r\n",
            chunk.len(),
            chain.sign_chunk()
        );
        body.extend([header.as_bytes(), chunk, b"\r\n"].concat());
    }
    body.extend(format!("0;chunk-signature={}\r\n", chain.sign_chunk()).bytes());
    let trailer = format!("x-amz-checksum-crc32:{crc32}");
    let signature = chain.sign_trailer(&format!("{trailer}\n"));
    body.extend(format!("{trailer}\r\nx-amz-trailer-signature:{signature}\r\n\r\n").bytes());
    change(&mut body);
    let size = format!("{:x}\r\n", body.len());
    connection.send(&[size.as_bytes(), &body, b"\r\n0\r\n\r\n"].concat());
    outcome(&connection.read())
}

#[test]
fn chunked_upload_is_visible_only_if_every_signature_holds() {
    with_board(|board| {
        let (s3, bytes) = (S3Client::new(board), content(150_000));
        let (whole, crc32) = ((&bytes[..], bytes.len()), "7+uOtQ==");
        let flip = |from_end: usize| {
            let change = |body: &mut Vec<u8>| *body.iter_mut().nth_back(from_end).unwrap() ^= 1;
            put_chunked(&s3, whole, crc32, change)
        };
        // The first chunk, the last one with data, and the signatures of the end and the trailer.
        for from_end in [149_000, 1_000, 140, 10] {
            assert_eq!(flip(from_end), "403 SignatureDoesNotMatch", "{from_end}");
        }
        assert_eq!(put_chunked(&s3, whole, "AAAAAA==", |_| {}), "400 BadDigest");
        let cut = put_chunked(&s3, whole, crc32, |body| body.truncate(100_000));
        assert_eq!(cut, "400 IncompleteBody");
        for declared in [bytes.len() - 1, bytes.len() + 1] {
            let refused = put_chunked(&s3, (&bytes, declared), crc32, |_| {});
            assert_eq!(refused, "400 IncompleteBody");
        }
        s3.expect("404 NoSuchKey", "GET /box/a", &[], b"");

        assert_eq!(put_chunked(&s3, whole, crc32, |_| {}), "200");
        let got = s3.expect("200", "GET /box/a", &["x-amz-checksum-mode: ENABLED"], b"");
        assert!(got.body == bytes);
        assert_eq!(got.field("x-amz-checksum-crc32"), crc32.to_lowercase());
        assert_eq!(got.field("content-encoding"), "");
    });
}

#[test]
fn overrides_keep_the_sandbox_and_requests_are_counted() {
    with_board(|board| {
        let s3 = S3Client::new(board);
        let untyped = ["content-type: application/octet-stream"];
        s3.expect("200", "PUT /box/a.mp4", &untyped, b"hello");
        let got = s3.expect("200", "HEAD /box/a.mp4", &[], b"");
        assert_eq!(got.field("content-type"), "application/octet-stream");
        let page = "GET /box/a.mp4?response-content-type=text/html";
        let page = s3.expect("200", page, &[], b"");
        assert_eq!(page.field("content-type"), "text/html");
        assert_eq!(page.field("content-security-policy"), "sandbox");
        let metrics = board.client().get("/metrics").unwrap().body;
        assert!(metrics.contains("{method=\"s3_get_object\",outcome=\"ok\"} 2\n"));
    });
}
