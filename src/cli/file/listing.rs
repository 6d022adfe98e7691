//! The files of a folder in the ring, fetched a page at a time.

use std::collections::VecDeque;

use serde_json::json;

use super::location::Location;
use super::session::Session;
use crate::failure::Failure;
use roundel_base::limit;
use roundel_service::file::method::{FileEntry, FilePage};

/// A cursor over the keys that start with the key of a location.
#[derive(Debug)]
pub(super) struct Listing {
    prefix: Location,
    is_recursive: bool,
    page_size: usize,
    after: Option<String>,
    is_done: bool,
}

impl Listing {
    /// Lists a folder: all files below it, or only its own files and its subfolders.
    pub(super) fn new(folder: &Location, is_recursive: bool) -> Self {
        Listing {
            prefix: folder.as_folder(),
            is_recursive,
            page_size: limit::PAGE_ITEMS_MAX,
            after: None,
            is_done: false,
        }
    }

    /// Returns the file that has exactly the key of `location`, unless that ends in a slash.
    pub(super) async fn find(
        session: &mut Session,
        location: &Location,
    ) -> Result<Option<FileEntry>, Failure> {
        if location.is_folder() {
            return Ok(None);
        }
        let first = Listing::first(session, location.clone()).await?;
        Ok(first.filter(|entry| entry.key == location.key))
    }

    /// Returns whether there is any file below a folder.
    pub(super) async fn has_files(
        session: &mut Session,
        folder: &Location,
    ) -> Result<bool, Failure> {
        Ok(Listing::first(session, folder.as_folder()).await?.is_some())
    }

    async fn first(session: &mut Session, prefix: Location) -> Result<Option<FileEntry>, Failure> {
        let mut listing = Listing::new(&prefix, true);
        (listing.prefix, listing.page_size) = (prefix, 1);
        // A page of an earlier state may be empty although more follows.
        while let Some(page) = listing.next(session).await? {
            if let Some(entry) = page.objects.into_iter().next() {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    /// Fetches the next page. Returns `None` after the last one.
    pub(super) async fn next(
        &mut self,
        session: &mut Session,
    ) -> Result<Option<FilePage>, Failure> {
        if self.is_done || self.prefix.key.len() > roundel_base::object::KEY_BYTES_MAX {
            return Ok(None);
        }
        let Location { bucket, key } = &self.prefix;
        let mut params = json!({"bucket": bucket.as_str(), "prefix": key, "limit": self.page_size});
        if !self.is_recursive {
            params["delimiter"] = "/".into();
        }
        if let Some(after) = &self.after {
            params["after"] = after.as_str().into();
        }
        let result = session.list(params).await;
        let result = result.map_err(|failure| failure.at(&self.prefix.to_string()))?;
        // Callers remove the prefix, and loop until the cursor ends.
        let is_valid = |page: &FilePage| {
            page.objects.iter().all(|entry| entry.key.starts_with(key))
                && (page.next.is_none() || page.next > self.after)
        };
        let page = serde_json::from_str(result.get()).ok().filter(is_valid);
        let mut page = page.ok_or_else(|| Failure::failed("the board sent an invalid listing"))?;
        if page.thinned > 0 {
            static NOTED: std::sync::Once = std::sync::Once::new();
            NOTED.call_once(|| crate::output::out::note(super::earlier::THINNED));
        }
        self.after = page.next.take();
        self.is_done = self.after.is_none();
        Ok(Some(page))
    }
}

/// All files below a folder, each with the information whether its key is also a folder.
///
/// Keys arrive in order, and `a.txt` lies between `a` and `a/b`. A key is therefore held back until
/// the listing has reached the place of its folder. Each held key is a prefix of the next one, so
/// their number is bounded by the length of a key.
#[derive(Debug)]
pub(super) struct Files {
    listing: Listing,
    held: Vec<FileEntry>,
    ready: VecDeque<(FileEntry, bool)>,
}

impl Files {
    pub(super) fn below(folder: &Location) -> Self {
        Files {
            listing: Listing::new(folder, true),
            held: Vec::new(),
            ready: VecDeque::new(),
        }
    }

    /// Returns the next file, and whether other keys start with its key and a slash.
    pub(super) async fn next(
        &mut self,
        session: &mut Session,
    ) -> Result<Option<(FileEntry, bool)>, Failure> {
        while self.ready.is_empty() {
            let Some(page) = self.listing.next(session).await? else {
                return Ok(self.held.pop().map(|entry| (entry, false)));
            };
            page.objects.into_iter().for_each(|entry| self.push(entry));
        }
        Ok(self.ready.pop_front())
    }

    fn push(&mut self, entry: FileEntry) {
        while let Some(held) = self.held.pop() {
            let rest = entry.key.strip_prefix(&held.key);
            if rest.is_some_and(|rest| rest < "/") {
                self.held.push(held);
                break;
            }
            let is_folder = rest.is_some_and(|rest| rest.starts_with('/'));
            self.ready.push_back((held, is_folder));
        }
        self.held.push(entry);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn exactly_the_keys_that_are_also_folders_are_marked(
            keys in prop::collection::btree_set("[a./!]{1,4}", 0..40),
        ) {
            let mut files = Files::below(&Location::parse("ring:abc", "").unwrap());
            for key in &keys {
                files.push(FileEntry { key: key.clone(), ..FileEntry::default() });
            }
            let held = files.held.into_iter().map(|entry| (entry, false));
            let found: BTreeMap<_, _> =
                files.ready.into_iter().chain(held).map(|it| (it.0.key, it.1)).collect();
            let is_folder = |key| keys.iter().any(|it| it.starts_with(&format!("{key}/")));
            let expected = keys.iter().map(|key| (key.clone(), is_folder(key))).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
