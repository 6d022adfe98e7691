//! Bounded XML: parses a document into a small tree of elements, and encodes such a tree.
//!
//! This is deliberately not a general XML library. The tree has no mixed content, comments or
//! processing instructions. A DOCTYPE is refused, so a sender cannot define entities. Names are
//! compared by namespace, since prefixes vary. Source: UDA 2.0 §2.3, XML 1.0, Namespaces in XML
//! 1.0.

use quick_xml::XmlVersion;
use quick_xml::escape::{escape, partial_escape, unescape};
use quick_xml::events::BytesStart;
use quick_xml::name::{NamespaceResolver, Prefix, ResolveResult};

use roundel_base::limit;

mod reader;

pub use reader::{Reader, Token};

/// The namespace of the prefix `xml`. No other prefix may be bound to it (Namespaces in XML 1.0
/// §3).
const XML_NAMESPACE: &str = "http://www.w3.org/XML/1998/namespace";
/// The namespace of the prefix `xmlns`. No element or other prefix may use it (same section).
const XMLNS_NAMESPACE: &str = "http://www.w3.org/2000/xmlns/";
/// The size of an [`Element`] on a 64-bit board. It is fixed, so that all have the same limit.
const NODE_BYTES: usize = 144;

/// An element: its attributes, and either text or children.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Element {
    /// The namespace's name; empty for none.
    pub namespace: String,
    /// The local name.
    pub name: String,
    /// Attributes without a namespace, in order.
    pub attributes: Vec<(String, String)>,
    /// Attributes with a namespace, in order: namespace, local name and value. Attributes with an
    /// undeclared prefix are dropped.
    pub qualified: Vec<(String, String, String)>,
    /// The text content, trimmed at both ends except by [`Element::parse_verbatim`]. Empty if there
    /// are children.
    pub text: String,
    /// The child elements, in order.
    pub children: Vec<Element>,
}

/// Why a received document is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum XmlError {
    /// More than 64 KiB as text, or more than 1 MiB once parsed.
    #[error("an XML document of {got} bytes {}", exceeded_limit(*got))]
    TooLong {
        /// The document's size in bytes.
        got: usize,
    },
    /// Nested more than 32 deep.
    #[error("an XML document may be nested at most {max} levels deep", max = limit::XML_DEPTH_MAX)]
    TooDeep,
    /// The document has a DOCTYPE, which could define entities.
    #[error("a DOCTYPE is refused")]
    DocType,
    /// Not UTF-8.
    #[error("the document is not UTF-8")]
    Encoding,
    /// A character that XML cannot carry, not even as a reference (XML 1.0 §2.2).
    #[error("an XML document cannot carry the character U+{:04X}; leave it out", u32::from(*.0))]
    Character(char),
    /// Not well formed, or an entity or prefix is unknown.
    #[error("the document is not well formed")]
    Malformed,
}

fn exceeded_limit(document_bytes: usize) -> String {
    match document_bytes > limit::XML_BYTES_MAX {
        true => format!("is too long; the limit is {}", limit::XML_BYTES_MAX),
        false => "takes over 1 MiB once parsed; use fewer elements or shorter namespaces".into(),
    }
}

impl Element {
    /// Creates an empty element in `namespace`.
    pub fn new(namespace: &str, name: &str) -> Self {
        Element {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            ..Element::default()
        }
    }

    /// Adds an attribute.
    pub fn attribute(mut self, name: &str, value: impl ToString) -> Self {
        self.attributes.push((name.to_owned(), value.to_string()));
        self
    }

    /// Adds a child of the same namespace that holds `text`.
    pub fn leaf(mut self, name: &str, text: &str) -> Self {
        let mut child = Element::new(&self.namespace, name);
        child.text = text.trim().to_owned();
        self.children.push(child);
        self
    }

    /// Adds a child.
    pub fn with(mut self, child: Element) -> Self {
        self.children.push(child);
        self
    }

    /// The first child of this element's namespace with that name.
    pub fn child(&self, name: &str) -> Option<&Element> {
        self.children
            .iter()
            .find(|child| child.name == name && child.namespace == self.namespace)
    }

    /// The text of the first child with that name.
    pub fn child_text(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| child.text.as_str())
    }

    /// The value of an attribute.
    pub fn attribute_text(&self, name: &str) -> Option<&str> {
        let found = self.attributes.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    }

    /// The value of an attribute in `namespace`.
    pub fn qualified_text(&self, namespace: &str, name: &str) -> Option<&str> {
        let mut known = self.qualified.iter();
        let found = known.find(|(of, key, _)| of == namespace && key == name);
        found.map(|(_, _, value)| value.as_str())
    }

    /// Returns about the memory of the element and its descendants, without their text.
    pub fn parsed_bytes(&self) -> usize {
        let namespaces = self.qualified.iter().map(|it| it.0.as_str());
        let namespaces = namespaces.chain(self.attributes.iter().map(|_| ""));
        let own: usize = namespaces.chain([&*self.namespace]).map(node_bytes).sum();
        own + self.children.iter().map(Self::parsed_bytes).sum::<usize>()
    }

    /// Parses a document.
    ///
    /// # Errors
    /// [`XmlError`] names the limit or rule that the document violates.
    pub fn parse(bytes: &[u8]) -> Result<Element, XmlError> {
        Element::read(bytes, Builder::default())
    }

    /// Like [`Element::parse`], but preserves white space in the text of elements without children.
    /// Use it for values that must be returned unchanged.
    ///
    /// # Errors
    /// As [`Element::parse`].
    pub fn parse_verbatim(bytes: &[u8]) -> Result<Element, XmlError> {
        let builder = Builder {
            verbatim: true,
            ..Builder::default()
        };
        Element::read(bytes, builder)
    }

    fn read(bytes: &[u8], mut builder: Builder) -> Result<Element, XmlError> {
        if bytes.len() > limit::XML_BYTES_MAX {
            return Err(XmlError::TooLong { got: bytes.len() });
        }
        let text = checked_text(std::str::from_utf8(bytes).map_err(|_| XmlError::Encoding)?)?;
        let mut reader = Reader::new(text);
        let mut parsed_bytes = 0;
        let mut charge = |namespace: &str| {
            parsed_bytes += node_bytes(namespace);
            match parsed_bytes > limit::XML_PARSED_BYTES_MAX {
                true => Err(XmlError::TooLong { got: bytes.len() }),
                false => Ok(()),
            }
        };
        while let Some(token) = reader.next_token()? {
            match token {
                Token::Open(start) => {
                    builder.open(parse_start_tag(reader.resolver(), &start, &mut charge)?)?
                }
                Token::Close => builder.close()?,
                Token::Text(text) => builder.text(checked_text(&text)?)?,
            }
        }
        builder.root.ok_or(XmlError::Malformed)
    }

    /// Encodes the document as UTF-8, with an XML declaration.
    pub fn emit(&self) -> Vec<u8> {
        let mut out = String::from("<?xml version=\"1.0\" encoding=\"utf-8\"?>\n");
        self.write(&mut out, "", 0);
        out.into_bytes()
    }

    pub fn write(&self, out: &mut String, namespace: &str, depth: usize) {
        for _ in 0..depth {
            out.push(' ');
        }
        // The `xml` namespace cannot be the default, so the enclosing default namespace stays in
        // effect.
        let (prefix, inner) = match self.namespace == XML_NAMESPACE {
            true => ("xml:", namespace),
            false => ("", self.namespace.as_str()),
        };
        out.push('<');
        out.push_str(prefix);
        out.push_str(&self.name);
        if inner != namespace {
            push_attribute(out, "xmlns", inner);
        }
        for (name, value) in &self.attributes {
            push_attribute(out, name, value);
        }
        for (at, (namespace, name, value)) in self.qualified.iter().enumerate() {
            if namespace == XML_NAMESPACE {
                push_attribute(out, &format!("xml:{name}"), value);
                continue;
            }
            push_attribute(out, &format!("xmlns:n{at}"), namespace);
            push_attribute(out, &format!("n{at}:{name}"), value);
        }
        if self.text.is_empty() && self.children.is_empty() {
            out.push_str("/>\n");
            return;
        }
        out.push('>');
        if self.children.is_empty() {
            out.push_str(&partial_escape(self.text.as_str()));
        } else {
            out.push('\n');
            for child in &self.children {
                child.write(out, inner, depth + 1);
            }
            for _ in 0..depth {
                out.push(' ');
            }
        }
        out.push_str("</");
        out.push_str(prefix);
        out.push_str(&self.name);
        out.push_str(">\n");
    }
}

fn push_attribute(out: &mut String, name: &str, value: &str) {
    out.push(' ');
    out.push_str(name);
    out.push_str("=\"");
    // A parser would normalise a literal tab or newline to a space (XML 1.0 §3.3.3).
    for piece in escape(value).split_inclusive(['\t', '\n']) {
        match piece.as_bytes().last() {
            Some(b'\t') => out.push_str(&format!("{}&#9;", &piece[..piece.len() - 1])),
            Some(b'\n') => out.push_str(&format!("{}&#10;", &piece[..piece.len() - 1])),
            _ => out.push_str(piece),
        }
    }
    out.push('"');
}

/// Appends `text`, escaped so that a parser restores it exactly, including line endings.
///
/// # Errors
/// The first character that XML cannot carry (XML 1.0 §2.2); `out` may have been appended to.
pub fn push_text(out: &mut String, text: &str) -> Result<(), char> {
    for c in text.chars() {
        match c {
            _ if !is_xml_char(c) => return Err(c),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '&' => out.push_str("&amp;"),
            '\r' => out.push_str("&#13;"),
            _ => out.push(c),
        }
    }
    Ok(())
}

/// Whether XML allows the character (XML 1.0 §2.2, Char).
pub fn is_xml_char(c: char) -> bool {
    !matches!(c, '\0'..'\t' | '\u{b}' | '\u{c}' | '\u{e}'..' ' | '\u{fffe}' | '\u{ffff}')
}

/// Returns `text` if XML allows all its characters. The underlying parser does not check this.
fn checked_text(text: &str) -> Result<&str, XmlError> {
    match text.chars().find(|c| !is_xml_char(*c)) {
        Some(c) => Err(XmlError::Character(c)),
        None => Ok(text),
    }
}

pub fn predefined_entity(entity: &str) -> Option<char> {
    match entity {
        "lt" => Some('<'),
        "gt" => Some('>'),
        "amp" => Some('&'),
        "apos" => Some('\''),
        "quot" => Some('"'),
        _ => None,
    }
}

/// Unescapes and validates a namespace name, which is an attribute value. The underlying parser
/// recognises the reserved names only when they have no escapes, and accepts them as the default
/// namespace.
fn checked_namespace(prefix: Option<Prefix<'_>>, written: &str) -> Result<String, XmlError> {
    let name = unescape(written).map_err(|_| XmlError::Malformed)?;
    let is_xml = prefix.is_some_and(|prefix| prefix.is_xml());
    if name == XMLNS_NAMESPACE || (name == XML_NAMESPACE) != is_xml {
        return Err(XmlError::Malformed);
    }
    Ok(checked_text(&name)?.to_owned())
}

/// Validates a local name, because the underlying parser accepts names that could not be encoded
/// again. Follows NCName of Namespaces in XML 1.0, but is more lenient outside ASCII.
fn checked_name(name: &str) -> Result<String, XmlError> {
    let is_start_char = |c: char| c.is_alphabetic() || c == '_';
    let is_non_ascii = |c: char| !c.is_ascii() && !c.is_whitespace() && !c.is_control();
    let is_name_char = |c: char| c.is_alphanumeric() || "-._".contains(c) || is_non_ascii(c);
    match name.starts_with(is_start_char) && name.chars().all(is_name_char) {
        true => Ok(name.to_owned()),
        false => Err(XmlError::Malformed),
    }
}

/// Returns the bytes that an element or attribute in `namespace` takes besides its own text. The
/// namespace counts as escaped, so that the size of the encoded tree is bounded too.
fn node_bytes(namespace: &str) -> usize {
    NODE_BYTES + attribute_bytes(namespace)
}

/// Returns the most bytes that a value takes as an encoded attribute.
pub fn attribute_bytes(value: &str) -> usize {
    let is_escaped = |byte: &u8| b"<>&'\"\t\n\r".contains(byte);
    value.len() + ("&quot;".len() - 1) * value.bytes().filter(is_escaped).count()
}

/// `charge` receives the namespace of the element and of each attribute, and may refuse it.
fn parse_start_tag(
    resolver: &NamespaceResolver,
    start: &BytesStart<'_>,
    charge: &mut dyn FnMut(&str) -> Result<(), XmlError>,
) -> Result<Element, XmlError> {
    let (namespace, local_name) = resolver.resolve_element(start.name());
    let namespace = match namespace {
        ResolveResult::Bound(namespace) => checked_namespace(start.name().prefix(), namespace.0)?,
        ResolveResult::Unbound => String::new(),
        ResolveResult::Unknown(_) => return Err(XmlError::Malformed),
    };
    charge(&namespace)?;
    let local_name = checked_name(local_name.into_inner())?;
    let (mut attributes, mut qualified) = (Vec::new(), Vec::new());
    for attribute in start.attributes() {
        let attribute = attribute.map_err(|_| XmlError::Malformed)?;
        if attribute.key.as_namespace_binding().is_some() {
            continue;
        }
        let value = attribute
            .normalized_value(XmlVersion::Implicit1_0)
            .map_err(|_| XmlError::Malformed)?;
        let value = checked_text(&value)?.to_owned();
        let (namespace, name) = resolver.resolve_attribute(attribute.key);
        let name = checked_name(name.into_inner())?;
        match namespace {
            ResolveResult::Unbound => {
                charge("")?;
                attributes.push((name, value));
            }
            ResolveResult::Bound(of) => {
                let of = checked_namespace(attribute.key.prefix(), of.0)?;
                charge(&of)?;
                qualified.push((of, name, value));
            }
            ResolveResult::Unknown(_) => {}
        }
    }
    Ok(Element {
        namespace,
        name: local_name,
        attributes,
        qualified,
        ..Element::default()
    })
}

/// The open elements, outermost first, and the root once it is closed.
#[derive(Default)]
struct Builder {
    open: Vec<Element>,
    root: Option<Element>,
    /// Whether to preserve leading and trailing white space in text.
    verbatim: bool,
}

impl Builder {
    fn open(&mut self, element: Element) -> Result<(), XmlError> {
        if self.root.is_some() {
            return Err(XmlError::Malformed);
        }
        if self.open.len() == limit::XML_DEPTH_MAX {
            return Err(XmlError::TooDeep);
        }
        self.open.push(element);
        Ok(())
    }

    fn close(&mut self) -> Result<(), XmlError> {
        let mut element = self.open.pop().ok_or(XmlError::Malformed)?;
        if !element.children.is_empty() {
            element.text.clear();
            element.children.shrink_to_fit();
        } else if !self.verbatim {
            element.text = element.text.trim().to_owned();
        }
        match self.open.last_mut() {
            Some(parent) => parent.children.push(element),
            None => self.root = Some(element),
        }
        Ok(())
    }

    fn text(&mut self, text: &str) -> Result<(), XmlError> {
        match self.open.last_mut() {
            Some(element) => element.text.push_str(text),
            None if text.trim().is_empty() => {}
            None => return Err(XmlError::Malformed),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
