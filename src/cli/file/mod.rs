//! The verbs for files: `cp`, `ls`, `rm`, `share`, `history` and `undo`.
//!
//! | Module | |
//! |---|---|
//! | [`copy`], [`list`], [`remove`], [`share`], [`history`], [`undo`] | the verbs |
//! | [`earlier`] | the option `--as-of` |
//! | [`location`], [`spelling`] | `ring:BUCKET/KEY`; the local path of each key |
//! | [`resolve`], [`overwrite`] | the stored spelling of a path; which files a copy may replace |
//! | [`plan`], [`walk`], [`listing`] | the files to work on, found one at a time |
//! | [`batch`], [`job`], [`meter`] | several files at once; one file; the progress line |
//! | [`upload`], [`download`], [`destination`] | transfers over `/files`; safe local writes |
//! | [`session`] | credentials, and failover to another board |
//! | [`reading`] | `roundel history` for keys |
//! | [`sample`] | the file of `roundel demo` |
//! | [`state`] | files in `status`, `top` and `export` |

mod batch;
pub(crate) mod copy;
pub(crate) mod destination;
pub(crate) mod download;
pub(crate) mod earlier;
mod etag;
pub(crate) mod history;
mod job;
pub(crate) mod list;
mod listing;
pub(crate) mod location;
mod meter;
mod overwrite;
mod plan;
pub(crate) mod reading;
pub(crate) mod remove;
mod resolve;
pub(crate) mod sample;
pub(crate) mod session;
pub(crate) mod share;
mod source;
pub(crate) mod spelling;
pub(crate) mod state;
pub(crate) mod undo;
mod upload;
pub(crate) mod walk;
mod warning;
