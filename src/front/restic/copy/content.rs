//! Reads a file of a copy in pieces of a block's length. Each is verified before it is returned.

use bytes::{Bytes, BytesMut};

use roundel_base::object::{BLOCK_BYTES, Object};
use roundel_offsite::{ContentId, Domain, Span, Version};
use roundel_proto::object::Reader;
use roundel_service::file::ServiceRing;

use super::{EncryptedCopy, object};
use crate::error::Error;

/// Blocks that are read at the same time.
const WINDOW: usize = 4;
const PIECE_BYTES: u64 = BLOCK_BYTES as u64;

/// A file whose object has been found, and has the right length.
pub(crate) struct OpenFile<'a> {
    copy: &'a EncryptedCopy,
    object: Object,
    size: u64,
    /// `None` for a plain object. Its entity tag, which this ring has computed, is the inventory's.
    content: Option<ContentId>,
    stream: Option<Stream>,
}

/// The object's bytes from the start of one piece.
struct Stream {
    piece: usize,
    reader: Reader<ServiceRing>,
    buffer: BytesMut,
}

/// Finds the object of the first of these versions that has one.
pub(super) async fn locate<'a>(
    copy: &'a EncryptedCopy,
    versions: &[Version],
) -> Result<OpenFile<'a>, Error> {
    let mut failure = Error::NotArrived;
    for version in versions {
        for holder in version.holders(&copy.cipher) {
            let content = (version.entry.content).filter(|_| holder.plain_etag.is_none());
            match object::holding(&copy.store, &holder).await {
                Ok(object) => {
                    return Ok(OpenFile {
                        copy,
                        object,
                        size: version.entry.size,
                        content,
                        stream: None,
                    });
                }
                Err(Error::NotArrived) => {}
                // A plain object with other content may be an earlier version.
                Err(Error::Unauthentic) if content.is_none() => {}
                Err(Error::Unauthentic) => failure = Error::Unauthentic,
                Err(error) => return Err(error),
            }
        }
    }
    Err(failure)
}

impl OpenFile<'_> {
    /// Returns the length of each piece.
    pub(crate) fn lengths(&self) -> Vec<u32> {
        let starts = (0..self.size).step_by(BLOCK_BYTES);
        starts
            .map(|start| PIECE_BYTES.min(self.size - start) as u32)
            .collect()
    }

    /// Returns piece `at`. Those up to `last` will be read after it.
    pub(crate) async fn read(&mut self, at: usize, last: usize) -> Result<Bytes, Error> {
        let span = |first: usize, last: usize| {
            let range = first as u64 * PIECE_BYTES..(last as u64 + 1) * PIECE_BYTES;
            Span::of_plain(self.size, range)
        };
        let stored = |span: &Span| match self.content {
            Some(_) => span.encrypted(),
            None => span.plain(),
        };
        let mut stream = match self.stream.take() {
            Some(stream) if stream.piece == at => stream,
            _ => Stream {
                piece: at,
                reader: (self.copy.store.objects).reader(&self.object, stored(&span(at, last))),
                buffer: BytesMut::new(),
            },
        };
        let (span, range) = (span(at, at), stored(&span(at, at)));
        let length = (range.end - range.start) as usize;
        while stream.buffer.len() < length {
            let block = stream.reader.next(WINDOW).await.map_err(object::failure)?;
            (stream.buffer).extend_from_slice(&block.ok_or(Error::Unauthentic)?);
        }
        let bytes = stream.buffer.split_to(length).freeze();
        stream.piece += 1;
        self.stream = Some(stream);
        match self.content {
            Some(id) => Ok((self.copy.cipher.decrypt(Domain::File, id, &span, &bytes)?).into()),
            None => Ok(bytes),
        }
    }
}
