//! Writes the files of an extraction, and the content that no record names.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use serde_json::json;

use super::Report;
use super::encrypted::{Copies, Treatment};
use super::target::{place, write_content};
use super::version::{Found, Selection, own_prefix, select};
use crate::failure::{Failure, Kind};
use crate::file::spelling::PART;
use crate::output::out::{Out, escaped, note};
use crate::output::progress::Progress;
use roundel_base::object::{BLOCK_BYTES, Object, key};
use roundel_base::time::WallTime;
use roundel_offsite::Name;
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
    (data, copies): (&Extraction, &Copies),
    (prefix, selection): (&str, Selection),
    has_other: bool,
) -> Result<(), Failure> {
    let is_found = || select(data, prefix, selection).next().is_some();
    if prefix.is_empty()
        || is_found()
        || copies.has_file(data, prefix)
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
    (data, copies): (&Extraction, &mut Copies),
    (prefix, selection): (&str, Selection),
    is_json: bool,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut print = |name: &str, size: u64, time_ms: u64| {
        let row = json!({"name": name, "size": size, "time_ms": time_ms});
        let text = format!("{}\t{size}\t{}", WallTime(time_ms), escaped(name));
        out.report(is_json, row, &text)
    };
    let problems = copies.list(data, (prefix, selection), |file| {
        let entry = &file.version.entry;
        print(&file.name, entry.size, entry.time_ms)
    })?;
    for found in select(data, prefix, selection) {
        let found = found?;
        if let (Treatment::Ordinary, Some(object)) = (copies.treatment(&found.0), &found.2) {
            print(
                &shown_name(&found, selection),
                object.size(),
                object.time_ms,
            )?;
        }
    }
    problems.iter().for_each(|text| note(text));
    Ok(())
}

/// Writes every selected file with this prefix below `to/files`. Only a full disk ends that early.
pub(super) fn write_all(
    (data, copies): (&Extraction, &mut Copies),
    (prefix, selection): (&str, Selection),
    to: &Path,
    report: &mut Report,
) -> io::Result<()> {
    fs::create_dir(to.join("files"))?;
    copies.write(data, (prefix, selection), to, report)?;
    let mut progress = Progress::new("extracting", "files", None);
    for found in select(data, prefix, selection) {
        let found = found?;
        let name = shown_name(&found, selection);
        let root = match copies.treatment(&found.0) {
            Treatment::Ordinary => to.join("files"),
            Treatment::Unverified => {
                report.unverified += 1;
                fs::create_dir_all(to.join("unverified"))?;
                to.join("unverified")
            }
            Treatment::Replaced => {
                found.2.iter().try_for_each(|it| mark_named(data, it))?;
                continue;
            }
        };
        let object = found
            .2
            .ok_or_else(|| io::Error::other("its record cannot be decoded"));
        match object.and_then(|object| write_file(data, (&name, selection), &object, &root, report))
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
            let (name, _, object) = found?;
            object.iter().try_for_each(|it| mark_named(data, it))?;
            let is_inventory = (name.split_once('/')).is_some_and(|it| Name::is_inventory(it.1));
            report.old_versions += u64::from(matches!(other, Selection::Old) && !is_inventory);
        }
    }
    Ok(())
}

fn mark_named(data: &Extraction, object: &Object) -> io::Result<()> {
    let mut extents = object.content.extents().into_iter();
    extents.try_for_each(|it| data.mark_named(it))
}

fn write_file(
    data: &Extraction,
    (name, selection): (&str, Selection),
    object: &Object,
    root: &Path,
    report: &mut Report,
) -> io::Result<()> {
    let written = write_content(data, object, &File::create(root.join(PART))?)?;
    let is_taken = |prefix: &str| select(data, prefix, selection).next().is_some();
    place(name, &written, is_taken, root, report)?;
    mark_named(data, object)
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
