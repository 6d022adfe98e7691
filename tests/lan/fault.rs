//! Kills, restarts, partitions and pauses: no acknowledged write is lost, and no client gets "not
//! found" for a key that other boards store.

use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, StartOptions, leave_on_terminate};
use roundel_test_support::lab::ring::{self, Bucket};
use roundel_test_support::wait;

use crate::ROUNDEL;

#[test]
fn kill_of_any_one_of_five_loses_nothing_and_no_put_fails() {
    let lab = Lab::new(ROUNDEL, "kill", 5);
    let mut nodes = ring::form(&lab, 0..5);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 50);
    let kills = if wait::is_long() { 5 } else { 2 };
    for victim in 0..kills {
        let mut killed = nodes.remove(victim);
        killed.kill();
        let survivors = ring::ids(&nodes);
        // Quorum puts succeed before, during and after the failure is detected.
        let start = Instant::now();
        let knows = |node: &Node| node.sees_ring(&survivors).is_ok();
        while !nodes.iter().all(knows) {
            assert!(
                start.elapsed() < ring::SETTLE_TIMEOUT,
                "the kill of {} is known",
                killed.name
            );
            bucket.fill(&nodes, 10);
        }
        println!(
            "kill of {} known to all after {:?}",
            killed.name,
            start.elapsed()
        );
        bucket.fill(&nodes, 10);
        bucket.check(&nodes, Duration::from_secs(20));
        nodes.insert(victim, Node::start(&lab, victim));
        ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    }
    bucket.check(&nodes, Duration::from_secs(20));
    bucket.check_scan(&nodes[0]);
    println!("{} keys, {kills} kills, none lost", bucket.len());
}

#[test]
fn restart_of_all_nodes_keeps_all_data() {
    let lab = Lab::new(ROUNDEL, "restart", 5);
    // Boards that all try to leave at once are the harder case.
    (0..5).for_each(|board| leave_on_terminate(&lab, board));
    let mut nodes = ring::form(&lab, 0..5);
    let ids = ring::ids(&nodes);
    let mut bucket = Bucket::default();
    for graceful in [false, true] {
        bucket.fill(&nodes, 100);
        if graceful {
            let signal =
                |node: &Node| nix::sys::signal::kill(node.pid(), nix::sys::signal::Signal::SIGTERM);
            nodes.iter().for_each(|node| signal(node).expect("it runs"));
            for node in &mut nodes {
                let status = node.wait_exit(Duration::from_secs(70));
                assert!(status.success(), "{} ends with {status}", node.name);
            }
        } else {
            nodes.iter_mut().for_each(|node| node.kill());
        }
        drop(nodes);
        nodes = ring::form(&lab, 0..5);
        assert_eq!(ring::ids(&nodes), ids, "every board is who it was");
        bucket.check(&nodes, Duration::from_secs(20));
        bucket.check_scan(&nodes[0]);
    }
}

#[test]
fn partitioned_rings_never_report_false_not_found_and_merge_after_heal() {
    let lab = Lab::new(ROUNDEL, "partition", 5);
    let nodes = ring::form(&lab, 0..5);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 150);
    lab.partition(&[&[0, 1, 2], &[3, 4]]);
    let sides = [&nodes[..3], &nodes[3..]];
    for side in sides {
        ring::wait_for_ring(side, ring::SETTLE_TIMEOUT);
    }
    let (mut served, mut unavailable) = (0, 0);
    for side in sides {
        for (index, key) in bucket.keys().enumerate() {
            match side[index % side.len()].get(key) {
                Ok(_) => served += 1,
                Err(error) if error.code == ring::UNAVAILABLE => unavailable += 1,
                Err(error) => panic!("{key:?} in a partition: {error:?}"),
            }
        }
    }
    println!("in two halves: {served} reads served, {unavailable} unavailable, none denied");
    assert!(served > 0);
    let mut acknowledged = 0;
    for (number, side) in sides.into_iter().enumerate() {
        for put in 0..30 {
            let key = format!("key of side {number}, {put}");
            match bucket.put(&side[put % side.len()], &key) {
                Ok(_) => acknowledged += 1,
                Err(error) => assert_eq!(error.code, ring::UNAVAILABLE, "{error:?}"),
            }
        }
    }
    lab.heal();
    let healed = ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    println!("healed to one ring after {healed:?}; {acknowledged} of 60 puts went on meanwhile");
    bucket.check(&nodes, Duration::from_secs(60));
}

#[test]
fn paused_board_rejoins_without_data_loss() {
    let lab = Lab::new(ROUNDEL, "pause", 5);
    let nodes = ring::form(&lab, 0..5);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 50);
    nodes[2].set_paused(true);
    let others = || nodes.iter().filter(|node| node.index() != 2);
    let ids = ring::ids(others());
    wait::until("the others notice", ring::SETTLE_TIMEOUT, || {
        others().try_for_each(|node| node.sees_ring(&ids))
    });
    nodes[2].set_paused(false);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    bucket.check(&nodes, Duration::from_secs(20));
}

#[test]
fn ring_forms_with_33_percent_multicast_loss() {
    let lab = Lab::new(ROUNDEL, "loss", 5);
    lab.lose_multicast(33);
    let nodes = ring::form(&lab, 0..5);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 20);
    bucket.check(&nodes, Duration::from_secs(10));
}

#[test]
fn data_directory_in_use_is_refused_with_advice() {
    let lab = Lab::new(ROUNDEL, "in-use", 1);
    let mut first = Node::start(&lab, 0);
    lab.expect_error("in use");
    let again = StartOptions {
        name: "again".to_owned(),
        ..StartOptions::on(0)
    };
    let mut second = Node::spawn(&lab, 0, again);
    let status = second.wait_exit(Duration::from_secs(10));
    assert!(!status.success());
    let log = second.log();
    assert!(log.contains("in use") && log.contains("--data"), "{log}");
    assert!(first.is_running());
    first.put("key", "value").expect("the first serves on");
}
