//! File history in the service. `proto/object/history` has the procedures.
//!
//! | Module | Purpose |
//! |---|---|
//! | `author` | the authors in parameters and results |
//! | `default` | gives a trash to the buckets of an updated ring |
//! | `method` | the JSON-RPC methods, and the parameters that name a version or a time |
//! | `problem` | the warnings for `status` and for notifications |
//! | `room` | reports a trash that fills the ring, and stops its bucket first |
//! | `undo` | the methods that restore and drop old versions |
//! | `upkeep` | counts running time, and runs the passes when they are due |

pub mod author;
mod default;
pub mod method;
mod problem;
mod room;
mod time;
pub mod undo;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::method::Method;
use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_base::object::history::{Role, Warning};
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_proto::object::history::{History, Moves};
use roundel_proto::object::{ListRequest, ObjectError};

use crate::Service;
use crate::method::{Part, Prefix};

pub use problem::exact_time;
pub use time::Moment;
pub(crate) use time::parse_version;
pub use upkeep::run;

/// The state of history on one board. It allocates nothing in a ring without files.
#[derive(Default)]
pub(super) struct HistoryState {
    /// The upkeep runs.
    is_active: AtomicBool,
    known: Mutex<Known>,
    /// The buckets that this board has written to since it last marked them.
    written: Mutex<BTreeSet<BucketName>>,
    /// The buckets for which a pass that clients have asked for has not ended, with the number of
    /// those requests.
    requested: Mutex<BTreeMap<BucketName, u64>>,
    /// The bytes that the ring held when its lack of room last caused a pass over a bucket.
    counted_at_bytes: Mutex<BTreeMap<BucketName, u64>>,
    /// The buckets whose last upload this board has refused because of their trash, each with
    /// the last time at which that trash was oversized or could not be freed.
    refused: Mutex<BTreeMap<BucketName, Time>>,
    /// The reasons why this board's last passes have failed.
    errors: Mutex<BTreeMap<BucketName, String>>,
    /// The texts of the warnings that passes have found, and that are not events yet.
    events: Mutex<Vec<String>>,
    wake: tokio::sync::Notify,
    /// The folder of the undo that is in progress, and its renamed files.
    moves: Mutex<Option<(String, Arc<Moves>)>>,
}

/// The ring's histories as this board last read them.
#[derive(Default)]
struct Known {
    histories: BTreeMap<BucketName, History>,
    /// A read has succeeded since the start.
    is_read: bool,
    read_at: Option<Time>,
}

/// The histories of a service's ring.
pub struct Histories<'a> {
    service: &'a Service,
    state: &'a HistoryState,
}

impl<'a> Histories<'a> {
    pub(super) fn new(service: &'a Service, state: &'a HistoryState) -> Self {
        Histories { service, state }
    }

    /// Returns whether any bucket logs its writes.
    pub(crate) fn is_used(&self) -> bool {
        !lock(&self.state.known).histories.is_empty()
    }

    /// Returns this board's role, apart from the member that depends on the bucket.
    async fn role(&self) -> Result<Role, ObjectError> {
        let any = BucketName::new(super::CHUNK_BUCKET).expect("the name is valid");
        self.service.objects().role(&any).await
    }

    /// Returns the freeing delay, which is the interval of the upkeep.
    async fn delay(&self) -> Duration {
        (self.role().await).map_or(limit::TOMBSTONE_AGE, |role| role.delay)
    }

    /// Records that a client has written or removed a file.
    pub fn note_write(&self, bucket: &BucketName) {
        if self.state.is_active.load(Ordering::Relaxed) {
            let mut written = lock(&self.state.written);
            if !written.contains(bucket) {
                written.insert(bucket.clone());
            }
        }
    }

    /// Raises the event for a warning that a pass has found.
    pub fn note_warning(&self, bucket: &BucketName, warning: &Warning) {
        lock(&self.state.events).push(self.change_of(bucket, warning).wording().text());
        self.state.wake.notify_one();
    }

    /// Makes this board run a pass now.
    pub(crate) fn request_pass(&self, bucket: &BucketName) {
        *lock(&self.state.requested)
            .entry(bucket.clone())
            .or_default() += 1;
        self.state.wake.notify_one();
    }
}

impl<'a> Part<'a> for Histories<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        service.histories()
    }
}

/// Returns the request for the parameters of a listing.
pub(super) fn list_request(
    prefix: Prefix,
    delimiter: Option<String>,
    after: Option<String>,
    count: Option<u64>,
) -> ListRequest {
    ListRequest {
        prefix: prefix.0,
        delimiter: delimiter.unwrap_or_default(),
        after,
        limit: count.map_or(limit::PAGE_ITEMS_MAX, |it| it as usize),
    }
}
