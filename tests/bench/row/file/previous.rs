//! Row 68: the processor time of puts, gets and uploads, compared with an earlier build.
//!
//! The speed of a shared machine changes within seconds, by more than the difference to be found.
//! This row therefore starts a ring of each build, and alternates short loads between them.

use std::thread;
use std::time::Duration;

use roundel::cli::bench::workload::{Mix, Task};

use super::transfer::CPU;
use crate::bare::event_loop;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{Cluster, MB, ROUNDEL};
use crate::goal::Goal;
use crate::measure::{clients, fill, measure_load_for};
use crate::ours::Ring;
use crate::process::{free_ports, usage_of_all};
use crate::row::{Context, Row, rotated};

const NUMBER: u32 = 68;
const PREVIOUS: &str = "previous";
const CLIENTS: usize = 64;
const TURNS: u32 = 10;
/// Time for a replica that is written to be synced too.
const SYNC_TIME: Duration = Duration::from_millis(100);
const PUTS: (&str, &str) = ("CPU of 1,000 puts", "s");
const GETS: (&str, &str) = ("CPU of 1,000 gets", "s");
const MEMORY: (&str, &str) = ("anonymous memory of all three", "MB");

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "processor time against an earlier build",
    run,
    goals: &[
        Goal::at_most(NUMBER, PUTS.0, 1.03, PREVIOUS),
        Goal::at_most(NUMBER, GETS.0, 1.03, PREVIOUS),
        Goal::at_most(NUMBER, CPU.0, 1.03, PREVIOUS),
        Goal::at_most(NUMBER, MEMORY.0, 1.15, PREVIOUS),
    ],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let previous = context.files.previous_binary.as_ref();
    let previous = previous.map(|it| it.canonicalize()).transpose()?;
    let mut programs = vec![(ROUNDEL, &context.binary)];
    programs.extend(previous.as_ref().map(|it| (PREVIOUS, it)));
    let mut figures = Figures::default();
    for _ in context.repetitions() {
        let mut rings = Vec::new();
        for (system, program) in &programs {
            let mut ring = Ring::start_program(context, program, &free_ports::<3>()?, "")?;
            ring.settle()?;
            let filling = || clients(&ring.addresses, CLIENTS, Task::Fill, None);
            event_loop(async { fill(filling()).await.map(drop) })?;
            rings.push((*system, ring));
        }
        for (measure, mix) in [(GETS, Mix::Get), (PUTS, Mix::Put)] {
            take_turns(&mut figures, measure, &rings, |ring, _| {
                event_loop(async {
                    let load = clients(&ring.addresses, CLIENTS, Task::Random(mix), None);
                    let measured =
                        measure_load_for(context.time / TURNS, context, load, &ring.processes);
                    Ok(measured.await?.1.cpu_s_per_1000)
                })
            })?;
        }
        for (system, ring) in rings {
            figures.add(
                NUMBER,
                system,
                MEMORY,
                usage_of_all(&ring.processes)?.anon_bytes / MB as f64,
            );
        }
        let mut clusters = Vec::new();
        for (system, program) in &programs {
            let ring = Ring::start_program(context, program, &free_ports::<3>()?, "")?;
            clusters.push((*system, Cluster::of_ring(ring)?));
        }
        let mb = context.files.object_mb;
        take_turns(&mut figures, CPU, &clusters, |cluster, turn| {
            let (used, before) = (cluster.disk_bytes(), usage_of_all(cluster.processes())?);
            cluster.client(0)?.put(&turn.to_string(), mb * MB)?;
            cluster.wait_for_replicas(&used, mb * MB)?;
            thread::sleep(SYNC_TIME);
            Ok((usage_of_all(cluster.processes())?.cpu_s - before.cpu_s) * 1e3 / mb as f64)
        })?;
    }
    Ok(figures.into_vec())
}

/// Adds each system's mean over its turns to the figures.
fn take_turns<T>(
    figures: &mut Figures,
    measure: (&'static str, &'static str),
    systems: &[(&'static str, T)],
    sample: impl Fn(&T, u32) -> Result<f64, Fault>,
) -> Result<(), Fault> {
    let mut sums = vec![0.0; systems.len()];
    for turn in 0..TURNS {
        for &at in rotated(&Vec::from_iter(0..systems.len()), turn as usize) {
            sums[at] += sample(&systems[at].1, turn)?;
        }
    }
    for ((system, _), sum) in systems.iter().zip(sums) {
        figures.add(NUMBER, system, measure, sum / f64::from(TURNS));
    }
    Ok(())
}
