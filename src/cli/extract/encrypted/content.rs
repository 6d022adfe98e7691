//! Reads the objects of an encrypted copy from a disk that may be damaged.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bytes::Bytes;

use crate::extract::target::{Written, add_gap};
use roundel_base::object::{BLOCK_BYTES, Content, Object, key};
use roundel_offsite::{Cipher, ContentId, Domain, Span, encrypted_size};
use roundel_runtime::store::extract::{Block, Extraction};

const UNAUTHENTIC: &str = "it is damaged, or was changed without the key";

/// Returns the blocks of an object, each with its right length. The cipher finds the damage.
fn blocks<'a>(
    data: &'a Extraction,
    object: &'a Object,
) -> impl Iterator<Item = io::Result<Bytes>> + 'a {
    let inline = match &object.content {
        Content::Inline(bytes) => Some(Ok(bytes.clone())),
        Content::Parts(_) => None,
    };
    let blocks = object.content.parts().iter().flat_map(move |part| {
        let starts = (0..part.size).step_by(BLOCK_BYTES);
        starts.zip(0..=u32::MAX).map(move |(start, number)| {
            let block = data.block(&key::block(part.extent, number))?;
            let (Block::Valid(bytes) | Block::Damaged(bytes)) = block;
            let mut bytes = Vec::from(bytes);
            bytes.resize((part.size - start).min(BLOCK_BYTES as u64) as usize, 0);
            Ok(bytes.into())
        })
    });
    inline.into_iter().chain(blocks)
}

/// Returns the bytes of a key file, a root or a page, unless it is longer than `bytes_max`.
pub(super) fn read(data: &Extraction, object: &Object, bytes_max: usize) -> Option<Vec<u8>> {
    let blocks = (object.size() <= bytes_max as u64).then(|| blocks(data, object))?;
    Some(blocks.collect::<io::Result<Vec<_>>>().ok()?.concat())
}

/// Writes the content with this identity and length. A segment that is not authentic stays zero.
pub(super) fn decrypt(
    data: &Extraction,
    cipher: &Cipher,
    (id, size): (ContentId, u64),
    object: &Object,
    file: &File,
) -> io::Result<Written> {
    let (mut blocks, mut buffer) = (blocks(data, object), bytes::BytesMut::new());
    let (mut gaps, mut offset) = (Vec::new(), 0);
    file.set_len(size)?;
    while offset < size {
        let span = Span::of_plain(size, offset..offset + 1);
        let length = (span.encrypted().end - span.encrypted().start) as usize;
        while buffer.len() < length
            && let Some(block) = blocks.next()
        {
            buffer.extend_from_slice(&block?);
        }
        if buffer.len() < length {
            add_gap(&mut gaps, offset..size);
            break;
        }
        match cipher.decrypt(Domain::File, id, &span, &buffer.split_to(length)) {
            Ok(plain) => file.write_all_at(&plain, offset)?,
            Err(_) => add_gap(&mut gaps, span.plain()),
        }
        offset = span.plain().end;
    }
    let is_whole = gaps.is_empty() && object.size() == encrypted_size(size);
    Ok(Written {
        size,
        date_ns: i128::from(object.time_ms) * 1_000_000,
        fault: (!is_whole).then_some(UNAUTHENTIC),
        gaps,
    })
}
