//! Row 13: the time until thirty boards, started together on one bridge, all see each other.
//! Compared with serf agents, which discover each other by mDNS.

use std::time::Instant;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;

use crate::ROUNDEL;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::lan::{BOARDS, FORM_TIME_MAX, Storage, catch_panic, keyed_lab};
use crate::row::{Context, Row, rotated};
use crate::serf::{self, Serf};

const NUMBER: u32 = 13;
const TIME: (&str, &str) = ("start of 30 until all see all", "s");
const SETTLED: (&str, &str) = ("until all are full members", "s");

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "start of 30 boards on one bridge until all see all 30",
    run,
    goals: &[Goal::at_most(NUMBER, TIME.0, 0.75, "serf").when_quiet()],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for system in rotated(&["roundel", "serf"], rep) {
            if *system == "serf" {
                figures.add(NUMBER, system, TIME, catch_panic(|| measure_serf(context))?);
            } else {
                let [seen, settled] = catch_panic(|| measure_roundel(context))?;
                figures.add(NUMBER, system, TIME, seen);
                figures.add(NUMBER, system, SETTLED, settled);
            }
        }
    }
    Ok(figures.into_vec())
}

/// roundel's nodes are polled, so the result includes the time of those requests.
fn measure_roundel(context: &Context) -> Result<[f64; 2], Fault> {
    let lab = keyed_lab(context, "forming", BOARDS, Storage::Memory);
    let start = Instant::now();
    let mut nodes = ring::spawn(&lab, 0..BOARDS);
    nodes.iter_mut().for_each(Node::wait_ready);
    for node in &nodes {
        wait::until("all are seen", FORM_TIME_MAX, || {
            let members = node.members()?;
            let alive = members.iter().filter(|(_, alive)| *alive).count();
            match alive == BOARDS {
                true => Ok(()),
                false => Err(format!("{} sees {alive} of {BOARDS} boards", node.name)),
            }
        });
    }
    let seen = start.elapsed();
    ring::wait_until_settled(&nodes);
    Ok([seen, start.elapsed()].map(|time| time.as_secs_f64()))
}

fn measure_serf(_: &Context) -> Result<f64, Fault> {
    let lab = Lab::in_memory(ROUNDEL, "forming-serf", BOARDS);
    let start = Instant::now();
    let agents = Serf::exec_all(&lab, BOARDS)?;
    let elapsed = serf::wait_for_members(&agents, BOARDS, start, FORM_TIME_MAX)?;
    Ok(elapsed.as_secs_f64())
}
