//! Tests of the lab itself, with plain sockets in place of boards.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;

use crate::ROUNDEL;

const PORT: u16 = 38_400;

/// Accepts connections on a host for the lifetime of the lab.
fn listen(lab: &Lab, board: usize) {
    lab.board(board).agent().run(|| {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).expect("the port is free");
        std::thread::spawn(move || listener.incoming().for_each(drop));
    });
}

fn reaches(lab: &Lab, from: usize, to: usize) -> Result<(), String> {
    let to = SocketAddr::from((lab.board(to).address(), PORT));
    let connect = move || TcpStream::connect_timeout(&to, Duration::from_millis(200));
    let connected = lab.board(from).agent().run(connect);
    connected
        .map(drop)
        .map_err(|error| format!("board {from} to {to}: {error}"))
}

#[test]
fn lab_of_thirty_is_built_quickly_and_cleaned_up() {
    roundel_test_support::load::wait_for_room();
    let start = Instant::now();
    let lab = Lab::new(ROUNDEL, "thirty", 30);
    let built = start.elapsed();
    listen(&lab, 29);
    let check = || reaches(&lab, 0, 29);
    wait::until(
        "the last board answers the first",
        Duration::from_secs(2),
        check,
    );
    let last = Path::new("/run/netns").join(lab.board(29).namespace());
    assert!(last.exists(), "{last:?}");
    drop(lab);
    println!(
        "30 boards: built in {built:?}, all with removal {:?}",
        start.elapsed()
    );
    assert!(built < Duration::from_secs(15));
    assert!(!last.exists(), "{last:?}");
}

#[test]
fn forty_hosts_all_reach_each_other() {
    // They need 1,560 ARP entries, which is more than Linux allows without tests/neighbours.sh.
    let lab = Lab::new(ROUNDEL, "forty", 40);
    (0..40).for_each(|board| listen(&lab, board));
    for (from, to) in (0..40).flat_map(|from| (0..from).map(move |to| (from, to))) {
        let check = || reaches(&lab, from, to);
        wait::until("a connection", Duration::from_secs(4), check);
    }
}

#[test]
fn partition_blocks_only_traffic_between_groups_and_heals() {
    let lab = Lab::new(ROUNDEL, "cut", 4);
    (0..4).for_each(|board| listen(&lab, board));
    let deadline = Duration::from_secs(3);
    wait::until("they meet", deadline, || {
        reaches(&lab, 0, 2).and(reaches(&lab, 3, 1))
    });
    lab.partition(&[&[0, 1], &[2, 3]]);
    assert!(reaches(&lab, 0, 2).is_err() && reaches(&lab, 3, 1).is_err());
    assert_eq!(reaches(&lab, 0, 1).and(reaches(&lab, 3, 2)), Ok(()));
    lab.heal();
    wait::until("they meet again", deadline, || {
        reaches(&lab, 0, 2).and(reaches(&lab, 3, 1))
    });
}

#[test]
fn cable_can_be_unplugged_and_replugged() {
    let lab = Lab::new(ROUNDEL, "cable", 2);
    listen(&lab, 1);
    let deadline = Duration::from_secs(5);
    wait::until("they meet", deadline, || reaches(&lab, 0, 1));
    lab.set_cable(1, false);
    assert!(reaches(&lab, 0, 1).is_err());
    lab.set_cable(1, true);
    wait::until("they meet again", deadline, || reaches(&lab, 0, 1));
}

#[test]
fn multicast_is_delivered_and_can_be_dropped_without_affecting_unicast() {
    let group = Ipv4Addr::new(239, 255, 255, 250);
    let lab = Lab::new(ROUNDEL, "multicast", 2);
    let receiver = lab.board(1).agent().run(move || {
        let socket = UdpSocket::bind((group, PORT)).expect("the port is free");
        socket
            .join_multicast_v4(&group, &Ipv4Addr::UNSPECIFIED)
            .expect("there is a route");
        socket
            .set_read_timeout(Some(Duration::from_millis(200)))
            .expect("it is not zero");
        socket
    });
    let address = lab.board(0).address();
    let send = || {
        lab.board(0).agent().run(move || {
            let socket = UdpSocket::bind((address, 0)).expect("the address is there");
            socket
                .send_to(b"x", (group, PORT))
                .expect("there is a route");
        });
        receiver
            .recv(&mut [0; 9])
            .map_err(|error| error.to_string())
    };
    wait::until("multicast arrives", Duration::from_secs(3), send);
    lab.lose_multicast(100);
    assert!(send().is_err());
    listen(&lab, 1);
    assert_eq!(reaches(&lab, 0, 1), Ok(()));
    lab.lose_multicast(0);
    wait::until("multicast arrives again", Duration::from_secs(3), send);
}

#[test]
fn error_in_a_log_fails_the_test_unless_it_was_expected() {
    let lab = |expected: bool| {
        let lab = Lab::new(ROUNDEL, "errors", 0);
        let line = "2026-01-01T00:00:00Z ERROR roundel: planted\nINFO an ERROR of others here\n";
        std::fs::write(lab.directory().join("n.log"), line).unwrap();
        if expected {
            lab.expect_error("planted");
        }
        let directory = lab.directory().to_owned();
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(move || drop(lab)));
        let _ = std::fs::remove_dir_all(directory);
        ended
    };
    assert!(lab(false).is_err());
    assert!(lab(true).is_ok());
}
