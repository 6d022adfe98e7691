//! Rings with many blocks: repair by key range, refills of several pages, and filters in parts.

use roundel_base::item::{Record, Value};
use roundel_base::object::{Extent, key};
use roundel_base::range::KeyRange;
use roundel_base::version::{Stamp, Version};

use crate::driver::World;
use crate::file::{CYCLES, blocks, delete, get, put, ring};
use crate::{SECOND, all, formed};

/// The type of the frames that only protocol 6 has.
const BLOCK_FRAME: u8 = 0x0b;

/// Raises the ring, and puts blocks of all key ranges straight into the stores of these boards.
fn with_blocks(world: &mut World, boards: &[usize], count: u128) {
    put(world, 0, "a", (1, 1)).unwrap();
    world.run_for(SECOND);
    let (stamp, node) = (Stamp(1), world.nodes[0].id);
    let record = Record {
        version: Version { stamp, node },
        value: Some(Value::Binary(vec![7; 100].into())),
    };
    for board in boards {
        let keys =
            (0..count).map(|it| key::block(Extent((u128::MAX / count * it).to_be_bytes()), 0));
        let items = &mut world.nodes[*board].storage.items;
        items.extend(keys.map(|key| (key, record.clone())));
    }
}

#[test]
fn repair_of_a_block_reads_only_its_key_range() {
    let mut world = formed(2);
    with_blocks(&mut world, &[0, 1], 1_000);
    world.kill(1);
    let items = &mut world.nodes[1].storage.items;
    let missed = items.keys().nth(700).unwrap().clone();
    items.remove(&missed);
    world.run_for(SECOND * 10);
    world.nodes[0].first_scan = None;
    world.sent.clear();
    world.start(1);
    world.run_for(SECOND * 5);
    assert_eq!(blocks(&world), [1_000; 2]);
    let start = KeyRange::of(&missed).after();
    assert_eq!(world.nodes[0].first_scan, Some(start));
    assert!(world.sent.contains_key(&BLOCK_FRAME));
}

#[test]
fn second_source_of_a_refill_does_not_start_again_and_again() {
    let (mut world, count) = (World::new(3), 4_000);
    (0..2).for_each(|board| world.start(board));
    world.converge(&[0, 1], SECOND * 4);
    with_blocks(&mut world, &[0, 1], count as u128);
    world.nodes[2].store_rate = Some(20_000);
    world.start(2);
    world.converge(&all(3), SECOND * 40);
    assert_eq!(blocks(&world), [count; 3]);
    let passes = world.nodes[..2]
        .iter()
        .map(|it| it.values_read / (100 * count));
    assert!(
        passes.clone().all(|it| it <= 3),
        "{:?}",
        Vec::from_iter(passes)
    );
}

#[test]
fn filter_in_parts_frees_garbage_and_no_block_in_use() {
    let mut world = ring(5);
    for number in 0..40 {
        put(&mut world, 0, &number.to_string(), (number, 9_000)).unwrap();
    }
    world.run_for(CYCLES);
    // A start probes the disk, and the others learn the number from its reports.
    world.kill(0);
    world.nodes[0].reported_items = 1_000_000;
    world.start(0);
    (30..40).for_each(|number| delete(&mut world, 1, &number.to_string()));
    world.sent.clear();
    world.run_for(CYCLES * 2);
    assert_eq!(blocks(&world).iter().sum::<usize>(), 3 * 30);
    for number in 0..30 {
        assert_eq!(get(&mut world, 2, &number.to_string()), Ok(number));
    }
    let has_parts = world
        .sent
        .get(&BLOCK_FRAME)
        .is_some_and(|bytes| *bytes > 1 << 20);
    assert!(has_parts);
}
