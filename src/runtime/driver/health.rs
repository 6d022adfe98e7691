//! Adds the store's statistics and problems to a board's overview.
//!
//! The board's machine knows nothing about the storage device.

use crate::store::{State, Status, Store};
use roundel_base::call::{EVERY_ITEM, Overview};
use roundel_base::health::{Data, Disk, Outage, Problem};

/// Adds the store's statistics, problems and counters to an overview.
pub(super) fn add_store(overview: &mut Overview, store: &Store) {
    let status = store.status();
    let health = &mut overview.health;
    health.items = status.items;
    health.tombstones = status.tombstones;
    (health.disk_bytes, health.free_bytes) = (status.disk_bytes, status.free_bytes);
    if health.under_replicated == EVERY_ITEM {
        health.under_replicated = status.items;
        health.note_lacking();
    }
    health.tree_digest = store.tree_digest();
    // On a diskless board the machine sets the state itself, although the store is open.
    if health.store.is_empty() || status.state != State::Open {
        health.store = status.state.as_str().to_owned();
    }
    // Keys may have been removed since they were counted.
    health.under_replicated = health.under_replicated.min(status.items);
    let problems = store_problems(&status, store.unreadable());
    let is_full = problems
        .iter()
        .any(|it| matches!(it, Problem::Disk(Disk::OwnFull { .. })));
    health.problems.retain_mut(|problem| match problem {
        // The store's own report has the figures.
        Problem::Disk(Disk::Full(board)) if board.is(&overview.id) => !is_full,
        Problem::Outage(Outage::KeysLackReplicas(count)) => {
            *count = health.under_replicated;
            *count > 0
        }
        _ => true,
    });
    health.problems.extend(problems);
    overview.counters.extend([
        ("store_commits", status.groups),
        ("store_batches", status.batches),
        ("store_reopened", status.reopened),
        ("store_corrupt", status.corrupt),
    ]);
}

/// Returns the store's problems. `unreadable` is the number of failed reads of records.
fn store_problems(status: &Status, unreadable: u64) -> Vec<Problem> {
    let mut problems = Vec::new();
    if !status.reason.is_empty() {
        problems.push(Problem::Disk(Disk::StoreLimited {
            state: status.state.as_str(),
            reason: status.reason.clone(),
        }));
    }
    if status.free_bytes < status.put_bytes_min {
        problems.push(Problem::Disk(Disk::OwnFull {
            free_bytes: status.free_bytes,
            needed_bytes: status.put_bytes_min,
        }));
    }
    if unreadable > 0 {
        problems.push(Data::Corrupt(unreadable).into());
    }
    problems
}
