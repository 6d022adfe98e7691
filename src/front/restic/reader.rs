//! Reads the folders and files of a backup of either kind, for one request.

use std::sync::Arc;

use bytes::Bytes;

use crate::backup::Backup;
use crate::blob::BlobReader;
use crate::copy::{CopyReader, OpenFile};
use crate::day::{Day, Entry};
use crate::error::Error;
use crate::wire::Hash;
use crate::wire::tree::{Node, Tree};

/// The following entries of a folder whose first blobs are requested early.
const SIBLINGS_AHEAD: usize = 16;

/// The state of one request's reads.
pub(crate) enum Reader {
    Restic(BlobReader),
    Copy(CopyReader),
}

/// The content of a file, in pieces that are verified one by one.
pub(crate) struct Pieces<'a> {
    /// The length of each piece.
    pub(crate) lengths: Vec<u32>,
    source: Source<'a>,
}

enum Source<'a> {
    Restic(&'a mut BlobReader, &'a Entry),
    Copy(Box<OpenFile<'a>>),
}

/// The pieces that will be read after one.
#[derive(Clone, Copy)]
pub(crate) enum Ahead {
    /// Those up to and with this one.
    Until(usize),
    /// The rest of the file, and the files after it.
    Folder,
}

impl Reader {
    pub(crate) fn new(backup: &Backup) -> Self {
        match backup {
            Backup::Restic(repository) => Reader::Restic(BlobReader::new(repository.clone())),
            Backup::Copy(copy) => Reader::Copy(CopyReader::new(copy.clone())),
        }
    }

    pub(crate) fn backup(&self) -> Backup {
        match self {
            Reader::Restic(reader) => Backup::Restic(reader.repository.clone()),
            Reader::Copy(reader) => Backup::Copy(reader.copy.clone()),
        }
    }

    /// Returns the tree of the folder at `path`, which is empty or ends with a slash.
    pub(crate) async fn folder(&mut self, day: &Day, path: &str) -> Result<Arc<Tree>, Error> {
        match self {
            Reader::Restic(reader) => reader.folder(&day.snapshot.tree, path).await,
            Reader::Copy(reader) => reader.folder(day, path).await,
        }
    }

    /// Like [`Reader::folder`], for one use of a folder whose id is known.
    pub(crate) async fn tree(
        &mut self,
        day: &Day,
        path: &str,
        id: &Hash,
    ) -> Result<Arc<Tree>, Error> {
        match self {
            Reader::Restic(reader) => reader.tree(id).await,
            Reader::Copy(reader) => reader.folder(day, path).await,
        }
    }

    /// Returns the file at `path`.
    pub(crate) async fn file(&mut self, day: &Day, path: &str) -> Result<Entry, Error> {
        match self {
            Reader::Restic(reader) => reader.file(&day.snapshot.tree, path).await,
            Reader::Copy(reader) => reader.file(day, path).await,
        }
    }

    /// Prepares to read the file `entry`, which is at `path`.
    pub(crate) async fn open<'a>(
        &'a mut self,
        day: &Day,
        path: &str,
        entry: &'a Entry,
    ) -> Result<Pieces<'a>, Error> {
        let (lengths, source) = match self {
            Reader::Restic(reader) => {
                let lengths = reader.lengths(entry.node().blobs()).await?;
                (lengths, Source::Restic(reader, entry))
            }
            Reader::Copy(reader) => {
                let file = reader.open(day, path, entry.node()).await?;
                (file.lengths(), Source::Copy(Box::new(file)))
            }
        };
        Ok(Pieces { lengths, source })
    }
}

impl Pieces<'_> {
    pub(crate) fn size(&self) -> u64 {
        self.lengths.iter().copied().map(u64::from).sum()
    }

    /// Returns a piece, which has its announced length.
    pub(crate) async fn read(&mut self, at: usize, ahead: Ahead) -> Result<Bytes, Error> {
        let (last, siblings) = match ahead {
            Ahead::Until(last) => (last, 0),
            Ahead::Folder => (self.lengths.len() - 1, SIBLINGS_AHEAD),
        };
        let content = match &mut self.source {
            Source::Restic(reader, entry) => {
                let blobs = entry.node().blobs();
                let siblings = entry.tree.nodes[entry.at + 1..].iter().take(siblings);
                let next = (blobs[at + 1..=last].iter()).chain(siblings.flat_map(Node::blobs));
                reader.blob(&blobs[at], next).await?
            }
            Source::Copy(file) => file.read(at, last).await?,
        };
        (content.len() == self.lengths[at] as usize)
            .then_some(content)
            .ok_or(Error::Damaged)
    }
}
