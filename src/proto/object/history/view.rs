//! Reads history: one version of a file, and listings.

use super::HistoryError;
use super::walk::{Name, Row, Walk};
use crate::object::list::folder_of;
use crate::object::{Entry, ListRequest, Listing, ObjectError, Objects, Ring, Source};
use roundel_base::call::{CallError, Reply};
use roundel_base::limit;
use roundel_base::object::history::{LOG, TRASH, VersionId, entry_key};
use roundel_base::object::{BucketName, Object, ObjectName};
use roundel_base::version::Stamp;

/// A listing ends its page after it has examined this many records, even if it has found nothing.
const EXAMINED_MAX: usize = 10_000;

/// Selects a version of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selector {
    /// The version with this id, which may be in the trash.
    Id(VersionId),
    /// The version that was current at a time.
    AsOf(Stamp),
    /// The numbered version with this id, for an S3 client.
    Numbered(VersionId),
    /// S3's version `null`: the newest that is not numbered.
    Null,
}

/// The entries that a listing shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum View {
    /// The files as they were at a time.
    AsOf(Stamp),
    /// The last version of each removed file.
    Removed,
    /// All entries, in the log and in the trash.
    All,
    /// The versions that S3 clients see.
    S3,
}

/// An entry in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The key within the bucket.
    pub key: String,
    /// The id of the write.
    pub id: VersionId,
    /// The object, or `None` for a marker.
    pub file: Option<Entry>,
    /// Its [`Object::modified_ms`].
    pub modified_ms: Option<i64>,
    /// The entry has its own S3 version.
    pub is_numbered: bool,
    /// An undo wrote it.
    pub is_undo: bool,
    /// This entry is the file's current version.
    pub is_current: bool,
    /// In [`View::Removed`], the time of the removal in milliseconds since 1970.
    pub removed_ms: Option<u64>,
    /// The client that has written the entry, if that is known.
    pub author: Option<Box<super::Author>>,
}

impl Listed {
    fn new(name: &Name, row: Row) -> Self {
        let key = name.name.key();
        Listed {
            key: key.to_owned(),
            id: row.id,
            is_numbered: row.entry.is_numbered,
            is_undo: row.entry.is_undo,
            is_current: name.is_current(&row),
            modified_ms: row.entry.object.as_ref().map(Object::modified_ms),
            file: row.entry.object.map(|object| Entry::new(key, object)),
            removed_ms: None,
            author: row.authors.writer,
        }
    }
}

/// A page that is being filled.
struct Page<'a> {
    request: &'a ListRequest,
    listing: Listing<Listed>,
    /// The position after the last entry or folder.
    last: Option<String>,
    examined: usize,
    /// The number of listed files whose version at that time may have been thinned.
    thinned: u64,
}

impl<'a> Page<'a> {
    fn new(request: &'a ListRequest) -> Self {
        let listing = Listing {
            entries: Vec::new(),
            folders: Vec::new(),
            next: None,
        };
        Page {
            request,
            listing,
            last: None,
            examined: 0,
            thinned: 0,
        }
    }

    /// Adds an entry, or its folder. Returns whether later entries of its name may follow.
    fn add<R: Ring>(&mut self, walk: &mut Walk<'_, R>, listed: Listed, position: String) -> bool {
        let Listing {
            entries,
            folders,
            next,
        } = &mut self.listing;
        if entries.len() + folders.len() >= self.request.limit.min(limit::PAGE_ITEMS_MAX) {
            next.clone_from(&self.last);
        } else if let Some(folder) = folder_of(&listed.key, self.request) {
            walk.skip_folder(folder);
            folders.push(folder.to_owned());
            self.last = Some(folder.to_owned());
        } else {
            entries.push(listed);
            self.last = Some(position);
            return true;
        }
        false
    }
}

impl<R: Ring> Objects<R> {
    /// Reads a version of a file, which may be a marker.
    ///
    /// # Errors
    /// [`HistoryError::NoSuchVersion`], or [`ObjectError::NoSuchKey`] for a time.
    pub async fn find_version(
        &self,
        name: &ObjectName,
        selector: Selector,
    ) -> Result<Row, ObjectError> {
        let mut walk = Walk::one(self, name);
        let row = match selector {
            Selector::Numbered(id) => self
                .read_entry(LOG, name, id)
                .await?
                .filter(|it| it.entry.is_numbered),
            Selector::Id(id) => match self.read_entry(LOG, name, id).await? {
                Some(row) => Some(row),
                None => match self.read_entry(TRASH, name, id).await? {
                    Some(row) => Some(row),
                    None => self.current(name).await?.filter(|it| it.id == id),
                },
            },
            Selector::AsOf(time) => {
                walk.next_name().await?;
                let row = walk
                    .state_at(time)
                    .await?
                    .row
                    .filter(|it| it.entry.object.is_some());
                return row.ok_or(ObjectError::NoSuchKey);
            }
            Selector::Null => {
                let mut walk = walk.without_trash();
                walk.next_name().await?;
                loop {
                    match walk.next_row().await? {
                        Some(row) if row.entry.is_numbered || row.is_misdated() => {}
                        row => break row,
                    }
                }
            }
        };
        row.ok_or(HistoryError::NoSuchVersion.into())
    }

    /// Like [`Objects::get`], for a version or else the current one.
    ///
    /// # Errors
    /// As [`Objects::find_version`], or [`HistoryError::Marker`].
    pub async fn get_version(
        &self,
        name: &ObjectName,
        selector: Option<Selector>,
    ) -> Result<Object, ObjectError> {
        Ok(self.get_written(name, selector).await?.0)
    }

    /// Like [`Objects::get_version`], with the time of the write in milliseconds since 1970. An
    /// undo renews that time, and deleting a newer version does not set it back.
    ///
    /// # Errors
    /// As [`Objects::get_version`].
    pub async fn get_written(
        &self,
        name: &ObjectName,
        selector: Option<Selector>,
    ) -> Result<(Object, u64), ObjectError> {
        if let Some(selector) = selector {
            let row = Box::pin(self.find_version(name, selector)).await?;
            let object = row.entry.object.ok_or(HistoryError::Marker)?;
            return Ok((object, row.id.time_ms()));
        }
        if let Some((row, written_ms)) = self.current_with_time(name).await?
            && let Some(object) = row.entry.object
        {
            return Ok((object, written_ms));
        }
        self.check_bucket(name.bucket()).await?;
        Err(ObjectError::NoSuchKey)
    }

    /// Like [`Objects::source`], for a version or else the current one.
    ///
    /// # Errors
    /// As [`Objects::get_version`].
    pub async fn source_version(
        &self,
        name: &ObjectName,
        selector: Option<Selector>,
    ) -> Result<Source, ObjectError> {
        let hold = self.hold(Vec::new(), None).await?;
        let object = self.get_version(name, selector).await?;
        Ok(Source { object, hold })
    }

    async fn read_entry(
        &self,
        letter: &str,
        name: &ObjectName,
        id: VersionId,
    ) -> Result<Option<Row>, ObjectError> {
        match self.read_record(entry_key(letter, name, id)).await {
            Ok(Reply::Value { value, version, .. }) => {
                Row::decode(letter, id, &value, version).map(Some)
            }
            Ok(_) | Err(CallError::NotFound) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Like [`Objects::list`], for the state at a time if one is given.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn list_at(
        &self,
        bucket: &BucketName,
        request: &ListRequest,
        time: Option<Stamp>,
    ) -> Result<Listing<Entry>, ObjectError> {
        let Listing {
            entries,
            folders,
            next,
        } = self.list_thinned(bucket, request, time).await?.0;
        Ok(Listing {
            entries: entries.into_iter().map(|it| it.1).collect(),
            folders,
            next,
        })
    }

    /// Like [`Objects::list_at`]. Also returns the number of files whose version at that time may
    /// have been thinned, so that the listing has an earlier one.
    /// Each entry follows its [`Object::modified_ms`].
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn list_thinned(
        &self,
        bucket: &BucketName,
        request: &ListRequest,
        time: Option<Stamp>,
    ) -> Result<(Listing<(i64, Entry)>, u64), ObjectError> {
        let Some(time) = time else {
            let dated = |key: &str, it: Object| (it.modified_ms(), Entry::new(key, it));
            return Ok((self.list_complete_with(bucket, request, dated).await?, 0));
        };
        let page = Box::pin(self.history_page(bucket, request, View::AsOf(time))).await?;
        let Listing {
            entries,
            folders,
            next,
        } = page.listing;
        let entries = entries
            .into_iter()
            .filter_map(|it| it.modified_ms.zip(it.file))
            .collect();
        Ok((
            Listing {
                entries,
                folders,
                next,
            },
            page.thinned,
        ))
    }

    /// Lists entries by key, and those of one key from the newest. A prefix that ends in NUL
    /// selects one key. `after` may be a key, NUL and an id. A page may be empty before the end.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn list_history(
        &self,
        bucket: &BucketName,
        request: &ListRequest,
        view: View,
    ) -> Result<Listing<Listed>, ObjectError> {
        Ok(self.history_page(bucket, request, view).await?.listing)
    }

    async fn history_page<'a>(
        &self,
        bucket: &BucketName,
        request: &'a ListRequest,
        view: View,
    ) -> Result<Page<'a>, ObjectError> {
        let mut walk = Walk::new(self, bucket, &request.prefix);
        if view == View::S3 {
            walk = walk.without_trash();
        }
        let after = request.after.as_deref().unwrap_or_default();
        let (key, id) = after.split_once('\0').unwrap_or((after, ""));
        let resumed = ObjectName::new(bucket.clone(), key)
            .ok()
            .zip(VersionId::parse(id));
        match &resumed {
            _ if folder_of(key, request) == Some(key) => walk.skip_folder(key),
            Some((name, _)) => walk.start_at(name),
            None => walk.skip_key(key),
        }
        let mut page = Page::new(request);
        while request.limit > 0
            && page.listing.next.is_none()
            && let Some(name) = walk.next_name().await?
        {
            let key = name.name.key().to_owned();
            let found = match view {
                View::AsOf(time) => {
                    let state = walk.state_at(time).await?;
                    let has_room = page.listing.entries.len() < request.limit;
                    page.thinned += u64::from(state.is_thinned && has_room);
                    state.row.map(|row| (row, None))
                }
                View::Removed if name.object().is_none() => walk.last_object().await?,
                View::Removed => None,
                View::All | View::S3 => {
                    let resumed = resumed.as_ref().filter(|it| it.0 == name.name);
                    let after = resumed.map(|it| it.1);
                    self.list_rows(&mut walk, &name, (view, after), &mut page)
                        .await?;
                    None
                }
            };
            if let Some((row, removed_ms)) = found.filter(|it| it.0.entry.object.is_some()) {
                let listed = Listed {
                    removed_ms,
                    ..Listed::new(&name, row)
                };
                page.add(&mut walk, listed, key.clone());
            }
            page.examined += 1;
            // As a position, the name of a folder would stand for all that is in it.
            if page.examined >= EXAMINED_MAX && folder_of(&key, request) != Some(&key) {
                let reached = page.last.clone().max(Some(key));
                page.listing.next = page.listing.next.or(reached);
            }
        }
        Ok(page)
    }

    /// Adds the entries of the walk's name that are older than `after`.
    async fn list_rows(
        &self,
        walk: &mut Walk<'_, R>,
        name: &Name,
        (view, after): (View, Option<VersionId>),
        page: &mut Page<'_>,
    ) -> Result<(), ObjectError> {
        after.inspect(|id| walk.skip_newer(*id));
        let (mut is_first, mut newest_null) = (after.is_none(), None);
        while let Some(row) = walk.next_row().await? {
            page.examined += 1;
            if view == View::S3 && !row.entry.is_numbered {
                if newest_null.is_none() && after.is_some() {
                    let found = self.find_version(&name.name, Selector::Null).await;
                    newest_null = found.ok().map(|it| it.id);
                }
                if row.is_misdated() || *newest_null.get_or_insert(row.id) != row.id {
                    continue;
                }
            }
            let is_removal = name.current.is_none() && row.entry.object.is_none();
            let is_newest = !row.is_misdated() && std::mem::take(&mut is_first);
            let position = format!("{}\0{}", name.name.key(), row.id);
            let mut listed = Listed::new(name, row);
            listed.is_current |= is_removal && is_newest;
            if !page.add(walk, listed, position) {
                break;
            }
        }
        Ok(())
    }
}
