//! Bytes that are base64 in JSON: keys, signatures and values.

use std::ops::Deref;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Bytes of the DER SubjectPublicKeyInfo of a P-256 key.
const KEY_BYTES_MAX: usize = 91;
/// Bytes of an ECDSA P-256 signature in ASN.1 DER.
const SIGNATURE_BYTES_MAX: usize = 72;

/// Bytes, which text formats show in base64.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Octets(pub Bytes);

impl Octets {
    pub(super) fn is_key(&self) -> bool {
        (1..=KEY_BYTES_MAX).contains(&self.len())
    }

    pub(super) fn is_signature(&self) -> bool {
        self.len() <= SIGNATURE_BYTES_MAX
    }
}

impl Deref for Octets {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl From<&[u8]> for Octets {
    fn from(bytes: &[u8]) -> Self {
        Octets(Bytes::copy_from_slice(bytes))
    }
}

impl Serialize for Octets {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => serializer.serialize_str(&STANDARD.encode(&self.0)),
            false => self.0.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Octets {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return Bytes::deserialize(deserializer).map(Octets);
        }
        let bytes = STANDARD.decode(String::deserialize(deserializer)?);
        let bytes = bytes.map_err(|_| D::Error::custom("expected base64 with padding"))?;
        Ok(Octets(bytes.into()))
    }
}
