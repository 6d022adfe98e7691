//! The XML of S3, read and written without a tree.
//!
//! S3 cannot use `wire/xml::Element`, for two reasons. A document may have 2 MiB, so only one child
//! of the root is in memory at a time. And text is never trimmed and may hold control characters,
//! as keys do. Like S3, the writer sends those as character references, which strict parsers
//! refuse; such clients list with `encoding-type=url`.

use std::fmt::{Display, Write};

use roundel_base::text::shortened;
use roundel_wire::xml::{Reader, Token, XmlError, is_xml_char};

use super::error::{Code, Error, quoted};

/// The maximum size of a request's document in bytes.
pub const DOCUMENT_BYTES_MAX: usize = 2 * 1_024 * 1_024;
/// The start of every document. White space may follow it, but not precede it.
pub const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";
/// The maximum number of elements within a child of the root.
const MEMBERS_MAX: usize = 16;

/// A child of the root, with the local names of its elements.
#[derive(Debug, Default)]
pub(super) struct Child {
    pub(super) name: String,
    pub(super) text: String,
    /// The names and texts of all its descendants, in document order.
    pub(super) members: Vec<(String, String)>,
}

/// Refuses a document for a `cause` that completes "the XML …".
pub fn malformed(cause: &str) -> Error {
    let message = format!("the XML {cause}; send the document that the S3 API describes");
    Error::new(Code::MalformedXML, message)
}

/// Refuses a document above [`DOCUMENT_BYTES_MAX`].
pub fn too_large() -> Error {
    let message = "the XML exceeds 2 MiB; name fewer keys in one request";
    Error::new(Code::MalformedXML, message)
}

/// Parses a document with this root, and passes each child of the root to `visit`.
pub(super) fn read(
    bytes: &[u8],
    root: &str,
    visit: &mut dyn FnMut(Child) -> Result<(), Error>,
) -> Result<(), Error> {
    if bytes.len() > DOCUMENT_BYTES_MAX {
        return Err(too_large());
    }
    let ill_formed = || malformed("is not well formed");
    let text = std::str::from_utf8(bytes).map_err(|_| malformed("is not UTF-8"))?;
    let refused = |error| match error {
        XmlError::DocType => malformed("has a DOCTYPE, which is refused"),
        _ => ill_formed(),
    };
    let mut reader = Reader::new(text);
    let (mut depth, mut has_root, mut child) = (0_usize, false, Child::default());
    while let Some(token) = reader.next_token().map_err(refused)? {
        match token {
            Token::Open(start) => {
                let name = start.local_name().into_inner();
                match depth {
                    0 if name == root && !has_root => has_root = true,
                    1 => child.name = name.to_owned(),
                    2.. if child.members.len() < MEMBERS_MAX => {
                        child.members.push((name.to_owned(), String::new()));
                    }
                    _ => return Err(unexpected(name)),
                }
                depth += 1;
            }
            Token::Close => {
                depth = depth.checked_sub(1).ok_or_else(ill_formed)?;
                if depth == 1 {
                    visit(std::mem::take(&mut child))?;
                }
            }
            Token::Text(text) => match (depth, child.members.last_mut()) {
                (2, _) => child.text.push_str(&text),
                (3.., Some((_, member))) => member.push_str(&text),
                _ if text.trim().is_empty() => {}
                _ => return Err(ill_formed()),
            },
        }
    }
    match has_root && depth == 0 {
        true => Ok(()),
        false => Err(malformed("is empty or incomplete")),
    }
}

pub(super) fn unexpected(element: &str) -> Error {
    malformed(&format!("has an unexpected element {}", quoted(element)))
}

/// Writes a document.
#[derive(Debug)]
pub struct Writer {
    out: String,
    /// The open elements, outermost first.
    open: Vec<&'static str>,
}

impl Writer {
    /// Starts a document in S3's namespace.
    pub fn new(root: &'static str) -> Self {
        let mut writer = Writer::empty();
        writer.open(root, " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"");
        writer
    }

    /// Starts a document without a namespace, as errors are.
    pub fn without_namespace(root: &'static str) -> Self {
        let mut writer = Writer::empty();
        writer.open(root, "");
        writer
    }

    /// Opens an element. `attributes` is empty, or starts with a space and is escaped.
    pub fn open(&mut self, name: &'static str, attributes: &'static str) {
        self.out.extend(["<", name, attributes, ">"]);
        self.open.push(name);
    }

    /// Closes the innermost open element.
    pub fn close(&mut self) {
        if let Some(name) = self.open.pop() {
            self.out.extend(["</", name, ">"]);
        }
    }

    /// Adds text to the open element, escaped so that a parser restores it exactly.
    pub fn content(&mut self, text: &str) {
        for character in text.chars() {
            match character {
                '<' => self.out.push_str("&lt;"),
                '>' => self.out.push_str("&gt;"),
                '&' => self.out.push_str("&amp;"),
                _ if character.is_control() || !is_xml_char(character) => {
                    let _ = write!(self.out, "&#x{:X};", u32::from(character));
                }
                _ => self.out.push(character),
            }
        }
    }

    /// Adds an element that holds text.
    pub fn text(&mut self, name: &'static str, text: &str) {
        self.open(name, "");
        self.content(text);
        self.close();
    }

    /// Adds an element that clients can do without, unless a strict parser would refuse its text.
    pub fn text_if_legal(&mut self, name: &'static str, text: &str) {
        if text.chars().all(is_xml_char) {
            self.text(name, text);
        }
    }

    /// Adds an element that holds a number or a Boolean.
    pub fn value(&mut self, name: &'static str, value: &dyn Display) {
        self.text(name, &value.to_string());
    }

    /// Closes all elements, and returns the document.
    pub fn finish(mut self) -> String {
        while !self.open.is_empty() {
            self.close();
        }
        self.out
    }

    fn empty() -> Self {
        Writer {
            out: DECLARATION.to_owned(),
            open: Vec::new(),
        }
    }
}

impl Error {
    /// Encodes the error document.
    pub fn emit(&self, request_id: &str) -> String {
        let mut xml = Writer::without_namespace("Error");
        xml.text("Code", self.code.as_str());
        // A message may repeat the client's text.
        xml.text(
            "Message",
            &shortened(&self.message).replace(|c| !is_xml_char(c), "\u{fffd}"),
        );
        for (name, text) in &self.details {
            xml.text_if_legal(name, &shortened(text));
        }
        xml.text("RequestId", request_id);
        xml.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_that_xml_forbids_is_read_as_it_was_written() {
        let (key, mut keys) = ("a\u{1}\u{fffe}\u{ffff}<", Vec::new());
        let mut xml = Writer::new("Delete");
        xml.text("Key", key);
        let mut visit = |child: Child| {
            keys.push(child.text);
            Ok(())
        };
        read(xml.finish().as_bytes(), "Delete", &mut visit).unwrap();
        assert_eq!(keys, [key]);
    }
}
