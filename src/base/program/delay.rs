//! Named delays: each schedules one later call of a method. A script can start, restart and cancel
//! them.

use serde::{Deserialize, Serialize};

/// Precedes the name of a delay in firings and misfires. No definition has such a name.
pub const PREFIX: &str = "delay:";
/// The maximum number of pending delays. Every board holds all of them in memory.
pub const PENDING_MAX: usize = 256;
/// The maximum bytes of a delay's parameters, so that the delays of two merging rings fit one
/// message.
pub const PARAMS_BYTES_MAX: usize = 1_024;
/// The maximum bytes of a delay's name, and of its method's name.
pub const NAME_BYTES_MAX: usize = 64;
/// Milliseconds of the shortest delay, which bounds how fast one can restart itself.
pub const DURATION_MS_MIN: u64 = 100;
/// Milliseconds of the longest delay: a year, as for timers.
pub const DURATION_MS_MAX: u64 = 366 * 86_400_000;

/// The duration of a delay, and the call that it makes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Delay {
    /// Milliseconds from its last start to the call.
    pub duration_ms: u64,
    /// The method to call.
    pub method: String,
    /// The method's parameters, as JSON.
    pub params: Option<String>,
}

impl Delay {
    /// Whether the duration, the method's name and the parameters are within their limits.
    pub fn is_valid(&self) -> bool {
        (DURATION_MS_MIN..=DURATION_MS_MAX).contains(&self.duration_ms)
            && self.method.len() <= NAME_BYTES_MAX
            && self.params.as_ref().map_or(0, String::len) <= PARAMS_BYTES_MAX
    }
}

/// A pending delay, as one board knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayView {
    /// The delay's name.
    pub name: String,
    /// The delay's duration and call.
    pub delay: Delay,
    /// Milliseconds until the call; 0 while the call is queued or running.
    pub left_ms: u64,
}
