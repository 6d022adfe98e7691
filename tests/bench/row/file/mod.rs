//! Rows 31 to 43, 56 to 59, 62 to 67 and 77 to 81: files, compared with Garage where it has the
//! same feature.

pub mod disk;
pub mod drive;
pub mod history;
pub mod memory;
pub mod opened;
pub mod previous;
pub mod slow;
pub mod small;
pub mod terabyte;
pub mod transfer;

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use crate::fault::Fault;
use crate::file::{Cluster, S3Client};

/// The size of a small object.
const SMALL_BYTES: u64 = 1_000;
/// The number of clients that put small objects.
const CLIENTS: usize = 16;

/// Runs `work` on `count` threads, each with its number.
fn in_parallel(
    count: usize,
    work: impl Fn(usize) -> Result<(), Fault> + Sync,
) -> Result<(), Fault> {
    thread::scope(|scope| {
        let work = &work;
        let threads = Vec::from_iter((0..count).map(|number| scope.spawn(move || work(number))));
        let mut results = threads.into_iter().map(|thread| thread.join());
        results.try_for_each(|result| result.expect("a client does not panic"))
    })
}

/// Runs [`CLIENTS`] clients, spread across the nodes, that call `put` with the keys `prefix` and a
/// number for as long as `goes_on` accepts the number. Returns the number of puts.
fn put_small(
    cluster: &Cluster,
    prefix: &str,
    put: fn(&mut S3Client, &str, u64) -> Result<(), Fault>,
    goes_on: impl Fn(u64) -> bool + Sync,
) -> Result<u64, Fault> {
    let (next, done) = (AtomicU64::new(0), AtomicU64::new(0));
    in_parallel(CLIENTS, |index| {
        let mut client = cluster.client(index)?;
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if !goes_on(number) {
                return Ok(());
            }
            put(&mut client, &format!("{prefix}{number:08}"), SMALL_BYTES)?;
            done.fetch_add(1, Ordering::Relaxed);
        }
    })?;
    Ok(done.into_inner())
}

/// Lists the objects with a prefix, and fails unless there are `count`.
fn check_count(cluster: &Cluster, prefix: &str, count: u64) -> Result<(), Fault> {
    match cluster.client(0)?.count(prefix)? {
        listed if listed == count => Ok(()),
        listed => Err(Fault::new(format!("{listed} of {count} are listed"))),
    }
}
