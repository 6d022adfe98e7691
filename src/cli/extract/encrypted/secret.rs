//! Finds the encrypted copies on a disk, and asks for their key if the extraction needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::Path;

use super::Copies;
use super::part::{Part, key_files};
use crate::extract::version::{Selection, names};
use crate::failure::{Failure, Kind};
use crate::file::walk::shown;
use crate::output::out::{escaped, note};
use crate::system::secret::read_secret;
use roundel_base::object::{BucketName, ObjectName};
use roundel_base::text::without_mark;
use roundel_offsite::{CopyKey, FOLDER, KeyFiles, Name, Tag};
use roundel_runtime::store::extract::Extraction;
use roundel_security::password;

const SECRET_BYTES_MAX: u64 = 4_096;
const SECRET: &str = "the key from the recovery sheet, or the owner's password";
/// The names that are counted in one bucket. No bucket has this many repositories.
const TAGS_MAX: usize = 10_000;

/// What the names in a bucket show without its key.
#[derive(Default)]
struct Survey {
    is_copy: bool,
    /// Those of its encrypted files.
    tags: BTreeSet<Tag>,
    /// The folders that have a plain `config`.
    repositories: BTreeSet<String>,
}

impl Survey {
    fn add(&mut self, key: &str) {
        let name = Name::parse(key);
        self.is_copy |= name.is_some();
        match (name, key.strip_suffix("config")) {
            (Some(Name::File { tag, .. }), _) if self.tags.len() < TAGS_MAX => {
                self.tags.insert(tag);
            }
            (None, Some(folder)) if folder.is_empty() || folder.ends_with('/') => {
                self.repositories.insert(folder.to_owned());
            }
            _ => {}
        }
    }

    /// Returns whether keys with this prefix are encrypted. The report of a job beside each of
    /// restic's repositories does not count.
    fn needs_secret(&self, prefix: &str) -> bool {
        let is_within = |folder: &String| !folder.is_empty() && prefix.starts_with(folder);
        self.tags.len() > self.repositories.len()
            && !self.repositories.iter().any(is_within)
            && !prefix.starts_with(FOLDER)
    }
}

/// Opens the copies that have files with this prefix. Nothing is written.
///
/// # Errors
/// If the secret opens none of them, or if the prefix is within a copy that stays locked.
pub(in crate::extract) fn unlock(
    data: &Extraction,
    (prefix, selection): (&str, Selection),
    password_file: Option<&Path>,
) -> Result<Copies, Failure> {
    let (start, rest) = prefix.split_at(prefix.find('/').map_or(prefix.len(), |at| at + 1));
    let buckets = survey(names(data, start))?;
    let mut needed = Vec::from_iter(buckets.keys().filter(|it| buckets[*it].needs_secret(rest)));
    let secret = match password_file {
        Some(path) => Some(read_file(path)?),
        None if needed.is_empty() || !io::stdin().is_terminal() => None,
        None => {
            note(&format!("encrypted: {}; Enter skips that", listed(&needed)));
            read_secret(&format!("Type {SECRET}: "))?
        }
    };
    let mut copies = Copies::default();
    if let Some(secret) = secret.filter(|_| !buckets.is_empty()) {
        copies.parts = open_parts(data, buckets.keys(), &secret, selection);
        if copies.parts.is_empty() {
            let what = format!(
                "this does not open {}",
                listed(&Vec::from_iter(buckets.keys()))
            );
            let next = format!("give {SECRET}, of the ring that made the copy");
            return Err(Failure::new(Kind::Unauthorised, what, next));
        }
    }
    for part in &copies.parts {
        needed.retain(|it| **it != part.bucket);
        if let Some(title) = part.unexpected_title() {
            note(&format!(
                "{} is the copy of {}",
                part.bucket,
                escaped(title)
            ));
        }
    }
    if !needed.is_empty() {
        let next = format!("put {SECRET} into a file, and name that with --password-file");
        if start.ends_with('/') {
            let what = format!("{} is encrypted", listed(&needed));
            return Err(Failure::new(Kind::Unauthorised, what, next));
        }
        note(&format!("still encrypted: {}; {next}", listed(&needed)));
    }
    copies.locked = needed.iter().map(ToString::to_string).collect();
    Ok(copies)
}

/// Returns the buckets that have an encrypted copy, or had one.
fn survey(
    names: impl Iterator<Item = io::Result<ObjectName>>,
) -> io::Result<BTreeMap<BucketName, Survey>> {
    let mut buckets = BTreeMap::<BucketName, Survey>::new();
    for name in names {
        let name = name?;
        let survey = buckets.entry(name.bucket().clone()).or_default();
        survey.add(name.key());
    }
    buckets.retain(|_, it| it.is_copy);
    Ok(buckets)
}

/// Opens each bucket whose key is the secret, or is unwrapped by it in any of the buckets.
fn open_parts<'a>(
    data: &Extraction,
    buckets: impl Iterator<Item = &'a BucketName> + Clone,
    secret: &str,
    selection: Selection,
) -> Vec<Part> {
    let (mut keys, mut hashes) = (Vec::from_iter(CopyKey::parse(secret)), BTreeMap::new());
    for files in buckets.clone().map(|it| KeyFiles(key_files(data, it))) {
        if files.typed_key(secret).is_some() {
            continue;
        }
        for settings in files.password_settings() {
            let hash = hashes.entry(settings.to_owned());
            let hash = hash.or_insert_with(|| password::rehash(secret, settings).ok());
            let key = hash.as_ref().and_then(|it| files.unwrap_key(it));
            keys.extend(key.filter(|it| !keys.contains(it)));
        }
    }
    let open = |bucket| (keys.iter()).find_map(|key| Part::open(data, bucket, key, selection));
    buckets.filter_map(open).collect()
}

/// Returns the first line of a file.
fn read_file(path: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|it| it.take(SECRET_BYTES_MAX).read_to_end(&mut bytes));
    let next = format!("give --password-file a file whose first line is {SECRET}");
    let refuse = |reason: &str| Failure::usage(format!("{} {reason}", shown(path)), &next);
    read.map_err(|error| refuse(&format!("cannot be read: {error}")))?;
    let text = String::from_utf8_lossy(without_mark(&bytes));
    let line = text.lines().next().filter(|it| !it.is_empty());
    line.map(str::to_owned)
        .ok_or_else(|| refuse("has no text in its first line"))
}

fn listed(buckets: &[&BucketName]) -> String {
    Vec::from_iter(buckets.iter().map(|it| it.as_str())).join(", ")
}

#[cfg(test)]
mod tests {
    use roundel_offsite::ContentId;

    use super::*;

    fn surveyed(encrypted_files: u8, plain: &[&str]) -> Survey {
        let mut survey = Survey::default();
        for (tag, id) in (0..encrypted_files).flat_map(|tag| [(tag, 1), (tag, 2)]) {
            let name = Name::File {
                page: Tag([0; 6]),
                tag: Tag([tag; 6]),
                id: ContentId([id; 16]),
                is_temporary: false,
            };
            survey.add(&name.to_string());
        }
        plain.iter().for_each(|it| survey.add(it));
        survey
    }

    #[test]
    fn repository_with_the_report_of_its_job_needs_no_secret() {
        assert!(!surveyed(1, &["config"]).needs_secret(""));
        assert!(surveyed(2, &["config"]).needs_secret(""));
        assert!(surveyed(1, &["myconfig"]).needs_secret(""));
        let mixed = surveyed(9, &["laptop/config"]);
        assert!(!mixed.needs_secret("laptop/") && mixed.needs_secret("photos/"));
    }
}
