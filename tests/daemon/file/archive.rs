//! Folders as ZIP archives, read by Python's `zipfile`.

use roundel_test_support::{namespace, process};

use super::connection::{BLOCK, content, expect, with_board};

const LIST: &str = "import io, sys, zipfile
z = zipfile.ZipFile(io.BytesIO(sys.stdin.buffer.read()))
print(*(f\"{it.filename}:{len(z.read(it))}:{it.date_time}\" for it in z.infolist()), end=\"\")";

#[test]
fn archive_has_the_files_and_dates_and_no_name_leaves_its_folder() {
    with_board(|board| {
        let files = [
            ("", 0),
            ("%C3%A4", 2 * BLOCK + 1),
            ("../x", 1),
            ("/y", 2),
            ("a%5Cb", 3),
            ("e/", 0),
        ];
        for (name, size) in files.into_iter().chain([("%C3%A4x", 4)]) {
            let line = format!("PUT /files/box?key=in/{name}");
            expect(
                board,
                201,
                &line,
                &["x-amz-meta-mtime: 1557126488"],
                &content(size),
            );
        }
        expect(board, 201, "PUT /files/box/inner", &[], b"");
        let list = |query: &str| {
            let url = format!("http://{}/files/box?zip={query}", board.address);
            let line = format!("curl -sgf --noproxy '*' '{url}' | python3 -c '{LIST}'");
            let output = process::command("sh").args(["-c", &line]).output().unwrap();
            namespace::text(&output)
                .replace(":(2019, 5, 6, 7, 8, 8)", "")
                .trim()
                .to_owned()
        };
        assert_eq!(list("in"), r"%2E%2E/x:1 %/y:2 e/:0 a\b:3 ä:1048577 äx:4");
        assert_eq!(
            list("in/&only=[%22%C3%A4%22,%22../%22,%22../x%22]"),
            "%2E%2E/x:1 ä:1048577"
        );
        expect(board, 404, "GET /files/box?zip=missing", &[], b"");
        expect(board, 400, "GET /files/box?zip&system=dos", &[], b"");
        expect(board, 400, "GET /files/box?zip&only=a", &[], b"");
    });
}
