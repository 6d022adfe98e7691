//! A JSON scanner that validates a whole document and keeps it as text.
//!
//! The scanner builds no tree. It checks the grammar (RFC 8259), a depth of at most
//! [`limit::JSON_DEPTH_MAX`], and that no object has a duplicate member name (compared after
//! unescaping). A value in a validated document is a [`Json`]. Outside member names, `\u`
//! surrogates need not be paired, because a value is stored exactly as it was sent.

use std::borrow::Cow;
use std::fmt;

use serde_json::value::RawValue;

use roundel_base::{limit, text};

/// Why a JSON or BSON document is refused as a whole.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// Not UTF-8 (RFC 8259 §8.1).
    #[error("the text is not UTF-8 from byte {at} on; encode it as UTF-8")]
    Encoding {
        /// Offset of the first bad byte.
        at: usize,
    },
    /// Not JSON.
    #[error("the text is not JSON from byte {at} on; check quotes, commas and brackets there")]
    Syntax {
        /// Offset of the unexpected byte.
        at: usize,
    },
    /// Nested too deeply.
    #[error("the document nests more than {max} levels; flatten it", max = limit::JSON_DEPTH_MAX)]
    Depth,
    /// An object has a duplicate member name.
    #[error("member '{name}' occurs twice in one object; send it once")]
    Duplicate {
        /// The member's name, truncated to 64 characters.
        name: String,
    },
    /// Too many requests in one batch.
    #[error("a batch is limited to {max} requests; send several batches", max = limit::BATCH_MAX)]
    Batch,
    /// Not BSON.
    #[error("the body is not exactly one valid BSON document; check its encoding")]
    Bson,
    /// A BSON element has no JSON equivalent.
    #[error("member '{name}' is a BSON {kind}, which has no JSON equivalent; {next}")]
    Kind {
        /// The member's name, truncated to 64 characters.
        name: String,
        /// The element's BSON type.
        kind: String,
        /// Advice on what to send instead.
        next: &'static str,
    },
    /// The JSON cannot be encoded as BSON.
    #[error("{what} cannot be written in BSON")]
    Unwritable {
        /// A description of the offending value.
        what: &'static str,
    },
    /// The message is too large.
    #[error("the message has {got} bytes, but the limit is {max}; send less at a time",
        max = limit::MESSAGE_BYTES_MAX)]
    Size {
        /// The message's size in bytes.
        got: usize,
    },
}

/// The text of one valid JSON value, without surrounding white space.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Json<'a>(&'a str);

impl<'a> Json<'a> {
    /// The value `null`.
    pub const NULL: Json<'static> = Json("null");

    /// Checks that `text` is one JSON value and nothing else.
    ///
    /// # Errors
    /// Any [`Fault`] except [`Fault::Batch`].
    pub fn parse(text: &'a str) -> Result<Self, Fault> {
        let mut scanner = Scanner::new(text);
        let value = scanner.value()?;
        scanner.end()?;
        Ok(value)
    }

    /// Checks that `bytes` are one JSON value of at most [`limit::MESSAGE_BYTES_MAX`] bytes.
    ///
    /// # Errors
    /// Any [`Fault`] except [`Fault::Batch`].
    pub fn parse_bytes(bytes: &'a [u8]) -> Result<Self, Fault> {
        let mut scanner = Scanner::from_bytes(bytes)?;
        let value = scanner.value()?;
        scanner.end()?;
        Ok(value)
    }

    /// Wraps a value that serde_json has validated or written.
    pub fn from_raw(raw: &'a RawValue) -> Self {
        Json(raw.get())
    }

    /// The JSON text of the value.
    pub fn text(&self) -> &'a str {
        self.0
    }

    /// A copy that serde_json can embed.
    ///
    /// # Panics
    /// Never, since the text has been validated.
    pub fn to_raw(self) -> Box<RawValue> {
        RawValue::from_string(self.0.to_owned()).expect("the text of a Json is valid JSON")
    }

    /// Whether the value is `null`.
    pub fn is_null(&self) -> bool {
        self.0 == "null"
    }

    /// Whether the value is a string.
    pub fn is_string(&self) -> bool {
        self.0.starts_with('"')
    }

    /// Whether the value is a number.
    pub fn is_number(&self) -> bool {
        self.0.starts_with(|c: char| c == '-' || c.is_ascii_digit())
    }

    /// The unescaped string. `None` if the value is not a string or has an unpaired surrogate.
    pub fn as_string(&self) -> Option<Cow<'a, str>> {
        let inner = self.0.strip_prefix('"')?.strip_suffix('"')?;
        unescape(inner, self.0)
    }

    /// The value as an integer without sign, fraction or exponent. `None` for anything else.
    pub fn as_u64(&self) -> Option<u64> {
        self.0
            .bytes()
            .all(|b| b.is_ascii_digit())
            .then(|| self.0.parse().ok())?
    }

    /// The value as a boolean, if it is `true` or `false`.
    pub fn as_bool(&self) -> Option<bool> {
        match self.0 {
            "true" => Some(true),
            "false" => Some(false),
            _ => None,
        }
    }

    /// The members of an object, in order. `None` if the value is not an object.
    pub fn members(&self) -> Option<Vec<(Cow<'a, str>, Json<'a>)>> {
        if !self.0.starts_with('{') {
            return None;
        }
        let mut members = Vec::new();
        Scanner::new(self.0)
            .for_response()
            .object(|scanner, name| {
                members.push((name.clone(), scanner.value()?));
                Ok(())
            })
            .ok()?;
        Some(members)
    }

    /// The first `count_max` elements of an array. `None` if the value is not an array.
    pub fn elements(&self, count_max: usize) -> Option<Vec<Json<'a>>> {
        let mut elements = Vec::new();
        let scanned = Scanner::new(self.0).for_response().array(|scanner| {
            let element = scanner.value()?;
            elements.extend((elements.len() < count_max).then_some(element));
            Ok(())
        });
        scanned.ok().map(|()| elements)
    }
}

impl fmt::Debug for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// Resolves the escapes in `inner`. `quoted` is the same text with its quotes.
fn unescape<'a>(inner: &'a str, quoted: &'a str) -> Option<Cow<'a, str>> {
    if inner.bytes().any(|b| b == b'\\') {
        serde_json::from_str(quoted).ok().map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(inner))
    }
}

/// The bytes that are special inside a string: the quote, the backslash and control characters.
const SPECIAL: [bool; 256] = {
    let mut special = [false; 256];
    let mut byte = 0;
    while byte < 0x20 {
        special[byte] = true;
        byte += 1;
    }
    special[b'"' as usize] = true;
    special[b'\\' as usize] = true;
    special
};
/// Bytes of a long string that are checked in one step.
const CHUNK: usize = 16;

/// Counts the leading bytes that are not special inside a string.
fn plain_length(bytes: &[u8]) -> usize {
    let plain = |byte: &&u8| !SPECIAL[usize::from(**byte)];
    let start = bytes.iter().take(CHUNK).take_while(plain).count();
    if start < CHUNK {
        return start;
    }
    // Without branches between them, these comparisons are vectorised.
    let special = |byte: &u8| (*byte < 0x20) | (*byte == b'"') | (*byte == b'\\');
    let plain_chunk =
        |chunk: &&[u8; CHUNK]| !chunk.iter().fold(false, |any, byte| any | special(byte));
    let plain_chunks = bytes[CHUNK..].as_chunks().0.iter().take_while(plain_chunk);
    let whole = CHUNK + CHUNK * plain_chunks.count();
    whole + bytes[whole..].iter().take_while(plain).count()
}

/// A cursor that validates a document from its first to its last character.
pub(super) struct Scanner<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    depth_max: usize,
    /// Member names of every object that is still open.
    names: Vec<Cow<'a, str>>,
}

impl<'a> Scanner<'a> {
    /// Creates a scanner at the start of `text`.
    pub(super) fn new(text: &'a str) -> Self {
        Scanner {
            text,
            at: 0,
            depth: 0,
            depth_max: limit::JSON_DEPTH_MAX,
            names: Vec::with_capacity(16),
        }
    }

    /// Raises the depth limit for a response, which nests stored values a few levels deeper.
    pub(super) fn for_response(self) -> Self {
        Scanner {
            depth_max: limit::ANSWER_DEPTH_MAX,
            ..self
        }
    }

    /// Creates a scanner after checking the size and the UTF-8 encoding.
    pub(super) fn from_bytes(bytes: &'a [u8]) -> Result<Self, Fault> {
        if bytes.len() > limit::MESSAGE_BYTES_MAX {
            return Err(Fault::Size { got: bytes.len() });
        }
        let text = std::str::from_utf8(bytes).map_err(|error| Fault::Encoding {
            at: error.valid_up_to(),
        })?;
        // Skip a byte order mark. Offsets in errors still count it.
        let at = bytes.len() - text::without_mark(bytes).len();
        Ok(Scanner {
            at,
            ..Scanner::new(text)
        })
    }

    /// Skips white space and returns the next byte without consuming it, or 0 at the end.
    pub(super) fn peek(&mut self) -> u8 {
        self.skip_space();
        self.byte()
    }

    /// Skips white space and returns the offset of the next value.
    pub(super) fn mark(&mut self) -> usize {
        self.skip_space();
        self.at
    }

    /// The value that was consumed since `mark`.
    pub(super) fn since(&self, mark: usize) -> Json<'a> {
        Json(&self.text[mark..self.at])
    }

    /// Consumes one value.
    pub(super) fn value(&mut self) -> Result<Json<'a>, Fault> {
        let start = self.mark();
        match self.byte() {
            b'{' => self.object(|scanner, _| scanner.value().map(drop))?,
            b'[' => self.array(|scanner| scanner.value().map(drop))?,
            b'"' => _ = self.string()?,
            b't' => self.literal("true")?,
            b'f' => self.literal("false")?,
            b'n' => self.literal("null")?,
            _ => self.number()?,
        }
        Ok(self.since(start))
    }

    /// Consumes an object. Each call of `member` must consume exactly one value.
    pub(super) fn object(
        &mut self,
        mut member: impl FnMut(&mut Self, &Cow<'a, str>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.enter(b'{')?;
        let first = self.names.len();
        if self.peek() == b'}' {
            self.at += 1;
        } else {
            loop {
                self.skip_space();
                let start = self.at;
                let name = match self.string()? {
                    (inner, false) => Cow::Borrowed(inner),
                    (inner, true) => unescape(inner, &self.text[start..self.at])
                        .ok_or(Fault::Syntax { at: start })?,
                };
                self.expect_byte(b':')?;
                member(self, &name)?;
                self.names.push(name);
                if self.separator(b'}')? {
                    break;
                }
            }
        }
        self.depth -= 1;
        self.check_unique(first)
    }

    /// Consumes an array. Each call of `element` must consume exactly one value.
    pub(super) fn array(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.enter(b'[')?;
        if self.peek() == b']' {
            self.at += 1;
        } else {
            loop {
                element(self)?;
                if self.separator(b']')? {
                    break;
                }
            }
        }
        self.depth -= 1;
        Ok(())
    }

    /// Checks that only white space remains.
    pub(super) fn end(&mut self) -> Result<(), Fault> {
        self.skip_space();
        if self.at == self.text.len() {
            Ok(())
        } else {
            self.syntax()
        }
    }

    fn byte(&self) -> u8 {
        self.text.as_bytes().get(self.at).copied().unwrap_or(0)
    }

    fn skip_space(&mut self) {
        while matches!(self.byte(), b' ' | b'\n' | b'\r' | b'\t') {
            self.at += 1;
        }
    }

    fn syntax<T>(&self) -> Result<T, Fault> {
        Err(Fault::Syntax { at: self.at })
    }

    fn expect_byte(&mut self, byte: u8) -> Result<(), Fault> {
        if self.peek() != byte {
            return self.syntax();
        }
        self.at += 1;
        Ok(())
    }

    fn enter(&mut self, bracket: u8) -> Result<(), Fault> {
        self.expect_byte(bracket)?;
        self.depth += 1;
        if self.depth > self.depth_max {
            return Err(Fault::Depth);
        }
        Ok(())
    }

    /// Consumes a comma (returns false) or the closing bracket (returns true).
    fn separator(&mut self, close: u8) -> Result<bool, Fault> {
        let byte = self.peek();
        if byte != b',' && byte != close {
            return self.syntax();
        }
        self.at += 1;
        Ok(byte == close)
    }

    fn literal(&mut self, word: &str) -> Result<(), Fault> {
        if !self.text.as_bytes()[self.at..].starts_with(word.as_bytes()) {
            return self.syntax();
        }
        self.at += word.len();
        Ok(())
    }

    fn digits(&mut self) -> Result<(), Fault> {
        if !self.byte().is_ascii_digit() {
            return self.syntax();
        }
        while self.byte().is_ascii_digit() {
            self.at += 1;
        }
        Ok(())
    }

    fn number(&mut self) -> Result<(), Fault> {
        if self.byte() == b'-' {
            self.at += 1;
        }
        if self.byte() == b'0' {
            self.at += 1;
        } else {
            self.digits()?;
        }
        if self.byte() == b'.' {
            self.at += 1;
            self.digits()?;
        }
        if matches!(self.byte(), b'e' | b'E') {
            self.at += 1;
            if matches!(self.byte(), b'+' | b'-') {
                self.at += 1;
            }
            self.digits()?;
        }
        Ok(())
    }

    /// Consumes a string. Returns the raw text between its quotes, and whether that has escapes.
    fn string(&mut self) -> Result<(&'a str, bool), Fault> {
        if self.byte() != b'"' {
            return self.syntax();
        }
        let bytes = self.text.as_bytes();
        let start = self.at + 1;
        let (mut at, mut escaped) = (start, false);
        loop {
            at += plain_length(&bytes[at..]);
            match bytes.get(at) {
                Some(b'"') => break,
                Some(b'\\') => at += self.escape_length(at)?,
                _ => return Err(Fault::Syntax { at }),
            }
            escaped = true;
        }
        self.at = at + 1;
        Ok((&self.text[start..at], escaped))
    }

    /// The length in bytes of the escape at `at`.
    fn escape_length(&self, at: usize) -> Result<usize, Fault> {
        let bytes = self.text.as_bytes();
        let hex = |range| {
            bytes
                .get(range)
                .is_some_and(|digits: &[u8]| digits.iter().all(u8::is_ascii_hexdigit))
        };
        match bytes.get(at + 1) {
            Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => Ok(2),
            Some(b'u') if hex(at + 2..at + 6) => Ok(6),
            _ => Err(Fault::Syntax { at }),
        }
    }

    /// Checks that the names from index `first` on are unique, then discards them.
    fn check_unique(&mut self, first: usize) -> Result<(), Fault> {
        let names = &mut self.names[first..];
        // For few names, pairwise comparison is cheaper than sorting.
        let duplicate = if names.len() <= 12 {
            (1..names.len()).find(|&i| names[..i].contains(&names[i]))
        } else {
            names.sort_unstable();
            (1..names.len()).find(|&i| names[i - 1] == names[i])
        };
        if let Some(index) = duplicate {
            let name = names[index].chars().take(64).collect();
            return Err(Fault::Duplicate { name });
        }
        self.names.truncate(first);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
