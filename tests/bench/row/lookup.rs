//! Rows 17 and 18: lookup hops among 10,000 boards, also right after half of them have failed. The
//! state machines of mode `partial` run in one process, driven as in `tests/scale`. Hops in mode
//! `full` are measured on real boards.

use serde_json::json;

use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::lan::{Storage, catch_panic, form_ring, keyed_lab};
use crate::row::{Context, Row};
use crate::survey::{grow, kill_half, look_up, rounds_until};

const HOPS: u32 = 17;
const FAILED: u32 = 18;
const BOARDS: usize = 10_000;
const LOOKUPS: usize = 10_000;
const MEAN: (&str, &str) = ("hops, mean", "");
const P99: (&str, &str) = ("hops, p99", "");
const BAD: (&str, &str) = ("wrong or failed of 10,000", "");
/// Mode `full` computes the ring from the roster, so ten boards are representative of any number.
const FULL_BOARDS: usize = 10;
const FULL_LOOKUPS: usize = 200;
const FULL: &str = "roundel, mode full";
const MOST: (&str, &str) = ("hops, most", "");

pub const ROW: Row = Row {
    numbers: &[HOPS, FAILED],
    name: "lookups among 10,000 boards, and after half of them have failed",
    run,
    goals: &[
        Goal::within(HOPS, MEAN.0, 5.5),
        Goal::within(HOPS, P99.0, 10.0),
        Goal::within(HOPS, BAD.0, 0.0),
        Goal::within(HOPS, MOST.0, 1.0).for_system(FULL),
        Goal::within(FAILED, BAD.0, 0.0),
    ],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    catch_panic(|| {
        partial(&mut figures);
        full(context, &mut figures)
    })?;
    Ok(figures.into_vec())
}

/// The simulation is seeded, so repetitions would give identical results.
fn partial(figures: &mut Figures) {
    let mut world = grow(BOARDS);
    rounds_until(&mut world, |it| it.is_ideal() && it.has_ideal_fingers());
    let whole = look_up(&mut world, LOOKUPS);
    kill_half(&mut world);
    let half = look_up(&mut world, LOOKUPS);
    for (row, outcome) in [(HOPS, whole), (FAILED, half)] {
        figures.add(row, "roundel", MEAN, outcome.mean());
        figures.add(row, "roundel", P99, outcome.p99() as f64);
        figures.add(row, "roundel", BAD, outcome.bad as f64);
    }
}

fn full(context: &Context, figures: &mut Figures) -> Result<(), Fault> {
    let lab = keyed_lab(context, "hops", FULL_BOARDS, Storage::Memory);
    let nodes = form_ring(&lab, FULL_BOARDS);
    let mut most = 0;
    for number in 0..FULL_LOOKUPS {
        let node = &nodes[number % FULL_BOARDS];
        let found = node.call(
            "find_ring_successor",
            json!({"key": format!("key {number}")}),
        );
        let found = found.map_err(|it| Fault::new(format!("{}: {}", node.name, it.message)))?;
        let hops = found["hops"].as_u64();
        most = most.max(hops.ok_or_else(|| Fault::new(format!("no hops in {found}")))?);
    }
    figures.add(HOPS, FULL, MOST, most as f64);
    Ok(())
}
