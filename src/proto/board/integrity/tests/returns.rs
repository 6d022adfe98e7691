//! Chosen cases of an old disk that comes back, and of a small one.

use super::*;

/// Forms a ring with the files 0 and 1, whose boards have exchanged checkpoints.
fn with_files(boards: usize) -> World {
    let mut world = formed_with(boards, 0);
    (0..2).for_each(|it| _ = put_file(&mut world, 0, it).unwrap());
    world.run_for(SECOND * 12);
    world
}

fn start(world: &mut World, board: usize, seconds: u32) {
    world.start(board);
    world.run_for(SECOND * seconds);
}

fn has_file(world: &mut World, number: u8) -> bool {
    let has_block = world.nodes[0]
        .storage
        .items
        .contains_key(&block_key(number));
    read(world, 0, file_key(number)).is_ok() && has_block
}

/// Lets board 1 take file 2 while board 0 is off, and stops it.
fn upload_alone(world: &mut World) {
    world.kill(0);
    world.run_for(SECOND * 10);
    put_file(world, 1, 2).unwrap();
    world.kill(1);
}

#[test]
fn uploads_on_the_real_disk_outlast_its_clone() {
    let mut world = with_files(2);
    let clone = world.nodes[1].storage.clone();
    upload_alone(&mut world);
    let real = swap_disk(&mut world, 1, clone);
    world.start(0);
    start(&mut world, 1, 20);
    write(&mut world, 0, file_key(0), None).unwrap();
    world.run_for(SECOND * 60);
    swap_disk(&mut world, 1, real);
    start(&mut world, 1, 20);
    survey(&mut world, 0, Action::Accept);
    world.run_for(SECOND * 60);
    assert_eq!(
        [0, 1, 2].map(|it| has_file(&mut world, it)),
        [false, true, true]
    );
}

#[test]
fn copy_that_has_started_alone_brings_no_removed_file_back() {
    let mut world = with_files(2);
    let copy = world.nodes[1].storage.clone();
    write(&mut world, 0, file_key(0), None).unwrap();
    world.run_for(SECOND * 90);
    world.kill(0);
    swap_disk(&mut world, 1, copy);
    start(&mut world, 1, 10);
    world.kill(1);
    start(&mut world, 1, 10);
    start(&mut world, 0, 30);
    assert_eq!([0, 1].map(|it| has_file(&mut world, it)), [false, true]);
}

#[test]
fn board_with_the_only_blocks_is_not_removed() {
    let mut world = with_files(3);
    world.nodes[2].blocks_max = 2;
    put_file(&mut world, 0, 2).unwrap();
    world.run_for(SECOND * 5);
    // Board 0 has not been refilled yet.
    world.nodes[0].storage.items.remove(&block_key(2));
    world.kill(1);
    world.run_for(GRACE_TIME * 3);
    assert!(world.board(0).cx.is_member(&world.nodes[1].id));
    assert!(findings(&mut world, 0).contains(&Finding::FilesOffline(1)));
    let mut files = survey(&mut world, 0, Action::List)
        .into_iter()
        .flat_map(|it| it.files);
    assert!(files.any(|it| it.name == "album/2" && it.lost.is_empty()));
    start(&mut world, 1, 20);
    assert!(has_file(&mut world, 2));
    world.kill(1);
    world.run_for(GRACE_TIME * 2);
    assert!(!world.board(0).cx.is_member(&world.nodes[1].id));
}

#[test]
fn full_board_gives_up_only_blocks_that_two_others_have() {
    let mut world = formed_with(3, 0);
    (0..3).for_each(|it| _ = put_sized(&mut world, 0, it, 65_536).unwrap());
    world.run_for(SECOND * 5);
    world.nodes[0].storage.items.remove(&block_key(1));
    world.nodes[2].blocks_max = 1;
    survey(&mut world, 0, Action::Probe);
    world.run_for(SECOND * 5);
    let items = &world.nodes[2].storage.items;
    assert_eq!(
        [0, 1, 2].map(|it| items.contains_key(&block_key(it))),
        [false, true, false]
    );
    assert_eq!(world.board(0).cx.data.unwritable, []);
}

#[test]
fn blocks_of_removed_files_stay_on_the_board_that_returns() {
    let mut world = with_files(3);
    world.kill(2);
    world.run_for(SECOND * 10);
    world.remove_unmarked(0, world.nodes[2].id);
    write(&mut world, 0, file_key(0), None).unwrap();
    world.run_for(SECOND * 90);
    world.start(2);
    for _ in 0..90 {
        world.run_for(SECOND);
        assert_eq!([0, 1].map(|at| world.nodes[at].block_count()), [1, 1]);
    }
    assert_eq!(world.overview(0).health.risk, None);
    assert_eq!(world.overview(0).health.kept_bytes, 2_100);
    survey(&mut world, 0, Action::Restore("ring:album/".into()));
    world.run_for(SECOND * 10);
    assert!(has_file(&mut world, 0));
    assert_eq!(findings(&mut world, 0), []);
}

#[test]
fn new_card_takes_over_the_store_on_its_disk() {
    let mut world = with_files(2);
    (10..30).for_each(|it| _ = put_sized(&mut world, 0, it, 200_000).unwrap());
    world.run_for(SECOND * 10);
    upload_alone(&mut world);
    start(&mut world, 0, 10);
    world
        .request(
            0,
            Call::Forget {
                id: world.nodes[1].id,
            },
        )
        .unwrap();
    write(&mut world, 0, file_key(0), None).unwrap();
    world.run_for(SECOND * 90);
    world.sent.clear();
    replace_card_only(&mut world, 1, identity(9));
    world.run_for(SECOND * 5);
    assert_eq!(
        [0, 1, 2].map(|it| has_file(&mut world, it)),
        [false, true, true]
    );
    assert_eq!(
        (world.overview(0).health.risk, world.nodes[1].block_count()),
        (None, 22)
    );
    assert!(
        world.sent.values().sum::<usize>() < 20 * 200_000 / 50,
        "{:?}",
        world.sent
    );
}

#[test]
fn store_of_another_ring_is_not_taken_over() {
    let (mut world, mut other) = (formed_with(2, 0), with_files(1));
    let roster = other.nodes[0]
        .storage
        .metas
        .get_mut(roundel_base::store::META_ROSTER)
        .unwrap();
    let mut state = crate::roster::Roster::from_bytes(roster).unwrap().0.state();
    state.cluster.id.0 = [1; 16];
    *roster = crate::roster::Roster::from_state(state).to_bytes().into();
    swap_disk(&mut world, 1, other.nodes[0].storage.clone());
    world.run_for(SECOND * 10);
    world
        .request(
            0,
            Call::Forget {
                id: world.nodes[1].id,
            },
        )
        .unwrap();
    replace_card_only(&mut world, 1, identity(9));
    world.run_for(SECOND * 20);
    assert_eq!(
        (world.overview(0).health.risk, world.nodes[1].block_count()),
        (None, 0)
    );
    assert!(world.nodes[1].storage.previous.is_some());
}
