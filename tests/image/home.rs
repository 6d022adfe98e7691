//! The main job: three fresh cards in three kinds of board form a ring, the owner gives one a disk
//! in a browser, and a file survives the loss of a board.

use std::net::SocketAddr;
use std::path::Path;

use roundel_test_support::browser::Browser;
use roundel_test_support::lab::Lab;
use serde_json::json;

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{self, Guest, Machine};
use crate::lone::{eventually, put_file, wait_output, wait_result};
use crate::usb_disk::{blank_disk, plug};

const BOARDS: [&str; 3] = ["raspi3b", "armv7-virt", "aarch64-virt"];

/// Has a third-party control point find the guest, and read "bright" from the key `lamp`.
pub fn assert_control_point_is_answered(lab: &Lab, guest: &Guest<'_>) {
    let client = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/venv/bin/upnp-client");
    let run = |arguments: &[&str]| lab.board(0).output(client.to_str().unwrap(), arguments);
    let location = format!("http://{}/description.xml", guest.endpoint());
    let action = "urn:roundel-org:service:Bucket:1/Get";
    eventually("the control point finds the board and reads a key", || {
        let found = run(&["--timeout", "4", "search", "--bind", "10.77.0.1"]);
        let read = run(&[
            "--strict",
            "call-action",
            &location,
            action,
            "Key=lamp",
            "Consistency=quorum",
        ]);
        (found.contains(&location) && read.contains("bright"))
            .then_some(())
            .ok_or(found + &read)
    });
}

/// Claims the ring on the page of one board, and erases the blank disk of the board `id`.
fn set_up_disk(page: SocketAddr, id: &str) {
    let browser = Browser::start();
    let wait_for = |selector: &str, text: &str| {
        eventually(text, || {
            let shown = browser.text(selector);
            shown
                .contains(text)
                .then_some(())
                .ok_or_else(|| browser.text("body"))
        });
    };
    browser.open(&format!("https://{page}/presentation#/boards"));
    let card = format!("[data-board='{id}']");
    wait_for(&card, "It seems to be blank");
    wait_for("#machines", "Raspberry Pi 3 Model B · roundel-");
    assert!(!browser.text(&card).contains("Erase and use"));
    browser.click("#reader-act");
    browser.fill("#door-new", "correct horse");
    browser.fill("#door-again", "correct horse");
    browser.click("#door-go");
    wait_for(&card, "Erase and use");
    browser.wait("the claim", "!document.querySelector('dialog[open]')");
    browser.capture_page("disks", None);
    browser.click(&format!("{card} [aria-label^='Erase and use']"));
    browser.fill("#field-disk", "yes");
    browser.click("#form-go");
    wait_for("#form-fault", "Nothing was erased");
    browser.capture_viewport("disks-erase");
    browser.fill("#field-disk", "QEMU-usb");
    browser.save_form();
    wait_for(&card, "The data is now on QEMU-usb");
    browser.resize(390, 844);
    browser.capture_page("disks-phone", None);
}

#[test]
#[ignore = "boots three kinds of machine at once: ./tests/run --long"]
fn three_fresh_boards_form_a_ring_take_a_disk_and_survive_a_loss() {
    let out = tempfile::tempdir().expect("a directory");
    let images = BOARDS.map(|board| guest::build(board, &[], out.path()));
    let _turn = guest::MANY_GUESTS.lock();
    let lab = Lab::new(ROUNDEL, "home", 1);
    let _dhcp = Dhcp::start(&lab);
    let cards = [0, 1, 2].map(|number| boot::write_card(&lab, &images[number], number));
    let machines = [0, 1, 2].map(|number| Machine {
        board: BOARDS[number],
        card: &cards[number].0,
        boot: &cards[number].1,
        number,
    });
    let mut guests = machines.each_ref().map(|machine| {
        let mut guest = Guest::start(&lab, machine);
        if machine.board == "raspi3b" {
            machine.plug_usb_network();
        }
        guest.wait_ready();
        guest.wait_address(boot::is_leased);
        guest
    });
    for guest in &guests {
        let is_whole = |state: &serde_json::Value| (state["members"] == 3).then_some(());
        wait_result(guest, ("get_node_state", json!({})), is_whole);
    }
    crate::usb_disk::put(&guests[2], "lamp", "bright");
    guests
        .iter()
        .for_each(|guest| assert_control_point_is_answered(&lab, guest));
    put_file(&guests[2], "photo");

    plug(&machines[1], &blank_disk(&lab, "usb", 64 << 30));
    let (page, id) = (guests[2].endpoint(), guests[1].id().to_owned());
    lab.board(0).agent().run(move || set_up_disk(page, &id));
    wait_output(
        &mut guests[1],
        "find /run/medium -size +64k",
        "/store/large/",
    );

    guests[2].cut_power();
    for guest in &mut guests[..2] {
        let download = "wget -qO- http://127.0.0.1:38400/files/album/photo >/tmp/got; \
            yes photo | tr -d '\\n' | head -c 100000 | cmp - /tmp/got && echo sa''me";
        wait_output(guest, download, "same");
    }
}
