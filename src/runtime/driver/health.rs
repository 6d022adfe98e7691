//! Adds the store's statistics and problems to a board's overview.
//!
//! The board's machine knows nothing about the storage device.

use crate::store::{State, Status, Store};
use roundel_base::call::{EVERY_ITEM, HealthProblem, Overview};
use roundel_base::integrity::Finding;

/// Adds the store's statistics, problems and counters to an overview.
pub(super) fn add_store(overview: &mut Overview, store: &Store) {
    let status = store.status();
    let health = &mut overview.health;
    health.items = status.items;
    health.tombstones = status.tombstones;
    if health.under_replicated == EVERY_ITEM {
        health.under_replicated = status.items;
        health.note_lacking();
    }
    health.tree_digest = store.tree_digest();
    // On a diskless board the machine sets the state itself, although the store is open.
    if health.store.is_empty() || status.state != State::Open {
        health.store = status.state.as_str().to_owned();
    }
    // The count includes the records and blocks of files, which are no items.
    health.under_replicated = health.under_replicated.min(status.items);
    let problems = store_problems(&status, store.unreadable());
    let is_full = problems
        .iter()
        .any(|it| matches!(it, HealthProblem::MediumFull { .. }));
    health.troubles.retain_mut(|problem| match problem {
        // The store's own report has the figures.
        HealthProblem::Data {
            board: None,
            finding: Finding::DiskFull,
        } => !is_full,
        HealthProblem::Lacking(count) => {
            *count = health.under_replicated;
            *count > 0
        }
        _ => true,
    });
    health.troubles.extend(problems);
    overview.counters.extend([
        ("store_disk_bytes", status.disk_bytes),
        ("store_free_bytes", status.free_bytes),
        ("store_commits", status.groups),
        ("store_batches", status.batches),
        ("store_reopened", status.reopened),
        ("store_corrupt", status.corrupt),
    ]);
}

/// Returns the store's problems. `unreadable` is the number of failed reads of records.
fn store_problems(status: &Status, unreadable: u64) -> Vec<HealthProblem> {
    let mut problems = Vec::new();
    if !status.reason.is_empty() {
        problems.push(HealthProblem::Store {
            state: status.state.as_str(),
            reason: status.reason.clone(),
        });
    }
    if status.free_bytes < status.put_bytes_min {
        problems.push(HealthProblem::MediumFull {
            free_bytes: status.free_bytes,
            needed_bytes: status.put_bytes_min,
        });
    }
    if unreadable > 0 {
        problems.push(HealthProblem::Corrupt(unreadable));
    }
    problems
}
