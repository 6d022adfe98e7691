//! Rows 1, 2, 8 and 12: durable quorum puts by 64 clients, their cost, and memory use afterwards.
//! Rows 3 and 12: the same with one client. Rows 52 and 53: both on slow storage.

use roundel::cli::bench::workload::{Mix, Task};

use crate::bare::{Bare, event_loop};
use crate::etcd::{Call, Etcd};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{Measurement, clients, measure_load};
use crate::ours::Ring;
use crate::process::Process;
use crate::row::{Context, Row, rotated};
use crate::slow_storage;

const PUTS: (&str, &str) = ("puts", "/s");
const P50: (&str, &str) = ("put p50", "ms");
const P99: (&str, &str) = ("put p99", "ms");
const P99_WORST: (&str, &str) = ("put p99 against etcd's, worst repetition", "×");
const CPU: (&str, &str) = ("CPU of 1,000 puts", "s");
const MEMORY: (&str, &str) = ("memory of all three", "MB");
const ANONYMOUS: (&str, &str) = ("anonymous memory of all three", "MB");
const DISK: (&str, &str) = ("disk writes per put", "B");
const DISK_ALONE: (&str, &str) = ("disk writes per put, 1 client", "B");
const CPU_ALONE: (&str, &str) = ("CPU of 1,000 puts, 1 client", "s");
const SYNCS: (&str, &str) = ("delayed syncs of a server", "Hz");
const PUTS_PER_SYNC: (&str, &str) = ("puts per sync of a server", "");

/// Number of clients in `MANY_CLIENTS`.
const MANY: usize = 64;
const SERVERS: f64 = 3.0;
const SLOW_MANY: u32 = 52;
const SLOW_ONE: u32 = 53;
/// The calculated rate at which each put takes exactly the delay of one sync.
const SYNC_BOUND: &str = "one put per client and sync";

pub const MANY_CLIENTS: Row = Row {
    numbers: &[1, 2, 8, 12],
    name: "durable quorum puts, 64 clients",
    run: many_clients,
    goals: &[
        Goal::at_least(1, PUTS.0, 3.0, "etcd").when_quiet(),
        Goal::at_least(1, PUTS.0, 0.65, "ceiling").when_quiet(),
        Goal::at_most(1, P99.0, 0.5, "etcd").when_quiet(),
        Goal::at_most(2, CPU.0, 0.4, "etcd"),
        Goal::at_most(8, MEMORY.0, 0.15, "etcd"),
        Goal::compare(8, ANONYMOUS.0, "etcd"),
        Goal::at_most(12, DISK.0, 0.5, "etcd"),
    ],
};

pub const ONE_CLIENT: Row = Row {
    numbers: &[3, 12],
    name: "durable quorum puts, 1 client",
    run: one_client,
    goals: &[
        Goal::at_most(3, P50.0, 0.45, "etcd").when_quiet(),
        Goal::at_most(12, DISK_ALONE.0, 0.5, "etcd"),
    ],
};

pub const SLOW_MANY_CLIENTS: Row = Row {
    numbers: &[SLOW_MANY],
    name: "durable quorum puts on slow storage, 64 clients",
    run: |context| on_slow_storage(context, SLOW_MANY, MANY),
    goals: &[
        Goal::at_least(SLOW_MANY, PUTS.0, 3.0, "etcd").when_quiet(),
        Goal::at_least(SLOW_MANY, PUTS.0, 0.7, SYNC_BOUND).when_quiet(),
        Goal::at_most(SLOW_MANY, P99.0, 0.5, "etcd").when_quiet(),
        Goal::within(SLOW_MANY, P99_WORST.0, 1.0).when_quiet(),
        Goal::compare(SLOW_MANY, PUTS_PER_SYNC.0, "etcd"),
    ],
};

pub const SLOW_ONE_CLIENT: Row = Row {
    numbers: &[SLOW_ONE],
    name: "durable quorum puts on slow storage, 1 client",
    run: |context| on_slow_storage(context, SLOW_ONE, 1),
    goals: &[
        Goal::compare(SLOW_ONE, P50.0, "etcd"),
        Goal::compare(SLOW_ONE, DISK.0, "etcd"),
    ],
};

/// A system under test.
#[derive(Clone, Copy, Debug)]
enum System {
    Roundel,
    Etcd,
    Ceiling,
}

impl System {
    fn name(self) -> &'static str {
        match self {
            System::Roundel => "roundel",
            System::Etcd => "etcd",
            System::Ceiling => "ceiling",
        }
    }

    /// Starts a fresh instance of the system and measures it with `count` clients.
    fn measure(self, context: &Context, count: usize) -> Result<Measurement, Fault> {
        let measured = match self {
            System::Roundel => {
                let ring = Ring::of_three(context)?;
                json_rpc(context, &ring.addresses, count, &ring.processes)
            }
            System::Ceiling => {
                let bare = Bare::ceiling(context)?;
                json_rpc(context, &bare.addresses, count, &bare.processes)
            }
            System::Etcd => {
                let etcd = Etcd::start_and_wait(context)?;
                event_loop(async {
                    let clients = etcd.clients(count, Call::Put).await?;
                    Ok(measure_load(context, clients, &etcd.processes).await?.1)
                })
            }
        };
        measured.map_err(|fault| fault.context(self.name()))
    }
}

fn json_rpc(
    context: &Context,
    addresses: &[std::net::SocketAddr],
    count: usize,
    processes: &[Process],
) -> Result<Measurement, Fault> {
    let clients = clients(addresses, count, Task::Random(Mix::Put), None);
    event_loop(async { Ok(measure_load(context, clients, processes).await?.1) })
}

fn many_clients(context: &Context) -> Result<Vec<Figure>, Fault> {
    let systems = [System::Roundel, System::Etcd, System::Ceiling];
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for system in rotated(&systems, rep) {
            let measured = system.measure(context, MANY)?;
            let mut add = |row, measure, sample| figures.add(row, system.name(), measure, sample);
            add(1, PUTS, measured.per_second);
            add(1, P50, measured.p50_ms);
            add(1, P99, measured.p99_ms);
            add(2, CPU, measured.cpu_s_per_1000);
            add(8, MEMORY, measured.rss_mb);
            add(8, ANONYMOUS, measured.anon_mb);
            add(12, DISK, measured.written_bytes_per_op);
        }
    }
    Ok(figures.into_vec())
}

fn one_client(context: &Context) -> Result<Vec<Figure>, Fault> {
    let systems = [System::Roundel, System::Etcd];
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for system in rotated(&systems, rep) {
            let measured = system.measure(context, 1)?;
            let mut add = |row, measure, sample| figures.add(row, system.name(), measure, sample);
            add(3, P50, measured.p50_ms);
            add(3, P99, measured.p99_ms);
            add(3, CPU_ALONE, measured.cpu_s_per_1000);
            add(12, DISK_ALONE, measured.written_bytes_per_op);
        }
    }
    Ok(figures.into_vec())
}

fn on_slow_storage(context: &Context, row: u32, count: usize) -> Result<Vec<Figure>, Fault> {
    let systems = [System::Roundel, System::Etcd];
    let delay_s = slow_storage::DELAY.as_secs_f64();
    let (mut figures, mut worst_ratio) = (Figures::default(), 0.0_f64);
    for rep in context.repetitions() {
        let mut ratio = 1.0;
        for system in rotated(&systems, rep) {
            let measure = || system.measure(context, count);
            let measured = slow_storage::run(&context.delayed_syncs, measure)?;
            if measured.p50_ms < delay_s * 1e3 || measured.delayed_syncs_per_op == 0.0 {
                let fault = Fault::new("its puts did not wait for a delayed sync");
                return Err(fault.context(system.name()));
            }
            let syncs_per_put = measured.delayed_syncs_per_op / SERVERS;
            let mut add = |measure, sample| figures.add(row, system.name(), measure, sample);
            add(PUTS, measured.per_second);
            add(P50, measured.p50_ms);
            add(P99, measured.p99_ms);
            add(CPU, measured.cpu_s_per_1000);
            add(DISK, measured.written_bytes_per_op);
            add(MEMORY, measured.rss_mb);
            add(ANONYMOUS, measured.anon_mb);
            add(SYNCS, syncs_per_put * measured.per_second);
            add(PUTS_PER_SYNC, 1.0 / syncs_per_put);
            match system {
                System::Roundel => ratio *= measured.p99_ms,
                _ => ratio /= measured.p99_ms,
            }
        }
        worst_ratio = worst_ratio.max(ratio);
    }
    figures.add(row, System::Roundel.name(), P99_WORST, worst_ratio);
    figures.add(row, SYNC_BOUND, PUTS, count as f64 / delay_s);
    Ok(figures.into_vec())
}
