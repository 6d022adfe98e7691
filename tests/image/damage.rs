//! A damaged data partition. If a backup superblock remains, the partition is repaired and the
//! board keeps its data; otherwise the board runs diskless. It reports both cases.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::boot::{self, Dhcp, RING_TIME_MAX};
use crate::guest::Guest;
use crate::usb_disk::{put, wait_diskless, wait_for_value};

/// Offset in the MBR of the data partition's start sector.
const DATA_START_AT: u64 = 446 + 3 * 16 + 8;
/// Offset and length of the primary ext4 superblock.
const SUPERBLOCK: (u64, usize) = (1_024, 1_024);

fn open(card: &Path) -> (File, u64) {
    let card = File::options().read(true).write(true).open(card);
    let card = card.expect("the card is a file");
    let mut sector = [0; 4];
    card.read_exact_at(&mut sector, DATA_START_AT)
        .expect("it has a table");
    (card, u64::from(u32::from_le_bytes(sector)) * 512)
}

/// Overwrites the primary superblock with zeros.
fn erase_superblock(card: &Path) {
    let (card, start) = open(card);
    let (at, length) = SUPERBLOCK;
    let mut found = [0; 2];
    // Check the magic number, to be sure that this is the superblock.
    card.read_exact_at(&mut found, start + at + 56)
        .expect("it is on the card");
    assert_eq!(found, [0x53, 0xef], "the partition is an ext4");
    card.write_all_at(&vec![0; length], start + at)
        .expect("it is on the card");
}

/// Zeroes the whole data partition, which is the last on the card.
fn erase_partition(card: &Path) {
    let (card, start) = open(card);
    let length = card.metadata().expect("it is open").len();
    card.set_len(start)
        .and_then(|()| card.set_len(length))
        .expect("there is room");
}

fn problems(guest: &Guest<'_>) -> String {
    let state = wait::until("the guest answers", RING_TIME_MAX, || {
        let state = guest.call("get_node_state", json!({}));
        state.map_err(|error| format!("{error:?}"))
    });
    state["problems"].to_string()
}

#[test]
fn a_damaged_data_partition_is_repaired() {
    let lab = Lab::new(ROUNDEL, "damage", 1);
    let _dhcp = Dhcp::start(&lab);
    let card = boot::write_card(&lab, boot::image(), 0);
    let mut guest = boot::power_on(&lab, 0, &card);
    guest.wait_ready();
    let id = guest.id().to_owned();
    put(&guest, "kept", "here");
    guest.cut_power();

    erase_superblock(&card.0);
    let mut guest = boot::power_on(&lab, 0, &card);
    let ready = guest.wait_ready();
    println!("ready {ready:.1?} after the power came, with the superblock lost");
    let reported = problems(&guest);
    assert!(
        reported.contains("was damaged and has been repaired"),
        "{reported}"
    );
    assert_eq!(guest.id(), id, "it is the board it was");
    wait_for_value(&guest, "kept", "here");
    put(&guest, "kept", "still");
    guest.cut_power();
}

#[test]
#[ignore = "boots twice: ./tests/run --long"]
fn a_lost_data_partition_leaves_the_board_diskless() {
    let lab = Lab::new(ROUNDEL, "lost", 1);
    let _dhcp = Dhcp::start(&lab);
    let card = boot::write_card(&lab, boot::image(), 0);
    let mut guest = boot::power_on(&lab, 0, &card);
    guest.wait_ready();
    put(&guest, "kept", "here");
    guest.cut_power();

    erase_partition(&card.0);
    let mut guest = boot::power_on(&lab, 0, &card);
    guest.wait_ready();
    wait_diskless(
        &guest,
        "data partition cannot be used, so this board stores no data",
    );
    let reported = problems(&guest);
    assert!(reported.contains("use a new SD card"), "{reported}");
    let console = guest.console();
    assert!(
        console.contains("cannot be used"),
        "the console says so: {console}"
    );
}
