//! Stores content as it arrives, and computes its checksums.
//!
//! The result is not visible yet. The front end compares the checksums with the client's, and then
//! passes the content to `Objects::put` or `Objects::put_part`.

use roundel_base::object::{BLOCK_BYTES, BucketName, ChecksumAlgorithm, Metadata, is_stored_field};
use roundel_base::time::Time;
use roundel_proto::object::{Condition, ObjectError, Writer, Written, check_metadata};
use roundel_wire::conditional::{Conditions, Validators, Verdict, parse_date, strong_tags};

use super::ServiceRing;
use super::checksum::{Hasher, Sums};
use super::error::FileError;
use super::slot::Transfer;
use super::transfer::SMALL_BYTES_MAX;
use crate::Service;
use crate::stream::{Headers, StreamRequest};

/// What is known about content before it arrives.
#[derive(Clone, Copy, Debug)]
pub struct UploadPlan<'a> {
    /// The bucket that it is for.
    pub bucket: &'a BucketName,
    /// Its length in bytes, if declared. More is refused; the front end checks for less.
    pub length: Option<u64>,
    /// The largest length that is allowed.
    pub bytes_max: u64,
    /// The checksums to compute besides MD5.
    pub algorithms: &'a [ChecksumAlgorithm],
    /// It is a part of a multipart upload.
    pub is_part: bool,
}

/// Content that is being stored. Dropping it leaves nothing visible.
pub struct Upload {
    writer: Writer<ServiceRing>,
    hasher: Hasher,
    /// `None` for small content.
    transfer: Option<Transfer>,
    size: u64,
    bytes_max: u64,
    is_part: bool,
    service: Service,
    /// The client with its bucket, and the time at which it began.
    client: (super::writer::Writer, Time),
}

/// Content that is stored on a quorum.
pub struct Uploaded {
    /// The content.
    pub written: Written,
    /// Its checksums.
    pub sums: Sums,
}

impl Service {
    /// Waits for a transfer slot if the content needs one, and checks that the ring has room. It
    /// does not read the request's body.
    ///
    /// # Errors
    /// [`FileError::TooLarge`], [`FileError::Busy`], [`FileError::Overloaded`],
    /// [`ObjectError::Full`] or [`ObjectError::TrashFull`].
    pub async fn begin_upload(
        &self,
        request: &StreamRequest,
        plan: UploadPlan<'_>,
    ) -> Result<Upload, FileError> {
        if plan.length > Some(plan.bytes_max) {
            return Err(FileError::TooLarge(plan.bytes_max));
        }
        let objects = self.objects();
        let transfer = match plan.length {
            Some(length @ ..=SMALL_BYTES_MAX) => {
                // The writer and the hasher each keep a copy.
                self.charge_body(request, 2 * length as usize)?;
                None
            }
            length => {
                let transfer = self.take_transfer(request).await?;
                let room = objects.check_room(length.unwrap_or(BLOCK_BYTES as u64));
                // If the room is unknown, the blocks themselves find out.
                if let Err(full @ ObjectError::Full(_)) = room.await {
                    return Err(full.into());
                }
                Some(transfer)
            }
        };
        let bytes = plan.length.unwrap_or(BLOCK_BYTES as u64);
        Box::pin(self.histories().check_room(plan.bucket, bytes)).await?;
        Ok(Upload {
            writer: objects.writer(),
            hasher: Hasher::new(plan.algorithms, request.account.carrier.clone()),
            transfer,
            size: 0,
            bytes_max: plan.length.unwrap_or(plan.bytes_max),
            is_part: plan.is_part,
            service: self.clone(),
            client: (
                (request.head.from.ip(), plan.bucket.clone()),
                self.now().time,
            ),
        })
    }

    /// Stores the request's body as it is.
    ///
    /// # Errors
    /// As [`Service::begin_upload`] and [`Upload::write`], or [`FileError::Body`].
    pub(crate) async fn store_body(
        &self,
        request: &mut StreamRequest,
        plan: UploadPlan<'_>,
    ) -> Result<Uploaded, FileError> {
        let mut upload = self.begin_upload(request, plan).await?;
        while let Some(piece) = request.next_piece().await? {
            upload.write(&piece).await?;
        }
        upload.finish().await
    }
}

impl Upload {
    /// Returns the number of blocks that the transfer may have in flight, for a reader that feeds
    /// this upload.
    pub fn window(&self) -> usize {
        self.transfer.as_ref().map_or(1, Transfer::window)
    }

    /// Appends bytes. Waits while the replicas or the checksums are behind.
    ///
    /// # Errors
    /// [`FileError::TooLarge`], or if a block was not stored. The upload must then be dropped.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), FileError> {
        self.size += bytes.len() as u64;
        if self.size > self.bytes_max {
            return Err(FileError::TooLarge(self.bytes_max));
        }
        let hashed = self.hasher.update(bytes).await;
        hashed.map_err(ObjectError::from)?;
        let window = self.transfer.as_ref().map_or(1, Transfer::write_window);
        Ok(self.writer.write(bytes, window).await?)
    }

    /// Waits until all blocks are stored, and releases the transfer slot.
    ///
    /// # Errors
    /// If a block was not stored, or [`FileError::Renamed`].
    pub async fn finish(self) -> Result<Uploaded, FileError> {
        let written = match self.is_part {
            true => self.writer.finish_part().await?,
            false => self.writer.finish().await?,
        };
        let sums = self.hasher.finish(SMALL_BYTES_MAX as usize).await;
        let sums = sums.map_err(ObjectError::from)?;
        self.service
            .check_not_renamed(&self.client.0, self.client.1)?;
        Ok(Uploaded { written, sums })
    }
}

/// Returns the header fields of a request that are stored with its object: the standard ones and
/// `x-amz-meta-*`. Repeated fields are joined.
///
/// # Errors
/// [`ObjectError::MetadataTooLarge`].
pub(crate) fn stored_headers(headers: &Headers) -> Result<Metadata, FileError> {
    let mut metadata = Metadata::new();
    for (name, _) in headers.iter() {
        if is_stored_field(name) && !metadata.iter().any(|(known, _)| known == name) {
            metadata.extend(headers.joined(name).map(|value| (name.to_owned(), value)));
        }
    }
    check_metadata(&metadata)?;
    Ok(metadata)
}

/// Returns whether a write has a precondition.
pub fn has_condition(headers: &Headers) -> bool {
    ["if-match", "if-none-match", "if-unmodified-since"]
        .iter()
        .any(|it| headers.get(it).is_some())
}

/// Evaluates the preconditions of a write (RFC 9110 §13.2.2) against the entity tag and the date of
/// its target, if that exists. Returns the condition that must still hold at the commit.
pub fn write_condition(
    headers: &Headers,
    current: Option<(String, u64)>,
) -> Result<Condition, ObjectError> {
    let (matching, excluded) = (headers.joined("if-match"), headers.joined("if-none-match"));
    let conditions = Conditions {
        if_match: matching.as_deref(),
        if_none_match: excluded.as_deref(),
        if_modified_since: None,
        if_unmodified_since: headers
            .get("if-unmodified-since")
            .filter(|it| parse_date(it).is_some()),
    };
    let holds = current
        .as_ref()
        .map_or(matching.is_none(), |(etag, time_ms)| {
            conditions.evaluate(Validators {
                etag,
                time_ms: *time_ms,
            }) == Verdict::Proceed
        });
    Ok(match (conditions.if_match, current) {
        _ if !holds => return Err(ObjectError::PreconditionFailed),
        (Some("*"), _) => Condition::Exists,
        (Some(tags), _) => Condition::Matches(strong_tags(tags).map(str::to_owned).collect()),
        _ if conditions.if_none_match == Some("*") => Condition::Absent,
        (None, Some((etag, _))) if conditions.if_unmodified_since.is_some() => {
            Condition::Matches(vec![etag])
        }
        _ => Condition::None,
    })
}
