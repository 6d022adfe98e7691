//! BSON as an alternative encoding of JSON-RPC. A request is converted to JSON, and a response is
//! converted from JSON.
//!
//! Requests are not validated here. The JSON goes through the normal parser, so the rules on depth,
//! size, batches, and duplicate or unknown members are the same in both encodings. A value that was
//! stored in one encoding can be read in the other.
//!
//! | BSON | JSON |
//! |---|---|
//! | document, array, string, boolean, null | the same |
//! | int32, int64 | an integer; encoded as the smaller type that holds it |
//! | double, except infinities and NaN | a number with a fraction or an exponent |
//! | binary (generic) | base64, in a member whose name ends in `_base64` |
//! | all others | none: refused with an error that names the type |
//!
//! BSON has no top-level array. A batch is a document whose members are named "0", "1" and so on,
//! which is exactly how BSON encodes an array. A response that BSON cannot represent is an error
//! too: an integer beyond 64 bits, a name with U+0000, or an unpaired surrogate.
//!
//! The encodings share no parsed tree, because a value must be returned with exactly the bytes that
//! were written.
//!
//! Source: the BSON specification, version 1.1.

use std::io;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bson::raw::{CStr, RawArrayBuf, RawBson, RawBsonRef, RawDocument, RawDocumentBuf};
use bson::spec::BinarySubtype;

use roundel_base::limit;

use super::scan::{Fault, Scanner};

/// Suffix of the names of members that hold bytes as base64.
const BASE64_SUFFIX: &str = "_base64";
/// The name of the first member of a batch.
const FIRST_BATCH_KEY: &str = "0";

impl From<bson::error::Error> for Fault {
    fn from(_: bson::error::Error) -> Self {
        Fault::Bson
    }
}

/// The error for JSON output that exceeds the size limit.
const TOO_LONG: Fault = Fault::Size {
    got: limit::MESSAGE_BYTES_MAX + 1,
};

/// Converts a BSON document to at most [`limit::MESSAGE_BYTES_MAX`] bytes of JSON. The result is
/// not yet validated as a request.
///
/// # Errors
/// [`Fault`] if the document is malformed, too deep or too large, or has an element without a JSON
/// equivalent.
pub fn to_json(bytes: &[u8]) -> Result<Vec<u8>, Fault> {
    if bytes.len() > limit::MESSAGE_BYTES_MAX {
        return Err(Fault::Size { got: bytes.len() });
    }
    let document = RawDocument::from_bytes(bytes)?;
    let first = document.iter().next();
    let is_batch = matches!(first, Some(Ok((name, _))) if name == FIRST_BATCH_KEY);
    let mut text = JsonWriter(Vec::with_capacity(bytes.len()));
    text.container(document, is_batch, 1)?;
    Ok(text.0)
}

/// Returns the byte range in `body` and the text of the member `digest`, as
/// [`digest_member`](super::digest_member) does for JSON.
pub fn digest_member(body: &[u8]) -> Option<(Range<usize>, &str)> {
    let mut found = None;
    for element in RawDocument::from_bytes(body).ok()? {
        let (name, value) = element.ok()?;
        if name == "digest" && found.replace(value).is_some() {
            return None;
        }
    }
    let RawBsonRef::String(text) = found? else {
        // A value that is not a string is never a valid credential.
        return Some((0..0, ""));
    };
    // `text` is a subslice of `body`.
    let start = text.as_ptr() as usize - body.as_ptr() as usize;
    Some((start..start + text.len(), text))
}

/// JSON output, limited to the size of a message.
struct JsonWriter(Vec<u8>);

impl io::Write for JsonWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > limit::MESSAGE_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl JsonWriter {
    fn push(&mut self, text: &str) -> Result<(), Fault> {
        let written = io::Write::write_all(self, text.as_bytes());
        written.map_err(|_| TOO_LONG)
    }

    fn push_string(&mut self, text: &str) -> Result<(), Fault> {
        serde_json::to_writer(&mut *self, text).map_err(|_| TOO_LONG)
    }

    fn container(
        &mut self,
        document: &RawDocument,
        is_array: bool,
        depth: usize,
    ) -> Result<(), Fault> {
        if depth > limit::JSON_DEPTH_MAX {
            return Err(Fault::Depth);
        }
        self.push(if is_array { "[" } else { "{" })?;
        for (index, element) in document.iter().enumerate() {
            let (name, value) = element?;
            let name = name.as_str();
            if index > 0 {
                self.push(",")?;
            }
            if !is_array {
                self.push_string(name)?;
                self.push(":")?;
            } else if name.parse() != Ok(index) {
                return Err(Fault::Bson);
            }
            self.value(name, value, depth)?;
        }
        self.push(if is_array { "]" } else { "}" })
    }

    fn value(&mut self, name: &str, value: RawBsonRef<'_>, depth: usize) -> Result<(), Fault> {
        let unsupported = |next| Fault::Kind {
            name: name.chars().take(64).collect(),
            kind: format!("{:?}", value.element_type()),
            next,
        };
        match value {
            RawBsonRef::Document(it) => self.container(it, false, depth + 1),
            RawBsonRef::Array(it) => {
                self.container(RawDocument::from_bytes(it.as_bytes())?, true, depth + 1)
            }
            RawBsonRef::String(text) => self.push_string(text),
            RawBsonRef::Boolean(value) => self.push(&value.to_string()),
            RawBsonRef::Null => self.push("null"),
            RawBsonRef::Int32(number) => self.push(&number.to_string()),
            RawBsonRef::Int64(number) => self.push(&number.to_string()),
            // `Debug` always prints a fraction or an exponent, and parses back to the same number.
            RawBsonRef::Double(number) if number.is_finite() => self.push(&format!("{number:?}")),
            RawBsonRef::Double(_) => Err(unsupported("send a finite number")),
            RawBsonRef::Binary(it)
                if it.subtype == BinarySubtype::Generic && name.ends_with(BASE64_SUFFIX) =>
            {
                self.push_string(&STANDARD.encode(it.bytes))
            }
            RawBsonRef::Binary(_) => Err(unsupported(
                "send bytes as generic binary, in a member like value_base64",
            )),
            _ => Err(unsupported("send it as text or a number")),
        }
    }
}

/// Converts the JSON of a response to a BSON document.
///
/// # Errors
/// [`Fault::Unwritable`] if BSON cannot represent the response, or needs more than
/// [`limit::ANSWERS_BYTES_MAX`]. Other faults if `text` is not valid JSON.
pub fn from_json(text: &str) -> Result<Vec<u8>, Fault> {
    let mut scanner = Scanner::new(text).for_response();
    let bytes = match read_value(&mut scanner, "", limit::ANSWERS_BYTES_MAX)? {
        RawBson::Document(document) => document.into_bytes(),
        RawBson::Array(array) => array.as_bytes().to_vec(),
        _ => return Err(unwritable("a document that is neither object nor array")),
    };
    scanner.end()?;
    Ok(bytes)
}

fn unwritable(what: &'static str) -> Fault {
    Fault::Unwritable { what }
}

/// Converts the next JSON value. An object or array may take `bytes_max` bytes.
fn read_value(scanner: &mut Scanner<'_>, name: &str, bytes_max: usize) -> Result<RawBson, Fault> {
    let room_after = |written: &[u8]| {
        let room = bytes_max.checked_sub(written.len());
        room.ok_or(unwritable("a response of more than 4 MiB"))
    };
    match scanner.peek() {
        b'{' => {
            let mut document = RawDocumentBuf::new();
            scanner.object(|scanner, name| {
                let key = <&CStr>::try_from(&**name);
                let key = key.map_err(|_| unwritable("a member name with U+0000"))?;
                let value = read_value(scanner, name, room_after(document.as_bytes())?)?;
                document.append(key, value);
                room_after(document.as_bytes()).map(drop)
            })?;
            Ok(document.into())
        }
        b'[' => {
            let mut array = RawArrayBuf::new();
            scanner.array(|scanner| {
                array.push(read_value(scanner, "", room_after(array.as_bytes())?)?);
                room_after(array.as_bytes()).map(drop)
            })?;
            Ok(array.into())
        }
        _ => {
            let value = scanner.value()?;
            match value.as_bool() {
                _ if value.is_null() => Ok(RawBson::Null),
                Some(value) => Ok(value.into()),
                None if value.is_string() => match value.as_string() {
                    Some(text) => Ok(string(name, text.into_owned())),
                    None => Err(unwritable("an unpaired surrogate")),
                },
                None => number(value.text()),
            }
        }
    }
}

fn string(name: &str, text: String) -> RawBson {
    let subtype = BinarySubtype::Generic;
    match name
        .ends_with(BASE64_SUFFIX)
        .then(|| STANDARD.decode(&text))
    {
        Some(Ok(bytes)) => bson::Binary { subtype, bytes }.into(),
        _ => text.into(),
    }
}

fn number(text: &str) -> Result<RawBson, Fault> {
    if text.contains(['.', 'e', 'E']) {
        let number = text.parse().ok().filter(|it: &f64| it.is_finite());
        let number = number.ok_or(unwritable("a number outside the range of a double"))?;
        return Ok(number.into());
    }
    let number = text.parse::<i64>();
    let number = number.map_err(|_| unwritable("a whole number of more than 64 bits"))?;
    Ok(i32::try_from(number).map_or(number.into(), RawBson::from))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bson::raw::cstr;
    use bson::{Binary, Bson, DateTime, Decimal128, Document, Regex, Timestamp, doc};
    use proptest::prelude::*;

    fn json_of(document: &Document) -> Result<String, Fault> {
        let text = to_json(&document.to_vec().unwrap())?;
        Ok(String::from_utf8(text).unwrap())
    }

    /// JSON values, formatted as serde_json does.
    fn value() -> impl Strategy<Value = String> {
        let leaf = prop_oneof![
            prop::sample::select(vec!["null", "true", "false"]).prop_map(str::to_owned),
            any::<i64>().prop_map(|number| number.to_string()),
            any::<i32>().prop_map(|number| number.to_string()),
            any::<f64>()
                .prop_filter("JSON has it", |number| number.is_finite())
                .prop_map(|number| format!("{number:?}")),
            any::<String>().prop_map(|text| serde_json::to_string(&text).unwrap()),
            prop::collection::vec(any::<u8>(), 0..9)
                .prop_map(|bytes| format!("{{\"a_base64\":\"{}\"}}", STANDARD.encode(bytes))),
        ];
        leaf.prop_recursive(5, 40, 6, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..6)
                    .prop_map(|all| format!("[{}]", all.join(","))),
                prop::collection::btree_map("[a-zé\"]{0,6}", inner, 0..6).prop_map(|all| {
                    let member = |(name, value): (String, String)| {
                        format!("{}:{value}", serde_json::to_string(&name).unwrap())
                    };
                    let members: Vec<String> = all.into_iter().map(member).collect();
                    format!("{{{}}}", members.join(","))
                }),
            ]
        })
    }

    proptest! {
        #[test]
        fn json_round_trips_through_bson(value in value()) {
            let text = format!("{{\"result\":{value}}}");
            let document = from_json(&text).unwrap();
            prop_assert_eq!(String::from_utf8(to_json(&document).unwrap()).unwrap(), text);
        }

        #[test]
        fn arbitrary_bytes_never_panic(
            kind in any::<u8>(), bytes in prop::collection::vec(any::<u8>(), 0..40),
        ) {
            let length = (bytes.len() as u32 + 8).to_le_bytes();
            let document = [&length[..], &[kind, b'a', 0], &bytes, &[0]].concat();
            let _ = (to_json(&document), digest_member(&document), to_json(&bytes));
        }
    }

    #[test]
    fn documents_of_the_specification_are_read_and_written() {
        // Both examples are from bsonspec.org.
        for (document, text) in [
            (
                &b"\x16\0\0\0\x02hello\0\x06\0\0\0world\0\0"[..],
                r#"{"hello":"world"}"#,
            ),
            (
                b"\x31\0\0\0\x04BSON\0\x26\0\0\0\x020\0\x08\0\0\0awesome\0\
                    \x011\x00333333\x14@\x102\0\xc2\x07\0\0\0\0",
                r#"{"BSON":["awesome",5.05,1986]}"#,
            ),
        ] {
            assert_eq!(to_json(document).unwrap(), text.as_bytes());
            assert_eq!(from_json(text).unwrap(), document);
        }
    }

    #[test]
    fn types_without_json_are_refused_by_name() {
        let binary = |subtype| {
            Bson::Binary(Binary {
                subtype,
                bytes: vec![1],
            })
        };
        for (value, kind) in [
            (Bson::Double(f64::NAN), "Double"),
            (Bson::Double(f64::NEG_INFINITY), "Double"),
            (binary(BinarySubtype::Generic), "Binary"),
            (binary(BinarySubtype::Uuid), "Binary"),
            (Bson::Undefined, "Undefined"),
            (Bson::ObjectId([1; 12].into()), "ObjectId"),
            (Bson::DateTime(DateTime::from_millis(0)), "DateTime"),
            (
                Bson::RegularExpression(Regex {
                    pattern: cstr!("a").into(),
                    options: cstr!("i").into(),
                }),
                "RegularExpression",
            ),
            (Bson::JavaScriptCode("1".into()), "JavaScriptCode"),
            (Bson::Symbol("a".into()), "Symbol"),
            (
                Bson::Timestamp(Timestamp {
                    time: 1,
                    increment: 1,
                }),
                "Timestamp",
            ),
            (
                Bson::Decimal128(Decimal128::from_bytes([0; 16])),
                "Decimal128",
            ),
            (Bson::MinKey, "MinKey"),
            (Bson::MaxKey, "MaxKey"),
        ] {
            let fault = json_of(&doc! {"params": {"value": value}}).unwrap_err();
            let text = fault.to_string();
            assert!(
                text.contains(&format!("'value' is a BSON {kind},")),
                "{text}"
            );
            assert!(text.contains("; send "), "{text} says no next step");
        }
    }

    #[test]
    fn a_batch_is_a_document_whose_members_are_numbered() {
        let call = doc! {"method": "echo"};
        let batch = json_of(&doc! {"0": call.clone(), "1": call.clone()});
        assert_eq!(batch.unwrap(), r#"[{"method":"echo"},{"method":"echo"}]"#);
        assert_eq!(json_of(&doc! {}).unwrap(), "{}");
        for broken in [
            doc! {"0": call.clone(), "2": call.clone()},
            doc! {"0": call.clone(), "method": "echo"},
        ] {
            assert_eq!(json_of(&broken), Err(Fault::Bson));
        }
    }

    #[test]
    fn depth_and_size_are_those_of_json() {
        let nested = |depth: usize| {
            let inner = (2..depth).fold(doc! {}, |inner, _| doc! {"a": inner});
            json_of(&doc! {"a": inner})
        };
        assert!(nested(64).is_ok());
        assert_eq!(nested(65), Err(Fault::Depth));
        // Each control character takes six bytes in JSON.
        let control = "\u{1}".repeat(limit::MESSAGE_BYTES_MAX / 6 + 1);
        let fault = json_of(&doc! {"a": control}).unwrap_err();
        assert!(matches!(fault, Fault::Size { .. }), "{fault}");
        let large = doc! {"a": "b".repeat(limit::MESSAGE_BYTES_MAX)};
        let fault = json_of(&large).unwrap_err();
        assert!(matches!(fault, Fault::Size { .. }), "{fault}");
    }

    #[test]
    fn unrepresentable_json_is_an_error() {
        let many = format!("[{}0]", "0,".repeat(limit::ANSWERS_BYTES_MAX / 8));
        for text in [
            "1",
            r#"{"a":9223372036854775808}"#,
            r#"{"a":1e999}"#,
            r#"{"a":"\ud800"}"#,
            r#"{"a\u0000":1}"#,
            &many,
        ] {
            let fault = from_json(text).unwrap_err();
            assert!(matches!(fault, Fault::Unwritable { .. }), "{fault}");
        }
    }

    #[test]
    fn digest_member_is_found_with_its_range() {
        let body = doc! {"a": {"digest": "no"}, "digest": "RND1 x", "id": 1}.to_vec();
        let body = body.unwrap();
        let (range, text) = digest_member(&body).unwrap();
        assert_eq!((&body[range], text), (&b"RND1 x"[..], "RND1 x"));
        let other = doc! {"digest": 5}.to_vec().unwrap();
        assert_eq!(digest_member(&other), Some((0..0, "")));
        for none in [doc! {"a": 1}, doc! {"0": {"digest": "x"}}] {
            assert_eq!(digest_member(&none.to_vec().unwrap()), None);
        }
        let twice = b"\x21\0\0\0\x02digest\0\x02\0\0\0a\0\x02digest\0\x02\0\0\0b\0\0";
        assert_eq!(digest_member(twice), None);
        assert!(to_json(twice).is_ok(), "whose reader refuses it as JSON");
    }
}
