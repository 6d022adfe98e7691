//! Multipart uploads: bad lists of parts, the checksum of the whole, and reads of single parts.

use roundel::base::object::PART_BYTES_MIN;

use super::client::{S3Client, element};
use crate::file::connection::{content, with_board};

/// Returns the document that completes an upload with these numbers and entity tags.
fn document(parts: &[(u16, &str)]) -> Vec<u8> {
    let part = |(number, etag): &(u16, &str)| {
        format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>")
    };
    let parts: String = parts.iter().map(part).collect();
    format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>").into_bytes()
}

#[test]
fn upload_stays_open_until_its_parts_and_checksum_are_right() {
    with_board(|board| {
        let s3 = S3Client::new(board);
        let fields = [
            "x-amz-checksum-algorithm: CRC32",
            "x-amz-checksum-type: FULL_OBJECT",
        ];
        let begun = s3.expect("200", "POST /box/a?uploads", &fields, b"");
        let target = format!("/box/a?uploadId={}", element(&begun, "UploadId"));
        let upload = |number: u16, bytes: &[u8]| {
            let line = format!("PUT {target}&partNumber={number}");
            s3.expect("200", &line, &[], bytes).field("etag").to_owned()
        };
        let first = content(PART_BYTES_MIN as usize);
        let (large, small, empty) = (upload(1, &first), upload(2, b"hello"), upload(3, b""));
        let complete = |expected: &str, fields: &[&str], parts: &[(u16, &str)]| {
            s3.expect(
                expected,
                &format!("POST {target}"),
                fields,
                &document(parts),
            )
        };
        complete("400 InvalidPart", &[], &[(1, &small)]);
        complete("400 InvalidPart", &[], &[(4, &small)]);
        complete("400 InvalidPartOrder", &[], &[(2, &small), (1, &large)]);
        complete("400 EntityTooSmall", &[], &[(2, &small), (3, &empty)]);
        complete("400 MalformedXML", &[], &[]);
        let valid = [(1, &*large), (2, &*small)];
        complete("400 BadDigest", &["x-amz-checksum-crc32: AAAAAA=="], &valid);
        complete("400 InvalidRequest", &["x-amz-mp-object-size: 5"], &valid);
        s3.expect("404 NoSuchKey", "GET /box/a", &[], b"");

        let done = complete("200", &["x-amz-checksum-crc32: oTTUKQ=="], &valid);
        assert_eq!(element(&done, "ChecksumCRC32"), "oTTUKQ==");
        assert_eq!(complete("200", &[], &valid).text(), done.text());
        complete("404 NoSuchUpload", &[], &valid[..1]);

        let mode = ["x-amz-checksum-mode: ENABLED"];
        let part = s3.expect("206", "GET /box/a?partNumber=2", &mode, b"");
        assert_eq!(part.text(), "hello");
        assert_eq!(part.field("x-amz-mp-parts-count"), "2");
        assert_eq!(part.field("x-amz-checksum-crc32"), "");
        s3.expect("416 InvalidPartNumber", "GET /box/a?partNumber=3", &[], b"");
    });
}

#[test]
fn copies_take_a_range_or_a_new_checksum() {
    with_board(|board| {
        let s3 = S3Client::new(board);
        s3.expect("200", "PUT /box/a", &["x-amz-meta-a: 1"], b"hello");
        let source = "x-amz-copy-source: /box/a";
        let summed = [source, "x-amz-checksum-algorithm: CRC32"];
        let copied = s3.expect("200", "PUT /box/b", &summed, b"");
        assert_eq!(element(&copied, "ChecksumCRC32"), "NhCmhg==");
        let head = s3.expect("200", "HEAD /box/b", &[], b"");
        assert_eq!(head.field("x-amz-meta-a"), "1");

        let begun = s3.expect("200", "POST /box/c?uploads", &[], b"");
        let target = format!("/box/c?uploadId={}", element(&begun, "UploadId"));
        let copy = |expected: &str, range: &str| {
            let range = format!("x-amz-copy-source-range: bytes={range}");
            let line = format!("PUT {target}&partNumber=1");
            s3.expect(expected, &line, &[source, &range], b"")
        };
        copy("416 InvalidRange", "1-5");
        let etag = element(&copy("200", "1-3"), "ETag");
        s3.expect(
            "200",
            &format!("POST {target}"),
            &[],
            &document(&[(1, &etag)]),
        );
        assert_eq!(s3.expect("200", "GET /box/c", &[], b"").text(), "ell");
    });
}

#[test]
fn full_ring_names_the_bytes_of_unfinished_uploads() {
    crate::file::connection::with_disk(600, |board, _| {
        board
            .call("confirm_cluster", serde_json::json!({}))
            .unwrap();
        let s3 = S3Client::new(board);
        let id = element(
            &s3.expect("200", "POST /box/a?uploads", &[], b""),
            "UploadId",
        );
        let line = format!("PUT /box/a?partNumber=1&uploadId={id}");
        s3.expect("200", &line, &[], &vec![0; 2_000_000]);
        let fields = ["content-length: 500000000", "expect: 100-continue"];
        let mut plain = crate::file::connection::Connection::local(board);
        plain.send_head("PUT /files/box/b", &fields);
        for refused in [plain.read(), s3.begin("PUT /box/b", &fields).0.read()] {
            let text = refused.text();
            assert!(
                refused.status == 507 && text.contains("Unfinished uploads take 2 MB"),
                "{text}"
            );
        }
    });
}

#[test]
fn copy_from_a_bucket_that_is_left_out_is_marked_or_refused() {
    with_board(|board| {
        let s3 = S3Client::new(board);
        s3.expect("200", "PUT /photos", &[], b"");
        for line in ["PUT /box/a", "PUT /photos/first"] {
            s3.expect("200", line, &[], b"hello");
        }
        let invite = serde_json::json!({"name": "aunt", "reach": "127.0.0.1:38480"});
        board.call("invite_site", invite).unwrap();
        let share = serde_json::json!({"name": "aunt", "share": "*", "leave_out": ["box"]});
        board.call("set_site", share).unwrap();

        let replace = "x-amz-metadata-directive: REPLACE";
        for (from, to) in [("box/a", "b"), ("photos/b", "c")] {
            let source = format!("x-amz-copy-source: /{from}");
            s3.expect(
                "200",
                &format!("PUT /photos/{to}"),
                &[&source, replace],
                b"",
            );
            let head = s3.expect("200", &format!("HEAD /photos/{to}"), &[], b"");
            assert_eq!(head.field("x-amz-meta-left-out-with"), "box");
        }
        let begun = s3.expect("200", "POST /photos/d?uploads", &[], b"");
        let line = format!(
            "PUT /photos/d?uploadId={}&partNumber=1",
            element(&begun, "UploadId")
        );
        for from in ["box/a", "photos/b"] {
            s3.expect(
                "400 InvalidRequest",
                &line,
                &[&format!("x-amz-copy-source: /{from}")],
                b"",
            );
        }
        s3.expect("200", &line, &["x-amz-copy-source: /photos/first"], b"");
    });
}
