//! From fresh cards with blank disks to a repaired backup, with only buttons and pastes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use roundel_test_support::process::{Process, bound_command};
use roundel_test_support::wait::{until, until_true};
use serde_json::json;

use crate::ROUNDEL;
use crate::backup::{COMPUTER, run, save_block};
use crate::client::{claim_at, next_step};
use crate::file::write;
use crate::history::{click, wait_for_trash};
use crate::layout::{AXE_VIOLATIONS, axe_source};
use crate::process::DEADLINE;

/// Starts two boards with the card's scripts. A late IPv6 address would abort the page's requests.
const BOARDS: &str = r#"
    echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6; . "$0"
    for it in 1 2; do
        flash $it; rm $it/data/*/cluster.key; echo 0123-4567 >$it/boot/owner-code.txt
        plug $it disk$it; power_on $it
    done
    eventually sh -c '"$ROUNDEL" status --node 10.77.0.1:38400 | grep "Safe to unplug *yes"'
    touch ready; wait"#;

const REMOVE_PACKS: &str = r#"
    cd $backup
    for id in $(./restic --quiet list packs); do
        curl -fksK login -H x-amz-content-sha256:UNSIGNED-PAYLOAD -X DELETE \
            https://$(cat host)/${backup##*/}/data/$(printf %.2s $id)/$id
    done"#;

/// Changes bytes at the start of every pack, which a restore is the first to notice.
const CORRUPT_AND_REPAIR: &str = r#"
    cd $backup
    for id in $(./restic --quiet list packs); do
        url=https://$(cat host)/${backup##*/}/data/$(printf %.2s $id)/$id
        curl -fksK login -H x-amz-content-sha256:UNSIGNED-PAYLOAD \
            $url -o changed; echo junk | dd of=changed conv=notrunc
        curl -fksK login -H x-amz-content-sha256:UNSIGNED-PAYLOAD $url -T changed
    done
    rm -r ~/.cache; ./run restore | grep 'is DAMAGED'; rm -rf ~/restored*
    echo n | ./run repair | grep 'newer restic'; test "$(echo damaged-*)" = 'damaged-*'
    yes | ./run repair; ls damaged-*"#;

/// Runs a script as a user for whom permissions count.
#[track_caller]
fn as_user(root: &Path, script: &str) -> String {
    fs::write(root.join("typed"), script).unwrap();
    run(
        root,
        "export backup; setpriv --reuid 65534 --regid 65534 --clear-groups sh -e typed",
    )
}

/// Pastes the command of the open dialog, and answers its questions.
fn paste(browser: &Browser, root: &Path, answers: &str) -> String {
    browser.wait_for_text("#notice[open] code", "run");
    let command = browser.text("#notice code");
    browser.click("#notice-close");
    as_user(root, &format!("echo {answers} | {command}"))
}

/// Checks the accessibility of the view, and saves it at the widths of a phone and a desktop.
pub fn inspect(browser: &Browser, name: &str) {
    for (width, height) in [(390, 844), (1_440, 900)] {
        browser.resize(width, height);
        assert_eq!(browser.run_async(AXE_VIOLATIONS), json!([]), "{name}");
        browser.capture_page(&format!("{name}-{width}"), None);
    }
}

/// Runs the job of the next day, and waits for its alarm.
fn assert_alarm(browser: &Browser, root: &Path, state: &str) {
    as_user(root, "rm -f $backup/last; ! $backup/run");
    browser.go("overview");
    wait_long(browser, "#banner", state);
    inspect(browser, &format!("family-{state}"));
    click(browser, "Repair…");
}

/// A board moves its store, or the ring judges a report, within this time.
#[track_caller]
fn wait_long(browser: &Browser, selector: &str, text: &str) {
    until(text, DEADLINE * 4, || {
        browser
            .text(selector)
            .contains(text)
            .then_some(())
            .ok_or_else(|| browser.text("body"))
    });
}

fn assert_restores(browser: &Browser, root: &Path) {
    browser.go("overview");
    wait_long(browser, "#verdict", "Healthy");
    browser.go("backups");
    click(browser, "Restore everything");
    paste(browser, root, "");
    as_user(
        root,
        "cd; diff -r own/Pictures restored*$HOME/own/Pictures; rm -rf restored*",
    );
}

/// The damage and its repair are large changes, whose warning comes at no fixed time.
fn open_bucket_without_warnings(browser: &Browser, root: &Path) {
    let bucket = run(root, "basename $backup");
    wait_for_trash(browser, bucket.trim());
    browser.run(&format!("location.hash = '#/files/{}/'", bucket.trim()));
    click(browser, "Trash settings…");
    browser.wait_for_text("#form[open]", "Warn me");
    browser.click("#form input[type=checkbox]");
    browser.save_form();
}

fn set_up(browser: &Browser, root: &Path) {
    claim_at(browser, "10.77.0.1");
    for board in ["pi1", "pi2"] {
        wait_long(
            browser,
            "#setup [aria-current]",
            &format!("disk of {board}"),
        );
        browser.capture_page("family-disks", None);
        next_step(browser, "Erase and use");
        browser.wait_for_text("#form[open]", board);
        let label = browser.text("#form label");
        browser.fill("#field-disk", label.split(' ').nth(1).unwrap());
        browser.save_form();
        if board == "pi1" {
            wait_long(browser, "#door[open]", "Log in again");
            browser.fill("#door-password", "correct horse");
            browser.click("#door-go");
        }
    }
    for step in ["time zone", "Get notified"] {
        wait_long(browser, "#setup [aria-current]", step);
        browser.click("#setup button.plain");
    }
    wait_long(browser, "#verdict", "Healthy");
    next_step(browser, "Back up this computer");
    save_block(browser, root, "own");
    as_user(root, "bash <block");
    browser.wait_for_text("#backup-state", "has arrived");
    browser.click("[aria-label='Recovery sheet']");
    browser.wait_for_text("#sheet[open]", "You are reminded");
    browser.click("#sheet-confirm");
    browser.wait("a closed sheet", "!document.querySelector('#sheet').open");
    browser.click("#notice-close");
}

#[test]
fn backup_that_lacks_a_folder_or_its_data_is_reported_and_repaired() {
    exclusive(|| {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        fs::set_permissions(root, fs::Permissions::from_mode(0o755)).unwrap();
        let mut boards = bound_command("unshare");
        boards.args([
            "-mpf",
            "--mount-proc",
            "--kill-child",
            "bash",
            "-ec",
            BOARDS,
        ]);
        boards.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/disk/pi/lab.sh"));
        let _boards = Process::spawn(boards.current_dir(root).env("ROUNDEL", ROUNDEL));
        for name in ["Pictures/beach", "a", "b", "c", "locked"] {
            write(root, &format!("home/own/{name}"), name);
        }
        run(
            root,
            &format!("{COMPUTER}; chown -R 65534 ~; chmod 0 ~/own/locked"),
        );
        until_true("the boards pair", DEADLINE * 4, || {
            root.join("ready").exists()
        });
        let browser = Browser::start_checking_certificates();
        set_up(&browser, root);
        browser.run(&axe_source());
        // The job finds the ring at the last address of a board.
        as_user(
            root,
            "echo 10.77.0.100:9 | tee $backup/host >$backup/addresses",
        );
        assert_restores(&browser, root);
        browser.wait_for_text("#computer-rows", "1 locked file");
        inspect(&browser, "family-backups");
        browser.go("boards");
        inspect(&browser, "family-boards");

        as_user(root, "chmod 0 ~/own/Pictures");
        assert_alarm(&browser, root, "incomplete");
        as_user(root, "grep Pictures $backup/log; chmod 700 ~/own/Pictures");
        paste(&browser, root, "");
        // A folder that has moved to a disk is missed while the disk is unplugged.
        as_user(
            root,
            "cd; mv own/Pictures unplugged; ln -s ~/usb own/Pictures
            $backup/run now | grep INCOMPLETE; $backup/run restore | grep NEWER
            rm -rf restored* own/Pictures; mv unplugged own/Pictures",
        );
        as_user(root, "rm ~/own/[abc] $backup/files $backup/bytes");
        assert_alarm(&browser, root, "shrunk");
        paste(&browser, root, "y");

        open_bucket_without_warnings(&browser, root);
        as_user(root, REMOVE_PACKS);
        assert_alarm(&browser, root, "damaged");
        paste(&browser, root, "y");
        assert_restores(&browser, root);
        as_user(root, CORRUPT_AND_REPAIR);
        assert_restores(&browser, root);
    });
}
