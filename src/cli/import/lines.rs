//! The lines of an import, read ahead by a thread of their own: a slow pipe keeps no request
//! waiting that was made already.

use std::io::{BufRead, BufReader, Read};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tokio::sync::mpsc;

use crate::backup::{self, Header, Trailer};
use crate::client::shape::Item;
use crate::failure::Failure;
use roundel_base::{limit, text};

/// Bytes of a line: a request and a version.
const LINE_BYTES_MAX: u64 = 2 * limit::MESSAGE_BYTES_MAX as u64;
/// Lines that were read and not taken.
const AHEAD_MAX: usize = 16;
/// What packed files begin with, what packs them, and how they are unpacked.
const PACKED: [(&[u8], &str, &str); 5] = [
    (b"\x1f\x8b", "gzip", "gzip -dc"),
    (b"\xfd7zXZ", "xz", "xz -dc"),
    (b"\x28\xb5\x2f\xfd", "zstd", "zstd -dc"),
    (b"BZh", "bzip2", "bzip2 -dc"),
    (b"PK\x03\x04", "zip", "unzip -p"),
];

/// A line that says something.
#[derive(Debug)]
pub struct Line {
    /// Counted from 1.
    pub number: u64,
    /// Bytes up to its end.
    pub read: u64,
    /// The parsed line, or the reason why it cannot be parsed.
    pub content: Result<Content, String>,
}

/// A parsed line.
#[derive(Debug)]
pub enum Content {
    Item(Item),
    Header(Header),
    Trailer(Trailer),
}

/// Reads lines until the receiver is gone; a failure is the last thing it gets.
pub fn read_ahead(from: Box<dyn Read + Send>) -> mpsc::Receiver<Result<Line, Failure>> {
    let (lines, taken) = mpsc::channel(AHEAD_MAX);
    std::thread::spawn(move || {
        if let Err(failure) = read(BufReader::new(from), &lines) {
            // Nobody waits any more: the import has ended before.
            let _ = lines.blocking_send(Err(failure));
        }
    });
    taken
}

fn read(
    mut from: impl BufRead,
    lines: &mpsc::Sender<Result<Line, Failure>>,
) -> Result<(), Failure> {
    let unreadable =
        |number| move |error| Failure::failed(format!("line {number} cannot be read: {error}"));
    let first = from.fill_buf().map_err(unreadable(1))?;
    if let Some(failure) = foreign(first) {
        return Err(failure);
    }
    let mark = first.len() - text::without_mark(first).len();
    from.consume(mark);
    let mut total = mark as u64;
    let mut line = Vec::new();
    for number in 1u64.. {
        line.clear();
        let read = (&mut from)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)
            .map_err(unreadable(number))?;
        if read == 0 {
            break;
        }
        total += read as u64;
        let content = parse(&line).transpose();
        if !line.ends_with(b"\n") && read as u64 == LINE_BYTES_MAX {
            total += skip_line(&mut from).map_err(unreadable(number))?;
        }
        let Some(content) = content else {
            continue;
        };
        if matches!(&content, Ok(Content::Header(it)) if it.backup != backup::FORMAT) {
            let what = "this backup was written by newer software";
            return Err(Failure::usage(what, "update roundel, and import again"));
        }
        // Without its header a backup would be imported as plain items, which fire triggers.
        if let (Err(why), true) = (&content, is_header(&line)) {
            return Err(Failure::usage(
                format!("line {number}, the header of the backup, cannot be read: {why}"),
                "correct it and import again; to store only the items, remove that line and use \
                 --no-triggers",
            ));
        }
        let line = Line {
            number,
            read: total,
            content,
        };
        if lines.blocking_send(Ok(line)).is_err() {
            break;
        }
    }
    Ok(())
}

/// Whether a line begins like the header of a backup.
fn is_header(line: &[u8]) -> bool {
    let members = text::without_mark(line)
        .trim_ascii_start()
        .strip_prefix(b"{");
    members.is_some_and(|it| it.trim_ascii_start().starts_with(b"\"backup\""))
}

/// Why a file that begins so is no list of items at all.
fn foreign(first: &[u8]) -> Option<Failure> {
    if let Some((_, by, with)) = PACKED.iter().find(|(start, ..)| first.starts_with(start)) {
        return Some(Failure::usage(
            format!("this is packed by {by}"),
            format!("unpack it on its way: {with} FILE | roundel import"),
        ));
    }
    if text::is_utf16(first) {
        return Some(Failure::usage(
            "this is saved as UTF-16",
            "save it as UTF-8, and import again",
        ));
    }
    let first = text::without_mark(first).trim_ascii_start();
    first.starts_with(b"[").then(|| {
        Failure::usage(
            "this is one JSON array, and an import has an item a line",
            "cut it into lines on its way: jq -c '.[]' FILE | roundel import",
        )
    })
}

/// Reads a line; a blank one is none.
fn parse(line: &[u8]) -> Result<Option<Content>, String> {
    // Files that were joined have a mark in the middle.
    let text = std::str::from_utf8(text::without_mark(line))
        .map_err(|_| "it is not UTF-8; save the file as UTF-8".to_owned())?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    if line.len() as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
        return Err("it is longer than any item".to_owned());
    }
    let item: Item = match serde_json::from_str(text) {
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

/// Passes over the rest of a line, and says how much that was.
fn skip_line(from: &mut impl BufRead) -> std::io::Result<u64> {
    let mut skipped = 0;
    loop {
        let available = from.fill_buf()?;
        let end = available.iter().position(|byte| *byte == b'\n');
        let used = end.map_or(available.len(), |end| end + 1);
        let done = end.is_some() || used == 0;
        from.consume(used);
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
    fn a_line_says_what_is_wrong_with_it() {
        let why = |line: &str| parse(line.as_bytes()).unwrap_err();
        assert!(why("{\"key\":\"k\"}").contains("either value"));
        assert!(why("{\"key\":\"k\",\"value\":1,\"value_base64\":\"\"}").contains("either value"));
        assert!(why("{\"key\":\"k\",\"value_base64\":\"?\"}").contains("not base64"));
        assert!(why("{\"value\":1}").contains("key"));
        assert!(why("hello").contains("expected"));
        assert!(parse(b"\xff").unwrap_err().contains("UTF-8"));
    }

    #[test]
    fn blank_lines_and_versions_are_passed_over() {
        assert!(parse(b" \r\n").unwrap().is_none());
        let item = parse(b"{\"key\":\"k\",\"value\":null,\"version\":\"v\"}\n").unwrap();
        let Some(Content::Item(item)) = item else {
            panic!("{item:?}");
        };
        assert_eq!(item.value.unwrap().get(), "null");
    }

    #[test]
    fn the_rest_of_a_line_is_skipped_to_its_end() {
        let mut from = BufReader::with_capacity(4, &b"long line\nnext"[..]);
        assert_eq!(skip_line(&mut from).unwrap(), 10);
        let mut rest = String::new();
        from.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, "next");
        skip_line(&mut from).unwrap();
    }

    #[test]
    fn a_file_of_another_kind_is_named_with_what_makes_it_one() {
        let said = |bytes: &[u8]| foreign(bytes).map(|failure| failure.what().to_owned());
        assert!(said(b"\x1f\x8b\x08\x00").unwrap().contains("gzip"));
        assert!(said(b"PK\x03\x04..").unwrap().contains("zip"));
        assert!(said(b"\xff\xfe{\0").unwrap().contains("UTF-16"));
        assert!(said(b"{\0\"\0k\0").unwrap().contains("UTF-16"));
        assert!(said(b"\xef\xbb\xbf\n [{").unwrap().contains("array"));
        assert_eq!(said(b"\xef\xbb\xbf{\"key\":1}"), None);
        assert_eq!(said(b""), None);
    }
}
