//! Updates from the real programs of earlier releases.
//!
//! | Module | Covers |
//! |---|---|
//! | `rolling` | a ring of the previous release is updated board by board, under load |
//! | `site` | two paired rings are updated one after the other |
//! | `too_old` | a ring of a release before that can only be updated as a whole |
//!
//! `ROUNDEL_PREVIOUS_BINARY` and `ROUNDEL_TOO_OLD_BINARY` save building those releases.

mod load;
mod ring;
mod rolling;
mod site;
mod too_old;
