//! WebDAV: the requests that Finder and Explorer are documented to send, odd names, and bad input.

use roundel::wire::xml::Element;
use roundel_test_support::daemon::Daemon;
use serde_json::json;

use super::connection::{Connection, content, expect, with_board, with_disk};

const LOCK: &[u8] = b"<D:lockinfo xmlns:D='DAV:'><D:lockscope><D:exclusive/></D:lockscope>\
    <D:locktype><D:write/></D:locktype><D:owner><D:href>PC\\me</D:href></D:owner></D:lockinfo>";

fn update(properties: &str) -> Vec<u8> {
    let text = format!(
        "<?xml version='1.0'?><D:propertyupdate xmlns:D='DAV:' \
         xmlns:Z='urn:schemas-microsoft-com:'><D:set><D:prop>{properties}</D:prop></D:set>\
         </D:propertyupdate>"
    );
    text.into_bytes()
}

/// Returns the paths in a folder's listing, after its own.
fn list(board: &Daemon, path: &str) -> Vec<String> {
    let listing = expect(board, 207, &format!("PROPFIND {path}"), &["Depth: 1"], b"");
    let responses = Element::parse(&listing.body).unwrap().children;
    let hrefs = responses
        .iter()
        .skip(1)
        .map(|it| it.child_text("href").unwrap());
    hrefs.map(|it| it[path.len()..].to_owned()).collect()
}

#[test]
fn interrupted_curl_with_a_needless_password_keeps_the_old_file() {
    with_board(|board| {
        expect(board, 201, "MKCOL /dav/box", &[], b"");
        expect(board, 201, "PUT /dav/box/a", &[], b"old");
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(50_000_000).unwrap();
        let curl = std::process::Command::new("curl")
            .args("-s --noproxy * --anyauth -u me:secret --limit-rate 100k -m 1 -T".split(' '))
            .arg(file.path())
            .arg(format!("http://{}/dav/box/a", board.address))
            .status();
        assert_eq!(curl.unwrap().code(), Some(28), "it times out");
        assert_eq!(expect(board, 200, "GET /dav/box/a", &[], b"").body, b"old");
    });
}

#[test]
fn explorer_saves_a_file_and_its_date() {
    with_board(|board| {
        for path in ["/", "/dav"] {
            let options = expect(
                board,
                200,
                &format!("OPTIONS {path}"),
                &["Translate: f"],
                b"",
            );
            assert_eq!(
                (options.field("dav"), options.field("ms-author-via")),
                ("1, 2", "dav")
            );
        }
        expect(board, 404, "PROPFIND /dav/desktop.ini", &["Depth: 0"], b"");
        expect(board, 403, "MKCOL /dav/New%20folder", &[], b"");
        expect(board, 201, "MKCOL /dav/box", &[], b"");
        board
            .call("set_history", json!({"bucket": "box", "keep_s": 600}))
            .unwrap();
        expect(board, 404, "PROPFIND /dav/box/a.txt", &["Depth: 0"], b"");
        expect(board, 201, "PUT /dav/box/a.txt", &[], b"");
        let locked = expect(
            board,
            200,
            "LOCK /dav/box/a.txt",
            &["Timeout: Second-3600"],
            LOCK,
        );
        assert!(locked.text().contains("Second-600"), "{}", locked.text());
        let token = locked.field("lock-token");
        let holding = format!("If: ({token})");
        expect(board, 423, "PUT /dav/box/a.txt", &[], b"other");
        expect(board, 204, "PUT /dav/box/a.txt", &[&holding], b"hello");
        let dates = update(
            "<Z:Win32LastModifiedTime>Mon, 06 May 2019 07:08:09 GMT</Z:Win32LastModifiedTime>\
             <Z:Win32FileAttributes>00000020</Z:Win32FileAttributes>",
        );
        let patched = expect(board, 207, "PROPPATCH /dav/box/a.txt", &[&holding], &dates);
        assert!(patched.text().contains("200 OK"), "{}", patched.text());
        let bare = format!("Lock-Token: {}", token.trim_matches(['<', '>']));
        expect(board, 204, "UNLOCK /dav/box/a.txt", &[&bare], b"");

        // The date and the properties come back from the trash.
        expect(board, 204, "DELETE /dav/box/a.txt", &[], b"");
        board.call("undo_objects", json!(["box"])).unwrap();
        let found = expect(board, 207, "PROPFIND /dav/box/", &["Depth: 1"], b"");
        for text in [">Mon, 06 May 2019 07:08:09 GMT<", ">00000020<", "length>5<"] {
            assert!(found.text().contains(text), "{text}: {}", found.text());
        }
        let file = expect(board, 200, "GET /files/box/a.txt", &[], b"");
        assert_eq!(file.field("x-amz-meta-mtime"), "1557126489");
    });
}

#[test]
fn undo_brings_back_a_deleted_folder_and_not_the_old_name_of_a_renamed_one() {
    with_board(|board| {
        expect(board, 201, "MKCOL /dav/box", &[], b"");
        let keep = json!({"bucket": "box", "keep_s": 600});
        board.call("set_history", keep).unwrap();
        expect(board, 201, "MKCOL /dav/box/Deleted", &[], b"");
        expect(board, 204, "DELETE /dav/box/Deleted", &[], b"");
        std::thread::sleep(std::time::Duration::from_millis(2));
        expect(board, 201, "MKCOL /dav/box/New", &[], b"");
        expect(board, 201, "PUT /dav/box/New/a", &[], b"a");
        let destination = ["Destination: /dav/box/Trip"];
        expect(board, 201, "MOVE /dav/box/New", &destination, b"");
        board.call("undo_objects", json!(["box"])).unwrap();
        assert_eq!(list(board, "/dav/box/"), ["Deleted/", "Trip/"]);
    });
}

#[test]
fn full_drive_refuses_uploads_keeps_its_files_and_lets_them_be_deleted() {
    with_disk(600, |board, data| {
        expect(board, 201, "MKCOL /dav/box", &[], b"");
        let old = content(700_000);
        expect(board, 201, "PUT /dav/box/a", &[], &old);
        let junk = data.with_file_name("junk").display().to_string();
        roundel_test_support::namespace::run("fallocate", &["-l", "500M", &junk]);
        let mut connection = Connection::local(board);
        let fields = ["content-length: 700000", "expect: 100-continue"];
        crate::backup::roundel(board, &["status"]);
        connection.send_head("PUT /dav/box/a", &fields);
        assert_eq!(connection.read().status, 507);
        // The last room is for removals and the undo, so nothing may add a name.
        let destination = ["Destination: /dav/box/b"];
        expect(board, 507, "MOVE /dav/box/a", &destination, b"");
        assert_eq!(list(board, "/dav/box/"), ["a"]);
        assert!(expect(board, 200, "GET /dav/box/a", &[], b"").body == old);
        expect(board, 204, "DELETE /dav/box/a", &[], b"");
        assert_eq!(list(board, "/dav/box/"), [""; 0]);
    });
}

#[test]
fn finder_uploads_in_chunks_and_a_short_body_leaves_the_old_file() {
    with_board(|board| {
        expect(board, 201, "MKCOL /dav/box/", &[], b"");
        let quota =
            b"<propfind xmlns='DAV:'><prop><quota-available-bytes/><quota/></prop></propfind>";
        let space = expect(board, 207, "PROPFIND /dav/", &["Depth: 0"], quota);
        assert!(
            space.text().contains("</D:quota-available-bytes>") && space.text().contains("404")
        );
        for probe in ["._.", ".metadata_never_index", "box/._a", "box/.DS_Store"] {
            expect(
                board,
                404,
                &format!("PROPFIND /dav/{probe}"),
                &["Depth: 0"],
                b"",
            );
        }
        let locked = expect(board, 201, "LOCK /dav/box/a", &["Depth: 0"], LOCK);
        let (holding, bytes) = (
            format!("If: ({})", locked.field("lock-token")),
            content(100_000),
        );
        for (sent, status) in [(bytes.len(), 204), (70_000, 400)] {
            let mut connection = Connection::local(board);
            let fields = [
                &holding,
                "Transfer-Encoding: chunked",
                "X-Expected-Entity-Length: 100000",
            ];
            connection.send_head("PUT /dav/box/a", &fields);
            let size = format!("{sent:x}\r\n");
            connection.send(&[size.as_bytes(), &bytes[..sent], b"\r\n0\r\n\r\n"].concat());
            assert_eq!(connection.read().status, status);
        }
        expect(board, 200, "LOCK /dav/box/a", &[&holding], b"");
        expect(
            board,
            201,
            "MOVE /dav/box/a",
            &[&holding, "Destination: /dav/box/b"],
            b"",
        );
        assert!(expect(board, 200, "GET /dav/box/b", &[], b"").body == bytes);
        // The lock has ended with its name.
        expect(board, 201, "PUT /dav/box/a", &[], b"");
    });
}

#[test]
fn odd_names_stay_text_and_never_break_a_listing() {
    with_board(|board| {
        for key in [
            "a//b",
            "a/../c",
            "a/.",
            "a/%01%0D%3C%26%3E",
            "a/d",
            "a/d.txt",
            "a/d/e",
            "a/%EF%BF%BF",
        ] {
            expect(
                board,
                201,
                &format!("PUT /files/box?key={key}"),
                &["x-amz-meta-dav: ?"],
                b"x",
            );
        }
        let names = ["%01%0D%3C%26%3E", "d.txt", "%EF%BF%BF", "d/"];
        assert_eq!(list(board, "/dav/box/a/"), names);
        let to = "Destination: http://localhost/dav/box/%F0%9F%98%80%20%25%23";
        expect(board, 201, "MOVE /dav/box/a", &["Host: localhost", to], b"");
        assert_eq!(list(board, "/dav/box/"), ["%F0%9F%98%80%20%25%23/"]);
        assert_eq!(list(board, "/dav/box/%F0%9F%98%80%20%25%23/"), names);

        // A folder stays when its last file goes.
        expect(board, 201, "PUT /files/box/f/g", &[], b"");
        expect(board, 204, "DELETE /dav/box/f/g", &[], b"");
        assert_eq!(list(board, "/dav/box/f/"), [""; 0]);
    });
}

#[test]
fn bad_requests_name_their_cause_and_change_nothing() {
    with_board(|board| {
        expect(board, 201, "PUT /files/box/a/b", &[], b"old");
        let (doctype, long) = (b"<!DOCTYPE a []><propfind xmlns='DAV:'/>", [b' '; 65_537]);
        for (status, line, field, body) in [
            (
                400,
                "PUT /dav/box/a/b",
                "Content-Range: bytes 0-0/9",
                &b"x"[..],
            ),
            (
                400,
                "PUT /dav/box/a/b",
                "Content-MD5: AAAAAAAAAAAAAAAAAAAAAA==",
                b"x",
            ),
            (400, "PUT /dav/box/a/b", "If: (", b"x"),
            (412, "PUT /dav/box/a/b", "If: ([\"other\"])", b"x"),
            (412, "PUT /dav/box/a/b", "If-None-Match: *", b"x"),
            (400, "PROPFIND /dav/box/", "Depth: 1", doctype),
            (400, "PROPFIND /dav/box/", "Depth: 1", &long),
            (400, "DELETE /dav/box/a/%2E%2E/a", "Depth: infinity", b""),
            (403, "PROPFIND /dav/box/", "Depth: infinity", b""),
            (403, "MOVE /dav/box/a", "Destination: /dav/box/a/c", b""),
            (403, "MOVE /dav/box/a/b", "Destination: /dav/box/a", b""),
            (403, "MOVE /dav/box", "Destination: /dav/other", b""),
            (403, "COPY /dav/box/a", "Destination: /dav/cas/a", b""),
            (
                502,
                "MOVE /dav/box/a",
                "Destination: http://other.example/dav/box/c",
                b"",
            ),
            (409, "MOVE /dav/box/a", "Destination: /dav/box/c/d", b""),
            (409, "PUT /dav/missing/a", "Depth: 0", b"x"),
            (409, "DELETE /dav/box", "Depth: infinity", b""),
            (405, "PUT /dav/box/a", "Depth: 0", b"x"),
            (405, "POST /dav/box/a", "Depth: 0", b""),
        ] {
            let text = expect(board, status, line, &[field], body)
                .text()
                .to_owned();
            assert!(text.contains("; "), "{line} names no next step: {text}");
        }
        let large = update(&format!("<Z:a>{}</Z:a>", "x".repeat(4_096)));
        for (body, status) in [
            (large, " 507 "),
            (update("<Z:a/><D:getetag>1</D:getetag>"), " 424 "),
        ] {
            let refused = expect(board, 207, "PROPPATCH /dav/box/a/b", &[], &body);
            assert!(refused.text().contains(status), "{}", refused.text());
        }
        let file = expect(board, 200, "GET /files/box/a/b", &[], b"");
        assert_eq!((&*file.text(), file.field("x-amz-meta-dav")), ("old", ""));
        assert_eq!(list(board, "/dav/box/"), ["a/"]);
    });
}
