//! The first boot from large SD cards, a USB disk and an NVMe disk.

use std::fs::File;
use std::net::UdpSocket;
use std::time::{Duration, Instant};

use roundel_test_support::wait;
use serde_json::json;

use crate::disk_setup::listed;
use crate::guest::{CARD_BYTES, Guest};
use crate::lone::{Lone, STEP_TIME_MAX, wait_output, wait_problems};
use crate::usb_disk::{blank_disk, put, wait_for_value};

const DATA_GIB: &str = "df -k /data | awk 'END { print int($2 / 1048576) \" GiB\" }'";

fn flash(lone: &Lone, gib: u64) {
    lone.flash();
    let card = File::options().write(true).open(&lone.card);
    card.and_then(|it| it.set_len(gib << 30))
        .expect("a sparse file");
}

fn written_mib(lone: &Lone) -> u64 {
    let drives = lone.machine().control("query-blockstats", &json!({}));
    let card = drives
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["device"] == "card");
    card.unwrap()["stats"]["wr_bytes"].as_u64().unwrap() >> 20
}

fn wait_for_ssdp_answer(lone: &Lone) {
    let address = lone.lab.board(0).address();
    lone.lab.board(0).agent().run(move || {
        let socket = UdpSocket::bind((address, 0)).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_millis(500)))
            .unwrap();
        let search = "M-SEARCH * HTTP/1.1\r\nHOST: 239.255.255.250:1900\r\n\
            MAN: \"ssdp:discover\"\r\nMX: 1\r\nST: upnp:rootdevice\r\n\r\n";
        wait::until_true("an SSDP answer", STEP_TIME_MAX, || {
            socket
                .send_to(search.as_bytes(), "239.255.255.250:1900")
                .unwrap();
            socket.recv(&mut [0; 2_048]).is_ok()
        });
    });
}

#[test]
fn first_boot_writes_little_whatever_the_size_of_the_card() {
    let lone = Lone::new("first-boot");
    for (gib, grown) in [(1, "0 GiB"), (256, "254 GiB"), (8, "7 GiB")] {
        flash(&lone, gib);
        let start = Instant::now();
        let mut guest = Guest::start(&lone.lab, &lone.machine());
        wait_for_ssdp_answer(&lone);
        let mib = written_mib(&lone);
        println!(
            "{gib} GiB: SSDP answers after {:.1?} and {mib} MiB",
            start.elapsed()
        );
        wait_output(&mut guest, DATA_GIB, grown);
        if gib == 8 {
            // The kernel clears the inode tables in the background.
            wait_output(
                &mut guest,
                "pidof ext4lazyinit || echo en''ded; sync",
                "ended",
            );
            let mib = written_mib(&lone);
            println!("8 GiB: {mib} MiB in all");
            assert!(mib <= 64, "{mib} MiB");
        }
        guest.cut_power();
    }
}

#[test]
fn power_cuts_while_the_data_partition_grows_are_harmless() {
    let lone = Lone::new("grow-cut");
    flash(&lone, 256);
    for mib in [1, 3] {
        let mut guest = Guest::start(&lone.lab, &lone.machine());
        wait::until_true("the guest writes", STEP_TIME_MAX, || {
            lone.machine().is_controllable() && written_mib(&lone) >= mib
        });
        guest.cut_power();
    }
    let mut guest = lone.start(&[]);
    wait_output(&mut guest, DATA_GIB, "254 GiB");
    wait_problems(&guest, "[]");
    put(&guest, "a", "b");
}

#[test]
fn image_boots_from_usb_and_from_nvme() {
    let mut lone = Lone::new("boot-disk");
    let drive = format!("if=none,id=ssd,format=raw,file={}", lone.card.display());
    lone.card = blank_disk(&lone.lab, "other", 1 << 20);
    lone.add_kernel_option("usb-storage.quirks=152d:0578:u");
    let mut guest = lone.start(&["-drive", &drive, "-device", "usb-storage,drive=ssd"]);
    put(&guest, "from", "usb");
    wait_output(
        &mut guest,
        "cat /sys/module/usb_storage/parameters/quirks",
        "152d:0578:u",
    );
    let disk = listed(&guest, CARD_BYTES);
    assert!(
        disk["boot"] == true && disk["name"] == "boot disk",
        "{disk}"
    );
    guest.cut_power();

    let mut guest = lone.start(&["-drive", &drive, "-device", "nvme,serial=1,drive=ssd"]);
    wait_output(&mut guest, "df /data", "nvme0n1p4");
    wait_for_value(&guest, "from", "usb");
    assert_eq!(listed(&guest, CARD_BYTES)["boot"], true);
}
