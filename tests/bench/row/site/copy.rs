//! Rows 70 to 72: the rate of a first copy, the bytes for a large object whose link is cut, and the
//! bytes of a pass that finds nothing to copy.

use std::time::Instant;

use super::line::Profile;
use super::pair::Pair;
use super::rclone;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{BUCKET, MB, ROUNDEL, require_room};
use crate::goal::Goal;
use crate::row::{Context, Row, rotated};

const FIRST: u32 = 70;
const CUT: u32 = 71;
const PASS: u32 = 72;
const RCLONE: &str = "rclone";
const OBJECT: &str = "the object";
const UNCUT: &str = "roundel without cuts";
const RATE: (&str, &str) = ("rate", "kB/s");
const SENT_MB: (&str, &str) = ("bytes on the line", "MB");
const SENT_KB: (&str, &str) = ("bytes on the line", "kB");
/// The size of each object in a first copy, which is about that of a photo.
const PHOTO_BYTES: u64 = 2 * MB;
/// The size of each of the equal objects.
const SMALL_BYTES: u64 = 100;
const CUTS: u64 = 5;
/// The rate of copies on the fast line.
const FAST_RATE_KIB: u64 = 8_192;

pub const FIRST_ROW: Row = Row {
    numbers: &[FIRST],
    name: "sites: a first copy over a home line",
    run: run_first,
    goals: &[Goal::at_least(FIRST, RATE.0, 0.95, RCLONE)],
};

pub const CUT_ROW: Row = Row {
    numbers: &[CUT],
    name: "sites: a large object whose link is cut five times, over a fast line",
    run: run_cut,
    goals: &[
        Goal::at_most(CUT, SENT_MB.0, 1.1, OBJECT),
        Goal::compare(CUT, SENT_MB.0, UNCUT),
    ],
};

pub const PASS_ROW: Row = Row {
    numbers: &[PASS],
    name: "sites: a pass over equal objects, which were copied over a fast line",
    run: run_pass,
    goals: &[Goal::at_most(PASS, SENT_KB.0, 0.02, RCLONE)],
};

/// roundel has its default rate, which is a little above that of the line.
fn run_first(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, count) = (Figures::default(), context.sites.site_photos);
    require_room(context, 3 * count * PHOTO_BYTES)?;
    let keys = || (0..count).map(|number| format!("photo-{number}"));
    for rep in context.repetitions() {
        Pair::with(context, Profile::Home, |pair| {
            let mut source = pair.home.client()?;
            keys().try_for_each(|key| source.put(&key, PHOTO_BYTES))?;
            for system in rotated(&[ROUNDEL, RCLONE], rep) {
                let (before, start) = (pair.line.bytes_when_silent()?, Instant::now());
                match *system {
                    ROUNDEL => pair.start_copy().and_then(|()| pair.wait_for_copy(count))?,
                    _ => rclone::sync(pair, RCLONE)?,
                }
                let rate = (count * PHOTO_BYTES) as f64 / start.elapsed().as_secs_f64();
                figures.add(FIRST, system, RATE, rate / 1e3);
                let sent = pair.line.bytes_when_silent()? - before;
                figures.add(FIRST, system, SENT_MB, sent as f64 / 1e6);
            }
            let mut keeper = pair.aunt.client()?;
            keys().try_for_each(|key| keeper.get(&key, PHOTO_BYTES))
        })?;
    }
    Ok(figures.into_vec())
}

/// The copy without cuts shows how much of the excess is due to headers and lost frames.
fn run_cut(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, bytes) = (Figures::default(), context.sites.site_object_mb * MB);
    require_room(context, 2 * bytes)?;
    for rep in context.repetitions() {
        for (system, cuts) in rotated(&[(ROUNDEL, CUTS), (UNCUT, 0)], rep) {
            let copy = |pair: &mut Pair| copy_with_cuts(pair, bytes, *cuts);
            let sent = Pair::with(context, Profile::Fast, copy)?;
            figures.add(CUT, system, SENT_MB, sent as f64 / 1e6);
        }
        figures.add(CUT, OBJECT, SENT_MB, bytes as f64 / 1e6);
    }
    Ok(figures.into_vec())
}

/// Copies one object, with cuts at equal distances. Returns the bytes on the line.
fn copy_with_cuts(pair: &Pair, bytes: u64, cuts: u64) -> Result<u64, Fault> {
    pair.home.client()?.put("large", bytes)?;
    pair.set_rate(FAST_RATE_KIB)?;
    let before = pair.line.bytes()?;
    pair.start_copy()?;
    for cut in 1..=cuts {
        let mark = before + bytes * cut / (cuts + 1);
        pair.wait_while_copying(|| Ok(pair.line.bytes()? >= mark))?;
        if !pair.copy()?["whole_at"].is_null() {
            return Err(Fault::new(format!(
                "the copy was complete before cut {cut}"
            )));
        }
        pair.line.cut()?;
    }
    pair.wait_for_copy(1)?;
    let sent = pair.line.bytes_when_silent()? - before;
    pair.aunt.client()?.get("large", bytes)?;
    Ok(sent)
}

/// The buckets are filled once and then compared in turn, since filling takes far longer.
fn run_pass(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, count) = (Figures::default(), context.sites.site_objects);
    Pair::with(context, Profile::Fast, |pair| {
        let mut source = pair.home.client()?;
        for number in 0..count {
            source.put(&format!("small-{number:08}"), SMALL_BYTES)?;
        }
        pair.set_rate(FAST_RATE_KIB)?;
        pair.start_copy()?;
        pair.wait_for_copy(count)?;
        pair.line.bytes_when_silent()?;
        pair.line.set(Profile::Home)?;
        for rep in context.repetitions() {
            for system in rotated(&[ROUNDEL, RCLONE], rep) {
                let before = pair.line.bytes()?;
                match *system {
                    ROUNDEL => pair.repeat_pass(count)?,
                    // Clients cannot write a copy, so rclone fails if it finds a difference.
                    _ => rclone::sync(pair, BUCKET)?,
                }
                let sent = pair.line.bytes_when_silent()? - before;
                figures.add(PASS, system, SENT_KB, sent as f64 / 1e3);
            }
        }
        Ok(())
    })?;
    Ok(figures.into_vec())
}
