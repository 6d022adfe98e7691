//! Progress lines on standard error. They are shown only on a terminal.

use std::sync::LazyLock;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressFinish, ProgressStyle};

use super::out::format_ms;

/// No [`Progress`] is shown before this delay.
const SHOW_DELAY: Duration = Duration::from_secs(1);
/// The interval between redraws.
const TICK: Duration = Duration::from_millis(100);

/// All lines on the screen. No thread redraws them, so text can be printed after a clearing.
static LINES: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Clears any progress line, so that other text can be printed.
pub(crate) fn clear_line() {
    // If standard error is closed, there is no line to clear.
    let _ = LINES.clear();
}

/// A progress line whose text the caller supplies. Dropping it clears the line.
#[derive(Debug)]
pub(crate) struct StatusLine {
    bar: ProgressBar,
    is_shown: bool,
}

impl StatusLine {
    /// Replaces the line.
    pub(crate) fn show(&mut self, text: &str) {
        if !std::mem::replace(&mut self.is_shown, true) {
            LINES.add(self.bar.clone());
        }
        self.bar.set_message(text.to_owned());
    }

    /// Records the units that are done, and returns their recent rate.
    pub(crate) fn per_second(&mut self, done: u64) -> u64 {
        self.bar.update(|state| state.set_pos(done));
        self.bar.per_sec() as u64
    }

    fn with_template(template: &str) -> Self {
        let style = ProgressStyle::with_template(template).expect("our templates are valid");
        let bar = ProgressBar::hidden().with_style(style.progress_chars("#-"));
        StatusLine {
            bar: bar.with_finish(ProgressFinish::AndClear),
            is_shown: false,
        }
    }
}

impl Default for StatusLine {
    fn default() -> Self {
        StatusLine::with_template("{wide_msg}")
    }
}

/// The progress line of one operation, once it has taken a second. Dropping it clears the line.
#[derive(Debug)]
pub struct Progress {
    label: &'static str,
    unit: &'static str,
    total: Option<u64>,
    done: u64,
    line: StatusLine,
    /// The elapsed time from which the line is drawn again.
    due: Duration,
}

impl Progress {
    /// Creates a progress line with a `label` ("scanning"), counted in `unit` ("keys") up to
    /// `total`, if that is known.
    pub fn new(label: &'static str, unit: &'static str, total: Option<u64>) -> Self {
        let total = total.filter(|it| *it > 0);
        let line = total.map_or_else(StatusLine::default, |total| {
            let line = StatusLine::with_template(&format!("{label} {{bar:30}} {{wide_msg}}"));
            line.bar.set_length(total);
            line
        });
        Progress {
            label,
            unit,
            total,
            done: 0,
            line,
            due: SHOW_DELAY,
        }
    }

    /// Hides the line if `shown_otherwise`, for work whose results scroll by on the same terminal.
    pub fn unless(mut self, shown_otherwise: bool) -> Self {
        if shown_otherwise {
            self.due = Duration::MAX;
        }
        self
    }

    /// Records `count` more completed units.
    pub fn advance(&mut self, count: u64) {
        self.done += count;
        let elapsed = self.line.bar.elapsed();
        if elapsed >= self.due {
            self.due = elapsed + TICK;
            self.line.bar.set_position(self.done);
            self.line.show(&self.text(elapsed));
        }
    }

    /// Awaits work that cannot be counted, and redraws the line meanwhile.
    pub async fn during<T>(mut self, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        let mut tick = tokio::time::interval(TICK);
        loop {
            tokio::select! {
                result = &mut work => return result,
                _ = tick.tick() => self.advance(0),
            }
        }
    }

    fn text(&self, elapsed: Duration) -> String {
        let Progress {
            label, unit, done, ..
        } = self;
        match self.total {
            Some(total) => format!("{done}/{total} {unit}"),
            None if unit.is_empty() => format!("{label}, {}", format_ms(elapsed.as_secs() * 1_000)),
            None if *done == 1 => format!("{label}, 1 {}", unit.trim_end_matches('s')),
            None => format!("{label}, {done} {unit}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_shows_time_or_count() {
        let text = |unit, total, done| {
            let mut progress = Progress::new("reading", unit, total);
            progress.done = done;
            progress.text(Duration::from_millis(62_500))
        };
        assert_eq!(text("", None, 0), "reading, 1 min 2 s");
        assert_eq!(text("keys", None, 7), "reading, 7 keys");
        assert_eq!(text("keys", None, 1), "reading, 1 key");
        assert_eq!(text("keys", Some(10), 5), "5/10 keys");
        assert_eq!(text("keys", Some(0), 0), "reading, 0 keys");
    }
}
