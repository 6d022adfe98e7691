//! Makes the folders and files of a day from the names in its inventory.

use std::sync::Arc;

use roundel_offsite::{Listing, Root, Step, Version};

use super::EncryptedCopy;
use super::content::{OpenFile, locate};
use super::path::{FILE, name_of, original_name, path_of};
use crate::day::{Day, Entry};
use crate::error::{Error, check_memory};
use crate::wire::Hash;
use crate::wire::tree::{Content, NODES_MAX, Node, Tree};

/// The memory that an entry of a folder takes, without its name.
const NODE_BYTES: usize = 128;

/// The state of one request's reads.
pub(crate) struct CopyReader {
    pub(crate) copy: Arc<EncryptedCopy>,
    /// The day that was read last, with its roots.
    roots: Option<(Hash, Vec<Arc<Root>>)>,
}

impl CopyReader {
    pub(crate) fn new(copy: Arc<EncryptedCopy>) -> Self {
        CopyReader { copy, roots: None }
    }

    /// Returns the tree of the folder at `path`, which is empty or ends with a slash.
    pub(crate) async fn folder(&mut self, day: &Day, path: &str) -> Result<Arc<Tree>, Error> {
        let prefix = name_of(path);
        let mut listing = self.listing(day, &prefix).await?;
        let (mut nodes, mut exists, mut bytes) = (Vec::new(), prefix.is_empty(), 0);
        while let Some(versions) = self.next(&mut listing).await?
            && let Some(rest) = versions[0].entry.name.strip_prefix(&prefix)
        {
            exists = true;
            if nodes.len() == NODES_MAX {
                return Err(Error::TooLarge("this folder"));
            } else if nodes.len() == nodes.capacity() {
                check_memory(bytes as u64)?;
            }
            bytes += NODE_BYTES + rest.len();
            if let Some((folder, _)) = rest.split_once('/') {
                // This is the character after the slash.
                listing.skip_to(format!("{prefix}{folder}0"));
                nodes.push(folder_node(path_of(folder), day));
            } else if !rest.is_empty() || versions[0].entry.size > 0 {
                nodes.push(file_node(path_of(rest), self.choose(&versions).await?));
            }
        }
        if !exists {
            return Err(Error::NoSuchPath);
        }
        // A file comes before the folder with its name, and stays there.
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        for namesakes in nodes.chunk_by_mut(|a, b| a.name == b.name) {
            if let [file, _] = namesakes {
                file.name.insert_str(0, FILE);
                file.original_name = None;
            }
        }
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Arc::new(Tree { nodes }))
    }

    /// Returns the file at `path`, without reading the rest of its folder.
    pub(crate) async fn file(&mut self, day: &Day, path: &str) -> Result<Entry, Error> {
        let versions = self.versions(day, path).await?;
        let name = path.rsplit('/').next().unwrap_or_default().to_owned();
        let nodes = vec![file_node(name, self.choose(&versions).await?)];
        let tree = Arc::new(Tree { nodes });
        Ok(Entry { tree, at: 0 })
    }

    /// Opens the content that `node` has announced for the file at `path`.
    pub(crate) async fn open(
        &mut self,
        day: &Day,
        path: &str,
        node: &Node,
    ) -> Result<OpenFile<'_>, Error> {
        let mut versions = self.versions(day, path).await?;
        versions.retain(|it| node.blobs() == [content_hash(it)]);
        locate(&self.copy, &versions).await
    }

    async fn listing(&mut self, day: &Day, from: &str) -> Result<Listing, Error> {
        let roots = match self.roots.take() {
            Some((id, roots)) if id == day.id => roots,
            _ => self.copy.roots(day.id).await?,
        };
        Ok(Listing::new(&self.roots.insert((day.id, roots)).1, from))
    }

    /// Returns the next file. Fails if a lost page may have an earlier one.
    async fn next(&self, listing: &mut Listing) -> Result<Option<Vec<Version>>, Error> {
        loop {
            match listing.step() {
                Step::Open(page) => match self.copy.page(&page).await {
                    Err(error) if error.is_damage() => listing.supply(None),
                    entries => listing.supply(Some(entries?)),
                },
                _ if listing.has_gap() => return Err(Error::Unauthentic),
                Step::File(versions) => return Ok(Some(versions)),
                Step::End => return Ok(None),
            }
        }
    }

    async fn versions(&mut self, day: &Day, path: &str) -> Result<Vec<Version>, Error> {
        let name = name_of(path);
        let mut listing = self.listing(day, &name).await?;
        let found = self.next(&mut listing).await?;
        (found.filter(|it| it[0].entry.name == name)).ok_or(Error::NoSuchPath)
    }

    /// Returns the first version that has arrived, or else the first.
    async fn choose<'a>(&self, versions: &'a [Version]) -> Result<&'a Version, Error> {
        if versions.iter().any(|it| !it.is_same(&versions[0])) {
            for version in versions {
                match locate(&self.copy, std::slice::from_ref(version)).await {
                    Err(Error::NotArrived) => {}
                    Err(error) if !error.is_damage() => return Err(error),
                    _ => return Ok(version),
                }
            }
        }
        Ok(&versions[0])
    }
}

/// A folder of a copy is found by its day and its path, so the day stands for its tree. It has no
/// time, since an inventory has only files.
pub(crate) fn folder_node(name: String, day: &Day) -> Node {
    Node {
        original_name: original_name(&name),
        name,
        content: Content::Folder(day.id),
        size: 0,
        time_ms: 0,
        permissions: 0o755,
    }
}

fn file_node(name: String, version: &Version) -> Node {
    Node {
        original_name: original_name(&name),
        name,
        content: Content::File([content_hash(version)].into()),
        size: version.entry.size,
        time_ms: i64::try_from(version.entry.modified_ns() / 1_000_000).unwrap_or(0),
        permissions: 0o644,
    }
}

/// Returns what identifies the content of a file, as its blobs do in a repository.
fn content_hash(Version { entry, .. }: &Version) -> Hash {
    Hash::of(&entry.content.map_or(entry.md5, |it| it.0))
}
