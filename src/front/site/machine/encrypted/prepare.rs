//! Makes the next inventory of a share.
//!
//! Each new file is read once, to compute its identity. That can take hours, so the work is done in
//! steps, and its draft is stored after each. A page ends where the tag of a name says so, and a
//! change therefore rewrites only the pages that it touches.

use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::call::Consistency;
use roundel_base::id::Id;
use roundel_base::item::Value;
use roundel_base::object::{BLOCK_BYTES, Content, INLINE_BYTES_MAX, Object, Stored};
use roundel_base::site::Share;
use roundel_base::time::Time;
use roundel_offsite::{
    ContentId, Domain, Entry, FOLDER, Hasher, PAGES_MAX, PageRef, Root, is_readings, label_of,
};
use roundel_proto::object::detector::name::{Restic, is_temporary};
use roundel_proto::object::detector::{HOUR_MS, hash};
use roundel_proto::object::{ListRequest, ObjectError, Ring, before};

use super::{Encrypted, Memory, Records, Served, StoredRoot};
use crate::machine::collection::{Collection, describe};
use crate::machine::reading::Walk;
use crate::machine::value::EXPIRY;
use crate::wire::{Refusal, reason};

/// A step ends after this time.
const STEP_TIME_MAX: Duration = Duration::from_secs(5);
/// The entries of a page: on average, and at most.
const PAGE_ENTRIES: u16 = 512;
const PAGE_ENTRIES_MAX: usize = 2_048;
/// The average for readings. Each key gains a file in every hour, which changes its page.
const READINGS_PAGE_ENTRIES: u16 = 64;
/// A closed file of readings is read again once in this many hours, because a board that was cut
/// off may bring a segment late.
const REREAD_HOURS: u64 = 7 * 24;
/// A page ends once it has this many bytes. The largest entry fits into the rest of a block.
const PAGE_BYTES: usize = 192 * 1_024;
/// The end of a lease that differs by less than this is the same one, measured again.
const EXPIRY_ERROR_MS: u64 = 10_000;
/// Blocks that are read ahead.
const READ_WINDOW: usize = 8;

/// An unfinished inventory, as it is stored.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Draft {
    /// When its listing began, in milliseconds since 1970.
    began_ms: u64,
    /// The last name that it covers.
    after: Option<String>,
    pages: Vec<PageRef>,
    /// The entries of the next page, and their bytes.
    open: (Vec<Entry>, usize),
    /// The number and the bytes of all files, and of those whose content is new.
    all: [u64; 2],
    new: [u64; 2],
    /// See [`Root::left_out`].
    left_out: u64,
    is_repacking: bool,
}

impl Draft {
    fn push(&mut self, entry: Entry) {
        self.all = [self.all[0] + 1, self.all[1] + entry.size];
        self.open.1 += postcard::serialized_size(&entry).expect("its lengths are known");
        self.open.0.push(entry);
    }
}

impl Stored for Draft {}

/// A draft on the board that works on it. It is consistent at every `await`.
pub(super) struct Work {
    draft: Draft,
    is_stored: bool,
    /// The draft has work that would be costly to repeat.
    has_news: bool,
    last: Root,
    /// The next page of `last`, and the entries before it that the listing has not passed.
    cursor: (usize, VecDeque<Entry>),
    /// The pages of `last` that the ring is known to have.
    intact: BTreeSet<ContentId>,
    /// The file that is being read: its blocks, the offset, and its hash so far.
    reading: Option<([u8; 8], u64, Hasher)>,
    /// Whether each recent folder is a repository of restic.
    repositories: BTreeMap<String, bool>,
}

/// Returns the pages of the stored draft, if there is one.
pub(super) async fn draft_pages<R: Ring>(
    records: &Records<'_, R>,
) -> Result<Option<Vec<PageRef>>, ObjectError> {
    Ok(read_draft(records).await?.map(|draft| draft.pages))
}

async fn read_draft<R: Ring>(records: &Records<'_, R>) -> Result<Option<Draft>, ObjectError> {
    records
        .objects
        .read(records.key("draft"), Consistency::Quorum)
        .await
}

/// Returns [`Entry::blocks`].
pub(super) fn blocks_of(file: &Object) -> Option<[u8; 8]> {
    let Content::Parts(parts) = &file.content else {
        return None;
    };
    let digest = Id::of(&postcard::to_vec(parts).expect("its length is known"));
    digest.as_bytes().first_chunk().copied()
}

/// Returns the folder of the repository, if a file has the name of one of restic's.
pub(crate) fn repository_of(name: &str) -> Option<&str> {
    let (folder, last) = name.split_at(name.rfind('/').map_or(0, |at| at + 1));
    let is_id = last.len() == 64 && last.bytes().all(|it| it.is_ascii_hexdigit());
    let depth = match Restic::of(name) {
        _ if name.starts_with(FOLDER) => return None,
        Some(Restic::Pack) => 2,
        Some(_) => 1,
        None if is_id && folder.rsplit('/').nth(1) == Some("keys") => 1,
        None if last == "config" => 0,
        None => return None,
    };
    let end = name.rmatch_indices('/').nth(depth).map(|(at, _)| at + 1);
    Some(&name[..end.unwrap_or(0)])
}

impl<R: Ring> Encrypted<'_, R> {
    /// Does one step, and leaves the inventory in [`Memory::served`] if that was the last.
    pub(super) async fn prepare(&self, memory: &mut Memory) -> Result<(), Refusal> {
        let failed = |error: ObjectError| Refusal::Unavailable(reason(&error));
        let (records, end) = (self.records(), (self.clock)().time + STEP_TIME_MAX);
        let mut works = Lent(std::mem::take(&mut memory.works), memory);
        let Lent(works, memory) = &mut works;
        let work = match works.entry(records.tag) {
            btree_map::Entry::Occupied(begun) => begun.into_mut(),
            btree_map::Entry::Vacant(free) => free.insert(self.begin().await.map_err(failed)?),
        };
        let is_finished = self.advance(work, memory, end).await.map_err(failed)?;
        if work.draft.pages.len() > PAGES_MAX {
            works.remove(&records.tag);
            return Err(Refusal::Unavailable(
                "it has too many files; split the bucket".into(),
            ));
        } else if is_finished {
            memory.served = Some(self.publish(work).await.map_err(failed)?);
            works.remove(&records.tag);
            return Ok(());
        }
        if work.has_news {
            let written = records
                .objects
                .write(records.key("draft"), work.draft.to_value());
            written.await.map_err(failed)?;
            (work.is_stored, work.has_news) = (true, false);
        }
        let ([objects, bytes], read) = (work.draft.new, work.reading.as_ref());
        let bytes = bytes + read.map_or(0, |(_, offset, _)| *offset);
        Err(Refusal::Preparing { objects, bytes })
    }

    async fn begin(&self) -> Result<Work, ObjectError> {
        let records = self.records();
        let (last, stored) = (records.root().await?, read_draft(&records).await?);
        Ok(Work {
            is_stored: stored.is_some(),
            has_news: false,
            draft: stored.unwrap_or_else(|| Draft {
                began_ms: (self.clock)().wall.0,
                ..Draft::default()
            }),
            last,
            cursor: Default::default(),
            intact: BTreeSet::new(),
            reading: None,
            repositories: BTreeMap::new(),
        })
    }

    /// Adds files until the time ends. Returns whether the draft has all.
    async fn advance(
        &self,
        work: &mut Work,
        memory: &mut Memory,
        end: Time,
    ) -> Result<bool, ObjectError> {
        let Collection {
            share, left_out, ..
        } = self.collection;
        if is_readings(share) && !left_out.contains(share) {
            return Box::pin(self.advance_readings(work, memory, end)).await;
        }
        loop {
            let (after, now_ms) = (work.draft.after.clone(), (self.clock)().wall.0);
            let (files, next) = self.collection.files(after, Some(now_ms)).await?;
            for (name, file) in files {
                if self.collection.is_left_out(&file) {
                    work.draft.left_out += 1;
                } else if !self.add(work, memory, (&name, &file), end).await? {
                    return Ok(false);
                }
                work.draft.after = Some(name);
                self.close_page_if_due(work, PAGE_ENTRIES).await?;
                if (self.clock)().time >= end {
                    return Ok(false);
                }
            }
            if next.is_none() {
                return self.close_page(work).await.map(|()| true);
            }
            work.draft.after = next;
        }
    }

    /// Like [`Encrypted::advance`], for the history of keys. Of a closed file it reads only the
    /// newest segment: a purge removes that first, and ageing last.
    async fn advance_readings(
        &self,
        work: &mut Work,
        memory: &mut Memory,
        end: Time,
    ) -> Result<bool, ObjectError> {
        let (ring, began_ms) = (self.collection.objects.ring(), work.draft.began_ms);
        loop {
            let mut walk = Walk::after(ring, work.draft.after.as_deref());
            let Some(first) = walk.peek().await? else {
                memory.changed.clear();
                return self.close_page(work).await.map(|()| true);
            };
            let (stem, period) = (first.stem(), first.period(began_ms));
            let is_due =
                hash(0, stem.as_bytes()) % REREAD_HOURS == began_ms / HOUR_MS % REREAD_HOURS;
            let is_current = |it: &Entry| {
                it.name.starts_with(&stem)
                    && it.time_ms == period.end_ms
                    && !(is_due || it.content.is_some_and(|id| memory.changed.contains(&id)))
            };
            if let Some(entry) = self.next_known(work, &stem).await?.filter(is_current) {
                work.draft.push(entry);
            } else {
                let (name, mut file) = walk.next_file(period).await?;
                // Only a file that was read after its period had closed has the end as its time.
                let is_final = period.is_closed && !self.is_outdated;
                file.time_ms = period.end_ms - u64::from(!is_final);
                self.add(work, memory, (&name, &file), end).await?;
            }
            work.draft.after = work.draft.open.0.last().map(|it| it.name.clone());
            self.close_page_if_due(work, READINGS_PAGE_ENTRIES).await?;
            if (self.clock)().time >= end {
                return Ok(false);
            }
        }
    }

    /// Adds a file, unless it does not travel. Returns false if it is not read to its end yet.
    async fn add(
        &self,
        work: &mut Work,
        memory: &mut Memory,
        (name, file): (&str, &Object),
        end: Time,
    ) -> Result<bool, ObjectError> {
        let (known, share) = (self.next_known(work, name).await?, self.collection.share);
        let known = known.filter(|it| it.name == name);
        let (is_plain, blocks) = (self.is_restic(work, name).await?, blocks_of(file));
        let role = Restic::of(name).filter(|_| is_plain);
        // Such a file may refer to others whose names were passed before they were written.
        let is_late = file.time_ms > work.draft.began_ms && file.time_ms <= (self.clock)().wall.0;
        if role == Some(Restic::Lock) || (role.is_some() && is_late && known.is_none()) {
            work.draft.is_repacking |= role <= Some(Restic::Index);
            return Ok(true);
        }
        let same = known
            .as_ref()
            .filter(|it| it.blocks.is_some() && it.blocks == blocks);
        let content = match (is_plain, same.and_then(|it| it.content)) {
            (true, _) => None,
            (false, Some(id)) => Some(id),
            (false, None) => match self.identify(work, file, end).await? {
                None => return Ok(false),
                id => id,
            },
        };
        let mut entry = Entry {
            name: name.to_owned(),
            size: file.size(),
            md5: file.md5,
            time_ms: file.time_ms,
            metadata: file.metadata.clone(),
            checksum: file.checksum.clone(),
            parts: describe(name, file).parts,
            content,
            is_temporary: self.collection.is_expiring(file)
                || is_readings(share)
                || (share.bucket().is_some() && is_temporary(name)),
            blocks,
        };
        match known.filter(|it| (it.content, it.md5) == (content, file.md5)) {
            Some(known) if *share == Share::StrongKeys && has_same_expiry(&known, &entry) => {
                entry = known
            }
            Some(_) => {}
            None => {
                work.draft.new = [work.draft.new[0] + 1, work.draft.new[1] + entry.size];
                work.has_news = true;
                content.inspect(|id| memory.remember(*id, file));
            }
        }
        work.draft.push(entry);
        Ok(true)
    }

    /// Returns the first entry of the last inventory from a name on. The names come in order.
    async fn next_known(&self, work: &mut Work, name: &str) -> Result<Option<Entry>, ObjectError> {
        let (next, entries) = &mut work.cursor;
        loop {
            while entries.pop_front_if(|it| *it.name < *name).is_some() {}
            if let Some(entry) = entries.front() {
                return Ok(Some(entry.clone()));
            }
            let Some(page) = work.last.pages.get(*next) else {
                return Ok(None);
            };
            if let Some(read) = self.read_entries(page).await? {
                entries.extend(read.iter().cloned());
                work.intact.insert(page.id);
            }
            *next += 1;
        }
    }

    /// Returns the identity of a file's content, or `None` if the time has ended first.
    async fn identify(
        &self,
        work: &mut Work,
        file: &Object,
        end: Time,
    ) -> Result<Option<ContentId>, ObjectError> {
        let Some(blocks) = blocks_of(file) else {
            let content = self.collection.content(file, 0..file.size()).await?;
            return Ok(Some(self.cipher.identify(Domain::File, &content)));
        };
        work.reading.take_if(|(begun, ..)| *begun != blocks);
        let (_, offset, hasher) =
            (work.reading).get_or_insert_with(|| (blocks, 0, self.cipher.hasher(Domain::File)));
        let mut reader = self.collection.objects.reader(file, *offset..file.size());
        while let Some(bytes) = reader.next(READ_WINDOW).await? {
            hasher.update(&bytes);
            *offset += bytes.len() as u64;
            if (self.clock)().time >= end && file.size() - *offset > BLOCK_BYTES as u64 {
                return Ok(None);
            }
        }
        Ok(work.reading.take().map(|(.., hasher)| hasher.finish()))
    }

    /// Returns whether a file is one of restic's own, which are encrypted already.
    async fn is_restic(&self, work: &mut Work, name: &str) -> Result<bool, ObjectError> {
        let Some((bucket, folder)) = self.collection.share.bucket().zip(repository_of(name)) else {
            return Ok(false);
        };
        if let Some(is_repository) = work.repositories.get(folder) {
            return Ok(*is_repository);
        }
        let (objects, file) = (self.collection.objects, |key: &str, it| {
            (key.to_owned(), it)
        });
        let first = async |name: &str| {
            let prefix = format!("{folder}{name}");
            let request = ListRequest {
                after: Some(before(&prefix)),
                prefix,
                ..ListRequest::first(1)
            };
            let page = objects.list_with(bucket, &request, file).await;
            page.map(|mut it| it.entries.pop())
        };
        let is_own = |(name, _): &(String, Object)| repository_of(name) == Some(folder);
        let has_config = first("config").await?.as_ref().is_some_and(is_own);
        let key = first("keys/").await?.filter(is_own).map(|(_, key)| key);
        let is_repository =
            match key.filter(|it| has_config && it.size() <= INLINE_BYTES_MAX as u64) {
                Some(key) => {
                    let text = self.collection.content(&key, 0..key.size()).await?;
                    serde_json::from_slice(&text)
                        .is_ok_and(|it: serde_json::Value| it["kdf"] == "scrypt")
                }
                None => false,
            };
        work.repositories.retain(|known, _| name.starts_with(known));
        work.repositories.insert(folder.to_owned(), is_repository);
        Ok(is_repository)
    }

    async fn close_page_if_due(&self, work: &mut Work, average: u16) -> Result<(), ObjectError> {
        let (entries, bytes) = &work.draft.open;
        let tag = entries.last().map(|it| self.cipher.tag(&it.name).0);
        if tag.is_some_and(|[a, b, ..]| u16::from_be_bytes([a, b]) % average == 0)
            || entries.len() >= PAGE_ENTRIES_MAX
            || *bytes >= PAGE_BYTES
        {
            self.close_page(work).await?;
        }
        Ok(())
    }

    async fn close_page(&self, work: &mut Work) -> Result<(), ObjectError> {
        let Some((mut page, encrypted)) = PageRef::seal(self.cipher, &work.draft.open.0) else {
            return Ok(());
        };
        if is_readings(self.collection.share) && work.draft.pages.is_empty() {
            // Its first name changes in every hour, which would rename all its objects.
            page.tag = self.cipher.tag("");
        }
        if !work.intact.contains(&page.id) {
            let (records, value) = (self.records(), Value::Binary(encrypted.into()));
            records.objects.write(records.key(page.id), value).await?;
            work.has_news = true;
        }
        work.draft.open = Default::default();
        work.draft.pages.push(page);
        Ok(())
    }

    /// Stores the root if it has changed, and removes the pages that only the last one had.
    async fn publish(&self, work: &Work) -> Result<Served, ObjectError> {
        let (records, Work { draft, last, .. }) = (self.records(), work);
        let mut root = Root {
            share: label_of(self.collection.share),
            time_ms: last.time_ms,
            is_outdated: self.is_outdated,
            is_public: self.is_public,
            files: draft.all[0],
            bytes: draft.all[1],
            left_out: draft.left_out,
            pages: draft.pages.clone(),
        };
        if root != *last && !(root.pages.is_empty() && last.pages.is_empty()) {
            root.time_ms = draft.began_ms.max(last.time_ms + 1);
            let value = StoredRoot(root.clone()).to_value();
            records.objects.write(records.key("root"), value).await?;
        }
        if work.is_stored {
            records.objects.remove(records.key("draft")).await?;
        }
        let listed = BTreeSet::from_iter(root.pages.iter().map(|page| page.id));
        for page in last.pages.iter().filter(|page| !listed.contains(&page.id)) {
            // Only the root that was just replaced has listed it.
            records.objects.remove(records.key(page.id)).await?;
        }
        Ok(Served {
            share: records.tag,
            root: Arc::new(root),
            listed_ms: draft.began_ms,
            is_repacking: draft.is_repacking,
        })
    }
}

/// Gives the unfinished work back to the memory, also when a step is dropped with its link.
struct Lent<'a>(BTreeMap<roundel_offsite::Tag, Work>, &'a mut Memory);

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        self.1.works = std::mem::take(&mut self.0);
    }
}

fn has_same_expiry(known: &Entry, entry: &Entry) -> bool {
    let expiry = |entry: &Entry| {
        let (_, text) = entry.metadata.iter().find(|(name, _)| name == EXPIRY)?;
        text.parse::<u64>().ok()
    };
    (expiry(known).zip(expiry(entry))).is_some_and(|(old, new)| old.abs_diff(new) < EXPIRY_ERROR_MS)
}
