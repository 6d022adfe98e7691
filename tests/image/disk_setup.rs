//! Disks that an owner without a Linux computer plugs in: foreign ones, blank ones, and one with
//! the store of a dead SD card.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::guest::Guest;
use crate::lone::{
    Lone, assert_has_file, call_as_owner, put_file, request, wait_output, wait_problems,
    wait_result,
};
use crate::usb_disk::{blank_disk, disk, plug, pull, put, wait_for_value};

const MIB: u64 = 1 << 20;

/// Waits until the guest lists a disk of this size, and returns its entry.
pub fn listed(guest: &Guest<'_>, bytes: u64) -> Value {
    wait_result(guest, ("get_machine", json!({})), |machine| {
        let disks = machine["storage"]["disks"].as_array()?;
        disks.iter().find(|it| it["bytes"] == bytes).cloned()
    })
}

/// Waits until the text of the guest's task contains `text`.
pub fn wait_task(guest: &Guest<'_>, text: &str) {
    wait_result(guest, ("get_machine", json!({})), |machine| {
        let task = machine["storage"]["task"]["text"].as_str()?;
        task.contains(text).then_some(())
    });
}

fn confirmed(disk: &Value) -> Value {
    json!({"disk": disk["id"], "name": disk["name"]})
}

fn erase_and_use(guest: &mut Guest<'_>, bytes: u64) {
    let disk = listed(guest, bytes);
    request(guest, "erase_disk", confirmed(&disk));
    let name = disk["name"].as_str().expect("a name");
    wait_task(guest, &format!("is now on {name}"));
    assert_eq!(listed(guest, bytes)["in_use"], true);
}

/// Asserts that the daemon refuses to erase `disk`, and that root would not trust it either.
fn assert_not_erased(guest: &mut Guest<'_>, disk: &Value, by_daemon: &str, by_root: &str) {
    let response = call_as_owner(guest, "erase_disk", confirmed(disk));
    assert!(response.contains(by_daemon), "{response}");
    guest.shell(&format!(
        "echo erase {} >/run/roundel/medium.fifo",
        disk["id"]
    ));
    wait_task(guest, by_root);
}

/// Runs a shell script with the disk's path as `$0`.
fn reformat(disk: &Path, script: &str) {
    let output = Command::new("sh").args(["-euc", script]).arg(disk).output();
    let output = output.expect("a shell runs");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn foreign_disks_are_listed_and_never_written() {
    let lone = Lone::new("foreign");
    let mut guest = lone.start(&[]);
    let machine = lone.machine();
    for (name, mib, script, shown) in [
        ("ntfs", 300, "mkntfs -q -F -Q -L ROUNDEL $0", "ntfs"),
        // The superblock of the whole disk survives a new partition table.
        ("mbr", 301, "echo type=7 | sfdisk --wipe never $0", "kind"),
        ("ext4", 302, "e2label $0 'Fotos\"<b>ä\\'", "ä"),
    ] {
        let file = disk(&lone.lab, name, mib * MIB);
        reformat(&file, script);
        let modified = || fs::metadata(&file).unwrap().modified().unwrap();
        let before = modified();
        plug(&machine, &file);
        let entry = listed(&guest, mib * MIB);
        assert!(entry["volumes"].to_string().contains(shown), "{entry}");
        let refused = guest.call("erase_disk", confirmed(&entry));
        assert!(
            format!("{refused:?}").contains("Unauthorized"),
            "{refused:?}"
        );
        if name == "ntfs" {
            wait_problems(&guest, "left untouched");
        }
        pull(&machine, &file);
        wait_problems(&guest, "[]");
        assert_eq!(modified(), before, "{name} was written to");
    }
    let card = listed(&guest, crate::guest::CARD_BYTES);
    assert_not_erased(&mut guest, &card, "boots from", "is in use");
    request(&mut guest, "shut_down_machine", json!({}));
    guest.wait_restart(crate::lone::STEP_TIME_MAX);
    assert!(guest.console().contains("Power down"));
}

#[test]
fn store_moves_to_the_disk_that_was_shown_and_on_to_four_terabytes() {
    const LARGE: u64 = 4_000_787_030_016;
    let lone = Lone::new("erase");
    let (machine, mut guest) = (lone.machine(), lone.start(&[]));
    put_file(&guest, "first");
    let shown = blank_disk(&lone.lab, "shown", 400 * MIB);
    plug(&machine, &shown);
    let entry = listed(&guest, 400 * MIB);
    pull(&machine, &shown);
    plug(&machine, &blank_disk(&lone.lab, "swapped", 500 * MIB));
    listed(&guest, 500 * MIB);
    assert_not_erased(&mut guest, &entry, "unplugged", "no longer attached");
    assert_eq!(listed(&guest, 500 * MIB)["volumes"], json!([]));

    erase_and_use(&mut guest, 500 * MIB);
    let entry = listed(&guest, 500 * MIB);
    assert_not_erased(&mut guest, &entry, "holds this board's data", "is in use");
    put_file(&guest, "second");
    let large = blank_disk(&lone.lab, "large", LARGE);
    plug(&machine, &large);
    erase_and_use(&mut guest, LARGE);
    assert!(listed(&guest, 500 * MIB)["old_stores"][0].is_object());
    wait_problems(&guest, "[]");

    request(&mut guest, "restart_machine", json!({}));
    guest.wait_restart(crate::lone::STEP_TIME_MAX);
    assert!(guest.console().contains("Restarting system"));
    let drive = format!(
        "if=none,id=large,format=raw,detect-zeroes=on,file={}",
        large.display()
    );
    let mut guest = lone.start(&["-drive", &drive, "-device", "usb-storage,drive=large"]);
    assert_has_file(&guest, "first");
    assert_has_file(&guest, "second");
    wait_output(&mut guest, "df -h /data/roundel/store", "3.6T");
}

#[test]
fn lone_board_with_a_new_card_continues_with_its_old_store() {
    let lone = Lone::new("reflash");
    let (machine, mut guest) = (lone.machine(), lone.start(&[]));
    let file = disk(&lone.lab, "usb", 500 * MIB);
    plug(&machine, &file);
    wait_task(&guest, "is now on");
    put_file(&guest, "photo");
    put(&guest, "strong/owner", "me");
    guest.cut_power();

    lone.flash();
    let mut guest = lone.start(&[]);
    plug(&machine, &file);
    wait_task(&guest, "is now on");
    wait_problems(&guest, "holds an old store");
    let old = listed(&guest, 500 * MIB)["old_stores"][0].clone();
    assert!(old["bytes"].as_u64() > Some(100_000), "{old}");
    assert!(
        old["modified_ms"].as_u64() > Some(1_700_000_000_000),
        "{old}"
    );
    request(&mut guest, "use_old_store", json!({"store": old["id"]}));
    wait_task(&guest, "continues with the old store");
    assert_has_file(&guest, "photo");

    let response = call_as_owner(&mut guest, "delete_old_store", json!({"store": old["id"]}));
    assert!(response.contains("no attached disk has"), "{response}");
    let interim = listed(&guest, 500 * MIB)["old_stores"][0]["id"].clone();
    request(&mut guest, "delete_old_store", json!({"store": interim}));
    wait_task(&guest, "was deleted");
    wait_problems(&guest, "[]");
    wait_for_value(&guest, "strong/owner", "me");
    assert_has_file(&guest, "photo");
}

#[test]
#[ignore = "boots six times: ./tests/run --long"]
fn power_cut_at_each_step_of_a_move_leaves_a_complete_store() {
    let lone = Lone::new("move-cut");
    let (machine, mut guest) = (lone.machine(), lone.start(&[]));
    let files = [("one", 500), ("two", 600)].map(|it| blank_disk(&lone.lab, it.0, it.1 * MIB));
    files.iter().for_each(|file| plug(&machine, file));
    let steps = [
        "pidof mke2fs",
        "pidof rsync",
        "grep -q verifying /run/roundel/disks.json",
        "[ -L /run/medium.lock ]",
        "! cmp -s /data/medium /tmp/before",
    ];
    for (number, condition) in steps.into_iter().enumerate() {
        put_file(&guest, &format!("file{number}"));
        let spare = [500, 600].map(|mib| listed(&guest, mib * MIB));
        let spare = spare.iter().find(|it| it["in_use"] == false).unwrap();
        // The reset drops everything that has not reached a disk.
        guest.shell(&format!(
            "cp /data/medium /tmp/before; \
             (until {condition}; do :; done; echo b >/proc/sysrq-trigger) & :"
        ));
        request(&mut guest, "erase_disk", confirmed(spare));
        guest.wait_restart(Duration::from_secs(300));
        guest = lone.start(&[]);
        files.iter().for_each(|file| plug(&machine, file));
        // If the store is still on the card, a disk that was formatted in time is adopted.
        let disks = json!([500, 600].map(|mib| listed(&guest, mib * MIB)));
        if disks.to_string().contains("ROUNDEL") {
            wait_result(&guest, ("get_machine", json!({})), |machine| {
                let storage = &machine["storage"];
                let has_store = |it: &Value| it["in_use"] == true && it["boot"] == false;
                let has_moved = storage["disks"].as_array()?.iter().any(has_store);
                (has_moved && storage["task"]["state"] != "running").then_some(())
            });
        }
        (0..=number).for_each(|it| assert_has_file(&guest, &format!("file{it}")));
    }
}
