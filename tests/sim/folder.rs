//! Folders of the network drive under random faults. Clients fill and move folders, and retry
//! until a move succeeds, while others upload and amend a file in them, and take locks.
//!
//! 1. Each file is at its source or its destination, and a completed move leaves none behind.
//! 2. An acknowledged upload survives a move and a change of metadata that race with it.
//! 3. Conflicting locks are never both granted.
//! 4. A listing is complete, or fails.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use roundel_base::object::{BucketName, ObjectName};
use roundel_base::time::Time;
use roundel_proto::object::folder::{Lock, Relocation};
use roundel_proto::object::{Condition, ObjectError, Objects, Ring};

use crate::campaign::{self, Outcome, end_faults, run_workload};
use crate::fault::Faults;
use crate::file::{Running, SIZE, TICK};
use crate::mutant::Mutant;
use crate::rng::SimRng;
use crate::task::{self, Task, TaskRing};
use crate::world::{SimEvent, World};

const NEMESIS_UNTIL: Time = Time(200 * 1_000_000);
/// The first file is the one that rivals write.
const FILES: [&str; 3] = ["a", "b", "c/d"];
const LOCKERS: usize = 3;
const LOCK_TIME_S: u32 = 20;
/// A holder relies on half of its time, because the boards' clocks drift.
const LOCK_VALID: Duration = Duration::from_secs(LOCK_TIME_S as u64 / 2);

#[derive(Clone, Copy, Debug, Default)]
struct Folder {
    is_moved: bool,
    has_rival: bool,
    is_rival_acknowledged: bool,
    /// A reply came from too few replicas, so the order of its writes is not certain.
    is_degraded: bool,
}

#[derive(Default)]
struct Model {
    now: Time,
    /// The folders by their number; `None` until all of their files are acknowledged.
    folders: Vec<Option<Folder>>,
    /// The locks that are held, each with the end of its validity.
    locks: Vec<(Lock, Time)>,
}

type Shared = Rc<RefCell<Model>>;
type Store = Objects<TaskRing>;

/// Runs one seed in a ring of one, two, three or five boards.
pub fn run(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    let mut faults = Faults::draw(&mut SimRng::new(seed.rotate_left(32)));
    faults.nodes = [1, 2, 3, 5][(seed % 4) as usize];
    // In a smaller ring the damaged card may have held the only replica.
    faults.weights.damage *= u32::from(faults.nodes == 5);
    run_workload(seed, faults, mutant, verbose, workload)
}

fn bucket() -> BucketName {
    BucketName::new("sim").unwrap()
}

fn name(place: &str, folder: usize, file: &str) -> ObjectName {
    ObjectName::new(bucket(), &format!("{place}{folder}{file}")).unwrap()
}

/// Returns the id of a file's first content. The rival's has the index `FILES.len()`.
fn content(folder: usize, index: usize) -> u64 {
    (1 + folder * 4 + index) as u64
}

fn workload(world: &mut World) {
    world.start_all();
    world.run_until(Time(8_000_000));
    campaign::wait(world, Time(60_000_000), crate::checker::check_one_ring);
    (world.nemesis_on, world.second_ring) = (true, None);
    world.schedule(Duration::ZERO, SimEvent::Nemesis);
    let model = Shared::default();
    // The mover, the uploader, the one who amends, and the lockers, each with its last folder.
    let mut clients: [(Option<Running>, usize, Time); 3 + LOCKERS] = Default::default();
    while world.now < NEMESIS_UNTIL {
        world.run_for(TICK);
        model.borrow_mut().now = world.now;
        for (index, (slot, folder, idle_until)) in clients.iter_mut().enumerate() {
            if slot.is_none() && *idle_until <= world.now {
                (*slot, *folder) = start(world, &model, index);
            }
            let Some(running) = slot else { continue };
            let has_ended = running.advance(world, true);
            if let Some(Some(folder)) = model.borrow_mut().folders.get_mut(*folder) {
                folder.is_degraded |= running.is_degraded.get();
            }
            if has_ended {
                let pause_max = TICK * [100, 10, 30, 300][index.min(3)];
                (*slot, *idle_until) = (None, world.now + world.rng.duration((TICK, pause_max)));
            }
        }
        // A replaced card has founded a second ring, with locks of its own.
        if world.second_ring.is_some() {
            return;
        }
    }
    // The recovery asks boards to rejoin at whole seconds.
    world.run_until(NEMESIS_UNTIL + Duration::from_secs(1));
    end_faults(world);
    world.run_for(Duration::from_secs(15));
    campaign::recover(world);
    let folders = model.borrow().folders.clone();
    let task = Task::new(world.next_call_id().0, move |objects, _| async move {
        for (number, folder) in folders.into_iter().enumerate() {
            if let Some(folder) = folder {
                check(&objects, number, folder).await;
            }
        }
    });
    let mut running = Running::new(world, task).expect("a board runs");
    while !running.advance(world, false) {
        world.run_for(TICK / 5);
    }
}

/// Starts a client's next procedure. Returns it with the number of its folder.
fn start(world: &mut World, model: &Shared, client: usize) -> (Option<Running>, usize) {
    let (id, rng) = (world.next_call_id().0, SimRng::new(world.rng.next_u64()));
    let current = model.borrow().folders.last().copied().flatten();
    let current = current.filter(|it| !it.is_moved);
    match (client, current) {
        (0, None) => model.borrow_mut().folders.push(None),
        (
            1,
            Some(Folder {
                has_rival: true, ..
            }),
        )
        | (1 | 2, None) => return (None, 0),
        _ => {}
    }
    let number = model.borrow().folders.len().saturating_sub(1);
    let (model, is_degraded) = (model.clone(), Rc::new(Cell::new(false)));
    let degraded = is_degraded.clone();
    let task = Task::new(id, move |objects, ring| async move {
        let _ = match (client, current) {
            (0, None) => fill(&objects, number, &model, &degraded).await,
            (0, Some(_)) => relocate(&objects, number, &model).await,
            (1, _) => upload(&objects, number, &model).await,
            (2, _) => amend(&objects, number).await,
            _ => hold_lock(&objects, &ring, rng, &model).await,
        };
    });
    let mut running = Running::new(world, task);
    (running.iter_mut()).for_each(|it| it.is_degraded = is_degraded.clone());
    (running, number)
}

async fn fill(
    objects: &Store,
    number: usize,
    model: &Shared,
    is_degraded: &Cell<bool>,
) -> Result<(), ObjectError> {
    if objects.check_bucket(&bucket()).await.is_err() {
        objects.create_bucket(&bucket(), 0).await?;
    }
    for (index, file) in FILES.iter().enumerate() {
        let name = name("from", number, &format!("/{file}"));
        let size = if index == 0 { SIZE } else { 8 };
        task::put(
            objects,
            &name,
            (content(number, index), size),
            &Condition::None,
        )
        .await?;
    }
    let listed = objects.contents(&name("from", number, "")).await;
    if let (Ok(keys), false) = (listed, is_degraded.get()) {
        assert_eq!(
            keys.unwrap(),
            FILES.map(|it| format!("/{it}")),
            "folder {number}"
        );
    }
    model.borrow_mut().folders[number] = Some(Folder::default());
    Ok(())
}

async fn relocate(objects: &Store, number: usize, model: &Shared) -> Result<(), ObjectError> {
    let (from, to) = (name("from", number, ""), name("to", number, ""));
    let relocation = Relocation {
        is_left_out: false,
        from: &from,
        to: &to,
        keys: &objects.contents(&from).await?.unwrap(),
        is_move: true,
        time_ms: 1,
    };
    let is_moved = objects.relocate(relocation).await.failed.is_empty();
    model.borrow_mut().folders[number]
        .as_mut()
        .unwrap()
        .is_moved = is_moved;
    Ok(())
}

async fn upload(objects: &Store, number: usize, model: &Shared) -> Result<(), ObjectError> {
    let note = |change: fn(&mut Folder)| model.borrow_mut().folders[number].as_mut().map(change);
    note(|it| it.has_rival = true);
    let (name, id) = (name("from", number, "/a"), content(number, FILES.len()));
    task::put(objects, &name, (id, SIZE), &Condition::None).await?;
    note(|it| it.is_rival_acknowledged = true);
    Ok(())
}

async fn amend(objects: &Store, number: usize) -> Result<(), ObjectError> {
    let name = name("from", number, "/a");
    let resource = objects.resource(&name).await?;
    let set = |all: &mut Vec<_>| {
        *all = vec![("x-amz-meta-a".to_owned(), "1".to_owned())];
        Ok(())
    };
    let resource = resource.ok_or(ObjectError::NoSuchKey)?;
    objects.amend((&name, &resource), 1, set).await
}

async fn hold_lock(
    objects: &Store,
    ring: &TaskRing,
    mut rng: SimRng,
    model: &Shared,
) -> Result<(), ObjectError> {
    let mut lock = Lock {
        id: [0; 16],
        bucket: bucket().to_string(),
        key: ["d", "d/a", "d/b"][rng.below(3)].to_owned(),
        is_deep: rng.coin(),
        is_shared: rng.coin(),
        holder: String::new(),
        owner: String::new(),
        timeout_s: LOCK_TIME_S,
    };
    let until = model.borrow().now + LOCK_VALID;
    if objects.lock(&mut lock).await?.is_err() {
        return Ok(());
    }
    let now = model.borrow().now;
    let covers = |one: &Lock, other: &Lock| one.key == other.key || (one.is_deep && one.key == "d");
    for (held, end) in &model.borrow().locks {
        let overlaps = now < until.min(*end) && (covers(held, &lock) || covers(&lock, held));
        assert!(
            !overlaps || (held.is_shared && lock.is_shared),
            "{lock:?} beside {held:?}"
        );
    }
    model.borrow_mut().locks.push((lock.clone(), until));
    ring.sleep(rng.duration((TICK, LOCK_VALID / 2))).await;
    model.borrow_mut().locks.retain(|it| it.0.id != lock.id);
    objects.unlock(&lock).await
}

async fn check(objects: &Store, number: usize, folder: Folder) {
    for (index, file) in FILES.iter().enumerate() {
        let mut found = Vec::new();
        for place in ["from", "to"] {
            found.push(
                match task::get(objects, &name(place, number, &format!("/{file}"))).await {
                    Err(ObjectError::NoSuchKey) => None,
                    read => Some(read.expect("the ring has recovered")),
                },
            );
        }
        let [first, rival] = [index, FILES.len()].map(|it| Some(content(number, it)));
        let has_rival = index == 0 && found.contains(&rival);
        let what = format!("{file} of folder {number} is {found:?}: {folder:?}");
        assert!(has_rival || found.contains(&first), "lost: {what}");
        if !folder.is_degraded {
            assert!(
                index > 0 || has_rival || !folder.is_rival_acknowledged,
                "replaced: {what}"
            );
            assert!(!folder.is_moved || found[0] != first, "left behind: {what}");
        }
    }
}
