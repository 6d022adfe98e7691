//! The trait for strategies that decide when this board suspects another.
//!
//! A strategy derives this board's own suspicions from received traffic and failed probes.
//! `vote.rs` combines the suspicions of several boards. Only `node/registry.rs` refers to the
//! implementations, `swim.rs` and `phi.rs`.

use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::time::Time;

/// A rule for suspecting boards.
pub trait Strategy: Send + Sync {
    /// Returns the strategy's name in the configuration.
    fn name(&self) -> &'static str;
    /// Returns a new instance of the same strategy, without history.
    fn fresh(&self) -> Box<dyn Strategy>;
    /// Records traffic from the board: a reply, a packet of its own or a frame on a link.
    fn heard(&mut self, now: Time, board: &Id);
    /// Records that both the direct and the indirect probes of the board timed out.
    fn unanswered(&mut self, now: Time, board: &Id);
    /// Drops the board's history, because it is down, is no longer a member or has a newer
    /// incarnation.
    fn forget(&mut self, board: &Id);
    /// Returns the next suspect. A board that remains suspect is returned again at intervals, so
    /// that a lost vote is cast again.
    fn poll_suspect(&mut self, now: Time) -> Option<Id>;
    /// Returns the time a suspect has to refute before votes may declare it down.
    fn patience(&self) -> Duration;
    /// Returns when [`Strategy::poll_suspect`] is due even without further input.
    fn poll_timeout(&self) -> Option<Time>;
}
