//! Two homes behind NAT. One more board is paired at home and carried to the aunt, who can read
//! nothing of the copy. After a fire, the recovery sheets lead to her page, and a new ring gets
//! everything back with only the password. After a second fire, it has only the sheet.

use std::fs::{self, File};
use std::net::SocketAddrV4;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use nix::sched::{CloneFlags, setns};
use roundel_test_support::browser::Browser;
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::router::{Internet, Router};
use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::backup::{COMPUTER, run, save_block};
use crate::client::{PASSWORD, claim_at};
use crate::file::write;
use crate::mark::{self, FILE_CONTENT, FILE_NAME};
use crate::opened::take_download;
use crate::process::DEADLINE;
use crate::site::{check_layout, choose};

const CARDS: &str = "#site-cards";
/// The hosts of each LAN. The extra board has the same place, and so the same address, in both.
const BOARD: usize = 0;
const EXTRA: usize = 1;
const LAPTOP: usize = 2;
const HOME_HOST: &str = "10.77.0.1";
const EXTRA_HOST: &str = "10.77.0.2";
pub const PHOTOS: usize = 12;
const PHOTO_BYTES: usize = 100_000;
/// The first ring's password at the time of the fire. No other ring has it.
const LAST_PASSWORD: &str = "the password before the fire";

/// What the owner has on paper: the name and the password of a backup.
struct Sheet {
    bucket: String,
    password: String,
}

/// Moves this thread to a home's laptop, and starts a browser there.
fn sit_at(lab: &Lab, root: &Path) -> Browser {
    let namespace = File::open(format!("/run/netns/{}", lab.board(LAPTOP).namespace()));
    setns(namespace.unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
    let browser = Browser::start_checking_certificates();
    let downloads = json!({"behavior": "allow", "downloadPath": root.join("downloads")});
    browser.devtools("Browser.setDownloadBehavior", downloads);
    browser
}

fn start<'a>(lab: &'a Lab, host: usize, name: &str) -> Node<'a> {
    fs::write(lab.directory().join(format!("{name}.code")), "0123-4567").unwrap();
    Node::start_configured(lab, host, name, "")
}

/// Calls a method on the board itself.
pub fn call(node: &Node, method: &str, params: Value) -> Value {
    until(method, DEADLINE, || {
        let (to, method, params) = (node.endpoint(), method.to_owned(), params.clone());
        let call = move || roundel_test_support::lab::node::call(to, &method, params);
        node.board().agent().run(call).map_err(|it| it.message)
    })
}

fn wait_for(browser: &Browser, selector: &str, text: &str) {
    until(text, DEADLINE * 6, || {
        let shown = browser.text(selector);
        shown.contains(text).then_some(()).ok_or(shown)
    });
}

fn visit(browser: &Browser, host: &str, view: &str) {
    browser.open(&format!("https://{host}:38400/presentation#/{view}"));
    browser.wait("the page", "document.body.classList.contains('admin')");
}

/// Passes the browser's warning, and types the password into these fields.
fn enter(browser: &Browser, fields: &[&str]) {
    browser.click("#sure-go");
    browser.wait_for_text("#main-content", "ERR_CERT_AUTHORITY_INVALID");
    browser.click("#details-button");
    browser.click("#proceed-link");
    browser.wait("the form", "document.getElementById('door')?.open");
    fields.iter().for_each(|it| browser.fill(it, PASSWORD));
    browser.click("#door-go");
    browser.wait("the login", "document.body.matches('.admin')");
}

fn log_in(browser: &Browser, host: &str) {
    browser.open(&format!("http://{host}:38400/"));
    browser.wait_for_text("#reader-https", "Log in");
    browser.click("#reader-https");
    enter(browser, &["#door-password"]);
}

fn set_up_home(browser: &Browser) {
    claim_at(browser, HOME_HOST);
    browser.wait_for_text("#setup button.strong", "Use ");
}

/// Backs up a computer that has one letter, and confirms its sheet.
fn back_up(browser: &Browser, root: &Path, is_second: bool) -> Sheet {
    write(root, "home/own/letter.txt", root.display().to_string());
    run(root, COMPUTER);
    visit(browser, HOME_HOST, "backups");
    browser.click("#file-computer");
    if is_second {
        browser.click("#field-computer option[value='+']");
    }
    save_block(browser, root, "own");
    let printed = run(root, "bash <block");
    browser.wait_for_text("#backup-state", "has arrived");
    browser.click("[aria-label='Recovery sheet']");
    browser.click("#sheet-confirm");
    browser.click("#notice-close");
    Sheet {
        bucket: run(root, "basename $backup").trim().to_owned(),
        password: printed.trim().lines().last().unwrap().to_owned(),
    }
}

fn invite(browser: &Browser, router: &Router, is_nearby: bool) -> String {
    visit(browser, HOME_HOST, "sites");
    browser.click("#site-invite");
    browser.fill("#field-name", "aunt");
    browser.fill("#field-reach", &router.address().to_string());
    if !is_nearby {
        browser.click("#field-isNearby");
    }
    browser.save_form();
    browser.wait_for_text("#notice", "roundel-site-1:");
    let invitation = browser.text("#notice code");
    browser.click("#notice-close");
    invitation
}

fn photo(number: usize) -> String {
    let line = format!("{FILE_CONTENT}{number:06}");
    line.repeat(PHOTO_BYTES / line.len())
}

/// Shares everything, and returns the key on the sheet that is then offered.
fn share_everything(browser: &Browser) -> String {
    choose(browser, "Copy everything: Everything");
    browser.wait_for_text("#form", "encrypted before they leave");
    browser.capture_viewport("fire-share");
    browser.save_form();
    browser.wait_for_text("#sheet[open]", "your ring at aunt");
    let key = browser.text("#sheet-key code");
    for (width, name) in [(360, "fire-ring-sheet-360"), (1_040, "fire-ring-sheet")] {
        browser.resize(width, 1_000);
        browser.capture_viewport(name);
    }
    browser.click("#sheet-confirm");
    browser.wait("the key is gone", "!document.querySelector('#sheet-key')");
    key
}

/// Returns the key of the copy.
fn pair_at_home(browser: &Browser, router: &Router) -> String {
    browser.open(&format!("http://{EXTRA_HOST}:38400/"));
    wait_for(browser, "main", "If this board is for another home");
    browser.capture_page("fire-waiting", None);
    crate::history::click(browser, "Set it up for another home");
    enter(browser, &["#door-new", "#door-again"]);
    let invitation = invite(browser, router, true);
    let key = share_everything(browser);
    visit(browser, EXTRA_HOST, "sites");
    browser.click("#site-add");
    browser.fill("#field-invitation", &invitation);
    browser.save_form();
    choose(browser, "Keep a copy: Everything");
    // There is no room for the photos twice.
    browser.fill("#field-max", "0.002");
    browser.save_form();
    wait_for(browser, CARDS, "on this network now");
    wait_for(browser, CARDS, "Complete");
    check_layout(browser, "keeper");
    browser.go("overview");
    wait_for(browser, "#verdict", "Healthy");
    browser.go("backups");
    browser.wait_for_text("#computer-rows", "Kept for");
    key
}

/// The sheet stays the same, and the keeper gets the key under the new password.
fn change_password(browser: &Browser, home: &Node, key: &str) {
    browser.click("#account-password");
    browser.fill("#door-password", PASSWORD);
    browser.fill("#door-new", LAST_PASSWORD);
    browser.fill("#door-again", LAST_PASSWORD);
    browser.click("#door-go");
    browser.wait("the change", "!document.getElementById('door').open");
    until("the new password opens the copy", DEADLINE * 6, || {
        let state = call(home, "get_sites", json!({}))["sites"][0]["encryption"].take();
        (state["has_password"] == true)
            .then_some(())
            .ok_or(state.to_string())
    });
    wait_for(
        browser,
        CARDS,
        "The recovery sheet or your password opens it",
    );
    choose(browser, "Recovery sheet: Everything");
    assert_eq!(browser.text("#sheet-key code"), key);
    assert!(!browser.text("#sheet").contains("I have the sheet"));
    browser.click("#sheet-close");
}

/// Prints a sheet again once the ring asks for that.
fn renew_sheet(browser: &Browser, Sheet { bucket, .. }: &Sheet) {
    visit(browser, HOME_HOST, "overview");
    wait_for(
        browser,
        "main",
        &format!("The recovery sheet of {bucket} is out of date"),
    );
    assert!(!browser.text("main").contains("Join them"));
    browser.go("backups");
    browser.click("#computer-rows summary");
    browser.wait_for_text("#computer-rows", "At aunt");
    choose(browser, &format!("Recovery sheet: {bucket}"));
    browser.wait_for_text("#sheet", "the copy at aunt");
    browser.capture_viewport("fire-sheet");
    browser.click("#sheet-confirm");
    browser.wait(
        "the sheet is current",
        "!document.querySelector('#computer-rows').textContent.includes('have changed')",
    );
}

fn rename_photos(browser: &Browser, home: &Node, router: &Router) {
    let before = router.received_bytes();
    for number in 0..PHOTOS {
        let from = format!("new/{FILE_NAME}-{number}");
        let to = format!("photos/2026/{FILE_NAME}-{number}");
        let copy = json!({"bucket": "photos", "key": from, "to": to});
        call(home, "copy_object", copy);
        call(
            home,
            "remove_object",
            json!({"bucket": "photos", "key": from}),
        );
    }
    copy_now(browser, home);
    let bytes = router.received_bytes() - before;
    assert!(bytes < PHOTO_BYTES as u64, "{bytes} bytes have travelled");
}

/// Chooses Copy now on the source's page, and waits until every row is as of a later time.
fn copy_now(browser: &Browser, home: &Node) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    browser.click("[aria-label='Copy now: Everything']");
    until("a pass of everything", DEADLINE * 3, || {
        let copy = call(home, "get_sites", json!({}))["sites"][0]["remote_ring_copy"].take();
        let is_new = copy["whole_at"].as_u64() >= Some(now.as_millis() as u64);
        (is_new && copy["running"] == false)
            .then_some(())
            .ok_or(copy.to_string())
    });
}

/// Opens the photos on the keeper's page with the key of the copy.
fn download_photo(browser: &Browser, root: &Path, key: &str) -> Vec<u8> {
    browser.go("sites");
    browser.click(".parts [aria-label^='Open'][aria-label$='.photos']");
    browser.fill("#field-password", key);
    browser.save_form();
    browser.click("#opened-search");
    let name = format!("{FILE_NAME}-7");
    browser.fill("#opened-search", &name);
    // The results replace the rows, which closes their menus.
    browser.wait_for_text("#opened-crumbs", "Found on all days");
    browser.wait_for_text("#opened-range", "item");
    browser.click(&format!("[aria-label='Actions for {name}']"));
    browser.capture_viewport("fire-photos");
    browser.click(&format!("#opened-rows a[aria-label='Download {name}']"));
    let photo = take_download(root, &name);
    browser.click("#opened-close");
    photo
}

fn download_letter(browser: &Browser, root: &Path, sheet: &Sheet) -> Vec<u8> {
    browser.go("backups");
    browser.click(&format!(
        "[aria-label^='Open'][aria-label$='{}']",
        sheet.bucket
    ));
    browser.fill("#field-password", &sheet.password);
    browser.save_form();
    browser.click("[aria-label='Actions for letter.txt']");
    browser.click("#opened-rows a[aria-label='Download letter.txt']");
    let letter = take_download(root, "letter.txt");
    browser.click("#opened-close");
    letter
}

#[test]
fn sheet_leads_to_the_copy_at_a_relative_and_a_new_ring_gets_everything_back() {
    exclusive(|| {
        let internet = Internet::new(ROUNDEL, "fire");
        let [lab, far] = ["fire-home", "fire-aunt"].map(|name| Lab::new(ROUNDEL, name, 4));
        let (router, far_router) = (internet.connect(&lab, 1), internet.connect(&far, 2));
        router.forward(SocketAddrV4::new(lab.board(BOARD).address(), 38_480));
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [first, second] = roots.each_ref().map(|it| it.path());
        let (home, browser) = (start(&lab, BOARD, "attic"), sit_at(&lab, first));
        set_up_home(&browser);
        let mut sheets = vec![back_up(&browser, first, false)];
        for number in 0..PHOTOS {
            let key = format!("new/{FILE_NAME}-{number}");
            let file = json!({"bucket": "photos", "key": key, "text": photo(number)});
            call(&home, "put_object", file);
        }
        mark::store_keys(&home);
        let mut extra = start(&lab, EXTRA, "extra");
        let key = pair_at_home(&browser, &router);
        renew_sheet(&browser, &sheets[0]);

        extra.terminate();
        let (disk, far_disk) = (lab.directory().join("data1"), far.directory().join("data2"));
        fs::rename(lab.directory().join("data2"), &far_disk).unwrap();
        let keeper = start(&far, EXTRA, "extra");
        sheets.push(back_up(&browser, second, true));
        browser.go("sites");
        wait_for(&browser, CARDS, &sheets[1].bucket);
        change_password(&browser, &home, &key);
        copy_now(&browser, &home);
        rename_photos(&browser, &home, &far_router);
        wait_for(&browser, CARDS, "Complete");
        wait_for(&browser, CARDS, "photos\n12 files, 1.2 MB, as of");
        wait_for(&browser, CARDS, "Encrypted, so aunt cannot read it");
        assert!(!browser.text("#view-sites").contains("Only at home"));
        check_layout(&browser, "whole");
        mark::check_only_the_source_has_marks((&home, &disk), (&keeper, &far_disk));

        drop((home, browser));
        fs::remove_dir_all(&disk).unwrap();
        let browser = sit_at(&far, first);
        log_in(&browser, EXTRA_HOST);
        for (sheet, root) in sheets.iter().zip([first, second]) {
            assert_eq!(
                download_letter(&browser, first, sheet),
                root.display().to_string().as_bytes()
            );
        }
        assert!(download_photo(&browser, first, &key) == photo(7).as_bytes());
        drop(browser);
        extract_from_the_keeper(first, &far_disk, &sheets[0]);
        for ring in [("cellar", LAST_PASSWORD), ("shed", key.as_str())] {
            restore_to_a_new_ring((&lab, &far), (&router, &keeper), (first, &sheets[0]), ring);
            fs::remove_dir_all(&disk).unwrap();
        }
        mark::check_has_no_marks(&keeper, &far_disk);
    });
}

/// Types a wrong key and a wrong password, which change nothing, and then the secret.
fn restore_everything(browser: &Browser, home: &Node, secret: &str) {
    choose(browser, "Restore everything: Everything");
    for wrong in [["0123"; 8].join("-").as_str(), "not the password"] {
        browser.fill("#field-secret", wrong);
        browser.click("#form-go");
        browser.wait(
            "the refusal",
            "!document.getElementById('form-fault').hidden",
        );
        assert!(browser.text("#form[open] #form-fault").contains("password"));
        let site = call(home, "get_sites", json!({}))["sites"][0].take();
        assert_eq!(site["encryption"]["is_locked"], true);
        assert_eq!(site["ring_restore"], Value::Null);
        assert_eq!(call(home, "list_objects", json!({}))["buckets"], json!([]));
    }
    browser.resize(360, 800);
    browser.capture_viewport("fire-wrong-secret");
    browser.fill("#field-secret", secret);
    browser.save_form();
    wait_for(browser, CARDS, "Restored: ");
    wait_for(browser, CARDS, "Complete: ");
    check_layout(browser, "restored");
}

fn check_photos(home: &Node) {
    let listed = call(home, "list_objects", json!({"bucket": "photos"}));
    assert_eq!(listed["objects"].as_array().unwrap().len(), PHOTOS);
    for number in 0..PHOTOS {
        let key = format!("2026/{FILE_NAME}-{number}");
        let file = json!({"bucket": "photos", "key": key, "encoding": "text"});
        assert!(
            call(home, "get_object", file)["text"] == photo(number),
            "{key}"
        );
    }
}

/// Sets up a ring of one board with this name, whose owner has only this secret of the copy.
fn restore_to_a_new_ring(
    (lab, far): (&Lab, &Lab),
    (router, keeper): (&Router, &Node),
    (root, sheet): (&Path, &Sheet),
    (board, secret): (&str, &str),
) {
    let (home, browser) = (start(lab, BOARD, board), sit_at(lab, root));
    set_up_home(&browser);
    let invitation = invite(&browser, router, false);
    let name = call(keeper, "get_sites", json!({}))["sites"][0]["name"].take();
    let name = name.as_str().unwrap();
    let far_browser = sit_at(far, root);
    log_in(&far_browser, EXTRA_HOST);
    far_browser.go("sites");
    choose(&far_browser, &format!("Pair again: {name}"));
    far_browser.fill("#field-invitation", &invitation);
    far_browser.save_form();
    wait_for(&far_browser, CARDS, "Of the earlier ring");
    drop(far_browser);

    let namespace = File::open(format!("/run/netns/{}", lab.board(LAPTOP).namespace()));
    setns(namespace.unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
    wait_for(&browser, CARDS, "Of the earlier ring");
    check_layout(&browser, "earlier");
    restore_everything(&browser, &home, secret);
    assert_eq!(
        download_letter(&browser, root, sheet),
        root.display().to_string().as_bytes()
    );
    mark::check_keys(&home);
    check_photos(&home);
    call(
        &home,
        "put_object",
        json!({"bucket": board, "key": FILE_NAME, "text": FILE_CONTENT}),
    );
    until("the copy resumes", DEADLINE * 3, || {
        let listed = call(keeper, "get_sites", json!({}))["sites"][0]["ring_copy"]["parts"].take();
        let is_kept = listed
            .as_array()
            .unwrap()
            .iter()
            .any(|it| it["share"] == board && it["objects"] == 1);
        is_kept.then_some(()).ok_or(listed.to_string())
    });
}

/// The sheet's command for a disk names the bucket at home, which the keeper's disk does not have.
fn extract_from_the_keeper(root: &Path, data: &Path, Sheet { bucket, password }: &Sheet) {
    run(
        root,
        &format!(
            r#"cp -a {data:?} disk
            if roundel extract disk --to saved --prefix {bucket}/ 2>said; then exit 1; fi
            name=$(sed -n 's|.*use --prefix \([^ ]*\)/,.*|\1|p' said)
            roundel extract disk --to saved --prefix $name/
            export RESTIC_PASSWORD={password:?}
            restic -r saved/files/$name --no-lock ls latest | grep letter"#
        ),
    );
}
