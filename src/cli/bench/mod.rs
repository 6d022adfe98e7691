//! `roundel bench`: generates load on a board and reports throughput and latency.
//!
//! All keys are written under a prefix unique to the run, and removed at the end, also after
//! Ctrl-C. The project's own benchmarks use the same load generator ([`load`]). It runs on one
//! thread. On a board it shares the CPU with the server, so the report includes its own CPU time.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;

use super::client::args::{ClientArgs, Consistency};
use super::client::rpc::RpcError;
use super::client::target;
use super::failure::{Failure, Kind};
use super::output::out::Out;
use super::output::progress::Progress;
use super::system::random;
use roundel_base::text::counted;

pub mod connection;
pub mod exchange;
pub mod load;
mod report;
pub mod workload;

use connection::ConnectOptions;
use load::{Load, Measured, Pace, Stop};
use report::Report;
use workload::{Client, Mix, Plan, Task};

/// The number of digits in a key's index.
const KEY_DIGITS: usize = 6;
/// The time limit for filling the keys, and for removing them.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(120);

/// Arguments of `roundel bench`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --rate, each client sends its next request as soon as the previous one is answered, which \
measures throughput. With --rate, requests are scheduled at a fixed rate and latency is measured \
from the scheduled time, which measures latency under that load.

The benchmark writes keys under a unique prefix in bench/ and removes them at the end. Like any \
removal, this leaves tombstones in storage for a while. Ctrl-C stops the load early and prints the \
results so far; a second Ctrl-C skips the cleanup.

  roundel bench
  roundel bench --operation put --clients 64 --seconds 30
  roundel bench --rate 100 --node 192.168.1.20 --key cluster.key")]
pub struct Args {
    /// The number of concurrent clients, each with its own connection.
    #[arg(long, value_name = "N", default_value_t = 16,
          value_parser = clap::value_parser!(u16).range(1..=512))]
    clients: u16,
    /// The duration of the load, in seconds.
    #[arg(long, value_name = "S", default_value_t = 10,
          value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Requests per second [default: as many as possible].
    #[arg(long, value_name = "R",
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// The kind of requests to send.
    #[arg(long, value_enum, default_value = "mixed")]
    operation: Mix,
    /// The size of each value, in bytes.
    #[arg(long, value_name = "N", default_value_t = 100,
          value_parser = clap::value_parser!(u32).range(1..=500_000))]
    value_bytes: u32,
    /// The number of distinct keys.
    #[arg(long, value_name = "N", default_value_t = 1_000,
          value_parser = clap::value_parser!(u32).range(1..=100_000))]
    keys: u32,
    /// How many replicas must respond [default: quorum].
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Runs the load and prints the report.
///
/// # Errors
/// Fails if no board is found. After the report, fails with the error of the first failed request,
/// or because keys were left behind.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut probe = target::connect(&args.client).await?;
    // Fail early and once, rather than in every client.
    probe
        .call("get_node_state", &serde_json::Map::new())
        .await?;
    let options = ConnectOptions {
        address: probe.address(),
        tls: probe.tls(),
        credential: probe.credential(),
    };
    let plan = plan(&args)?;
    let seed = u64::from_be_bytes(random()?);
    let client = |index: u16| {
        let seed = seed.wrapping_add(index.into());
        Client::new(options.clone(), plan.clone(), Task::Fill, seed)
    };
    let clients: Vec<Client> = (0..args.clients).map(client).collect();
    let (stop, stop_cleanup) = (Stop::default(), Stop::default());
    tokio::spawn(stop_on_signals(stop.clone(), stop_cleanup.clone()));
    let (clients, filled) = match args.operation {
        Mix::Put => (clients, Ok(())),
        Mix::Get | Mix::Mixed => sweep("storing", clients, &plan, Task::Fill, &stop).await,
    };
    let cpu_used = cpu_time()?;
    let time = match filled {
        Ok(()) => Duration::from_secs(args.seconds),
        Err(_) => Duration::ZERO,
    };
    let (clients, measured) = measure(clients, &args, time, &stop).await;
    let cpu_used = cpu_time()?.saturating_sub(cpu_used);
    let interrupted = stop.is_now();
    let (_, removed) = sweep("removing", clients, &plan, Task::Remove, &stop_cleanup).await;
    let report = Report {
        args: &args,
        address: options.address,
        measured: &measured,
        cpu: cpu_used,
        interrupted,
        left: plan.left(),
    };
    if filled.is_ok() {
        report.write(out)?;
        out.flush()?;
    }
    outcome(filled, measured, removed, &plan)
}

fn plan(args: &Args) -> Result<Arc<Plan>, Failure> {
    let prefix = format!("bench/{:08x}/", u32::from_be_bytes(random()?));
    let number = |number: u32| usize::try_from(number).expect("a usize has 32 bits or more");
    let plan = Plan::new(
        prefix,
        KEY_DIGITS,
        number(args.keys),
        number(args.value_bytes),
    );
    Ok(Arc::new(plan.with_consistency(args.consistency)))
}

async fn measure(
    clients: Vec<Client>,
    args: &Args,
    time: Duration,
    stop: &Stop,
) -> (Vec<Client>, Measured<RpcError>) {
    let clients = clients
        .into_iter()
        .map(|client| client.for_task(Task::Random(args.operation)))
        .collect();
    let load = Load {
        pace: args
            .rate
            .map_or(Pace::Closed, |rate| Pace::Open(rate.into())),
        time,
        count_max: u64::MAX,
    };
    Progress::new("measuring", "", None)
        .during(load::run(clients, load, stop))
        .await
}

/// Runs `task` once for every key.
async fn sweep(
    label: &'static str,
    clients: Vec<Client>,
    plan: &Plan,
    task: Task,
    stop: &Stop,
) -> (Vec<Client>, Result<(), RpcError>) {
    let clients = clients
        .into_iter()
        .map(|client| client.for_task(task))
        .collect();
    let load = Load {
        pace: Pace::Closed,
        time: SWEEP_TIMEOUT,
        count_max: plan.keys(),
    };
    let (clients, measured) = Progress::new(label, "", None)
        .during(load::run(clients, load, stop))
        .await;
    (clients, measured.first_error.map_or(Ok(()), Err))
}

/// Returns the verb's result: the error of the earliest phase that failed.
fn outcome(
    filled: Result<(), RpcError>,
    measured: Measured<RpcError>,
    removed: Result<(), RpcError>,
    plan: &Plan,
) -> Result<(), Failure> {
    filled?;
    if let Some(error) = measured.first_error {
        return Err(error.into());
    }
    if measured.failed > 0 {
        return Err(Failure::new(
            Kind::Unavailable,
            format!("no response to {}", counted(measured.failed, "request")),
            "check the board with `roundel status`",
        ));
    }
    removed?;
    match plan.left() {
        0 => Ok(()),
        left => Err(Failure::new(
            Kind::Failed,
            format!("the cleanup left {} behind", counted(left, "key")),
            format!(
                "delete the rest with `roundel remove --prefix {}`",
                plan.prefix()
            ),
        )),
    }
}

/// The first Ctrl-C or SIGTERM stops the load; a second one stops the cleanup.
async fn stop_on_signals(stop: Stop, stop_cleanup: Stop) {
    use tokio::signal::unix::{SignalKind, signal};
    // Without handlers, the signals terminate the process as usual.
    let (Ok(mut interrupt), Ok(mut terminate)) = (
        signal(SignalKind::interrupt()),
        signal(SignalKind::terminate()),
    ) else {
        return;
    };
    for stop in [stop, stop_cleanup] {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        stop.now();
    }
}

/// Returns the CPU time that this process has used.
fn cpu_time() -> Result<Duration, Failure> {
    let usage = getrusage(UsageWho::RUSAGE_SELF)
        .map_err(|error| Failure::failed(format!("cannot read the CPU time: {error}")))?;
    let us = usage.user_time().num_microseconds() + usage.system_time().num_microseconds();
    Ok(Duration::from_micros(u64::try_from(us).unwrap_or(0)))
}
