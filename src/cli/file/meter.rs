//! The progress line of transfers: bytes, rate and time left.

use std::io::{self, IsTerminal};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::output::out::{format_bytes, format_ms};
use crate::output::progress::StatusLine;
use roundel_base::sync::lock;

/// No progress is shown before this delay.
const SHOW_DELAY: Duration = Duration::from_millis(500);
/// The interval between redraws.
const TICK: Duration = Duration::from_millis(250);

/// The progress of all transfers of a command.
#[derive(Clone, Debug, Default)]
pub(super) struct Meter(Arc<Mutex<Reading>>);

/// A number of files and their size.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amount {
    pub(super) files: u64,
    pub(super) bytes: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Reading {
    /// The work that is behind us, whether it was transferred, skipped or has failed.
    done: Amount,
    /// Bytes that crossed the network, those of failed attempts included.
    transferred: u64,
    total: Option<Amount>,
}

/// The part of a [`Meter`] that belongs to one file.
#[derive(Debug)]
pub(super) struct Gauge {
    meter: Meter,
    position: u64,
}

impl Meter {
    /// Returns whether anybody would see the line.
    pub(super) fn is_visible() -> bool {
        io::stderr().is_terminal()
    }

    pub(super) fn set_total(&self, total: Amount) {
        lock(&self.0).total = Some(total);
    }

    pub(super) fn gauge(&self) -> Gauge {
        Gauge {
            meter: self.clone(),
            position: 0,
        }
    }

    /// Redraws the line until the future is dropped.
    pub(super) async fn show(&self) {
        let mut line = StatusLine::default();
        tokio::time::sleep(SHOW_DELAY).await;
        loop {
            let reading = *lock(&self.0);
            let rate = line.per_second(reading.transferred);
            line.show(&reading.line(rate));
            tokio::time::sleep(TICK).await;
        }
    }
}

impl Reading {
    fn line(&self, bytes_per_second: u64) -> String {
        let Reading { done, total, .. } = *self;
        let total = total.unwrap_or_default();
        let mut parts = Vec::new();
        if total.files > 1 {
            parts.push(format!("{} of {} files", done.files, total.files));
        }
        if let Some(percent) = done.bytes.saturating_mul(100).checked_div(total.bytes) {
            let (done, total) = (format_bytes(done.bytes), format_bytes(total.bytes));
            parts.push(format!("{done} of {total} ({}%)", percent.min(100)));
        } else if done.bytes > 0 {
            parts.push(format_bytes(done.bytes));
        }
        if self.transferred > 0 {
            parts.push(format!("{}/s", format_bytes(bytes_per_second)));
        }
        let left = total.bytes.saturating_sub(done.bytes);
        if left > 0 && bytes_per_second > 0 {
            let seconds = left.div_ceil(bytes_per_second);
            parts.push(format!("{} left", format_ms(seconds.saturating_mul(1_000))));
        }
        parts.join(", ")
    }
}

impl Gauge {
    /// Records that more bytes were transferred.
    pub(super) fn advance(&mut self, bytes: usize) {
        lock(&self.meter.0).transferred += bytes as u64;
        self.move_to(self.position + bytes as u64);
    }

    /// Sets how much of the file is done, for example when a transfer starts again.
    pub(super) fn move_to(&mut self, position: u64) {
        let done = &mut lock(&self.meter.0).done;
        done.bytes = (done.bytes - self.position).saturating_add(position);
        self.position = position;
    }

    /// Records that the work on a file of this expected size has ended.
    pub(super) fn finish(mut self, size: u64) {
        self.move_to(size.max(self.position));
        lock(&self.meter.0).done.files += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn the_line_has_bytes_rate_and_time_left() {
        let meter = Meter::default();
        let line = || lock(&meter.0).line(MIB as u64);
        let mut gauge = meter.gauge();
        gauge.advance(30 * MIB);
        assert_eq!(line(), "30.0 MiB, 1.0 MiB/s");
        let bytes = 100 * MIB as u64;
        meter.set_total(Amount { files: 2, bytes });
        meter.gauge().finish(10 * MIB as u64);
        gauge.move_to(0);
        gauge.advance(15 * MIB);
        assert_eq!(
            line(),
            "1 of 2 files, 25.0 MiB of 100.0 MiB (25%), 1.0 MiB/s, 1 min 15 s left"
        );
    }
}
