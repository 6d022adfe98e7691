//! Reads and parses the lines of an import on a separate thread, so that a slow pipe does not delay
//! requests in flight.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::de::IgnoredAny;
use tokio::sync::mpsc;

use crate::backup::{self, Header, Trailer};
use crate::client::item::TypedItem;
use crate::failure::Failure;
use roundel_base::{limit, text};

/// The maximum size of a line, with room for a request and a version.
const LINE_BYTES_MAX: u64 = 2 * limit::MESSAGE_BYTES_MAX as u64;
/// The import ends after this many bytes, or lines, without a valid one.
const INVALID_BYTES_MAX: u64 = 8 * LINE_BYTES_MAX;
const INVALID_LINES_MAX: u64 = 100_000;
/// The maximum number of parsed lines in the channel to the importer.
const READ_AHEAD_MAX: usize = 16;
/// Compressed formats: magic bytes, name, and the command that decompresses them.
const COMPRESSED: [(&[u8], &str, &str); 5] = [
    (b"\x1f\x8b", "gzip", "gzip -dc"),
    (b"\xfd7zXZ", "xz", "xz -dc"),
    (b"\x28\xb5\x2f\xfd", "zstd", "zstd -dc"),
    (b"BZh", "bzip2", "bzip2 -dc"),
    (b"PK\x03\x04", "zip", "unzip -p"),
];

/// A non-blank line of the input.
#[derive(Debug)]
pub struct Line {
    /// The line number, counted from 1.
    pub number: u64,
    /// The number of input bytes up to the end of this line.
    pub read: u64,
    /// The parsed line, or the reason why it cannot be parsed.
    pub content: Result<Content, String>,
    /// The members of an item that the import does not know.
    pub unknown: Vec<String>,
}

/// A parsed line.
#[derive(Debug)]
pub enum Content {
    Item(TypedItem),
    Header(Header),
    Trailer(Trailer),
}

/// The lines that the reading thread has parsed.
pub struct Lines {
    receiver: mpsc::Receiver<Result<Line, Failure>>,
    /// Lines taken from the channel, the next one last.
    received: Vec<Result<Line, Failure>>,
}

impl Lines {
    /// Returns the next line, or `None` at the end of the input. An error is the last item.
    pub async fn next(&mut self) -> Option<Result<Line, Failure>> {
        if self.received.is_empty() {
            // Emptying the channel at once wakes the thread once, and not for every line.
            self.receiver
                .recv_many(&mut self.received, READ_AHEAD_MAX)
                .await;
            self.received.reverse();
        }
        self.received.pop()
    }
}

/// Reads lines until the input ends or the result is dropped.
pub fn read_ahead(input: Box<dyn Read + Send>) -> Lines {
    let (lines, receiver) = mpsc::channel(READ_AHEAD_MAX);
    std::thread::spawn(move || {
        if let Err(failure) = read(
            BufReader::new(LineEnds {
                input,
                is_after_cr: false,
            }),
            &lines,
        ) {
            // If the receiver is gone, the import has already ended.
            let _ = lines.blocking_send(Err(failure));
        }
    });
    Lines {
        receiver,
        received: Vec::new(),
    }
}

/// Turns CR and CRLF into LF. JSON has no CR inside a string.
struct LineEnds<R> {
    input: R,
    is_after_cr: bool,
}

impl<R: Read> Read for LineEnds<R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        loop {
            let (read, mut kept) = (self.input.read(buffer)?, 0);
            for index in 0..read {
                let byte = buffer[index];
                buffer[kept] = if byte == b'\r' { b'\n' } else { byte };
                kept += usize::from(byte != b'\n' || !self.is_after_cr);
                self.is_after_cr = byte == b'\r';
            }
            if kept > 0 || read == 0 {
                return Ok(kept);
            }
        }
    }
}

fn read(
    mut input: impl BufRead,
    lines: &mpsc::Sender<Result<Line, Failure>>,
) -> Result<(), Failure> {
    let unreadable =
        |number| move |error| Failure::failed(format!("line {number} cannot be read: {error}"));
    let first = input.fill_buf().map_err(unreadable(1))?;
    if let Some(failure) = detect_wrong_format(first) {
        return Err(failure);
    }
    let bom_len = first.len() - text::without_mark(first).len();
    input.consume(bom_len);
    let mut total = bom_len as u64;
    let (mut line, mut valid_bytes, mut valid_lines) = (Vec::new(), 0, 0);
    for number in 1u64.. {
        line.clear();
        let read = (&mut input)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)
            .map_err(unreadable(number))?;
        if read == 0 {
            break;
        }
        total += read as u64;
        let content = parse(&line).transpose();
        if !line.ends_with(b"\n") && read as u64 == LINE_BYTES_MAX {
            total +=
                skip_line(&mut (&mut input).take(INVALID_BYTES_MAX)).map_err(unreadable(number))?;
        }
        if matches!(content, Some(Ok(_))) {
            (valid_bytes, valid_lines) = (total, number);
        } else if total - valid_bytes > INVALID_BYTES_MAX
            || number - valid_lines > INVALID_LINES_MAX
        {
            return Err(Failure::usage(
                format!(
                    "from line {} on, the input has no item, so the rest was not read",
                    valid_lines + 1
                ),
                "give a file from `roundel backup` or `roundel export`; `roundel cp` stores \
                 other files",
            ));
        }
        let Some(content) = content else {
            continue;
        };
        if matches!(&content, Ok(Content::Header(it)) if it.backup != backup::FORMAT) {
            let what = "this backup was written by a newer release of roundel";
            return Err(Failure::usage(what, "update roundel, and import again"));
        }
        // Without its header a backup would be imported as plain items, which fire triggers.
        if let (Err(why), true) = (&content, is_header(&line)) {
            return Err(Failure::usage(
                format!("line {number}, the header of the backup, cannot be read: {why}"),
                "correct the line and import again; to restore only the items, delete the line \
                 and use --no-triggers",
            ));
        }
        let line = Line {
            number,
            read: total,
            unknown: unknown_members(&content, &line),
            content,
        };
        if lines.blocking_send(Ok(line)).is_err() {
            break;
        }
    }
    Ok(())
}

fn unknown_members(content: &Result<Content, String>, line: &[u8]) -> Vec<String> {
    if !matches!(content, Ok(Content::Item(_))) {
        return Vec::new();
    }
    let members: BTreeMap<String, IgnoredAny> =
        serde_json::from_slice(text::without_mark(line).trim_ascii_end()).unwrap_or_default();
    let is_unknown = |name: &String| !TypedItem::MEMBERS.contains(&name.as_str());
    members.into_keys().filter(is_unknown).collect()
}

/// Whether a line begins like the header of a backup.
fn is_header(line: &[u8]) -> bool {
    let members = text::without_mark(line)
        .trim_ascii_start()
        .strip_prefix(b"{");
    members.is_some_and(|it| it.trim_ascii_start().starts_with(b"\"backup\""))
}

/// Recognises a file of the wrong format by its first bytes, and returns the error for it.
fn detect_wrong_format(first: &[u8]) -> Option<Failure> {
    if let Some((_, format_name, command)) = COMPRESSED
        .iter()
        .find(|(start, ..)| first.starts_with(start))
    {
        return Some(Failure::usage(
            format!("the input is compressed with {format_name}"),
            format!("decompress it first: {command} FILE | roundel import"),
        ));
    }
    if text::is_utf16(first) {
        return Some(Failure::usage(
            "the input is encoded as UTF-16",
            "save it as UTF-8, and import again",
        ));
    }
    let first = text::without_mark(first).trim_ascii_start();
    first.starts_with(b"[").then(|| {
        Failure::usage(
            "the input is a JSON array, but import expects one JSON object per line",
            "convert it first: jq -c '.[]' FILE | roundel import",
        )
    })
}

/// Parses a line. Returns `None` for a blank one.
fn parse(line: &[u8]) -> Result<Option<Content>, String> {
    // Concatenated files may have a byte order mark in the middle.
    let text = std::str::from_utf8(text::without_mark(line))
        .map_err(|_| "it is not UTF-8; save the file as UTF-8".to_owned())?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    if line.len() as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
        let mib = LINE_BYTES_MAX >> 20;
        return Err(format!("the line is longer than {mib} MiB"));
    }
    // Without the line ending, an error's position is within this line.
    let text = text.trim_end();
    let item: TypedItem = match serde_json::from_str(text) {
        Ok(item) => item,
        Err(error) => {
            let header = serde_json::from_str(text).map(Content::Header);
            let other = header.or_else(|_| serde_json::from_str(text).map(Content::Trailer));
            return other.map(Some).map_err(|_| error.to_string());
        }
    };
    match (&item.value, &item.value_base64) {
        (Some(_), None) => Ok(Some(Content::Item(item))),
        (None, Some(text)) if BASE64_STANDARD.decode(text).is_ok() => Ok(Some(Content::Item(item))),
        (None, Some(_)) => Err("value_base64 is not base64".to_owned()),
        _ => Err("it must have either value or value_base64".to_owned()),
    }
}

/// Skips the rest of a line, and returns the number of bytes skipped.
fn skip_line(input: &mut impl BufRead) -> std::io::Result<u64> {
    let mut skipped = 0;
    loop {
        let available = input.fill_buf()?;
        let end = available.iter().position(|byte| *byte == b'\n');
        let used = end.map_or(available.len(), |end| end + 1);
        let done = end.is_some() || used == 0;
        input.consume(used);
        skipped += used as u64;
        if done {
            return Ok(skipped);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_input_without_items_is_refused() {
        for byte in [0, b'\n', b' '] {
            let input = BufReader::new(std::io::repeat(byte));
            let failure = super::read(input, &mpsc::channel(1).0).unwrap_err();
            assert!(format!("{failure:?}").contains("from line 1 on"));
        }
    }

    #[test]
    fn invalid_line_is_reported_with_its_reason() {
        let why = |line: &str| parse(line.as_bytes()).unwrap_err();
        assert!(why("{\"key\":\"k\"}").contains("either value"));
        assert!(why("{\"key\":\"k\",\"value\":1,\"value_base64\":\"\"}").contains("either value"));
        assert!(why("{\"key\":\"k\",\"value_base64\":\"?\"}").contains("not base64"));
        assert!(why("{\"value\":1}").contains("key"));
        assert!(why("hello").contains("expected"));
        assert!(parse(b"\xff").unwrap_err().contains("UTF-8"));
    }

    #[test]
    fn blank_lines_and_versions_are_accepted() {
        assert!(parse(b" \r\n").unwrap().is_none());
        let item = parse(b"{\"key\":\"k\",\"value\":null,\"version\":\"v\"}\n").unwrap();
        let Some(Content::Item(item)) = item else {
            panic!("{item:?}");
        };
        assert_eq!(item.value.unwrap().get(), "null");
    }

    #[test]
    fn the_rest_of_a_line_is_skipped_to_its_end() {
        let mut input = BufReader::with_capacity(4, &b"long line\nnext"[..]);
        assert_eq!(skip_line(&mut input).unwrap(), 10);
        let mut rest = String::new();
        input.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, "next");
        skip_line(&mut input).unwrap();
    }

    #[test]
    fn every_kind_of_line_end_counts_once() {
        let input = b"a\rb\r".chain(&b"\n"[..]).chain(&b"c\n\r\nd"[..]);
        let text = std::io::read_to_string(LineEnds {
            input,
            is_after_cr: false,
        });
        assert_eq!(text.unwrap(), "a\nb\nc\n\nd");
    }

    #[test]
    fn wrong_file_format_is_named() {
        let message =
            |bytes: &[u8]| detect_wrong_format(bytes).map(|failure| failure.what().to_owned());
        assert!(message(b"\x1f\x8b\x08\x00").unwrap().contains("gzip"));
        assert!(message(b"PK\x03\x04..").unwrap().contains("zip"));
        assert!(message(b"\xff\xfe{\0").unwrap().contains("UTF-16"));
        assert!(message(b"{\0\"\0k\0").unwrap().contains("UTF-16"));
        assert!(message(b"\xef\xbb\xbf\n [{").unwrap().contains("array"));
        assert_eq!(message(b"\xef\xbb\xbf{\"key\":1}"), None);
        assert_eq!(message(b""), None);
    }
}
