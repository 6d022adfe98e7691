//! A disk that stops responding while it stays plugged in, and a USB adapter that has only UAS.

use crate::disk_setup::wait_task;
use crate::guest::Guest;
use crate::lone::{Lone, assert_has_file, put_file, wait_output, wait_problems};
use crate::usb_disk::disk;

const QUIRKS: &str = "cat /sys/module/usb_storage/parameters/quirks";

fn take_offline(guest: &mut Guest<'_>) {
    guest.shell("echo offline >$(echo /sys/block/sd?/device/state)");
}

#[test]
fn failed_disk_is_reported_and_used_again() {
    let lone = Lone::new("offline");
    let file = disk(&lone.lab, "usb", 600 << 20);
    let drive = format!("if=none,id=usb,format=raw,file={}", file.display());
    let mut guest = lone.start(&["-drive", &drive, "-device", "usb-storage,drive=usb"]);
    wait_task(&guest, "is now on");
    put_file(&guest, "before");

    // The disk stays offline, however often its adapter is reset.
    let rule = r#"ACTION=="add", KERNEL=="sd?", ATTR{device/state}="offline""#;
    guest.shell(&format!(
        "mkdir -p /run/udev/rules.d; echo '{rule}' >/run/udev/rules.d/0.rules; udevadm control -R"
    ));
    take_offline(&mut guest);
    wait_problems(&guest, "no working disk");
    let problems = wait_problems(&guest, "check its cable and power");
    assert!(!problems.contains("SD card"), "{problems}");
    wait_output(&mut guest, "cat /run/led", "fault");
    let url = format!("http://{}/healthz", guest.endpoint());
    let health = lone.lab.board(0).output("curl", &["-s", &url]);
    assert!(health.contains("\"problems\":2"), "{health}");
    guest.shell("rm /run/udev/rules.d/0.rules; udevadm control -R");
    wait_problems(&guest, "[]");
    assert_has_file(&guest, "before");

    put_file(&guest, "between");
    guest.shell("dmesg -c >/dev/null; echo test >$(echo /sys/fs/ext4/sd?/trigger_fs_error)");
    wait_output(&mut guest, "dmesg", "the store is on");
    wait_problems(&guest, "[]");
    assert_has_file(&guest, "between");
    put_file(&guest, "after");
}

#[test]
fn adapter_with_only_uas_is_used_and_the_owners_quirks_stay() {
    let lone = Lone::new("uas");
    lone.add_kernel_option("usb-storage.quirks=152d:0578:u");
    let file = disk(&lone.lab, "usb", 600 << 20);
    let drive = format!("if=none,id=usb,format=raw,file={}", file.display());
    let (adapter, unit) = ("usb-uas,id=uas", "scsi-hd,bus=uas.0,drive=usb");
    let mut guest = lone.start(&["-drive", &drive, "-device", adapter, "-device", unit]);
    wait_task(&guest, "is now on");
    guest.shell("dmesg -c >/dev/null");
    take_offline(&mut guest);
    wait_output(&mut guest, "dmesg", "the store is on");
    wait_output(&mut guest, QUIRKS, "\n152d:0578:u");
    wait_problems(&guest, "[]");
    put_file(&guest, "after");
}
