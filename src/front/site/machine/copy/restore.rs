//! A restore, which only adds.
//!
//! It takes each file from the first place that has it: the inventories of the wanted state, newest
//! first, and then its plain files, if the key file allows those. A restore of the state before a
//! hold goes on with the latest state. At the end, it looks for every file of the newest inventory.

use std::collections::BTreeMap;

use roundel_base::site::CopyProblem;
use roundel_offsite::{Cipher, Entry, Root, is_readings};
use roundel_proto::object::{ObjectError, Ring};

use super::compare::Wanted;
use super::keeper::KeptState;
use super::{Outcome, Pass, Stop};
use crate::machine::collection::{Collection, bounds, plain_head};
use crate::wire::{Head, Origin, When};

impl<R: Ring> Pass<'_, R> {
    pub(super) async fn restore(&mut self) -> Result<Outcome, Stop> {
        let (plan, mut newest, mut earlier_ms) = (self.plan, Vec::new(), None);
        let latest = (plan.origin.when() == When::BeforeHold)
            .then(|| Origin::Copy(plan.origin.share().clone()));
        for (index, origin) in [plan.origin.clone()].into_iter().chain(latest).enumerate() {
            self.notes.origin = Some(origin.clone());
            let mut has_roots = false;
            if let Some((key, _)) = &plan.restore.key {
                let (host, cipher, origin) = (self.host, Cipher::new(key), origin.clone());
                let kept = KeptState {
                    host,
                    cipher,
                    origin,
                };
                let (roots, is_damaged) = kept.roots().await?;
                self.notes.findings.is_lacking |= is_damaged;
                for (layer, root) in roots.iter().enumerate() {
                    if (index, layer) == (0, 0) {
                        (self.status.objects, self.status.bytes) = (0, 0);
                        (self.status.lacking, self.status.lacking_bytes) = (root.files, root.bytes);
                        self.notes.findings.is_public = root.is_public;
                        self.notes.findings.left_out = root.left_out;
                        earlier_ms = Some(root.time_ms);
                        if self.host.has_unmeasured_copies() {
                            return Ok(Outcome::More);
                        }
                    }
                    self.restore_root(&kept, root, (index, layer) == (0, 0))
                        .await?;
                }
                has_roots = !roots.is_empty();
                newest.extend(
                    roots
                        .into_iter()
                        .next()
                        .map(|root| (kept, root, index == 0)),
                );
            }
            if plan.restore.takes_plain_files(origin.when()) {
                let is_first = index == 0 && !has_roots;
                if let Some(outcome) = self
                    .restore_plain(&origin, is_first, &mut earlier_ms)
                    .await?
                {
                    return Ok(outcome);
                }
            } else if index == 0 && !has_roots {
                self.notes.findings.is_lacking = true;
            }
        }
        for (kept, root, wants_version) in &newest {
            self.notes.findings.missing.get_or_insert(0);
            if self.notes.has_gap {
                self.find_missing(kept, root, *wants_version).await?;
            }
        }
        self.store_missing().await?;
        if let Some(bucket) = plan.target.bucket().filter(|_| plan.restore.key.is_some()) {
            self.objects.discard_partial(bucket).await?;
        }
        (self.status.lacking, self.status.lacking_bytes) = (0, 0);
        let earlier_ms = earlier_ms.filter(|_| plan.origin.when() != When::Latest);
        self.status.whole_at = earlier_ms.or(Some(self.began_ms));
        self.host.finish(self.notes.findings.clone());
        Ok(Outcome::Whole)
    }

    /// Adds the plain files of a state. Returns an outcome if the pass must end before it has all.
    async fn restore_plain(
        &mut self,
        origin: &Origin,
        is_first: bool,
        earlier_ms: &mut Option<u64>,
    ) -> Result<Option<Outcome>, Stop> {
        let difference = self.compare(origin).await?;
        if difference.has_root && self.plan.restore.key.is_none() {
            let reason =
                "its copy is encrypted, but it has not sent the key file; update its boards";
            return Err(CopyProblem::Remote(reason.into()).into());
        }
        let mut wanted = Vec::from_iter(difference.wanted.into_values());
        let batch = wanted.len() as u64;
        // Only the first state decides about a key that the ring has.
        wanted.retain(|it| {
            !self.notes.is_settled(&it.head.key) && (is_first || it.replaces.is_none())
        });
        let status = &mut self.status;
        (status.objects, status.bytes) = (difference.present.objects, difference.present.bytes);
        status.lacking = difference.lacking.objects - (batch - wanted.len() as u64);
        (status.lacking_bytes, status.problem) = (difference.lacking.bytes, None);
        self.report();
        if is_first {
            self.notes.findings.is_public = difference.is_public;
            *earlier_ms = difference.source_ms;
            if self.status.lacking > 0 && self.host.has_unmeasured_copies() {
                return Ok(Some(Outcome::More));
            }
        }
        let has_progress = self.fetch(wanted, 0).await?;
        let outcome = if has_progress {
            Outcome::More
        } else {
            Outcome::Failed
        };
        Ok((self.status.lacking > 0).then_some(outcome))
    }

    /// Adds the files of an inventory. The status has counted those of the first.
    async fn restore_root(
        &mut self,
        kept: &KeptState<'_>,
        root: &Root,
        is_first: bool,
    ) -> Result<(), Stop> {
        let mut unreadable = None;
        for page in &root.pages {
            let Some(entries) = kept.entries(page).await? else {
                self.notes.has_gap = true;
                continue;
            };
            let (present, mut wanted) = (self.present(&entries).await?, Vec::new());
            for entry in entries {
                let own = present.get(&entry.name);
                let is_same = own.is_some_and(|it| it.etag == entry.etag());
                let is_wanted = match self.plan.target.bucket() {
                    Some(_) => own.is_none(),
                    None => !is_same && !self.notes.is_settled(&entry.name),
                };
                self.notes.has_gap |= is_first && !is_same && !is_wanted;
                if is_same && self.plan.target.bucket().is_none() {
                    self.notes.settle(&entry.name);
                }
                self.count_listed(entry.size, is_first, is_wanted);
                if is_wanted {
                    let key = entry.object_key(&kept.cipher, page.tag);
                    wanted.push(Wanted {
                        listed: Some(Box::new((entry.clone(), key))),
                        ..Wanted::new(plain_head(&entry), None)
                    });
                }
            }
            self.report();
            match self.fetch_all(wanted).await {
                Err(stop @ Stop::Problem(CopyProblem::Object(_))) => unreadable = Some(stop),
                fetched => fetched?,
            }
        }
        unreadable.map_or(Ok(()), Err)
    }

    fn count_listed(&mut self, size: u64, is_counted: bool, is_wanted: bool) {
        let status = &mut self.status;
        if is_counted && !is_wanted {
            status.lacking = status.lacking.saturating_sub(1);
            status.lacking_bytes = status.lacking_bytes.saturating_sub(size);
            (status.objects, status.bytes) = (status.objects + 1, status.bytes + size);
        } else if is_wanted && !is_counted {
            status.lacking += 1;
            status.lacking_bytes = status.lacking_bytes.saturating_add(size);
        }
    }

    /// Fetches files until each has arrived, or is known to be missing.
    async fn fetch_all(&mut self, mut wanted: Vec<Wanted>) -> Result<(), Stop> {
        while !wanted.is_empty() {
            self.notes.done.clear();
            let has_progress = self.fetch(wanted.clone(), 0).await?;
            let (count, done) = (wanted.len(), &self.notes.done);
            wanted.retain(|it| !done.contains(&it.head.key));
            if !has_progress && wanted.len() == count {
                return Err(CopyProblem::Object(wanted.remove(0).head.key).into());
            }
        }
        Ok(())
    }

    /// Returns what the target has under the names of a page.
    async fn present(&self, entries: &[Entry]) -> Result<BTreeMap<String, Head>, ObjectError> {
        let (target, mut found) = (
            Collection::new(self.objects, &self.plan.target),
            BTreeMap::new(),
        );
        let Some((first, last)) = entries.first().zip(entries.last()) else {
            return Ok(found);
        };
        if is_readings(target.share) {
            for entry in entries {
                if target.file(&entry.name, None).await?.md5 == entry.md5 {
                    found.insert(entry.name.clone(), plain_head(entry));
                }
            }
            return Ok(found);
        }
        let [mut after, _] = bounds(&first.name);
        loop {
            let (heads, has_more) = target.heads(after.as_deref(), Some(&last.name)).await?;
            after = heads.last().map(|head| head.key.clone());
            let is_listed = |head: &Head| {
                entries
                    .binary_search_by(|it| it.name.cmp(&head.key))
                    .is_ok()
            };
            found.extend(
                heads
                    .into_iter()
                    .filter(is_listed)
                    .map(|it| (it.key.clone(), it)),
            );
            if !has_more || after.is_none() {
                return Ok(found);
            }
        }
    }

    /// Names the files of an inventory that the target lacks, or has in another version although it
    /// `wants_version`.
    async fn find_missing(
        &mut self,
        kept: &KeptState<'_>,
        root: &Root,
        wants_version: bool,
    ) -> Result<(), Stop> {
        for page in &root.pages {
            let Some(entries) = kept.entries(page).await? else {
                self.notes.findings.is_lacking = true;
                continue;
            };
            let present = self.present(&entries).await?;
            for entry in entries {
                let own = present.get(&entry.name);
                let is_there = match own {
                    _ if self.plan.target.bucket().is_none() => {
                        self.notes.is_settled(&entry.name) && !self.notes.was_lacking(&entry.name)
                    }
                    Some(own) => !wants_version || own.etag == entry.etag(),
                    None => false,
                };
                if !is_there && !self.notes.is_named(&entry.name) {
                    self.notes.add_missing(&entry.name, own.is_some());
                }
            }
        }
        Ok(())
    }
}
