//! Checks of a ring in mode `partial`: Zave's invariants ("Reasoning about Identifier Spaces: How
//! to Make Chord Correct", 2017) at any moment without a partition, and the ideal ring at
//! quiescence.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::call::NodeState;
use roundel_base::id::Id;
use roundel_base::limit;

use crate::world::World;

/// The ring pointers that a member reports.
struct RingPointers {
    board: usize,
    successors: Vec<Id>,
    predecessor: Id,
    settled: bool,
    neighbours: usize,
}

fn collect_pointers(world: &mut World) -> BTreeMap<Id, RingPointers> {
    let mut members = BTreeMap::new();
    for board in world.up() {
        let Some(overview) = world.overview(board) else {
            continue;
        };
        if overview.state == NodeState::Active {
            let pointers = RingPointers {
                board,
                successors: overview.successors,
                predecessor: overview.predecessor,
                settled: overview.settled,
                neighbours: overview.members.len(),
            };
            members.insert(overview.id, pointers);
        }
    }
    members
}

/// There is exactly one ring, it is ordered, and every member's successors lead to it.
pub fn check_one_ring(world: &mut World) -> Result<(), String> {
    let members = collect_pointers(world);
    let Some(first) = members.keys().next().copied() else {
        return Ok(());
    };
    let mut next = BTreeMap::new();
    for (id, pointers) in &members {
        let live = pointers
            .successors
            .iter()
            .find(|id| members.contains_key(id));
        let Some(live) = live else {
            return Err(format!("no successor of board {} lives", pointers.board));
        };
        next.insert(*id, *live);
    }
    let mut at = first;
    (0..members.len()).for_each(|_| at = next[&at]);
    let (mut ring, mut wraps) = (BTreeSet::new(), 0);
    while ring.insert(at) {
        wraps += u32::from(next[&at] <= at);
        at = next[&at];
    }
    if wraps != 1 {
        return Err(format!("the ring wraps {wraps} times"));
    }
    for (id, pointers) in &members {
        let mut at = *id;
        let steps = (0..members.len()).find(|_| {
            let reached = ring.contains(&at);
            at = next[&at];
            reached
        });
        if steps.is_none() {
            return Err(format!("board {} leads to another ring", pointers.board));
        }
    }
    Ok(())
}

/// Every running board is a member and knows its true neighbours.
pub fn check_ideal(world: &mut World) -> Result<(), String> {
    let members = collect_pointers(world);
    let ids: Vec<Id> = members.keys().copied().collect();
    let (up, count) = (world.up().len(), ids.len());
    if count != up {
        return Err(format!("{count} of {up} boards are members"));
    }
    let known = (2 * limit::NEIGHBOURS_PER_SIDE + 1).min(count);
    for (at, (id, pointers)) in members.iter().enumerate() {
        let after = (1..count).take(limit::SUCCESSORS_MAX);
        let after: Vec<Id> = after.map(|k| ids[(at + k) % count]).collect();
        let before = ids[(at + count - 1) % count];
        if pointers.successors != after || pointers.predecessor != before || !pointers.settled {
            let right = pointers
                .successors
                .iter()
                .zip(&after)
                .filter(|(a, b)| a == b);
            return Err(format!(
                "board {} ({}) has {} of {} successors right, settled {}",
                pointers.board,
                id.short(),
                right.count(),
                after.len(),
                pointers.settled
            ));
        }
        if pointers.neighbours != known {
            let (board, neighbours) = (pointers.board, pointers.neighbours);
            return Err(format!(
                "board {board} knows {neighbours} boards, not {known}"
            ));
        }
    }
    Ok(())
}
