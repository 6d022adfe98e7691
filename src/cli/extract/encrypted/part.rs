//! The inventory of one bucket with an encrypted copy, read from a disk.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};
use std::io;
use std::sync::Arc;

use super::content;
use crate::extract::version::{Selection, all_objects, select};
use crate::output::out::counted;
use roundel_base::object::{BucketName, Object, ObjectName};
use roundel_base::site::Share;
use roundel_offsite::{
    Cipher, ContentId, CopyKey, DOCUMENT_BYTES_MAX, Entry, FOLDER, KEY_FILE_BYTES_MAX, KeyFile,
    Listing, Name, PageRef, PlainFiles, Root, Step, Tag, Version, is_named_after, layers, share_of,
};
use roundel_runtime::store::extract::Extraction;

/// The versions of one object that are tried.
const VERSIONS_MAX: usize = 8;

/// A bucket, and the key that opens it.
pub(super) struct Part {
    pub(super) bucket: BucketName,
    pub(super) cipher: Cipher,
    /// The roots of the selected state, in the order of [`Root::sort`]. For old versions, those of
    /// the current state.
    roots: Vec<Arc<Root>>,
    /// What it is the copy of, unless it has no root.
    share: Option<String>,
    /// Its entries are keys.
    pub(super) has_keys: bool,
    /// The source has said that the selected state may have files that are not in the inventory.
    pub(super) trusts_plain_files: bool,
    pub(super) problems: Vec<String>,
    /// The pages that were needed, and could not be read.
    lost: RefCell<BTreeSet<Tag>>,
}

/// An object that may hold a file.
pub(super) struct Located {
    pub(super) object: Object,
    /// `None` if it is not encrypted.
    pub(super) content: Option<ContentId>,
}

/// A position among the names of a part.
#[derive(Clone)]
pub(super) struct Cursor<'a> {
    part: &'a Part,
    data: &'a Extraction,
    listing: Listing,
}

/// Returns the selected roots or key files with their times, the last that was written first.
fn documents(
    data: &Extraction,
    bucket: &BucketName,
    kind: &str,
    selection: Selection,
) -> Vec<(Name, u64)> {
    let prefix = format!("{bucket}/{FOLDER}{kind}");
    let found = select(data, &prefix, selection).flatten();
    let mut all = Vec::from_iter(found.filter_map(|(name, id, object)| {
        let name = Name::parse(name.split_once('/')?.1)?;
        Some((id, name, object.map_or(0, |it| it.time_ms)))
    }));
    all.sort_by_key(|(id, ..)| Reverse(*id));
    Vec::from_iter(all.into_iter().map(|(_, name, time_ms)| (name, time_ms)))
}

fn objects(data: &Extraction, bucket: &BucketName, key: &str) -> Vec<Object> {
    let name = ObjectName::new(bucket.clone(), key);
    name.map_or_else(|_| Vec::new(), |it| all_objects(data, &it, VERSIONS_MAX))
}

/// Returns the key files of a bucket: the current ones from the newest, and then the removed ones.
pub(super) fn key_files(data: &Extraction, bucket: &BucketName) -> Vec<KeyFile> {
    let both = [Selection::Current, Selection::Old].into_iter();
    let names = both.flat_map(|it| documents(data, bucket, Name::KEYS, it));
    let objects = names.flat_map(|(name, _)| objects(data, bucket, &name.to_string()));
    let files = objects.filter_map(|it| content::read(data, &it, KEY_FILE_BYTES_MAX));
    files.filter_map(|it| KeyFile::decode(&it)).collect()
}

impl Part {
    /// Returns `None` unless a key file or a root shows that this is the bucket's key.
    pub(super) fn open(
        data: &Extraction,
        bucket: &BucketName,
        key: &CopyKey,
        selection: Selection,
    ) -> Option<Self> {
        let key_files = key_files(data, bucket);
        let key_file = key_files.iter().find(|it| it.key_id() == key.id());
        let mut part = Part {
            bucket: bucket.clone(),
            cipher: Cipher::new(key),
            roots: Vec::new(),
            share: None,
            has_keys: false,
            trusts_plain_files: matches!(
                (key_file.map(|it| it.plain_files(key)), selection),
                (Some(PlainFiles::Present), _)
                    | (Some(PlainFiles::Earlier), Selection::AsOf(_))
                    | (_, Selection::Old)
            ),
            problems: Vec::new(),
            lost: RefCell::default(),
        };
        part.read_roots(data, selection);
        (key_file.is_some() || part.share.is_some()).then_some(part)
    }

    fn read_roots(&mut self, data: &Extraction, selection: Selection) {
        let state = match selection {
            Selection::Old => Selection::Current,
            other => other,
        };
        let bucket = &self.bucket;
        let names = layers(documents(data, bucket, Name::ROOTS, state), |it| it.1);
        let mut roots = Vec::from_iter(names.iter().filter_map(|it| self.root(data, it.0)));
        // The history shows which share this is, if the state has only the roots of another.
        let old = documents(data, bucket, Name::ROOTS, Selection::Old).into_iter();
        let old = Vec::from_iter(
            old.take(VERSIONS_MAX)
                .filter_map(|it| self.root(data, it.0)),
        );
        let shares = roots.iter().chain(&old).map(|it| it.share.as_str());
        self.share = share_of(bucket.as_str(), shares).map(str::to_owned);
        roots.retain(|it| Some(&it.share) == self.share.as_ref());
        Root::sort(&mut roots);
        if roots.len() < names.len() {
            self.problems.push(format!(
                "{bucket}: files may be missing, because of {} that cannot be read with this key, \
                 or that another bucket owns; --as-of takes an earlier state",
                counted((names.len() - roots.len()) as u64, "list")
            ));
        }
        let share = self.share.as_deref().and_then(|it| Share::parse(it).ok());
        self.has_keys = matches!(share, Some(Share::Keys(_) | Share::StrongKeys));
        self.roots = roots.into_iter().map(Arc::new).collect();
    }

    /// Returns what the bucket holds, if its name does not say that.
    pub(super) fn unexpected_title(&self) -> Option<&str> {
        let root = self.roots.first()?;
        (!is_named_after(self.bucket.as_str(), &root.share)).then(|| root.title())
    }

    /// Returns the start of the keys that a prefix of `BUCKET/KEY` selects, if it selects any.
    pub(super) fn rest_of<'a>(&self, prefix: &'a str) -> Option<&'a str> {
        let is_all = self.bucket.as_str().starts_with(prefix);
        self.key_of(prefix).or(is_all.then_some(""))
    }

    /// Returns the key of a `BUCKET/KEY` in this bucket.
    pub(super) fn key_of<'a>(&self, name: &'a str) -> Option<&'a str> {
        name.strip_prefix(self.bucket.as_str())?.strip_prefix('/')
    }

    pub(super) fn cursor<'a>(&'a self, data: &'a Extraction, from: &str) -> Cursor<'a> {
        Cursor {
            part: self,
            data,
            listing: Listing::new(&self.roots, from),
        }
    }

    /// Returns the versions of an object, whether they are current or in the history.
    pub(super) fn objects(&self, data: &Extraction, key: &str) -> Vec<Object> {
        objects(data, &self.bucket, key)
    }

    /// Returns the objects that may hold a file. A cut one may still have a part of it.
    pub(super) fn locate(&self, data: &Extraction, version: &Version) -> Vec<Located> {
        let mut all = Vec::new();
        for holder in version.holders(&self.cipher) {
            let content = (version.entry.content).filter(|_| holder.plain_etag.is_none());
            let mut objects = self.objects(data, &holder.key);
            objects.retain(|it| content.is_some() || holder.accepts(it.size(), &it.etag()));
            all.extend(
                objects
                    .into_iter()
                    .map(|object| Located { object, content }),
            );
        }
        all
    }

    /// Passes each encrypted version with this prefix to `take`, unless it is current or the disk
    /// lacks it. Returns whether a page was lost.
    pub(super) fn visit_old(
        &self,
        data: &Extraction,
        prefix: &str,
        mut take: impl FnMut(&Version, Vec<Located>) -> io::Result<()>,
    ) -> io::Result<bool> {
        let identity = |entry: &Entry| Some((self.cipher.tag(&entry.name), entry.content?));
        let (mut cursor, mut seen) = (self.cursor(data, prefix), HashSet::new());
        while let Some(versions) = cursor.next()
            && versions[0].entry.name.starts_with(prefix)
        {
            let current = (versions.iter()).find(|it| !self.locate(data, it).is_empty());
            seen.extend(current.and_then(|it| identity(&it.entry)));
        }
        let both = [Selection::Current, Selection::Old].into_iter();
        let names = both.flat_map(|it| documents(data, &self.bucket, Name::ROOTS, it));
        let roots = names.filter_map(|(name, _)| self.root(data, name));
        let roots = roots.filter(|it| Some(&it.share) == self.share.as_ref());
        let mut pages = HashSet::new();
        for page in (roots.flat_map(|it| it.pages)).filter(|it| pages.insert(it.id)) {
            for entry in self.page(data, &page).unwrap_or_default() {
                let new = identity(&entry).filter(|it| !seen.contains(it));
                let Some(new) = new.filter(|_| entry.name.starts_with(prefix)) else {
                    continue;
                };
                let page = page.tag;
                let version = Version { entry, page };
                let objects = self.locate(data, &version);
                if !objects.is_empty() {
                    seen.insert(new);
                    take(&version, objects)?;
                }
            }
        }
        Ok(!self.lost.borrow().is_empty())
    }

    pub(super) fn describe_gap(&self) -> String {
        format!(
            "{}: the names of some files are lost, because a page of its inventory is missing or \
             damaged; --as-of takes an earlier state",
            self.bucket
        )
    }

    /// Returns the folders below [`FOLDER`] whose objects may be in no page that was read.
    pub(super) fn lost_folders(&self) -> Vec<String> {
        match self.roots.is_empty() {
            true => vec![String::new()],
            false => Vec::from_iter(self.lost.borrow().iter().map(|it| format!("{it}/"))),
        }
    }

    fn root(&self, data: &Extraction, name: Name) -> Option<Root> {
        self.document(data, name, |it| {
            Root::open(&self.cipher, name.id(), it).ok()
        })
    }

    fn page(&self, data: &Extraction, page: &PageRef) -> Option<Vec<Entry>> {
        let entries = self.document(data, page.name(), |it| page.open(&self.cipher, it).ok());
        (self.lost.borrow_mut()).extend(entries.is_none().then_some(page.tag));
        entries
    }

    fn document<T>(
        &self,
        data: &Extraction,
        name: Name,
        open: impl Fn(&[u8]) -> Option<T>,
    ) -> Option<T> {
        let mut objects = self.objects(data, &name.to_string()).into_iter();
        objects.find_map(|it| open(&content::read(data, &it, DOCUMENT_BYTES_MAX)?))
    }
}

impl Cursor<'_> {
    /// Returns whether a later name has this prefix.
    pub(super) fn has_prefix(&self, prefix: &str) -> bool {
        let mut ahead = self.clone();
        ahead.listing.skip_to(prefix.to_owned());
        (ahead.next()).is_some_and(|it| it[0].entry.name.starts_with(prefix))
    }

    /// Returns whether it may have passed over a name, because its page is lost.
    pub(super) fn has_gap(&self) -> bool {
        self.listing.has_gap()
    }
}

impl Iterator for Cursor<'_> {
    type Item = Vec<Version>;

    fn next(&mut self) -> Option<Vec<Version>> {
        loop {
            match self.listing.step() {
                Step::Open(page) => {
                    (self.listing).supply(self.part.page(self.data, &page).map(Arc::from));
                }
                Step::File(versions) => return Some(versions),
                Step::End => return None,
            }
        }
    }
}
