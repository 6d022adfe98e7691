//! Compares a copy with its source, range by range, in bounded memory.
//!
//! The keeper sends a digest of each thousand of its own objects. The source answers that the range
//! is the same, or lists its objects in it.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use roundel_base::site::{CopyProblem, KEYS_MAX, OBJECTS_MAX, Share};
use roundel_proto::object::Ring;
use roundel_proto::object::detector::name::{Restic, is_temporary};

use super::past::{Census, cost};
use super::{Pass, Stop};
use crate::machine::collection::{Collection, bounds};
use crate::wire::{Comparison, Head, Origin, Request};

/// Objects that one pass fetches, and objects that it removes.
pub(super) const BATCH_MAX: usize = 4_096;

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
        self.bytes = self.bytes.saturating_add(head.size);
        self.cost = self.cost.saturating_add(cost(head));
    }
}

/// An object that the copy lacks.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) head: Head,
    /// The other version that the copy has.
    pub(super) replaces: Option<Head>,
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
    /// The oldest of the lacking objects, by time and key.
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

    /// Adds an object that the source no longer has.
    fn add_removed(&mut self, mine: Head) {
        let role = Restic::of(&mine.key);
        if self.is_stale && is_temporary(&mine.key) {
            return;
        }
        self.removed.add(&mine);
        self.is_pruned |= role.is_some();
        self.count(Some(&mine), None);
        self.removals
            .insert((role, mine.time_ms, mine.key.clone()), mine);
        if self.removals.len() > BATCH_MAX {
            self.removals.pop_first();
        }
    }

    fn add_lacking(&mut self, head: Head, mine: Option<&Head>) {
        if self.is_stale && mine.is_some() {
            self.withheld += 1;
            return;
        }
        self.lacking.add(&head);
        if let Some(mine) = mine {
            self.replaced.add(mine);
        }
        let replaces = mine.cloned();
        let order = (head.time_ms, head.key.clone());
        self.wanted.insert(order, Wanted { head, replaces });
        if self.wanted.len() > BATCH_MAX {
            self.wanted.pop_last();
        }
    }

    /// Leaves only the objects that are new, as for a restore.
    fn withhold(&mut self) {
        let (removed, replaced) = (mem::take(&mut self.removed), mem::take(&mut self.replaced));
        self.withheld += removed.objects + replaced.objects;
        self.lacking.objects -= replaced.objects;
        self.wanted.retain(|_, wanted| wanted.replaces.is_none());
        self.removals.clear();
        self.touched.clear();
    }

    /// Compares the source's objects with the first of `mine`, which it removes.
    fn merge(&mut self, theirs: Vec<Head>, mine: &mut VecDeque<Head>, now_ms: u64, is_copy: bool) {
        let began_ms = *self.began_ms.get_or_insert(now_ms);
        self.source_ms = Some(now_ms);
        for head in theirs {
            self.listed += 1;
            while mine.front().is_some_and(|own| own.key < head.key) {
                let removed = mine.pop_front().filter(|_| is_copy);
                removed.into_iter().for_each(|head| self.add_removed(head));
            }
            let is_known = mine.front().is_some_and(|own| own.key == head.key);
            let known = is_known.then(|| mine.pop_front()).flatten();
            // Such an object may refer to others in ranges that were compared before they were
            // written. One from the future has a wrong date, and would wait forever.
            let is_new = head.time_ms > began_ms && head.time_ms <= now_ms;
            self.count(known.as_ref(), Some(&head));
            match &known {
                Some(own) if !is_copy || (own.size, &own.etag) == (head.size, &head.etag) => {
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
    pub(super) async fn compare(&mut self) -> Result<Difference, Stop> {
        let target = Collection {
            objects: self.objects,
            share: &self.plan.target,
        };
        let (prefix, _) = self.plan.origin.part();
        let (mut difference, [mut after, last]) = (Difference::default(), bounds(prefix));
        let has_keys = !self.copies_bucket();
        difference.census = self
            .past
            .as_mut()
            .map(|past| past.census(self.began_ms, has_keys));
        if let Share::Keys(_) = self.plan.origin.share() {
            // No key counts as new, or a busy one would never be copied.
            difference.began_ms = Some(u64::MAX);
        }
        loop {
            let (mine, has_more) = target.heads(after.as_deref(), last.as_deref()).await?;
            mine.iter().for_each(|head| difference.present.add(head));
            let until = mine
                .last()
                .filter(|_| has_more)
                .map(|head| head.key.clone());
            self.compare_range(
                &mut difference,
                mine.into(),
                after,
                &until.clone().or(last.clone()),
            )
            .await?;
            after = until;
            if after.is_none() {
                if difference.is_stale {
                    difference.withhold();
                }
                return Ok(difference);
            }
        }
    }

    async fn compare_range(
        &self,
        difference: &mut Difference,
        mut mine: VecDeque<Head>,
        mut after: Option<String>,
        until: &Option<String>,
    ) -> Result<(), Stop> {
        let listed_max = match &self.plan.origin {
            Origin::Share(Share::Keys(_)) => KEYS_MAX,
            _ => OBJECTS_MAX,
        };
        loop {
            let request = Request::Compare {
                origin: self.plan.origin.sent(),
                after: after.clone(),
                until: until.clone(),
                digest: match self.copies_bucket() {
                    true => Head::dated_digest(&mine),
                    false => Head::digest(&mine),
                },
            };
            let response = self.host.request(request).await?;
            let comparison = Comparison::decode(&response).ok_or(CopyProblem::InvalidList)?;
            difference.is_stale |= Comparison::is_stale(&response);
            let is_copy = self.plan.rules.is_some();
            let theirs = comparison.heads.unwrap_or_else(|| mine.clone().into());
            let is_within = |head: &Head| {
                after.as_ref().is_none_or(|after| head.key > *after)
                    && until.as_ref().is_none_or(|until| head.key <= *until)
            };
            if !theirs.iter().all(is_within) {
                return Err(CopyProblem::InvalidList.into());
            }
            after = theirs.last().map(|head| head.key.clone());
            difference.merge(theirs, &mut mine, comparison.now_ms, is_copy);
            if difference.listed > listed_max {
                return Err(CopyProblem::TooMany.into());
            }
            if !comparison.has_more {
                let removed = mine.into_iter().filter(|_| is_copy);
                removed.for_each(|head| difference.add_removed(head));
                return Ok(());
            }
        }
    }
}
