//! Structs to which later releases have appended fields.
//!
//! postcard stores no names, so such a struct simply ends early. The fields that are then missing
//! take their `#[serde(default)]`, whatever their number and their types.

use serde::de::value::{Error, SeqAccessDeserializer};
use serde::de::{Deserialize, DeserializeSeed, Error as _, SeqAccess};

/// Decodes a struct that may lack its last fields, or have more. Returns `None` if it is damaged.
pub(crate) fn decode<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Option<T> {
    let fields = SeqAccessDeserializer::new(Fields(bytes));
    T::deserialize(fields).ok().filter(|_| !bytes.is_empty())
}

/// The fields that are yet to be read.
struct Fields<'de>(&'de [u8]);

impl<'de> SeqAccess<'de> for Fields<'de> {
    type Error = Error;

    fn next_element_seed<T>(&mut self, seed: T) -> Result<Option<T::Value>, Error>
    where
        T: DeserializeSeed<'de>,
    {
        if self.0.is_empty() {
            return Ok(None);
        }
        let mut input = postcard::Deserializer::from_bytes(self.0);
        let field = seed.deserialize(&mut input).map_err(Error::custom)?;
        self.0 = input.finalize().map_err(Error::custom)?;
        Ok(Some(field))
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(default)]
    struct Record {
        name: String,
        count: u32,
        digest: [u8; 32],
    }

    impl Default for Record {
        fn default() -> Self {
            Record {
                name: String::new(),
                count: 7,
                digest: [9; 32],
            }
        }
    }

    #[test]
    fn missing_fields_take_their_defaults_and_unknown_ones_are_ignored() {
        let record = |count, digest| {
            Some(Record {
                name: "a".into(),
                count,
                digest,
            })
        };
        assert_eq!(decode(b"\x01a"), record(7, [9; 32]));
        assert_eq!(decode(b"\x01a\x00"), record(0, [9; 32]));
        assert_eq!(
            decode(&[&b"\x01a\x02"[..], &[3; 40]].concat()),
            record(2, [3; 32])
        );
    }

    #[test]
    fn struct_that_ends_within_a_field_is_damaged() {
        for bytes in [&b""[..], b"\x02a", b"\x01a\x80", b"\x01a\x02\x03"] {
            assert_eq!(decode::<Record>(bytes), None, "{bytes:?}");
        }
    }
}
