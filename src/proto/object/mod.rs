//! The procedures on files: buckets, put, get, copy, delete, lists and multipart uploads.
//!
//! Each is an `async` function over a [`Ring`], which only passes calls to a board. They do no I/O
//! and read no clock, so the simulator polls the same code as the service, interleaves it, and
//! crashes it at every step. A procedure that is dropped half-way leaves nothing visible; its
//! blocks are freed later (`board/file`). `base/object` describes the records.
//!
//! | Procedure | Steps |
//! |---|---|
//! | put | the blocks by quorum ([`Writer`]); the caller verifies its checksums; the record |
//! | get | the record by quorum; each block from this board, else from any other ([`Reader`]) |
//! | copy | a new record that refers to the same extents, so no data moves |
//! | complete | the object's record; then the records of the upload and its parts are removed |
//! | abort | removes only the latter, so it cannot harm a finished object |
//! | list | a scan of the records, which fails if it could miss an acknowledged object |
//!
//! A write with a [`Condition`] also takes a strong key; see `condition`. In a bucket with
//! history, every write is logged first; see `history`. `folder` treats keys as a tree.

pub mod author;
mod bucket;
mod condition;
pub mod detector;
mod error;
pub mod folder;
pub mod history;
pub(crate) mod incomplete;
mod list;
mod multipart;
mod pipeline;
mod transfer;

use std::future::Future;
use std::time::Duration;

pub use condition::Condition;
pub use error::ObjectError;
pub use list::{Entry, ListRequest, Listing, after_all, before};
pub use multipart::{Assembly, Completion};
pub use transfer::{Reader, Writer, Written};

use self::detector::name::Restic;
use roundel_base::call::{Call, CallError, Consistency, Coverage, Reply, StrongCall};
use roundel_base::integrity::FileReplicas;
use roundel_base::item::{Key, Value};
use roundel_base::object::history::{HistoryCall, RunningTime, Versioning};
use roundel_base::object::{
    BucketName, Checksum, Extent, FileCall, FileReply, Hold, METADATA_BYTES_MAX, Metadata, Object,
    ObjectName, Stored, Usage, extents_of, key, metadata_bytes,
};
use roundel_base::pair::PairState;
use roundel_base::version::Version;

/// The board on which the procedures run.
pub trait Ring: Clone + Send + Sync + 'static {
    /// Executes a call on the board.
    fn call(&self, call: Call) -> impl Future<Output = Result<Reply, CallError>> + Send;

    /// Gives the ring an owner if it has none, before a bucket is created.
    fn require_owner(&self) -> impl Future<Output = Result<(), CallError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Sleeps for `duration`.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send;

    /// Returns random bytes that no board has returned before.
    fn random(&self) -> [u8; 16];
}

/// The attributes of a new object, apart from its content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    /// The time of the write, in milliseconds since 1970.
    pub time_ms: u64,
    /// See [`Object::md5`].
    pub md5: [u8; 16],
    /// The header fields to store.
    pub metadata: Metadata,
    /// The checksum that the client asked for.
    pub checksum: Option<Checksum>,
}

/// An object that was written and acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The object.
    pub object: Object,
    /// The version of its record.
    pub version: Version,
    /// The smallest number of boards that have its record or one of its new blocks.
    pub copies: usize,
}

/// An object whose blocks stay protected for a while, so that it can be copied even if it is
/// deleted meanwhile.
#[derive(Clone, Debug)]
pub struct Source {
    /// The object.
    pub object: Object,
    hold: Hold,
}

/// The files of a ring.
#[derive(Clone, Debug)]
pub struct Objects<R> {
    ring: R,
    /// Conditional writes also exclude those of a board that is cut off.
    has_strict_claims: bool,
    /// The client for which the procedures write.
    author: Option<std::sync::Arc<author::Author>>,
}

/// A write of a name.
#[derive(Clone, Copy, Debug)]
struct Change<'a> {
    /// The object, or `None` to remove the name.
    object: Option<&'a Object>,
    /// The hold under which the object's content was written or read.
    hold: Option<Hold>,
    /// The reading of the bucket's counter, or `None` if it has no history.
    at: Option<RunningTime>,
    /// The bucket's S3 versioning.
    versioning: Versioning,
    /// An undo makes it.
    is_undo: bool,
    /// The write may use the space that blocks leave free.
    may_use_reserve: bool,
}

impl<R: Ring> Objects<R> {
    /// Creates the procedures for a board.
    pub fn new(ring: R) -> Self {
        Objects {
            ring,
            has_strict_claims: true,
            author: None,
        }
    }

    /// Lets conditional writes work on one board of two that serves the files alone.
    #[must_use]
    pub fn with_local_claims(self) -> Self {
        Objects {
            has_strict_claims: false,
            ..self
        }
    }

    /// Names the client whose writes the history records.
    #[must_use]
    pub fn by(self, author: Option<author::Author>) -> Self {
        Objects {
            author: author.map(Into::into),
            ..self
        }
    }

    /// Executes a call on claims or locks.
    async fn claims_call(&self, call: StrongCall, is_strict: bool) -> Result<Reply, CallError> {
        let call = Box::new(call);
        self.ring.call(Call::Claims { call, is_strict }).await
    }

    /// Returns whether one board of two serves the files alone.
    pub async fn pair_state(&self) -> PairState {
        match self.ring.call(Call::Pair).await {
            Ok(Reply::Pair(state)) => state,
            _ => PairState::Ordinary,
        }
    }

    pub fn ring(&self) -> &R {
        &self.ring
    }

    /// Releases the blocks of the object that was being copied from a site into this bucket.
    ///
    /// # Errors
    /// If too few replicas answer.
    pub async fn discard_partial(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        if self.remove(key::partial(bucket)).await?.is_some() {
            self.note_garbage().await;
        }
        Ok(())
    }

    /// Reads an object's record. [`Objects::reader`] reads its content.
    ///
    /// # Errors
    /// [`ObjectError::NoSuchKey`] or [`ObjectError::NoSuchBucket`] only if that is certain.
    pub async fn get(&self, name: &ObjectName) -> Result<Object, ObjectError> {
        self.get_version(name, None).await
    }

    /// Makes written content visible as an object. The caller has checked that the bucket exists.
    ///
    /// # Errors
    /// After [`ObjectError::Ring`] the object may or may not be visible, but it is never partial.
    pub async fn put(
        &self,
        name: &ObjectName,
        written: Written,
        attributes: Attributes,
        condition: &Condition,
    ) -> Result<Committed, ObjectError> {
        if Restic::of(name.key()) == Some(Restic::Snapshot) {
            Box::pin(self.check_snapshot(name)).await?;
        }
        let object = Object {
            time_ms: attributes.time_ms,
            md5: attributes.md5,
            upload: None,
            metadata: attributes.metadata,
            checksum: attributes.checksum,
            content: written.content,
        };
        let mut committed = self.commit(name, object, written.hold, condition).await?;
        committed.copies = committed.copies.min(written.copies);
        Ok(committed)
    }

    /// Reads an object in order to copy it.
    ///
    /// # Errors
    /// As [`Objects::get`].
    pub async fn source(&self, name: &ObjectName) -> Result<Source, ObjectError> {
        self.source_version(name, None).await
    }

    /// Writes a copy that shares the blocks of its source. The caller may have changed the time and
    /// the metadata of [`Source::object`], and has checked that the bucket exists.
    ///
    /// # Errors
    /// As [`Objects::put`].
    pub async fn copy(
        &self,
        source: Source,
        to: &ObjectName,
        condition: &Condition,
    ) -> Result<Committed, ObjectError> {
        self.commit(to, source.object, Some(source.hold), condition)
            .await
    }

    /// Deletes an object. Returns the version of the removal, or `None` if there was no object.
    ///
    /// # Errors
    /// After [`ObjectError::Ring`] the object may or may not be deleted.
    pub async fn delete(
        &self,
        name: &ObjectName,
        condition: &Condition,
    ) -> Result<Option<Version>, ObjectError> {
        if Restic::of(name.key()).is_some_and(|it| it <= Restic::Index) {
            Box::pin(self.note_removal(name)).await?;
        }
        self.delete_record(name, condition).await
    }

    async fn delete_record(
        &self,
        name: &ObjectName,
        condition: &Condition,
    ) -> Result<Option<Version>, ObjectError> {
        let change = self.change(name, None, None).await?;
        if change.at.is_some() {
            let written = Box::pin(self.write_logged(name, change, condition)).await?;
            return Ok(written.map(|(version, _)| version));
        }
        let key = key::object(name);
        let has_blocks = self.has_blocks(&key).await;
        let removed = match condition {
            Condition::None => self.remove(key).await,
            _ => {
                let written = self.write_if(name, change, condition).await;
                written.map(|(version, _)| Some(version))
            }
        };
        if has_blocks {
            self.note_garbage().await;
        }
        removed
    }

    /// Raises the ring to the store format and protocol that files need.
    ///
    /// # Errors
    /// If a board is offline or is testing an update.
    pub async fn raise(&self) -> Result<(), ObjectError> {
        self.ring.call(Call::File(FileCall::Raise)).await?;
        Ok(())
    }

    /// Asks every online board how much space files take, and how much is left.
    ///
    /// # Errors
    /// If the board is in no ring.
    pub async fn usage(&self) -> Result<Usage, ObjectError> {
        match self.file_call(FileCall::Usage).await? {
            FileReply::Usage(usage) => Ok(*usage),
            _ => Err(unexpected_reply()),
        }
    }

    /// Like [`Objects::usage`], with a result that may be a second old.
    pub async fn recent_usage(&self) -> Result<Usage, ObjectError> {
        match self
            .file_call(FileCall::History(HistoryCall::RecentUsage))
            .await?
        {
            FileReply::Usage(usage) => Ok(*usage),
            _ => Err(unexpected_reply()),
        }
    }

    /// Like [`Objects::usage`], with the number of replicas that the files have.
    pub async fn replicas(&self) -> Result<FileReplicas, ObjectError> {
        match self.ring.call(Call::Replicas).await? {
            Reply::Replicas(replicas) => Ok(*replicas),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns the median of the other boards' clocks in milliseconds since 1970, if any is set.
    pub async fn peer_time_ms(&self) -> Option<u64> {
        match self.file_call(FileCall::PeerTime).await {
            Ok(FileReply::PeerTime(time_ms)) => time_ms,
            _ => None,
        }
    }

    pub async fn commit(
        &self,
        name: &ObjectName,
        object: Object,
        hold: Option<Hold>,
        condition: &Condition,
    ) -> Result<Committed, ObjectError> {
        check_metadata(&object.metadata)?;
        let (key, change) = (
            key::object(name),
            self.change(name, Some(&object), hold).await?,
        );
        let replaces_blocks = change.at.is_none() && self.has_blocks(&key).await;
        let extents = object.content.extents();
        let written = match (change.at, condition) {
            (Some(_), _) => {
                let written = Box::pin(self.write_logged(name, change, condition)).await;
                written.and_then(|it| it.ok_or_else(unexpected_reply))
            }
            (None, Condition::None) => self.write_held(key, object.to_value(), hold).await,
            (None, _) => self.write_if(name, change, condition).await,
        };
        if replaces_blocks || (written.is_err() && !extents.is_empty()) {
            self.note_garbage().await;
        }
        let (version, copies) = written?;
        Ok(Committed {
            object,
            version,
            copies,
        })
    }

    /// Writes a record, unless the blocks that it refers to may have been freed.
    async fn write_held(
        &self,
        key: Key,
        value: Value,
        hold: Option<Hold>,
    ) -> Result<(Version, usize), ObjectError> {
        let extents = extents_of(&key, &value).unwrap_or_default();
        if !extents.is_empty() {
            self.hold(extents, hold).await?;
        }
        self.write(key, value).await
    }

    /// Writes a value by quorum. Returns its version and the number of boards that have it.
    pub async fn write(&self, key: Key, value: Value) -> Result<(Version, usize), ObjectError> {
        let put = Call::Put {
            key,
            value,
            consistency: Consistency::Quorum,
            ttl_s: None,
        };
        version_and_copies(self.ring.call(put).await?)
    }

    pub async fn read_value(
        &self,
        key: Key,
        consistency: Consistency,
    ) -> Result<Option<Value>, ObjectError> {
        match self.ring.call(Call::Get { key, consistency }).await {
            Ok(Reply::Value { value, .. }) => Ok(Some(value)),
            Ok(_) => Err(unexpected_reply()),
            Err(CallError::NotFound) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub async fn read<T: Stored>(
        &self,
        key: Key,
        consistency: Consistency,
    ) -> Result<Option<T>, ObjectError> {
        let value = self.read_value(key, consistency).await?;
        value.map(|value| decode(&value)).transpose()
    }

    /// Removes a record. Returns the version of the removal, or `None` if there was no record.
    pub async fn remove(&self, key: Key) -> Result<Option<Version>, ObjectError> {
        let consistency = Consistency::Quorum;
        match self.ring.call(Call::Remove { key, consistency }).await? {
            Reply::Written {
                version, existed, ..
            } => Ok(existed.then_some(version)),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns whether the nearest replica has a record that refers to blocks. If it is wrong, the
    /// blocks are freed by the daily cycle.
    async fn has_blocks(&self, key: &Key) -> bool {
        let value = self.read_value(key.clone(), Consistency::One).await;
        let extents = value
            .ok()
            .flatten()
            .and_then(|value| extents_of(key, &value));
        extents.is_some_and(|extents| !extents.is_empty())
    }

    async fn note_garbage(&self) {
        // Without the notice, the blocks are freed by the daily cycle.
        let _ = self.ring.call(Call::File(FileCall::NoteGarbage)).await;
    }

    pub async fn hold(
        &self,
        extents: Vec<Extent>,
        last: Option<Hold>,
    ) -> Result<Hold, ObjectError> {
        match self.file_call(FileCall::Hold { extents, last }).await? {
            FileReply::Held(hold) => Ok(hold),
            _ => Err(unexpected_reply()),
        }
    }

    pub async fn file_call(&self, call: FileCall) -> Result<FileReply, ObjectError> {
        match self.ring.call(Call::File(call)).await? {
            Reply::File(reply) => Ok(reply),
            _ => Err(unexpected_reply()),
        }
    }
}

/// Checks the size of metadata. A front end calls this before it reads a body.
///
/// # Errors
/// [`ObjectError::MetadataTooLarge`].
pub fn check_metadata(metadata: &Metadata) -> Result<(), ObjectError> {
    match metadata_bytes(metadata) <= METADATA_BYTES_MAX {
        true => Ok(()),
        false => Err(ObjectError::MetadataTooLarge),
    }
}

pub fn decode<T: Stored>(value: &Value) -> Result<T, ObjectError> {
    T::from_value(value).ok_or(ObjectError::Unreadable)
}

fn version_and_copies(reply: Reply) -> Result<(Version, usize), ObjectError> {
    match reply {
        Reply::Written {
            version,
            coverage: Coverage { acks, hinted, .. },
            ..
        } => Ok((version, acks + hinted)),
        _ => Err(unexpected_reply()),
    }
}

pub fn unexpected_reply() -> ObjectError {
    CallError::Internal("the board returned an unexpected reply".into()).into()
}
