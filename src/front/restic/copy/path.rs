//! The path of a file in a copy. A name is any text, but each segment of a path must be safe.
//!
//! An unusual segment gets a mark before it. `roundel cp` removes the same marks when it uploads.

/// Precedes a segment that has only dots and spaces, or that begins like a mark.
const PLAIN: &str = "%{}";
/// Precedes the name of a file if a folder has that name too.
pub(super) const FILE: &str = "%{file}";

/// Returns the path that stands for a name, or for one segment of it.
pub(crate) fn path_of(name: &str) -> String {
    let segments = name.split('/').map(|segment| {
        match segment.bytes().all(|it| b". ".contains(&it)) || segment.starts_with("%{") {
            true => format!("{PLAIN}{segment}"),
            false => segment.to_owned(),
        }
    });
    Vec::from_iter(segments).join("/")
}

/// The inverse of [`path_of`].
pub(super) fn name_of(path: &str) -> String {
    let segments = path.split('/').map(|segment| {
        let segment = segment.strip_prefix(FILE).unwrap_or(segment);
        segment.strip_prefix(PLAIN).unwrap_or(segment)
    });
    Vec::from_iter(segments).join("/")
}

/// Returns a segment without its mark, if it has one and a file can have that name.
pub(super) fn original_name(segment: &str) -> Option<Box<[u8]>> {
    let name = segment.strip_prefix(PLAIN)?;
    (!matches!(name, "" | "." | "..")).then(|| name.as_bytes().into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_name_has_a_safe_path_and_comes_back(name in r"(/|\.| |%\{\}|%\{file\}|ü){0,8}") {
            let path = path_of(&name);
            prop_assert!(path.split('/').all(|it| !it.trim_matches(['.', ' ']).is_empty()));
            prop_assert_eq!(&name_of(&path), &name);
            prop_assert_eq!(&name_of(&format!("{FILE}{path}")), &name);
        }
    }
}
