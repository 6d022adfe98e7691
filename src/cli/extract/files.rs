//! Writes the files of an extraction, and the content that no record names.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use md5::{Digest, Md5};
use serde_json::json;

use super::Report;
use crate::failure::Failure;
use crate::file::spelling::{PART, path_of};
use crate::output::out::{Out, escaped};
use crate::output::progress::Progress;
use roundel_base::item::{Item, Key};
use roundel_base::object::{BLOCK_BYTES, Content, Object, ObjectName, Stored, key};
use roundel_base::time::WallTime;
use roundel_runtime::store::extract::{Block, Extraction};

fn own_prefix(letter: &str, rest: &str) -> Vec<u8> {
    [&[Key::OWN_MARK], letter.as_bytes(), rest.as_bytes()].concat()
}

fn decode(item: &Item) -> Option<(ObjectName, Object)> {
    key::object_name(&item.key).zip(Object::from_value(item.record.value.as_ref()?))
}

/// Prints the time, size and name of each file.
pub(super) fn list(
    data: &Extraction,
    prefix: &str,
    is_json: bool,
    out: &mut Out,
) -> Result<(), Failure> {
    for item in data.items(&own_prefix(key::OBJECTS, prefix)) {
        let Some((name, object)) = decode(&item?) else {
            continue;
        };
        let (name, size, time_ms) = (name.to_string(), object.size(), object.time_ms);
        match is_json {
            true => writeln!(
                out,
                "{}",
                json!({"name": name, "size": size, "time_ms": time_ms})
            )?,
            false => writeln!(out, "{}\t{size}\t{}", WallTime(time_ms), escaped(&name))?,
        }
    }
    Ok(())
}

/// Writes every file with this prefix below `root`. Only a full target disk ends that early.
pub(super) fn write_all(
    data: &Extraction,
    prefix: &str,
    root: &Path,
    report: &mut Report,
) -> io::Result<()> {
    fs::create_dir(root)?;
    let mut progress = Progress::new("extracting", "files", None);
    for item in data.items(&own_prefix(key::OBJECTS, prefix)) {
        let item = item?;
        let written = decode(&item).ok_or_else(|| io::Error::other("its record cannot be decoded"));
        match written.and_then(|(name, object)| write_file(data, &name, &object, root, report)) {
            Err(error) if error.kind() == ErrorKind::StorageFull => return Err(error),
            Err(error) => {
                let _ = fs::remove_file(root.join(PART));
                report.add_problem(&format!(
                    "{}: not written: {error}",
                    &item.key.as_str()[1..]
                ))?;
            }
            Ok(()) => progress.advance(1),
        }
    }
    Ok(())
}

fn write_file(
    data: &Extraction,
    name: &ObjectName,
    object: &Object,
    root: &Path,
    report: &mut Report,
) -> io::Result<()> {
    let file = File::create(root.join(PART))?;
    let (md5, gaps) = write_content(data, object, &file)?;
    let time = UNIX_EPOCH.checked_add(Duration::from_millis(object.time_ms));
    let _unsupported = time.map(|it| file.set_modified(it));
    // The damage may be confined to the header of a block, so the MD5 has the last word.
    let is_whole = md5 == object.md5;
    let is_taken = |prefix: &str| {
        data.items(&own_prefix(key::OBJECTS, prefix))
            .next()
            .is_some()
    };
    let mut stored_as = name.to_string();
    while !is_whole && is_taken(&stored_as) {
        stored_as += ".partial";
    }
    let path = root.join(path_of(&stored_as, is_taken(&format!("{stored_as}/"))));
    fs::create_dir_all(path.parent().unwrap_or(root))?;
    if path.exists() {
        return Err(io::Error::other(
            "the target does not distinguish it from another name",
        ));
    }
    fs::rename(root.join(PART), path)?;
    object
        .content
        .extents()
        .into_iter()
        .try_for_each(|it| data.mark_named(it))?;
    if is_whole {
        (report.files, report.bytes) = (report.files + 1, report.bytes + object.size());
        return Ok(());
    }
    let gaps = gaps
        .iter()
        .map(|it| format!("; bytes {} to {} are damaged", it.start, it.end - 1));
    report.add_problem(&format!(
        "{stored_as}: the MD5 does not match{}",
        String::from_iter(gaps)
    ))
}

/// Writes the content. Returns its MD5, computed as for [`Object::md5`], and the damaged ranges.
fn write_content(
    data: &Extraction,
    object: &Object,
    file: &File,
) -> io::Result<([u8; 16], Vec<Range<u64>>)> {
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
            match (&block, gaps.last_mut()) {
                (Block::Valid(_), _) => {}
                (Block::Damaged(_), Some(last)) if last.end == offset => last.end = range.end,
                (Block::Damaged(_), _) => gaps.push(range.clone()),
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
    Ok((whole.finalize().into(), gaps))
}

/// Writes each extent that no written file refers to. It may be a file whose record is lost, a part
/// of one, or a removed file whose space was not freed yet.
pub(super) fn write_unnamed(data: &Extraction, root: &Path, report: &mut Report) -> io::Result<()> {
    for block in data.keys(&own_prefix(key::BLOCKS, "")) {
        let block = block?;
        if data.is_named(&block)? {
            continue;
        }
        let (extent, number) = block.as_str()[1..].split_at(32);
        let (path, number) = (
            root.join(extent),
            u64::from_str_radix(number, 16).unwrap_or(0),
        );
        let (Block::Valid(bytes) | Block::Damaged(bytes)) = data.block(&block)?;
        report.unnamed += u64::from(!path.exists());
        fs::create_dir_all(root)?;
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        file.write_all_at(&bytes, number * BLOCK_BYTES as u64)?;
    }
    Ok(())
}
