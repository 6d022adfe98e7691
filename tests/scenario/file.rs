//! Files in a ring: lists, offline boards, and when blocks are freed.

use std::time::Duration;

use roundel_base::call::{Call, Event};
use roundel_base::object::{BLOCK_BYTES, BucketName, ObjectName, Upload, key};
use roundel_proto::object::{Condition, ListRequest, ObjectError, Objects};

use crate::driver::World;
use crate::driver::task::{self, Task, TaskRing};
use crate::{SECOND, all, formed};

/// The freeing delay in these tests, and the time for two cycles.
const DELAY: Duration = Duration::from_secs(20);
pub const CYCLES: Duration = Duration::from_secs(60);

/// Runs a procedure on a board to its end.
pub fn run<T: 'static>(
    world: &mut World,
    at: usize,
    procedure: impl AsyncFnOnce(&Objects<TaskRing>) -> T + 'static,
) -> T {
    run_with(world, at, |_, _| {}, procedure)
}

/// Like [`run`], with a function that acts just before each call.
pub fn run_with<T: 'static>(
    world: &mut World,
    at: usize,
    mut before: impl FnMut(&mut World, &Call),
    procedure: impl AsyncFnOnce(&Objects<TaskRing>) -> T + 'static,
) -> T {
    world.task_count += 1;
    let mut task = Task::new(world.task_count, move |objects, _| async move {
        procedure(&objects).await
    });
    let (mut pending, deadline) = (Vec::new(), world.now + SECOND * 60);
    loop {
        if let Some(result) = task.poll(world.now) {
            return result;
        }
        assert!(world.now < deadline, "the procedure does not end");
        for (number, call) in task.take_calls() {
            before(world, &call);
            pending.push((number, world.call(at, call)));
        }
        world.run_for(Duration::from_millis(1));
        pending.retain(|(number, call)| {
            world
                .reply(*call)
                .map(|it| task.answer(*number, it))
                .is_none()
        });
    }
}

pub fn bucket() -> BucketName {
    BucketName::new("abc").unwrap()
}

pub fn name(key: &str) -> ObjectName {
    ObjectName::new(bucket(), key).unwrap()
}

/// Stores the object with this id and size, and makes the bucket if needed, without a trash.
pub fn put(
    world: &mut World,
    at: usize,
    key: &str,
    object: (u64, usize),
) -> Result<(), ObjectError> {
    let name = name(key);
    run(world, at, async move |objects| {
        if objects.check_bucket(name.bucket()).await.is_err() {
            objects.create_bucket_with(name.bucket(), 1, false).await?;
        }
        task::put(objects, &name, object, &Condition::None)
            .await
            .map(drop)
    })
}

pub fn get(world: &mut World, at: usize, key: &str) -> Result<u64, ObjectError> {
    let name = name(key);
    run(world, at, async move |objects| {
        task::get(objects, &name).await
    })
}

pub fn delete(world: &mut World, at: usize, key: &str) {
    let name = name(key);
    run(world, at, async move |it| {
        it.delete(&name, &Condition::None).await
    })
    .unwrap();
}

pub fn copy(world: &mut World, at: usize, from: &str, to: &str) {
    let (from, to) = (name(from), name(to));
    let copied = run(world, at, async move |objects| {
        objects
            .copy(objects.source(&from).await?, &to, &Condition::None)
            .await
    });
    copied.unwrap();
}

/// Lists the bucket in pages of `limit`. Returns keys and folders in order.
pub fn list(
    world: &mut World,
    at: usize,
    (prefix, delimiter): (&str, &str),
    limit: usize,
) -> Result<Vec<String>, ObjectError> {
    let mut request = ListRequest {
        prefix: prefix.to_owned(),
        delimiter: delimiter.to_owned(),
        ..ListRequest::first(limit)
    };
    run(world, at, async move |objects| {
        let mut all = Vec::new();
        loop {
            let page = objects.list(&bucket(), &request).await?;
            let mut names = page.folders;
            names.extend(page.entries.into_iter().map(|entry| entry.key));
            assert!(
                names.len() == limit || page.next.is_none(),
                "a short page: {names:?}"
            );
            names.sort();
            all.extend(names);
            request.after = page.next;
            if request.after.is_none() {
                return Ok(all);
            }
        }
    })
}

pub fn blocks(world: &World) -> Vec<usize> {
    let items = world.nodes.iter().map(|node| &node.storage.items);
    items
        .map(|items| items.keys().filter(|it| key::is_block(it)).count())
        .collect()
}

pub fn ring(count: usize) -> World {
    let mut world = World::new(count);
    (world.tombstone_age, world.grace_time) = (DELAY, SECOND * 30);
    world.start_all();
    world.converge(&all(count), SECOND * 4);
    world
}

fn waits_for(world: &mut World, at: usize) -> Vec<roundel_base::id::Id> {
    let usage = run(world, at, async |it| it.usage().await).unwrap();
    usage
        .freeing_waits_for
        .into_iter()
        .map(|(id, _)| id)
        .collect()
}

#[test]
fn space_is_freed_beside_a_diskless_board_once_the_lost_one_is_removed() {
    for count in [3, 4] {
        let mut world = World::new(count);
        (world.tombstone_age, world.nodes[2].diskless) = (DELAY, true);
        world.start_all();
        world.converge(&all(count), SECOND * 6);
        put(&mut world, 2, "kept", (1, BLOCK_BYTES)).unwrap();
        put(&mut world, 0, "removed", (2, BLOCK_BYTES)).unwrap();
        delete(&mut world, 0, "removed");
        world.kill(1);
        world.run_for(CYCLES);
        assert_eq!(blocks(&world)[0], 2);
        let id = world.nodes[1].id;
        world.request(0, Call::Forget { id }).unwrap();
        world.run_for(CYCLES * 2);
        assert_eq!((blocks(&world)[0], get(&mut world, 2, "kept")), (1, Ok(1)));
    }
}

#[test]
fn ranges_across_blocks_are_exact_and_clients_see_no_own_key() {
    let mut world = formed(3);
    let size = 2 * BLOCK_BYTES + 5;
    put(&mut world, 0, "a", (7, size)).unwrap();
    let whole = task::content(7, size);
    for range in [
        0..1,
        BLOCK_BYTES - 1..BLOCK_BYTES + 1,
        3..size,
        size - 5..size + 9,
        size..size,
    ] {
        let wanted = range.start as u64..range.end as u64;
        let bytes = run(&mut world, 1, async move |objects| {
            let mut reader = objects.reader(&objects.get(&name("a")).await.unwrap(), wanted);
            let mut bytes = Vec::new();
            while let Some(piece) = reader.next(2).await.unwrap() {
                bytes.extend(piece);
            }
            bytes
        });
        assert!(
            bytes == whole[range.start..range.end.min(size)],
            "{range:?}"
        );
    }
    world.put(0, "oabc/a", "a client's").unwrap();
    assert_eq!(world.scan_keys(2), ["oabc/a"]);
    assert_eq!(get(&mut world, 2, "a"), Ok(7));
}

#[test]
fn lists_match_a_model_for_any_prefix_delimiter_and_page_size() {
    let mut world = formed(4);
    let odd = [
        "a",
        "a/",
        "a//b",
        "a/b",
        "a/\u{10ffff}",
        "a0",
        "..",
        "Ünï/x",
        "b+b (1)",
        "/",
    ];
    let mut keys: Vec<String> = odd.map(String::from).into();
    keys.extend((0..70).map(|number| format!("many/{}/{number}", number % 2)));
    keys.push("z".repeat(1_024));
    for key in keys.iter().map(String::as_str).chain(["gone/x"]) {
        put(&mut world, 0, key, (1, 1)).unwrap();
    }
    delete(&mut world, 1, "gone/x");
    for query @ (prefix, delimiter) in [
        ("", ""),
        ("", "/"),
        ("a/", "/"),
        ("many/", "/"),
        ("", "//"),
        ("q", ""),
    ] {
        let rests = keys.iter().filter_map(|key| key.strip_prefix(prefix));
        let shown =
            rests.map(
                |rest| match rest.split_once(delimiter).filter(|_| !delimiter.is_empty()) {
                    Some((folder, _)) => format!("{prefix}{folder}{delimiter}"),
                    None => format!("{prefix}{rest}"),
                },
            );
        let expected = Vec::from_iter(std::collections::BTreeSet::from_iter(shown));
        for limit in [1, 3, 1_000] {
            assert_eq!(
                list(&mut world, 3, query, limit).unwrap(),
                expected,
                "{query:?} {limit}"
            );
        }
    }
}

#[test]
fn list_is_whole_or_refused() {
    let mut world = formed(3);
    put(&mut world, 0, "a", (1, 10_000)).unwrap();
    world.kill(2);
    world.run_for(SECOND * 10);
    put(&mut world, 0, "b", (2, 10_000)).unwrap();
    assert_eq!(list(&mut world, 1, ("", ""), 10).unwrap(), ["a", "b"]);
    world.kill(0);
    assert_eq!(
        list(&mut world, 1, ("", ""), 10),
        Err(ObjectError::ListIncomplete)
    );
    world.run_for(SECOND * 10);
    assert_eq!(
        list(&mut world, 1, ("", ""), 10),
        Err(ObjectError::ListIncomplete)
    );
    assert_eq!(get(&mut world, 1, "b"), Ok(2));
    assert!(matches!(get(&mut world, 1, "c"), Err(ObjectError::Ring(_))));
}

#[test]
fn board_of_two_works_alone_and_a_conflict_names_only_the_bucket() {
    let mut world = formed(2);
    put(&mut world, 0, "a", (1, 10_000)).unwrap();
    world.partition(&[&[0], &[1]]);
    world.run_for(SECOND * 15);
    put(&mut world, 0, "secret", (2, 10_000)).unwrap();
    put(&mut world, 1, "secret", (3, 10_000)).unwrap();
    assert_eq!(
        list(&mut world, 0, ("", ""), 10),
        Err(ObjectError::ListIncomplete)
    );
    let absent = async |it: &_| task::put(it, &name("lock"), (4, 1), &Condition::Absent).await;
    assert!(matches!(
        run(&mut world, 0, absent),
        Err(ObjectError::Ring(_))
    ));
    world.heal();
    world.converge(&all(2), SECOND * 30);
    world.run_for(SECOND * 5);
    assert_eq!(get(&mut world, 0, "secret"), Ok(3));
    let conflicts = world.events.iter().filter_map(|(_, event)| match event {
        Event::Conflict { key, .. } => Some(key.clone()),
        _ => None,
    });
    assert_eq!(
        std::collections::BTreeSet::from_iter(conflicts),
        [key::bucket(&bucket())].into()
    );
}

#[test]
fn blocks_are_freed_when_their_last_name_is_gone_and_the_ring_is_then_idle() {
    let mut world = ring(3);
    put(&mut world, 0, "a", (1, BLOCK_BYTES + 1)).unwrap();
    copy(&mut world, 1, "a", "b");
    delete(&mut world, 2, "a");
    world.run_for(CYCLES);
    assert_eq!(
        (blocks(&world), get(&mut world, 0, "b")),
        (vec![2; 3], Ok(1))
    );
    put(&mut world, 1, "b", (2, 10)).unwrap();
    world.run_for(DELAY - SECOND);
    assert_eq!(blocks(&world), [2; 3]);
    world.run_for(DELAY / 4);
    assert_eq!(blocks(&world), [0; 3]);
    world.run_for(CYCLES * 2);
    let commits = world.commits;
    world.run_for(CYCLES * 5);
    assert_eq!(world.commits, commits);
}

#[test]
fn unused_block_that_repair_copies_back_is_freed_again() {
    let mut world = ring(3);
    put(&mut world, 0, "a", (1, 9_000)).unwrap();
    world.run_for(SECOND);
    let items = world.nodes[2].storage.items.clone();
    let (block, record) = items
        .into_iter()
        .find(|(key, _)| key::is_block(key))
        .unwrap();
    delete(&mut world, 0, "a");
    put(&mut world, 0, "b", (2, 9_000)).unwrap();
    for _ in 0..5 {
        world.run_for(CYCLES);
        assert_eq!(blocks(&world), [1; 3]);
        // As if the board had missed the decision. Anti-entropy finds the block within a minute.
        world.nodes[2]
            .storage
            .items
            .insert(block.clone(), record.clone());
        world.run_for(CYCLES + SECOND * 7);
    }
}

#[test]
fn abandoned_upload_is_freed_and_cannot_be_committed_later() {
    let mut world = ring(3);
    put(&mut world, 0, "a", (1, 1)).unwrap();
    world.run_for(CYCLES);
    let written = run(&mut world, 0, async |objects| {
        let mut writer = objects.writer();
        writer.write(&task::content(2, 9_000), 1).await.unwrap();
        writer.finish().await.unwrap()
    });
    assert_eq!(blocks(&world), [1; 3]);
    world.run_for(CYCLES);
    assert_eq!(blocks(&world), [0; 3]);
    let late = run(&mut world, 0, async move |objects| {
        objects
            .put(&name("a"), written, task::attributes(2), &Condition::None)
            .await
    });
    assert!(matches!(late, Err(ObjectError::Ring(_))), "{late:?}");
    assert_eq!(get(&mut world, 1, "a"), Ok(1));
}

#[test]
fn multipart_upload_expires_after_seven_days() {
    let mut world = ring(3);
    put(&mut world, 0, "a", (1, 1)).unwrap();
    let id = run(&mut world, 0, async |objects| {
        let (metadata, algorithm) = (Vec::new(), None);
        let upload = Upload {
            time_ms: 0,
            metadata,
            algorithm,
            is_composite: false,
        };
        let id = objects.create_upload(&name("b"), &upload).await.unwrap();
        let mut writer = objects.writer();
        writer.write(b"part", 1).await.unwrap();
        let (written, attributes) = (writer.finish_part().await.unwrap(), task::attributes(2));
        objects
            .put_part(&name("b"), (id, 1), written, attributes)
            .await
            .unwrap();
        id
    });
    for (days, blocks_left) in [(6, 1), (8, 0)] {
        world
            .nodes
            .iter_mut()
            .for_each(|node| node.wall_ahead_ms = days * 86_400_000);
        world.run_for(SECOND * 5);
        run(&mut world, 0, async |it| it.delete_bucket(&bucket()).await).unwrap_err();
        put(&mut world, 0, "a", (1, 9_000)).unwrap();
        put(&mut world, 0, "a", (1, 1)).unwrap();
        world.run_for(CYCLES * 2);
        assert_eq!(blocks(&world), [blocks_left; 3], "after {days} days");
    }
    let upload = run(&mut world, 1, async move |it| {
        it.upload(&name("b"), id).await
    });
    assert_eq!(upload, Err(ObjectError::NoSuchUpload));
    assert_eq!(get(&mut world, 2, "a"), Ok(1));
}

#[test]
fn nothing_is_freed_for_a_removed_board_until_the_owner_gives_it_up() {
    let mut world = ring(3);
    put(&mut world, 0, "a", (1, 9_000)).unwrap();
    world.run_for(SECOND);
    world.kill(2);
    delete(&mut world, 0, "a");
    world.run_for(CYCLES * 2);
    assert!(world.is_converged(&[0, 1]) && world.overview(0).members.len() == 2);
    world.kill(1);
    world.start(1);
    world.run_for(CYCLES);
    let id = world.nodes[2].id;
    assert_eq!(
        (blocks(&world), waits_for(&mut world, 1)),
        (vec![1; 3], vec![id])
    );
    world.request(0, Call::Forget { id }).unwrap();
    world.run_for(CYCLES);
    assert_eq!(
        (blocks(&world), waits_for(&mut world, 1)),
        (vec![0, 0, 1], vec![])
    );
}

#[test]
fn revoking_a_removed_board_ends_the_wait_on_every_board() {
    let mut world = ring(4);
    put(&mut world, 0, "a", (1, 9_000)).unwrap();
    world.run_for(SECOND);
    world.kill(3);
    delete(&mut world, 0, "a");
    world.run_for(CYCLES * 2);
    assert_eq!(waits_for(&mut world, 1), [world.nodes[3].id]);
    world.kill(2);
    crate::key::rotate(&mut world, 0, Some(3));
    world.start(2);
    world.run_for(CYCLES);
    assert_eq!(blocks(&world)[..3], [0; 3]);
    for at in 0..3 {
        assert_eq!(waits_for(&mut world, at), []);
        world.kill(at);
        world.start(at);
        world.run_for(SECOND * 5);
        assert_eq!(waits_for(&mut world, at), []);
    }
}

/// Two boards copy objects during a partition and are removed. The others delete the originals.
#[test]
fn copies_made_by_removed_boards_keep_their_blocks() {
    // With format 4, two boards of five cannot rule out that the bucket logs its writes.
    let mut world = World::new(5);
    (world.tombstone_age, world.grace_time) = (DELAY, SECOND * 30);
    world.use_format_3(&all(5));
    world.start_all();
    world.converge(&all(5), SECOND * 20);
    for id in 0..12 {
        put(&mut world, 0, &format!("{id}"), (id, 9_000)).unwrap();
    }
    let sources = run(&mut world, 3, async |objects| {
        let mut sources = Vec::new();
        for id in 0..12 {
            sources.push(objects.source(&name(&format!("{id}"))).await.unwrap());
        }
        sources
    });
    world.partition(&[&[0, 1, 2], &[3, 4]]);
    world.run_for(SECOND * 8);
    let copied = run(&mut world, 3, async |objects| {
        let mut copied = Vec::new();
        for (id, source) in (0..).zip(sources) {
            let copy = objects
                .copy(source, &name(&format!("copy{id}")), &Condition::None)
                .await;
            copied.extend(copy.ok().map(|_| id));
        }
        copied
    });
    assert!(copied.len() >= 6, "{copied:?}");
    world.run_for(CYCLES);
    assert_eq!(world.overview(0).members.len(), 3);
    (0..12).for_each(|id| delete(&mut world, 0, &format!("{id}")));
    world.run_for(CYCLES * 2);
    world.heal();
    (3..5).for_each(|board| world.announce(board));
    world.converge(&all(5), SECOND * 120);
    world.run_for(CYCLES * 2);
    for id in &copied {
        assert_eq!(get(&mut world, 1, &format!("copy{id}")), Ok(*id));
    }
    assert!(waits_for(&mut world, 0).is_empty());
}

#[test]
fn removed_board_keeps_its_blocks_and_is_sent_each_new_one_once() {
    let mut world = ring(3);
    put(&mut world, 0, "old", (1, 4 * BLOCK_BYTES)).unwrap();
    world.run_for(SECOND);
    world.kill(2);
    world.run_for(CYCLES);
    put(&mut world, 0, "new", (2, 10 * BLOCK_BYTES)).unwrap();
    let read = |world: &World| {
        world
            .nodes
            .iter()
            .map(|node| node.values_read)
            .sum::<usize>()
    };
    let before = read(&world);
    world.start(2);
    world.run_for(SECOND * 20);
    world.converge(&all(3), SECOND * 30);
    assert_eq!(blocks(&world), [14; 3]);
    assert!(
        read(&world) - before < 11 * BLOCK_BYTES,
        "{}",
        read(&world) - before
    );
}

#[test]
fn block_is_read_from_any_board_and_its_loss_is_reported() {
    let mut world = formed(5);
    put(&mut world, 0, "a", (1, 9_000)).unwrap();
    world.run_for(SECOND);
    let block = world
        .nodes
        .iter()
        .flat_map(|it| &it.storage.items)
        .find(|it| key::is_block(it.0));
    let (block, record) = block
        .map(|(key, record)| (key.clone(), record.clone()))
        .unwrap();
    let other = world
        .nodes
        .iter()
        .position(|it| !it.storage.items.contains_key(&block))
        .unwrap();
    world
        .nodes
        .iter_mut()
        .for_each(|node| drop(node.storage.items.remove(&block)));
    assert_eq!(get(&mut world, 0, "a"), Err(ObjectError::BlockLost));
    world.nodes[other].storage.items.insert(block, record);
    assert_eq!(get(&mut world, (other + 1) % 5, "a"), Ok(1));
}
