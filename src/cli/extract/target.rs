//! Writes one file: first its content under a temporary name, and then its name.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use md5::{Digest, Md5};

use super::Report;
use crate::file::destination::set_date;
use crate::file::spelling::{PART, path_of};
use roundel_base::mtime;
use roundel_base::object::{BLOCK_BYTES, Content, Object, key};
use roundel_runtime::store::extract::{Block, Extraction};

/// The content of the file [`PART`], which has no name yet.
pub(super) struct Written {
    pub(super) size: u64,
    pub(super) date_ns: i128,
    /// The reason why it is not whole.
    pub(super) fault: Option<&'static str>,
    pub(super) gaps: Vec<Range<u64>>,
}

/// Gives the file [`PART`] its name, and returns its path if it is whole. `is_taken` tells whether
/// another file's name has a prefix.
pub(super) fn place(
    name: &str,
    written: &Written,
    is_taken: impl Fn(&str) -> bool,
    root: &Path,
    report: &mut Report,
) -> io::Result<Option<PathBuf>> {
    set_date(&File::open(root.join(PART))?, written.date_ns);
    let mut stored_as = name.to_string();
    while written.fault.is_some() && (stored_as == name || is_taken(&stored_as)) {
        stored_as += ".partial";
    }
    let path = root.join(path_of(&stored_as, is_taken(&format!("{stored_as}/"))));
    fs::create_dir_all(path.parent().unwrap_or(root))?;
    if stored_as.ends_with('/') && written.size == 0 {
        return fs::remove_file(root.join(PART)).map(|()| None);
    } else if path.exists() {
        return Err(io::Error::other(
            "the target does not distinguish it from another name",
        ));
    }
    fs::rename(root.join(PART), &path)?;
    let Some(fault) = written.fault else {
        (report.files, report.bytes) = (report.files + 1, report.bytes + written.size);
        return Ok(Some(path));
    };
    let gaps = (written.gaps.iter())
        .map(|it| format!("; bytes {} to {} are damaged", it.start, it.end - 1));
    report.add_problem(&format!("{stored_as}: {fault}{}", String::from_iter(gaps)))?;
    Ok(None)
}

/// Appends a damaged range, or extends the last one.
pub(super) fn add_gap(gaps: &mut Vec<Range<u64>>, range: Range<u64>) {
    match gaps.last_mut() {
        Some(last) if last.end == range.start => last.end = range.end,
        _ => gaps.push(range),
    }
}

/// Writes the content of an object as it is.
pub(super) fn write_content(
    data: &Extraction,
    object: &Object,
    file: &File,
) -> io::Result<Written> {
    let (mut whole, mut gaps, mut offset) = (Md5::new(), Vec::<Range<u64>>::new(), 0);
    file.set_len(object.size())?;
    if let Content::Inline(bytes) = &object.content {
        file.write_all_at(bytes, 0)?;
        whole.update(bytes);
    }
    for part in object.content.parts() {
        let (mut of_part, end) = (Md5::new(), offset + part.size);
        for number in 0..part.size.div_ceil(BLOCK_BYTES as u64) {
            let range = offset..end.min(offset + BLOCK_BYTES as u64);
            let block = data.block(&key::block(part.extent, number as u32))?;
            if matches!(block, Block::Damaged(_)) {
                add_gap(&mut gaps, range.clone());
            }
            let (Block::Valid(mut bytes) | Block::Damaged(mut bytes)) = block;
            bytes.truncate((range.end - offset) as usize);
            file.write_all_at(&bytes, offset)?;
            match object.upload {
                Some(_) => of_part.update(&bytes),
                None => whole.update(&bytes),
            }
            offset = range.end;
        }
        if object.upload.is_some() {
            whole.update(of_part.finalize());
        }
    }
    let date = object.header(mtime::FIELD).and_then(mtime::parse);
    // The damage may be confined to the header of a block, so the MD5 has the last word.
    let is_whole = whole.finalize()[..] == object.md5;
    Ok(Written {
        size: object.size(),
        date_ns: date.unwrap_or(i128::from(object.time_ms) * 1_000_000),
        fault: (!is_whole).then_some("the MD5 does not match"),
        gaps,
    })
}
