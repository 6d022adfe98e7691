//! Writes the files of an extraction, and the content that no record names.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use md5::{Digest, Md5};
use serde_json::json;

use super::Report;
use super::version::{Found, Selection, own_prefix, select};
use crate::failure::{Failure, Kind};
use crate::file::destination::set_date;
use crate::file::spelling::{PART, path_of};
use crate::output::out::{Out, escaped};
use crate::output::progress::Progress;
use roundel_base::mtime;
use roundel_base::object::{BLOCK_BYTES, Content, Object, key};
use roundel_base::time::WallTime;
use roundel_runtime::store::extract::{Block, Extraction};
use roundel_wire::date;

/// Returns the name under which a file is listed and written. An old version ends in its time.
fn shown_name((name, id, _): &Found, selection: Selection) -> String {
    match selection {
        Selection::Old => format!(
            "{name}.{}.{:.8}",
            date::basic(id.time_ms()),
            &id.to_string()[8..]
        ),
        _ => name.clone(),
    }
}

/// Fails if no file has the prefix, and names the buckets that there are. `has_other` says that the
/// disk has further finds, which may have it.
pub(super) fn check_prefix(
    data: &Extraction,
    (prefix, selection): (&str, Selection),
    has_other: bool,
) -> Result<(), Failure> {
    let is_found = || select(data, prefix, selection).next().is_some();
    if prefix.is_empty()
        || is_found()
        || (has_other && data.has_other_with(&own_prefix(key::OBJECTS, prefix)))
    {
        return Ok(());
    }
    let names = select(data, "", selection).flatten();
    let buckets =
        BTreeSet::from_iter(names.filter_map(|it| Some(it.0.split_once('/')?.0.to_owned())));
    // A copy for another ring has that ring's name before the bucket's.
    let (wanted, rest) = prefix.split_at(prefix.find('/').unwrap_or(prefix.len()));
    let copy = buckets
        .iter()
        .find(|it| it.split_once('.').is_some_and(|it| it.1 == wanted));
    let next = match (
        copy,
        Vec::from_iter(buckets.iter().map(String::as_str)).join(", "),
    ) {
        (Some(copy), all) => format!(
            "use --prefix {copy}{rest}, and that name in the further steps. The buckets are {all}"
        ),
        (None, all) if all.is_empty() => "no files are here; try the disk of another board".into(),
        (None, all) => format!("the buckets are {all}; --list without --prefix shows their files"),
    };
    let what = format!("no file here begins with {prefix}");
    Err(Failure::new(Kind::NotFound, escaped(&what), escaped(&next)))
}

/// Prints the time, size and name of each file.
pub(super) fn list(
    data: &Extraction,
    (prefix, selection): (&str, Selection),
    is_json: bool,
    out: &mut Out,
) -> Result<(), Failure> {
    for found in select(data, prefix, selection) {
        let found = found?;
        let (name, Some(object)) = (shown_name(&found, selection), &found.2) else {
            continue;
        };
        let (size, time_ms) = (object.size(), object.time_ms);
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

/// Writes every selected file with this prefix below `root`. Only a full disk ends that early.
pub(super) fn write_all(
    data: &Extraction,
    (prefix, selection): (&str, Selection),
    root: &Path,
    report: &mut Report,
) -> io::Result<()> {
    fs::create_dir(root)?;
    let mut progress = Progress::new("extracting", "files", None);
    for found in select(data, prefix, selection) {
        let found = found?;
        let name = shown_name(&found, selection);
        let object = found
            .2
            .ok_or_else(|| io::Error::other("its record cannot be decoded"));
        match object.and_then(|object| write_file(data, (&name, selection), &object, root, report))
        {
            Err(error) if error.kind() == ErrorKind::StorageFull => return Err(error),
            Err(error) => {
                let _ = fs::remove_file(root.join(PART));
                report.add_problem(&format!("{name}: not written: {error}"))?;
            }
            Ok(()) => progress.advance(1),
        }
    }
    Ok(())
}

/// Keeps the content of the files that were not selected out of `unnamed`, and counts the old
/// versions among them.
pub(super) fn skip_others(
    data: &Extraction,
    selection: Selection,
    report: &mut Report,
) -> io::Result<()> {
    let current = (!matches!(selection, Selection::Current)).then_some(Selection::Current);
    for other in [Selection::Old].into_iter().chain(current) {
        for found in select(data, "", other) {
            let extents = found?.2.map(|it| it.content.extents()).unwrap_or_default();
            extents.into_iter().try_for_each(|it| data.mark_named(it))?;
            report.old_versions += u64::from(matches!(other, Selection::Old));
        }
    }
    Ok(())
}

fn write_file(
    data: &Extraction,
    (name, selection): (&str, Selection),
    object: &Object,
    root: &Path,
    report: &mut Report,
) -> io::Result<()> {
    let file = File::create(root.join(PART))?;
    let (md5, gaps) = write_content(data, object, &file)?;
    let date = object.header(mtime::FIELD).and_then(mtime::parse);
    set_date(
        &file,
        date.unwrap_or(i128::from(object.time_ms) * 1_000_000),
    );
    // The damage may be confined to the header of a block, so the MD5 has the last word.
    let is_whole = md5 == object.md5;
    let is_taken = |prefix: &str| select(data, prefix, selection).next().is_some();
    let mut stored_as = name.to_string();
    while !is_whole && (stored_as == name || is_taken(&stored_as)) {
        stored_as += ".partial";
    }
    let path = root.join(path_of(&stored_as, is_taken(&format!("{stored_as}/"))));
    fs::create_dir_all(path.parent().unwrap_or(root))?;
    if stored_as.ends_with('/') && object.size() == 0 {
        return fs::remove_file(root.join(PART));
    } else if path.exists() {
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
