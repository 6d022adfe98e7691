//! Rows 73 and 74: the latency of calls to another site while a copy runs, and the cost of an idle
//! link.

use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::wait;
use serde_json::json;

use super::line::{HOME_BYTES_PER_S, Profile};
use super::pair::{HOME, Pair};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::ROUNDEL;
use crate::goal::Goal;
use crate::row::idle::wait_until_quiet;
use crate::row::{Context, Row};

const CALLS: u32 = 73;
const IDLE: u32 = 74;
const IDLE_LINK: &str = "an idle link";
const MEDIAN: (&str, &str) = ("median of calls", "ms");
const P99: (&str, &str) = ("p99 of calls", "ms");
const LOAD: (&str, &str) = ("load on the line", "kB/s");
const SENT: (&str, &str) = ("bytes on the line in a day", "MB");
const WRITTEN: (&str, &str) = ("written in a day", "B");
const COPY_BYTES_PER_S: u64 = HOME_BYTES_PER_S / 2;
/// The copy is large enough to last this much longer than the calls.
const COPY_MARGIN_S: u64 = 60;
const DAY: Duration = Duration::from_secs(86_400);

pub const CALLS_ROW: Row = Row {
    numbers: &[CALLS],
    name: "sites: calls beside a copy at half the line's rate, one client",
    run: run_calls,
    goals: &[
        Goal::at_most(CALLS, P99.0, 3.0, IDLE_LINK),
        Goal::compare(CALLS, MEDIAN.0, IDLE_LINK),
    ],
};

pub const IDLE_ROW: Row = Row {
    numbers: &[IDLE],
    name: "sites: an idle link, scaled to a day",
    run: run_idle,
    goals: &[
        Goal::within(IDLE, SENT.0, 1.0),
        Goal::within(IDLE, WRITTEN.0, 0.0),
    ],
};

/// The keeper calls the source, so the responses travel in the same direction as the copy.
fn run_calls(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, seconds) = (Figures::default(), context.sites.site_call_seconds);
    let time = Duration::from_secs(seconds);
    for _ in context.repetitions() {
        Pair::with(context, Profile::Home, |pair| {
            let bytes = COPY_BYTES_PER_S * (seconds + COPY_MARGIN_S);
            pair.home.client()?.put("large", bytes)?;
            pair.set_rate(COPY_BYTES_PER_S / 1_024)?;
            measure_calls(pair, time, IDLE_LINK, &mut figures)?;
            let under_way = pair.line.bytes()? + COPY_BYTES_PER_S;
            pair.start_copy()?;
            pair.wait_while_copying(|| Ok(pair.line.bytes()? >= under_way))?;
            measure_calls(pair, time, ROUNDEL, &mut figures)?;
            match pair.copy()? {
                copy if copy["running"] == true => Ok(()),
                copy => Err(Fault::new(format!("the copy ended early: {copy}"))),
            }
        })?;
    }
    Ok(figures.into_vec())
}

/// Makes one call after the other for `time`, and adds the figures of `system`.
fn measure_calls(
    pair: &Pair,
    time: Duration,
    system: &str,
    figures: &mut Figures,
) -> Result<(), Fault> {
    let (mut latencies, dest) = (Vec::new(), format!("@{HOME}"));
    let (before, start) = (pair.line.bytes()?, Instant::now());
    for number in (0_u64..).take_while(|_| start.elapsed() < time) {
        let request = json!({
            "jsonrpc": "2.0", "id": 1, "method": "echo", "params": [number], "dest": dest,
        });
        let sent = Instant::now();
        let response = pair.aunt.post(&request)?;
        latencies.push(sent.elapsed());
        if response["result"] != request["params"] {
            return Err(Fault::new(format!("{dest} answers echo: {response}")));
        }
    }
    let load = (pair.line.bytes()? - before) as f64 / start.elapsed().as_secs_f64();
    let (median, p99) = wait::median_and_p99(latencies);
    figures.add(CALLS, system, MEDIAN, median.as_secs_f64() * 1e3);
    figures.add(CALLS, system, P99, p99.as_secs_f64() * 1e3);
    figures.add(CALLS, system, LOAD, load / 1e3);
    Ok(())
}

/// The keeper has a complete copy. Its hourly pass is not part of this row: row 72 measures one.
fn run_idle(context: &Context) -> Result<Vec<Figure>, Fault> {
    Pair::with(context, Profile::Home, |pair| {
        pair.home.client()?.put("small", 1)?;
        pair.start_copy()?;
        pair.wait_for_copy(1)?;
        wait_until_quiet(|| Ok(vec![vec![pair.home.usage()?, pair.aunt.usage()?]]))?;
        let (sent, written) = (pair.line.bytes()?, pair.written_bytes()?);
        thread::sleep(context.idle);
        let (sent, written) = (pair.line.bytes()? - sent, pair.written_bytes()? - written);
        if sent == 0 {
            return Err(Fault::new(
                "no ping crossed the line; --idle-seconds must be at least 60",
            ));
        }
        let mut figures = Figures::default();
        let scale = DAY.div_duration_f64(context.idle);
        figures.add(IDLE, ROUNDEL, SENT, sent as f64 * scale / 1e6);
        figures.add(IDLE, ROUNDEL, WRITTEN, written * scale);
        Ok(figures.into_vec())
    })
}
