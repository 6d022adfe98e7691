//! The names in an archive. A name stays exact if the system that unpacks it can store it.
//!
//! Otherwise its invalid characters are percent-encoded, and it is shortened if it is too long. A
//! name that the system would take for another in its folder gets a number.
//!
//! Source: Microsoft's "Naming Files, Paths, and Namespaces".

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};
use std::str::FromStr;

use unicode_normalization::UnicodeNormalization;

/// The longest name: in bytes on Linux, and in units of UTF-16 elsewhere.
const NAME_LENGTH_MAX: usize = 255;
/// A longer end of a name is not treated as its extension.
const EXTENSION_BYTES_MAX: usize = 16;

/// The rules for the names of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum System {
    /// A name is any bytes.
    Linux,
    /// A name is Unicode, whose case and composition are ignored. Phones have these rules too.
    Macos,
    /// As on macOS, and some characters and names are reserved.
    Windows,
}

/// The parameter `system` has no known value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no such system; give system=linux, system=macos or system=windows")]
pub struct UnknownSystem;

/// The paths of the entries of one folder.
pub struct Folder {
    /// Empty, or with its slash.
    path: Vec<u8>,
    /// The names that had to change, by their position.
    changed: HashMap<usize, String>,
}

impl System {
    /// Returns the system that a `User-Agent` names. curl names none, and gets exact names.
    pub(super) fn of_browser(agent: &str) -> Self {
        let has = |word: &str| agent.contains(word);
        match () {
            () if has("Windows") => System::Windows,
            () if has("Mac OS") || has("Android") => System::Macos,
            () => System::Linux,
        }
    }

    fn length(self, name: &str) -> usize {
        match self {
            System::Linux => name.len(),
            _ => name.encode_utf16().count(),
        }
    }

    fn can_store(self, name: &[u8]) -> bool {
        match str::from_utf8(name) {
            Ok(text) => self.length(text) <= NAME_LENGTH_MAX && self.escape(name) == text,
            Err(_) if self == System::Linux => {
                name.len() <= NAME_LENGTH_MAX && self.can_store(&ascii_only(name))
            }
            Err(_) => false,
        }
    }

    /// Returns a text that is valid as a name, apart from its length.
    fn escape(self, name: &[u8]) -> String {
        let is_windows = self == System::Windows;
        // No archive may leave its folder, even if it is unpacked on Windows after all.
        let is_dots = |part: &[u8]| part.starts_with(b"..") && part[2..].trim_ascii().is_empty();
        let has_parent = name.split(|it| *it == b'\\').any(is_dots);
        let is_only_dots = name == b"." || is_dots(name);
        let mut text = String::with_capacity(name.len());
        let encode = |text: &mut String, byte: u8| _ = write!(text, "%{byte:02X}");
        for chunk in name.utf8_chunks() {
            for character in chunk.valid().chars() {
                let is_reserved = match character {
                    '/' | '\0' => true,
                    '\\' => is_windows || has_parent,
                    '<' | '>' | ':' | '"' | '|' | '?' | '*' | '\x01'..'\x20' => is_windows,
                    _ => is_only_dots,
                };
                match is_reserved {
                    true => encode(&mut text, character as u8),
                    false => text.push(character),
                }
            }
            chunk.invalid().iter().for_each(|it| encode(&mut text, *it));
        }
        if is_windows && let Some(last @ (b'.' | b' ')) = text.bytes().next_back() {
            text.pop();
            encode(&mut text, last);
        }
        match text.is_empty() {
            true => "%".to_owned(),
            false if is_windows && is_device(&text) => format!("_{text}"),
            false => text,
        }
    }

    /// Returns an escaped name within the length limit, with its number from 2 on.
    fn fit(self, name: &str, number: u32) -> String {
        let dot = name.rfind('.');
        let dot = dot.filter(|at| *at > 0 && name.len() - at <= EXTENSION_BYTES_MAX);
        let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
        let end = match number {
            1 => extension.to_owned(),
            _ => format!(" ({number}){extension}"),
        };
        if self.length(stem) + self.length(&end) <= NAME_LENGTH_MAX {
            return format!("{stem}{end}");
        }
        // The tilde keeps a shortened name from ending in a dot or a space.
        let room = NAME_LENGTH_MAX - 1 - end.len();
        format!("{}~{end}", &stem[..stem.floor_char_boundary(room)])
    }

    /// Returns what is equal for two names that the system takes for one.
    fn identity(self, name: &[u8]) -> Cow<'_, [u8]> {
        match str::from_utf8(name) {
            Ok(text) if self != System::Linux => {
                let lower = text.nfd().flat_map(char::to_lowercase);
                let upper = String::from_iter(lower.flat_map(char::to_uppercase));
                upper.into_bytes().into()
            }
            _ => name.into(),
        }
    }
}

impl FromStr for System {
    type Err = UnknownSystem;

    fn from_str(text: &str) -> Result<Self, UnknownSystem> {
        match text.to_ascii_lowercase().as_str() {
            "linux" => Ok(System::Linux),
            "macos" => Ok(System::Macos),
            "windows" => Ok(System::Windows),
            _ => Err(UnknownSystem),
        }
    }
}

impl Folder {
    /// Decides on the names in the folder at `path`, which is empty or ends with a slash.
    ///
    /// A valid name has precedence over a changed one, and an earlier name over a later one.
    pub fn new<'a>(system: System, path: Vec<u8>, names: impl Iterator<Item = &'a [u8]>) -> Self {
        // The hash of each name, and the last number that was tried for it. If two hashes are
        // equal by chance, a name only gets a needless number.
        let (mut taken, hasher) = (HashMap::<u64, u32>::new(), RandomState::new());
        let hash = |name: &[u8]| hasher.hash_one(system.identity(name));
        let mut is_kept = |name| system.can_store(name) && taken.insert(hash(name), 1).is_none();
        let others = Vec::from_iter(names.enumerate().filter(|it| !is_kept(it.1)));
        let mut changed = HashMap::new();
        for (at, name) in others {
            let escaped = system.escape(name);
            let mut name = system.fit(&escaped, 1);
            let (first, mut number) = (hash(name.as_bytes()), 1);
            while taken.contains_key(&hash(name.as_bytes())) {
                number = number.max(taken[&first]) + 1;
                name = system.fit(&escaped, number);
            }
            taken.extend([(hash(name.as_bytes()), 1), (first, number)]);
            changed.insert(at, name);
        }
        Folder { path, changed }
    }

    /// Returns its own path.
    pub fn path(&self) -> &[u8] {
        &self.path
    }

    /// Returns the path of the entry that had this position and name in [`Folder::new`].
    pub fn path_of(&self, at: usize, name: &[u8], is_folder: bool) -> Vec<u8> {
        let name = self.changed.get(&at).map_or(name, |it| it.as_bytes());
        [self.path(), name, if is_folder { b"/" } else { b"" }].concat()
    }
}

/// Replaces the bytes that are not ASCII, on which no rule of Linux depends.
fn ascii_only(name: &[u8]) -> Vec<u8> {
    Vec::from_iter(name.iter().map(|it| if it.is_ascii() { *it } else { b'x' }))
}

/// Returns whether Windows takes the name for a device, which it does with any extension.
fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default();
    let stem = stem.trim_end_matches(' ').to_ascii_uppercase();
    let is_digit = |text: &str| text.chars().count() == 1 && "0123456789¹²³".contains(text);
    let port = stem.strip_prefix("COM").or(stem.strip_prefix("LPT"));
    ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"].contains(&stem.as_str())
        || port.is_some_and(is_digit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(system: System, names: &[&str]) -> Vec<String> {
        let folder = Folder::new(system, Vec::new(), names.iter().map(|it| it.as_bytes()));
        let path = |(at, name): (usize, &&str)| folder.path_of(at, name.as_bytes(), false);
        let paths = names.iter().enumerate().map(path);
        Vec::from_iter(paths.map(|it| String::from_utf8(it).unwrap()))
    }

    #[test]
    fn names_change_only_where_the_system_cannot_store_them() {
        let names = ["What now?.txt", "aux.c", "etc.", "a:b", "a%3Ab", r"a\b"];
        assert_eq!(named(System::Linux, &names), names);
        assert_eq!(named(System::Macos, &names), names);
        assert_eq!(
            named(System::Windows, &names).join("|"),
            "What now%3F.txt|_aux.c|etc%2E|a%3Ab (2)|a%3Ab|a%5Cb"
        );
        assert_eq!(
            named(System::Windows, &["Com¹", "nul .tar.gz", "com10", "x "]),
            ["_Com¹", "_nul .tar.gz", "com10", "x%20"]
        );
    }

    #[test]
    fn no_name_leaves_its_folder_or_replaces_another() {
        assert_eq!(
            named(System::Linux, &["", ".", "..", r"..\x", "a/b", "%", "..."]),
            ["% (2)", "%2E", "%2E%2E", "..%5Cx", "a%2Fb", "%", "..."]
        );
        let names = ["a.txt", "A.txt", "A.TXT", "a (2).txt", "é", "e\u{301}"];
        assert_eq!(named(System::Linux, &names), names);
        assert_eq!(
            named(System::Macos, &names).join("|"),
            "a.txt|A (3).txt|A (4).TXT|a (2).txt|é|e\u{301} (2)"
        );
    }

    #[test]
    fn long_name_keeps_its_extension() {
        let long = ["a", "b"].map(|it| format!("{}{it}.jpg", "ä".repeat(200)));
        let names = long.each_ref().map(String::as_str);
        assert_eq!(named(System::Windows, &names), names);
        let short = named(System::Linux, &names);
        assert_eq!(short[0], format!("{}~.jpg", "ä".repeat(125)));
        assert_eq!(short[1], format!("{}~ (2).jpg", "ä".repeat(123)));
    }
}
