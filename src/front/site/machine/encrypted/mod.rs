//! The encrypted form of a share, as its source serves it.
//!
//! The source stores no ciphertext of files. It keeps the share's inventory in its own ring, and
//! encrypts each range as the keeper reads it. A comparison from the first key on brings the
//! inventory up to date; all other requests are answered from the inventory as it then is.
//!
//! | Module | Purpose |
//! |---|---|
//! | `prepare` | makes the next inventory, in steps that outlast a link and a restart |
//! | `serve` | answers the keeper's requests |

mod prepare;
mod serve;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use roundel_base::call::Consistency;
use roundel_base::item::{Key, Value};
use roundel_base::object::{Object, Stored};
use roundel_base::site::{Share, SiteName};
use roundel_base::time::Now;
use roundel_offsite::{Cipher, ContentId, Entry, KeyFile, PageRef, Root, Tag};
use roundel_proto::object::{ObjectError, Objects, Ring};

use super::collection::Collection;
use prepare::Work;
pub(crate) use prepare::repository_of;

/// Pages that a board keeps decrypted.
const CACHED_PAGES_MAX: usize = 16;
/// Bytes of the records of new files that a board remembers.
const RECENT_BYTES_MAX: usize = 8 << 20;

/// A share, and what its encryption needs.
pub struct Encrypted<'a, R> {
    pub collection: &'a Collection<'a, R>,
    /// The site that keeps it.
    pub site: &'a SiteName,
    pub cipher: &'a Cipher,
    pub key_file: &'a KeyFile,
    /// See [`Root::is_public`].
    pub is_public: bool,
    /// See [`Root::is_outdated`].
    pub is_outdated: bool,
    pub clock: &'a (dyn Fn() -> Now + Sync),
}

/// What a board remembers between the requests of one site. Losing it only costs time.
#[derive(Default)]
pub struct Memory {
    /// The unfinished inventories.
    works: BTreeMap<Tag, Work>,
    /// The inventory that was finished or read last.
    served: Option<Served>,
    pages: VecDeque<(ContentId, Arc<[Entry]>)>,
    /// The new files as they were listed. A busy one has changed again when the keeper reads it.
    /// Each has the number of its places in the order, since a sensor repeats its values.
    recent: BTreeMap<ContentId, (Object, usize)>,
    /// The order and the sizes of those, and the sum of the sizes.
    recent_order: (VecDeque<(ContentId, usize)>, usize),
    has_news: bool,
    /// The files with readings that have turned out to differ from the inventory.
    changed: BTreeSet<ContentId>,
}

/// A finished inventory.
struct Served {
    share: Tag,
    root: Arc<Root>,
    /// When the listing began that has made or confirmed it, in milliseconds since 1970.
    listed_ms: u64,
    is_repacking: bool,
}

/// The stored form of a finished inventory.
#[derive(Serialize, Deserialize)]
struct StoredRoot(Root);

impl Stored for StoredRoot {}

impl Memory {
    /// Frees all but the unfinished work.
    pub fn shrink(&mut self) {
        *self = Memory {
            works: std::mem::take(&mut self.works),
            changed: std::mem::take(&mut self.changed),
            ..Memory::default()
        };
    }

    /// Returns [`Root::left_out`] of the inventory that has answered the last request.
    pub fn left_out(&self) -> u64 {
        self.served.as_ref().map_or(0, |it| it.root.left_out)
    }

    /// Returns whether new files were read since the last call.
    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    fn remember(&mut self, id: ContentId, file: &Object) {
        self.has_news = true;
        let (order, total) = &mut self.recent_order;
        let bytes = file.to_value().bytes().len() + size_of::<Object>();
        self.recent.entry(id).or_insert_with(|| (file.clone(), 0)).1 += 1;
        order.push_back((id, bytes));
        *total += bytes;
        while *total > RECENT_BYTES_MAX
            && let Some((oldest, bytes)) = order.pop_front()
        {
            *total -= bytes;
            if let Some((_, places @ 2..)) = self.recent.get_mut(&oldest) {
                *places -= 1;
            } else {
                self.recent.remove(&oldest);
            }
        }
    }
}

/// The records of one inventory, under the own keys `ri/TAG/`.
struct Records<'a, R> {
    objects: &'a Objects<R>,
    tag: Tag,
}

impl<'a, R: Ring> Records<'a, R> {
    fn new(objects: &'a Objects<R>, cipher: &Cipher, site: &SiteName, share: &Share) -> Self {
        let tag = cipher.tag(&format!("\0/{site}/{share}"));
        Records { objects, tag }
    }

    fn key(&self, name: impl std::fmt::Display) -> Key {
        Key::own(&format!("ri/{}/{name}", self.tag)).expect("its parts are short")
    }

    async fn root(&self) -> Result<Root, ObjectError> {
        let read = self.objects.read(self.key("root"), Consistency::Quorum);
        Ok(read.await?.map(|StoredRoot(root)| root).unwrap_or_default())
    }

    async fn page(&self, id: ContentId) -> Result<Option<Value>, ObjectError> {
        self.objects
            .read_value(self.key(id), Consistency::Quorum)
            .await
    }
}

impl<R: Ring> Encrypted<'_, R> {
    fn records(&self) -> Records<'_, R> {
        let Collection { objects, share, .. } = self.collection;
        Records::new(objects, self.cipher, self.site, share)
    }

    /// Returns the entries of a page, unless the ring has lost it. The next inventory has it.
    async fn entries(
        &self,
        memory: &mut Memory,
        page: &PageRef,
    ) -> Result<Option<Arc<[Entry]>>, ObjectError> {
        if let Some((_, entries)) = memory.pages.iter().find(|(id, _)| *id == page.id) {
            return Ok(Some(entries.clone()));
        }
        let entries = self.read_entries(page).await?;
        if let Some(entries) = &entries {
            memory.pages.truncate(CACHED_PAGES_MAX - 1);
            memory.pages.push_front((page.id, entries.clone()));
        }
        Ok(entries)
    }

    async fn read_entries(&self, page: &PageRef) -> Result<Option<Arc<[Entry]>>, ObjectError> {
        let stored = self.records().page(page.id).await?;
        let entries = stored.and_then(|it| page.open(self.cipher, it.bytes()).ok());
        Ok(entries.map(Arc::from))
    }
}

/// Removes the inventory of a share. That is safe, since it is made from the share alone.
///
/// # Errors
/// If too few boards answer.
pub async fn discard<R: Ring>(
    objects: &Objects<R>,
    cipher: &Cipher,
    site: &SiteName,
    share: &Share,
) -> Result<(), ObjectError> {
    let records = Records::new(objects, cipher, site, share);
    let (root, draft) = (records.root().await?, prepare::draft_pages(&records).await?);
    if root.pages.is_empty() && draft.is_none() {
        return Ok(());
    }
    for page in root.pages.iter().chain(draft.iter().flatten()) {
        objects.remove(records.key(page.id)).await?;
    }
    for name in ["draft", "root"] {
        objects.remove(records.key(name)).await?;
    }
    Ok(())
}
