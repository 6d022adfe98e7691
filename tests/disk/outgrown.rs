//! Boards whose disks differ in size: restic backs up, and the replicas on the disks are counted.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::PathBuf;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::signal::Signal;
use roundel_test_support::file_campaign::block_files;
use roundel_test_support::namespace::{isolated, text};
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::card::Card;
use crate::home::{DEADLINE, Home};

/// The room for files on an SD card and on a disk, in MiB.
const CARD: u64 = 3;
const DISK: u64 = 120;
/// The free space that files leave, with the store's reserve.
const UNUSED_MIB: u64 = 48 + 96 + 256;

struct Shelf {
    // Declared first, so that the boards end before their cards are unmounted.
    home: Home,
    cards: Vec<Card>,
    key: Value,
}

impl Shelf {
    /// Forms a ring of boards with this much room, and creates a repository.
    fn new(rooms_mib: &[u64]) -> Self {
        let mut shelf = Shelf {
            home: Home::new(4),
            cards: Vec::new(),
            key: Value::Null,
        };
        rooms_mib.iter().for_each(|mib| shelf.plug_in(*mib));
        shelf.key = shelf.home.call(0, "make_s3_key", json!(["write"]));
        shelf.restic(&["init"]);
        fs::create_dir(shelf.home.path("source")).unwrap();
        shelf
    }

    fn plug_in(&mut self, room_mib: u64) {
        let (at, card) = (self.cards.len(), Card::new(768));
        let stats = nix::sys::statvfs::statvfs(&card.path()).unwrap();
        let free_bytes = stats.blocks_available() * stats.fragment_size();
        let length = (free_bytes - ((UNUSED_MIB + room_mib) << 20)) as i64;
        let ballast = File::create(card.path().join("ballast")).unwrap();
        fallocate(ballast, FallocateFlags::empty(), 0, length).unwrap();
        self.home.data[at] = card.data();
        self.cards.push(card);
        self.home.start(at);
        until("the board is a member", DEADLINE, || {
            let state = self.home.call(0, "get_cluster_state", json!({}));
            let nodes = state["cluster"]["nodes"].as_array().map_or(0, Vec::len);
            let has_joined = nodes == at + 1 && state["cluster"]["settled"] == true;
            has_joined.then_some(()).ok_or(state.to_string())
        });
    }

    fn restic(&self, arguments: &[&str]) {
        let repository = format!("s3:http://{}/laptop", self.home.board(0).address);
        let output = process::command("restic")
            .args(["--no-cache", "--repo", &repository])
            .args(arguments)
            .env("RESTIC_PASSWORD", "secret")
            .env(
                "AWS_ACCESS_KEY_ID",
                self.key["access_key"].as_str().unwrap(),
            )
            .env(
                "AWS_SECRET_ACCESS_KEY",
                self.key["secret_key"].as_str().unwrap(),
            )
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", text(&output));
    }

    /// Backs up this many MiB of new data.
    fn back_up(&self, mib: u64) {
        let source = self.home.path("source");
        let mut random = File::open("/dev/urandom").unwrap().take(mib << 20);
        std::io::copy(&mut random, &mut File::create(source.join("film")).unwrap()).unwrap();
        self.restic(&["backup", source.to_str().unwrap()]);
    }

    /// Returns the number of blocks that have one replica, two, three and four.
    fn replicas(&self) -> [usize; 4] {
        let mut holders: BTreeMap<PathBuf, usize> = BTreeMap::new();
        for file in self.cards.iter().flat_map(|it| block_files(&it.data())) {
            *holders.entry(file.file_name().unwrap().into()).or_default() += 1;
        }
        [1, 2, 3, 4].map(|count| holders.values().filter(|it| **it == count).count())
    }

    /// Waits until the replicas are as expected, and the ring's figures agree with them.
    fn wait_for_replicas(&self, is_expected: impl Fn([usize; 4]) -> bool) {
        until("the replicas are as expected", DEADLINE, || {
            let (real, state) = (
                self.replicas(),
                self.home.call(0, "get_file_state", json!({})),
            );
            let shown = state["bytes_by_replicas"].as_array().unwrap().iter();
            let mut shown = Vec::from_iter(shown.map(|it| (it.as_u64().unwrap() >> 19) as usize));
            // An estimate counts a third replica only where the sizes prove one.
            if let ([_, two, three], true) = (&mut shown[..], state["estimated"] == true) {
                let unproved = real[2].saturating_sub(*three).min(*two);
                (*two, *three) = (*two - unproved, *three + unproved);
            }
            let mut blocks = shown.into_iter().zip(real);
            let is_true = blocks.all(|(shown, real)| shown.abs_diff(real) <= 4 + real / 8);
            (is_expected(real) && is_true)
                .then_some(())
                .ok_or(format!("{real:?}: {state}"))
        });
    }
}

#[test]
fn card_beside_one_disk_stops_no_backup() {
    isolated(|| {
        let mut shelf = Shelf::new(&[DISK]);
        shelf.back_up(8);
        shelf.plug_in(CARD);
        shelf.back_up(8);
        shelf.wait_for_replicas(|[one, two, ..]| one >= 20 && two > 0);
        for at in 0..2 {
            let status = shelf.home.wait_for_status(at, "only one copy");
            assert!(status.contains("free with one replica"), "{status}");
        }
        shelf.restic(&["check", "--read-data"]);
    });
}

#[test]
fn card_beside_three_disks_costs_no_replica() {
    isolated(|| {
        let mut shelf = Shelf::new(&[DISK; 3]);
        shelf.back_up(12);
        shelf.plug_in(CARD);
        shelf.back_up(8);
        shelf.wait_for_replicas(|replicas| matches!(replicas, [0, 0, (40..), 0]));
        shelf.home.wait_for_status(3, "none");
        assert_eq!(
            shelf.home.call(3, "get_health", json!({}))["problems"],
            json!([])
        );

        // The last of three disks gives the files back, with or without the card.
        (1..3).for_each(|at| shelf.home.stop(at, Signal::SIGKILL));
        shelf.home.wait_for_status(0, "Backups have stopped");
        let key = json!({"scope": "read", "restore": true});
        shelf.key = shelf.home.call(0, "make_s3_key", key);
        shelf.restic(&["check", "--no-lock", "--read-data"]);
    });
}

#[test]
fn card_beside_two_disks_stops_no_backup_when_one_dies() {
    isolated(|| {
        let mut shelf = Shelf::new(&[DISK; 2]);
        shelf.back_up(8);
        shelf.plug_in(CARD);
        shelf.wait_for_replicas(|[one, two, three, _]| one == 0 && two > 0 && three > 0);
        shelf.home.stop(1, Signal::SIGKILL);
        shelf.back_up(8);
        shelf.restic(&["check", "--read-data"]);
        shelf.home.start(1);
        shelf.wait_for_replicas(|[one, two, ..]| one == 0 && two >= 20);
    });
}

#[test]
fn two_large_disks_beside_two_full_ones_bring_most_of_the_possible_room() {
    isolated(|| {
        let mut shelf = Shelf::new(&[15, 15]);
        shelf.back_up(12);
        for at in 0..2 {
            shelf.home.wait_for_status(at, "nearly full");
        }
        [60, 60].into_iter().for_each(|mib| shelf.plug_in(mib));
        // Two replicas allow 75 MiB.
        shelf.back_up(45);
        shelf.wait_for_replicas(|[one, two, three, _]| one == 0 && two + three >= 2 * 57);
    });
}
