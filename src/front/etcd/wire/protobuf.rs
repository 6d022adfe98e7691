//! Decodes requests within their limits.
//!
//! prost allocates for every element of a list, and recurses for every nested message. So a first
//! pass, which allocates nothing, counts both.
//!
//! Source: "Encoding" in the documentation of Protocol Buffers.

use prost::encoding::{WireType, decode_key, decode_varint};

use super::error::{DEPTH_MAX, DecodeError, PartCount};
use super::schema::{Kind, Message, Schema};

/// The value of one field as it is encoded.
pub(super) enum Encoded<'a> {
    Varint(u64),
    Delimited(&'a [u8]),
    /// 32 or 64 bits, which only unknown fields have.
    Fixed,
}

/// Decodes a message. Unknown fields are ignored.
///
/// Keys and values are copied, so that a stored key does not keep its whole request in memory.
///
/// # Errors
/// [`DecodeError::Protobuf`], [`DecodeError::TooManyParts`] or [`DecodeError::TooDeep`].
pub fn decode<M: Message>(bytes: &[u8]) -> Result<M, DecodeError> {
    check(M::schema(), bytes, 1, &mut PartCount::default())?;
    M::decode(bytes).map_err(|_| DecodeError::Protobuf(M::schema().name))
}

/// Removes the first field from `bytes`, and returns its tag and value. Returns `None` if it is
/// malformed or a group, which proto3 does not have.
pub(super) fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, Encoded<'a>)> {
    let (tag, wire_type) = decode_key(bytes).ok()?;
    let value = match wire_type {
        WireType::Varint => Encoded::Varint(decode_varint(bytes).ok()?),
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(bytes).ok()?).ok()?;
            Encoded::Delimited(bytes.split_off(..length)?)
        }
        WireType::ThirtyTwoBit => bytes.split_off(..4).map(|_| Encoded::Fixed)?,
        WireType::SixtyFourBit => bytes.split_off(..8).map(|_| Encoded::Fixed)?,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((tag, value))
}

fn check(
    schema: &Schema,
    mut bytes: &[u8],
    depth: usize,
    parts: &mut PartCount,
) -> Result<(), DecodeError> {
    if depth > DEPTH_MAX {
        return Err(DecodeError::TooDeep);
    }
    while !bytes.is_empty() {
        let (tag, value) = take_field(&mut bytes).ok_or(DecodeError::Protobuf(schema.name))?;
        let Some(field) = schema.field(tag) else {
            continue;
        };
        match (field.kind, value) {
            (Kind::Message(nested), Encoded::Delimited(content)) => {
                parts.add(1)?;
                check(nested(), content, depth + 1, parts)?;
            }
            // A packed list. Only the last byte of a number has its top bit clear.
            (Kind::Enumeration(_), Encoded::Delimited(content)) => {
                parts.add(content.iter().filter(|byte| **byte < 0x80).count())?;
            }
            _ => parts.add(usize::from(field.is_repeated))?,
        }
    }
    Ok(())
}
