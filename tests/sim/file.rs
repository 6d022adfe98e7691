//! Files under random faults. Clients put, copy, delete and read objects with the product's own
//! procedures, which stall and crash at any step, while the boards free unused blocks.
//!
//! - No block is gone while the newest record of an object refers to it.
//! - In the end every object has the content of its last acknowledged write, or of one whose
//!   outcome is unknown, and no unused block is left after two more cycles.
//! - Of the conditional writes that saw the same object, at most one is acknowledged, and no
//!   acknowledged one is undone.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use roundel_base::call::{Call, Reply, StrongCall};
use roundel_base::item::{Key, Record, Value};
use roundel_base::object::history::{HistoryCall, LOG};
use roundel_base::object::{
    BLOCK_BYTES, BucketName, Extent, FileCall, Object, ObjectName, Stored, Upload, extents_of, key,
};
use roundel_base::store::{Load, Loaded};
use roundel_base::strong::request::Step;
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_proto::object::{Completion, Condition, ObjectError, Objects, Ring};

use crate::campaign::{self, Outcome, end_faults, run_workload};
use crate::fault::{Fault, Faults};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::rng::SimRng;
use crate::strong::{CallStatus, PendingCall};
use crate::task::{self, Task, TaskRing};
use crate::world::{SimEvent, World};

pub const TICK: Duration = Duration::from_millis(10);
const NEMESIS_UNTIL: Time = Time(200 * 1_000_000);
/// Longer than any operation on a block takes, even after a pause of its board.
const CALL_TIMEOUT: Duration = Duration::from_secs(90);
/// Time for a freeing cycle that has to wait for another one.
pub const CYCLE_TIME: Duration = Duration::from_secs(75);
/// Clients with names of their own, and clients that race for one name.
const OWNERS: usize = 3;
const RACERS: usize = 3;
const NAMES_PER_OWNER: usize = 3;
/// The size of most objects: just too large to be stored inline.
pub const SIZE: usize = 4_200;

/// A write of a name: the id of its object, or `None` for a removal.
#[derive(Clone, Copy, Debug)]
struct Write {
    id: Option<u64>,
    /// Set once the write is acknowledged.
    version: Option<Version>,
}

/// What the clients have done. Procedures record a write before they send it.
#[derive(Default)]
struct History {
    writes: BTreeMap<ObjectName, Vec<Write>>,
    /// For each conditional write: the id of the object that it replaces (0 for none), and whether
    /// it was acknowledged.
    races: BTreeMap<u64, (u64, bool)>,
}

type Shared = Rc<std::cell::RefCell<History>>;

/// A procedure on one board.
pub struct Running {
    task: Task<()>,
    node: usize,
    incarnation: u64,
    pending: Vec<(u64, PendingCall)>,
    /// The procedure's next calls are held back until then.
    stalled_until: Time,
    /// The keys and values of the procedure's writes, for the caller to take.
    pub written: Vec<(Key, Option<Value>)>,
    /// Set once a reply has shown that too few replicas took part.
    pub is_degraded: Rc<Cell<bool>>,
}

/// Runs one seed in a ring of two to five boards.
pub fn run(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    let mut faults = Faults::draw(&mut SimRng::new(seed.rotate_left(32)));
    faults.nodes = 2 + (seed % 4) as usize;
    // In a smaller ring the damaged card may have held the only replica.
    faults.weights.damage *= u32::from(faults.nodes == 5);
    if seed.is_multiple_of(3) {
        // Nothing is freed unless the ring is whole for a while.
        faults.interval = Some((Duration::from_secs(5), Duration::from_secs(100)));
    }
    run_workload(seed, faults, mutant, verbose, workload)
}

fn name(key: &str) -> ObjectName {
    ObjectName::parse(&format!("sim/{key}")).unwrap()
}

fn workload(world: &mut World) {
    world.start_all();
    world.run_until(Time(8_000_000));
    campaign::wait(world, Time(60_000_000), crate::checker::check_one_ring);
    (world.nemesis_on, world.second_ring) = (true, None);
    world.schedule(Duration::ZERO, SimEvent::Nemesis);
    let history = Shared::default();
    let mut clients: Vec<(Option<Running>, Time)> = Vec::new();
    clients.resize_with(OWNERS + RACERS, Default::default);
    let mut ticks = 0;
    while world.now < NEMESIS_UNTIL {
        world.run_for(TICK);
        for (index, (running, idle_until)) in clients.iter_mut().enumerate() {
            if running.is_none() && *idle_until <= world.now {
                *running = start(world, index, &history);
            }
            if running.take_if(|it| it.advance(world, true)).is_some() {
                *idle_until = world.now + world.rng.duration((TICK, TICK * 300));
            }
        }
        ticks += 1;
        if ticks % 100 == 0 {
            check_blocks_exist(world);
        }
        // A replaced card has founded a second ring, with its own order of conditional writes.
        if world.second_ring.is_some() {
            return;
        }
    }
    end_faults(world);
    world.run_for(Duration::from_secs(15));
    campaign::recover(world);
    for _ in 0..2 {
        world.call(world.up()[0], Call::File(FileCall::NoteGarbage), None);
        world.run_for(CYCLE_TIME);
    }
    check_blocks_exist(world);
    check_no_garbage(world);
    check_objects(world, &history);
}

impl Running {
    pub fn new(world: &mut World, task: Task<()>) -> Option<Self> {
        let node = world.rng.pick(&world.up())?;
        Some(Running {
            task,
            node,
            incarnation: world.incarnation_of(node),
            pending: Vec::new(),
            stalled_until: world.now,
            written: Vec::new(),
            is_degraded: Rc::default(),
        })
    }

    /// Exchanges calls and replies with the board. Returns true once the procedure or its board has
    /// ended.
    pub fn advance(&mut self, world: &mut World, has_faults: bool) -> bool {
        if world.incarnation_of(self.node) != self.incarnation {
            return true;
        }
        if world.now < self.stalled_until.max(world.nodes[self.node].paused_until) {
            return false;
        }
        for (number, call) in self.task.take_calls() {
            let write = match call.clone() {
                Call::Put { key, value, .. } => Some((key, Some(value))),
                Call::Remove { key, .. } => Some((key, None)),
                Call::File(FileCall::History(HistoryCall::WriteAt(it))) => {
                    Some((it.key, it.record.value))
                }
                _ => None,
            };
            let is_commit = write
                .as_ref()
                .is_some_and(|it| key::object_name(&it.0).is_some() && it.1.is_some());
            self.written.extend(write);
            if has_faults && is_commit && world.rng.chance(15_000) {
                strike(world);
            }
            if world.incarnation_of(self.node) != self.incarnation {
                return true;
            }
            let call = mutate(world.mutant, call);
            self.pending.push((
                number,
                PendingCall::new(world, self.node, call, CALL_TIMEOUT),
            ));
        }
        for (number, pending) in std::mem::take(&mut self.pending) {
            match pending.poll(world) {
                CallStatus::Pending => self.pending.push((number, pending)),
                CallStatus::Replied(result) => {
                    if let Ok(Reply::Value { coverage, .. } | Reply::Written { coverage, .. }) =
                        &result
                    {
                        self.is_degraded
                            .set(self.is_degraded.get() || coverage.degraded);
                    }
                    self.task.answer(number, result);
                    // A stall below a quarter of the freeing delay, which a board does not notice.
                    if has_faults && world.rng.chance(30_000) {
                        self.stalled_until = world.now + world.rng.duration((TICK, TICK * 700));
                    }
                }
                CallStatus::Abandoned => {
                    assert_ne!(
                        world.incarnation_of(self.node),
                        self.incarnation,
                        "no reply"
                    );
                    return true;
                }
            }
        }
        self.task.poll(world.now).is_some()
    }
}

/// Stops a board while the record of an object is being committed.
fn strike(world: &mut World) {
    let node = world.rng.below(world.faults.nodes);
    let fault = if world.rng.coin() {
        Fault::Kill(node)
    } else {
        Fault::PowerCut(node)
    };
    let wait = world.rng.duration((Duration::ZERO, TICK));
    world.schedule(wait, SimEvent::FollowUp(fault));
    world.follow_up((200, 5_000), Fault::Start(node));
}

fn mutate(mutant: Mutant, mut call: Call) -> Call {
    match (mutant, &mut call) {
        (Mutant::HoldsIgnored, Call::File(FileCall::Hold { last, .. })) => *last = None,
        (Mutant::ClaimRemovedBlindly, Call::Claims { call, .. }) => {
            if let StrongCall::Transact(transaction) = &mut **call
                && matches!(transaction.then[..], [Step::Remove(_)])
            {
                transaction.conditions.clear();
            }
        }
        _ => {}
    }
    call
}

/// Starts a client's next procedure on a random board.
fn start(world: &mut World, client: usize, history: &Shared) -> Option<Running> {
    let id = world.next_call_id().0;
    let (rng, history) = (SimRng::new(world.rng.next_u64()), history.clone());
    let task = Task::new(id, move |objects, ring| async move {
        let bucket = BucketName::new("sim").unwrap();
        if objects.check_bucket(&bucket).await.is_err() {
            // A trash would keep the blocks that these clients make garbage. `version` has one.
            let _ = objects.create_bucket_with(&bucket, 0, false).await;
        } else if client < OWNERS {
            let _ = use_own_name(&objects, &ring, (client, id), rng, &history).await;
        } else {
            let _ = race(&objects, id, &history).await;
        }
    });
    Running::new(world, task)
}

/// Records a write as possible, runs it, and records its acknowledgement.
async fn record(
    history: &Shared,
    (name, id): (&ObjectName, Option<u64>),
    write: impl Future<Output = Result<Option<Version>, ObjectError>>,
) -> Result<(), ObjectError> {
    let pending = Write { id, version: None };
    history
        .borrow_mut()
        .writes
        .entry(name.clone())
        .or_default()
        .push(pending);
    let version = write.await?;
    history
        .borrow_mut()
        .writes
        .get_mut(name)
        .unwrap()
        .last_mut()
        .unwrap()
        .version = version;
    Ok(())
}

async fn use_own_name(
    objects: &Objects<TaskRing>,
    ring: &TaskRing,
    (client, id): (usize, u64),
    mut rng: SimRng,
    history: &Shared,
) -> Result<(), ObjectError> {
    let [one, other] = [(); 2].map(|()| name(&format!("{client}/{}", rng.below(NAMES_PER_OWNER))));
    let (none, mut writer) = (&Condition::None, objects.writer());
    let pause = rng.duration((Duration::ZERO, Duration::from_secs(70)));
    let delete = async |name| record(history, (name, None), objects.delete(name, none)).await;
    match rng.below(200) {
        0..30 => delete(&one).await,
        30..70 => task::get(objects, &one).await.map(drop),
        // A rename, in the order that is hardest for freeing, and sometimes slow.
        kind @ 70..110 => {
            let source = objects.source(&one).await?;
            let copied = u128::from_be_bytes(source.object.md5) as u64;
            delete(&one).await?;
            ring.sleep(if kind < 76 { pause } else { Duration::ZERO })
                .await;
            let copy = async { Ok(Some(objects.copy(source, &other, none).await?.version)) };
            record(history, (&other, Some(copied)), copy).await
        }
        110..125 => multipart(objects, &one, id, rng.coin(), history).await,
        kind => {
            // One upload in a hundred is slow, but never stalls: it outlasts a freeing cycle.
            let size = if kind == 199 {
                4 * BLOCK_BYTES + 1
            } else {
                SIZE
            };
            for block in task::content(id, size).chunks(BLOCK_BYTES) {
                writer.write(block, 1).await?;
                ring.sleep(Duration::from_secs(if kind == 199 { 10 } else { 0 }))
                    .await;
            }
            let written = writer.finish().await?;
            ring.sleep(if kind < 131 { pause } else { Duration::ZERO })
                .await;
            let put = objects.put(&one, written, task::attributes(id), none);
            record(history, (&one, Some(id)), async {
                Ok(Some(put.await?.version))
            })
            .await
        }
    }
}

/// Uploads one part twice, and then completes the upload or not. It is aborted in either case.
async fn multipart(
    objects: &Objects<TaskRing>,
    name: &ObjectName,
    id: u64,
    completes: bool,
    history: &Shared,
) -> Result<(), ObjectError> {
    let upload = Upload {
        time_ms: 0,
        metadata: Vec::new(),
        algorithm: None,
        is_composite: false,
    };
    let upload = objects.create_upload(name, &upload).await?;
    let md5 = task::attributes(id).md5;
    for _ in 0..2 {
        let mut writer = objects.writer();
        writer.write(&task::content(id, SIZE), 1).await?;
        let written = writer.finish_part().await?;
        objects
            .put_part(name, (upload, 1), written, task::attributes(id))
            .await?;
    }
    if let (true, Completion::Ready(assembly)) = (
        completes,
        objects
            .prepare_completion(name, upload, &[(1, md5)])
            .await?,
    ) {
        let complete = objects.complete(name, assembly, (md5, None), &Condition::None);
        record(history, (name, Some(id)), async {
            Ok(Some(complete.await?.version))
        })
        .await?;
    }
    objects.abort(name, upload).await
}

/// Replaces the shared object on condition that it is still the one that was read.
async fn race(objects: &Objects<TaskRing>, id: u64, history: &Shared) -> Result<(), ObjectError> {
    let shared = name("shared");
    let (seen, condition) = match objects.get(&shared).await {
        Ok(it) => (
            u128::from_be_bytes(it.md5) as u64,
            Condition::Matches(vec![it.etag()]),
        ),
        Err(ObjectError::NoSuchKey) => (0, Condition::Absent),
        Err(error) => return Err(error),
    };
    history.borrow_mut().races.insert(id, (seen, false));
    let size = if id.is_multiple_of(4) { SIZE } else { 8 };
    task::put(objects, &shared, (id, size), &condition).await?;
    let races = &mut history.borrow_mut().races;
    let rival = races
        .iter()
        .find(|(_, it)| **it == (seen, true))
        .map(|(id, _)| *id);
    assert_eq!(
        rival, None,
        "{id} and another write have both replaced {seen}"
    );
    races.insert(id, (seen, true));
    Ok(())
}

/// The records with this first letter on a board's disk.
pub fn records(node: &Node, letter: &str) -> Vec<(Key, Record)> {
    let Ok(store) = &node.store else {
        return Vec::new();
    };
    let keys = store.keys().filter(|key| key::rest(key, letter).is_some());
    let readable = keys.filter(|key| node.version(key).is_some());
    let loaded = readable.map(
        |key| match store.load(&node.card.disk, &Load::Item(key.clone())) {
            Ok(Loaded::Item(Some(record))) => (key.clone(), record),
            other => panic!("{key} is readable, but loads as {other:?}"),
        },
    );
    loaded.collect()
}

fn check_blocks_exist(world: &World) {
    let mut newest: BTreeMap<Key, Record> = BTreeMap::new();
    for (index, node) in world.nodes.iter().enumerate() {
        // A damaged board, and one that has left, discard their records before they serve any.
        let is_damaged = world.damaged.is_some_and(|(damaged, _)| damaged == index);
        if is_damaged || !node.roster().is_some_and(|it| it.has(&node.card.id())) {
            continue;
        }
        for (key, record) in records(node, key::OBJECTS) {
            if newest
                .get(&key)
                .is_none_or(|known| known.version < record.version)
            {
                newest.insert(key, record);
            }
        }
    }
    for (name, record) in newest {
        let object = record.value.as_ref().and_then(Object::from_value);
        for part in object.iter().flat_map(|it| it.content.parts()) {
            for number in 0..part.size.div_ceil(BLOCK_BYTES as u64) {
                let block = key::block(part.extent, number as u32);
                let exists = world
                    .nodes
                    .iter()
                    .any(|node| node.indexed(&block).is_some());
                assert!(
                    exists,
                    "{name} {:?} refers to {block}, which is gone",
                    record.version
                );
            }
        }
    }
}

/// The records that a board has set aside. They keep their blocks until the owner decides.
pub fn records_aside(node: &Node) -> Vec<(Key, Record)> {
    let load = Load::Aside {
        after: None,
        items_max: usize::MAX,
    };
    let store = node.store.as_ref().ok();
    match store.map(|store| store.load(&node.card.disk, &load)) {
        Some(Ok(Loaded::Page { items, next: None })) => {
            items.into_iter().map(|it| (it.key, it.record)).collect()
        }
        None => Vec::new(),
        other => panic!("the records that are set aside load as {other:?}"),
    }
}

pub fn check_no_garbage(world: &World) {
    let boards = || world.up().into_iter().map(|index| &world.nodes[index]);
    let live = |it| {
        [key::OBJECTS, key::PARTS, LOG]
            .map(|letter| records(it, letter))
            .concat()
    };
    let all = boards().flat_map(|it| [live(it), records_aside(it)].concat());
    let named = all.filter_map(|(key, record)| extents_of(&key, &record.value?));
    let named: BTreeSet<Extent> = named.flatten().collect();
    for block in boards().flat_map(|node| node.store.iter().flat_map(|store| store.keys())) {
        let is_unused = key::extent_of(block).is_some_and(|it| !named.contains(&it));
        assert!(!is_unused, "{block} is unused, but was not freed");
    }
}

/// Reads an object without faults. Returns its id, or `None` if there is no object.
fn read(world: &mut World, name: &ObjectName) -> Option<u64> {
    let result = Rc::new(std::cell::RefCell::new(None));
    // A read that meets a damaged value restarts its board.
    for _ in 0..10 {
        let (name, slot) = (name.clone(), result.clone());
        let task = Task::new(0, move |objects, _| async move {
            slot.replace(Some(task::get(&objects, &name).await));
        });
        let mut running = Running::new(world, task).expect("a board runs");
        while !running.advance(world, false) {
            world.run_for(TICK);
        }
        match result.take() {
            Some(Ok(id)) => return Some(id),
            Some(Err(ObjectError::NoSuchKey | ObjectError::NoSuchBucket)) => return None,
            Some(Err(ObjectError::Ring(_))) | None => world.run_for(Duration::from_secs(5)),
            Some(Err(error)) => panic!("an object cannot be read: {error}"),
        }
    }
    panic!("{name} stays unavailable");
}

fn check_objects(world: &mut World, history: &Shared) {
    let History { writes, races } = history.take();
    let is_ahead = |world: &World, version: Version| version.stamp.wall_ms() > world.true_wall_ms();
    for (name, writes) in writes {
        let found = read(world, &name);
        let last = writes.iter().rev().find_map(|write| write.version);
        // Across a partition the later timestamp wins. One from a wrong clock is replaced.
        let may_stand = |write: &Write| match (write.version, last) {
            (Some(version), Some(last)) => version >= last || is_ahead(world, last),
            _ => true,
        };
        let may_be_removed = writes.iter().any(|it| it.id.is_none() && may_stand(it));
        let may_be_back = world.both_wrote_alone && may_be_removed;
        let is_written = writes
            .iter()
            .any(|write| write.id == found && (may_stand(write) || may_be_back));
        let may_be_absent = last.is_none_or(|last| is_ahead(world, last));
        assert!(
            is_written || found.is_none() && may_be_absent,
            "{name} is {found:?} after {writes:?}"
        );
    }
    let last = read(world, &name("shared"));
    let chain = std::iter::successors(last, |id| races.get(id).map(|(seen, _)| *seen));
    let chain: BTreeSet<u64> = chain.collect();
    for (id, _) in races
        .iter()
        .filter(|(_, (_, is_acknowledged))| *is_acknowledged)
    {
        assert!(
            chain.contains(id),
            "the conditional write {id} was undone: {chain:?}"
        );
    }
}
