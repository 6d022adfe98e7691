//! Rows 23 to 26: strong keys compared with etcd, where all keys are linearizable. Measures puts
//! and gets by 64 clients, puts by one client, and the write outage after the leader is killed.

use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use roundel::cli::bench::workload::{Mix, Task};
use serde_json::{Value, json};

use crate::bare::event_loop;
use crate::etcd::{Call, Etcd};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{Measurement, fill, measure_load, strong_clients};
use crate::ours::{Ring, call_method};
use crate::process::{Process, START_TIME_MAX, free_ports};
use crate::row::{Context, Row, rotated};

const PUTS: (&str, &str) = ("strong puts", "/s");
const GETS: (&str, &str) = ("strong gets", "/s");
const P50: (&str, &str) = ("strong put p50", "ms");
const P99: (&str, &str) = ("strong put p99", "ms");
const CPU: (&str, &str) = ("CPU of 1,000 strong puts", "s");
const DISK: (&str, &str) = ("disk of a strong put", "B");
const PAUSE: (&str, &str) = ("no strong put after the leader's kill", "s");

/// Number of clients in `MANY_CLIENTS`.
const MANY: usize = 64;
/// Kills per repetition.
const KILLS: usize = 3;
/// Timeout for writes to resume, for roundel and etcd alike.
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// Interval between retries of a put, and between polls of the voter set.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

pub const MANY_CLIENTS: Row = Row {
    numbers: &[23, 24],
    name: "strong puts and gets, 64 clients",
    run: many_clients,
    goals: &[
        Goal::at_least(23, PUTS.0, 2.5, "etcd").when_quiet(),
        Goal::at_most(23, CPU.0, 0.6, "etcd"),
        Goal::at_most(23, DISK.0, 0.8, "etcd"),
        Goal::at_least(24, GETS.0, 4.0, "etcd").when_quiet(),
    ],
};

pub const ONE_CLIENT: Row = Row {
    numbers: &[25],
    name: "strong puts, 1 client",
    run: one_client,
    goals: &[Goal::at_most(25, P50.0, 0.9, "etcd").when_quiet()],
};

/// The write outage after the leader is killed.
pub const LEADER: Row = Row {
    numbers: &[26],
    name: "strong puts go on after the leader's kill",
    run: leader,
    goals: &[Goal::at_most(26, PAUSE.0, 0.5, "etcd").when_quiet()],
};

/// Measurements of the puts and of the subsequent gets.
type PutsAndGets = (Measurement, Measurement);

fn measure_roundel(context: &Context) -> Result<PutsAndGets, Fault> {
    let mut ring = Ring::start(context, &free_ports::<3>()?)?;
    ring.settle()?;
    let Ring {
        addresses,
        processes,
        ..
    } = &ring;
    roundel_leader(addresses)?;
    let clients = strong_clients(addresses, MANY, Task::Fill);
    event_loop(async {
        let clients = fill(clients).await?;
        let of_task = |clients: Vec<_>, mix| -> Vec<_> {
            let clients = clients.into_iter();
            let client = |it: roundel::cli::bench::workload::Client| it.for_task(Task::Random(mix));
            clients.map(client).collect()
        };
        let (clients, puts) = measure_load(context, of_task(clients, Mix::Put), processes).await?;
        let (_, gets) = measure_load(context, of_task(clients, Mix::Get), processes).await?;
        Ok((puts, gets))
    })
}

fn measure_etcd(context: &Context) -> Result<PutsAndGets, Fault> {
    let etcd = Etcd::start_and_wait(context)?;
    event_loop(async {
        let clients = fill(etcd.clients(MANY, Call::Fill).await?).await?;
        let clients = clients.into_iter().map(|it| it.for_call(Call::Put));
        let (clients, puts) = measure_load(context, clients.collect(), &etcd.processes).await?;
        let clients = clients.into_iter().map(|it| it.for_call(Call::Get));
        let (_, gets) = measure_load(context, clients.collect(), &etcd.processes).await?;
        Ok((puts, gets))
    })
}

type Measure = fn(&Context) -> Result<PutsAndGets, Fault>;
const SYSTEMS: [(&str, Measure); 2] = [("roundel", measure_roundel), ("etcd", measure_etcd)];

fn many_clients(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for (system, measure) in rotated(&SYSTEMS, rep) {
            let (puts, gets) = measure(context).map_err(|fault| fault.context(system))?;
            figures.add(23, system, PUTS, puts.per_second);
            figures.add(23, system, P50, puts.p50_ms);
            figures.add(23, system, P99, puts.p99_ms);
            figures.add(23, system, CPU, puts.cpu_s_per_1000);
            figures.add(23, system, DISK, puts.written_bytes_per_op);
            figures.add(24, system, GETS, gets.per_second);
        }
    }
    Ok(figures.into_vec())
}

fn one_roundel_client(context: &Context) -> Result<Measurement, Fault> {
    let ring = Ring::of_three(context)?;
    roundel_leader(&ring.addresses)?;
    let clients = strong_clients(&ring.addresses, 1, Task::Random(Mix::Put));
    event_loop(async { Ok(measure_load(context, clients, &ring.processes).await?.1) })
}

fn one_etcd_client(context: &Context) -> Result<Measurement, Fault> {
    let etcd = Etcd::start_and_wait(context)?;
    event_loop(async {
        let clients = etcd.clients(1, Call::Put).await?;
        Ok(measure_load(context, clients, &etcd.processes).await?.1)
    })
}

fn one_client(context: &Context) -> Result<Vec<Figure>, Fault> {
    type MeasurePuts = fn(&Context) -> Result<Measurement, Fault>;
    let systems: [(&str, MeasurePuts); 2] =
        [("roundel", one_roundel_client), ("etcd", one_etcd_client)];
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for (system, measure) in rotated(&systems, rep) {
            let puts = measure(context).map_err(|fault| fault.context(system))?;
            figures.add(25, system, P50, puts.p50_ms);
            figures.add(25, system, DISK, puts.written_bytes_per_op);
        }
    }
    Ok(figures.into_vec())
}

/// A consensus group of three servers, with the functions to access it.
struct Group {
    addresses: Vec<SocketAddr>,
    /// Returns the index of the leader.
    leader: fn(&[SocketAddr]) -> Result<usize, Fault>,
    /// Writes a key through one server.
    put: fn(SocketAddr) -> Result<(), Fault>,
}

impl Group {
    /// Kills the leader and returns the seconds until another server commits a later put. A new put
    /// starts every `RETRY_INTERVAL`, because one that went to the old leader may never complete.
    fn measure_failover(&self, processes: &mut Vec<Process>) -> Result<f64, Fault> {
        (self.put)(self.addresses[0])?;
        let leader = (self.leader)(&self.addresses)?;
        let other = self.addresses[(leader + 1) % self.addresses.len()];
        // Dropping the process kills it.
        let start = Instant::now();
        drop(processes.remove(leader));
        let (done, any_done) = mpsc::channel();
        let put = self.put;
        loop {
            let done = done.clone();
            thread::spawn(move || done.send(put(other).is_ok()));
            let until = Instant::now() + RETRY_INTERVAL;
            while let Ok(is_done) =
                any_done.recv_timeout(until.saturating_duration_since(Instant::now()))
            {
                if is_done {
                    return Ok(start.elapsed().as_secs_f64());
                }
            }
            if start.elapsed() > PAUSE_MAX {
                return Err(Fault::new("nothing is written since the leader's kill"));
            }
        }
    }
}

/// Waits until all boards are voters, like etcd's members, and returns the leader's index. The
/// group starts with a single voter.
pub fn roundel_leader(addresses: &[SocketAddr]) -> Result<usize, Fault> {
    roundel_put(addresses[0])?;
    let start = Instant::now();
    while start.elapsed() < START_TIME_MAX {
        let call_all = |method| -> Result<Vec<Value>, Fault> {
            let boards = addresses.iter();
            boards
                .map(|it| call_method(*it, method, &json!({})))
                .collect()
        };
        let states = call_all("get_strong_state")?;
        let leader = &states[0]["leader"];
        let all_vote = states.iter().all(|state| {
            let voters = state["voters"].as_array().map_or(0, Vec::len);
            voters == addresses.len() && state["leader"] == *leader
        });
        let boards = call_all("get_node_state")?;
        let index = boards.iter().position(|board| board["hash"] == *leader);
        if let Some(index) = index.filter(|_| all_vote) {
            return Ok(index);
        }
        thread::sleep(RETRY_INTERVAL);
    }
    Err(Fault::new("not all boards vote"))
}

fn roundel_put(address: SocketAddr) -> Result<(), Fault> {
    call_method(
        address,
        "put",
        &json!({"key": "strong/kill", "value": "killed"}),
    )
    .map(drop)
}

fn leader(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for _ in context.repetitions() {
        for _ in 0..KILLS {
            let mut ring = Ring::of_three(context)?;
            let group = Group {
                addresses: ring.addresses.clone(),
                leader: roundel_leader,
                put: roundel_put,
            };
            let pause = group.measure_failover(&mut ring.processes);
            figures.add(
                26,
                "roundel",
                PAUSE,
                pause.map_err(|it| it.context("roundel"))?,
            );
            let mut etcd = Etcd::start_and_wait(context)?;
            let group = Group {
                addresses: etcd.addresses.clone(),
                leader: Etcd::leader,
                put: Etcd::put,
            };
            let pause = group.measure_failover(&mut etcd.processes);
            figures.add(26, "etcd", PAUSE, pause.map_err(|it| it.context("etcd"))?);
        }
    }
    Ok(figures.into_vec())
}
