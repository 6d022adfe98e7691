//! The line protocol of the message log, as clients and daemons speak it.
//!
//! ```text
//! client   HELLO · KEEPALIVE · QUIT · SHUTDOWN · text · MSG text
//! daemon   HELLO · KEEPALIVE · a wrapping digit (0, 1 or 2) and text
//! ```
//!
//! A line ends with CRLF or LF and has less than 512 bytes. Commands are case-insensitive. Source:
//! pzog's description of its protocol, and the program itself.

use roundel_base::limit;

/// The reply to a message and to HELLO.
pub const OK: &[u8] = b"ok\r\n";
/// The reply to KEEPALIVE.
pub const ACK: &[u8] = b"ack\r\n";

/// A parsed line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// HELLO: a greeting without any effect.
    Hello,
    /// KEEPALIVE: keeps the connection open.
    KeepAlive,
    /// QUIT or SHUTDOWN: closes the connection. SHUTDOWN does not stop the board.
    Quit,
    /// A message for the log.
    Text(String),
}

/// Why a received line is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LineError {
    /// The line has 512 bytes or more.
    #[error("too long")]
    Length,
    /// The connection ended before the line did.
    #[error("without its end")]
    End,
    /// The line is not UTF-8.
    #[error("not UTF-8")]
    Encoding,
    /// The message is empty or only white space.
    #[error("empty")]
    Empty,
    /// A daemon's message lacks the leading wrapping digit.
    #[error("without a wrapping digit")]
    Wrapping,
}

/// Parses a line from a client. `line` includes the line ending.
///
/// # Errors
/// [`LineError`].
pub fn read(line: &[u8]) -> Result<Line, LineError> {
    if line.len() >= limit::LOG_LINE_BYTES_MAX {
        return Err(LineError::Length);
    }
    let text = line.strip_suffix(b"\n").ok_or(LineError::End)?;
    let text = text.strip_suffix(b"\r").unwrap_or(text);
    let text = std::str::from_utf8(text).map_err(|_| LineError::Encoding)?;
    let is = |word: &str| text.trim_end().eq_ignore_ascii_case(word);
    if is("HELLO") {
        return Ok(Line::Hello);
    } else if is("KEEPALIVE") {
        return Ok(Line::KeepAlive);
    } else if is("QUIT") || is("SHUTDOWN") {
        return Ok(Line::Quit);
    }
    let (word, rest) = text.split_at_checked(4).unwrap_or((text, ""));
    let text = if word.eq_ignore_ascii_case("MSG ") {
        rest
    } else {
        text
    };
    match text.trim().is_empty() {
        true => Err(LineError::Empty),
        false => Ok(Line::Text(text.to_owned())),
    }
}

/// Parses a line from a third-party daemon. The wrapping digit selects where that daemon forwards
/// the message. It is dropped, because a board decides on forwarding by other means.
///
/// # Errors
/// [`LineError`].
pub fn read_daemon(line: &[u8]) -> Result<Line, LineError> {
    match read(line)? {
        Line::Text(text) => match text.split_at_checked(1) {
            Some(("0" | "1" | "2", rest)) if !rest.is_empty() => Ok(Line::Text(rest.to_owned())),
            _ => Err(LineError::Wrapping),
        },
        other => Ok(other),
    }
}

/// Encodes a message for a third-party daemon, with the wrapping digit 0: do not forward.
pub fn to_daemon(text: &str) -> Vec<u8> {
    format!("0{text}\r\n").into_bytes()
}

/// Escapes text for a log, so that it is one line and has nothing that a terminal would interpret.
pub fn plain(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for character in text.chars() {
        match character.is_control() || is_layout_control(character) {
            true => plain.extend(character.escape_unicode()),
            false => plain.push(character),
        }
    }
    plain
}

/// Whether the character is a Unicode line or paragraph separator, or a bidirectional control.
fn is_layout_control(character: char) -> bool {
    matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn client_lines_parse_in_both_forms_and_any_case() {
        let text = |it: &str| Ok(Line::Text(it.to_owned()));
        for (line, expected) in [
            (&b"hello\r\n"[..], Ok(Line::Hello)),
            (b"Keepalive\n", Ok(Line::KeepAlive)),
            (b"QUIT\r\n", Ok(Line::Quit)),
            (b"shutdown\r\n", Ok(Line::Quit)),
            (b"the door is open\r\n", text("the door is open")),
            (b"MSG the door is open\n", text("the door is open")),
            (b"msg  two\r\n", text(" two")),
            (b"hello world\r\n", text("hello world")),
            ("Tür\r\n".as_bytes(), text("Tür")),
            (b"\r\n", Err(LineError::Empty)),
            (b"MSG \n", Err(LineError::Empty)),
            (b"no end", Err(LineError::End)),
            (b"\xff\r\n", Err(LineError::Encoding)),
        ] {
            assert_eq!(read(line), expected, "{}", line.escape_ascii());
        }
        let long = [vec![b'a'; 510], b"\r\n".to_vec()].concat();
        assert_eq!(read(&long), Err(LineError::Length));
        assert!(read(&long[1..]).is_ok());
    }

    #[test]
    fn daemon_lines_need_a_wrapping_digit() {
        assert_eq!(read_daemon(b"2hello\r\n"), Ok(Line::Text("hello".into())));
        assert_eq!(read_daemon(b"hello there\r\n"), Err(LineError::Wrapping));
        assert_eq!(read_daemon(b"KEEPALIVE\r\n"), Ok(Line::KeepAlive));
        assert_eq!(
            read_daemon(&to_daemon("7 lamps")),
            Ok(Line::Text("7 lamps".into()))
        );
    }

    #[test]
    fn terminal_controls_are_escaped() {
        assert_eq!(plain("a\u{1b}[2Jb\u{202e}"), "a\\u{1b}[2Jb\\u{202e}");
        assert_eq!(plain("Tür 5"), "Tür 5");
    }

    proptest! {
        #[test]
        fn parser_never_panics(line in proptest::collection::vec(any::<u8>(), 0..600)) {
            let _ = (read(&line), read_daemon(&line));
        }
    }
}
