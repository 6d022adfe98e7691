//! Each fault gives one alarm and one all-clear. `tests/service` has the timing and the splits.

use std::fs;
use std::net::TcpListener;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nix::sys::signal::Signal::SIGKILL;
use roundel_test_support::inbox::Inbox;
use roundel_test_support::namespace::{self, isolated};
use roundel_test_support::wait::until_true;
use serde_json::json;

use crate::card::Card;
use crate::home::{DEADLINE, Home};

const BYTES: usize = 700_000;

/// Runs a test in rings of these sizes at once. The first board's data is on the card.
fn in_rings(sizes: &[usize], test: fn(&mut Home, &Card, &Inbox)) {
    let run = |size| {
        let (card, mut home) = (Card::new(600), Home::new(size));
        home.data[0] = card.data();
        home.start_all();
        home.upload(0, "private-name", BYTES);
        home.settle();
        let inbox = Inbox::serve(TcpListener::bind("127.0.0.1:0").unwrap());
        notify(&home, 0, &["add", &inbox.url, "--after", "8s"]);
        notify(&home, 0, &["test"]);
        inbox.expect("test", "a test from board");
        test(&mut home, &card, &inbox);
        inbox.expect_silence(Duration::from_secs(5));
    };
    std::thread::scope(|scope| {
        for &size in sizes {
            scope.spawn(move || isolated(|| run(size)));
        }
    });
}

fn notify(home: &Home, at: usize, arguments: &[&str]) -> String {
    let (code, text) = home.cli(at, &[&["notify"], arguments].concat());
    assert!(code == Some(0) && !text.contains("secret"), "{text}");
    text
}

/// A sender that is killed before this may cause a duplicate.
fn wait_until_saved(home: &Home) {
    until_true("a board has saved the delivery", DEADLINE, || {
        let saved = fs::read_to_string(home.data[1].join("notifications"));
        saved.is_ok_and(|it| it.contains("\"is_reported\":true"))
    });
}

#[test]
fn killed_sender_is_reported_although_the_receiver_is_down_at_first() {
    in_rings(&[2, 3], |home, _, inbox| {
        let mut boards = home.running();
        boards.sort_by_key(|at| home.board(*at).ready_field("id"));
        home.call(boards[0], "set_label", json!(["Küche"]));
        inbox.refusals.store(2, Ordering::SeqCst);
        home.stop(boards[0], SIGKILL);
        until_true("the failure shows", DEADLINE, || {
            notify(home, boards[1], &["list"]).contains("answers 503")
        });
        let text = inbox.expect("problem", "Küche (board) ");
        assert!(text.contains(&format!("instead of {}.", boards.len())));
        assert!(text.contains("is offline. Check its power"));
        home.start(boards[0]);
        inbox.expect("resolved", "Küche (board) is back online.");
    });
}

#[test]
fn dead_disk_is_reported() {
    in_rings(&[2, 3], |home, card, inbox| {
        // The board tries its disk for some seconds before it goes offline. Both problems share a
        // message only if they begin within half the delay.
        notify(home, 0, &["add", &inbox.url, "--after", "32s"]);
        card.cut_power();
        home.cli(1, &["put", "k", "v"]);
        inbox.expect("problem", "has failed");
        wait_until_saved(home);
        home.stop(0, SIGKILL);
        card.remount();
        home.start(0);
        inbox.expect("resolved", "The disk of board has failed");
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn only_board_reports_its_own_dead_disk() {
    in_rings(&[1], |home, card, inbox| {
        card.cut_power();
        home.cli(0, &["put", "k", "v"]);
        inbox.expect("problem", "no working disk");
    });
}

#[test]
fn full_disk_and_damaged_file_are_reported_once_across_a_restart() {
    in_rings(&[2, 3], |home, card, inbox| {
        let filler = card.path().join("filler");
        namespace::run("fallocate", &["-l", "300M", filler.to_str().unwrap()]);
        home.cli(1, &["check", "--file-replicas", "3"]);
        home.cli(1, &["status"]);
        inbox.expect("problem", "New files get");
        wait_until_saved(home);
        home.kill_all();
        for at in 0..home.boards.len() {
            fs::remove_file(home.first_block(at, "private-name")).unwrap();
            home.spawn(at);
        }
        home.boards
            .iter_mut()
            .flatten()
            .for_each(|it| it.wait_ready());
        let text = inbox.expect("problem", "Parts of 1 file are damaged");
        assert!(
            !text.contains("private-name") && !text.contains("room"),
            "{text}"
        );
        fs::remove_file(filler).unwrap();
        inbox.expect("resolved", "New files get");
        home.upload(0, "private-name", BYTES);
        inbox.expect("resolved", "Parts of 1 file");
    });
}

#[test]
fn loss_of_the_third_replica_is_sent_once_and_is_no_problem() {
    in_rings(&[3], |home, card, inbox| {
        let filler = card.path().join("filler");
        namespace::run("fallocate", &["-l", "300M", filler.to_str().unwrap()]);
        inbox.expect("notice", "You need not do anything");
        home.cli(1, &["status"]);
        assert_eq!(home.call(1, "get_health", json!({}))["problems"], json!([]));
        fs::remove_file(filler).unwrap();
        inbox.expect_silence(Duration::from_secs(10));
    });
}

#[test]
fn ring_that_uploads_have_filled_is_reported() {
    in_rings(&[1], |home, card, inbox| {
        let filler = card.path().join("filler");
        let room = home.call(0, "get_file_state", json!({}))["room_bytes"]
            .as_u64()
            .unwrap();
        let length = (room - 45_000_000).to_string();
        namespace::run("fallocate", &["-l", &length, filler.to_str().unwrap()]);
        home.upload(0, "first", 25_000_000);
        inbox.expect("problem", "The ring is nearly full");
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(25_000_000).unwrap();
        let (_, text) = home.cli(0, &["cp", file.path().to_str().unwrap(), "ring:album/b"]);
        assert!(text.contains("no room"), "{text}");
        inbox.expect("problem", "/presentation#/overview/ring_full");
        home.wait_for_status(0, "refuses uploads");
        fs::remove_file(filler).unwrap();
        inbox.expect("resolved", "The ring is full");
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn stopped_backup_is_reported_until_more_than_a_lock_is_written() {
    in_rings(&[2, 3], |home, _, inbox| {
        notify(home, 0, &["expect", "ring:album", "20s"]);
        home.wait_for_status(1, "No backup has finished in the bucket album");
        home.upload(0, "locks/1", 10);
        inbox.expect("problem", "the bucket album since");
        home.upload(1, "snapshots/1", 10);
        until_true("the write counts", DEADLINE, || {
            !notify(home, 0, &["list"]).contains("overdue")
        });
        notify(home, 0, &["expect", "album", "3d"]);
        inbox.expect("resolved", "The backup of album is overdue");
    });
}
