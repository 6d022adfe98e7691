//! The Files view: uploads, unusual names, sharing, S3 keys, and what a stored page may do.

use std::fs;
use std::path::{Path, PathBuf};

use roundel_test_support::client::Response;
use roundel_test_support::namespace::exclusive;
use serde_json::{Value, json};

use crate::canned::{CannedBoard, CannedState};
use crate::client::{create, shell};
use crate::process::{Board, Ring};
use crate::remote::RemoteBoard;
use roundel_test_support::browser::{Browser, ENTER};

const MARKUP: &str = "<img src=x onerror=window.hit=1>";

/// Writes a file below `folder`, with its parent folders, and returns its path.
pub fn write(folder: &Path, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
    let path = folder.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    path
}

/// Drags local files and folders onto the page.
pub fn drop_paths(browser: &Browser, paths: &[&Path]) {
    let data = json!({"items": [], "files": paths, "dragOperationsMask": 1});
    for kind in ["dragEnter", "dragOver", "drop"] {
        let event = json!({"type": kind, "x": 200, "y": 300, "data": data});
        browser.devtools("Input.dispatchDragEvent", event);
    }
}

/// Chooses a file as the button *Upload files* does.
pub fn choose(browser: &Browser, path: &Path) {
    browser.append("#file-upload-input", path.to_str().unwrap());
}

/// Activates the control with this accessible name by keyboard, after opening its menu.
pub fn press(browser: &Browser, label: &str) {
    let control = format!(
        "document.querySelector({:?})",
        format!("[aria-label='{label}']")
    );
    browser.wait(
        label,
        &format!("!document.querySelector('dialog[open]') && {control}"),
    );
    let toggle = format!("{control}.closest('.menu > div')?.previousElementSibling");
    browser.run(&format!("{toggle}?.click(); {control}.focus()"));
    browser.press(&[ENTER]);
}

/// Waits for a question that contains `text`, and clicks one of its buttons.
pub fn answer(browser: &Browser, text: &str, button: &str) {
    browser.wait_for_text("#sure[open]", text);
    browser.click(button);
}

pub fn wait_for_rows(browser: &Browser, names: &[&str]) {
    let shown = "[...document.querySelectorAll('#file-rows th')].map((it) => it.textContent)";
    let expected = json!(names).to_string();
    browser.wait(
        &expected,
        &format!("JSON.stringify({shown}) === {expected:?}"),
    );
}

/// Returns what the link *Download* of a file leads to.
pub fn download(browser: &Browser, name: &str) -> Value {
    let link = format!("[aria-label='Download {name}']");
    browser.run_async(&format!(
        "fetch(document.querySelector({link:?}).href).then((it) => it.text()).then(arguments[0])"
    ))
}

fn create_bucket(browser: &Browser, name: &str) {
    browser.wait(
        "the button",
        "document.getElementById('file-new-bucket').checkVisibility()",
    );
    browser.click("#file-new-bucket");
    browser.fill("#field-bucket", name);
    browser.save_form();
    browser.wait_for_text("#file-empty", "Drop files");
}

/// Chooses that the bucket `photos` keeps no trash, so that the page asks before it loses a file.
pub fn keep_no_trash(board: &Board) {
    let settings = json!({"bucket": "photos", "keep_s": 0});
    board.call("set_history", settings).unwrap();
}

fn put(board: &Board, key: &str) {
    let params = json!({"bucket": "photos", "key": key, "value_base64": "aGk="});
    board.call("put_object", params).unwrap();
}

fn upload_and_replace(browser: &Browser, local: &Path) {
    let large = "0123456789".repeat(150_000);
    write(local, "trip/day 1/a+b (1)", &large);
    write(local, "trip/Ünï", "");
    let markup = write(local, MARKUP, "first");
    drop_paths(browser, &[&local.join("trip"), &markup]);
    browser.wait_for_text("#file-done", "Uploaded 3 files (1.5 MB)");
    wait_for_rows(browser, &["trip/", MARKUP]);

    fs::write(&markup, "second").unwrap();
    choose(browser, &markup);
    answer(browser, MARKUP, "#sure-cancel");
    browser.wait_for_text("#file-done", "cancelled");
    drop_paths(browser, &[&markup, &write(local, "50% #1?", "new")]);
    answer(browser, "1 file with the same name", "#sure-other");
    wait_for_rows(browser, &["trip/", MARKUP, "50% #1?"]);
    assert_eq!(download(browser, MARKUP), "first");
    choose(browser, &markup);
    answer(browser, "1 file with the same name", "#sure-third");
    browser.wait_for_text("#file-done", "Uploaded 1 file (6 B)");
    assert_eq!(download(browser, MARKUP), "second");

    press(browser, "Rename trip/");
    for (path, refusal) in [("..", "cannot be"), ("50% #1?", "is a file")] {
        browser.fill("#field-name", path);
        browser.click("#form-go");
        browser.wait_for_text("#form-fault", refusal);
    }
    browser.fill("#field-name", " tour ");
    browser.save_form();
    browser.wait_for_text("#file-done", "2 files moved");
    press(browser, "Open tour/");
    wait_for_rows(browser, &["day 1/", "Ünï"]);
    press(browser, "Open day 1/");
    wait_for_rows(browser, &["a+b (1)"]);
    browser.command("POST", "/refresh", &json!({}));
    wait_for_rows(browser, &["a+b (1)"]);
    assert!(download(browser, "a+b (1)") == large.as_str());
    browser.click("#file-crumbs li:nth-child(2) a");
}

fn interrupt_and_cancel_upload(browser: &Browser, board: &Board, local: &Path) {
    let throttle = |bytes_per_s: i32| {
        let conditions = json!({"offline": false, "latency": 0, "downloadThroughput": -1,
            "uploadThroughput": bytes_per_s});
        browser.devtools("Network.emulateNetworkConditions", conditions);
    };
    browser.devtools("Network.enable", json!({}));
    throttle(100_000);
    browser.assert_console_clean();
    browser.devtools("Network.setBlockedURLs", json!({"urls": ["*/slow"]}));
    choose(browser, &write(local, "slow", vec![0; 8_000_000]));
    browser.wait_for_text("#file-jobs", "continues in a moment");
    browser.devtools("Network.setBlockedURLs", json!({"urls": []}));
    browser.console_errors();
    for text in ["of 8 MB", "kB/s", " left"] {
        browser.wait_for_text("#file-jobs", text);
    }
    browser.capture_viewport("files-upload");
    press(browser, "Cancel: Upload to photos");
    browser.wait_for_text("#file-done", "cancelled: 0 of 1 file");
    choose(browser, &local.join("slow"));
    browser.wait_for_text("#file-jobs", " left");
    put(board, "slow");
    browser.wait_for_text("#file-jobs", "Another file got this name");
    board
        .call("remove_object", json!(["photos", "slow"]))
        .unwrap();
    throttle(-1);
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn files_with_unusual_names_are_uploaded_renamed_and_removed() {
    exclusive(|| {
        let ring = Ring::open("calm-heron");
        let board = &ring.boards()[0];
        let local = tempfile::tempdir().unwrap();
        let browser = Browser::start();
        browser.open(&board.view("data"));
        browser.click("a[href='#/files']");
        create_bucket(&browser, "Photos");
        keep_no_trash(board);
        upload_and_replace(&browser, local.path());
        interrupt_and_cancel_upload(&browser, board, local.path());

        for key in ["a//b", "a/", "..", "../c"] {
            put(board, key);
        }
        wait_for_rows(&browser, &["../", "a/", "tour/", "..", MARKUP, "50% #1?"]);
        assert_eq!(download(&browser, ".."), "hi");
        press(&browser, "Rename ..");
        browser.fill("#field-name", "dots");
        browser.save_form();
        press(&browser, &format!("Remove {MARKUP}"));
        answer(&browser, MARKUP, "#sure-go");
        wait_for_rows(&browser, &["../", "a/", "tour/", "50% #1?", "dots"]);
        assert_eq!(download(&browser, "dots"), "hi");
        press(&browser, "Open a/");
        wait_for_rows(&browser, &["/", "(no name)"]);
        assert_eq!(download(&browser, "(no name)"), "hi");
        press(&browser, "Open /");
        wait_for_rows(&browser, &["b"]);
        assert_eq!(download(&browser, "b"), "hi");

        for number in 0..51 {
            put(board, &format!("a//{number}"));
        }
        browser.wait_for_text("#file-range", "1 to 50 of 52 items");
        browser.click("#file-on");
        wait_for_rows(&browser, &["50", "b"]);

        browser.capture_downloads();
        browser.go("settings");
        browser.click("#backup-save");
        browser.wait_for_text("#backup-done", "MB of files (copy them with roundel cp -r)");

        browser.open(&board.view("data/files"));
        press(&browser, "Remove photos");
        answer(&browser, "58 files (1.5 MB)", "#sure-go");
        browser.wait_for_text("#file-empty", "No files are stored yet");
        assert_eq!(
            board.call("list_objects", json!({})).unwrap()["buckets"],
            json!([])
        );
        assert_eq!(
            browser.run("return window.hit ?? document.querySelector('img')"),
            Value::Null
        );
        browser.assert_console_clean();
    });
}

/// A search clears the selection when typing pauses, so its rows must not appear before that.
fn assert_refresh_ignores_unfinished_search(browser: &Browser) {
    let rows = browser.run_async(
        "const [done, files] = [arguments[0], document.getElementById('files')];
        const search = document.getElementById('file-search');
        search.value = 'zzz';
        let loads = 0;
        new MutationObserver(() => {
            loads += !files.hasAttribute('aria-busy');
            if (loads === 2) done(document.querySelectorAll('#file-rows th').length);
        }).observe(files, {attributeFilter: ['aria-busy']});",
    );
    assert_eq!(rows, 3);
}

#[test]
fn files_are_searched_viewed_and_changed_together() {
    exclusive(|| {
        let ring = Ring::open("calm-heron");
        let board = &ring.boards()[0];
        let svg = "<svg xmlns='http://www.w3.org/2000/svg' width='900' height='600' \
            onload='top.hit=1'><circle cx='450' cy='300' r='280' fill='teal'/></svg>";
        for key in ["10.svg", "9.svg", "trip/Café.txt", "zzz"] {
            board
                .call(
                    "put_object",
                    json!({"bucket": "photos", "key": key, "text": svg}),
                )
                .unwrap();
        }
        keep_no_trash(board);
        let browser = Browser::start();
        browser.resize(390, 844);
        browser.open(&board.view("files"));
        browser.wait_for_text("#file-rows", &format!("{} B", 4 * svg.len()));
        press(&browser, "Open photos");
        press(&browser, "View 9.svg");
        browser.wait(
            "the picture",
            "document.querySelector('#viewer img').naturalWidth === 900",
        );
        browser.click("#viewer-on");
        browser.wait_for_text("#viewer-title", "10.svg");
        browser.capture_viewport("files-viewer");
        browser.click("#viewer-close");

        browser.click("[aria-label='Select trip/']");
        browser.click("[aria-label='Select 9.svg']");
        browser.capture_viewport("files-selection");
        let zip = "fetch(document.getElementById('file-zip').href).then((it) => it.text())";
        let zip = browser
            .run_async(&format!("{zip}.then(arguments[0])"))
            .to_string();
        assert!(zip.contains("trip/Café.txt") && !zip.contains("10.svg"));
        browser.click("#file-move");
        browser.fill("#field-key", "old");
        browser.save_form();
        wait_for_rows(&browser, &["old/", "10.svg", "zzz"]);
        assert_refresh_ignores_unfinished_search(&browser);
        browser.fill("#file-search", "CAFE");
        wait_for_rows(&browser, &["old/trip/Café.txt"]);
        browser.fill("#file-search", "*.svg");
        wait_for_rows(&browser, &["10.svg", "old/9.svg"]);
        browser.click("#file-all");
        browser.click("#file-remove");
        answer(&browser, "10.svg, old/9.svg", "#sure-go");
        browser.wait_for_text("#file-done", "2 files removed");
        assert_eq!(
            board.call("sum_objects", json!(["photos"])).unwrap()["files"],
            2
        );
        assert_eq!(browser.run("return window.hit ?? null"), Value::Null);
        browser.assert_console_clean();
    });
}

#[test]
#[ignore = "stores 100,000 files: ./tests/run --long"]
fn folder_with_100_000_files_is_sorted_searched_and_downloaded() {
    exclusive(|| {
        let ring = Ring::open("calm-heron");
        let board = &ring.boards()[0];
        put(board, "IMG_0.jpg");
        std::thread::scope(|scope| {
            for first in 1..=16 {
                let (client, numbers) = (board.client(), (first..100_000).step_by(16));
                let file = |it| json!(["photos", format!("IMG_{it}.jpg"), "aGk="]);
                scope.spawn(move || {
                    numbers.for_each(|it| drop(client.try_call("put_object", file(it))))
                });
            }
        });
        let browser = Browser::start();
        let began = std::time::Instant::now();
        browser.open(&board.view("files/photos/"));
        for text in ["IMG_0.jpg", "of 100,000 items", "IMG_49.jpg"] {
            browser.wait_for_text("#files", text);
            println!("{text} after {:?}", began.elapsed());
        }
        browser.fill("#file-search", "98765");
        wait_for_rows(&browser, &["IMG_98765.jpg"]);
        println!("found after {:?}", began.elapsed());
        let (zip, at) = (board.data_dir().join("all.zip"), board.address());
        let count = format!("python3 -m zipfile -l {zip:?} | grep -c IMG");
        let (_, printed) = shell(&format!(
            "curl -so {zip:?} {at}/files/photos?zip && {count}"
        ));
        assert_eq!(printed, "100000\n");
        println!("downloaded after {:?}", began.elapsed());
    });
}

/// Sends a GET without credentials to the remote board.
fn get_as_visitor(target: &str) -> Response {
    RemoteBoard::client().get(target).unwrap()
}

/// Creates an S3 key, and runs the page's commands for restic and rclone.
fn connect_backup_programs(browser: &Browser, local: &Path) {
    browser.go("backups");
    browser.click("#file-connect");
    browser.fill("#field-name", "laptop");
    let mut lines = create(browser, "files-s3-key");
    browser.click("#file-connect");
    browser.fill("#field-name", "desktop");
    browser.fill("#field-bucket", "papers");
    browser.click("#field-program [value=rclone]");
    lines.extend(create(browser, "files-rclone"));
    write(local, "Documents/letter", "Dear");
    let paste = |lines: &[String]| {
        let (is_done, printed) = shell(&format!(
            "cd {0} && export HOME={0} RCLONE_CONFIG={0}/rclone.conf RESTIC_PASSWORD=secret && \
             unset AWS_CA_BUNDLE && \
             ({1} && rclone --ca-cert .roundel-*.crt ls roundel-papers:papers)",
            local.display(),
            lines.join(" && ")
        ));
        assert!(
            is_done && printed.contains("4 Documents/letter"),
            "{printed}"
        );
        printed
    };
    assert!(paste(&lines).contains("created restic repository"));
    // For a bucket with files, the commands only read.
    for (bucket, program) in [("backup", "restic"), ("papers", "rclone")] {
        browser.click("#file-connect");
        browser.fill("#field-name", &format!("another-{program}"));
        browser.fill("#field-bucket", bucket);
        browser.click(&format!("#field-program [value={program}]"));
        let lines = create(browser, "files-another-key");
        assert!(!lines[1].contains("init") && !lines[1].contains("copy"));
        paste(&lines);
    }
    browser.click("#file-connect");
    browser.fill("#field-name", "reader");
    browser.fill("#field-bucket", "papers");
    browser.click("#field-program [value=rclone]");
    browser.click("#field-scope [value=read]");
    paste(&create(browser, "files-another-key"));
    // The remote that may write is still there.
    paste(
        &["touch", "deletefile"]
            .map(|it| format!("rclone --ca-cert .roundel-*.crt {it} roundel-papers:papers/new")),
    );
    browser.run("location.hash = '#/files/photos/'");
}

/// Opens a stored page in the owner's session. Its script would create a token.
fn assert_stored_page_is_powerless(browser: &Browser, local: &Path) {
    let script = "window.hit = 1; fetch('/rpc', {method: 'POST', \
        headers: {'Content-Type': 'application/json'}, body: JSON.stringify({jsonrpc: '2.0', \
        id: 1, method: 'create_token', params: {name: 'stolen', scope: 'admin'}})})";
    let page = format!("<!doctype html><h1>Stored</h1><script>{script}</script>");
    choose(browser, &write(local, "page.html", page));
    wait_for_rows(browser, &["page.html"]);
    press(browser, "View page.html");
    browser.wait_for_text("#viewer pre", "<h1>Stored");
    browser.open("https://10.0.0.1:38400/files/photos/page.html");
    assert_eq!(browser.text("h1"), "Stored");
    assert_eq!(
        browser.run("return [window.hit ?? null, origin]"),
        json!([null, "null"])
    );
    browser.open("https://10.0.0.1:38400/presentation#/access");
    browser.wait_for_text("#s3-rows", "bucket backup · used ");
    assert_eq!(browser.text("#token-rows"), "");
}

#[test]
fn owner_decides_who_reads_files_and_stored_page_cannot_act_as_owner() {
    exclusive(|| {
        let _board = RemoteBoard::start();
        let local = tempfile::tempdir().unwrap();
        let browser = Browser::start();
        browser.resize(390, 844);
        browser.open("https://10.0.0.1:38400/presentation?enter#/data/files");
        browser.wait("the form", "document.getElementById('door').open");
        browser.fill("#door-new", "correct horse");
        browser.fill("#door-again", "correct horse");
        browser.click("#door-go");
        browser.wait("the owner", "document.body.matches('.admin')");
        create_bucket(&browser, "photos");

        connect_backup_programs(&browser, local.path());
        assert_stored_page_is_powerless(&browser, local.path());
        press(&browser, "Revoke laptop");
        answer(&browser, "Revoke laptop?", "#sure-go");
        browser.wait(
            "four keys",
            "document.querySelectorAll('#s3-rows li').length === 4",
        );
        browser.go("overview");
        browser.wait_for_text("#summary-backups", "4 B in 1 file");

        browser.open("https://10.0.0.1:38400/presentation#/data/files/photos/");
        press(&browser, "Share link page.html");
        let link = create(&browser, "files-share").remove(0);
        let target = link.strip_prefix("https://10.0.0.1:38400").unwrap();
        assert!(get_as_visitor(target).body.contains("Stored"));
        assert_eq!(get_as_visitor("/files/photos/page.html").status, 401);

        // The session's cookie is not sent over plain HTTP.
        let visit = || browser.open("http://10.0.0.1:38400/presentation#/data/files/photos/");
        visit();
        browser.wait(
            "a hint",
            "document.querySelector('#file-visitor .enter').checkVisibility()",
        );
        browser.capture_page("files-visitor", None);
        browser.open("https://10.0.0.1:38400/presentation#/data/files/photos/");
        wait_for_rows(&browser, &["page.html"]);
        press(&browser, "Actions for this folder");
        browser.click("#file-public");
        answer(&browser, "Make photos public?", "#sure-go");
        browser.wait_for_text("#file-public", "Make private");
        visit();
        wait_for_rows(&browser, &["page.html"]);
        press(&browser, "Actions for page.html");
        assert_eq!(browser.text("#file-rows .menu"), "Download");
    });
}

#[test]
fn small_disk_needs_the_owner_until_two_replicas_are_accepted() {
    exclusive(|| {
        for is_accepted in [false, true] {
            let (mut state, gb) = (CannedState::ring(3), 1_000_000_000_u64);
            state.files = json!({"raised": true, "bytes": 900 * gb, "room_bytes": 2_000 * gb,
                "writable_bytes": 3_000 * gb, "limited_by": "cellar", "full_boards": ["attic"],
                "under_replicated_bytes": 850 * gb, "bytes_by_replicas": [0, 850 * gb, 50 * gb],
                "room_by_replicas": [1_000 * gb, 2_000 * gb, 0],
                "accepts_two_replicas": is_accepted, "awaited": [], "damaged_buckets": []});
            if !is_accepted {
                state.alert(
                    "disk_small",
                    "give_disk",
                    "attic",
                    "Please give attic more storage.",
                );
            }
            let (canned, browser) = (CannedBoard::serve(state), Browser::start());
            browser.open(&format!("{}#/data/files", canned.page()));
            browser.wait_for_text("#space-state", "cellar · 1 TB more with one copy");
            let replicas = "50 GB with three copies · 850 GB with two copies · no room on attic";
            browser.wait_for_text("#space-replicas", replicas);
            let text = browser.text("#space-state");
            assert_eq!(
                text.contains("give attic more storage"),
                !is_accepted,
                "{text}"
            );
            browser.go("overview");
            let text = browser.text("#banner");
            assert_eq!(text.contains("Accept two copies"), !is_accepted, "{text}");
            assert_eq!(text.contains("Give attic a disk"), !is_accepted, "{text}");
            browser.assert_console_clean();
        }
    });
}

#[test]
fn files_with_one_name_are_all_kept() {
    exclusive(|| {
        let (mut ring, local) = (Ring::of(&["attic"]), tempfile::tempdir().unwrap());
        ring.board(0).call("set_bucket", json!(["photos"])).unwrap();
        keep_no_trash(ring.board(0));
        let browser = Browser::start();
        browser.open(&ring.board(0).view("files/photos/"));
        browser.wait_for_text("#file-empty", "Nothing is stored");
        let [one, other] = ["a", "b"].map(|it| write(local.path(), &format!("{it}/x.pdf"), it));
        browser.append(
            "#file-upload-input",
            &format!("{}\n{}", one.display(), other.display()),
        );
        browser.wait_for_text("#file-done", "Uploaded 2 files");
        let [third, new] = ["c/x.pdf", "y.pdf"].map(|it| write(local.path(), it, &it[..1]));
        choose(&browser, &third);
        answer(&browser, "Keep both", "#sure-go");
        browser.wait_for_text("#file-rows", "x (3).pdf");
        // Equal content is skipped, also where it was kept under another name.
        browser.append(
            "#file-upload-input",
            &format!("{}\n{}", one.display(), new.display()),
        );
        browser.wait_for_text(
            "#file-done",
            "Uploaded 1 file (1 B). 1 file was there already.",
        );
        choose(&browser, &third);
        answer(&browser, "Keep both", "#sure-go");
        browser.wait(
            "a skip",
            "document.querySelector('#file-done').innerText.startsWith('1 file')",
        );
        let listed = ring.board(0).call("sum_objects", json!(["photos"]));
        assert_eq!(listed.unwrap()["files"], 4);
        let contents = ["x.pdf", "x (2).pdf", "x (3).pdf"].map(|it| download(&browser, it));
        assert_eq!(contents, ["a", "b", "c"]);
    });
}

#[test]
fn problems_of_files_are_part_of_the_verdict() {
    exclusive(|| {
        let mut state = CannedState::ring(3);
        state.files = json!({"raised": true, "bytes": 30_000_000_000_u64, "room_bytes": 200_000_000,
            "limited_by": "attic", "under_replicated_bytes": 5_000_000,
            "awaited": [{"id": "07".repeat(32), "name": MARKUP}], "damaged_buckets": ["photos"]});
        state.alert("board_awaited", "remove_board", MARKUP, MARKUP);
        state.alert("room_low", "make_room", "", "Only 200 MB are left.");
        let canned = CannedBoard::serve(state);
        let browser = Browser::start();
        browser.open(&canned.page());
        browser.run("location.hash = '#/overview/room_low'");
        browser.wait_for_text("#verdict", "Needs you");
        for text in ["Only 200 MB", MARKUP] {
            browser.wait_for_text("#banner", text);
        }
        browser.click("#banner > :last-child button");
        answer(&browser, &format!("Remove {MARKUP}?"), "#sure-cancel");
        browser.click("#banner button + button");
        let usage = "30 GB stored · 200 MB of room left, limited by attic";
        browser.wait_for_text("#space-state", usage);
        browser.wait_for_text("#space-state", "photos has damaged files");
        browser.capture_page("files-problems", None);
        browser.assert_console_clean();
    });
}
