//! Reads the heads, the log and the trash of a bucket together: name by name, and the entries of
//! each name from the newest to the oldest. Its memory does not grow with either.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::object::author::{Author, AuthorTag};
use crate::object::detector::HOUR_MS;
use crate::object::list::{Cursor, PAGE_ITEMS_MIN, after_all};
use crate::object::{ObjectError, Objects, Ring};
use roundel_base::item::Value;
use roundel_base::limit;
use roundel_base::object::extended;
use roundel_base::object::history::{
    Entry, Head, LOG, LogTag, Reason, RunningTime, TRASH, Trashed, VersionId,
};
use roundel_base::object::{BucketName, Object, ObjectName, key};
use roundel_base::version::{Stamp, Version};

/// Thinning keeps this many of a name's newest entries, and of its newest contents.
pub(super) const NEWEST_KEPT: usize = 10;

/// An entry, and where it was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The id of the write.
    pub id: VersionId,
    /// The entry.
    pub entry: Entry,
    pub(super) place: Place,
    pub(super) authors: Authors,
}

/// The clients behind an entry, where they are known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Authors {
    pub(super) writer: Option<Box<Author>>,
    /// The client that has deleted this version by its id.
    pub(super) deleter: Option<Box<Author>>,
}

/// The record that holds an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// Only the head. If it says that it is logged, the log was read before that write.
    Head {
        is_logged: bool,
    },
    Log,
    /// The log, under an id that says nothing about its place among the others.
    Misdated,
    Trash(RunningTime, Reason),
}

impl Row {
    /// Returns the entry for the object of a head with this version.
    pub(super) fn of_head(object: Object, tag: Option<LogTag>, version: Version) -> Self {
        let id = VersionId::of(version);
        // A head that was restamped has lost its entry.
        let tag = tag.filter(|tag| tag.id == id);
        let entry = Entry {
            object: Some(object),
            at: RunningTime::default(),
            is_numbered: tag.is_some_and(|tag| tag.is_numbered),
            is_undo: false,
        };
        let is_logged = tag.is_some();
        let place = Place::Head { is_logged };
        Row {
            id,
            entry,
            place,
            authors: Authors::default(),
        }
    }

    /// Decodes a record of the log or of the trash.
    pub(super) fn decode(
        letter: &str,
        id: VersionId,
        value: &Value,
        version: Version,
    ) -> Result<Self, ObjectError> {
        let row = |place, (entry, authors)| Row {
            id,
            entry,
            place,
            authors,
        };
        let decoded = match letter {
            TRASH => extended::decode(value).map(|(Trashed { entry, at, reason }, authors)| {
                row(Place::Trash(at, reason), (entry, authors))
            }),
            _ if id.is_misdated(version) => {
                extended::decode(value).map(|it| row(Place::Misdated, it))
            }
            _ => extended::decode(value).map(|it| row(Place::Log, it)),
        };
        decoded.ok_or(ObjectError::Unreadable)
    }

    /// Encodes the entry for the trash.
    pub(super) fn into_trash(self, at: RunningTime, reason: Reason) -> Value {
        let entry = self.entry;
        extended::encode(Trashed { entry, at, reason }, self.authors)
    }

    pub(super) fn writer(&self) -> AuthorTag {
        AuthorTag::of(self.authors.writer.as_deref())
    }

    pub(super) fn deleter(&self) -> AuthorTag {
        AuthorTag::of(self.authors.deleter.as_deref())
    }

    /// Returns the first letter of the key of the entry's record.
    pub(super) fn letter(&self) -> &'static str {
        match self.place {
            Place::Trash(..) => TRASH,
            _ => LOG,
        }
    }

    pub(super) fn is_misdated(&self) -> bool {
        matches!(
            self.place,
            Place::Misdated | Place::Trash(_, Reason::Misdated)
        )
    }

    /// Returns the time at which a client deleted this version by its id.
    pub(super) fn deleted_at(&self) -> Option<Stamp> {
        match self.place {
            Place::Trash(_, Reason::Deleted(stamp)) => Some(stamp),
            _ => None,
        }
    }

    /// Returns the time at which this version ceased to be current, given that of the next newer
    /// one. Both are in milliseconds since 1970.
    pub(super) fn ended_ms(&self, newer_ms: Option<u64>) -> Option<u64> {
        newer_ms
            .into_iter()
            .chain(self.deleted_at().map(Stamp::wall_ms))
            .min()
    }
}

/// A name that has a head or an entry.
#[derive(Debug)]
pub(super) struct Name {
    pub(super) name: ObjectName,
    /// The id of the head's version, unless the head is a tombstone.
    pub(super) head: Option<VersionId>,
    /// Set if the head is [`Head::Lookup`].
    pub(super) lookup: Option<RunningTime>,
    /// The entry that a read returns. It may be a marker only after a lookup.
    pub(super) current: Option<Row>,
}

impl Name {
    pub(super) fn object(&self) -> Option<&Object> {
        self.current.as_ref()?.entry.object.as_ref()
    }

    pub(super) fn is_current(&self, row: &Row) -> bool {
        self.current.as_ref().is_some_and(|it| it.id == row.id)
    }
}

/// The state of a name at a time.
#[derive(Debug, Default)]
pub(super) struct State {
    /// The entry that was in force.
    pub(super) row: Option<Row>,
    /// The entry that really was in force may have been thinned.
    pub(super) is_thinned: bool,
    /// A later content was replaced or removed by something other than an undo.
    pub(super) has_later_loss: bool,
}

/// The records with one first letter, a page at a time.
pub(super) struct Stream {
    letter: &'static str,
    cursor: Cursor,
    records: VecDeque<(String, Value, Version)>,
    page_items: usize,
}

impl Stream {
    pub(super) fn new(letter: &'static str, prefix: &str, accepts_degraded: bool) -> Self {
        Stream {
            letter,
            cursor: Cursor::new(letter, prefix).accepting_degraded(accepts_degraded),
            records: VecDeque::new(),
            page_items: PAGE_ITEMS_MIN,
        }
    }

    /// Moves to the first record after `position`. Returns whether that needed another page.
    async fn seek<R: Ring>(
        &mut self,
        objects: &Objects<R>,
        position: &str,
    ) -> Result<bool, ObjectError> {
        let mut has_read = false;
        loop {
            let passed = self.records.partition_point(|it| it.0.as_str() <= position);
            self.records.drain(..passed);
            if !self.records.is_empty() {
                return Ok(has_read);
            }
            self.cursor.skip_to(position);
            let Some(page) = self.cursor.next_records(objects, self.page_items).await? else {
                return Ok(has_read);
            };
            (self.records, has_read) = (page.into(), true);
            self.page_items = (self.page_items * 4).min(limit::PAGE_ITEMS_MAX);
        }
    }

    /// Returns the `BUCKET/KEY` of the first record.
    fn name(&self) -> Option<&str> {
        self.records.front()?.0.split('\0').next()
    }

    /// Returns the id of the first record if that is an entry of this name.
    fn id_of(&self, name: &str) -> Result<Option<VersionId>, ObjectError> {
        let id = self
            .records
            .front()
            .and_then(|it| it.0.strip_prefix(name)?.strip_prefix('\0'));
        id.map(|id| VersionId::parse(id).ok_or(ObjectError::Unreadable))
            .transpose()
    }

    fn row(&self, id: VersionId) -> Result<Row, ObjectError> {
        let (_, value, version) = &self.records[0];
        Row::decode(self.letter, id, value, *version)
    }

    /// Returns the entry that a lookup of `BUCKET/KEY` finds. Names must be asked in their order.
    pub(super) async fn first_entry<R: Ring>(
        &mut self,
        objects: &Objects<R>,
        name: &str,
    ) -> Result<Option<Row>, ObjectError> {
        self.entry_before(objects, name, None).await
    }

    /// Like [`Stream::first_entry`], among the entries that are older than one.
    pub(super) async fn entry_before<R: Ring>(
        &mut self,
        objects: &Objects<R>,
        name: &str,
        newer: Option<VersionId>,
    ) -> Result<Option<Row>, ObjectError> {
        let mut position = newer.map_or(name.to_owned(), |id| format!("{name}\0{id}"));
        let mut misdated = None;
        loop {
            self.seek(objects, &position).await?;
            let Some(id) = self.id_of(name)? else {
                return Ok(misdated);
            };
            match self.row(id)? {
                row if row.is_misdated() => misdated = misdated.or(Some(row)),
                row => return Ok(Some(row)),
            }
            position = format!("{name}\0{id}");
        }
    }
}

/// A position in the history of a bucket.
pub(super) struct Walk<'a, R> {
    objects: &'a Objects<R>,
    /// The prefix of the entries' keys after their letter.
    prefix: String,
    heads: Stream,
    log: Stream,
    trash: Option<Stream>,
    /// All records up to this text are passed.
    position: String,
    /// The `BUCKET/KEY` whose entries are being read.
    name: Option<String>,
    /// The head of that name, until its place among the entries is reached.
    head: Option<Row>,
}

impl<'a, R: Ring> Walk<'a, R> {
    /// Starts before the keys with a prefix. One that ends in NUL selects a single key.
    pub(super) fn new(objects: &'a Objects<R>, bucket: &BucketName, prefix: &str) -> Self {
        let prefix = format!("{bucket}/{prefix}");
        Walk {
            objects,
            heads: Stream::new(key::OBJECTS, prefix.trim_end_matches('\0'), false),
            log: Stream::new(LOG, &prefix, false),
            trash: Some(Stream::new(TRASH, &prefix, false)),
            position: format!("{bucket}/"),
            prefix,
            name: None,
            head: None,
        }
    }

    /// Starts before one name.
    pub(super) fn one(objects: &'a Objects<R>, name: &ObjectName) -> Self {
        Walk::new(objects, name.bucket(), &format!("{}\0", name.key()))
    }

    pub(super) fn without_trash(self) -> Self {
        Walk {
            trash: None,
            ..self
        }
    }

    fn skip_to(&mut self, position: String) {
        if position > self.position {
            self.position = position;
        }
    }

    fn full_name(&self, key: &str) -> String {
        format!(
            "{}/{key}",
            self.prefix.split('/').next().unwrap_or_default()
        )
    }

    /// Skips all names up to this key, with their entries.
    pub(super) fn skip_key(&mut self, key: &str) {
        self.skip_to(self.full_name(key) + "\0g");
    }

    /// Skips all keys with this prefix.
    pub(super) fn skip_folder(&mut self, folder: &str) {
        self.skip_to(after_all(&self.full_name(folder)));
        for stream in [&mut self.heads, &mut self.log]
            .into_iter()
            .chain(&mut self.trash)
        {
            stream.page_items = PAGE_ITEMS_MIN;
        }
    }

    /// Skips the entries of the current name down to this id.
    pub(super) fn skip_newer(&mut self, id: VersionId) {
        self.head.take_if(|head| head.id >= id);
        self.skip_to(format!(
            "{}\0{id}",
            self.name.as_deref().unwrap_or_default()
        ));
    }

    /// Makes the next name the first one from `BUCKET/KEY` on.
    pub(super) fn start_at(&mut self, name: &ObjectName) {
        let text = name.to_string();
        for stream in [&mut self.heads, &mut self.log]
            .into_iter()
            .chain(&mut self.trash)
        {
            stream.cursor.start_at(&text);
        }
    }

    /// An entry is written to the trash before it leaves the log, so the trash is read second.
    async fn seek_entries(&mut self) -> Result<(), ObjectError> {
        let has_read = self.log.seek(self.objects, &self.position).await?;
        if let Some(trash) = &mut self.trash {
            if has_read && self.name.is_some() {
                trash.records.clear();
                trash.cursor = Cursor::new(TRASH, &self.prefix);
            }
            trash.seek(self.objects, &self.position).await?;
        }
        Ok(())
    }

    /// Moves to the next name.
    pub(super) async fn next_name(&mut self) -> Result<Option<Name>, ObjectError> {
        if let Some(last) = &self.name {
            self.skip_to(format!("{last}\0g"));
        }
        self.heads.seek(self.objects, &self.position).await?;
        self.seek_entries().await?;
        let trash = self.trash.as_ref().and_then(Stream::name);
        let names = [self.heads.name(), self.log.name(), trash]
            .into_iter()
            .flatten();
        let Some(text) = names
            .min()
            .filter(|it| format!("{it}\0").starts_with(&self.prefix))
        else {
            return Ok(None);
        };
        let text = text.to_owned();
        let mut name = Name {
            name: ObjectName::parse(&text).map_err(|_| ObjectError::Unreadable)?,
            head: None,
            lookup: None,
            current: None,
        };
        self.head = None;
        if let Some((_, value, version)) = self.heads.records.front().filter(|it| it.0 == text) {
            name.head = Some(VersionId::of(*version));
            match Head::from_value(value).ok_or(ObjectError::Unreadable)? {
                Head::Object(object, tag) => {
                    self.head = Some(Row::of_head(object, tag, *version));
                    name.current.clone_from(&self.head);
                }
                Head::Lookup(at) => {
                    name.lookup = Some(at);
                    name.current = self
                        .log
                        .id_of(&text)?
                        .map(|id| self.log.row(id))
                        .transpose()?;
                }
            }
        }
        if name.current.as_ref().is_some_and(Row::is_misdated) {
            name.current = self.objects.first_entry(&name.name, false).await?;
        }
        self.skip_to(text.clone());
        self.name = Some(text);
        Ok(Some(name))
    }

    /// Returns the next older entry of the current name.
    pub(super) async fn next_row(&mut self) -> Result<Option<Row>, ObjectError> {
        self.seek_entries().await?;
        let name = self.name.as_deref().unwrap_or_default();
        let in_log = self.log.id_of(name)?;
        let in_trash = self.trash.as_ref().map_or(Ok(None), |it| it.id_of(name))?;
        let Some(id) = in_log.max(in_trash).max(self.head.as_ref().map(|it| it.id)) else {
            return Ok(None);
        };
        let head = self.head.take_if(|head| head.id == id);
        let row = match &self.trash {
            _ if in_log == Some(id) => Some(self.log.row(id)?),
            Some(trash) if in_trash == Some(id) => Some(trash.row(id)?),
            _ => head,
        };
        self.skip_newer(id);
        Ok(row)
    }

    /// Returns the state of the current name at a time. Of many newer entries it reads only a few.
    pub(super) async fn state_at(&mut self, time: Stamp) -> Result<State, ObjectError> {
        let (mut state, mut newer, mut is_lost) = (State::default(), 0, false);
        let hour_end = Stamp::new(time.wall_ms() / HOUR_MS * HOUR_MS + HOUR_MS - 1, u16::MAX);
        while let Some(row) = self.next_row().await? {
            if row.id.stamp > time {
                newer += 1;
                let has_content = row.entry.object.as_ref().is_some_and(|it| it.size() > 0);
                state.has_later_loss |= is_lost && has_content && !row.entry.is_undo;
                is_lost = !row.entry.is_undo;
                if newer >= NEWEST_KEPT {
                    // Thinning leaves that many entries, and a later one in the same hour.
                    state.is_thinned = row.id.stamp <= hour_end;
                    let until = if state.is_thinned { time } else { hour_end };
                    self.skip_newer(VersionId::first_at(until.next()));
                }
            } else if !row.is_misdated() && row.deleted_at().is_none_or(|at| at > time) {
                state.row = Some(row);
                break;
            }
        }
        state.is_thinned &= state.row.is_some();
        Ok(state)
    }

    /// Returns the object that was current last under the current name, with the time of its
    /// removal.
    pub(super) async fn last_object(&mut self) -> Result<Option<(Row, Option<u64>)>, ObjectError> {
        /// A client that deletes all versions uncovers each older one for a moment.
        const MOMENT_MS: u64 = 1_000;
        let (mut removed_ms, mut last_ms, mut found) = (None, None, None);
        while let Some(row) = self.next_row().await? {
            if row.entry.object.is_none() {
                removed_ms = Some(row.id.time_ms());
                continue;
            }
            let (ended_ms, is_deleted) = (row.ended_ms(removed_ms), row.deleted_at().is_some());
            let was_uncovered = !matches!(row.place, Place::Trash(_, Reason::Replaced))
                && ended_ms > last_ms.map(|it| it + MOMENT_MS * u64::from(ended_ms != removed_ms));
            if found.is_none() || was_uncovered {
                found = Some((row, ended_ms));
            }
            last_ms = last_ms.max(ended_ms);
            if !is_deleted {
                break;
            }
        }
        Ok(found)
    }
}
