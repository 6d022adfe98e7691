//! A progress line on standard error, for work that takes over a second, on a terminal only.

use std::future::Future;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use super::out::spoken_time;

/// Work shorter than this shows nothing.
const QUIET: Duration = Duration::from_secs(1);
/// How often a waiting line moves.
const TICK: Duration = Duration::from_millis(100);
/// Characters of a bar.
const BAR_WIDTH: u64 = 30;
/// Clears the line that the cursor is in.
const CLEARED: &str = "\r\x1b[K";

/// Work under way.
#[derive(Debug)]
pub struct Progress {
    what: &'static str,
    unit: &'static str,
    total: Option<u64>,
    done: u64,
    started: Instant,
    drawn: Option<Instant>,
    wanted: bool,
}

impl Progress {
    /// Work that is `what` ("scanning"), counted in `unit` ("keys"), `total` of them if known.
    pub fn new(what: &'static str, unit: &'static str, total: Option<u64>) -> Self {
        Progress {
            what,
            unit,
            total,
            done: 0,
            started: Instant::now(),
            drawn: None,
            wanted: std::io::stderr().is_terminal(),
        }
    }

    /// The same, but silent: for work whose results scroll by on the same terminal.
    pub fn unless(mut self, shown_otherwise: bool) -> Self {
        self.wanted &= !shown_otherwise;
        self
    }

    /// `count` more are done.
    pub fn advance(&mut self, count: u64) {
        self.done += count;
        self.show();
    }

    /// Waits for something that cannot be counted.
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
        let is_fresh = self.drawn.is_some_and(|then| then.elapsed() < TICK);
        if !self.wanted || elapsed < QUIET || is_fresh {
            return;
        }
        self.drawn = Some(Instant::now());
        self.write(&self.line(elapsed));
    }

    fn line(&self, elapsed: Duration) -> String {
        let Progress {
            what, unit, done, ..
        } = self;
        match self.total.filter(|total| *total > 0) {
            Some(total) => {
                let full = (done * BAR_WIDTH / total).min(BAR_WIDTH) as usize;
                let (full, left) = ("#".repeat(full), "-".repeat(BAR_WIDTH as usize - full));
                format!("{what} {full}{left} {done}/{total} {unit}")
            }
            None if unit.is_empty() => {
                let elapsed = spoken_time(elapsed.as_secs() * 1_000);
                format!("{what}, {elapsed}")
            }
            None => format!("{what}, {done} {unit}"),
        }
    }

    fn write(&self, line: &str) {
        // With standard error closed nobody waits for a sign.
        let _ = write!(io::stderr().lock(), "{CLEARED}{line}");
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.drawn.is_some() {
            self.write("");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_how_far_it_is() {
        let line = |unit, total, done| {
            let mut progress = Progress::new("reading", unit, total);
            progress.done = done;
            progress.line(Duration::from_millis(62_500))
        };
        assert_eq!(line("", None, 0), "reading, 1 min 2 s");
        assert_eq!(line("keys", None, 7), "reading, 7 keys");
        let half = format!("reading {}{} 5/10 keys", "#".repeat(15), "-".repeat(15));
        assert_eq!(line("keys", Some(10), 5), half);
        // More came than were counted.
        assert!(line("keys", Some(10), 11).contains(&"#".repeat(30)));
        assert_eq!(line("keys", Some(0), 0), "reading, 0 keys");
    }
}
