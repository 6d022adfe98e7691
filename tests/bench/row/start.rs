//! Row 20: the time from exec to the first response, and from starting three nodes to the first
//! durable put.

use crate::etcd::Etcd;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::ours::{self, Ring, call_method};
use crate::process::free_ports;
use crate::row::{Context, Row, rotated};

const NUMBER: u32 = 20;
const ANSWER: (&str, &str) = ("first answer", "ms");
const PUT: (&str, &str) = ("first durable put", "ms");

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "start of one board until it answers, and of three until a durable put",
    run,
    goals: &[
        Goal::within(NUMBER, ANSWER.0, 50.0).when_quiet(),
        Goal::at_most(NUMBER, PUT.0, 0.5, "etcd").when_quiet(),
    ],
};

type Measure = fn(&Context, &mut Figures) -> Result<(), Fault>;

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let systems: [Measure; 3] = [alone, three, etcd];
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for measure in rotated(&systems, rep) {
            measure(context, &mut figures)?;
        }
    }
    Ok(figures.into_vec())
}

fn alone(context: &Context, figures: &mut Figures) -> Result<(), Fault> {
    let mut ring = Ring::start(context, &free_ports::<1>()?)?;
    let (process, address) = (&mut ring.processes[0], ring.addresses[0]);
    process.wait_for("it answers", |_| {
        call_method(address, "get_node_state", &serde_json::json!({})).ok()
    })?;
    let ms = process.age().as_secs_f64() * 1e3;
    figures.add(NUMBER, "roundel", ANSWER, ms);
    Ok(())
}

fn three(context: &Context, figures: &mut Figures) -> Result<(), Fault> {
    let ring = Ring::start(context, &free_ports::<3>()?)?;
    ours::wait_for_durable_put(ring.addresses[0])?;
    let ms = ring.processes[0].age().as_secs_f64() * 1e3;
    figures.add(NUMBER, "roundel", PUT, ms);
    Ok(())
}

fn etcd(context: &Context, figures: &mut Figures) -> Result<(), Fault> {
    let mut etcd = Etcd::start(context)?;
    etcd.wait_for_commit()?;
    let ms = etcd.processes[0].age().as_secs_f64() * 1e3;
    figures.add(NUMBER, "etcd", PUT, ms);
    Ok(())
}
