//! Translates JSON to protobuf in one pass, without building a tree.

use std::fmt;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::wire::error::{DEPTH_MAX, DecodeError, JSON_BYTES_MAX, PartCount};
use crate::wire::frame::{PREFIX_BYTES, prefix};
use crate::wire::schema::{Field, Kind, Schema};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Above this, a floating-point number may have been rounded.
const EXACT_FLOAT_MAX: f64 = (1_u64 << 53) as f64;

/// Translates a sequence of JSON objects into the body of a gRPC request, with one frame for each.
/// An empty text stands for one empty object.
///
/// # Errors
/// [`DecodeError::Json`], or a limit. All objects together count against the limit on parts.
pub fn frames_from_json(schema: &'static Schema, text: &[u8]) -> Result<Bytes, DecodeError> {
    if text.len() > JSON_BYTES_MAX {
        return Err(DecodeError::TooLarge);
    }
    let mut output = Output::default();
    for document in serde_json::Deserializer::from_slice(text).into_iter::<&RawValue>() {
        let translated = document.and_then(|it| output.add_frame(schema, it.get()));
        if let Err(error) = translated {
            return Err(output.limit.unwrap_or(DecodeError::Json(error.to_string())));
        }
    }
    if output.bytes.is_empty() {
        output.bytes.extend(prefix(0));
    }
    Ok(output.bytes.into_boxed_slice().into())
}

#[derive(Default)]
struct Output {
    bytes: Vec<u8>,
    parts: PartCount,
    depth: usize,
    /// The limit that ended the translation. serde's errors can carry only text.
    limit: Option<DecodeError>,
}

impl Output {
    fn add_frame(&mut self, schema: &'static Schema, text: &str) -> serde_json::Result<()> {
        if !self.bytes.is_empty() {
            self.count_part::<serde_json::Error>()?;
        }
        let start = self.bytes.len();
        self.bytes.extend(prefix(0));
        let root = Root(self, schema);
        serde_json::Deserializer::from_str(text).deserialize_any(root)?;
        let (head, message) = self.bytes[start..].split_at_mut(PREFIX_BYTES);
        head.copy_from_slice(&prefix(message.len()));
        Ok(())
    }

    fn add_fields<'de, A: MapAccess<'de>>(
        &mut self,
        schema: &'static Schema,
        mut object: A,
    ) -> Result<(), A::Error> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self.exceed(DecodeError::TooDeep));
        }
        while let Some(field) = object.next_key_seed(FieldName(schema))? {
            match field {
                Some(field) => object.next_value_seed(FieldValue {
                    output: self,
                    field,
                    is_list: field.is_repeated,
                })?,
                None => drop(object.next_value::<IgnoredAny>()?),
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn add_varint(&mut self, field: &Field, value: u64) {
        encode_key(field.tag.into(), WireType::Varint, &mut self.bytes);
        encode_varint(value, &mut self.bytes);
    }

    /// Makes the bytes from `start` on the value of `field`, by inserting a key and a length.
    fn delimit(&mut self, field: &Field, start: usize) {
        let end = self.bytes.len();
        encode_key(field.tag.into(), WireType::LengthDelimited, &mut self.bytes);
        encode_varint((end - start) as u64, &mut self.bytes);
        let inserted = self.bytes.len() - end;
        self.bytes[start..].rotate_right(inserted);
    }

    fn count_part<E: de::Error>(&mut self) -> Result<(), E> {
        self.parts.add(1).map_err(|limit| self.exceed(limit))
    }

    fn exceed<E: de::Error>(&mut self, limit: DecodeError) -> E {
        E::custom(self.limit.insert(limit))
    }
}

/// Reads a whole message.
struct Root<'a>(&'a mut Output, &'static Schema);

impl<'de> Visitor<'de> for Root<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(_, schema) = self;
        write!(f, "an object with the fields of {}", schema.name)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<(), A::Error> {
        let Self(output, schema) = self;
        output.add_fields(schema, object)
    }

    /// serde's own error would quote the whole string.
    fn visit_str<E: de::Error>(self, _: &str) -> Result<(), E> {
        Err(E::invalid_type(de::Unexpected::Other("string"), &self))
    }
}

/// Reads a member's name, and finds its field.
struct FieldName(&'static Schema);

impl<'de> DeserializeSeed<'de> for FieldName {
    type Value = Option<&'static Field>;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<Self::Value, D::Error> {
        name.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldName {
    type Value = Option<&'static Field>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field's name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        let mut fields = self.0.all_fields();
        Ok(fields.find(|field| field.name == name || camel_case(field.name).eq(name.bytes())))
    }
}

/// Reads the value of a field, or one element of its list.
struct FieldValue<'a> {
    output: &'a mut Output,
    field: &'static Field,
    /// Whether the whole list comes next.
    is_list: bool,
}

impl FieldValue<'_> {
    /// The type of a single value, unless a list is expected.
    fn kind(&self) -> Option<Kind> {
        (!self.is_list).then_some(self.field.kind)
    }

    fn mismatch<E: de::Error>(&self) -> E {
        let expected: &dyn de::Expected = self;
        E::custom(format_args!("{} must be {expected}", self.field.name))
    }

    fn add_integer<E: de::Error>(self, value: i128) -> Result<(), E> {
        let fits = match self.kind() {
            Some(Kind::Int64) => i64::try_from(value).is_ok(),
            Some(Kind::Uint64) => u64::try_from(value).is_ok(),
            Some(Kind::Enumeration(_)) => i32::try_from(value).is_ok(),
            _ => false,
        };
        if !fits {
            return Err(self.mismatch());
        }
        // Protobuf encodes a negative number as its two's complement in 64 bits.
        self.output.add_varint(self.field, value as u64);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for FieldValue<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        value.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for FieldValue<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.kind() {
            None => "an array",
            Some(Kind::Int64) => "a 64-bit integer",
            Some(Kind::Uint64) => "an unsigned 64-bit integer",
            Some(Kind::Bool) => "true or false",
            Some(Kind::Enumeration(names)) => return write!(f, "one of {}", names.join(", ")),
            Some(Kind::Bytes) => "a string in Base64",
            Some(Kind::String) => "a string",
            Some(Kind::Message(_)) => "an object",
        })
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        let Some(Kind::Bool) = self.kind() else {
            return Err(self.mismatch());
        };
        self.output.add_varint(self.field, value.into());
        Ok(())
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<(), E> {
        self.add_integer(value.into())
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<(), E> {
        self.add_integer(value.into())
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<(), E> {
        match value.fract() == 0.0 && value.abs() < EXACT_FLOAT_MAX {
            true => self.visit_i64(value as i64),
            false => Err(self.mismatch()),
        }
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        let start = self.output.bytes.len();
        match self.kind() {
            Some(Kind::Int64 | Kind::Uint64) => {
                let value = text.parse().map_err(|_| self.mismatch())?;
                return self.add_integer(value);
            }
            Some(Kind::Enumeration(names)) => {
                let value = names.iter().position(|name| *name == text);
                let value = value.ok_or_else(|| self.mismatch())?;
                return self.visit_u64(value as u64);
            }
            Some(Kind::Bytes) => {
                let decoded = BASE64.decode_vec(standard_base64(text), &mut self.output.bytes);
                decoded.map_err(|_| self.mismatch())?;
            }
            Some(Kind::String) => self.output.bytes.extend_from_slice(text.as_bytes()),
            _ => return Err(self.mismatch()),
        }
        self.output.delimit(self.field, start);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        if !self.is_list {
            return Err(self.mismatch());
        }
        loop {
            let element = FieldValue {
                output: self.output,
                field: self.field,
                is_list: false,
            };
            if list.next_element_seed(element)?.is_none() {
                return Ok(());
            }
            // A message has counted itself.
            if !matches!(self.field.kind, Kind::Message(_)) {
                self.output.count_part()?;
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<(), A::Error> {
        let Some(Kind::Message(schema)) = self.kind() else {
            return Err(self.mismatch());
        };
        self.output.count_part()?;
        let start = self.output.bytes.len();
        self.output.add_fields(schema(), object)?;
        self.output.delimit(self.field, start);
        Ok(())
    }
}

/// Spells `range_end` as `rangeEnd`.
fn camel_case(name: &str) -> impl Iterator<Item = u8> {
    let mut bytes = name.bytes();
    std::iter::from_fn(move || match bytes.next()? {
        b'_' => bytes.next().map(|byte| byte.to_ascii_uppercase()),
        byte => Some(byte),
    })
}

/// Removes the line breaks that the program `base64` inserts, and replaces the URL alphabet.
fn standard_base64(text: &str) -> Vec<u8> {
    let standard = text.bytes().filter_map(|byte| match byte {
        b'\r' | b'\n' => None,
        b'-' => Some(b'+'),
        b'_' => Some(b'/'),
        _ => Some(byte),
    });
    standard.collect()
}
