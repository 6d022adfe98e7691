//! A bucket with history under random faults. Clients write, remove, undo and delete versions of a
//! few names at the same time, while passes retire and expire entries, with a fast counter.
//!
//! 1. An acknowledged version keeps its record and blocks for the retention time after it was last
//!    current, unless the thinning may exclude it.
//! 2. No read returns a version whose deletion was acknowledged, unless one of the two was
//!    degraded. At rest, the head agrees with the first entry.
//! 3. Once all retention has passed, no trash or unused block remains, and history writes nothing.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use roundel_base::call::Call;
use roundel_base::item::{Key, Record};
use roundel_base::object::history::{
    Entry, LOG, Settings, TRASH, VersionId, Versioning, entry_key, entry_name, object_of,
};
use roundel_base::object::{BucketName, FileCall, ObjectName, Stored, key};
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_proto::object::history::{Moves, Selector, Stopwatch, Undo};
use roundel_proto::object::{Condition, ObjectError, Objects};

use crate::campaign::{self, Outcome, end_faults, run_workload};
use crate::fault::Faults;
use crate::file::{self, CYCLE_TIME, Running, SIZE, TICK, records, records_aside};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::rng::SimRng;
use crate::task::{self, Task, TaskRing};
use crate::world::{SimEvent, World};

const NEMESIS_UNTIL: Time = Time(300 * 1_000_000);
/// The counter runs this many times as fast as the simulated time.
const SPEED: u64 = 6;
const KEEP: Duration = Duration::from_secs(60);
const NAMES: usize = 6;
const CLIENTS: usize = 4;
/// The thinning keeps this many contents.
const NEWEST_KEPT: usize = 10;

/// An entry that a board was asked to write.
#[derive(Clone, Copy, Debug)]
struct Write {
    began: Time,
    /// The id of its object, or `None` for a marker.
    content: Option<[u8; 16]>,
    is_numbered: bool,
    /// Its timestamp came from a clock that was ahead.
    is_ahead: bool,
    is_acknowledged: bool,
}

#[derive(Default)]
struct Model {
    now: Time,
    writes: BTreeMap<ObjectName, BTreeMap<VersionId, Write>>,
    /// The first attempt to delete each version, or `None` for all that are not numbered.
    deletions: BTreeMap<(ObjectName, Option<VersionId>), Time>,
    /// The deletions that a quorum has acknowledged.
    deleted: BTreeMap<(ObjectName, VersionId), Time>,
    stopwatch: Stopwatch,
    /// The time that the counter is ahead by.
    skipped: Duration,
    write_calls: usize,
}

type Shared = Rc<RefCell<Model>>;

/// Runs one seed in a ring of one, two, three or five boards.
pub fn run(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    let mut faults = Faults::draw(&mut SimRng::new(seed.rotate_left(32)));
    faults.nodes = [1, 2, 3, 5][(seed % 4) as usize];
    // In a smaller ring the damaged card may have held the only replica.
    faults.weights.damage *= u32::from(faults.nodes == 5);
    if !seed.is_multiple_of(3) {
        // Nothing expires unless the ring is whole for a while.
        faults.interval = Some((Duration::from_secs(5), Duration::from_secs(80)));
    }
    run_workload(seed, faults, mutant, verbose, workload)
}

fn bucket() -> BucketName {
    BucketName::new("sim").unwrap()
}

fn name(number: usize) -> ObjectName {
    ObjectName::new(bucket(), &number.to_string()).unwrap()
}

fn workload(world: &mut World) {
    world.start_all();
    world.run_until(Time(8_000_000));
    campaign::wait(world, Time(60_000_000), crate::checker::check_one_ring);
    let model = Shared::default();
    set_up(world, &model);
    (world.nemesis_on, world.second_ring) = (true, None);
    world.schedule(Duration::ZERO, SimEvent::Nemesis);
    // The last two run passes.
    let mut tasks: [Option<Running>; CLIENTS + 2] = Default::default();
    let (mut next_round, mut next_check) = (world.now, world.now);
    while world.now < NEMESIS_UNTIL {
        let is_busy = tasks.iter().any(Option::is_some);
        world.run_for(if is_busy { TICK } else { TICK * 20 });
        if world.now >= next_round {
            next_round = world.now + world.rng.duration((TICK, TICK * 600));
            let number = world.rng.below(NAMES);
            for (index, slot) in tasks.iter_mut().enumerate() {
                if slot.is_none() && world.rng.chance(350_000) {
                    *slot = start(world, &model, (index < CLIENTS).then_some(number));
                }
            }
        }
        for slot in &mut tasks {
            slot.take_if(|running| advance(world, &model, running, true));
        }
        // A replaced card has founded a second ring, which has no history.
        if world.second_ring.is_some() {
            return;
        } else if world.now >= next_check {
            next_check = world.now + Duration::from_secs(2);
            check_retention(world, &model.borrow());
        }
    }
    // The recovery asks boards to rejoin at whole seconds.
    world.run_until(NEMESIS_UNTIL + Duration::from_secs(1));
    end_faults(world);
    world.run_for(Duration::from_secs(15));
    campaign::recover(world);
    check_retention(world, &model.borrow());
    check_at_rest(world, &model);
}

/// Writes some files that are older than the log, and starts it.
fn set_up(world: &mut World, model: &Shared) {
    let settings = Settings {
        keep_s: KEEP.as_secs() * SPEED,
        warns: false,
        is_copy: false,
        is_default: false,
    };
    let is_versioned = world.rng.coin();
    insist(world, model, async |it| {
        it.create_bucket_with(&bucket(), 0, false).await
    });
    for number in 0..NAMES / 2 {
        let id = world.next_call_id().0;
        let put = async move |it: &Objects<TaskRing>| {
            task::put(it, &name(number), (id, SIZE), &Condition::None).await
        };
        let committed = insist(world, model, put);
        let write = Write {
            began: world.now,
            content: Some(committed.object.md5),
            is_numbered: false,
            is_ahead: false,
            is_acknowledged: true,
        };
        let writes = BTreeMap::from([(VersionId::of(committed.version), write)]);
        model.borrow_mut().writes.insert(name(number), writes);
    }
    insist(world, model, async move |it| {
        it.set_history(Some(&bucket()), settings).await
    });
    if is_versioned {
        insist(world, model, async |it| {
            it.set_versioning(&bucket(), Versioning::Enabled).await
        });
    }
}

/// Advances a procedure, and records the entries that it writes. Returns true once it has ended.
fn advance(world: &mut World, model: &Shared, running: &mut Running, has_faults: bool) -> bool {
    model.borrow_mut().now = world.now;
    let has_ended = running.advance(world, has_faults);
    let mut model = model.borrow_mut();
    for (key, value) in running.written.drain(..) {
        model.write_calls += 1;
        let entry = value.filter(|_| key::rest(&key, LOG).is_some());
        if let Some(((name, id), entry)) =
            entry_name(&key).zip(entry.as_ref().and_then(Entry::from_value))
        {
            let write = Write {
                began: world.now,
                content: entry.object.map(|it| it.md5),
                is_numbered: entry.is_numbered,
                is_ahead: id.time_ms() > world.true_wall_ms() + 60_000,
                is_acknowledged: false,
            };
            let known = model
                .writes
                .entry(name)
                .or_default()
                .entry(id)
                .or_insert(write);
            // A board that restamps sets its clock back, and may reuse a version that was refused.
            if known.is_ahead && !known.is_acknowledged {
                *known = write;
            }
        }
    }
    has_ended
}

/// Runs a procedure until it succeeds.
fn insist<T: 'static>(
    world: &mut World,
    model: &Shared,
    procedure: impl AsyncFn(&Objects<TaskRing>) -> Result<T, ObjectError> + 'static,
) -> T {
    let (procedure, result) = (Rc::new(procedure), Rc::new(RefCell::new(None)));
    let mut error = None;
    for _ in 0..20 {
        let (procedure, slot) = (procedure.clone(), result.clone());
        let task = Task::new(world.next_call_id().0, move |objects, _| async move {
            slot.replace(Some(procedure(&objects).await));
        });
        if let Some(mut running) = Running::new(world, task) {
            while !advance(world, model, &mut running, false) {
                world.run_for(TICK / 5);
            }
        }
        match result.take() {
            Some(Ok(value)) => return value,
            failed => error = failed.and_then(Result::err),
        }
        world.run_for(Duration::from_secs(5));
    }
    panic!("a procedure keeps failing: {error:?}");
}

/// Starts a client's procedure on a name, or else a pass.
fn start(world: &mut World, model: &Shared, number: Option<usize>) -> Option<Running> {
    let (id, rng) = (world.next_call_id().0, SimRng::new(world.rng.next_u64()));
    let (model, is_degraded) = (model.clone(), Rc::new(Cell::new(false)));
    let degraded = is_degraded.clone();
    let task = Task::new(id, move |objects, _| async move {
        let _ = match number {
            Some(number) => use_name(&objects, (name(number), id), rng, &model, &degraded).await,
            None => keep_up(&objects, &model).await,
        };
    });
    let mut running = Running::new(world, task)?;
    running.is_degraded = is_degraded;
    Some(running)
}

async fn keep_up(objects: &Objects<TaskRing>, model: &Shared) -> Result<(), ObjectError> {
    let mut stopwatch = std::mem::take(&mut model.borrow_mut().stopwatch);
    let now = Time(model.borrow().now.0 * SPEED) + model.borrow().skipped;
    if objects
        .history(&bucket())
        .await?
        .totals
        .is_some_and(|it| it.has_trash || it.has_waiting)
    {
        objects.count_time(&bucket(), &mut stopwatch, now).await?;
        model.borrow_mut().stopwatch = stopwatch;
    }
    objects.tidy(&bucket(), true).await.map(drop)
}

async fn use_name(
    objects: &Objects<TaskRing>,
    (name, id): (ObjectName, u64),
    mut rng: SimRng,
    model: &Shared,
    is_degraded: &Cell<bool>,
) -> Result<(), ObjectError> {
    let known = model.borrow().writes.get(&name).cloned();
    let known = known.unwrap_or_default();
    let (began, recent) = (model.borrow().now, known.iter().rev().nth(rng.below(3)));
    let version = match (rng.below(100), recent) {
        (0..15, _) => objects.delete(&name, &Condition::None).await?,
        (15..30, _) => {
            let row = objects.current(&name).await?;
            let deleted = row.and_then(|it| model.borrow().deleted.get(&(name, it.id)).copied());
            assert!(
                is_degraded.get() || deleted.is_none_or(|at| at > began),
                "a deleted version was read"
            );
            return Ok(());
        }
        (30..50, Some((id, _))) if objects.versioning(&bucket()).await? != Versioning::Off => {
            return delete_version(objects, (name, *id), model, is_degraded).await;
        }
        (50..52, _) if objects.versioning(&bucket()).await? != Versioning::Off => {
            let versioning = [Versioning::Enabled, Versioning::Suspended][rng.below(2)];
            return objects.set_versioning(&bucket(), versioning).await;
        }
        (52..58, Some((earlier, _))) => {
            let undo = Undo {
                by: &[],
                path: name.key(),
                time: Some(earlier.stamp),
                moves: &Moves::default(),
                removes_new: true,
                is_applied: true,
                may_use_reserve: true,
                after: None,
            };
            objects
                .undo(&bucket(), &undo)
                .await?
                .written
                .pop()
                .map(|it| it.2)
        }
        (kind, _) => {
            let condition = if kind >= 90 {
                Condition::Exists
            } else {
                Condition::None
            };
            Some(
                task::put(objects, &name, (id, SIZE), &condition)
                    .await?
                    .version,
            )
        }
    };
    if let Some(id) = version.map(VersionId::of) {
        let mut model = model.borrow_mut();
        let write = model.writes.get_mut(&name).and_then(|it| it.get_mut(&id));
        write
            .expect("an acknowledged write is logged")
            .is_acknowledged = true;
    }
    Ok(())
}

async fn delete_version(
    objects: &Objects<TaskRing>,
    (name, id): (ObjectName, VersionId),
    model: &Shared,
    is_degraded: &Cell<bool>,
) -> Result<(), ObjectError> {
    let (known, began) = (model.borrow().writes[&name].clone(), model.borrow().now);
    let wanted = known[&id].is_numbered.then_some(id);
    let attempt = (name.clone(), wanted);
    model.borrow_mut().deletions.entry(attempt).or_insert(began);
    let selector = wanted.map_or(Selector::Null, Selector::Numbered);
    let row = objects.delete_version(&name, selector).await?;
    let is_certain = !is_degraded.get() && !known.values().any(|it| it.is_ahead);
    if let Some(row) = row.filter(|_| is_certain) {
        let now = model.borrow().now;
        model.borrow_mut().deleted.insert((name, row.id), now);
    }
    Ok(())
}

impl Model {
    /// Returns whether an acknowledged version must still exist.
    fn must_exist(&self, name: &ObjectName, id: VersionId, now: Time) -> bool {
        let writes = &self.writes[name];
        let write = writes[&id];
        // The order of the writes under a wrong clock is settled only when they are restamped.
        let is_later = |(other, it): &(&VersionId, &Write)| {
            **other > id || (**other != id && (write.is_ahead || it.is_ahead))
        };
        let later = Vec::from_iter(writes.iter().filter(is_later).map(|it| it.1));
        let replaced = later
            .iter()
            .filter(|it| !it.is_numbered && !write.is_numbered)
            .map(|it| it.began);
        let deleted = self
            .deletions
            .get(&(name.clone(), write.is_numbered.then_some(id)));
        let restamped = (write.is_ahead && !write.is_numbered).then_some(write.began);
        let ended = replaced.chain(deleted.copied()).chain(restamped).min();
        let may_be_thinned =
            later.len() >= NEWEST_KEPT || later.iter().any(|it| it.content == write.content);
        ended.is_none_or(|ended| !may_be_thinned && now < ended.max(write.began) + KEEP)
    }
}

/// Returns the newest record under a key on any disk, including those that are set aside.
fn newest(world: &World, aside: &[(Key, Record)], key: &Key) -> Option<Record> {
    let stored = world
        .nodes
        .iter()
        .filter(|node| node.version(key).is_some())
        .filter_map(|node| {
            match node
                .store
                .as_ref()
                .ok()?
                .load(&node.card.disk, &Load::Item(key.clone()))
            {
                Ok(Loaded::Item(record)) => record,
                _ => None,
            }
        });
    let aside = aside
        .iter()
        .filter(|it| it.0 == *key)
        .map(|it| it.1.clone());
    stored.chain(aside).max_by_key(|it| it.version)
}

fn check_retention(world: &World, model: &Model) {
    // A damaged store that does not open may have the only replica until it is salvaged.
    let is_unreadable = |it: &Node| !matches!(it.store, Ok(_) | Err(StoreError::Closed(_)));
    if world.nodes.iter().any(is_unreadable) {
        return;
    }
    let aside = Vec::from_iter(world.nodes.iter().flat_map(records_aside));
    for (name, writes) in &model.writes {
        for (id, write) in writes
            .iter()
            .filter(|it| it.1.is_acknowledged && it.1.content.is_some())
        {
            if !model.must_exist(name, *id, world.now) {
                continue;
            }
            let keys = [
                entry_key(LOG, name, *id),
                entry_key(TRASH, name, *id),
                key::object(name),
            ];
            let mut objects = keys
                .iter()
                .filter_map(|key| object_of(key, &newest(world, &aside, key)?.value?)?);
            let object = objects.find(|it| Some(it.md5) == write.content);
            let object = object.unwrap_or_else(|| panic!("{name} has lost {id}: {writes:#?}"));
            for extent in object.content.extents() {
                let exists = world
                    .nodes
                    .iter()
                    .any(|it| it.indexed(&key::block(extent, 0)).is_some());
                assert!(exists, "the block of {name} {id} is gone");
            }
        }
    }
}

/// Lets all retention pass, and checks what is left.
fn check_at_rest(world: &mut World, model: &Shared) {
    let mut quiet_passes = 0;
    for _ in 0..60 {
        model.borrow_mut().skipped += Duration::from_secs(3_600);
        let (shared, before) = (model.clone(), model.borrow().write_calls);
        insist(world, model, async move |it| keep_up(it, &shared).await);
        world.run_for(Duration::from_secs(1));
        quiet_passes = (quiet_passes + 1) * usize::from(model.borrow().write_calls == before);
        if quiet_passes == 3 {
            break;
        }
    }
    let totals = insist(world, model, async |it| it.history(&bucket()).await)
        .totals
        .unwrap();
    assert!(
        quiet_passes == 3 && !totals.has_trash && !totals.has_waiting,
        "history keeps writing: {totals:?}"
    );
    for _ in 0..2 {
        world.call(world.up()[0], Call::File(FileCall::NoteGarbage), None);
        world.run_for(CYCLE_TIME);
    }
    file::check_no_garbage(world);
    check_retention(world, &model.borrow());
    let members = || world.up().into_iter().map(|index| &world.nodes[index]);
    let log: BTreeMap<Key, Record> = members().flat_map(|it| records(it, LOG)).collect();
    for (key, record) in members().flat_map(|it| records(it, TRASH)) {
        // A deletion that was interrupted leaves a duplicate for as long as the version stays.
        let (name, id) = entry_name(&key).unwrap();
        let logged = log.get(&entry_key(LOG, &name, id));
        let is_duplicate = logged.is_some_and(|it| it.value.is_some());
        assert!(
            record.value.is_none() || is_duplicate,
            "the trash keeps {key:?}"
        );
    }
    check_heads(world, model, &log);
}

/// Checks that each name's head agrees with its log, and with the writes that were acknowledged.
fn check_heads(world: &mut World, model: &Shared, log: &BTreeMap<Key, Record>) {
    for name in (0..NAMES).map(name) {
        let entries = log.iter().filter_map(|(key, record)| {
            let (_, id) = entry_name(key).filter(|it| it.0 == name)?;
            Some((
                id,
                id.is_misdated(record.version),
                Entry::from_value(record.value.as_ref()?)?,
            ))
        });
        let mut entries = Vec::from_iter(entries);
        entries.sort_by_key(|(_, is_misdated, _)| *is_misdated);
        let nulls = entries
            .iter()
            .filter(|it| !it.1 && !it.2.is_numbered)
            .count();
        assert!(nulls <= 1, "{name} keeps replaced entries: {entries:?}");
        let read = name.clone();
        let current = insist(world, model, async move |it| it.current(&read).await);
        let current = current.and_then(|it| it.entry.object);
        // A write under a wrong clock may have become current when it was restamped.
        if !entries.iter().any(|it| it.1 && it.2.object == current)
            && entries.first().is_none_or(|it| !it.1)
        {
            assert_eq!(
                current,
                entries.first().and_then(|it| it.2.object.clone()),
                "{name}: {entries:?}"
            );
        }
        let model = model.borrow();
        let is_deleted = |id: VersionId| model.deleted.contains_key(&(name.clone(), id));
        assert!(
            !entries.iter().any(|it| is_deleted(it.0)),
            "{name} has a deleted version again"
        );
        let writes = model.writes.get(&name).cloned().unwrap_or_default();
        let is_kept = |(id, it): &(&VersionId, &Write)| {
            it.is_acknowledged
                && !model
                    .deletions
                    .contains_key(&(name.clone(), it.is_numbered.then_some(**id)))
        };
        // A later marker that is not numbered may have replaced it, and been deleted.
        let has_null_deletion = model.deletions.contains_key(&(name.clone(), None));
        if let Some((last, _)) = writes
            .iter()
            .rfind(is_kept)
            .filter(|_| !has_null_deletion && !writes.values().any(|it| it.is_ahead))
        {
            let is_written = writes
                .range(last..)
                .any(|it| it.1.content == current.as_ref().map(|it| it.md5));
            assert!(is_written, "{name} is {current:?} after {writes:#?}");
        }
    }
}
