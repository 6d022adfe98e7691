//! Parses JSON from outside into a tree of bounded size.
//!
//! A [`Value`] can take over 100 times the memory of its text. Where no tree is needed, use
//! [`Json`](super::Json), which keeps the text.

use serde_json::Value;

/// The memory of a tree besides its strings. It allows 5,000 small objects.
const TREE_BYTES_MAX: usize = 4 * 1_024 * 1_024;
/// The first node of an object's B-tree.
const OBJECT_BYTES: usize = 640;
/// The first allocation of an array, or one more member or element with its spare capacity.
const ENTRY_BYTES: usize = 128;

/// Returns `None` if the text is not JSON, or its tree would exceed 4 MiB.
pub fn parse(text: &str) -> Option<Value> {
    let (mut tree_bytes, mut is_in_string) = (0, false);
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match (byte, is_in_string) {
            (b'"', _) => is_in_string = !is_in_string,
            (b'\\', true) => _ = bytes.next(),
            (b'{', false) => tree_bytes += OBJECT_BYTES,
            (b'[' | b',', false) => tree_bytes += ENTRY_BYTES,
            _ => {}
        }
        if tree_bytes > TREE_BYTES_MAX {
            return None;
        }
    }
    serde_json::from_str(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tree_is_bounded_and_brackets_in_strings_do_not_count() {
        let objects = |count: usize| format!("[{}0]", r#"{"\\":0},"#.repeat(count));
        assert!(parse(&objects(5_000)).is_some());
        assert_eq!(parse(&objects(6_000)), None);
        let string = Value::from(objects(60_000));
        assert_eq!(parse(&string.to_string()), Some(string));
    }
}
