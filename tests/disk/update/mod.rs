//! Updates from the real programs of earlier releases.
//!
//! | Module | Covers |
//! |---|---|
//! | `rolling` | a ring of the previous release is updated board by board, under load |
//! | `site` | two paired rings are updated one after the other |
//!
//! `ROUNDEL_PREVIOUS_BINARY` saves building that release.

mod load;
mod ring;
mod rolling;
mod site;
