//! Writes and reads the content of an object block by block, with several blocks in flight.
//!
//! Fewer are in flight just after a small write, whose sync waits for theirs.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::pipeline::Pipeline;
use super::{ObjectError, Objects, Ring};
use roundel_base::call::Consistency;
use roundel_base::item::Value;
use roundel_base::object::{
    BLOCK_BYTES, Content, Extent, Hold, INLINE_BYTES_MAX, Object, Part, key,
};

/// A buffer that grows beyond this size is given the size of a block at once.
const SMALL_BUFFER_BYTES_MAX: usize = 64 * 1_024;

/// Content that is stored on a quorum, and that no object refers to yet.
#[derive(Clone, Debug)]
pub struct Written {
    pub(super) content: Content,
    pub(super) hold: Option<Hold>,
    /// The smallest number of boards that have one of the blocks.
    pub(super) copies: usize,
}

impl Written {
    /// Returns the length in bytes.
    pub fn size(&self) -> u64 {
        self.content.size()
    }
}

/// Writes one extent. It holds one block in its buffer, and those in flight.
pub struct Writer<R> {
    objects: Objects<R>,
    extent: Extent,
    buffer: BytesMut,
    size: u64,
    /// The number of blocks that were sent.
    blocks: u32,
    in_flight: Pipeline<Result<usize, ObjectError>>,
    hold: Option<Hold>,
    copies: usize,
}

/// Reads a range of an object.
pub struct Reader<R> {
    objects: Objects<R>,
    inline: Option<Bytes>,
    /// The parts that are left, each with the range to read from it.
    left: VecDeque<(Part, Range<u64>)>,
    in_flight: Pipeline<Result<Bytes, ObjectError>>,
}

impl<R: Ring> Objects<R> {
    /// Starts new content. Nothing is sent before a block is full.
    pub fn writer(&self) -> Writer<R> {
        Writer {
            objects: self.clone(),
            extent: Extent(self.ring.random()),
            buffer: BytesMut::new(),
            size: 0,
            blocks: 0,
            in_flight: Pipeline::new(),
            hold: None,
            copies: usize::MAX,
        }
    }

    /// Starts reading the bytes of an object that lie in `range`.
    pub fn reader(&self, object: &Object, range: Range<u64>) -> Reader<R> {
        let within = |start: u64, size: u64| {
            let clamp = |at: u64| at.saturating_sub(start).min(size);
            Some(clamp(range.start)..clamp(range.end)).filter(|range| !range.is_empty())
        };
        let inline = match &object.content {
            Content::Inline(bytes) => within(0, bytes.len() as u64)
                .map(|range| bytes.slice(range.start as usize..range.end as usize)),
            Content::Parts(_) => None,
        };
        let (mut left, mut start) = (VecDeque::new(), 0_u64);
        for part in object.content.parts() {
            left.extend(within(start, part.size).map(|range| (*part, range)));
            start = start.saturating_add(part.size);
        }
        Reader {
            objects: self.clone(),
            inline,
            left,
            in_flight: Pipeline::new(),
        }
    }

    /// Checks that a quorum has room for `bytes` more. This asks every board.
    ///
    /// # Errors
    /// [`ObjectError::Full`].
    pub async fn check_room(&self, bytes: u64) -> Result<(), ObjectError> {
        let usage = self.usage().await?;
        match usage.limited_by.filter(|_| usage.writable_bytes < bytes) {
            Some(board) => Err(ObjectError::Full(board)),
            None => Ok(()),
        }
    }
}

impl<R: Ring> Writer<R> {
    /// Appends bytes. Waits while `window` blocks (at least one) are in flight.
    ///
    /// # Errors
    /// If a block was not stored on a quorum, or took more than half the freeing delay to arrive.
    /// The writer must then be dropped.
    pub async fn write(&mut self, mut bytes: &[u8], window: usize) -> Result<(), ObjectError> {
        self.size += bytes.len() as u64;
        while !bytes.is_empty() {
            let room = BLOCK_BYTES - self.buffer.len();
            let (head, rest) = bytes.split_at(room.min(bytes.len()));
            if self.blocks > 0 || self.buffer.len() + head.len() > SMALL_BUFFER_BYTES_MAX {
                self.buffer.reserve(room);
            }
            self.buffer.extend_from_slice(head);
            bytes = rest;
            if self.buffer.len() == BLOCK_BYTES {
                self.send_block(window).await?;
            }
        }
        Ok(())
    }

    /// Ends the content of an object. Small content stays in memory, to be stored in the record.
    ///
    /// # Errors
    /// As [`Writer::write`].
    pub async fn finish(self) -> Result<Written, ObjectError> {
        if self.size > INLINE_BYTES_MAX as u64 {
            return self.finish_part().await;
        }
        Ok(Written {
            content: Content::Inline(self.buffer.freeze()),
            hold: None,
            copies: usize::MAX,
        })
    }

    /// Ends the content of a part of a multipart upload, which is always an extent.
    ///
    /// # Errors
    /// As [`Writer::write`].
    pub async fn finish_part(mut self) -> Result<Written, ObjectError> {
        if !self.buffer.is_empty() {
            self.send_block(usize::MAX).await?;
        }
        self.wait_until_in_flight(0).await?;
        let (extent, size) = (self.extent, self.size);
        Ok(Written {
            content: Content::Parts(vec![Part { extent, size }]),
            hold: self.hold,
            copies: self.copies,
        })
    }

    async fn send_block(&mut self, window: usize) -> Result<(), ObjectError> {
        self.wait_until_in_flight(window.saturating_sub(1)).await?;
        self.hold = Some(self.objects.hold(vec![self.extent], self.hold).await?);
        let key = key::block(self.extent, self.blocks);
        self.blocks += 1;
        let value = Value::Binary(std::mem::take(&mut self.buffer).freeze());
        let objects = self.objects.clone();
        let write = async move { Ok(objects.write(key, value).await?.1) };
        self.in_flight.push(Box::pin(write)).await;
        Ok(())
    }

    async fn wait_until_in_flight(&mut self, count: usize) -> Result<(), ObjectError> {
        while self.in_flight.len() > count {
            match self.in_flight.pop().await {
                Some(Ok(copies)) => self.copies = self.copies.min(copies),
                Some(Err(error)) => {
                    return Err(match self.objects.check_room(BLOCK_BYTES as u64).await {
                        Err(full @ ObjectError::Full(_)) => full,
                        _ => error,
                    });
                }
                None => {}
            }
        }
        Ok(())
    }
}

impl<R: Ring> Reader<R> {
    /// Returns the next bytes, at most one block, or `None` at the end. Keeps up to `window` blocks
    /// (at least one) in flight.
    ///
    /// # Errors
    /// [`ObjectError::BlockLost`] if no board has a block, and [`ObjectError::Ring`] if an offline
    /// board may have it. The reader must then be dropped.
    pub async fn next(&mut self, window: usize) -> Result<Option<Bytes>, ObjectError> {
        if let Some(bytes) = self.inline.take() {
            return Ok(Some(bytes));
        }
        while self.in_flight.len() < window.max(1) && self.request_block().await {}
        self.in_flight.pop().await.transpose()
    }

    /// Requests the next block. Returns false if none is left.
    async fn request_block(&mut self) -> bool {
        let Some((part, range)) = self.left.pop_front() else {
            return false;
        };
        let number = range.start / BLOCK_BYTES as u64;
        let start = number * BLOCK_BYTES as u64;
        let end = part.size.min(start.saturating_add(BLOCK_BYTES as u64));
        if range.end > end {
            self.left.push_front((part, end..range.end));
        }
        let wanted = (range.start - start) as usize..(range.end.min(end) - start) as usize;
        let (objects, key) = (self.objects.clone(), key::block(part.extent, number as u32));
        let read = async move {
            let block = objects.read_value(key, Consistency::One).await?;
            let block = block.filter(|block| block.bytes().len() as u64 == end - start);
            Ok(block.ok_or(ObjectError::BlockLost)?.bytes().slice(wanted))
        };
        self.in_flight.push(Box::pin(read)).await;
        true
    }
}
