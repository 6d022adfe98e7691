//! Stores the content of one object as it arrives, with the source's parts, so that its entity tag
//! can be verified and stays the same.
//!
//! An object of several blocks first gets a [`Partial`] record, which protects its blocks from
//! being freed. Any board can then continue at the first missing block.
//!
//! A multipart upload would expire after a week, and could not continue within a part.

use bytes::{Bytes, BytesMut};
use md5::{Digest, Md5};

use roundel_base::call::Consistency;
use roundel_base::item::{Key, Value};
use roundel_base::object::{
    BLOCK_BYTES, BucketName, Content, Extent, Hold, INLINE_BYTES_MAX, Object, ObjectName, Part,
    Partial, Stored, UploadId, key,
};
use roundel_proto::object::{Condition, ObjectError, Objects, Ring};

use crate::machine::collection::etag_of;
use crate::wire::{Description, Head};

/// An object whose content is arriving.
pub(super) struct Download<'a, R> {
    objects: &'a Objects<R>,
    name: ObjectName,
    /// The entity tag that the content must have.
    etag: String,
    /// The future record. Its MD5 is set at the end.
    object: Object,
    /// The index of the part that is arriving, and its bytes that are stored.
    position: (usize, u64),
    /// Bytes that have arrived, including those in `buffer`.
    received: u64,
    buffer: BytesMut,
    part_md5: Md5,
    /// The MD5s of the finished parts.
    md5s: Vec<[u8; 16]>,
    hold: Option<Hold>,
}

impl<'a, R: Ring> Download<'a, R> {
    /// Begins an object.
    pub(super) async fn begin(
        objects: &'a Objects<R>,
        name: ObjectName,
        description: Description,
    ) -> Result<Self, ObjectError> {
        let ring = objects.ring();
        let part = |size: &u64| Part {
            extent: Extent(ring.random()),
            size: *size,
        };
        let (size, is_multipart) = (description.size, !description.parts.is_empty());
        let object = Object {
            time_ms: description.time_ms,
            md5: [0; 16],
            upload: is_multipart.then(|| UploadId(ring.random())),
            metadata: description.metadata,
            checksum: description.checksum,
            content: match is_multipart {
                true => Content::Parts(description.parts.iter().map(part).collect()),
                false if size > INLINE_BYTES_MAX as u64 => Content::Parts(vec![part(&size)]),
                false => Content::Inline(Bytes::new()),
            },
        };
        let partial = Partial {
            key: name.key().to_owned(),
            etag: description.etag,
            object,
        };
        if size > BLOCK_BYTES as u64 {
            let record = key::partial(name.bucket());
            objects.write(record, partial.to_value()).await?;
        }
        Ok(Download::new(objects, name, partial, None))
    }

    /// Continues the object that an earlier pass began in this bucket, if `find` returns its head.
    /// Otherwise its blocks are released, unless a later batch `may_want` it.
    pub(super) async fn resume<'h>(
        objects: &'a Objects<R>,
        (bucket, may_want): (&BucketName, bool),
        find: impl FnOnce(&str) -> Option<&'h Head>,
    ) -> Result<Option<Self>, ObjectError> {
        let hold = objects.hold(Vec::new(), None).await?;
        let read = objects.read::<Partial>(key::partial(bucket), Consistency::Quorum);
        let Some(partial) = read.await? else {
            return Ok(None);
        };
        let is_same = |head: &Head| head.etag == partial.etag && head.size == partial.object.size();
        let name = ObjectName::new(bucket.clone(), &partial.key).ok();
        let Some(name) = name.filter(|_| find(&partial.key).is_some_and(is_same)) else {
            if !may_want {
                objects.discard_partial(bucket).await?;
            }
            return Ok(None);
        };
        let mut download = Download::new(objects, name, partial, Some(hold));
        download.read_stored_blocks().await?;
        Ok(Some(download))
    }

    fn new(
        objects: &'a Objects<R>,
        name: ObjectName,
        partial: Partial,
        hold: Option<Hold>,
    ) -> Self {
        Download {
            objects,
            name,
            etag: partial.etag,
            object: partial.object,
            position: (0, 0),
            received: 0,
            buffer: BytesMut::new(),
            part_md5: Md5::new(),
            md5s: Vec::new(),
            hold,
        }
    }

    /// Hashes the blocks that are stored already. The last one may never have been acknowledged, so
    /// it is written again.
    async fn read_stored_blocks(&mut self) -> Result<(), ObjectError> {
        let mut last = None;
        while let Some((key, length)) = self.next_block() {
            self.renew_hold().await?;
            // A block that only an offline board may have is fetched again.
            let read = self.objects.read_value(key.clone(), Consistency::One).await;
            let Some(block) = read
                .ok()
                .flatten()
                .filter(|block| block.bytes().len() == length)
            else {
                break;
            };
            self.received += length as u64;
            self.advance(block.bytes());
            last = Some((key, block));
        }
        match last {
            Some((key, block)) => self.objects.write(key, block).await.map(drop),
            None => Ok(()),
        }
    }

    pub(super) fn name(&self) -> &ObjectName {
        &self.name
    }

    /// Returns the number of bytes that have arrived.
    pub(super) fn received(&self) -> u64 {
        self.received
    }

    /// Appends bytes, and stores each block that they complete.
    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<(), ObjectError> {
        self.received += bytes.len() as u64;
        self.buffer.extend_from_slice(bytes);
        while let Some((key, length)) = self
            .next_block()
            .filter(|(_, length)| *length <= self.buffer.len())
        {
            let block = self.buffer.split_to(length).freeze();
            self.advance(&block);
            self.renew_hold().await?;
            self.objects.write(key, Value::Binary(block)).await?;
        }
        Ok(())
    }

    /// Returns whether the content has the entity tag that the source announced. Called once, after
    /// the last byte.
    pub(super) fn verify(&mut self) -> bool {
        let is_complete = self.next_block().is_none();
        self.object.md5 = match &mut self.object.content {
            Content::Inline(bytes) => {
                *bytes = std::mem::take(&mut self.buffer).freeze();
                Md5::digest(&bytes).into()
            }
            _ if self.object.upload.is_some() => Md5::digest(self.md5s.concat()).into(),
            _ => self.md5s.first().copied().unwrap_or_default(),
        };
        is_complete && etag_of(self.name.key(), self.object.etag()) == self.etag
    }

    /// Makes the verified object visible.
    pub(super) async fn commit(self, condition: &Condition) -> Result<(), ObjectError> {
        let (objects, has_record) = (self.objects, self.has_record());
        let committed = objects.commit(&self.name, self.object, self.hold, condition);
        committed.await?;
        if has_record {
            objects.remove(key::partial(self.name.bucket())).await?;
        }
        Ok(())
    }

    /// Releases the blocks of an object that cannot be completed.
    pub(super) async fn discard(self) -> Result<(), ObjectError> {
        match self.has_record() {
            true => self.objects.discard_partial(self.name.bucket()).await,
            false => Ok(()),
        }
    }

    fn has_record(&self) -> bool {
        self.object.size() > BLOCK_BYTES as u64
    }

    /// Returns the key and the length of the next block, after ending the parts that are complete.
    fn next_block(&mut self) -> Option<(Key, usize)> {
        loop {
            let (index, stored) = self.position;
            let part = self.object.content.parts().get(index)?;
            if stored < part.size {
                let number = (stored / BLOCK_BYTES as u64) as u32;
                let length = (part.size - stored).min(BLOCK_BYTES as u64) as usize;
                return Some((key::block(part.extent, number), length));
            }
            self.md5s.push(self.part_md5.finalize_reset().into());
            self.position = (index + 1, 0);
        }
    }

    fn advance(&mut self, block: &[u8]) {
        self.part_md5.update(block);
        let (_, stored) = &mut self.position;
        *stored += block.len() as u64;
    }

    /// Protects the blocks even if another board has removed their record meanwhile.
    async fn renew_hold(&mut self) -> Result<(), ObjectError> {
        let extents = self.object.content.extents();
        self.hold = Some(self.objects.hold(extents, self.hold).await?);
        Ok(())
    }
}
