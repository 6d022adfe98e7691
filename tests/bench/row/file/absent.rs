//! Row 43: the threads, wake-ups and disk writes of an idle ring of three that has no files,
//! compared with a release from before files. Both rings are observed at the same time.

use std::fs;
use std::thread;

use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{ROUNDEL, status_field};
use crate::goal::Goal;
use crate::ours::{Ring, wait_for_durable_put};
use crate::process::{Process, free_ports, usage_of_all};
use crate::row::idle::wait_until_quiet;
use crate::row::{Context, Row};

const NUMBER: u32 = 43;
const PREVIOUS: &str = "previous";
const THREADS: (&str, &str) = ("threads", "");
const WAKE_UPS: (&str, &str) = ("wake-ups", "per s");
const WRITTEN: (&str, &str) = ("written", "B");

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "files: what an idle ring without files pays for them",
    run,
    goals: &[
        Goal::at_most(NUMBER, THREADS.0, 1.0, PREVIOUS),
        // Timers are randomised, so two rings of one release differ by a few percent.
        Goal::at_most(NUMBER, WAKE_UPS.0, 1.05, PREVIOUS).when_quiet(),
        Goal::within(NUMBER, WRITTEN.0, 0.0),
    ],
};

/// Sums over the boards of a ring.
#[derive(Default)]
struct Sample {
    threads: f64,
    wake_ups: f64,
    written_bytes: f64,
}

impl Sample {
    fn of(ring: &Ring) -> Result<Self, Fault> {
        let mut sample = Sample {
            written_bytes: usage_of_all(&ring.processes)?.written_bytes,
            ..Sample::default()
        };
        for process in &ring.processes {
            for task in fs::read_dir(format!("/proc/{}/task", process.pid()))? {
                let sleeps = status_field(&task?.path().join("status"), "voluntary_ctxt_switches:");
                sample.threads += 1.0;
                sample.wake_ups += sleeps.unwrap_or(0) as f64;
            }
        }
        Ok(sample)
    }
}

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut programs = vec![(ROUNDEL, context.binary.clone())];
    if let Some(previous) = &context.files.previous_binary {
        programs.push((PREVIOUS, previous.canonicalize()?));
    }
    let mut rings = Vec::new();
    for (_, program) in &programs {
        let mut ring = Ring::start_program(context, program, &free_ports::<3>()?, "")?;
        ring.settle()?;
        wait_for_durable_put(ring.addresses[0])?;
        rings.push(ring);
    }
    let usages = |ring: &Ring| ring.processes.iter().map(Process::usage).collect();
    wait_until_quiet(|| rings.iter().map(usages).collect())?;
    let sample = || rings.iter().map(Sample::of).collect::<Result<Vec<_>, _>>();
    let before = sample()?;
    thread::sleep(context.idle);
    let mut figures = Figures::default();
    for (((system, _), before), after) in programs.iter().zip(before).zip(sample()?) {
        let wake_ups = (after.wake_ups - before.wake_ups) / context.idle.as_secs_f64();
        let written = after.written_bytes - before.written_bytes;
        figures.add(NUMBER, system, THREADS, after.threads);
        figures.add(NUMBER, system, WAKE_UPS, wake_ups);
        figures.add(NUMBER, system, WRITTEN, written);
    }
    Ok(figures.into_vec())
}
