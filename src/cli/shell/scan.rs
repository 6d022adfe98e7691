//! Splits shell input into commands and words.
//!
//! A command ends at a line end or a `;` outside brackets and quotes. `#` at the start of a word
//! begins a comment. Quotes are only special at the start of a word and inside brackets, so `it's`
//! is a word. The scanner does no I/O and never panics.

/// A position in the input, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The line number.
    pub line: usize,
    /// The column, in characters.
    pub column: usize,
}

/// One complete, unparsed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawCommand {
    /// The position of the command's first character.
    pub start: Position,
    /// The command, without surrounding whitespace or its terminator.
    pub text: String,
}

/// Splits incrementally arriving text into complete commands.
#[derive(Debug)]
pub struct Splitter {
    lexer: Lexer,
    at: Position,
    /// The start of the incomplete command.
    start: Position,
    current: String,
    /// Trailing whitespace, which becomes part of the command only if more text follows.
    whitespace: String,
}

/// A word of a plain command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Word {
    /// The word's byte offset in the command.
    pub start: usize,
    /// The word as typed, including quotes.
    pub raw: String,
    /// The word with its quotes and escapes resolved.
    pub text: String,
}

/// The classification of one character.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CharClass {
    /// Part of a word.
    Inside,
    /// Whitespace, or part of a comment.
    Blank,
    /// The end of a command.
    End,
}

/// The lexer's state: the open brackets, quote and comment.
#[derive(Debug, Default)]
struct Lexer {
    brackets: Vec<Position>,
    quote: Option<(char, Position)>,
    escaped: bool,
    comment: bool,
    /// Whether the previous character was part of a word.
    in_word: bool,
}

impl Lexer {
    fn step(&mut self, at: Position, c: char) -> CharClass {
        if self.comment {
            self.comment = c != '\n';
            return if self.comment {
                CharClass::Blank
            } else {
                CharClass::End
            };
        }
        if let Some((quote, _)) = self.quote {
            match c {
                _ if std::mem::take(&mut self.escaped) => {}
                '\\' if quote == '"' => self.escaped = true,
                c if c == quote => self.quote = None,
                _ => {}
            }
            return CharClass::Inside;
        }
        let in_brackets = !self.brackets.is_empty();
        let at_word_start = !std::mem::replace(&mut self.in_word, true);
        match c {
            '"' if in_brackets || at_word_start => self.quote = Some((c, at)),
            '\'' if !in_brackets && at_word_start => self.quote = Some((c, at)),
            '(' | '[' | '{' => self.brackets.push(at),
            ')' | ']' | '}' if in_brackets => {
                self.brackets.pop();
            }
            '#' if !in_brackets && at_word_start => {
                self.comment = true;
                self.in_word = false;
                return CharClass::Blank;
            }
            '\n' | ';' if !in_brackets => {
                self.in_word = false;
                return CharClass::End;
            }
            c if !in_brackets && c.is_whitespace() => {
                self.in_word = false;
                return CharClass::Blank;
            }
            _ => {}
        }
        CharClass::Inside
    }

    /// Returns the position of the first unclosed bracket or quote.
    fn unclosed(&self) -> Option<Position> {
        let bracket = self.brackets.first().copied();
        bracket.or(self.quote.map(|(_, position)| position))
    }
}

impl Default for Splitter {
    fn default() -> Self {
        let first = Position { line: 1, column: 1 };
        Splitter {
            lexer: Lexer::default(),
            at: first,
            start: first,
            current: String::new(),
            whitespace: String::new(),
        }
    }
}

impl Splitter {
    /// Consumes more text, and returns the commands that it completes.
    pub fn push(&mut self, text: &str) -> Vec<RawCommand> {
        let mut complete = Vec::new();
        for c in text.chars() {
            match self.lexer.step(self.at, c) {
                CharClass::Inside => {
                    if self.current.is_empty() {
                        self.start = self.at;
                        self.whitespace.clear();
                    }
                    self.current.push_str(&self.whitespace);
                    self.whitespace.clear();
                    self.current.push(c);
                }
                CharClass::Blank => self.whitespace.push(c),
                CharClass::End => complete.extend(self.take_command()),
            }
            match c {
                '\n' => {
                    self.at.line += 1;
                    self.at.column = 1;
                }
                _ => self.at.column += 1,
            }
        }
        complete
    }

    /// Returns the position of an unclosed bracket or quote, which requires more input.
    pub fn unclosed(&self) -> Option<Position> {
        self.lexer.unclosed()
    }

    /// Returns the size of the incomplete command in bytes.
    pub fn bytes(&self) -> usize {
        self.current.len() + self.whitespace.len()
    }

    /// Ends the input and returns the last command, if any.
    ///
    /// # Errors
    /// The position of an unclosed bracket or quote.
    pub fn finish(mut self) -> Result<Option<RawCommand>, Position> {
        match self.unclosed() {
            Some(position) => Err(position),
            None => Ok(self.take_command()),
        }
    }

    fn take_command(&mut self) -> Option<RawCommand> {
        self.whitespace.clear();
        let text = std::mem::take(&mut self.current);
        let start = self.start;
        (!text.is_empty()).then_some(RawCommand { start, text })
    }
}

impl RawCommand {
    /// Converts a column of [`super::parse::ParseError`] into a position in the whole input.
    pub fn position(&self, column: usize) -> Position {
        let mut position = self.start;
        for c in self.text.chars().take(column.saturating_sub(1)) {
            match c {
                '\n' => {
                    position.line += 1;
                    position.column = 1;
                }
                _ => position.column += 1,
            }
        }
        position
    }
}

/// Splits a plain command into words.
pub fn words(command: &str) -> Vec<Word> {
    let mut lexer = Lexer::default();
    let nowhere = Position { line: 1, column: 1 };
    let mut words = Vec::new();
    let mut start: Option<usize> = None;
    for (at, c) in command.char_indices() {
        match (lexer.step(nowhere, c), start) {
            (CharClass::Inside, None) => start = Some(at),
            (CharClass::Inside, Some(_)) | (_, None) => {}
            (_, Some(from)) => {
                words.push(word(from, &command[from..at]));
                start = None;
            }
        }
    }
    words.extend(start.map(|from| word(from, &command[from..])));
    words
}

fn word(start: usize, raw: &str) -> Word {
    let literal = raw
        .strip_prefix('\'')
        .and_then(|rest| rest.strip_suffix('\''));
    let json = || serde_json::from_str::<String>(raw).ok();
    let text = literal.map(str::to_owned).or_else(json);
    Word {
        start,
        raw: raw.to_owned(),
        text: text.unwrap_or_else(|| raw.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn split(text: &str) -> Vec<String> {
        let mut splitter = Splitter::default();
        let mut commands = splitter.push(text);
        commands.extend(splitter.finish().unwrap());
        commands.into_iter().map(|piece| piece.text).collect()
    }

    fn texts(command: &str) -> Vec<String> {
        words(command).into_iter().map(|word| word.text).collect()
    }

    #[test]
    fn commands_end_at_unquoted_line_ends_and_semicolons() {
        assert_eq!(split("a 1; b\n\n c ;"), ["a 1", "b", "c"]);
        assert_eq!(
            split("echo({\n\"a\": \";)\"\n})"),
            ["echo({\n\"a\": \";)\"\n})"]
        );
        assert_eq!(split("put k 'a;b' ;x"), ["put k 'a;b'", "x"]);
        assert_eq!(split("a # b; c\nd#e"), ["a", "d#e"]);
        assert_eq!(split("put k it's; get k"), ["put k it's", "get k"]);
    }

    #[test]
    fn unclosed_command_waits_for_more_input() {
        let mut splitter = Splitter::default();
        assert_eq!(splitter.push("a\n  put(\"x\",\n").len(), 1);
        assert_eq!(splitter.unclosed(), Some(Position { line: 2, column: 6 }));
        let more = splitter.push("1); b");
        assert_eq!(more[0].text, "put(\"x\",\n1)");
        assert_eq!(more[0].start, Position { line: 2, column: 3 });
        assert_eq!(more[0].position(11), Position { line: 3, column: 2 });
        assert_eq!(splitter.finish().unwrap().unwrap().text, "b");
        let unclosed = |text: &str| {
            let mut splitter = Splitter::default();
            splitter.push(text);
            splitter.finish().unwrap_err().column
        };
        assert_eq!(unclosed("put k \"a\\\""), 7);
        assert_eq!(unclosed("put k 'a"), 7);
    }

    #[test]
    fn words_are_unquoted() {
        assert_eq!(texts("put  'a b' \"c\\n\" d"), ["put", "a b", "c\n", "d"]);
        assert_eq!(
            texts("put k {\"a\": [1, 2]} x"),
            ["put", "k", "{\"a\": [1, 2]}", "x"]
        );
    }

    proptest! {
        #[test]
        fn commands_and_words_are_substrings(text in "[-a \n;#'\"\\\\(){}\\[\\]é]{0,60}") {
            let mut splitter = Splitter::default();
            let mut commands = splitter.push(&text);
            commands.extend(splitter.finish().ok().flatten());
            for piece in &commands {
                prop_assert!(text.contains(&piece.text));
                prop_assert_eq!(piece.text.trim(), &piece.text);
                for word in words(&piece.text) {
                    prop_assert_eq!(&piece.text[word.start..][..word.raw.len()], word.raw);
                }
            }
        }

        #[test]
        fn chunking_does_not_change_the_result(text in "[a \n;\"(){}]{0,40}", cut in 0usize..41) {
            let cut = cut.min(text.len());
            let mut splitter = Splitter::default();
            let mut commands = splitter.push(&text[..cut]);
            commands.extend(splitter.push(&text[cut..]));
            prop_assert_eq!(commands, Splitter::default().push(&text));
        }
    }
}
