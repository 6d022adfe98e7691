//! The owner replaces a failing disk, a dead disk and a dead card, with the web page in a browser.

use std::path::Path;
use std::process::Command;

use roundel_test_support::browser::Browser;
use roundel_test_support::lab::Lab;
use serde_json::{Value, json};

use crate::boot;
use crate::chroot::output;
use crate::disk_setup::wait_task;
use crate::guest::{Guest, MANY_GUESTS, Machine};
use crate::lone::{
    Lone, call_as_owner, eventually, put_file, wait_output, wait_problems, wait_result,
};
use crate::usb_disk::{blank_disk, disk, plug, pull};

/// Smaller file systems get blocks of 1 KiB.
const DISK_BYTES: u64 = 700 << 20;
const PASSWORD: &str = "correct horse";

fn wait_for(browser: &Browser, selector: &str, text: &str) {
    eventually(text, || {
        browser
            .text(selector)
            .contains(text)
            .then_some(())
            .ok_or_else(|| browser.text("body"))
    });
}

/// Opens *Boards* on a guest's page, claims it or logs in, and runs the steps.
fn as_owner(lab: &Lab, guest: &Guest<'_>, is_claim: bool, steps: fn(&Browser)) {
    let page = guest.endpoint();
    lab.board(0).agent().run(move || {
        let browser = Browser::start();
        browser.open(&format!("https://{page}/presentation#/boards"));
        wait_for(&browser, "#machines", "Log in as the owner");
        browser.click("#reader-act");
        let fields = if is_claim {
            &["#door-new", "#door-again"][..]
        } else {
            &["#door-password"]
        };
        fields.iter().for_each(|it| browser.fill(it, PASSWORD));
        browser.click("#door-go");
        wait_for(&browser, "#machines", "Shut down");
        browser.wait("the login", "!document.querySelector('dialog[open]')");
        steps(&browser);
    });
}

fn erase_new_disk(browser: &Browser) {
    wait_for(browser, "#machines", "Erase and use…");
    browser.click("[aria-label='Erase and use QEMU-new']");
    browser.fill("#field-disk", "QEMU-new");
    browser.save_form();
}

fn assert_serves(guest: &mut Guest<'_>, name: &str) {
    let download = format!("wget -qO- http://127.0.0.1:38400/files/album/{name} | wc -c");
    wait_output(guest, &download, "100000");
}

/// Plugs in a disk on which the first block of `path` cannot be read.
fn plug_damaged(machine: &Machine<'_>, disk: &Path, path: &str) {
    let block = output(
        Command::new("/sbin/debugfs")
            .args(["-R", &format!("bmap {path} 0")])
            .arg(disk),
    );
    let error = json!({"event": "read_aio", "iotype": "read", "errno": 5,
        "sector": block.trim().parse::<u64>().unwrap() * 8});
    let file = json!({"driver": "blkdebug", "inject-error": [error],
        "image": {"driver": "file", "filename": disk}});
    machine.control(
        "blockdev-add",
        &json!({"node-name": "bad", "driver": "raw", "file": file}),
    );
    machine.control(
        "device_add",
        &json!({"driver": "usb-storage", "drive": "bad", "serial": "bad"}),
    );
}

#[test]
fn failing_disk_is_read_and_its_files_move() {
    let lone = Lone::new("failing");
    let (machine, mut guest) = (lone.machine(), lone.start(&[]));
    let old = disk(&lone.lab, "old", DISK_BYTES);
    plug(&machine, &old);
    wait_task(&guest, "is now on");
    put_file(&guest, "lost");
    let listing = wait_output(
        &mut guest,
        "cd /run/medium; ls -d */*/large/*; cd /",
        "/store/",
    );
    let directory = listing
        .lines()
        .find(|it| it.contains("/store/"))
        .unwrap()
        .trim();
    // The second file may get the same directory.
    eventually("a second directory", || {
        put_file(&guest, "safe");
        let listing = guest.shell("ls -d /run/medium/*/*/large/*");
        (listing.matches("/store/").count() > 1)
            .then_some(())
            .ok_or(listing)
    });
    as_owner(&lone.lab, &guest, true, |_| {});
    call_as_owner(&mut guest, "shut_down_machine", json!({}));
    guest.wait_restart(crate::lone::STEP_TIME_MAX);

    let mut guest = lone.start(&[]);
    plug_damaged(&machine, &old, directory);
    wait_problems(&guest, "is failing");
    assert_serves(&mut guest, "safe");
    plug(&machine, &blank_disk(&lone.lab, "new", DISK_BYTES));
    as_owner(&lone.lab, &guest, false, |browser| {
        wait_for(browser, "#machines", "It is failing");
        browser.capture_page("disk-failing", None);
        browser.go("files");
        wait_for(browser, "#files", "album");
        browser.go("boards");
        erase_new_disk(browser);
    });
    wait_task(&guest, "is now on QEMU-new, except");
    assert_serves(&mut guest, "safe");
    as_owner(&lone.lab, &guest, false, |it| {
        wait_for(it, "#check", "album/lost")
    });
}

#[test]
fn disk_and_card_are_replaced_one_at_a_time() {
    let _turn = MANY_GUESTS.lock();
    let lone = Lone::new("replace");
    let card = boot::write_card(&lone.lab, boot::image(), 1);
    let (machine, mut peer) = (lone.machine(), boot::power_on(&lone.lab, 1, &card));
    let mut guest = lone.start(&[]);
    peer.wait_ready();
    peer.wait_address(boot::is_leased);
    let wait_safe = |guest: &Guest<'_>| {
        let is_safe = |it: &Value| (it["safe_to_unplug"] == true).then_some(());
        wait_result(guest, ("get_node_stats", json!({})), is_safe);
    };
    let (old, new) = (
        disk(&lone.lab, "old", DISK_BYTES),
        blank_disk(&lone.lab, "new", DISK_BYTES),
    );
    wait_safe(&peer);
    plug(&machine, &old);
    wait_task(&guest, "is now on");
    put_file(&peer, "safe");
    wait_safe(&peer);
    as_owner(&lone.lab, &peer, true, |_| {});

    pull(&machine, &old);
    wait_problems(&guest, "was unplugged");
    plug(&machine, &new);
    as_owner(&lone.lab, &peer, false, erase_new_disk);
    wait_task(&guest, "now uses QEMU-new");
    wait_safe(&peer);
    wait_problems(&peer, "[]");

    let dead = guest.id().to_owned();
    guest.cut_power();
    lone.flash();
    let mut guest = lone.start(&[]);
    plug(&machine, &new);
    wait_task(&guest, "is now on");
    peer.shell(&format!("roundel nodes --forget {dead}"));
    call_as_owner(&mut peer, "accept_node", json!({"node": guest.id()}));
    wait_problems(&guest, "has taken over");
    as_owner(&lone.lab, &peer, false, |browser| {
        wait_for(browser, "#machines", "has taken it over");
        browser.capture_page("store-taken", None);
        browser.click(".disks li button + button");
        browser.fill("#field-word", "delete");
        browser.save_form();
        wait_for(browser, "#machines", "was deleted");
    });
    wait_safe(&peer);
    peer.cut_power();
    assert_serves(&mut guest, "safe");
}
