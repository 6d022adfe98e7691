//! Disks that work, but take seconds: one that spins up, and one that has become slow.

use crate::file::{get, put};
use crate::{SECOND, formed};

#[test]
fn first_write_waits_for_disks_that_spin_up() {
    for boards in 1..=3 {
        let mut world = formed(boards);
        put(&mut world, 0, "first", (0, 10)).unwrap();
        for round in 1..5 {
            world.run_for(SECOND * 300);
            let awake_at = world.now + SECOND * 8;
            (world.nodes.iter_mut()).for_each(|it| it.hung_until = awake_at);
            put(&mut world, 0, "note", (round, 10)).unwrap();
            assert!(world.now >= awake_at);
            assert_eq!(get(&mut world, boards - 1, "note"), Ok(round));
        }
        assert!(!world.overview(0).health.is_disk_slow);
    }
}

#[test]
fn only_the_slow_disk_of_two_is_named_and_only_while_it_is_slow() {
    let mut world = formed(2);
    put(&mut world, 0, "first", (0, 10)).unwrap();
    for (delay, expected) in [(SECOND * 4, [0, 1]), (SECOND / 100, [0, 0])] {
        world.nodes[1].store_delay = delay;
        for id in 0..12 {
            put(&mut world, 0, "pack", (id, 9_000)).unwrap();
        }
        assert_eq!(
            [0, 1].map(|it| u64::from(world.overview(it).health.is_disk_slow)),
            expected
        );
    }
}
