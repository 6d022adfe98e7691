//! Reads the elements of a BSON document without copying. Each one is bounds-checked before use.
//!
//! Source: the BSON specification, version 1.1.

use super::tag;

/// The bytes are not valid BSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// The bytes of a document between its length prefix and its terminating zero.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Document<'a>(&'a [u8]);

/// A member of a document.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Element<'a> {
    /// The member's name.
    pub name: &'a str,
    /// The name of the element's type, as the specification spells it.
    pub kind: &'static str,
    /// The element's value.
    pub value: Value<'a>,
}

/// The value of an element, for the types that JSON can represent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    /// An embedded document, with named members.
    Document(Document<'a>),
    /// An array: a document with numbered members.
    Array(Document<'a>),
    /// UTF-8.
    String(&'a str),
    /// Binary data of the generic subtype.
    Bytes(&'a [u8]),
    /// An int32 or int64.
    Int64(i64),
    /// A 64-bit floating-point number.
    Double(f64),
    /// True or false.
    Boolean(bool),
    /// The null value.
    Null,
    /// A type that JSON cannot represent.
    Other,
}

impl<'a> Document<'a> {
    /// Parses a document that spans all of `bytes`.
    ///
    /// # Errors
    /// [`Malformed`] if the length prefix does not match, or the last byte is not zero.
    pub fn new(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut rest = Cursor(bytes);
        let document = rest.document()?;
        match rest.0 {
            [] => Ok(document),
            _ => Err(Malformed),
        }
    }

    /// Iterates over the elements in order. Ends with an error at the first malformed element.
    pub fn elements(self) -> impl Iterator<Item = Result<Element<'a>, Malformed>> {
        let mut rest = Cursor(self.0);
        std::iter::from_fn(move || {
            if rest.0.is_empty() {
                return None;
            }
            let element = rest.element();
            if element.is_err() {
                rest = Cursor(&[]);
            }
            Some(element)
        })
    }
}

/// A cursor over the unread bytes.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(Malformed)?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        self.take(N)?.try_into().map_err(|_| Malformed)
    }

    fn length(&mut self) -> Result<usize, Malformed> {
        usize::try_from(i32::from_le_bytes(self.array()?)).map_err(|_| Malformed)
    }

    /// Reads a zero-terminated string.
    fn name(&mut self) -> Result<&'a str, Malformed> {
        let end = self.0.iter().position(|byte| *byte == 0);
        let text = self.take(end.ok_or(Malformed)?)?;
        self.take(1)?;
        std::str::from_utf8(text).map_err(|_| Malformed)
    }

    /// Reads a string with a length prefix, which includes the terminating zero.
    fn string(&mut self) -> Result<&'a str, Malformed> {
        let length = self.length()?;
        match self.take(length)? {
            [text @ .., 0] => std::str::from_utf8(text).map_err(|_| Malformed),
            _ => Err(Malformed),
        }
    }

    fn document(&mut self) -> Result<Document<'a>, Malformed> {
        // The length includes its own four bytes.
        let length = self.length()?.checked_sub(4).ok_or(Malformed)?;
        match self.take(length)? {
            [elements @ .., 0] => Ok(Document(elements)),
            _ => Err(Malformed),
        }
    }

    fn element(&mut self) -> Result<Element<'a>, Malformed> {
        let [tag] = self.array()?;
        let name = self.name()?;
        let (kind, value) = self.value(tag)?;
        Ok(Element { name, kind, value })
    }

    fn value(&mut self, tag: u8) -> Result<(&'static str, Value<'a>), Malformed> {
        Ok(match tag {
            tag::DOUBLE => ("Double", Value::Double(f64::from_le_bytes(self.array()?))),
            tag::STRING => ("String", Value::String(self.string()?)),
            tag::DOCUMENT => ("EmbeddedDocument", Value::Document(self.document()?)),
            tag::ARRAY => ("Array", Value::Array(self.document()?)),
            tag::BINARY => {
                let length = self.length()?;
                let [subtype] = self.array()?;
                let bytes = self.take(length)?;
                let value = match subtype {
                    tag::GENERIC => Value::Bytes(bytes),
                    _ => Value::Other,
                };
                ("Binary", value)
            }
            tag::BOOLEAN => match self.array()? {
                [0] => ("Boolean", Value::Boolean(false)),
                [1] => ("Boolean", Value::Boolean(true)),
                _ => return Err(Malformed),
            },
            tag::NULL => ("Null", Value::Null),
            tag::INT32 => {
                let number = i32::from_le_bytes(self.array()?);
                ("Int32", Value::Int64(number.into()))
            }
            tag::INT64 => ("Int64", Value::Int64(i64::from_le_bytes(self.array()?))),
            _ => (self.skip_unsupported(tag)?, Value::Other),
        })
    }

    /// Skips a value that JSON cannot represent, and returns the name of its type.
    fn skip_unsupported(&mut self, tag: u8) -> Result<&'static str, Malformed> {
        let (kind, length) = match tag {
            0x06 => ("Undefined", 0),
            0x07 => ("ObjectId", 12),
            0x09 => ("DateTime", 8),
            0x0b => {
                self.name()?;
                self.name()?;
                ("RegularExpression", 0)
            }
            0x0c => {
                self.string()?;
                ("DbPointer", 12)
            }
            0x0d => {
                self.string()?;
                ("JavaScriptCode", 0)
            }
            0x0e => {
                self.string()?;
                ("Symbol", 0)
            }
            0x0f => {
                let length = self.length()?.checked_sub(4).ok_or(Malformed)?;
                ("JavaScriptCodeWithScope", length)
            }
            0x11 => ("Timestamp", 8),
            0x13 => ("Decimal128", 16),
            0x7f => ("MaxKey", 0),
            0xff => ("MinKey", 0),
            _ => return Err(Malformed),
        };
        self.take(length)?;
        Ok(kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ::bson::RawDocument;
    use proptest::prelude::*;

    /// The names and types of the elements, or `None` if the document is malformed.
    fn read(bytes: &[u8]) -> Option<Vec<(String, String)>> {
        let elements = Document::new(bytes).ok()?.elements();
        let named = elements.map(|it| it.map(|it| (it.name.to_owned(), it.kind.to_owned())));
        named.collect::<Result<_, _>>().ok()
    }

    /// The same according to the `bson` crate, which also validates the values.
    fn read_with_bson_crate(bytes: &[u8]) -> Option<Vec<(String, String)>> {
        let elements = RawDocument::from_bytes(bytes).ok()?.iter_elements();
        let named = elements.map(|it| {
            let it = it.ok()?;
            it.value().ok()?;
            let kind = format!("{:?}", it.element_type());
            Some((it.key().as_str().to_owned(), kind))
        });
        named.collect()
    }

    /// Elements that are well formed, or nearly so.
    fn element() -> impl Strategy<Value = Vec<u8>> {
        let tag = prop_oneof![1_u8..0x14, Just(0x7f), Just(0xff), any::<u8>()];
        let small = prop::collection::vec(0_u8..4, 0..20);
        let text = "[a-z]{0,5}".prop_map(|text| {
            let length = (text.len() as u32 + 1).to_le_bytes();
            [&length[..], text.as_bytes(), &[0]].concat()
        });
        let document = small.clone().prop_map(|inner| {
            let length = (inner.len() as u32 + 5).to_le_bytes();
            [&length[..], &inner, &[0]].concat()
        });
        let sizes = [0_usize, 1, 4, 8, 12, 16];
        let fixed = prop::sample::select(sizes.to_vec()).prop_map(|size| vec![1; size]);
        let value = prop_oneof![small, text, document, fixed];
        (tag, value).prop_map(|(tag, value)| [&[tag, b'n', 0], &value[..]].concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]
        #[test]
        fn reader_agrees_with_the_bson_crate(elements in prop::collection::vec(element(), 0..4)) {
            let inner = elements.concat();
            let length = (inner.len() as u32 + 5).to_le_bytes();
            let document = [&length[..], &inner, &[0]].concat();
            // Unlike this reader, the crate validates the inside of old binaries and of code with
            // scope.
            let (ours, reference) = (read(&document), read_with_bson_crate(&document));
            if let Some(reference) = reference {
                prop_assert_eq!(ours, Some(reference));
            } else if let Some(ours) = ours {
                let deep = ["Binary", "JavaScriptCodeWithScope"];
                let is_deep = ours.iter().any(|(_, kind)| deep.contains(&kind.as_str()));
                prop_assert!(is_deep, "{ours:?}");
            }
        }
    }
}
