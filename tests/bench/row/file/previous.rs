//! Row 68: the processor time of puts, gets and uploads, compared with an earlier build.

use roundel::cli::bench::workload::{Mix, Task};

use super::transfer::CPU;
use crate::bare::event_loop;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{Cluster, MB, ROUNDEL};
use crate::goal::Goal;
use crate::measure::{clients, fill, measure_load};
use crate::ours::Ring;
use crate::process::{free_ports, usage_of_all};
use crate::row::{Context, Row, rotated};

const NUMBER: u32 = 68;
const PREVIOUS: &str = "previous";
const CLIENTS: usize = 64;
const PUTS: (&str, &str) = ("CPU of 1,000 puts", "s");
const GETS: (&str, &str) = ("CPU of 1,000 gets", "s");
const MEMORY: (&str, &str) = ("anonymous memory of all three", "MB");

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "processor time against an earlier build",
    run,
    goals: &[
        Goal::at_most(NUMBER, PUTS.0, 0.8, PREVIOUS),
        Goal::at_most(NUMBER, GETS.0, 0.8, PREVIOUS),
        Goal::at_most(NUMBER, CPU.0, 0.8, PREVIOUS),
        Goal::at_most(NUMBER, MEMORY.0, 1.15, PREVIOUS),
    ],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let previous = context.files.previous_binary.as_ref();
    let previous = previous.map(|it| it.canonicalize()).transpose()?;
    let mut programs = vec![(ROUNDEL, &context.binary)];
    programs.extend(previous.as_ref().map(|it| (PREVIOUS, it)));
    let (mut figures, mb) = (Figures::default(), context.files.object_mb);
    for rep in context.repetitions() {
        for (system, program) in rotated(&programs, rep) {
            let mut add = |measure, sample| figures.add(NUMBER, system, measure, sample);
            let start = || Ring::start_program(context, program, &free_ports::<3>()?, "");
            let mut ring = start()?;
            ring.settle()?;
            let load = |task| clients(&ring.addresses, CLIENTS, task, None);
            event_loop(async { fill(load(Task::Fill)).await.map(drop) })?;
            let measure = |mix| {
                event_loop(async {
                    Ok(
                        measure_load(context, load(Task::Random(mix)), &ring.processes)
                            .await?
                            .1,
                    )
                })
            };
            add(GETS, measure(Mix::Get)?.cpu_s_per_1000);
            let puts = measure(Mix::Put)?;
            add(PUTS, puts.cpu_s_per_1000);
            add(MEMORY, puts.anon_mb);
            drop(ring);

            let cluster = Cluster::of_ring(start()?)?;
            let (empty, before) = (cluster.disk_bytes(), usage_of_all(cluster.processes())?);
            cluster.client(0)?.put("large", mb * MB)?;
            cluster.wait_for_replicas(&empty, mb * MB)?;
            add(
                CPU,
                (usage_of_all(cluster.processes())?.cpu_s - before.cpu_s) * 1e3 / mb as f64,
            );
        }
    }
    Ok(figures.into_vec())
}
