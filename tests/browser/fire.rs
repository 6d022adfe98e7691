//! Two homes behind NAT. One more board is paired at home and carried to the aunt. After a fire,
//! the recovery sheet leads to her page, and a new ring gets everything back.

use std::fs::{self, File};
use std::net::SocketAddrV4;
use std::path::Path;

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
const PHOTOS: usize = 12;
const PHOTO_BYTES: usize = 100_000;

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
fn call(node: &Node, method: &str, params: Value) -> Value {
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

fn pair_at_home(browser: &Browser, router: &Router) {
    browser.open(&format!("http://{EXTRA_HOST}:38400/"));
    wait_for(browser, "main", "If this board is for another home");
    browser.capture_page("fire-waiting", None);
    crate::history::click(browser, "Set it up for another home");
    enter(browser, &["#door-new", "#door-again"]);
    let invitation = invite(browser, router, true);
    choose(browser, "Copy everything: Everything");
    browser.wait_for_text("#form", "photos: aunt can read this");
    browser.wait_for_text("#form", "locked by its password");
    browser.capture_viewport("fire-share");
    browser.save_form();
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

fn rename_photos(home: &Node, keeper: &Node, router: &Router) {
    for number in 0..PHOTOS {
        let (from, to) = (format!("new/{number}"), format!("2026/{number}"));
        call(
            home,
            "copy_object",
            json!({"bucket": "photos", "key": from, "to": format!("photos/{to}")}),
        );
        call(
            home,
            "remove_object",
            json!({"bucket": "photos", "key": from}),
        );
    }
    let (before, site) = (
        router.received_bytes(),
        call(keeper, "get_sites", json!({}))["sites"][0]["name"].take(),
    );
    call(
        keeper,
        "set_copy",
        json!({"site": site, "share": "*", "now": true}),
    );
    let bucket = format!("{}.photos", site.as_str().unwrap());
    until("the folder is renamed", DEADLINE * 2, || {
        let listed = call(keeper, "list_objects", json!({"bucket": bucket})).to_string();
        (listed.matches("2026/").count() == PHOTOS && !listed.contains("new/"))
            .then_some(())
            .ok_or(listed)
    });
    let bytes = router.received_bytes() - before;
    assert!(bytes < PHOTO_BYTES as u64, "{bytes} bytes have travelled");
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
            let text = format!("{number:06}").repeat(PHOTO_BYTES / 6);
            call(
                &home,
                "put_object",
                json!({"bucket": "photos", "key": format!("new/{number}"), "text": text}),
            );
        }
        let script = json!({"name": "answer", "code": "function answer() { return 42 }"});
        call(&home, "set_method", script);
        let mut extra = start(&lab, EXTRA, "extra");
        pair_at_home(&browser, &router);
        renew_sheet(&browser, &sheets[0]);

        extra.terminate();
        fs::rename(lab.directory().join("data2"), far.directory().join("data2")).unwrap();
        let keeper = start(&far, EXTRA, "extra");
        sheets.push(back_up(&browser, second, true));
        browser.go("sites");
        wait_for(&browser, CARDS, &sheets[1].bucket);
        rename_photos(&home, &keeper, &far_router);
        wait_for(&browser, CARDS, "Complete");
        assert!(!browser.text("#view-sites").contains("Only at home"));
        check_layout(&browser, "whole");

        drop((home, browser));
        fs::remove_dir_all(lab.directory().join("data1")).unwrap();
        let browser = sit_at(&far, first);
        log_in(&browser, EXTRA_HOST);
        for (sheet, root) in sheets.iter().zip([first, second]) {
            assert_eq!(
                download_letter(&browser, first, sheet),
                root.display().to_string().as_bytes()
            );
        }
        drop(browser);
        extract_from_the_keeper(first, &far.directory().join("data2"), &sheets[0]);
        restore_to_a_new_ring((&lab, &far), &router, &keeper, (first, &sheets[0]));
    });
}

fn restore_to_a_new_ring(
    (lab, far): (&Lab, &Lab),
    router: &Router,
    keeper: &Node,
    (root, sheet): (&Path, &Sheet),
) {
    let (home, browser) = (start(lab, BOARD, "cellar"), sit_at(lab, root));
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
    choose(&browser, "Restore everything: Everything");
    browser.click("#sure-go");
    wait_for(&browser, CARDS, "Restored: ");
    wait_for(&browser, CARDS, "Complete: ");
    check_layout(&browser, "restored");
    assert_eq!(
        download_letter(&browser, root, sheet),
        root.display().to_string().as_bytes()
    );
    assert_eq!(call(&home, "answer", json!({})), 42);
    let photos = call(&home, "list_objects", json!({"bucket": "photos"})).to_string();
    assert_eq!(photos.matches("2026/").count(), PHOTOS);
    call(
        &home,
        "put_object",
        json!({"bucket": "later", "key": "note", "text": "new"}),
    );
    until("the copy resumes", DEADLINE * 3, || {
        let listed = call(keeper, "get_sites", json!({}))["sites"][0]["copies"].take();
        let is_kept = listed
            .as_array()
            .unwrap()
            .iter()
            .any(|it| it["share"] == "later" && it["objects"] == 1);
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
