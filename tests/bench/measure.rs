//! Runs a load against servers and measures throughput, latency and resource usage.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roundel::cli::bench::connection::ConnectOptions;
use roundel::cli::bench::load::{self, Load, Measured, Operation, Pace, Stop};
use roundel::cli::bench::workload::{Client, Plan, Task};
use roundel::cli::client::args::Consistency;
use roundel::cli::client::credential::Credential;
use roundel::runtime::client::Tls;

use crate::fault::Fault;
use crate::process::{Process, Usage, usage_of_all};
use crate::row::Context;

/// Number of distinct keys in a load.
pub const KEYS: usize = 10_240;
pub const VALUE_BYTES: usize = 100;
/// Prefix of ordinary keys.
const PREFIX: &str = "bench/";
/// Prefix of strong keys.
const STRONG_PREFIX: &str = "strong/bench/";
/// Number of digits that makes a key 16 bytes long.
const KEY_DIGITS: usize = 10;
/// Unmeasured load at the start, so that connections open, caches fill and heaps grow. Short
/// loads warm up for a quarter of their time.
const WARM_UP_MAX: Duration = Duration::from_secs(1);
/// Timeout for writing all keys once.
const FILL_TIME_MAX: Duration = Duration::from_secs(600);

/// The result of one load.
pub struct Measurement {
    /// Operations per second.
    pub per_second: f64,
    /// Median latency.
    pub p50_ms: f64,
    /// 99th percentile of the latency.
    pub p99_ms: f64,
    /// CPU time of all servers, in seconds per 1,000 operations.
    pub cpu_s_per_1000: f64,
    /// Bytes that all servers wrote to storage, per operation.
    pub written_bytes_per_op: f64,
    /// Resident memory of all servers after the load.
    pub rss_mb: f64,
    /// The anonymous part of `rss_mb`.
    pub anon_mb: f64,
    /// Syncs of all servers that slow storage delayed, per operation.
    pub delayed_syncs_per_op: f64,
}

pub fn key(number: usize) -> String {
    format!("{PREFIX}{number:0KEY_DIGITS$}")
}

/// Returns a value of `VALUE_BYTES` bytes that is unique to `salt`.
pub fn value(salt: u64) -> String {
    format!("{salt:0>VALUE_BYTES$}")
}

/// Runs the clients in a closed loop, first to warm up the servers and then to measure them.
///
/// # Errors
/// An operation failed.
pub async fn measure_load<O>(
    context: &Context,
    clients: Vec<O>,
    processes: &[Process],
) -> Result<(Vec<O>, Measurement), Fault>
where
    O: Operation,
    O::Error: std::error::Error,
{
    measure_load_for(context.time, context, clients, processes).await
}

/// Like [`measure_load`], for this long.
pub async fn measure_load_for<O: Operation<Error: std::error::Error>>(
    time: Duration,
    context: &Context,
    clients: Vec<O>,
    processes: &[Process],
) -> Result<(Vec<O>, Measurement), Fault> {
    let stop = Stop::default();
    let load = |time| Load {
        pace: Pace::Closed,
        time,
        count_max: u64::MAX,
    };
    let warm_up = WARM_UP_MAX.min(time / 4);
    let (clients, warm) = load::run(clients, load(warm_up), &stop).await;
    check_success(warm)?;
    let before = usage_of_all(processes)?;
    let syncs_before = context.delayed_syncs.load(Ordering::Relaxed);
    let (clients, measured) = load::run(clients, load(time), &stop).await;
    let syncs = context.delayed_syncs.load(Ordering::Relaxed) - syncs_before;
    let after = usage_of_all(processes)?;
    Ok((
        clients,
        summarise(check_success(measured)?, before, after, syncs)?,
    ))
}

fn summarise<E>(
    measured: Measured<E>,
    before: Usage,
    after: Usage,
    delayed_syncs: u64,
) -> Result<Measurement, Fault> {
    let all = measured.all();
    if all.count() == 0 {
        return Err(Fault::new("not one operation was done"));
    }
    let count = all.count() as f64;
    Ok(Measurement {
        per_second: measured.per_second(&all),
        p50_ms: all.percentile_ms(50.0),
        p99_ms: all.percentile_ms(99.0),
        cpu_s_per_1000: (after.cpu_s - before.cpu_s) / count * 1e3,
        written_bytes_per_op: (after.written_bytes - before.written_bytes) / count,
        rss_mb: after.rss_bytes / 1e6,
        anon_mb: after.anon_bytes / 1e6,
        delayed_syncs_per_op: delayed_syncs as f64 / count,
    })
}

fn check_success<E: std::error::Error>(measured: Measured<E>) -> Result<Measured<E>, Fault> {
    match (measured.failed, measured.first_error) {
        (0, first_error) => Ok(Measured {
            first_error,
            ..measured
        }),
        (failed, Some(error)) => {
            Err(Fault::from(error).context(format!("{failed} operations failed, the first")))
        }
        (failed, None) => Err(Fault::new(format!("{failed} operations had no answer"))),
    }
}

/// Runs the clients' operation once for every key, in order.
///
/// # Errors
/// An operation failed.
pub async fn fill<O>(clients: Vec<O>) -> Result<Vec<O>, Fault>
where
    O: Operation,
    O::Error: std::error::Error,
{
    fill_keys(clients, KEYS).await
}

/// Like [`fill`], for any number of keys.
pub async fn fill_keys<O>(clients: Vec<O>, keys: usize) -> Result<Vec<O>, Fault>
where
    O: Operation,
    O::Error: std::error::Error,
{
    let load = Load {
        pace: Pace::Closed,
        time: FILL_TIME_MAX,
        count_max: keys as u64,
    };
    let (clients, measured) = load::run(clients, load, &Stop::default()).await;
    match check_success(measured)?.writes.count() {
        count if count == keys as u64 => Ok(clients),
        count => Err(Fault::new(format!("only {count} keys were stored"))),
    }
}

/// Creates clients for JSON-RPC over HTTP, spread across the servers.
pub fn clients(
    addresses: &[SocketAddr],
    count: usize,
    task: Task,
    consistency: Option<Consistency>,
) -> Vec<Client> {
    let plan = Plan::new(PREFIX.to_owned(), KEY_DIGITS, KEYS, VALUE_BYTES);
    clients_of(plan.with_consistency(consistency), addresses, count, task)
}

/// Like [`clients`], for [`fill_keys`].
pub fn fill_clients(addresses: &[SocketAddr], count: usize, keys: usize) -> Vec<Client> {
    let plan = Plan::new(PREFIX.to_owned(), KEY_DIGITS, keys, VALUE_BYTES);
    clients_of(plan, addresses, count, Task::Fill)
}

/// Like [`clients`], but for strong keys.
pub fn strong_clients(addresses: &[SocketAddr], count: usize, task: Task) -> Vec<Client> {
    let plan = Plan::new(STRONG_PREFIX.to_owned(), KEY_DIGITS, KEYS, VALUE_BYTES);
    clients_of(plan, addresses, count, task)
}

fn clients_of(plan: Plan, addresses: &[SocketAddr], count: usize, task: Task) -> Vec<Client> {
    let plan = Arc::new(plan);
    let route = |index: usize| ConnectOptions {
        address: addresses[index % addresses.len()],
        tls: Tls::Off,
        credential: Credential::None,
    };
    let client = |index| Client::new(route(index), plan.clone(), task, index as u64);
    (0..count).map(client).collect()
}
