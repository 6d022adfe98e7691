//! A progress line on standard error. Shown only on a terminal, once the work has taken a second.

use std::future::Future;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use super::out::{format_ms, shortened};

/// No progress is shown before this delay.
const SHOW_DELAY: Duration = Duration::from_secs(1);
/// The interval between redraws.
const TICK: Duration = Duration::from_millis(100);
/// The width of the bar in characters.
const BAR_WIDTH: u64 = 30;
/// Clears the cursor's line.
const CLEAR_LINE: &str = "\r\x1b[K";

/// Clears any progress line, so that other text can be printed.
pub(crate) fn clear_line() {
    if io::stderr().is_terminal() {
        // If standard error is closed, there is no line to clear.
        let _ = io::stderr().write_all(CLEAR_LINE.as_bytes());
    }
}

/// The progress line of one operation. Dropping it clears the line.
#[derive(Debug)]
pub struct Progress {
    label: &'static str,
    unit: &'static str,
    total: Option<u64>,
    done: u64,
    started: Instant,
    drawn_at: Option<Instant>,
    is_enabled: bool,
}

impl Progress {
    /// Creates a progress line with a `label` ("scanning"), counted in `unit` ("keys") up to
    /// `total`, if that is known.
    pub fn new(label: &'static str, unit: &'static str, total: Option<u64>) -> Self {
        Progress {
            label,
            unit,
            total,
            done: 0,
            started: Instant::now(),
            drawn_at: None,
            is_enabled: std::io::stderr().is_terminal(),
        }
    }

    /// Hides the line if `shown_otherwise`, for work whose results scroll by on the same terminal.
    pub fn unless(mut self, shown_otherwise: bool) -> Self {
        self.is_enabled &= !shown_otherwise;
        self
    }

    /// Records `count` more completed units.
    pub fn advance(&mut self, count: u64) {
        self.done += count;
        self.show();
    }

    /// Awaits work that cannot be counted, and redraws the line meanwhile.
    pub async fn during<T>(mut self, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        let mut tick = tokio::time::interval(TICK);
        loop {
            tokio::select! {
                result = &mut work => return result,
                _ = tick.tick() => self.show(),
            }
        }
    }

    fn show(&mut self) {
        let elapsed = self.started.elapsed();
        let is_fresh = self.drawn_at.is_some_and(|then| then.elapsed() < TICK);
        if !self.is_enabled || elapsed < SHOW_DELAY || is_fresh {
            return;
        }
        self.drawn_at = Some(Instant::now());
        self.write(&self.line(elapsed));
    }

    fn line(&self, elapsed: Duration) -> String {
        let Progress {
            label, unit, done, ..
        } = self;
        match self.total.filter(|total| *total > 0) {
            Some(total) => {
                let full = (done * BAR_WIDTH / total).min(BAR_WIDTH) as usize;
                let (full, left) = ("#".repeat(full), "-".repeat(BAR_WIDTH as usize - full));
                format!("{label} {full}{left} {done}/{total} {unit}")
            }
            None if unit.is_empty() => {
                let elapsed = format_ms(elapsed.as_secs() * 1_000);
                format!("{label}, {elapsed}")
            }
            None if *done == 1 => format!("{label}, 1 {}", unit.trim_end_matches('s')),
            None => format!("{label}, {done} {unit}"),
        }
    }

    fn write(&self, line: &str) {
        // If standard error is closed, the progress line is not needed.
        let _ = write!(io::stderr().lock(), "{CLEAR_LINE}{line}");
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.drawn_at.is_some() {
            self.write("");
        }
    }
}

/// A progress line whose text the caller supplies. Dropping it clears the line.
#[derive(Debug, Default)]
pub(crate) struct StatusLine {
    is_drawn: bool,
}

impl StatusLine {
    /// Replaces the line, if standard error is a terminal.
    pub(crate) fn show(&mut self, text: &str) {
        if !io::stderr().is_terminal() {
            return;
        }
        let size = terminal_size::terminal_size_of(io::stderr());
        let width = size.map_or(80, |(width, _)| usize::from(width.0));
        let line = shortened(text, width.saturating_sub(1));
        self.is_drawn = true;
        // If standard error is closed, the progress line is not needed.
        let _ = write!(io::stderr().lock(), "{CLEAR_LINE}{line}");
    }

    /// Clears the line, so that other text can be printed.
    pub(crate) fn clear(&mut self) {
        if std::mem::take(&mut self.is_drawn) {
            clear_line();
        }
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_shows_time_count_or_bar() {
        let line = |unit, total, done| {
            let mut progress = Progress::new("reading", unit, total);
            progress.done = done;
            progress.line(Duration::from_millis(62_500))
        };
        assert_eq!(line("", None, 0), "reading, 1 min 2 s");
        assert_eq!(line("keys", None, 7), "reading, 7 keys");
        assert_eq!(line("keys", None, 1), "reading, 1 key");
        let half = format!("reading {}{} 5/10 keys", "#".repeat(15), "-".repeat(15));
        assert_eq!(line("keys", Some(10), 5), half);
        // More units were completed than expected.
        assert!(line("keys", Some(10), 11).contains(&"#".repeat(30)));
        assert_eq!(line("keys", Some(0), 0), "reading, 0 keys");
    }
}
