//! What every front end for files shares: access rules, limits, uploads and downloads.
//!
//! A front end authenticates its client and calls `Service::admit`. It then uses the procedures of
//! `Service::objects`, and `begin_upload`, `store_body` or `answer_object` for content.
//!
//! | Module | Purpose |
//! |---|---|
//! | `access` | public buckets and share links |
//! | `method`, `bucket` | the JSON-RPC methods for files and for buckets |
//! | `transfer`, `slot` | work permits, transfer slots, and the window of blocks |
//! | `upload` | stores content as it arrives |
//! | `checksum` | computes checksums, on another thread for large content |
//! | `download` | answers GET and HEAD |
//! | `archive`, `zip` | a folder as a ZIP archive; the writer of that format |
//! | `history` | the trash and versions: their methods, warnings and upkeep |
//! | `path` | the stored spelling of a path, and whether it is a file or a folder |
//! | `total` | the size and age of a folder |
//! | `media_type`, `dlna` | the content type of a file; what televisions need |
//! | `damage` | remembers files whose blocks are lost |
//! | `survivor` | reads from the only board that is left |
//! | `writer` | refuses a running client whose bucket a join has renamed |
//! | `error` | the reasons why a transfer fails |

mod access;
mod archive;
pub mod bucket;
pub mod checksum;
mod damage;
pub mod dlna;
mod download;
mod error;
pub mod history;
pub mod media_type;
pub mod method;
pub mod path;
mod slot;
mod survivor;
pub mod total;
mod transfer;
mod upload;
mod writer;
pub mod zip;

use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use roundel_base::call::{Call, CallError, Reply};
use roundel_base::object::BucketName;
use roundel_base::rng::RngExt;
use roundel_base::site::SiteName;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_proto::object::{ObjectError, Objects, Ring};

pub use access::object_url;
pub(crate) use archive::Archive;
pub use download::compared_ms;
pub use error::FileError;
pub(crate) use history::{Histories, parse_version};
pub use history::{exact_time, run as keep_histories};
pub use slot::Transfer;
pub use survivor::Fallback;
pub use total::JOB_REPORT;
pub(crate) use total::{SKEW_MS_MAX, Total, is_content};
pub(crate) use upload::stored_headers;
pub use upload::{UploadPlan, Uploaded, has_condition, write_condition};

use crate::Service;
use crate::context::CallContext;
use crate::program::S3Key;

/// The bucket of `/cas/chunks`. Other paths only read it, so that each name stays the hash of its
/// content.
pub(crate) const CHUNK_BUCKET: &str = "cas";

/// The state of files on one board. It allocates nothing until files are used.
#[derive(Default)]
pub(crate) struct FileState {
    slots: Arc<Mutex<slot::Slots>>,
    damaged: damage::Damaged,
    history: history::HistoryState,
    writers: Mutex<writer::Writers>,
    /// Held by the one archive that may have many files.
    large_archive: Arc<tokio::sync::Mutex<()>>,
    /// The last request to this board with each S3 key.
    pub(crate) key_uses: Mutex<BTreeMap<String, Time>>,
    /// The S3 key that accepts [`Fallback::Degraded`], with its access key.
    pub(crate) restore_key: Mutex<Option<(String, S3Key)>>,
}

/// The board of a service, as the procedures on files see it.
#[derive(Clone)]
pub struct ServiceRing(Service, Fallback);

impl Ring for ServiceRing {
    fn call(&self, call: Call) -> impl Future<Output = Result<Reply, CallError>> + Send {
        self.call_or_fall_back(call)
    }

    async fn require_owner(&self) -> Result<(), CallError> {
        Box::pin(self.0.ownership().require()).await
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        self.0.board.sleep(duration)
    }

    fn random(&self) -> [u8; 16] {
        self.0.rng().random()
    }
}

impl Service {
    /// Returns the procedures on files. They check no rights.
    pub fn objects(&self) -> Objects<ServiceRing> {
        self.objects_with(Fallback::Nothing)
    }

    /// Like [`Service::objects`], for a method that writes.
    fn objects_for(&self, context: &CallContext) -> Objects<ServiceRing> {
        self.objects()
            .by(self.file_author(context.caller, context.token.id))
    }

    /// Like [`Service::objects`], for a request that changes nothing.
    pub fn objects_with(&self, fallback: Fallback) -> Objects<ServiceRing> {
        Objects::new(ServiceRing(self.clone(), fallback))
    }

    pub fn histories(&self) -> Histories<'_> {
        Histories::new(self, &self.shared.files.history)
    }

    /// Returns the ring's time in milliseconds since 1970, or `None` if no board's clock is set.
    pub async fn ring_time_ms(&self) -> Option<u64> {
        match (self.env().entrance.is_clock_set)() {
            true => Some(self.own_time_ms()),
            false => self.objects().peer_time_ms().await,
        }
    }

    /// Returns the time for a new object or bucket: the ring's, or else this board's.
    pub async fn write_time_ms(&self) -> u64 {
        let time_ms = self.ring_time_ms().await;
        time_ms.unwrap_or_else(|| self.own_time_ms())
    }

    /// Checks that clients may write to a bucket by a path other than `/cas/chunks`.
    ///
    /// # Errors
    /// [`FileError::ReadOnly`] or [`FileError::Copied`].
    pub fn check_writable(&self, bucket: &BucketName) -> Result<(), FileError> {
        match self.copied_site(bucket) {
            _ if bucket.as_str() == CHUNK_BUCKET => Err(FileError::ReadOnly),
            Some(site) => Err(FileError::Copied(site)),
            None => Ok(()),
        }
    }

    /// Like [`Service::check_writable`], for a client at this address.
    ///
    /// # Errors
    /// Those of that method, and [`FileError::Renamed`].
    pub fn check_writer(&self, client: IpAddr, bucket: &BucketName) -> Result<(), FileError> {
        self.check_writable(bucket)?;
        self.check_lister(client, bucket)
    }

    /// Admits a listing, from which the client may decide what to write or to remove.
    ///
    /// # Errors
    /// [`FileError::Renamed`].
    pub fn check_lister(&self, client: IpAddr, bucket: &BucketName) -> Result<(), FileError> {
        self.check_not_renamed(&(client, bucket.clone()), self.now().time)
    }

    /// Refuses a write that has begun at this time, if a join has renamed its client's bucket.
    fn check_not_renamed(&self, writer: &writer::Writer, began: Time) -> Result<(), FileError> {
        let now = self.now().time;
        let has_moved = lock(&self.shared.files.writers).note(writer.clone(), began, now);
        let new_name = has_moved.then(|| writer::new_name(&self.env().program.borrow(), &writer.1));
        new_name
            .flatten()
            .map_or(Ok(()), |it| Err(FileError::Renamed(it)))
    }

    /// Records that this board has left its ring for another.
    pub(crate) fn note_ring_change(&self, now: Time) {
        lock(&self.shared.files.writers).moved_at = Some(now);
    }

    /// Prepares a copy between two buckets, so that what is left out of an off-site copy stays so.
    /// Returns whether each file needs [`mark_left_out`](roundel_base::site::mark_left_out).
    ///
    /// # Errors
    /// If the ring cannot store that the target is left out too.
    pub async fn follow_left_out(
        &self,
        from: &BucketName,
        to: &BucketName,
    ) -> Result<bool, ObjectError> {
        let Some(sites) = self.site_links().filter(|_| from != to) else {
            return Ok(false);
        };
        let followed = sites.follow_left_out(from, to).await;
        followed.map_err(|it| CallError::unavailable(it.reason().to_string()).into())
    }

    pub(crate) fn copied_site(&self, bucket: &BucketName) -> Option<SiteName> {
        self.site_links()?.copied_site(bucket)
    }

    fn own_time_ms(&self) -> u64 {
        (self.env().entrance.now)().wall.0
    }
}
