//! Rows 9, 10 and 11: memory, CPU time and disk writes of an idle node, alone and in a ring of
//! thirty. Compared with serf agents on the same kind of LAN.
//!
//! The measurement begins once the rings have formed and nothing has been written for a while.

use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;

use crate::ROUNDEL;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::lan::{BOARDS, FORM_TIME_MAX, Storage, catch_panic, form_ring, keyed_lab};
use crate::process::Usage;
use crate::row::{Context, Row};
use crate::serf::{self, Serf};

const MEMORY: u32 = 9;
const PROCESSOR: u32 = 10;
const FLASH: u32 = 11;
/// Startup counts as finished when nothing has been written for this long.
const QUIET_TIME: Duration = Duration::from_secs(10);
const QUIET_TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(200);

const RSS_ALONE: (&str, &str) = ("memory alone", "MB");
const RSS_RING: (&str, &str) = ("memory in a ring of 30, most", "MB");
const ANON_ALONE: (&str, &str) = ("anonymous memory alone", "MB");
const ANON_RING: (&str, &str) = ("anonymous memory in a ring of 30, most", "MB");
const CPU_ALONE: (&str, &str) = ("processor alone", "%");
const CPU_RING: (&str, &str) = ("processor in a ring of 30, mean", "%");
const WRITTEN_ALONE: (&str, &str) = ("written alone", "B");
const WRITTEN_RING: (&str, &str) = ("written in a ring of 30, most", "B");

pub const ROW: Row = Row {
    numbers: &[MEMORY, PROCESSOR, FLASH],
    name: "an idle board, alone and in a ring of 30",
    run,
    goals: &[
        Goal::at_most(MEMORY, RSS_RING.0, 0.6, "serf"),
        Goal::compare(MEMORY, ANON_RING.0, "serf"),
        Goal::at_most(PROCESSOR, CPU_RING.0, 0.5, "serf"),
        Goal::within(FLASH, WRITTEN_ALONE.0, 0.0),
        Goal::within(FLASH, WRITTEN_RING.0, 0.0),
    ],
};

/// All systems are observed at the same time, so background load affects them equally; together
/// they use a tenth of a core. There are no repetitions, because the periodic work recurs often
/// enough in ten minutes.
fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    catch_panic(|| {
        let [alone, ring] =
            [1, BOARDS].map(|boards| keyed_lab(context, "idle", boards, Storage::Disk));
        let [alone, ring] =
            [(&alone, 1), (&ring, BOARDS)].map(|(lab, boards)| form_ring(lab, boards));
        let serf_lab = Lab::in_memory(ROUNDEL, "idle-serf", BOARDS);
        let all = agents(&serf_lab, BOARDS)?;
        let systems: [(&str, &dyn Fn() -> Usages); 3] = [
            ("roundel", &|| alone.iter().map(node_usage).collect()),
            ("roundel", &|| ring.iter().map(node_usage).collect()),
            ("serf", &|| all.iter().map(Serf::usage).collect()),
        ];
        let sample = || systems.iter().map(|(_, usages)| usages()).collect();
        let idle = watch(context, sample)?;
        let mut figures = Figures::default();
        for ((system, _), idle) in systems.iter().zip(idle) {
            idle.add_to(&mut figures, system);
        }
        Ok(figures.into_vec())
    })
}

/// Resource usage of each board of a system.
type Usages = Result<Vec<Usage>, Fault>;

fn agents(lab: &Lab, boards: usize) -> Result<Vec<Serf>, Fault> {
    let start = Instant::now();
    let agents = Serf::exec_all(lab, boards)?;
    serf::wait_for_members(&agents, boards, start, FORM_TIME_MAX)?;
    Ok(agents)
}

/// Idle usage, aggregated over all boards of a ring.
#[derive(Clone, Copy, Debug)]
struct Idle {
    boards: usize,
    rss_mb_max: f64,
    anon_mb_max: f64,
    cpu_percent_mean: f64,
    written_bytes_max: f64,
}

impl Idle {
    fn between(before: &[Usage], after: &[Usage], seconds: f64) -> Self {
        let most = |of: &dyn Fn(&Usage, &Usage) -> f64| {
            let each = before
                .iter()
                .zip(after)
                .map(|(before, after)| of(before, after));
            each.fold(0.0, f64::max)
        };
        let cpu_s = |usages: &[Usage]| usages.iter().map(|it| it.cpu_s).sum::<f64>();
        let used = cpu_s(after) - cpu_s(before);
        Idle {
            boards: after.len(),
            rss_mb_max: most(&|_, after| after.rss_bytes / 1e6),
            anon_mb_max: most(&|_, after| after.anon_bytes / 1e6),
            cpu_percent_mean: used / after.len() as f64 / seconds * 100.0,
            written_bytes_max: most(&|before, after| after.written_bytes - before.written_bytes),
        }
    }

    fn add_to(&self, figures: &mut Figures, system: &str) {
        let (rss, anon, cpu, written) = match self.boards {
            1 => (RSS_ALONE, ANON_ALONE, CPU_ALONE, WRITTEN_ALONE),
            _ => (RSS_RING, ANON_RING, CPU_RING, WRITTEN_RING),
        };
        figures.add(MEMORY, system, rss, self.rss_mb_max);
        figures.add(MEMORY, system, anon, self.anon_mb_max);
        figures.add(PROCESSOR, system, cpu, self.cpu_percent_mean);
        figures.add(FLASH, system, written, self.written_bytes_max);
    }
}

fn node_usage(node: &Node) -> Result<Usage, Fault> {
    crate::process::usage(node.pid().as_raw().cast_unsigned()).map_err(|it| it.context(&node.name))
}

/// Waits for the startup writes to end, then measures the idle usage of each system.
fn watch(
    context: &Context,
    sample: impl Fn() -> Result<Vec<Vec<Usage>>, Fault>,
) -> Result<Vec<Idle>, Fault> {
    wait_until_quiet(&sample)?;
    let (before, start) = (sample()?, Instant::now());
    thread::sleep(context.idle);
    let (after, seconds) = (sample()?, start.elapsed().as_secs_f64());
    let pairs = before.iter().zip(&after);
    Ok(pairs
        .map(|(before, after)| Idle::between(before, after, seconds))
        .collect())
}

/// Waits until no process has written for `QUIET_TIME`.
pub fn wait_until_quiet(sample: impl Fn() -> Result<Vec<Vec<Usage>>, Fault>) -> Result<(), Fault> {
    let start = Instant::now();
    let written = || -> Result<Vec<f64>, Fault> {
        Ok(sample()?
            .iter()
            .flatten()
            .map(|usage| usage.written_bytes)
            .collect())
    };
    let (mut last, mut since) = (written()?, Instant::now());
    while since.elapsed() < QUIET_TIME {
        if start.elapsed() > QUIET_TIMEOUT {
            return Err(Fault::new(format!(
                "somebody still writes {QUIET_TIMEOUT:?} after the ring has formed"
            )));
        }
        thread::sleep(POLL);
        let current = written()?;
        if current != last {
            (last, since) = (current, Instant::now());
        }
    }
    Ok(())
}
