//! Compares a copy with its source, range by range, in bounded memory.
//!
//! The keeper sends a digest of each thousand of its own objects. The source answers that the range
//! is the same, or lists its objects in it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use roundel_base::site::{CopyProblem, KEYS_MAX, OBJECTS_MAX, Share};
use roundel_offsite::{DOCUMENT_BYTES_MAX, Entry, Name, PAGES_MAX, Tag, is_readings};
use roundel_proto::object::Ring;
use roundel_proto::object::detector::name::{Restic, is_temporary};

use super::past::{Census, cost, file_bytes};
use super::{Pass, Stop};
use crate::machine::collection::{Collection, bounds};
use crate::machine::encrypted::repository_of;
use crate::wire::{Comparison, Head, Origin, Request};

/// Objects of a bucket that one pass fetches, and objects that it removes.
pub(super) const BATCH_MAX: usize = 4_096;
/// Beyond this many lacking files, any removed one may be an earlier version of one.
const LACKING_TAGS_MAX: usize = 65_536;

/// The sums of some objects.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Total {
    pub(super) objects: u64,
    pub(super) bytes: u64,
    pub(super) cost: u64,
}

impl Total {
    pub(super) fn add(&mut self, head: &Head) {
        self.objects += 1;
        self.bytes = self.bytes.saturating_add(file_bytes(&head.key, head.size));
        self.cost = self.cost.saturating_add(cost(head));
    }
}

/// An object that the copy lacks.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) head: Head,
    /// The other version that the copy has.
    pub(super) replaces: Option<Head>,
    /// For a restore from an inventory: the file's entry, and the key of the keeper's object.
    pub(super) listed: Option<Box<(Entry, String)>>,
}

impl Wanted {
    pub(super) fn new(head: Head, replaces: Option<&Head>) -> Self {
        Wanted {
            head,
            replaces: replaces.cloned(),
            listed: None,
        }
    }
}

/// What a comparison is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Purpose {
    #[default]
    Copy,
    EncryptedCopy,
    /// An encrypted copy whose plain files stay until all have their encrypted form.
    Conversion,
    FileRestore,
    /// A key that exists with another value is joined or named, so it is fetched too.
    KeyRestore,
}

/// Returns whether a key is of a kind that an encrypted copy has.
pub(super) fn is_encrypted_form(key: &str) -> bool {
    Name::parse(key).is_some() || repository_of(key).is_some()
}

/// Returns whether an honest source could list this in the encrypted form of a share.
fn is_valid_encrypted(head: &Head) -> bool {
    match Name::parse(&head.key) {
        Some(name) if head.etag != name.id().to_string() => false,
        Some(Name::File { .. }) => true,
        Some(_) => head.size <= DOCUMENT_BYTES_MAX as u64,
        None => repository_of(&head.key).is_some(),
    }
}

/// The result of a comparison.
#[derive(Default)]
pub(super) struct Difference {
    /// The objects of the copy.
    pub(super) present: Total,
    /// The objects of the source that the copy lacks, or has another version of.
    pub(super) lacking: Total,
    /// The objects of the copy that the source has another version of.
    pub(super) replaced: Total,
    /// The objects of the copy that the source no longer has.
    pub(super) removed: Total,
    /// The number of plain files that a conversion replaces. They are among the removals.
    pub(super) converted: u64,
    /// The objects of the source's inventory that the copy lacks, and those of earlier ones.
    pub(super) inventory: Vec<Wanted>,
    pub(super) old_inventory: Vec<Head>,
    /// The copy has all of that inventory.
    pub(super) has_inventory: bool,
    /// The names of the first lacking files of an encrypted copy.
    lacking_tags: BTreeSet<Tag>,
    /// A restore has seen the inventory of an encrypted copy.
    pub(super) has_root: bool,
    /// A restore leaves out the objects of an encrypted copy.
    skips_encrypted: bool,
    purpose: Purpose,
    /// The objects that the pass fetches, and those that it removes.
    batch_max: usize,
    pub(super) is_public: bool,
    /// See [`Comparison::age_ms`].
    pub(super) age_ms: u64,
    /// The oldest of the lacking objects, by time and key. Encrypted ones follow by key, which is
    /// the order of their pages.
    pub(super) wanted: BTreeMap<(u64, String), Wanted>,
    /// The first removed objects. They go from the last one, so that none outlasts what it needs.
    pub(super) removals: BTreeMap<(Option<Restic>, u64, String), Head>,
    /// The first objects of which only the date or the metadata differs.
    pub(super) touched: Vec<Head>,
    /// All objects of both sides, unless this is a restore.
    pub(super) census: Option<Census>,
    /// A removed object belonged to a restic repository.
    pub(super) is_pruned: bool,
    /// The source may be out of date, so its list neither begins nor ends a hold.
    pub(super) is_stale: bool,
    /// The number of removals and replacements that wait for that reason.
    pub(super) withheld: u64,
    /// A pack or index of restic was written during the comparison, and is left for the next.
    pub(super) is_repacking: bool,
    /// The number of objects that the source has listed.
    listed: u64,
    /// The source's clock at its first response.
    began_ms: Option<u64>,
    /// The same at its last response.
    pub(super) source_ms: Option<u64>,
}

impl Difference {
    fn count(&mut self, mine: Option<&Head>, theirs: Option<&Head>) {
        if let Some(census) = &mut self.census {
            census.add(mine, theirs);
        }
    }

    fn is_restore(&self) -> bool {
        matches!(self.purpose, Purpose::FileRestore | Purpose::KeyRestore)
    }

    fn is_encrypted(&self) -> bool {
        matches!(self.purpose, Purpose::EncryptedCopy | Purpose::Conversion)
    }

    /// Returns the most objects that the other site may list.
    fn listed_max(&self, share: &Share) -> u64 {
        let has_files = share.bucket().is_some() || is_readings(share);
        let files_max = match has_files || self.purpose == Purpose::FileRestore {
            true => OBJECTS_MAX,
            false => KEYS_MAX,
        };
        match self.is_encrypted() {
            true => files_max + PAGES_MAX as u64 + 2,
            // The keeper may have both forms of each file, and earlier versions during a hold.
            false if self.skips_encrypted => 4 * OBJECTS_MAX,
            false => files_max,
        }
    }

    fn is_inventory(&self, head: &Head) -> bool {
        self.is_encrypted() && Name::is_inventory(&head.key)
    }

    /// Returns whether a removed object may be the earlier version of a lacking file.
    pub(super) fn may_be_replaced(&self, head: &Head) -> bool {
        match Name::parse(&head.key) {
            Some(Name::File { tag, .. }) => {
                self.lacking_tags.contains(&tag) || self.lacking_tags.len() >= LACKING_TAGS_MAX
            }
            _ => self.purpose == Purpose::Conversion && !is_encrypted_form(&head.key),
        }
    }

    /// Adds an object that the source no longer has.
    fn add_removed(&mut self, mine: Head) {
        let role = Restic::of(&mine.key);
        if self.is_restore() {
            return;
        } else if self.is_inventory(&mine) {
            // The roots are listed last, and must go first.
            let is_root = matches!(Name::parse(&mine.key), Some(Name::Root(_)));
            if self.old_inventory.len() < PAGES_MAX * (1 + usize::from(is_root)) {
                self.old_inventory.push(mine);
            }
            return;
        }
        if self.is_stale && is_temporary(&mine.key) {
            return;
        }
        match self.purpose == Purpose::Conversion && !is_encrypted_form(&mine.key) {
            true => self.converted += 1,
            false => self.removed.add(&mine),
        }
        self.is_pruned |= role.is_some();
        self.count(Some(&mine), None);
        self.removals
            .insert((role, mine.time_ms, mine.key.clone()), mine);
        if self.removals.len() > self.batch_max {
            self.removals.pop_first();
        }
    }

    fn add_lacking(&mut self, head: Head, mine: Option<&Head>) {
        if self.is_stale && mine.is_some() && !self.is_restore() {
            self.withheld += 1;
            return;
        }
        self.lacking.add(&head);
        if let Some(mine) = mine {
            self.replaced.add(mine);
        }
        let mut order = (head.time_ms, head.key.clone());
        if let Some(Name::File { tag, .. }) = Name::parse(&head.key).filter(|_| self.is_encrypted())
        {
            order.0 = match self.purpose {
                Purpose::Conversion => u64::MAX - head.time_ms.min(u64::MAX / 2),
                _ => u64::MAX,
            };
            if self.lacking_tags.len() < LACKING_TAGS_MAX {
                self.lacking_tags.insert(tag);
            }
        }
        self.wanted.insert(order, Wanted::new(head, mine));
        if self.wanted.len() > self.batch_max && self.purpose != Purpose::KeyRestore {
            self.wanted.pop_last();
        }
    }

    /// Leaves only the objects that are new, as for a restore.
    fn withhold(&mut self) {
        let (removed, replaced) = (mem::take(&mut self.removed), mem::take(&mut self.replaced));
        self.withheld += removed.objects + replaced.objects + mem::take(&mut self.converted);
        self.old_inventory.clear();
        self.lacking.objects -= replaced.objects;
        self.wanted.retain(|_, wanted| wanted.replaces.is_none());
        self.removals.clear();
        self.touched.clear();
    }

    /// Compares the source's objects with the first of `mine`, which it removes.
    fn merge(&mut self, theirs: Vec<Head>, mine: &mut VecDeque<Head>, now_ms: u64) {
        let is_copy = !self.is_restore();
        let began_ms = *self.began_ms.get_or_insert(now_ms);
        self.source_ms = Some(now_ms);
        for head in theirs {
            self.listed += 1;
            while mine.front().is_some_and(|own| own.key < head.key) {
                let removed = mine.pop_front();
                removed.into_iter().for_each(|head| self.add_removed(head));
            }
            let is_known = mine.front().is_some_and(|own| own.key == head.key);
            let known = is_known.then(|| mine.pop_front()).flatten();
            if self.is_inventory(&head) {
                let is_same = known.as_ref().is_some_and(|own| own.size == head.size);
                self.inventory
                    .extend((!is_same).then(|| Wanted::new(head, known.as_ref())));
                continue;
            } else if let Some(name) = Name::parse(&head.key).filter(|_| self.skips_encrypted) {
                self.has_root |= matches!(name, Name::Root(_));
                continue;
            }
            // Such an object may refer to others in ranges that were compared before they were
            // written. One from the future has a wrong date, and would wait forever.
            let is_new = head.time_ms > began_ms && head.time_ms <= now_ms;
            self.count(known.as_ref(), Some(&head));
            match &known {
                Some(own)
                    if self.purpose == Purpose::FileRestore
                        || (own.size, &own.etag) == (head.size, &head.etag) =>
                {
                    if *own != head && self.touched.len() < BATCH_MAX {
                        self.touched.push(head);
                    }
                }
                _ if is_new && is_copy => {
                    self.is_repacking |=
                        Restic::of(&head.key).is_some_and(|kind| kind <= Restic::Index);
                }
                _ => self.add_lacking(head, known.as_ref()),
            }
        }
    }
}

impl<R: Ring> Pass<'_, R> {
    /// Compares all objects. Any failure ends the pass, so nothing is removed after a short list.
    pub(super) async fn compare(&mut self, origin: &Origin) -> Result<Difference, Stop> {
        let target = Collection::new(self.objects, &self.plan.target);
        let (mut difference, [mut after, last]) = (Difference::default(), bounds(origin.prefix()));
        difference.purpose = match (&self.plan.rules, origin) {
            (Some(rules), Origin::Encrypted(_)) if rules.is_converting => Purpose::Conversion,
            (Some(_), Origin::Encrypted(_)) => Purpose::EncryptedCopy,
            (Some(_), _) => Purpose::Copy,
            (None, _) if self.plan.target.bucket().is_some() => Purpose::FileRestore,
            (None, _) => Purpose::KeyRestore,
        };
        // All keys may change between two passes, and batches would then never catch up.
        difference.batch_max = origin
            .share()
            .bucket()
            .map_or(KEYS_MAX as usize, |_| BATCH_MAX);
        difference.skips_encrypted = self.plan.restore.is_of_ring;
        if difference.purpose == Purpose::Conversion {
            self.past
                .iter_mut()
                .for_each(|past| past.begin_conversion());
        }
        let is_converting = difference.purpose == Purpose::Conversion;
        let has_keys = !self.copies_bucket();
        difference.census = self.past.as_mut().map(|past| {
            past.census(self.began_ms, has_keys)
                .converting(is_converting)
        });
        if origin.share().bucket().is_none() || difference.is_encrypted() {
            // No key counts as new, or a busy one would never be copied. An inventory has no such
            // files.
            difference.began_ms = Some(u64::MAX);
        }
        loop {
            let (mine, has_more) = target.heads(after.as_deref(), last.as_deref()).await?;
            for head in &mine {
                match difference.is_inventory(head) {
                    true => difference.present.cost += cost(head),
                    false => difference.present.add(head),
                }
            }
            let until = mine
                .last()
                .filter(|_| has_more)
                .map(|head| head.key.clone());
            self.compare_range(
                (origin, &mut difference),
                mine.into(),
                after,
                &until.clone().or(last.clone()),
            )
            .await?;
            after = until;
            if after.is_none() {
                if difference.is_stale && !difference.is_restore() {
                    difference.withhold();
                }
                return Ok(difference);
            }
        }
    }

    async fn compare_range(
        &self,
        (origin, difference): (&Origin, &mut Difference),
        mut mine: VecDeque<Head>,
        mut after: Option<String>,
        until: &Option<String>,
    ) -> Result<(), Stop> {
        let listed_max = difference.listed_max(origin.share());
        loop {
            let request = Request::Compare {
                origin: origin.sent(),
                after: after.clone(),
                until: until.clone(),
                digest: match self.copies_bucket() {
                    true => Head::dated_digest(&mine),
                    false => Head::digest(&mine),
                },
            };
            let response = self.host.request(request).await?;
            let comparison = Comparison::decode(&response).ok_or(CopyProblem::InvalidList)?;
            difference.is_stale |= comparison.is_stale;
            difference.is_repacking |= comparison.is_repacking;
            difference.is_public = comparison.is_public;
            if after.is_none() {
                difference.age_ms = comparison.age_ms;
            }
            if difference.is_encrypted()
                && !comparison.heads.iter().flatten().all(is_valid_encrypted)
            {
                return Err(CopyProblem::InvalidList.into());
            }
            let theirs = comparison.heads.unwrap_or_else(|| mine.clone().into());
            let is_within = |head: &Head| {
                after.as_ref().is_none_or(|after| head.key > *after)
                    && until.as_ref().is_none_or(|until| head.key <= *until)
            };
            if !theirs.iter().all(is_within) {
                return Err(CopyProblem::InvalidList.into());
            }
            after = theirs.last().map(|head| head.key.clone());
            difference.merge(theirs, &mut mine, comparison.now_ms);
            if difference.listed > listed_max
                || difference.inventory.len() > PAGES_MAX + 2
                || difference.wanted.len() as u64 > 2 * KEYS_MAX
            {
                return Err(CopyProblem::TooMany.into());
            }
            if !comparison.has_more {
                mine.into_iter()
                    .for_each(|head| difference.add_removed(head));
                return Ok(());
            }
        }
    }
}
