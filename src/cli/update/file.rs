//! An update file: one signed update, or one for each model and kernel, joined end to end.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use crate::failure::Failure;
use crate::output::out::escaped;
use roundel_wire::update::{HEAD_BYTES, ROOT_BYTES_MAX, Signed};

const UPDATES_MAX: usize = 256;

/// A file whose length matches the headers in it.
pub(super) struct UpdateFile {
    file: File,
    /// Each header, with its offset.
    heads: Vec<(u64, Signed)>,
}

/// The update for one kind of board.
pub(super) struct Chosen {
    pub(super) commit: String,
    pub(super) bytes: Vec<u8>,
}

impl UpdateFile {
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let name = path.display();
        let file = File::open(path).and_then(seekable).map_err(|error| {
            let next = "check the file name; a signed update ends in .update";
            Failure::usage(format!("cannot read {name}: {error}"), next)
        })?;
        let heads = read_heads(&file).map_err(|why| {
            let next = "nothing was sent; use a complete .update file from a release, or one \
                        written by sign-update.sh or `image/build.sh --sign`";
            Failure::usage(format!("{name} is not a valid update file: {why}"), next)
        })?;
        Ok(UpdateFile { file, heads })
    }

    /// Reads the update for a board, or says why there is none.
    pub(super) fn choose(&self, model: &str, kernel: &str) -> Result<Chosen, String> {
        let fits =
            |(_, head): &&(u64, Signed)| head.update.board == model && head.update.kernel == kernel;
        let (offset, head) = self.heads.iter().find(fits).ok_or_else(|| {
            escaped(&format!(
                "its model is {model} with Linux {kernel}, but the file has no update for that"
            ))
        })?;
        let mut bytes = vec![0; HEAD_BYTES + head.update.length as usize];
        self.file
            .read_exact_at(&mut bytes, *offset)
            .map_err(|error| format!("cannot read the file: {error}"))?;
        Ok(Chosen {
            commit: head.update.commit.clone(),
            bytes,
        })
    }
}

/// Copies a pipe, which may hold one update, into a temporary file.
fn seekable(file: File) -> io::Result<File> {
    if file.metadata()?.is_file() {
        return Ok(file);
    }
    let mut copy = File::options()
        .read(true)
        .write(true)
        .custom_flags(nix::libc::O_TMPFILE)
        .open(std::env::temp_dir())?;
    io::copy(
        &mut file.take(ROOT_BYTES_MAX + HEAD_BYTES as u64 + 1),
        &mut copy,
    )?;
    Ok(copy)
}

fn read_heads(mut file: impl Read + Seek) -> io::Result<Vec<(u64, Signed)>> {
    let (size, mut offset, mut heads) = (file.seek(SeekFrom::End(0))?, 0, Vec::new());
    while heads.len() < UPDATES_MAX {
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(offset))?;
        file.by_ref()
            .take(HEAD_BYTES as u64)
            .read_to_end(&mut bytes)?;
        let head = Signed::parse(&bytes).map_err(io::Error::other)?;
        let (length, left) = (
            head.update.length,
            size.saturating_sub(offset + HEAD_BYTES as u64),
        );
        heads.push((offset, head));
        if length == left {
            return Ok(heads);
        } else if length > left {
            let why = format!("expected a root image of {length} bytes, found {left}");
            return Err(io::Error::other(why));
        }
        offset += HEAD_BYTES as u64 + length;
    }
    Err(io::Error::other(format!(
        "it has over {UPDATES_MAX} updates"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::id::Id;
    use roundel_wire::update::{Release, Update};

    #[test]
    fn truncated_file_is_refused_before_upload() {
        let head = Signed {
            update: Update {
                board: "rpi4".into(),
                version: Release(0, 2, 0),
                commit: "ab".repeat(20),
                built: 1,
                kernel: "6.1".into(),
                store: (2, 2),
                length: 4,
                sha256: Id::of(b"root"),
            },
            signature: vec![1],
        };
        let one = [head.emit(), b"root".to_vec()].concat();
        let two = one.repeat(2);
        let heads = read_heads(io::Cursor::new(&two)).unwrap();
        assert_eq!(heads, [(0, head.clone()), (one.len() as u64, head)]);
        for length in (0..two.len()).filter(|it| *it != one.len()) {
            assert!(read_heads(io::Cursor::new(&two[..length])).is_err());
        }
    }
}
