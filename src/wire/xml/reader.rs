//! Reads a document as a series of tags and texts. It refuses a DOCTYPE, so a sender cannot define
//! entities, and skips comments and processing instructions.

use std::borrow::Cow;

use quick_xml::escape::{EscapeError, ParseCharRefError};
use quick_xml::events::{BytesRef, BytesStart, Event};
use quick_xml::name::NamespaceResolver;
use quick_xml::reader::NsReader;

use super::{XmlError, predefined_entity};

/// A reader of one document. Its user limits the size and the depth.
#[derive(Debug)]
pub struct Reader<'a>(NsReader<&'a [u8]>);

/// A part of a document.
#[derive(Debug)]
pub enum Token<'a> {
    /// The start of an element.
    Open(BytesStart<'a>),
    /// The end of the innermost element.
    Close,
    /// A piece of text, without escapes. It may have characters that XML forbids.
    Text(Cow<'a, str>),
}

impl<'a> Reader<'a> {
    /// Starts at the beginning of a document.
    pub fn new(text: &'a str) -> Self {
        let mut reader = NsReader::from_str(text.strip_prefix('\u{feff}').unwrap_or(text));
        reader.config_mut().expand_empty_elements = true;
        Reader(reader)
    }

    /// Returns the next token, or `None` at the end of the text, even if elements are open.
    ///
    /// # Errors
    /// [`XmlError::DocType`] or [`XmlError::Malformed`].
    pub fn next_token(&mut self) -> Result<Option<Token<'a>>, XmlError> {
        loop {
            let token = match self.0.read_event().map_err(|_| XmlError::Malformed)? {
                Event::Start(start) => Token::Open(start),
                Event::End(_) => Token::Close,
                Event::Text(text) => Token::Text(text.xml10_content()),
                Event::CData(data) => Token::Text(data.xml10_content()),
                Event::GeneralRef(reference) => {
                    let character = resolve_reference(&reference).ok_or(XmlError::Malformed)?;
                    Token::Text(character.to_string().into())
                }
                Event::DocType(_) => return Err(XmlError::DocType),
                Event::Eof => return Ok(None),
                Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) => continue,
            };
            return Ok(Some(token));
        }
    }

    /// Returns the namespaces that are in scope.
    pub(super) fn resolver(&self) -> &NamespaceResolver {
        self.0.resolver()
    }
}

/// Returns the character that a reference stands for, even if XML forbids it, unless that is NUL.
fn resolve_reference(reference: &BytesRef<'_>) -> Option<char> {
    match reference.resolve_char_ref() {
        Ok(None) => predefined_entity(&reference.xml10_content()),
        Ok(found) => found,
        Err(quick_xml::Error::Escape(EscapeError::InvalidCharRef(
            ParseCharRefError::IllegalCharacter(code @ 1..),
        ))) => char::from_u32(code),
        Err(_) => None,
    }
}
