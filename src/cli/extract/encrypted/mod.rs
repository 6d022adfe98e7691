//! The encrypted copies on a keeper's disk. With their key, they come out as plain files.
//!
//! A copy that stays locked is extracted like any other bucket, so that the keeper's owner loses
//! nothing when she saves her own disk.
//!
//! | Module | |
//! |---|---|
//! | `secret` | finds the copies, and their key |
//! | `part` | the inventory of one bucket |
//! | `content` | decrypts one object |

mod content;
mod part;
mod secret;

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use md5::{Digest, Md5};

use super::Report;
use super::keys::KeyExport;
use super::target::{self, Written};
use super::version::{Selection, select};
use crate::file::spelling::PART;
use crate::output::progress::Progress;
use part::{Cursor, Located, Part};
use roundel_offsite::{FOLDER, Name, Version, plain_size};
use roundel_runtime::store::extract::Extraction;
use roundel_wire::date;
pub(super) use secret::unlock;

/// The copies that an extraction concerns.
#[derive(Default)]
pub(super) struct Copies {
    parts: Vec<Part>,
    /// The buckets that stay encrypted, apart from those of restic.
    pub(super) locked: Vec<String>,
    /// The MD5s of the names that an inventory has supplied, and that a plain object has too.
    supplied: HashSet<[u8; 16]>,
}

/// What becomes of an object of the disk.
#[derive(PartialEq, Eq)]
pub(super) enum Treatment {
    /// It is extracted as it is.
    Ordinary,
    /// An inventory stands for it.
    Replaced,
    /// It is a plain file in an encrypted copy, which the keeper could have made.
    Unverified,
}

/// A file of an inventory.
pub(super) struct Listed<'a> {
    /// `BUCKET/KEY`, as it is listed and written.
    pub(super) name: String,
    pub(super) version: &'a Version,
    objects: Vec<Located>,
    /// A later version has not arrived.
    is_earlier: bool,
    cursor: &'a Cursor<'a>,
}

impl Copies {
    /// Returns whether an inventory has a file with this prefix.
    pub(super) fn has_file(&self, data: &Extraction, prefix: &str) -> bool {
        let has_file = |part: &Part| {
            (part.rest_of(prefix)).is_some_and(|rest| part.cursor(data, rest).has_prefix(rest))
        };
        self.parts.iter().any(has_file)
    }

    /// Decides about an object, once the inventories have been listed or written.
    pub(super) fn treatment(&self, name: &str) -> Treatment {
        let part = (self.parts.iter()).find_map(|it| Some((it, it.key_of(name)?)));
        match part {
            Some((_, key)) if Name::parse(key).is_some() => Treatment::Replaced,
            Some(_) if self.supplied.contains(&digest(name)) => Treatment::Replaced,
            Some((part, _)) if !part.trusts_plain_files => Treatment::Unverified,
            _ => Treatment::Ordinary,
        }
    }

    /// Passes each file that the disk has to `print`, and returns the problems of the inventories.
    pub(super) fn list(
        &mut self,
        data: &Extraction,
        wanted: (&str, Selection),
        mut print: impl FnMut(&Listed<'_>) -> io::Result<()>,
    ) -> io::Result<Vec<String>> {
        let mut problems = Vec::new();
        for part in &self.parts {
            let mut lacking = 0_u64;
            let print = |file: Listed<'_>| {
                lacking += u64::from(file.objects.is_empty());
                if file.objects.is_empty() {
                    Ok(())
                } else {
                    print(&file)
                }
            };
            problems.extend(visit(part, data, wanted, &mut self.supplied, print)?);
            let bucket = &part.bucket;
            problems
                .extend((lacking > 0).then(|| format!("{bucket} lacks {lacking} of its files")));
        }
        Ok(problems)
    }

    /// Writes the files below `to/files`, and the keys also below `to/keys`.
    pub(super) fn write(
        &mut self,
        data: &Extraction,
        (prefix, selection): (&str, Selection),
        to: &Path,
        report: &mut Report,
    ) -> io::Result<()> {
        let root = to.join("files");
        for part in &self.parts {
            let mut progress = Progress::new("decrypting", "files", None);
            let is_whole = part.rest_of(prefix) == Some("") && !matches!(selection, Selection::Old);
            let export = (is_whole && part.has_keys).then(|| KeyExport::create(to, &part.bucket));
            let (mut export, problems) = (export.transpose()?, report.problems);
            let write = |file: Listed<'_>| {
                progress.advance(1);
                match (write_file(part, data, &file, &root, report), &mut export) {
                    (Err(error), _) if error.kind() == ErrorKind::StorageFull => Err(error),
                    (Err(error), _) => {
                        let _ = fs::remove_file(root.join(PART));
                        report.add_problem(&format!("{}: not written: {error}", file.name))
                    }
                    (Ok(Some(path)), Some(export)) => {
                        export.add(&file.version.entry, &path, report)
                    }
                    (Ok(_), _) => Ok(()),
                }
            };
            for problem in visit(part, data, (prefix, selection), &mut self.supplied, write)? {
                report.add_problem(&problem)?;
            }
            if is_whole {
                write_unnamed(part, data, selection, &to.join("unnamed"), report)?;
            }
            export.map_or(Ok(()), |it| it.finish(report.problems == problems))?;
        }
        Ok(())
    }
}

fn digest(name: &str) -> [u8; 16] {
    Md5::digest(name).into()
}

/// Passes the selected files of a part to `take`, and returns the problems of its inventory.
fn visit(
    part: &Part,
    data: &Extraction,
    (prefix, selection): (&str, Selection),
    supplied: &mut HashSet<[u8; 16]>,
    mut take: impl FnMut(Listed<'_>) -> io::Result<()>,
) -> io::Result<Vec<String>> {
    let Some(rest) = part.rest_of(prefix) else {
        return Ok(Vec::new());
    };
    let (mut cursor, mut problems) = (part.cursor(data, rest), part.problems.clone());
    if matches!(selection, Selection::Old) {
        let lost = part.visit_old(data, rest, |version, objects| {
            let entry = &version.entry;
            let (time, id) = (
                date::basic(entry.time_ms),
                entry.content.map(|it| it.to_string()),
            );
            let id = id.unwrap_or_default();
            take(Listed {
                name: format!("{}/{}.{time}.{id:.8}", part.bucket, entry.name),
                version,
                objects,
                is_earlier: false,
                cursor: &cursor,
            })
        })?;
        problems.extend(lost.then(|| part.describe_gap()));
        return Ok(problems);
    }
    while let Some(versions) = cursor.next()
        && versions[0].entry.name.starts_with(rest)
    {
        let found = versions.iter().map(|it| (it, part.locate(data, it)));
        let mut found = found.filter(|(_, objects)| !objects.is_empty());
        let (version, objects) = found.next().unwrap_or((&versions[0], Vec::new()));
        let name = format!("{}/{}", part.bucket, version.entry.name);
        if !objects.is_empty() && !part.objects(data, &version.entry.name).is_empty() {
            supplied.insert(digest(&name));
        }
        take(Listed {
            name,
            version,
            objects,
            is_earlier: !version.is_same(&versions[0]),
            cursor: &cursor,
        })?;
    }
    problems.extend(cursor.has_gap().then(|| part.describe_gap()));
    Ok(problems)
}

/// Writes one file, and returns its path if it is whole.
fn write_file(
    part: &Part,
    data: &Extraction,
    listed: &Listed<'_>,
    root: &Path,
    report: &mut Report,
) -> io::Result<Option<PathBuf>> {
    let (name, entry) = (&listed.name, &listed.version.entry);
    let write = |Located { object, content }: &Located| {
        let file = File::create(root.join(PART))?;
        let written = match content {
            Some(id) => content::decrypt(data, &part.cipher, (*id, entry.size), object, &file)?,
            None => target::write_content(data, object, &file)?,
        };
        io::Result::Ok(Written {
            date_ns: entry.modified_ns(),
            ..written
        })
    };
    let Some((first, others)) = listed.objects.split_first() else {
        let problem = format!("{name}: missing: it had not arrived, or its record is lost");
        return report.add_problem(&problem).map(|()| None);
    };
    let mut written = write(first)?;
    // The history may have a whole object. If not, the first one is written again.
    for object in others.iter().chain(others.first().map(|_| first)) {
        if written.fault.is_some() {
            written = write(object)?;
        }
    }
    if listed.is_earlier {
        report.add_problem(&format!(
            "{name}: this is an earlier version, because the latest had not arrived"
        ))?;
    }
    let is_taken = |name: &str| (part.key_of(name)).is_some_and(|it| listed.cursor.has_prefix(it));
    target::place(name, &written, is_taken, root, report)
}

/// Decrypts the objects whose page or root is lost. An object's name suffices for that.
fn write_unnamed(
    part: &Part,
    data: &Extraction,
    selection: Selection,
    root: &Path,
    report: &mut Report,
) -> io::Result<()> {
    for folder in part.lost_folders() {
        let prefix = format!("{}/{FOLDER}{folder}", part.bucket);
        for found in select(data, &prefix, selection) {
            let (name, _, object) = found?;
            let name = part.key_of(&name).and_then(Name::parse);
            let (Some(Name::File { id, .. }), Some(object)) = (name, object) else {
                continue;
            };
            let path = root.join(format!("{}.{id}", part.bucket));
            report.unnamed += u64::from(!path.exists());
            fs::create_dir_all(root)?;
            let content = (id, plain_size(object.size()));
            content::decrypt(data, &part.cipher, content, &object, &File::create(path)?)?;
        }
    }
    Ok(())
}
