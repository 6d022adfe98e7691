//! A board keeps its SD card, and gets a blank disk in place of a dead one.

use super::*;

/// Returns a ring in which board 1 has restarted so often, and `writer` has then stored a file.
fn ring_with_file(boards: usize, restarts: usize, writer: usize) -> (World, Version) {
    let mut world = formed_with(boards, 0);
    for _ in 0..restarts {
        terminate(&mut world, 1);
        world.start(1);
        world.run_for(SECOND * 5);
    }
    let [_, version] = put_file(&mut world, writer, 1).unwrap();
    world.run_for(SECOND * 3);
    (world, version)
}

#[test]
fn blank_disk_is_refilled_without_a_report_of_lost_records() {
    for boards in [2, 3] {
        for (restarts, writer) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            // The board may also restart before it has been refilled.
            for first_run_ms in [None, Some(50), Some(1_000), Some(3_500)] {
                let (mut world, version) = ring_with_file(boards, restarts, writer);
                swap_disk(&mut world, 1, MemoryStore::default());
                world.run_for(SECOND * 5);
                world.start(1);
                if let Some(ms) = first_run_ms {
                    world.run_for(Duration::from_millis(ms));
                    world.kill(1);
                    world.start(1);
                }
                world.run_for(SECOND * 30);
                let case = (boards, restarts, writer, first_run_ms);
                assert_eq!(read(&mut world, 1, file_key(1)), Ok(version), "{case:?}");
                assert_eq!(findings(&mut world, 0), [], "{case:?}");
            }
        }
    }
}

/// A peer that has restarted no longer knows whether it was in sync until the old disk died.
#[test]
fn blank_disk_reports_a_possible_loss_if_the_only_peer_restarts_before_the_refill() {
    let (mut world, _) = ring_with_file(2, 0, 0);
    swap_disk(&mut world, 1, MemoryStore::default());
    world.run_for(SECOND * 5);
    world.start(1);
    world.run_for(SECOND * 2);
    world.kill(0);
    world.start(0);
    world.run_for(SECOND * 60);
    assert_eq!(findings(&mut world, 0), [Finding::RecordsLost]);
}
