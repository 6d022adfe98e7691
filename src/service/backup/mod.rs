//! The backups in the ring: what they are, whether they can run, and what the owner has decided.
//!
//! A bucket is a backup if a job has reported in it, if it is a restic repository, or if it expects
//! writes. Its files are the evidence. A health report must not read them, so the ring keeps a
//! small record of each backup among its settings, where every board has it at once. The record
//! outlasts the files and the bucket, until the owner retires the backup.
//!
//! | Module | Purpose |
//! |---|---|
//! | `report` | parses the report of a computer's job |
//! | `evidence` | reads what a bucket holds |
//! | `record` | the stored records, and the problems that follow from them |
//! | `upkeep` | keeps the records current, and ends the keys that a job has replaced |
//! | `list` | the list of backups that every reader shows |
//! | `method` | the owner's decisions |
//! | `portable` | what travels with an off-site copy |

mod evidence;
pub mod list;
pub mod method;
mod portable;
mod record;
mod report;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use crate::method::Method;
use roundel_base::object::BucketName;
use roundel_base::time::Time;
use roundel_proto::object::Objects;

use crate::Service;
use crate::file::{Fallback, ServiceRing, Total};
use crate::method::Part;

pub(crate) use report::JobReport;
pub use upkeep::run;

/// The state of backups on one board.
#[derive(Default)]
pub(crate) struct BackupState {
    pending: Mutex<upkeep::Pending>,
    wake: tokio::sync::Notify,
    /// The buckets in which this board has seen each S3 key at work.
    writers: Mutex<BTreeMap<String, BTreeSet<BucketName>>>,
    /// The sums of the buckets that have no report, and the time until which each is reused.
    totals: Mutex<BTreeMap<BucketName, (Option<Total>, Time)>>,
}

/// The backups of a service's ring.
#[derive(Clone, Copy)]
pub(crate) struct Backups<'a> {
    service: &'a Service,
    state: &'a BackupState,
    /// Reads accept what the boards that are left have. Nothing may be decided from that.
    is_degraded: bool,
}

impl<'a> Backups<'a> {
    pub(crate) fn new(service: &'a Service, state: &'a BackupState) -> Self {
        Backups {
            service,
            state,
            is_degraded: false,
        }
    }

    fn objects(&self) -> Objects<ServiceRing> {
        self.service.objects_with(match self.is_degraded {
            true => Fallback::Degraded(Default::default()),
            false => Fallback::Nothing,
        })
    }
}

impl<'a> Part<'a> for Backups<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        service.backups()
    }
}
