//! Large values: boards compare their data by keys and versions, and read and send a value only
//! where it is needed.

use std::time::Duration;

use roundel_base::item::Key;

use crate::driver::World;

const SETTLE: Duration = Duration::from_secs(5);

const VALUE_BYTES: usize = 100_000;

fn large(number: usize) -> String {
    char::from(b'a' + number as u8)
        .to_string()
        .repeat(VALUE_BYTES)
}

/// A ring with ten large values.
fn ring(boards: usize) -> World {
    let mut world = World::new(boards);
    world.start_all();
    let all: Vec<usize> = (0..boards).collect();
    world.converge(&all, SETTLE);
    for number in 0..10 {
        let put = world.put(number % boards, &format!("k{number}"), &large(number));
        put.unwrap();
    }
    world.run_for(Duration::from_secs(10));
    world
}

fn values_read(world: &World) -> usize {
    world.nodes.iter().map(|node| node.values_read).sum()
}

fn sent_bytes(world: &World) -> usize {
    world.sent.values().sum()
}

#[test]
fn repair_of_a_returning_board_reads_only_the_missing_values() {
    for boards in [3, 5] {
        let mut world = ring(boards);
        let before = values_read(&world);
        world.kill(1);
        world.run_for(Duration::from_secs(5));
        for number in 10..13 {
            world.put(0, &format!("k{number}"), &large(number)).unwrap();
        }
        world.start(1);
        let all: Vec<usize> = (0..boards).collect();
        world.converge(&all, SETTLE);
        world.run_for(Duration::from_secs(60));
        for number in 0..13 {
            let key = Key::new(&format!("k{number}")).unwrap();
            let nodes = world.nodes.iter();
            let replicas = nodes.filter(|node| node.storage.items.contains_key(&key));
            assert_eq!(replicas.count(), 3, "{boards} boards, {key}");
        }
        let read = (values_read(&world) - before) / VALUE_BYTES;
        // At most one replica of each of the three new values was offline. The board that stores a
        // value for it may read that value once per replica.
        assert!(read <= 9, "{boards} boards: {read} values read for 3");
    }
}

#[test]
fn a_remove_reads_and_sends_no_value() {
    let mut world = ring(3);
    let before = values_read(&world);
    world.sent.clear();
    assert!(world.remove(0, "k1").unwrap());
    assert!(!world.remove(1, "k1").unwrap());
    assert!(world.get(2, "k1").is_err());
    assert_eq!(values_read(&world), before);
    let bytes = sent_bytes(&world);
    assert!(bytes < 5_000, "{bytes} bytes sent");
}

#[test]
fn scan_transfers_only_values_that_the_coordinator_lacks() {
    for boards in [3, 5] {
        let mut world = ring(boards);
        for coordinator in 0..boards {
            world.sent.clear();
            let items = world.scan(coordinator, 4);
            let bytes = sent_bytes(&world);
            let found: Vec<String> = items.iter().map(|item| item.key.to_string()).collect();
            let keys: Vec<String> = (0..10).map(|number| format!("k{number}")).collect();
            assert_eq!(found, keys);
            for (number, item) in items.iter().enumerate() {
                let value = item.record.value.as_ref().unwrap();
                assert_eq!(value.bytes(), format!("{:?}", large(number)).as_bytes());
            }
            let stored = &world.nodes[coordinator].storage.items;
            let lacking = keys.iter().filter(|key| {
                let key = Key::new(key).unwrap();
                !stored.contains_key(&key)
            });
            // Every replica of a missing value sends it, and a page's last keys may be sent twice.
            let most = 3 * 2 * lacking.count() * VALUE_BYTES + 20_000;
            assert!(
                bytes <= most,
                "{boards} boards: {bytes} bytes, {most} at most: {:?}",
                world.sent
            );
        }
    }
}
