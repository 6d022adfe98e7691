//! Parses a shell command: a plain verb with arguments, or a method call in Round's syntax.
//!
//! In `method(object, params…)` the object is the board that executes the call, given by name, id
//! or address. `*` is every board, `.` or nothing the current board, and `?` any board. The params
//! are JSON: an object (by name), an array, or a list of values (by position). Without a board, a
//! JSON object or array may stand alone: `put({"key": "a", "value": 1})`.
//!
//! JSON is preserved exactly as typed.

use serde_json::value::RawValue;

use super::scan::{Word, words};

/// A parsed command.
#[derive(Clone, Debug)]
pub enum Command {
    /// A verb and its arguments.
    Plain(Vec<Word>),
    /// A method call.
    Call(Call),
}

/// A method call in Round's syntax.
#[derive(Clone, Debug)]
pub struct Call {
    /// The method's name.
    pub method: String,
    /// The board that executes the call; `None` is the current board.
    pub object: Option<String>,
    /// The parameters, as a JSON object or array.
    pub params: Box<RawValue>,
    /// The unwrapped value, if exactly one was given.
    pub bare: Option<Box<RawValue>>,
}

/// A syntax error in a command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("column {column}: {what}")]
pub struct ParseError {
    /// The position in characters, counted from 1.
    pub column: usize,
    /// The kind of error.
    pub what: ErrorKind,
}

/// The kinds of syntax error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ErrorKind {
    /// The call's parenthesis is not closed.
    #[error("missing ')' at the end of the call")]
    Unclosed,
    /// Text follows the call.
    #[error("unexpected text after ')'; separate commands with ';'")]
    Trailing,
    /// The object is neither a word nor a quoted string.
    #[error("expected a board (name, id, address, '*', '.' or '?') or JSON parameters")]
    Object,
    /// A value is not JSON.
    #[error("invalid JSON ({0}); strings need double quotes")]
    Json(String),
    /// A comma is missing between two values.
    #[error("expected ',' or ')'")]
    Comma,
}

/// Parses one command from [`super::scan::Splitter`]. Returns `None` for an empty command.
///
/// # Errors
/// A [`ParseError`] with the position.
pub fn parse(text: &str) -> Result<Option<Command>, ParseError> {
    let name_end = text
        .find(|c: char| !(c.is_ascii_alphanumeric() || c == '_' || c == '-'))
        .unwrap_or(text.len());
    let (name, rest) = text.split_at(name_end);
    if name.is_empty() || !rest.trim_start().starts_with('(') {
        let words = words(text);
        return Ok((!words.is_empty()).then_some(Command::Plain(words)));
    }
    let open = name_end + rest.find('(').unwrap_or(0);
    let mut cursor = Cursor { text, at: open + 1 };
    let call = cursor.call(name)?;
    Ok(Some(Command::Call(call)))
}

struct Cursor<'a> {
    text: &'a str,
    /// The byte offset of the unread text.
    at: usize,
}

impl<'a> Cursor<'a> {
    fn call(&mut self, method: &str) -> Result<Call, ParseError> {
        let mut call = Call {
            method: method.to_owned(),
            object: None,
            params: RawValue::from_string("{}".to_owned()).expect("an empty object is valid JSON"),
            bare: None,
        };
        self.skip_whitespace();
        if self.consume(')') {
            self.end()?;
            return Ok(call);
        }
        if self.rest().starts_with(['{', '[']) {
            call.params = self.value()?;
            self.close()?;
            return Ok(call);
        }
        call.object = Some(self.object()?).filter(|object| object != ".");
        let mut values: Vec<&str> = Vec::new();
        loop {
            self.skip_whitespace();
            if !self.consume(',') {
                break;
            }
            self.skip_whitespace();
            let start = self.at;
            let value = self.value()?;
            call.bare = values.is_empty().then_some(value);
            values.push(self.text[start..self.at].trim());
        }
        self.close()?;
        let json = match values[..] {
            [] => return Ok(call),
            [one] if one.starts_with(['{', '[']) => one.to_owned(),
            _ => format!("[{}]", values.join(",")),
        };
        call.params = RawValue::from_string(json).expect("values between commas are an array");
        Ok(call)
    }

    /// Consumes the closing `)`, which must end the command.
    fn close(&mut self) -> Result<(), ParseError> {
        self.skip_whitespace();
        match self.consume(')') {
            true => self.end(),
            false if self.rest().is_empty() => Err(self.error_here(ErrorKind::Unclosed)),
            false => Err(self.error_here(ErrorKind::Comma)),
        }
    }

    fn end(&mut self) -> Result<(), ParseError> {
        self.skip_whitespace();
        match self.rest().is_empty() {
            true => Ok(()),
            false => Err(self.error_here(ErrorKind::Trailing)),
        }
    }

    fn object(&mut self) -> Result<String, ParseError> {
        if self.rest().starts_with('"') {
            let raw = self.value()?;
            return serde_json::from_str(raw.get()).map_err(|_| self.error_here(ErrorKind::Object));
        }
        let legal = |c: char| c.is_alphanumeric() || "*.?-_:[]%".contains(c);
        let end = self.rest().find(|c| !legal(c)).unwrap_or(self.rest().len());
        if end == 0 {
            let what = match self.rest().is_empty() {
                true => ErrorKind::Unclosed,
                false => ErrorKind::Object,
            };
            return Err(self.error_here(what));
        }
        let object = self.rest()[..end].to_owned();
        self.at += end;
        Ok(object)
    }

    /// Consumes one JSON value.
    fn value(&mut self) -> Result<Box<RawValue>, ParseError> {
        let rest = self.rest();
        // Strings, objects and arrays are self-delimiting; numbers and literals are not.
        let text = match rest.starts_with(['"', '{', '[']) {
            true => rest,
            false => {
                let ends = |c: char| c.is_whitespace() || ",)]}".contains(c);
                &rest[..rest.find(ends).unwrap_or(rest.len())]
            }
        };
        let mut values = serde_json::Deserializer::from_str(text).into_iter::<Box<RawValue>>();
        match values.next() {
            Some(Ok(value)) => {
                self.at += values.byte_offset();
                Ok(value)
            }
            Some(Err(error)) => {
                let lines = text
                    .split_inclusive('\n')
                    .take(error.line().saturating_sub(1));
                let offset = lines.map(str::len).sum::<usize>() + error.column().saturating_sub(1);
                let text = error.to_string();
                let text = text.split(" at line ").next().unwrap_or("").to_owned();
                self.at = (self.at + offset).min(self.text.len());
                Err(self.error_here(ErrorKind::Json(text)))
            }
            None if rest.is_empty() => Err(self.error_here(ErrorKind::Unclosed)),
            None => Err(self.error_here(ErrorKind::Json("expected value".to_owned()))),
        }
    }

    fn skip_whitespace(&mut self) {
        self.at += self.rest().len() - self.rest().trim_start().len();
    }

    fn consume(&mut self, c: char) -> bool {
        let found = self.rest().starts_with(c);
        self.at += if found { c.len_utf8() } else { 0 };
        found
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn error_here(&self, what: ErrorKind) -> ParseError {
        let before = self.text.char_indices().take_while(|(at, _)| *at < self.at);
        ParseError {
            column: before.count() + 1,
            what,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Formats the result of parsing as `method object params`, or as the error.
    fn call(text: &str) -> String {
        match parse(text) {
            Ok(Some(Command::Call(call))) => {
                let object = call.object.unwrap_or_else(|| "-".to_owned());
                format!("{} {object} {}", call.method, call.params.get())
            }
            Ok(other) => format!("{other:?}"),
            Err(error) => format!("{}: {:?}", error.column, error.what),
        }
    }

    #[test]
    fn method_calls_parse_in_round_syntax() {
        for (text, read) in [
            ("echo()", "echo - {}"),
            ("echo ( )", "echo - {}"),
            ("get_node_state(*)", "get_node_state * {}"),
            ("get_node_state(.)", "get_node_state - {}"),
            ("get-node-state(calm-heron)", "get-node-state calm-heron {}"),
            ("echo(10.0.0.1:38400, 1)", "echo 10.0.0.1:38400 [1]"),
            ("echo(\"two words\", [1, 2])", "echo two words [1, 2]"),
            (
                "put({\"key\":\"a\",\"value\": 1.50})",
                "put - {\"key\":\"a\",\"value\": 1.50}",
            ),
            ("put(., \"a\",  {\"n\": 1.0})", "put - [\"a\",{\"n\": 1.0}]"),
            (
                "put(attic, {\"key\":\"a,)\"})",
                "put attic {\"key\":\"a,)\"}",
            ),
            ("echo(*,\n{\n\"a\":1}\n)", "echo * {\n\"a\":1}"),
        ] {
            assert_eq!(call(text), read, "{text}");
        }
    }

    #[test]
    fn errors_have_a_column() {
        for (text, wrong) in [
            ("echo(", "6: Unclosed"),
            ("echo(a", "7: Unclosed"),
            ("echo(a b)", "8: Comma"),
            ("echo(ä,) x", "8: Json(\"expected value\")"),
            ("echo() x", "8: Trailing"),
            ("echo(!)", "6: Object"),
            ("put(., lamp)", "8: Json(\"expected value\")"),
            ("put(., {\"a\" 1})", "13: Json(\"expected `:`\")"),
        ] {
            assert_eq!(call(text), wrong, "{text}");
        }
    }

    #[test]
    fn other_commands_split_into_words() {
        let Ok(Some(Command::Plain(words))) = parse("put lamp (on)") else {
            panic!("a plain command");
        };
        let texts: Vec<_> = words.iter().map(|word| word.text.as_str()).collect();
        assert_eq!(texts, ["put", "lamp", "(on)"]);
        assert!(matches!(parse("  "), Ok(None)));
    }

    proptest! {
        #[test]
        fn error_column_is_within_any_text(text in "\\PC{0,60}") {
            if let Err(error) = parse(&text) {
                prop_assert!((1..=text.chars().count() + 1).contains(&error.column));
            }
        }

        #[test]
        fn error_column_is_within_any_call(
            args in "[-a*.,?:\"'{}\\[\\]()0-9 \n\\\\é]{0,40}",
        ) {
            let text = format!("echo({args}");
            if let Err(error) = parse(&text) {
                prop_assert!((1..=text.chars().count() + 1).contains(&error.column));
            }
        }

        #[test]
        fn params_are_preserved_as_typed(
            object in "[a-z]{1,8}",
            texts in proptest::collection::vec("\\PC{0,20}", 1..4),
        ) {
            let values: Vec<String> = texts.iter().map(|text| format!("{text:?}")).collect();
            prop_assume!(values.iter().all(|v| serde_json::from_str::<String>(v).is_ok()));
            let read = call(&format!("echo({object}, {})", values.join(", ")));
            prop_assert_eq!(read, format!("echo {object} [{}]", values.join(",")));
        }
    }
}
