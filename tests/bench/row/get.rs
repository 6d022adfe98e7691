//! Rows 5 and 6: gets by 64 clients, served from the local replica or by a quorum.

use std::net::SocketAddr;

use roundel::cli::bench::workload::{Mix, Task};
use roundel::cli::client::args::Consistency;

use crate::bare::{Bare, event_loop};
use crate::etcd::{Call, Etcd};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{Measurement, clients, fill, measure_load};
use crate::ours::Ring;
use crate::process::Process;
use crate::row::{Context, Row, rotated};

const GETS: (&str, &str) = ("gets", "/s");
const P50: (&str, &str) = ("get p50", "ms");
const P99: (&str, &str) = ("get p99", "ms");
const CPU: (&str, &str) = ("CPU of 1,000 gets", "s");

const CLIENTS: usize = 64;

pub const ROW: Row = Row {
    numbers: &[5, 6],
    name: "gets from the local replica (5) and by quorum (6), 64 clients",
    run,
    goals: &[
        Goal::at_least(5, GETS.0, 0.7, "hello").when_quiet(),
        Goal::compare(5, CPU.0, "hello"),
        Goal::at_least(6, GETS.0, 5.0, "etcd").when_quiet(),
        Goal::compare(6, CPU.0, "etcd"),
    ],
};

type Measure = fn(&Context, &mut Figures) -> Result<(), Fault>;

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let systems: [Measure; 3] = [measure_roundel, hello, etcd];
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for measure in rotated(&systems, rep) {
            measure(context, &mut figures)?;
        }
    }
    Ok(figures.into_vec())
}

fn add(figures: &mut Figures, row: u32, system: &str, measurement: &Measurement) {
    figures.add(row, system, GETS, measurement.per_second);
    figures.add(row, system, P50, measurement.p50_ms);
    figures.add(row, system, P99, measurement.p99_ms);
    figures.add(row, system, CPU, measurement.cpu_s_per_1000);
}

fn store(addresses: &[SocketAddr]) -> Result<(), Fault> {
    let clients = clients(addresses, CLIENTS, Task::Fill, None);
    event_loop(async { fill(clients).await.map(drop) })
}

fn gets(
    context: &Context,
    addresses: &[SocketAddr],
    processes: &[Process],
    consistency: Option<Consistency>,
) -> Result<Measurement, Fault> {
    let clients = clients(addresses, CLIENTS, Task::Random(Mix::Get), consistency);
    event_loop(async { Ok(measure_load(context, clients, processes).await?.1) })
}

fn measure_roundel(context: &Context, figures: &mut Figures) -> Result<(), Fault> {
    let ring = Ring::of_three(context)?;
    let measured = |fault: Fault| fault.context("roundel");
    store(&ring.addresses).map_err(measured)?;
    for (row, consistency) in [(5, Consistency::One), (6, Consistency::Quorum)] {
        let consistency = Some(consistency);
        let measurement = gets(context, &ring.addresses, &ring.processes, consistency);
        add(figures, row, "roundel", &measurement.map_err(measured)?);
    }
    Ok(())
}

fn hello(context: &Context, figures: &mut Figures) -> Result<(), Fault> {
    let bare = Bare::hello(context)?;
    let measurement = gets(context, &bare.addresses, &bare.processes, None);
    add(
        figures,
        5,
        "hello",
        &measurement.map_err(|it| it.context("hello"))?,
    );
    Ok(())
}

fn etcd(context: &Context, figures: &mut Figures) -> Result<(), Fault> {
    let etcd = Etcd::start_and_wait(context)?;
    let measurement = event_loop(async {
        let clients = fill(etcd.clients(CLIENTS, Call::Fill).await?).await?;
        let clients = clients
            .into_iter()
            .map(|client| client.for_call(Call::Get))
            .collect();
        Ok(measure_load(context, clients, &etcd.processes).await?.1)
    });
    add(
        figures,
        6,
        "etcd",
        &measurement.map_err(|it| it.context("etcd"))?,
    );
    Ok(())
}
