//! Translates an encoded message to JSON.
//!
//! The input is prost's own output: it has no unknown fields and no default values, and the
//! elements of a list are adjacent.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::decode_varint;

use crate::wire::frame::{Framed, PREFIX_BYTES};
use crate::wire::protobuf::{Encoded, take_field};
use crate::wire::schema::{Field, Kind, Schema};

impl Framed {
    /// Appends the message to `json` as an object on one line.
    pub fn write_json(&self, json: &mut String) {
        write_message(self.schema, &self.bytes[PREFIX_BYTES..], json);
    }
}

fn write_message(schema: &Schema, mut bytes: &[u8], json: &mut String) {
    let close = |field: Option<&Field>| match field {
        Some(field) if field.is_repeated => "]",
        _ => "",
    };
    json.push('{');
    let mut previous: Option<&Field> = None;
    while let Some((tag, value)) = take_field(&mut bytes) {
        let field = schema.field(tag).expect("the schema lists every field");
        if previous.is_some_and(|previous| previous.tag == field.tag) {
            json.push(',');
        } else {
            let comma = if previous.is_some() { "," } else { "" };
            let open = if field.is_repeated { "[" } else { "" };
            json.extend([close(previous), comma, "\"", field.name, "\":", open]);
        }
        previous = Some(field);
        match value {
            Encoded::Varint(number) => write_number(field.kind, number, json),
            Encoded::Delimited(content) => write_delimited(field.kind, content, json),
            Encoded::Fixed => unreachable!("no field of a schema has a fixed width"),
        }
    }
    json.extend([close(previous), "}"]);
}

fn write_number(kind: Kind, number: u64, json: &mut String) {
    let signed = number.cast_signed();
    // Writing to a string cannot fail.
    let _ = match kind {
        Kind::Bool => write!(json, "{}", number != 0),
        Kind::Uint64 => write!(json, "\"{number}\""),
        Kind::Enumeration(names) => match usize::try_from(number)
            .ok()
            .and_then(|index| names.get(index))
        {
            Some(name) => write!(json, "\"{name}\""),
            None => write!(json, "{signed}"),
        },
        _ => write!(json, "\"{signed}\""),
    };
}

fn write_delimited(kind: Kind, mut content: &[u8], json: &mut String) {
    match kind {
        Kind::Message(schema) => write_message(schema(), content, json),
        Kind::Bytes => {
            json.push('"');
            STANDARD.encode_string(content, json);
            json.push('"');
        }
        Kind::String => {
            let quoted = serde_json::to_string(&*String::from_utf8_lossy(content));
            json.push_str(&quoted.expect("a string can be written as JSON"));
        }
        // A packed list of numbers.
        _ => {
            while let Ok(number) = decode_varint(&mut content) {
                write_number(kind, number, json);
                json.push_str(if content.is_empty() { "" } else { "," });
            }
        }
    }
}
