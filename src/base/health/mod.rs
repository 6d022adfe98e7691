//! The problems that a ring can have, as values, and their descriptions.
//!
//! The board, the store, the service and the front ends all report a [`Problem`].
//! `service/health` collects them, and decides which are shown.

mod alert;
mod board;
mod problem;
mod wording;

pub use alert::{Action, Alert, AlertKind, Severity, Subject};
pub use board::{Board, OUTAGE, Reader};
pub use problem::*;
pub use wording::{REPLACEMENT, Wording, amount, decimal, sentences};
