//! A USB disk labelled ROUNDEL holds the guest's store. The disk is hot-plugged, pulled, missing at
//! boot, and plugged in again. A disk that is too small is ignored.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{self, Guest, Machine};

/// Deadline to stop roundel, copy the store and start roundel again: five times what it takes here.
const MOVE_TIME_MAX: Duration = Duration::from_secs(60);
/// Size of the disk. The store accepts no values with less than 96 MiB free.
const DISK_BYTES: u64 = 256 << 20;
/// Size of a disk that can never have 96 MiB free.
const SMALL_DISK_BYTES: u64 = 96 << 20;

/// Creates a sparse disk of zeros.
pub fn blank_disk(lab: &Lab, name: &str, bytes: u64) -> PathBuf {
    let path = lab.directory().join(name);
    let file = File::create(&path).and_then(|file| file.set_len(bytes));
    file.expect("there is room");
    path
}

/// Creates a disk with an ext4 file system labelled ROUNDEL.
pub fn disk(lab: &Lab, name: &str, bytes: u64) -> PathBuf {
    let path = blank_disk(lab, name, bytes);
    let status = Command::new("mke2fs")
        .args(["-q", "-t", "ext4", "-L", "ROUNDEL"])
        .arg(&path)
        .env("PATH", "/usr/sbin:/sbin:/usr/bin:/bin")
        .status();
    assert!(status.expect("mke2fs runs").success(), "the disk is made");
    path
}

pub fn plug(machine: &Machine<'_>, disk: &Path) {
    let (name, file) = (name_of(disk), json!({"driver": "file", "filename": disk}));
    let node = json!({"node-name": name, "driver": "raw", "file": file,
        "discard": "unmap", "detect-zeroes": "unmap"});
    machine.control("blockdev-add", &node);
    let device = json!({"driver": "usb-storage", "id": format!("stick-{name}"), "drive": name,
        "serial": name});
    machine.control("device_add", &device);
}

pub fn pull(machine: &Machine<'_>, disk: &Path) {
    let stick = format!("stick-{}", name_of(disk));
    machine.control("device_del", &json!({"id": stick}));
}

/// Returns the disk's name in QEMU.
fn name_of(disk: &Path) -> &str {
    disk.file_name()
        .and_then(|name| name.to_str())
        .expect("it was named here")
}

/// Waits until the store is mounted from the USB disk.
fn wait_on_disk(guest: &mut Guest<'_>) {
    let ((), took) = wait::until_timed("the store is on the disk", MOVE_TIME_MAX, || {
        let output = guest.shell("cat /run/medium.device; grep store /proc/mounts");
        let on = output.contains("/dev/sd") && output.contains(" /data/roundel/store ext4");
        on.then_some(()).ok_or(output)
    });
    println!("on the disk after {took:.1?}");
}

/// Waits until the guest responds, and returns the device that it reports for its store.
fn device(guest: &Guest<'_>) -> String {
    let medium = wait::until("the guest says where its store is", MOVE_TIME_MAX, || {
        let state = guest.call("get_node_state", json!({}));
        state.map_err(|error| format!("{error:?}"))
    });
    let medium = &medium["medium"];
    assert_eq!(medium["path"], "/data/roundel/store", "{medium}");
    medium["device"].as_str().unwrap_or_default().to_owned()
}

/// Asserts that a disk that is too small leaves the store on the card, and that the guest reports
/// why.
fn try_small_disk(machine: &Machine<'_>, guest: &mut Guest<'_>, disk: &Path) {
    plug(machine, disk);
    let (problems, took) = wait::until_timed("the guest tells of the disk", MOVE_TIME_MAX, || {
        let state = guest.call("get_node_state", json!({}));
        let problems = state.map_err(|error| format!("{error:?}"))?["problems"].to_string();
        problems
            .contains("too small")
            .then(|| problems.clone())
            .ok_or(problems)
    });
    println!("after {took:.1?}: {problems}");
    assert!(problems.contains("use a larger disk"), "{problems}");
    assert!(device(guest).starts_with("/dev/vda"), "{}", device(guest));
    wait_for_value(guest, "a", "before");
    put(guest, "a", "after the small disk");
    let output = guest.shell("ls /data/medium; roundel status; roundel doctor");
    assert!(output.contains("/data/medium: No such file"), "{output}");
    assert_eq!(
        output
            .matches("on /dev/vda4 (ext4), /data/roundel/store")
            .count(),
        2,
        "{output}"
    );
    pull(machine, disk);
}

pub fn wait_for_value(guest: &Guest<'_>, key: &str, value: &str) {
    let got = wait::until("the value is read", MOVE_TIME_MAX, || {
        guest.get(key).map_err(|error| format!("{key}: {error:?}"))
    });
    assert_eq!(got, value, "{key}");
}

pub fn put(guest: &Guest<'_>, key: &str, value: &str) {
    let put = json!({"key": key, "value": value});
    wait::until("the value is stored", MOVE_TIME_MAX, || {
        let done = guest.call("put", put.clone());
        done.map_err(|error| format!("{key}: {error:?}"))
    });
}

/// Waits until the guest is diskless and reports `reason`.
pub fn wait_diskless(guest: &Guest<'_>, reason: &str) {
    wait::until("the guest is diskless", MOVE_TIME_MAX, || {
        let call = |method| {
            let output = guest.call(method, json!({}));
            output.map_err(|error| format!("{error:?}"))
        };
        let problems = call("get_node_state")?["problems"].to_string();
        let store = call("get_node_stats")?["store"].to_string();
        match store.contains("diskless") && problems.contains(reason) {
            true => Ok(()),
            false => Err(format!("{problems} {store}")),
        }
    });
}

/// Checks what the package's udev rule would do under systemd for the disk in use.
fn check_package_rule(guest: &mut Guest<'_>) {
    guest.shell("mkdir -p /run/udev/rules.d; cp /boot/package.rules /run/udev/rules.d/61-it.rules");
    let device = guest.shell("basename $(cat /run/medium.device)");
    let output = guest.shell(
        "udevadm test -a add /sys/class/block/$(basename $(cat /run/medium.device)) 2>/dev/null | \
         grep -e WANTS -e UDISKS -e ^TAGS",
    );
    let device = device
        .lines()
        .map(str::trim)
        .find(|line| line.starts_with("sd"));
    let device = device.expect("it is a disk");
    assert!(
        output.contains(&format!("SYSTEMD_WANTS=roundel-medium@{device}.service")),
        "{output}"
    );
    assert!(output.contains("UDISKS_IGNORE=1"), "{output}");
    guest.shell("rm /run/udev/rules.d/61-it.rules");
}

/// Checks that the script that moves the store detects a roundel that is about to start, but not
/// one that has exited.
fn check_start_detection(guest: &mut Guest<'_>) {
    let output = guest.shell(
        "[ $(cat /run/starting) = $(pidof roundel) ] && echo is''-roundel; \
         cd /tmp; printf '#!/bin/sh\\necho $$ >/run/starting; sleep 3; :\\n' >supervise; \
         chmod 755 supervise; . /lib/roundel/medium-disk; ./supervise & \
         sleep 1; starts && echo about''-to-start; wait; starts || echo has''-ended; cd /",
    );
    for part in ["is-roundel", "about-to-start", "has-ended"] {
        assert!(output.contains(part), "{part}: {output}");
    }
}

#[test]
fn store_moves_to_usb_disk_and_missing_disk_is_reported() {
    let lab = Lab::new(ROUNDEL, "medium", 1);
    // The last boot waits 20 s for its disk. The boot deadline leaves no time to wait for DHCP too.
    let _dhcp = Dhcp::start(&lab);
    let card = guest::card(boot::image(), lab.directory());
    let rule = include_str!("../../udev/package/60-roundel-medium.rules");
    guest::write_boot_file(&card, "package.rules", rule);
    let files = boot::boot_files(&card, lab.directory());
    let machine = Machine {
        board: "aarch64-virt",
        card: &card,
        boot: &files,
        number: 0,
    };
    let small = disk(&lab, "small", SMALL_DISK_BYTES);
    let disk = disk(&lab, "usb", DISK_BYTES);
    let mut guest = Guest::start(&lab, &machine);
    guest.wait_ready();
    let id = guest.id().to_owned();
    put(&guest, "a", "before");
    try_small_disk(&machine, &mut guest, &small);

    // Cut the power while the store moves. It must be complete on either the card or the disk.
    plug(&machine, &disk);
    std::thread::sleep(Duration::from_millis(1_500));
    guest.cut_power();
    let mut guest = Guest::start(&lab, &machine);
    guest.wait_ready();
    plug(&machine, &disk);
    wait_on_disk(&mut guest);
    wait_for_value(&guest, "a", "after the small disk");
    assert!(device(&guest).starts_with("/dev/sd"), "{}", device(&guest));
    put(&guest, "b", "on the disk");
    check_package_rule(&mut guest);
    check_start_detection(&mut guest);
    let own = guest.shell("ls -A /data/roundel; cat /data/medium");
    assert!(
        own.contains("identity.pk8") && own.contains("roundel-"),
        "{own}"
    );

    pull(&machine, &disk);
    wait_diskless(&guest, "was unplugged");
    guest.cut_power();

    let mut guest = Guest::start(&lab, &machine);
    println!("ready without its disk after {:.1?}", guest.wait_ready());
    wait_diskless(&guest, "is missing");
    plug(&machine, &disk);
    wait_on_disk(&mut guest);
    wait_for_value(&guest, "a", "after the small disk");
    wait_for_value(&guest, "b", "on the disk");
    let state = guest.call("get_node_state", json!({})).expect("it answers");
    assert_eq!(state["hash"], id, "it is the board it was: {state}");
    guest.cut_power();
}
