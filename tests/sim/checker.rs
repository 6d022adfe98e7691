//! The world's invariants, checked every hundred steps and at quiescence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundel_base::call::{MemberView, NodeState};
use roundel_base::id::Id;
use roundel_base::integrity::META_INTEGRITY;
use roundel_base::item::{Key, Record};
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::store::META_ROSTER;
use roundel_base::version::Version;
use roundel_proto::board::has_all_records;
use roundel_proto::placement::View;
use roundel_proto::roster::Roster;

use crate::file::records_aside;
use crate::model::{Expectation, Model};
use crate::node::Node;
use crate::rng::mix_bytes;
use crate::thief;
use crate::world::World;
use crate::zave;

/// Deadline for a reply: the five seconds of an operation, plus slack for driver lag.
const REPLY_TIME_MAX: Duration = Duration::from_secs(7);
const SPIN_UP_REPLY_TIME_MAX: Duration = Duration::from_secs(20);

/// Checks the invariants that must hold at every moment.
pub fn check_world(world: &mut World) -> Result<(), String> {
    check_durability(world)?;
    check_placement(world)?;
    if world.checks_zave {
        zave::check_one_ring(world)?;
    }
    thief::check_thief(world)?;
    if world.checks_unplug {
        world.check_safe_to_unplug()?;
    }
    check_reply_times(world)
}

/// Every acknowledged put is intact on at least one board.
fn check_durability(world: &World) -> Result<(), String> {
    for index in 0..world.model.keys() {
        let Some(expected) = world.model.expected(index) else {
            continue;
        };
        if !expected.is_put || expected.may_be_removed {
            continue;
        }
        let key = Model::key(index);
        let mut own = world.nodes.iter().filter(|node| !node.thief);
        if !own.any(|node| node.satisfies(&key, &expected) || is_importing(node, &key, &expected)) {
            return Err(format!(
                "key{index} has no holder; acknowledged was {expected:?}"
            ));
        }
    }
    Ok(())
}

/// Whether a board has set the value aside for a merge, and has yet to add it to the ring.
fn is_importing(node: &Node, key: &Key, expected: &Expectation) -> bool {
    let ledger = node
        .store
        .as_ref()
        .ok()
        .and_then(|it| it.meta(META_INTEGRITY));
    let is_met = |it: &Record| expected.is_met_by(it.version, it.value.as_ref());
    ledger.is_some_and(|it| !has_all_records(it))
        && (records_aside(node).iter()).any(|(aside, record)| aside == key && is_met(record))
}

/// Cache of `check_placement`: the placements by roster digest, and the rosters already checked.
#[derive(Debug, Default)]
pub struct Placements {
    by_digest: BTreeMap<u64, Vec<Vec<Id>>>,
    known: BTreeSet<u64>,
    /// The last view computed. The next is derived from it, since it differs by a board or two.
    last: Option<View>,
}

/// Equal rosters place every key on the same boards, and on the required number of them.
fn check_placement(world: &mut World) -> Result<(), String> {
    for node in world.nodes.iter().filter(|node| node.is_up()) {
        let store = node.store.as_ref().ok();
        let Some(bytes) = store.and_then(|store| store.meta(META_ROSTER)) else {
            continue;
        };
        if !world.placements.known.insert(mix_bytes(0, bytes)) {
            continue;
        }
        let (roster, _) = Roster::from_bytes(bytes).map_err(|error| error.to_string())?;
        let Some(view) = View::after(world.placements.last.as_ref(), &roster) else {
            continue;
        };
        let keys = (0..world.model.keys()).map(Model::key);
        let replicas: Vec<_> = keys.map(|key| view.target(&key.point())).collect();
        for replicas in &replicas {
            let distinct: BTreeSet<_> = replicas.iter().collect();
            let count = view.new_boards().len().min(limit::COPIES_MAX);
            if distinct.len() != replicas.len() || replicas.len() != count {
                return Err(format!("a key is placed on {replicas:?}"));
            }
        }
        let placed = &mut world.placements.by_digest;
        let first = placed
            .entry(roster.digest().0)
            .or_insert_with(|| replicas.clone());
        if *first != replicas {
            return Err("equal rosters place a key differently".into());
        }
        world.placements.last = Some(view);
    }
    Ok(())
}

/// Every call to a running board is answered in time.
fn check_reply_times(world: &World) -> Result<(), String> {
    for (index, node) in world.nodes.iter().enumerate() {
        let Some(running) = &node.running else {
            continue;
        };
        for operation in running.waiting.values() {
            let operation = &world.model.operations[*operation];
            let since = operation.requested.max(node.paused_until);
            let waited = world.now.since(since);
            // The first calls after an idle time wait for disks to spin up.
            let awake_at = running.process.board.disks_awake_at();
            let may_wait = world.clock_of(index).time < awake_at + REPLY_TIME_MAX;
            if waited > REPLY_TIME_MAX && !(may_wait && waited <= SPIN_UP_REPLY_TIME_MAX) {
                return Err(format!("no answer in time to {operation:?}"));
            }
        }
    }
    Ok(())
}

/// Whether a board is handing off its data in order to leave.
pub fn is_any_leaving(world: &mut World) -> bool {
    let up = world.up();
    up.into_iter().any(|index| {
        let overview = world.overview(index);
        overview.is_some_and(|overview| overview.state == NodeState::Terminating)
    })
}

/// The running boards form one ring: each is settled and sees exactly those boards as alive.
pub fn check_one_ring(world: &mut World) -> Result<(), String> {
    let up: Vec<usize> = world.up();
    let mut expected: Vec<Id> = up.iter().map(|i| world.nodes[*i].card.id()).collect();
    expected.sort();
    let mut clusters = BTreeSet::new();
    for index in up {
        let Some(overview) = world.overview(index) else {
            return Err(format!("board {index} gives no overview"));
        };
        let members = overview.members.iter();
        let alive: Vec<Id> = members.clone().filter(|m| m.alive).map(|m| m.id).collect();
        // A board with a lost SD card stays in the roster until the owner removes it. Membership
        // changes in progress wait until then, as do joining boards that need its data.
        let is_lost = |m: &&MemberView| world.lost.contains(&m.id);
        let moves = members.clone().any(|m| m.standing != Standing::Member);
        let waits = moves && members.clone().any(|m| is_lost(&m));
        let active = overview.state == NodeState::Active
            || (waits && overview.state == NodeState::Activating);
        if alive != expected || !active || !(overview.settled || waits) {
            let standings: Vec<Standing> = members.map(|member| member.standing).collect();
            return Err(format!(
                "board {index} is {:?}, settled {}, and sees {} of {} boards alive: {standings:?}",
                overview.state,
                overview.settled,
                alive.len(),
                expected.len()
            ));
        }
        clusters.insert(overview.cluster.map(|cluster| cluster.id));
    }
    match clusters.len() {
        1 => Ok(()),
        count => Err(format!("{count} rings")),
    }
}

/// There is one ring, the stored rosters are equal, and no board stores a key of which it is not a
/// replica.
pub fn check_placed(world: &mut World) -> Result<(), String> {
    check_one_ring(world)?;
    let up = world.up();
    let rosters: BTreeSet<u64> = up
        .iter()
        .map(|index| world.nodes[*index].roster().map_or(0, |r| r.digest().0))
        .collect();
    if rosters.len() != 1 {
        return Err(format!("{} different rosters on flash", rosters.len()));
    }
    let view = view(world)?;
    for key in stored_keys(world) {
        let replicas = view.target(&key.point());
        for index in &up {
            let node = &world.nodes[*index];
            if node.version(&key).is_some() && !replicas.contains(&node.card.id()) {
                return Err(format!("board {index} holds {key} and is no copy of it"));
            }
        }
    }
    Ok(())
}

/// All replicas of each key store the same version.
pub fn check_equal(world: &World) -> Result<(), String> {
    check_replicas(world, crate::node::Node::version)
}

/// Like `check_equal`, but silently corrupted values count as stored, since no read has detected
/// them yet.
pub fn check_indexed(world: &World) -> Result<(), String> {
    check_replicas(world, crate::node::Node::indexed)
}

fn check_replicas(
    world: &World,
    version: impl Fn(&crate::node::Node, &Key) -> Option<Version>,
) -> Result<(), String> {
    let view = view(world)?;
    for key in stored_keys(world) {
        let replicas = view.target(&key.point());
        let up = world.up().into_iter();
        let replicas = up.filter(|index| replicas.contains(&world.nodes[*index].card.id()));
        let held: BTreeMap<usize, _> = replicas
            .map(|index| (index, version(&world.nodes[index], &key)))
            .collect();
        let versions: BTreeSet<_> = held.values().collect();
        if versions.len() != 1 {
            return Err(format!("the copies of {key} differ: {held:?}"));
        }
    }
    Ok(())
}

/// The placement according to the stored roster.
fn view(world: &World) -> Result<View, String> {
    let first = world.up().first().copied().ok_or("nobody runs")?;
    let roster = world.nodes[first].roster().ok_or("no roster on flash")?;
    View::of(&roster).ok_or_else(|| "no placement".into())
}

/// All keys stored on any running board.
fn stored_keys(world: &World) -> BTreeSet<Key> {
    let mut keys = BTreeSet::new();
    for index in world.up() {
        let store = world.nodes[index].store.as_ref();
        keys.extend(store.into_iter().flat_map(|store| store.keys().cloned()));
    }
    keys
}
