//! Reads restic's blobs, trees and paths for one request. Every blob is checked against its id.

use std::collections::HashSet;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::day::Entry;
use crate::error::{Error, check_memory};
use crate::pack::{BLOCKS_AHEAD, Packs, blocks_of};
use crate::repository::{CONTENT_BYTES_MAX, Repository};
use crate::table::Location;
use crate::wire::Hash;
use crate::wire::cipher::NONCE_BYTES;
use crate::wire::compression::Decompressor;
use crate::wire::tree::{Content, Tree};

/// Attempts to read a blob while the index changes, or a board fails.
const ATTEMPTS_MAX: usize = 5;
/// The time for the ring to notice that a board has failed.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The blobs whose blocks are looked up in advance.
const BLOBS_AHEAD: usize = 16;

/// The state of one request's reads.
pub(crate) struct BlobReader {
    pub(crate) repository: Arc<Repository>,
    packs: Packs,
    decompressor: Decompressor,
    /// The failures that a look at the index has not cured, so that each costs only one.
    failures: HashSet<Failure>,
    /// The last blob was unavailable, so waiting is unlikely to help.
    is_outage: bool,
}

#[derive(PartialEq, Eq, Hash)]
struct Failure {
    generation: u64,
    /// `None` for a blob that the index lacks.
    pack: Option<Hash>,
    kind: Discriminant<Error>,
}

impl BlobReader {
    pub(crate) fn new(repository: Arc<Repository>) -> Self {
        BlobReader {
            repository,
            packs: Packs::default(),
            decompressor: Decompressor::default(),
            failures: HashSet::new(),
            is_outage: false,
        }
    }

    /// Returns the content of a blob. `next` has the blobs that will be read after it.
    pub(crate) async fn blob<'a>(
        &mut self,
        id: &Hash,
        next: impl Iterator<Item = &'a Hash> + Clone,
    ) -> Result<Bytes, Error> {
        for attempt in 1.. {
            let index = self.repository.index().await;
            let (generation, copies) = (index.generation, Vec::from_iter(index.table.find(id)));
            let (mut error, mut ahead) = (absence(index.is_partial), Vec::new());
            for location in
                (next.clone().take(BLOBS_AHEAD)).flat_map(|it| index.table.find(it).next())
            {
                let blocks = blocks_of(&location).take(BLOCKS_AHEAD);
                ahead.extend(blocks.map(|number| (location.pack, number)));
            }
            drop(index);
            ahead.dedup();
            for location in &copies {
                match self.read_copy(id, location, &ahead).await {
                    Ok(content) => {
                        self.is_outage = false;
                        return Ok(content);
                    }
                    Err(failed) => error = failed,
                }
            }
            let pack = copies.first().map(|it| it.pack);
            if attempt == ATTEMPTS_MAX || !self.may_recover(generation, pack, &error).await {
                self.is_outage = error == Error::Unavailable;
                return Err(error);
            }
        }
        unreachable!("the last attempt returns")
    }

    /// Returns the length of each blob of a file.
    pub(crate) async fn lengths(&mut self, blobs: &[Hash]) -> Result<Vec<u32>, Error> {
        for attempt in 1.. {
            let index = self.repository.index().await;
            let length = |id| index.table.find(id).next().map(|it| it.content_length());
            if let Some(lengths) = blobs.iter().map(length).collect() {
                return Ok(lengths);
            }
            let (generation, error) = (index.generation, absence(index.is_partial));
            drop(index);
            if attempt == ATTEMPTS_MAX || !self.may_recover(generation, None, &error).await {
                self.is_outage = error == Error::Unavailable;
                return Err(error);
            }
        }
        unreachable!("the last attempt returns")
    }

    /// Returns whether another attempt may succeed.
    async fn may_recover(&mut self, generation: u64, pack: Option<Hash>, error: &Error) -> bool {
        let failure = Failure {
            generation,
            pack,
            kind: discriminant(error),
        };
        if self.failures.contains(&failure) {
            return false;
        }
        self.packs = Packs::default();
        if *error == Error::Unavailable && !self.is_outage {
            self.repository.store.service.sleep(RETRY_DELAY).await;
            self.repository.retry_partial_index().await;
        }
        let has_changed = self.repository.refresh_index(generation).await == Ok(true);
        let may_return = *error == Error::Unavailable && !self.is_outage && pack.is_some();
        if !has_changed && !may_return {
            self.failures.insert(failure);
        }
        self.is_outage |= pack.is_none();
        has_changed || may_return
    }

    async fn read_copy(
        &mut self,
        id: &Hash,
        location: &Location,
        ahead: &[(Hash, u64)],
    ) -> Result<Bytes, Error> {
        let length = location.content_length() as usize;
        if length.max(location.length as usize) > CONTENT_BYTES_MAX {
            return Err(Error::TooLarge("this part of the backup"));
        }
        let repository = &self.repository;
        let mut sealed = self.packs.read(&repository.store, location, ahead).await?;
        let plain = repository.key.open(&mut sealed)?;
        let content = match location.uncompressed_length {
            Some(_) => {
                check_memory(2 * length as u64)?;
                Bytes::from(self.decompressor.blob(plain, length)?)
            }
            None => Bytes::from(sealed).slice(NONCE_BYTES..NONCE_BYTES + length),
        };
        (Hash::of(&content) == *id)
            .then_some(content)
            .ok_or(Error::Damaged)
    }

    /// Reads a tree for one use.
    pub(crate) async fn tree(&mut self, id: &Hash) -> Result<Arc<Tree>, Error> {
        Ok(self.sized_tree(id).await?.0)
    }

    /// Reads a tree, and keeps it for the next request.
    async fn kept_tree(&mut self, id: &Hash) -> Result<Arc<Tree>, Error> {
        if let Some(tree) = self.repository.kept_tree(id) {
            return Ok(tree);
        }
        let (tree, bytes) = self.sized_tree(id).await?;
        self.repository.keep_tree(*id, tree.clone(), bytes);
        Ok(tree)
    }

    async fn sized_tree(&mut self, id: &Hash) -> Result<(Arc<Tree>, usize), Error> {
        let json = self.blob(id, [].iter()).await?;
        check_memory(json.len() as u64)?;
        Ok((Arc::new(Tree::parse(&json)?), json.len()))
    }

    /// Returns the tree of the folder at `path`, which is empty or ends with a slash.
    pub(crate) async fn folder(&mut self, root: &Hash, path: &str) -> Result<Arc<Tree>, Error> {
        let mut tree = self.kept_tree(root).await?;
        for name in path.split_terminator('/') {
            let content = tree.position(name).map(|at| &tree.nodes[at].content);
            let Some(&Content::Folder(id)) = content else {
                return Err(Error::NoSuchPath);
            };
            tree = self.kept_tree(&id).await?;
        }
        Ok(tree)
    }

    /// Returns the file at `path`.
    pub(crate) async fn file(&mut self, root: &Hash, path: &str) -> Result<Entry, Error> {
        let (folder, name) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
        let tree = self.folder(root, folder).await?;
        let is_file = |at: &usize| matches!(tree.nodes[*at].content, Content::File(_));
        let at = tree
            .position(name)
            .filter(is_file)
            .ok_or(Error::NoSuchPath)?;
        Ok(Entry { tree, at })
    }
}

/// Returns the error for a blob that the index lacks.
fn absence(is_index_partial: bool) -> Error {
    match is_index_partial {
        true => Error::Unavailable,
        false => Error::Missing,
    }
}
