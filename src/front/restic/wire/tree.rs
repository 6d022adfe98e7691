//! A tree: the files, folders and links in one folder.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use roundel_base::mtime::EARLIEST_MS;

use super::{First, FormatError, Hash, name, parse_time_ms};

/// The most entries in one folder.
pub(crate) const NODES_MAX: usize = 500_000;

/// The entries of a folder, sorted by name.
#[derive(Debug)]
pub struct Tree {
    /// Devices, pipes and sockets are left out.
    pub nodes: Vec<Node>,
}

/// An entry of a folder.
#[derive(Debug, Deserialize)]
#[serde(from = "StoredNode")]
pub struct Node {
    /// One segment of a path: it is never empty, `.` or `..`, and has no slash.
    pub name: String,
    /// The name on its computer, if that differs.
    pub original_name: Option<Box<[u8]>>,
    /// What it is.
    pub content: Content,
    /// The size that the backup program has recorded. The blobs decide what is delivered.
    pub size: u64,
    /// Its last change, in milliseconds since 1970; 0 if that is unknown.
    pub time_ms: i64,
    /// The permissions of its user, its group and others.
    pub permissions: u16,
}

/// The content of a [`Node`].
#[derive(Debug, PartialEq, Eq)]
pub enum Content {
    /// The blobs of a file, in order.
    File(Box<[Hash]>),
    /// The tree of a folder.
    Folder(Hash),
    /// The target of a symbolic link.
    Link(Box<[u8]>),
    /// Nothing that can be downloaded.
    Special,
}

#[derive(Deserialize)]
struct Stored {
    nodes: Option<First<Node, NODES_MAX>>,
}

#[derive(Deserialize)]
struct StoredNode<'a> {
    #[serde(borrow)]
    name: Cow<'a, str>,
    #[serde(rename = "type")]
    kind: &'a str,
    mode: Option<u32>,
    mtime: Option<&'a str>,
    size: Option<u64>,
    content: Option<Vec<Hash>>,
    subtree: Option<Hash>,
    linktarget: Option<String>,
    linktarget_raw: Option<String>,
}

impl Tree {
    /// Reads its JSON. A name that repeats gets a number.
    ///
    /// # Errors
    /// [`FormatError::TooLarge`] or [`FormatError::Malformed`].
    pub fn parse(json: &[u8]) -> Result<Self, FormatError> {
        let mut nodes = match serde_json::from_slice::<Stored>(json)?.nodes {
            Some(First { has_more: true, .. }) => return Err(FormatError::TooLarge),
            nodes => nodes.map_or_else(Vec::new, |it| it.elements),
        };
        nodes.retain(|node| node.content != Content::Special);
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        for namesakes in nodes.chunk_by_mut(|a, b| a.name == b.name) {
            for (number, node) in (2..).zip(&mut namesakes[1..]) {
                node.original_name = Some(node.exact_name().into());
                node.name += &format!(" ({number})");
            }
        }
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Tree { nodes })
    }

    /// Returns the position of the entry with this name.
    pub fn position(&self, name: &str) -> Option<usize> {
        let found = self.nodes.binary_search_by(|it| it.name.as_str().cmp(name));
        found.ok()
    }
}

impl Node {
    /// Returns its name as it was on its computer, which can be any bytes.
    pub fn exact_name(&self) -> &[u8] {
        (self.original_name.as_deref()).unwrap_or(self.name.as_bytes())
    }

    /// Returns the blobs of a file. Any other entry has none.
    pub fn blobs(&self) -> &[Hash] {
        match &self.content {
            Content::File(blobs) => blobs,
            _ => &[],
        }
    }
}

impl From<StoredNode<'_>> for Node {
    fn from(stored: StoredNode<'_>) -> Self {
        let raw_target = (stored.linktarget_raw).and_then(|it| STANDARD.decode(it).ok());
        let target = raw_target.or(stored.linktarget.map(String::into_bytes));
        let content = match (stored.kind, stored.subtree, target) {
            ("file", ..) => Content::File(stored.content.unwrap_or_default().into()),
            ("dir", Some(tree), _) => Content::Folder(tree),
            ("symlink", _, Some(target)) => Content::Link(target.into()),
            _ => Content::Special,
        };
        let time_ms = stored.mtime.and_then(parse_time_ms);
        let exact = name::exact(&stored.name);
        let name = name::decode(&exact);
        Node {
            original_name: (name.as_bytes() != &*exact).then(|| exact.into()),
            name,
            content,
            size: stored.size.unwrap_or(0),
            time_ms: time_ms.filter(|it| *it >= EARLIEST_MS).unwrap_or(0),
            permissions: (stored.mode.unwrap_or(0) & 0o777) as u16,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_entry_is_found_under_a_name_of_its_own() {
        let json = br#"{"nodes":[{"name":"b","type":"fifo"},
            {"name":"\\xe9","type":"file","size":1,"mtime":null,"content":null},
            {"name":"%E9","type":"symlink","linktarget":"?","linktarget_raw":"/w=="}]}"#;
        let tree = Tree::parse(json).unwrap();
        let find = |name| tree.position(name).map(|at| &tree.nodes[at].content);
        assert_eq!(find("%E9"), Some(&Content::File([].into())));
        assert_eq!(find("%E9 (2)"), Some(&Content::Link([0xff].into())));
        assert_eq!(find("b"), None);
        assert!(Tree::parse(br#"{"nodes":null}"#).unwrap().nodes.is_empty());
    }

    #[test]
    fn folder_past_the_limit_is_refused_and_not_cut() {
        let nodes = r#"{"name":"","type":""},"#.repeat(NODES_MAX);
        let json = format!(r#"{{"nodes":[{nodes}{{}}]}}"#);
        assert_eq!(
            Tree::parse(json.as_bytes()).err(),
            Some(FormatError::TooLarge)
        );
    }
}
