//! The local path of a key, and the key of a local path.
//!
//! A key is any text, but a path has rules. What a path cannot hold is written with *marks*, which
//! ordinary file names do not contain:
//!
//! | In the key | In the path |
//! |---|---|
//! | an empty name, `.` or `..` between slashes | `%{}`, `%{}.`, `%{}..` |
//! | a control character | its code: `%{0A}` |
//! | a `%` that would begin a mark | `%{25}` |
//! | a file whose key is also a folder | `NAME%{file}` |
//! | a name of more than 255 bytes | nested folders whose names end in `%{+}` |
//!
//! [`key_of`] undoes [`path_of`], so different keys have different paths. No path is absolute, and
//! none has a component `.` or `..`.

use std::fmt::Write;

/// Bytes of a file name on Linux.
const NAME_BYTES_MAX: usize = 255;
const NOTHING: &str = "%{}";
const FILE: &str = "%{file}";
const CONTINUED: &str = "%{+}";
/// Begins the name of an unfinished download. No key has such a path.
pub(crate) const PART: &str = "%{part}";

/// Returns the relative path for a key. `is_also_folder` says that other keys start with `key/`.
pub(crate) fn path_of(key: &str, is_also_folder: bool) -> String {
    let mut path = String::with_capacity(key.len());
    let mut segments = key.split('/').peekable();
    while let Some(segment) = segments.next() {
        let is_last = segments.peek().is_none();
        let mut name = escape(segment);
        if is_last && is_also_folder {
            name.push_str(FILE);
        }
        let mut rest = name.as_str();
        while rest.len() > NAME_BYTES_MAX {
            let mut ends = (0..=NAME_BYTES_MAX - CONTINUED.len()).rev();
            let end = ends.find(|end| rest.is_char_boundary(*end)).unwrap_or(0);
            path.extend([&rest[..end], CONTINUED, "/"]);
            rest = &rest[end..];
        }
        path.extend([rest, if is_last { "" } else { "/" }]);
    }
    path
}

/// Returns the key for a relative path. Text that is not a mark is kept.
pub(super) fn key_of(path: &str) -> String {
    let joined = path.replace("%{+}/", "");
    let (mut key, mut rest) = (String::with_capacity(path.len()), joined.as_str());
    while let Some(first) = rest.chars().next() {
        let (meaning, length) = mark(rest).unwrap_or((Some(first), first.len_utf8()));
        key.extend(meaning);
        rest = &rest[length..];
    }
    key
}

fn escape(segment: &str) -> String {
    if matches!(segment, "" | "." | "..") {
        return format!("{NOTHING}{segment}");
    }
    let mut name = String::with_capacity(segment.len());
    for (at, character) in segment.char_indices() {
        if character.is_control() || mark(&segment[at..]).is_some() {
            // Writing to a `String` cannot fail.
            let _ = write!(name, "%{{{:02X}}}", u32::from(character));
        } else {
            name.push(character);
        }
    }
    name
}

/// If `text` starts with a mark, returns the character that it stands for, if any, and its length.
fn mark(text: &str) -> Option<(Option<char>, usize)> {
    let rest = text.strip_prefix("%{")?;
    let mut empty = [NOTHING, FILE, CONTINUED, PART].into_iter();
    if let Some(mark) = empty.find(|mark| text.starts_with(mark)) {
        return Some((None, mark.len()));
    }
    let digits = rest.get(..3)?.strip_suffix('}')?;
    let is_hex = |digit| matches!(digit, b'0'..=b'9' | b'A'..=b'F');
    let code = u8::from_str_radix(digits, 16).ok();
    let character = char::from(code.filter(|_| digits.bytes().all(is_hex))?);
    let is_escaped = character == '%' || character.is_control() && character != '\0';
    is_escaped.then_some((Some(character), "%{00}".len()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ordinary_names_are_unchanged() {
        let longest = "x".repeat(NAME_BYTES_MAX);
        for name in [
            "a+b (1)",
            "Ünï/.git",
            "100%",
            "a%2Fb",
            "%{x}%{2F}",
            "...",
            &longest,
        ] {
            assert_eq!(path_of(name, false), name);
            assert_eq!(key_of(name), name);
        }
    }

    #[test]
    fn unusual_keys_have_the_documented_paths() {
        for (key, path) in [
            ("a//b", "a/%{}/b"),
            ("a/", "a/%{}"),
            ("/abs", "%{}/abs"),
            ("../x", "%{}../x"),
            ("a\nb", "a%{0A}b"),
            ("%{0A}", "%{25}{0A}"),
        ] {
            assert_eq!(path_of(key, false), path);
        }
        assert_eq!(path_of("a", true), "a%{file}");
    }

    proptest! {
        #[test]
        fn every_key_has_a_safe_path_and_comes_back(
            key in "(/|\\.|%|\\{|\\}|\\+|%\\{|0A|25|file|part|\n|\u{85}|ü|é{60}|x{120}){0,14}",
            is_also_folder: bool,
        ) {
            let path = path_of(&key, is_also_folder);
            prop_assert_eq!(key_of(&path), key.as_str());
            for name in path.split('/') {
                prop_assert!(!matches!(name, "" | "." | "..") && name.len() <= NAME_BYTES_MAX);
                prop_assert!(!name.contains(char::is_control) && !name.starts_with(PART));
            }
            let below = path_of(&format!("{key}/x"), false);
            let folder = format!("{}/", path_of(&key, true));
            prop_assert!(!below.starts_with(&folder));
        }
    }
}
