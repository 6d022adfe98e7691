//! Multipart uploads. A part that is sent again gets a new extent, so it never changes an object
//! that is being completed.

use super::list::Cursor;
use super::pipeline::Pipeline;
use super::{
    Attributes, Committed, Condition, ObjectError, Objects, Ring, Written, check_metadata, decode,
};
use roundel_base::call::Consistency;
use roundel_base::limit;
use roundel_base::object::{
    Checksum, Content, Hold, Object, ObjectName, PART_BYTES_MIN, PARTS_MAX, Stored, Upload,
    UploadId, UploadedPart, key,
};

/// Records of parts that are removed at the same time.
const REMOVALS_MAX: usize = 32;
/// Pages of parts that are added up for the owner: several uploads of the largest size.
const COUNTED_PAGES_MAX: usize = 50;

/// The state of an upload that a client wants to complete.
#[derive(Clone, Debug)]
pub enum Completion {
    /// An earlier request has completed it, and its object is still the current one.
    Done(Object),
    /// The parts are valid. [`Objects::complete`] makes the object.
    Ready(Assembly),
}

/// The verified parts of an upload.
#[derive(Clone, Debug)]
pub struct Assembly {
    /// The upload.
    pub upload: Upload,
    /// The parts that the client chose, in order.
    pub parts: Vec<UploadedPart>,
    id: UploadId,
    hold: Hold,
    has_unused_parts: bool,
}

impl<R: Ring> Objects<R> {
    /// Begins an upload. The caller has checked that the bucket exists.
    ///
    /// # Errors
    /// If the metadata is too large, or too few replicas answer.
    pub async fn create_upload(
        &self,
        name: &ObjectName,
        upload: &Upload,
    ) -> Result<UploadId, ObjectError> {
        check_metadata(&upload.metadata)?;
        // The time comes first, so that the uploads of a key are listed by age.
        let mut id = UploadId(self.ring.random());
        id.0[..6].copy_from_slice(&upload.time_ms.to_be_bytes()[2..]);
        self.write(key::upload(name, id), upload.to_value()).await?;
        Ok(id)
    }

    /// Reads an upload.
    ///
    /// # Errors
    /// [`ObjectError::NoSuchUpload`] only if that is certain.
    pub async fn upload(&self, name: &ObjectName, id: UploadId) -> Result<Upload, ObjectError> {
        let upload = self
            .read(key::upload(name, id), Consistency::Quorum)
            .await?;
        upload.ok_or(ObjectError::NoSuchUpload)
    }

    /// Stores a part from [`Writer::finish_part`](super::Writer::finish_part). The metadata of
    /// `attributes` is not used. Returns the number of boards that have all of the part.
    ///
    /// # Errors
    /// [`ObjectError::NoSuchUpload`] if the upload ended meanwhile.
    pub async fn put_part(
        &self,
        name: &ObjectName,
        (id, number): (UploadId, u16),
        written: Written,
        attributes: Attributes,
    ) -> Result<usize, ObjectError> {
        let (&[part], 1..=PARTS_MAX) = (written.content.parts(), number) else {
            return Err(ObjectError::InvalidPartOrder);
        };
        let record = UploadedPart {
            time_ms: attributes.time_ms,
            md5: attributes.md5,
            checksum: attributes.checksum,
            part,
        };
        let key = key::part(id, number);
        let replaces_blocks = self.has_blocks(&key).await;
        let mut result = self
            .write_held(key.clone(), record.to_value(), written.hold)
            .await;
        if self.upload(name, id).await == Err(ObjectError::NoSuchUpload) {
            self.remove(key).await?;
            result = Err(ObjectError::NoSuchUpload);
        }
        if replaces_blocks || result.is_err() {
            self.note_garbage().await;
        }
        Ok(result?.1.min(written.copies))
    }

    /// Lists all parts of an upload by number.
    ///
    /// # Errors
    /// [`ObjectError::ListIncomplete`] if an acknowledged part could be missing.
    pub async fn parts(&self, id: UploadId) -> Result<Vec<(u16, UploadedPart)>, ObjectError> {
        let prefix = id.to_string();
        let (mut cursor, mut parts) = (Cursor::new(key::PARTS, &prefix), Vec::new());
        while let Some(page) = cursor.next_page(self, limit::PAGE_ITEMS_MAX).await? {
            for (name, value) in page {
                let number = name.strip_prefix(&prefix);
                let number = number.and_then(|number| u16::from_str_radix(number, 16).ok());
                parts.push((number.ok_or(ObjectError::Unreadable)?, decode(&value)?));
            }
        }
        Ok(parts)
    }

    /// Returns the bytes of unfinished uploads, as far as their parts can be listed quickly.
    pub async fn unfinished_bytes(&self) -> u64 {
        let (mut cursor, mut bytes) = (Cursor::new(key::PARTS, ""), 0);
        for _ in 0..COUNTED_PAGES_MAX {
            let Ok(Some(page)) = cursor.next_page(self, limit::PAGE_ITEMS_MAX).await else {
                break;
            };
            let parts = page.iter().filter_map(|it| UploadedPart::from_value(&it.1));
            bytes += parts.map(|it| it.part.size).sum::<u64>();
        }
        bytes
    }

    /// Verifies the numbers and MD5s of the parts that a client wants to join.
    ///
    /// # Errors
    /// If a part is missing, out of order or too small. The upload stays open.
    pub async fn prepare_completion(
        &self,
        name: &ObjectName,
        id: UploadId,
        chosen: &[(u16, [u8; 16])],
    ) -> Result<Completion, ObjectError> {
        if chosen.is_empty() || !chosen.is_sorted_by(|one, other| one.0 < other.0) {
            return Err(ObjectError::InvalidPartOrder);
        }
        let hold = self.hold(Vec::new(), None).await?;
        // The parts are read first. They are removed after the upload, so a part that is missing
        // from an upload that still exists was never there.
        let stored = self.parts(id).await?;
        let upload = match self.upload(name, id).await {
            Err(ObjectError::NoSuchUpload) => {
                let object = self.current(name).await?.and_then(|row| row.entry.object);
                let object = object.filter(|object| object.upload == Some(id));
                return object
                    .map(Completion::Done)
                    .ok_or(ObjectError::NoSuchUpload);
            }
            upload => upload?,
        };
        let mut parts = Vec::with_capacity(chosen.len());
        for (number, md5) in chosen {
            let at = stored.binary_search_by_key(number, |(number, _)| *number);
            let part = at.ok().map(|at| &stored[at].1).filter(|it| it.md5 == *md5);
            parts.push(part.ok_or(ObjectError::InvalidPart(*number))?.clone());
        }
        let mut all_but_last = chosen.iter().zip(&parts).take(chosen.len() - 1);
        if let Some(((number, _), _)) = all_but_last.find(|(_, it)| it.part.size < PART_BYTES_MIN) {
            return Err(ObjectError::PartTooSmall(*number));
        }
        Ok(Completion::Ready(Assembly {
            has_unused_parts: stored.len() > parts.len(),
            upload,
            parts,
            id,
            hold,
        }))
    }

    /// Makes the object of an upload visible, and ends the upload. `md5` is the MD5 of the parts'
    /// MD5s. As in S3, the object has the time at which the upload began.
    ///
    /// # Errors
    /// As [`Objects::put`]. The upload then stays open.
    pub async fn complete(
        &self,
        name: &ObjectName,
        assembly: Assembly,
        (md5, checksum): ([u8; 16], Option<Checksum>),
        condition: &Condition,
    ) -> Result<Committed, ObjectError> {
        let object = Object {
            time_ms: assembly.upload.time_ms,
            md5,
            upload: Some(assembly.id),
            metadata: assembly.upload.metadata,
            checksum,
            content: Content::Parts(assembly.parts.iter().map(|it| it.part).collect()),
        };
        let committed = self
            .commit(name, object, Some(assembly.hold), condition)
            .await?;
        // The object is complete in any case. Records that remain expire after seven days.
        let _ = self.end_upload(name, assembly.id).await;
        if assembly.has_unused_parts {
            self.note_garbage().await;
        }
        Ok(committed)
    }

    /// Ends an upload without an object.
    ///
    /// # Errors
    /// As [`Objects::upload`].
    pub async fn abort(&self, name: &ObjectName, id: UploadId) -> Result<(), ObjectError> {
        self.upload(name, id).await?;
        let ended = self.end_upload(name, id).await;
        self.note_garbage().await;
        ended
    }

    /// Removes the records of an upload and of its parts.
    pub(super) async fn end_upload(
        &self,
        name: &ObjectName,
        id: UploadId,
    ) -> Result<(), ObjectError> {
        self.remove(key::upload(name, id)).await?;
        let mut removals = Pipeline::new();
        for (number, _) in self.parts(id).await? {
            if removals.len() == REMOVALS_MAX {
                removals.pop().await.transpose()?;
            }
            let objects = self.clone();
            let removal = async move { objects.remove(key::part(id, number)).await };
            removals.push(Box::pin(removal)).await;
        }
        while removals.pop().await.transpose()?.is_some() {}
        Ok(())
    }
}
