//! Tells the board whether its wall clock is a guess, and publishes the time that it then takes
//! from the other boards.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::Driver;
use roundel_base::time::{Now, Time, WallTime};

/// The shortest interval at which the file is looked up. The board does not wake for it.
const INTERVAL: Duration = Duration::from_millis(500);

/// The other boards' wall clock at this board's start, in milliseconds since 1970, or 0.
#[derive(Clone, Debug, Default)]
pub struct BorrowedClock(Arc<AtomicU64>);

impl BorrowedClock {
    /// Returns the other boards' wall clock at `time`, unless this board has no use for it or they
    /// have none.
    pub fn wall_at(&self, time: Time) -> Option<WallTime> {
        let start_ms = self.0.load(Ordering::Relaxed);
        (start_ms > 0).then(|| WallTime(start_ms + uptime_ms(time)))
    }
}

/// The file that exists while the clock is a guess.
pub(super) struct Guess {
    file: PathBuf,
    due: Time,
    borrowed: BorrowedClock,
}

fn uptime_ms(time: Time) -> u64 {
    time.since(Time::ZERO).as_millis() as u64
}

impl Driver {
    /// Treats the wall clock as a guess while `file` exists.
    pub fn watch_clock(&mut self, file: Option<PathBuf>) -> BorrowedClock {
        let borrowed = BorrowedClock::default();
        self.guess = file.map(|file| Guess {
            file,
            due: Time::ZERO,
            borrowed: borrowed.clone(),
        });
        self.check_clock(self.clock.now());
        borrowed
    }

    pub(super) fn check_clock(&mut self, now: Now) {
        if let Some(guess) = self.guess.as_mut().filter(|it| it.due <= now.time) {
            guess.due = now.time + INTERVAL;
            let wall = self.board.handle_clock(now, guess.file.exists());
            let start_ms = wall.map_or(0, |it| it.0.saturating_sub(uptime_ms(now.time)));
            guess.borrowed.0.store(start_ms, Ordering::Relaxed);
        }
    }
}
