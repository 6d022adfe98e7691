//! The bytes that the signature of a delta or a batch covers.
//!
//! They begin with a text that nothing else signed by a board's identity begins with. Every field
//! follows its length, so no two messages have the same bytes.

use std::borrow::Cow;

use bytes::BufMut;

use roundel_base::id::Id;

use super::object::{Object, Parsed, wrong};

/// A signature that is not verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    /// The signer's key, as it was sent.
    pub public_key: Vec<u8>,
    /// The signature, as it was sent.
    pub signature: Vec<u8>,
    /// The bytes that it must cover.
    pub message: Vec<u8>,
}

/// The board that sends deltas.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    /// The board's id.
    pub id: Id,
    /// The DER SubjectPublicKeyInfo, whose SHA-256 is the id.
    pub public_key: &'a [u8],
    /// Signs a message. Without a signature, the delta is sent unsigned.
    pub sign: &'a dyn Fn(&[u8]) -> Option<Vec<u8>>,
}

impl Signed {
    /// Reads the members `public_key` and `signature`. Returns `None` if there is no signature.
    pub(super) fn parse(
        object: &Object<'_>,
        message: &dyn Fn() -> Vec<u8>,
    ) -> Parsed<Option<Self>> {
        let public_key = object.bytes("public_key")?;
        let Some(signature) = object.bytes("signature")?.filter(|it| !it.is_empty()) else {
            return Ok(None);
        };
        Ok(Some(Signed {
            public_key: public_key.ok_or(wrong("public_key", "given with a signature"))?,
            signature,
            message: message(),
        }))
    }
}

/// Returns the signed bytes of a delta. `texts` are its node id, type, key and data, and `clock` is
/// sorted by name.
pub(super) fn of_delta(texts: [&str; 4], nanos: u64, clock: &[(Cow<'_, str>, u64)]) -> Vec<u8> {
    let mut bytes = b"decube delta 1".to_vec();
    for text in texts {
        put_field(&mut bytes, text.as_bytes());
    }
    put_field(&mut bytes, &nanos.to_be_bytes());
    for (node, count) in clock {
        put_field(&mut bytes, node.as_bytes());
        put_field(&mut bytes, &count.to_be_bytes());
    }
    bytes
}

/// Returns the signed bytes of a batch with this JSON text of its operations.
pub(super) fn of_batch(operations: &str) -> Vec<u8> {
    let mut bytes = b"decube batch 1".to_vec();
    put_field(&mut bytes, operations.as_bytes());
    bytes
}

fn put_field(bytes: &mut Vec<u8>, field: &[u8]) {
    bytes.put_u32(field.len() as u32);
    bytes.put_slice(field);
}
