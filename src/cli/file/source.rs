//! Local data that is read in pieces: a regular file, or a pipe.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::SystemTime;

use bytes::Bytes;
use md5::{Digest, Md5};
use tokio::sync::mpsc;

use super::etag::EtagCheck;
use super::session::Stat;

/// Bytes that are read at a time.
const PIECE_BYTES: usize = 256 * 1_024;
/// At least this many bytes at the start of a pipe are kept, so that they can be sent again.
const HEAD_BYTES_MIN: usize = 1_024 * 1_024;

/// Data to read, and the position in it.
#[derive(Debug)]
pub(super) struct Source {
    origin: Origin,
    position: u64,
    /// A regular file's date, in nanoseconds since 1970.
    pub(super) modified: Option<i128>,
}

#[derive(Debug)]
enum Origin {
    File {
        file: File,
        length: u64,
        modified: SystemTime,
    },
    Pipe {
        head: Bytes,
        /// The pieces after `head`; `None` if that is all. An empty piece is the end.
        rest: Option<mpsc::Receiver<io::Result<Bytes>>>,
    },
}

impl Source {
    /// Opens a file. `-` is standard input.
    pub(super) async fn open(path: &Path) -> io::Result<Self> {
        if path == Path::new("-") {
            return Source::of_pipe(Box::new(io::stdin())).await;
        }
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        let nanos =
            i128::from(metadata.mtime()) * 1_000_000_000 + i128::from(metadata.mtime_nsec());
        let modified = metadata.is_file().then_some(nanos);
        // The files in /proc claim to be empty.
        if !metadata.is_file() || metadata.len() == 0 {
            let pipe = Source::of_pipe(Box::new(file)).await?;
            return Ok(Source { modified, ..pipe });
        }
        let origin = Origin::File {
            file,
            length: metadata.len(),
            modified: metadata.modified()?,
        };
        let position = 0;
        Ok(Source {
            origin,
            position,
            modified,
        })
    }

    /// Wraps bytes that are in memory.
    pub(super) fn of_bytes(head: Bytes) -> Self {
        let (origin, position) = (Origin::Pipe { head, rest: None }, 0);
        Source {
            origin,
            position,
            modified: None,
        }
    }

    /// Reads on a thread that is never joined, because a pipe may block forever.
    async fn of_pipe(mut pipe: Box<dyn Read + Send>) -> io::Result<Self> {
        let (sender, mut pieces) = mpsc::channel(4);
        std::thread::Builder::new().spawn(move || {
            let (mut buffer, mut has_more) = (vec![0; PIECE_BYTES], true);
            while has_more {
                let piece = match pipe.read(&mut buffer) {
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    read => read.map(|length| Bytes::copy_from_slice(&buffer[..length])),
                };
                has_more = piece.as_ref().is_ok_and(|piece| !piece.is_empty());
                has_more &= sender.blocking_send(piece).is_ok();
            }
        })?;
        let (mut head, mut has_more) = (Vec::new(), true);
        while has_more && head.len() < HEAD_BYTES_MIN {
            let piece = receive(&mut pieces).await?;
            head.extend_from_slice(&piece);
            has_more = !piece.is_empty();
        }
        let origin = Origin::Pipe {
            head: head.into(),
            rest: has_more.then_some(pieces),
        };
        let position = 0;
        Ok(Source {
            origin,
            position,
            modified: None,
        })
    }

    /// Returns the length in bytes, which is unknown for a long pipe.
    pub(super) fn length(&self) -> Option<u64> {
        match &self.origin {
            Origin::File { length, .. } => Some(*length),
            Origin::Pipe { head, rest } => rest.is_none().then_some(head.len() as u64),
        }
    }

    /// Returns the number of bytes that were read since the start.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns to the start, unless too much of a pipe was read.
    pub(super) fn rewind(&mut self) -> bool {
        if matches!(&self.origin, Origin::Pipe { head, .. } if self.position > head.len() as u64) {
            return false;
        }
        self.position = 0;
        true
    }

    /// Returns the next piece, or `None` at the end.
    ///
    /// # Errors
    /// The last piece of a file is withheld if the file has changed since it was opened.
    pub(super) async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let piece = match &mut self.origin {
            Origin::File {
                file,
                length,
                modified,
            } => {
                let left = *length - self.position;
                let mut piece = vec![0; left.min(PIECE_BYTES as u64) as usize];
                let read = file.read_exact_at(&mut piece, self.position);
                if read.is_err() || (1..=PIECE_BYTES as u64).contains(&left) {
                    let now = file.metadata()?;
                    if (now.len(), now.modified()?) != (*length, *modified) {
                        return Err(io::Error::other("it changed while it was read"));
                    }
                }
                read?;
                // Reading blocks the event loop, so give the other transfers a turn.
                tokio::task::yield_now().await;
                Bytes::from(piece)
            }
            Origin::Pipe { head, .. } if self.position == 0 => head.clone(),
            Origin::Pipe { rest: None, .. } => Bytes::new(),
            Origin::Pipe {
                rest: Some(pieces), ..
            } => receive(pieces).await?,
        };
        self.position += piece.len() as u64;
        Ok(Some(piece).filter(|piece| !piece.is_empty()))
    }

    /// Reads the rest of the data, and returns its MD5 in hex.
    pub(super) async fn md5(&mut self) -> io::Result<String> {
        let mut md5 = Md5::new();
        while let Some(piece) = self.next().await? {
            md5.update(&piece);
        }
        Ok(hex::encode(md5.finalize()))
    }

    /// Returns whether the data equals a stored file. A long pipe is never equal.
    pub(super) async fn equals(&mut self, stored: &Stat) -> io::Result<bool> {
        let has_size = self.length() == Some(stored.size);
        let Some(mut check) = EtagCheck::new(stored).filter(|_| has_size) else {
            return Ok(false);
        };
        while let Some(piece) = self.next().await? {
            check.update(&piece);
        }
        self.rewind();
        Ok(check.matches())
    }
}

async fn receive(pieces: &mut mpsc::Receiver<io::Result<Bytes>>) -> io::Result<Bytes> {
    pieces.recv().await.unwrap_or_else(|| Ok(Bytes::new()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_that_changes_is_not_read_to_its_end() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(PIECE_BYTES as u64 + 1).unwrap();
        let mut source = Source::open(file.path()).await.unwrap();
        assert!(source.next().await.unwrap().is_some());
        file.as_file().set_len(PIECE_BYTES as u64 + 2).unwrap();
        let error = source.next().await.unwrap_err();
        assert_eq!(error.to_string(), "it changed while it was read");
    }

    #[tokio::test]
    async fn only_the_start_of_a_pipe_can_be_read_again() {
        let mut source = Source::of_pipe(Box::new(io::repeat(7))).await.unwrap();
        assert_eq!(source.length(), None);
        let head = source.next().await.unwrap();
        assert!(source.rewind());
        assert_eq!(source.next().await.unwrap(), head);
        source.next().await.unwrap();
        assert!(!source.rewind());
    }
}
