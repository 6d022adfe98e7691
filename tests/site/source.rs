//! The ring that is copied, and the history of its share.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use md5::{Digest, Md5};

use crate::ring::{Board, Clock, Shared};
use roundel_base::item::{Key, Value};
use roundel_base::merge::{Kind, Mutation};
use roundel_base::object::{
    BLOCK_BYTES, Content, Extent, INLINE_BYTES_MAX, Metadata, Object, ObjectName, Part, Stored,
    UploadId, key,
};
use roundel_base::rng::{RngExt, seeded};
use roundel_base::site::Share;
use roundel_base::time::Time;
use roundel_proto::object::Ring;

/// Each content is a slice of these bytes, at an offset of its own.
static NOISE: LazyLock<Bytes> = LazyLock::new(|| {
    let mut bytes = vec![0_u8; 16 << 20];
    seeded([0; 32], 0).fill(&mut bytes[..]);
    bytes.into()
});

/// A version of an object or a key.
#[derive(Clone)]
pub struct Written {
    pub etag: String,
    pub bytes: Bytes,
    pub metadata: Metadata,
    pub at: Time,
}

/// A ring with a share. Its owner's writes take no time and never fail.
pub struct Source {
    pub board: Board,
    pub share: Share,
    pub current: BTreeMap<String, Written>,
    /// Every version that the share has had, by key.
    pub history: BTreeMap<String, Vec<Written>>,
    clock: Shared<Clock>,
    writes: usize,
}

impl Source {
    /// Creates an empty share, between records that are not shared.
    pub fn new(board: Board, clock: &Shared<Clock>, share: Share) -> Self {
        let object = |name| key::object(&ObjectName::parse(name).unwrap());
        let plain = |name| Key::new(name).unwrap();
        let mut private = vec![object("photo/a"), object("photos2/a"), plain("strong/a")];
        if share != Share::Keys(String::new()) {
            private.extend([plain("lamp"), plain("lamp0")]);
        }
        for key in private {
            let object = Object {
                time_ms: 0,
                md5: Md5::digest(b"").into(),
                upload: None,
                metadata: Vec::new(),
                checksum: None,
                content: Content::Inline(Bytes::new()),
            };
            board.store().set(&key, Some(object.to_value()));
        }
        Source {
            board,
            share,
            current: BTreeMap::new(),
            history: BTreeMap::new(),
            clock: clock.clone(),
            writes: 0,
        }
    }

    /// Writes an object or a key with new content. Several sizes make a multipart upload.
    pub fn put(&mut self, name: &str, sizes: &[usize]) {
        self.writes += 1;
        let bytes = NOISE.slice(self.writes..self.writes + sizes.iter().sum::<usize>());
        let written = match self.share {
            Share::Bucket(_) => self.put_object(name, bytes, sizes),
            _ => self.put_key(name, bytes),
        };
        let versions = self.history.entry(name.to_owned()).or_default();
        versions.push(written.clone());
        self.current.insert(name.to_owned(), written);
    }

    pub fn remove(&mut self, name: &str) {
        self.board.store().set(&self.key(name), None);
        self.current.remove(name);
    }

    /// Returns the key under which an object or a value is stored.
    pub fn key(&self, name: &str) -> Key {
        match &self.share {
            Share::Bucket(bucket) => key::object(&ObjectName::new(bucket.clone(), name).unwrap()),
            _ => Key::new(name).unwrap(),
        }
    }

    fn put_object(&self, name: &str, bytes: Bytes, sizes: &[usize]) -> Written {
        let (now, is_multipart) = (self.clock.get().now(), sizes.len() > 1);
        let (mut rest, mut md5s, mut parts) = (bytes.clone(), Vec::new(), Vec::new());
        for size in sizes {
            let (content, extent) = (rest.split_to(*size), Extent(self.board.random()));
            md5s.push(<[u8; 16]>::from(Md5::digest(&content)));
            if is_multipart || *size > INLINE_BYTES_MAX {
                for (number, block) in (0..).zip(content.chunks(BLOCK_BYTES)) {
                    let block = Some(Value::Binary(content.slice_ref(block)));
                    self.board.store().set(&key::block(extent, number), block);
                }
                let size = *size as u64;
                parts.push(Part { extent, size });
            }
        }
        let object = Object {
            time_ms: now.wall.0,
            md5: if is_multipart {
                Md5::digest(md5s.concat()).into()
            } else {
                md5s[0]
            },
            upload: is_multipart.then(|| UploadId(self.board.random())),
            metadata: vec![("x-amz-meta-write".into(), format!("{:06}", self.writes))],
            checksum: None,
            content: match parts.is_empty() {
                true => Content::Inline(bytes.clone()),
                false => Content::Parts(parts),
            },
        };
        self.board
            .store()
            .set(&self.key(name), Some(object.to_value()));
        Written {
            etag: object.etag(),
            bytes,
            metadata: object.metadata,
            at: now.time,
        }
    }

    /// Writes bytes, JSON or a counter, in turn.
    fn put_key(&self, name: &str, noise: Bytes) -> Written {
        let (key, json) = (self.key(name), Bytes::from(self.writes.to_string()));
        let field = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let mut metadata = vec![field("content-type", "application/json")];
        let mut bytes = json.clone();
        match self.writes % 4 {
            0 => drop(self.board.store().set(&key, Some(Value::Json(json)))),
            1 => {
                let kind = Kind::Counter;
                metadata.push(field("x-amz-meta-type", kind.as_str()));
                let mutation = Mutation::Replace { kind, json };
                self.board.store().mutate(&key, &mutation).unwrap();
            }
            _ => {
                (bytes, metadata[0].1) = (noise, "application/octet-stream".into());
                self.board
                    .store()
                    .set(&key, Some(Value::Binary(bytes.clone())));
            }
        }
        Written {
            etag: format!("{:032x}", u128::from_be_bytes(Md5::digest(&bytes).into())),
            bytes,
            metadata,
            at: self.clock.get().time,
        }
    }
}
