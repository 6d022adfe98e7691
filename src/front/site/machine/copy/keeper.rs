//! Reads an encrypted copy from its keeper, and trusts only what the key authenticates.

use std::ops::Range;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::object::BLOCK_BYTES;
use roundel_base::site::{CopyProblem, Share};
use roundel_offsite::{
    Cipher, CopyKey, DOCUMENT_BYTES_MAX, Domain, Entry, FOLDER, Name, PageRef, PlainFiles, Root,
    Span, label_of, layers,
};
use roundel_proto::object::before;

use super::miss::{Miss, Reading};
use super::{Host, Stop};
use crate::machine::collection::{SETTINGS_FILE, bounds};
use crate::wire::{Chunk, Comparison, Description, Origin, Refusal, Request, When};

/// Lists of roots that a restore reads. A held copy gains a root an hour.
const ROOT_LISTS_MAX: usize = 64;
/// Bytes of the settings: a program of the largest size, and the buckets.
const SETTINGS_BYTES_MAX: u64 = 2 << 20;

/// The settings of a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restore {
    /// The copy is a part of a whole ring, so its encrypted objects are no files of the owner.
    pub is_of_ring: bool,
    /// The key of such a copy, and what its key file says.
    pub key: Option<(CopyKey, PlainFiles)>,
    /// The ring's merged values have none of the copy's changes.
    pub joins: bool,
    /// The folder of its report, with the slash.
    pub folder: String,
}

impl Restore {
    pub(super) fn takes_plain_files(&self, when: When) -> bool {
        match self.key {
            None | Some((_, PlainFiles::Present)) => true,
            Some((_, PlainFiles::Earlier)) => when != When::Latest,
            Some((_, PlainFiles::Never)) => false,
        }
    }
}

/// One state of an encrypted copy at its keeper.
pub(super) struct KeptState<'a> {
    pub(super) host: &'a dyn Host,
    pub(super) cipher: Cipher,
    pub(super) origin: Origin,
}

impl KeptState<'_> {
    /// Returns the roots to take files from, and whether another could not be opened.
    pub(super) async fn roots(&self) -> Result<(Vec<Root>, bool), Stop> {
        let ([mut after, until], mut heads) =
            (bounds(&format!("{FOLDER}{}", Name::ROOTS)), Vec::new());
        for _ in 0..ROOT_LISTS_MAX {
            let list = list(self.host, &self.origin, after, until.clone()).await?;
            heads.extend(list.heads.into_iter().flatten());
            after = heads.last().map(|head| head.key.clone());
            if !list.has_more {
                break;
            }
        }
        let (mut roots, mut is_damaged) = (Vec::new(), false);
        for head in layers(heads, |head| head.time_ms) {
            let Some(name @ Name::Root(id)) = Name::parse(&head.key) else {
                continue;
            };
            let root =
                (self.document(name).await?).and_then(|it| Root::open(&self.cipher, id, &it).ok());
            let root = root.filter(|it| it.share == label_of(self.origin.share()));
            is_damaged |= root.is_none();
            roots.extend(root);
        }
        Root::sort(&mut roots);
        Ok((roots, is_damaged))
    }

    async fn document(&self, name: Name) -> Result<Option<Bytes>, Stop> {
        let response = self.host.request(Request::Read {
            origin: self.origin.sent(),
            key: name.to_string(),
            etag: None,
            offset: 0,
            length: DOCUMENT_BYTES_MAX as u32,
        });
        match response.await {
            Err(Refusal::Removed | Refusal::Changed) => Ok(None),
            response => Ok(Chunk::decode(response?).map(|chunk| chunk.bytes)),
        }
    }

    /// Returns the entries of a page that have the wanted prefix, unless it is lost or damaged.
    pub(super) async fn entries(&self, page: &PageRef) -> Result<Option<Vec<Entry>>, Stop> {
        let read = self.document(page.name()).await?;
        let mut entries = read.and_then(|it| page.open(&self.cipher, &it).ok());
        let is_wanted = |it: &Entry| it.name.starts_with(self.origin.prefix());
        entries.iter_mut().for_each(|all| all.retain(is_wanted));
        Ok(entries)
    }
}

async fn list(
    host: &dyn Host,
    origin: &Origin,
    after: Option<String>,
    until: Option<String>,
) -> Result<Comparison, Stop> {
    let response = host.request(Request::Compare {
        origin: origin.sent(),
        after,
        until,
        digest: Id::ZERO,
    });
    Ok(Comparison::decode(&response.await?).ok_or(CopyProblem::InvalidList)?)
}

/// Reads a range of a file that an inventory lists. One that is not authentic counts as missing.
pub(super) fn read_listed(
    (host, cipher): (&dyn Host, &Cipher),
    origin: Origin,
    (entry, key): &(Entry, String),
    range: Range<u64>,
) -> Reading {
    let range = range.start..range.end.min(entry.size);
    let span = Span::of_plain(entry.size, range.clone());
    let (content, cipher) = (entry.content, cipher.clone());
    let stored = content.map_or(range.clone(), |_| span.encrypted());
    let response = host.request(Request::Read {
        origin,
        key: key.clone(),
        etag: Some(content.map_or_else(|| entry.etag(), |id| id.to_string())),
        offset: stored.start,
        length: (stored.end - stored.start) as u32,
    });
    let description = (range.start == 0).then(|| Description {
        size: entry.size,
        etag: entry.etag(),
        time_ms: entry.time_ms,
        metadata: entry.metadata.clone(),
        checksum: entry.checksum.clone(),
        parts: entry.parts.clone(),
    });
    Box::pin(async move {
        let mut bytes = match response.await {
            Err(Refusal::Changed) => return Err(Miss::Removed),
            response => Chunk::decode(response?).ok_or(Miss::Invalid)?.bytes,
        };
        if let Some(id) = content {
            let plain = cipher.decrypt(Domain::File, id, &span, &bytes);
            let start = span.plain().start;
            bytes = Bytes::from(plain.or(Err(Miss::Removed))?)
                .slice((range.start - start) as usize..(range.end - start) as usize);
        }
        Ok(Chunk { description, bytes })
    })
}

/// Reads the settings of a ring from its keeper. The outer `None` means that this may work later,
/// and the inner one that the copy has none that can be trusted.
pub async fn read_settings(
    host: &dyn Host,
    restore: &Restore,
    when: When,
) -> Option<Option<Vec<u8>>> {
    let (origin, mut places) = (Origin::at(Share::Settings, when), Vec::new());
    if let Some((key, _)) = &restore.key {
        let (cipher, origin) = (Cipher::new(key), origin.clone());
        let kept = KeptState {
            host,
            cipher,
            origin,
        };
        for page in kept
            .roots()
            .await
            .ok()?
            .0
            .iter()
            .flat_map(|root| root.pages.first())
        {
            for entry in kept.entries(page).await.ok()?.into_iter().flatten() {
                let key = entry.object_key(&kept.cipher, page.tag);
                places.push((entry.size, Ok((kept.cipher.clone(), (entry, key)))));
            }
        }
    }
    if restore.takes_plain_files(when) {
        let heads = list(host, &origin, Some(before(SETTINGS_FILE)), None)
            .await
            .ok()?
            .heads;
        let head = heads
            .into_iter()
            .flatten()
            .find(|it| it.key == SETTINGS_FILE);
        places.extend(head.map(|head| (head.size, Err(head.etag))));
    }
    'places: for (size, place) in places.into_iter().filter(|it| it.0 <= SETTINGS_BYTES_MAX) {
        let mut text = Vec::new();
        for offset in (0..size).step_by(BLOCK_BYTES) {
            let (origin, range) = (origin.clone(), offset..offset + BLOCK_BYTES as u64);
            let chunk = match &place {
                Ok((cipher, listed)) => read_listed((host, cipher), origin, listed, range).await,
                Err(etag) => {
                    let (key, etag, length) =
                        (SETTINGS_FILE.into(), Some(etag.clone()), BLOCK_BYTES as u32);
                    let response = host.request(Request::Read {
                        origin,
                        key,
                        etag,
                        offset,
                        length,
                    });
                    Chunk::decode(response.await.ok()?).ok_or(Miss::Invalid)
                }
            };
            match chunk {
                Ok(chunk) => text.extend(chunk.bytes),
                Err(Miss::Stop(_) | Miss::Unreadable(_)) => return None,
                Err(_) => continue 'places,
            }
        }
        return Some(Some(text));
    }
    Some(None)
}
