//! Values that were stored under `strong/` before strong keys existed.

use roundel_base::call::{Call, CallError, PageRequest, Reply};
use roundel_base::health::{Problem, Strong};

use super::strong::{key, put_new, text};
use super::{SECOND, all, formed, problems};
use crate::driver::World;

#[test]
fn legacy_values_become_strong_keys() {
    let mut world = formed(1);
    // Store the value as an older release would have.
    let ordinary = Call::Put {
        key: key("plain"),
        value: text("old"),
        consistency: Default::default(),
        ttl_s: None,
    };
    world.request(0, ordinary).expect("an ordinary key");
    let record = world.nodes[0].storage.items[&key("plain")].clone();
    world.kill(0);
    world.nodes[0]
        .storage
        .items
        .insert(key("strong/old"), record);
    world.start(0);
    world.run_for(SECOND);
    assert_eq!(world.get(0, "strong/old").as_deref(), Ok("\"old\""));
    assert_eq!(put_new(&mut world, 0, "strong/old", "new"), Ok(false));
    assert_eq!(world.remove(0, "strong/old"), Ok(true));
    world.kill(0);
    world.start(0);
    world.run_for(SECOND);
    assert_eq!(world.get(0, "strong/old"), Err(CallError::NotFound));
}

/// The keys under a prefix, as a scan lists them.
fn scan(world: &mut World, at: usize, prefix: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut after = None;
    loop {
        let page = PageRequest {
            prefix: prefix.into(),
            after,
            limit: 1_000,
            ..PageRequest::default()
        };
        let Ok(Reply::Page { items, next, .. }) = world.request(at, Call::ScanItems(page)) else {
            panic!("a page");
        };
        names.extend(items.iter().map(|item| item.key.to_string()));
        after = next;
        if after.is_none() {
            return names;
        }
    }
}

#[test]
fn legacy_values_over_the_limit_stay_readable_and_are_reported() {
    let mut world = formed(3);
    // 18 values of this size are 9 MB, and the limit is 8 MiB.
    let large = "x".repeat(500_000);
    world.put(0, "plain", &large).expect("an ordinary key");
    world.run_for(SECOND);
    let record = world.nodes[0].storage.items[&key("plain")].clone();
    (0..3).for_each(|board| world.kill(board));
    let names: Vec<_> = (10..28).map(|number| format!("strong/{number}")).collect();
    for node in &mut world.nodes[..3] {
        let items = &mut node.storage.items;
        items.extend(names.iter().map(|name| (key(name), record.clone())));
    }
    (0..3).for_each(|board| world.start(board));
    world.converge(&all(3), SECOND * 10);
    let value = format!("{large:?}");
    for board in 0..3 {
        for name in ["strong/10", "strong/26", "strong/27"] {
            assert_eq!(world.get(board, name).as_deref(), Ok(&value[..]), "{name}");
        }
        assert_eq!(scan(&mut world, board, "strong/"), names);
    }
    let problem = Strong::NotConverted(names[16..].to_vec(), 2).into();
    assert!(problems(&mut world, 0).contains(&problem));
    // The key counts as existing for a conditional put.
    assert_eq!(put_new(&mut world, 1, "strong/27", "new"), Ok(false));
    // Once there is room the value becomes a strong key, and a removed one does not come back.
    assert_eq!(world.remove(0, "strong/10"), Ok(true));
    world.put(1, "strong/26", "new").expect("there is room");
    assert_eq!(world.remove(2, "strong/27"), Ok(true));
    (0..3).for_each(|board| world.kill(board));
    (0..3).for_each(|board| world.start(board));
    world.converge(&all(3), SECOND * 10);
    assert_eq!(world.get(2, "strong/26").as_deref(), Ok("\"new\""));
    assert_eq!(world.get(0, "strong/27"), Err(CallError::NotFound));
    assert_eq!(scan(&mut world, 1, "strong/"), names[1..17]);
    let is_reported = |it: &Problem| matches!(it, Problem::Strong(Strong::NotConverted(..)));
    assert!(!problems(&mut world, 0).iter().any(is_reported));
}
