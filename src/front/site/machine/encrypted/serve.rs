//! Answers the keeper's requests from the finished inventory. Nothing else can be read.

use std::sync::Arc;

use bytes::Bytes;

use roundel_base::object::Object;
use roundel_offsite::{
    ContentId, Domain, Entry, FOLDER, Name, PageRef, Root, Span, Tag, encrypted_size, is_readings,
};
use roundel_proto::object::{ObjectError, Ring};

use super::prepare::blocks_of;
use super::{Encrypted, Memory, Served};
use crate::machine::collection::{Answer, compare, plain_head, refusal, wanted_range};
use crate::wire::{Chunk, Description, HEADS_MAX, Head, Refusal, Request};

/// The keys after one, and up to another.
type Range<'a> = (&'a str, Option<&'a str>);

impl<R: Ring> Encrypted<'_, R> {
    /// Answers a comparison or a read.
    ///
    /// # Errors
    /// The refusal to send.
    pub async fn respond(&self, memory: &mut Memory, request: &Request) -> Result<Answer, Refusal> {
        if let Request::Compare { after: None, .. } = request {
            Box::pin(self.prepare(memory)).await?;
        }
        let (records, now_ms) = (self.records(), (self.clock)().wall.0);
        let served = match memory.served.take().filter(|it| it.share == records.tag) {
            Some(served) => served,
            None => Served {
                share: records.tag,
                root: Arc::new(records.root().await.map_err(refusal)?),
                listed_ms: now_ms,
                is_repacking: false,
            },
        };
        let (root, is_repacking) = (served.root.clone(), served.is_repacking);
        let age_ms = now_ms.saturating_sub(served.listed_ms);
        memory.served = Some(served);
        match request {
            Request::Call { .. } => Err(Refusal::NotShared),
            Request::Compare {
                after,
                until,
                digest,
                ..
            } => {
                let range = (after.as_deref().unwrap_or_default(), until.as_deref());
                let mut heads = self.heads(memory, &root, range).await?;
                let has_more = heads.len() > HEADS_MAX;
                heads.truncate(HEADS_MAX);
                let mut comparison = compare(heads, has_more, *digest, now_ms);
                (comparison.is_repacking, comparison.age_ms) = (is_repacking, age_ms);
                Ok(Answer::Comparison(comparison))
            }
            Request::Read { .. } if root.pages.is_empty() => Err(Refusal::Removed),
            Request::Read { key, .. } => match Name::parse(key) {
                Some(name) => self.read(memory, &root, name, request).await,
                None => self.read_plain(memory, &root, key, request).await,
            },
        }
    }

    async fn page(&self, memory: &mut Memory, page: &PageRef) -> Result<Arc<[Entry]>, Refusal> {
        self.entries(memory, page)
            .await
            .map_err(refusal)?
            .ok_or_else(lost_page)
    }

    /// Returns the first objects of a range by key: more than [`HEADS_MAX`], or all.
    async fn heads(
        &self,
        memory: &mut Memory,
        root: &Root,
        (after, until): Range<'_>,
    ) -> Result<Vec<Head>, Refusal> {
        if root.pages.is_empty() {
            return Ok(Vec::new());
        }
        let is_within = |it: &Head| *it.key > *after && until.is_none_or(|until| *it.key <= *until);
        let is_beyond = |key: &str| until.is_some_and(|until| key > until);
        let mut pages = root.pages.clone();
        pages.sort_by_key(|page| page.tag);
        let mut heads = Vec::new();
        for page in &pages {
            // All keys of the page begin with this, and '0' follows the slash.
            let start = format!("{FOLDER}{}", page.tag);
            if heads.len() > HEADS_MAX || is_beyond(&start) {
                break;
            } else if *after < *format!("{start}0") {
                let entries = self.page(memory, page).await?;
                let files = entries.iter().filter_map(|it| self.file_head(page.tag, it));
                let own = head(page.name(), page.bytes.into(), 0);
                heads.extend(files.chain([own]).filter(is_within));
            }
        }
        let (key_file, (id, sealed)) = (self.key_file, root.seal(self.cipher));
        let others = [
            head(Name::Key(key_file.id()), key_file.encode().len() as u64, 0),
            head(Name::Root(id), sealed.len() as u64, root.time_ms),
        ];
        heads.extend(others.into_iter().filter(is_within));
        let enough = heads.len() + HEADS_MAX;
        for page in self.plain_pages_from(memory, root, after).await? {
            let entries = self.page(memory, &page).await?;
            let plain = entries.iter().filter(|it| it.content.is_none());
            heads.extend(plain.map(plain_head).filter(is_within));
            if heads.len() > enough || entries.last().is_some_and(|it| is_beyond(&it.name)) {
                break;
            }
        }
        heads.sort_by(|one, other| one.key.cmp(&other.key));
        heads.dedup_by(|one, other| one.key == other.key);
        Ok(heads)
    }

    fn file_head(&self, page: Tag, entry: &Entry) -> Option<Head> {
        let name = Name::File {
            page,
            tag: self.cipher.tag(&entry.name),
            id: entry.content?,
            is_temporary: entry.is_temporary,
        };
        Some(head(name, encrypted_size(entry.size), entry.time_ms))
    }

    /// Returns the pages with files of restic, from the first that reaches a name.
    async fn plain_pages_from(
        &self,
        memory: &mut Memory,
        root: &Root,
        name: &str,
    ) -> Result<Vec<PageRef>, Refusal> {
        let mut pages = Vec::from_iter(root.pages.iter().copied().filter(|it| it.has_plain));
        let (mut low, mut high) = (0, pages.len());
        while low < high {
            let middle = low.midpoint(high);
            let entries = self.page(memory, &pages[middle]).await?;
            match entries.last().is_some_and(|last| *last.name < *name) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(pages.split_off(low))
    }

    async fn read_plain(
        &self,
        memory: &mut Memory,
        root: &Root,
        key: &str,
        request: &Request,
    ) -> Result<Answer, Refusal> {
        let pages = self.plain_pages_from(memory, root, key).await?;
        let entries = self
            .page(memory, pages.first().ok_or(Refusal::Removed)?)
            .await?;
        let entry = entries
            .iter()
            .find(|it| it.name == key && it.content.is_none());
        let entry = entry.ok_or(Refusal::Removed)?;
        let file = self.collection.file(key, None).await.map_err(changed)?;
        match file.etag() == entry.etag() {
            true => self.collection.chunk(key, &file, request).await,
            false => Err(Refusal::Changed),
        }
    }

    async fn read(
        &self,
        memory: &mut Memory,
        root: &Root,
        name: Name,
        request: &Request,
    ) -> Result<Answer, Refusal> {
        let (bytes, time_ms): (Bytes, _) = match name {
            Name::Key(id) if id == self.key_file.id() => (self.key_file.encode().into(), 0),
            Name::Root(id) => match root.seal(self.cipher) {
                (own, sealed) if own == id => (sealed.into(), root.time_ms),
                _ => return Err(Refusal::Changed),
            },
            Name::Page(_, id) if root.pages.iter().any(|it| it.name() == name) => {
                let stored = self.records().page(id).await.map_err(refusal)?;
                (stored.ok_or_else(lost_page)?.bytes().clone(), 0)
            }
            Name::File { page, tag, id, .. } => {
                for page in root.pages.iter().filter(|it| it.tag == page) {
                    let entries = self.page(memory, page).await?;
                    let is_it =
                        |it: &&Entry| it.content == Some(id) && self.cipher.tag(&it.name) == tag;
                    if let Some(entry) = entries.iter().find(is_it) {
                        return self.read_file(memory, entry, id, request).await;
                    }
                }
                return Err(Refusal::Changed);
            }
            Name::Key(_) | Name::Page(..) => return Err(Refusal::Changed),
        };
        let description = description(name.id(), bytes.len() as u64, time_ms);
        let range = wanted_range(request, &description)?;
        Ok(Answer::Chunk(Chunk {
            description: (range.start == 0).then_some(description),
            bytes: bytes.slice(range.start as usize..range.end as usize),
        }))
    }

    async fn read_file(
        &self,
        memory: &mut Memory,
        entry: &Entry,
        id: ContentId,
        request: &Request,
    ) -> Result<Answer, Refusal> {
        let description = description(id, encrypted_size(entry.size), entry.time_ms);
        let (range, mut bytes) = (wanted_range(request, &description)?, Bytes::new());
        if !range.is_empty() {
            let file = self.content_of(memory, entry, id).await?;
            let span = Span::of_encrypted(entry.size, range.clone());
            let plain = self
                .collection
                .content(&file, span.plain())
                .await
                .map_err(changed)?;
            if plain.len() as u64 != span.plain().end - span.plain().start {
                return Err(Refusal::Changed);
            }
            let start = span.encrypted().start;
            bytes = Bytes::from(self.cipher.encrypt(Domain::File, id, &span, &plain))
                .slice((range.start - start) as usize..(range.end - start) as usize);
        }
        let description = (range.start == 0).then_some(description);
        Ok(Answer::Chunk(Chunk { description, bytes }))
    }

    /// Returns a file that is proved to have this identity, so that no nonce is used for two
    /// contents.
    async fn content_of(
        &self,
        memory: &mut Memory,
        entry: &Entry,
        id: ContentId,
    ) -> Result<Object, Refusal> {
        if let Some((file, _)) = memory.recent.get(&id) {
            return Ok(file.clone());
        }
        let file = self
            .collection
            .file(&entry.name, None)
            .await
            .map_err(changed)?;
        let is_same = match blocks_of(&file) {
            None => {
                let content = self.collection.content(&file, 0..file.size()).await;
                self.cipher
                    .identify(Domain::File, &content.map_err(changed)?)
                    == id
            }
            blocks => blocks == entry.blocks,
        };
        if !is_same && is_readings(self.collection.share) {
            memory.changed.insert(id);
        }
        is_same.then_some(file).ok_or(Refusal::Changed)
    }
}

/// The inventory lists a file that is gone, so the keeper needs the next one.
fn changed(error: ObjectError) -> Refusal {
    match refusal(error) {
        Refusal::Removed => Refusal::Changed,
        other => other,
    }
}

fn lost_page() -> Refusal {
    Refusal::Unavailable("a part of its list of files is being made anew".into())
}

fn head(name: Name, size: u64, time_ms: u64) -> Head {
    Head {
        key: name.to_string(),
        size,
        etag: name.id().to_string(),
        time_ms,
        metadata_bytes: 0,
    }
}

fn description(id: ContentId, size: u64, time_ms: u64) -> Description {
    Description {
        size,
        etag: id.to_string(),
        time_ms,
        metadata: Vec::new(),
        checksum: None,
        parts: Vec::new(),
    }
}
