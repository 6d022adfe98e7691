//! Rows 44 to 47: etcd's API at a ring and at etcd, with the same gRPC client. Measures puts and
//! gets by 64 clients, the time from a put to its event, and the memory with 1,000 watches.

use std::net::SocketAddr;
use std::time::Instant;

use roundel::cli::bench::load::{Kind, Operation};

use crate::bare::event_loop;
use crate::etcd::watch::Watches;
use crate::etcd::{Call, Client, Etcd, EtcdError, grpc_clients};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{fill, measure_load};
use crate::ours::Ring;
use crate::process::{Process, usage_of_all};
use crate::row::strong::roundel_leader;
use crate::row::{Context, Row, rotated};

const ROUNDEL: &str = "roundel";
const ETCD: &str = "etcd";

const PUTS: (&str, &str) = ("gRPC puts", "/s");
const GETS: (&str, &str) = ("gRPC gets", "/s");
const PUT_P99: (&str, &str) = ("gRPC put p99", "ms");
const PUT_CPU: (&str, &str) = ("CPU of 1,000 gRPC puts", "s");
const GET_CPU: (&str, &str) = ("CPU of 1,000 gRPC gets", "s");
const EVENT_P50: (&str, &str) = ("put to event p50", "ms");
const EVENT_P99: (&str, &str) = ("put to event p99", "ms");
const MEMORY: (&str, &str) = ("memory with 1,000 watches", "MB");
const ANONYMOUS: (&str, &str) = ("anonymous memory with 1,000 watches", "MB");
const MEMORY_BEFORE: (&str, &str) = ("memory before the watches", "MB");

/// Number of clients in `MANY_CLIENTS`.
const MANY: usize = 64;
/// The 1,000 watches are this many streams, spread across the servers.
const STREAMS: usize = 50;
const WATCHES_PER_STREAM: usize = 20;

pub const MANY_CLIENTS: Row = Row {
    numbers: &[44, 45],
    name: "etcd's API: puts and gets, 64 clients",
    run: |context| compare(context, many_clients),
    goals: &[
        Goal::at_least(44, PUTS.0, 1.1, ETCD).when_quiet(),
        Goal::at_least(45, GETS.0, 1.2, ETCD).when_quiet(),
    ],
};

pub const EVENT: Row = Row {
    numbers: &[46],
    name: "etcd's API: time from a put to its event",
    run: |context| compare(context, event),
    goals: &[Goal::at_most(46, EVENT_P50.0, 1.2, ETCD).when_quiet()],
};

pub const WATCHES: Row = Row {
    numbers: &[47],
    name: "etcd's API: memory of a server, with 1,000 watches on three",
    run: |context| compare(context, watches),
    goals: &[
        Goal::at_most(47, MEMORY.0, 0.25, ETCD),
        Goal::compare(47, ANONYMOUS.0, ETCD),
    ],
};

/// Three running servers of one system, all of which vote.
struct Servers<'a> {
    system: &'static str,
    addresses: &'a [SocketAddr],
    processes: &'a [Process],
}

type Measure = fn(&Context, &Servers, &mut Figures) -> Result<(), Fault>;

fn compare(context: &Context, measure: Measure) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for system in rotated(&[ROUNDEL, ETCD], rep) {
            let measured = start_and_measure(context, system, measure, &mut figures);
            measured.map_err(|fault| fault.context(system))?;
        }
    }
    Ok(figures.into_vec())
}

fn start_and_measure(
    context: &Context,
    system: &'static str,
    measure: Measure,
    figures: &mut Figures,
) -> Result<(), Fault> {
    let (ring, etcd);
    let (addresses, processes) = if system == ROUNDEL {
        ring = Ring::of_three(context)?;
        roundel_leader(&ring.addresses)?;
        (&ring.addresses, &ring.processes)
    } else {
        etcd = Etcd::start_and_wait(context)?;
        (&etcd.addresses, &etcd.processes)
    };
    let servers = Servers {
        system,
        addresses,
        processes,
    };
    measure(context, &servers, figures)
}

fn many_clients(context: &Context, servers: &Servers, figures: &mut Figures) -> Result<(), Fault> {
    event_loop(async {
        let clients = fill(grpc_clients(servers.addresses, MANY, Call::Fill).await?).await?;
        let clients = clients.into_iter().map(|it| it.for_call(Call::Put));
        let (clients, puts) = measure_load(context, clients.collect(), servers.processes).await?;
        let clients = clients.into_iter().map(|it| it.for_call(Call::Get));
        let (_, gets) = measure_load(context, clients.collect(), servers.processes).await?;
        figures.add(44, servers.system, PUTS, puts.per_second);
        figures.add(44, servers.system, PUT_P99, puts.p99_ms);
        figures.add(44, servers.system, PUT_CPU, puts.cpu_s_per_1000);
        figures.add(45, servers.system, GETS, gets.per_second);
        figures.add(45, servers.system, GET_CPU, gets.cpu_s_per_1000);
        Ok(())
    })
}

/// Puts one key at a time and waits for its event. It goes through all pairs of a writer's and a
/// watcher's server, so the result does not depend on which server is the leader.
struct EventClient {
    writers: Vec<Client>,
    /// The watch at server `n` is on the key with number `n`.
    watchers: Vec<Watches>,
    /// The times from sending a put until its event, which may come before or after its reply.
    delays_ms: Vec<f64>,
}

impl Operation for EventClient {
    type Error = EtcdError;

    async fn once(&mut self, number: u64) -> Result<Kind, EtcdError> {
        let count = self.writers.len();
        let (writer, watcher) = (number as usize % count, number as usize / count % count);
        let start = Instant::now();
        let event = async {
            self.watchers[watcher].expect_event(watcher).await?;
            Ok(start.elapsed())
        };
        let (kind, delay) = tokio::try_join!(self.writers[writer].put(watcher), event)?;
        self.delays_ms.push(delay.as_secs_f64() * 1e3);
        Ok(kind)
    }
}

fn event(context: &Context, servers: &Servers, figures: &mut Figures) -> Result<(), Fault> {
    event_loop(async {
        let count = servers.addresses.len();
        let mut writers = grpc_clients(servers.addresses, count, Call::Put).await?;
        // A ring's first write also raises it.
        writers[0].put(count).await?;
        let mut watchers = Vec::new();
        let mut connections = grpc_clients(servers.addresses, count, Call::Get).await?;
        for (number, client) in connections.iter_mut().enumerate() {
            watchers.push(Watches::open(client, number..number + 1).await?);
        }
        let client = EventClient {
            writers,
            watchers,
            delays_ms: Vec::new(),
        };
        let (mut clients, _) = measure_load(context, vec![client], servers.processes).await?;
        let delays_ms = &mut clients[0].delays_ms;
        delays_ms.sort_by(f64::total_cmp);
        for (measure, percent) in [(EVENT_P50, 50), (EVENT_P99, 99)] {
            let delay_ms = delays_ms[delays_ms.len() * percent / 100];
            figures.add(46, servers.system, measure, delay_ms);
        }
        Ok(())
    })
}

/// Reads the memory while all watches are open, after each has delivered an event.
fn watches(_: &Context, servers: &Servers, figures: &mut Figures) -> Result<(), Fault> {
    let each_mb = |bytes: f64| bytes / 1e6 / servers.processes.len() as f64;
    let keys_of = |stream: usize| stream * WATCHES_PER_STREAM..(stream + 1) * WATCHES_PER_STREAM;
    event_loop(async {
        let mut clients = grpc_clients(servers.addresses, STREAMS, Call::Put).await?;
        for (stream, client) in clients.iter_mut().enumerate() {
            for number in keys_of(stream) {
                client.put(number).await?;
            }
        }
        let before = usage_of_all(servers.processes)?;
        figures.add(47, servers.system, MEMORY_BEFORE, each_mb(before.rss_bytes));
        let mut streams = Vec::new();
        for (stream, client) in clients.iter_mut().enumerate() {
            // A linearizable read first: at a member that lags, a watch would send the puts above.
            client.get(stream).await?;
            streams.push(Watches::open(client, keys_of(stream)).await?);
        }
        for (stream, watches) in streams.iter_mut().enumerate() {
            for number in keys_of(stream) {
                clients[number % STREAMS].put(number).await?;
                watches.expect_event(number).await?;
            }
        }
        let after = usage_of_all(servers.processes)?;
        figures.add(47, servers.system, MEMORY, each_mb(after.rss_bytes));
        figures.add(47, servers.system, ANONYMOUS, each_mb(after.anon_bytes));
        Ok(())
    })
}
