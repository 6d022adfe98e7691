//! The keeper of a whole ring: the owner's settings, and the parts that follow the source's list.

use roundel_base::access::{Caller, Scope};
use roundel_base::object::BucketName;
use roundel_base::object::history::Settings;
use roundel_base::rng::RngExt;
use roundel_base::site::Share;
use roundel_proto::object::history::View;
use roundel_proto::object::{ListRequest, ObjectError};
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::method::Outcome;
use roundel_service::method::result::texts;
use roundel_wire::jsonrpc::Code;

use super::bucket_names;
use crate::Sites;
use crate::copy::{KEEP_DAYS_DEFAULT, bucket_stem};
use crate::definition::ring::{
    COPY_SLOT, Form, KeptRing, LIST_SLOT, Part, PartList, RingCopy, Stored, ring_slot,
};
use crate::definition::{Site, SiteCopy, old_bucket};
use crate::machine::copy::set_normal;
use crate::method::EVERYTHING;
use crate::params::SetCopy;
use crate::result::CopyChange;
use crate::wire::{Hello, KEPT_KEYS_MAX, PARTS_MAX};

/// A part stays at least this long, so that a source cannot wear out the SD cards with its list.
const PART_LIFE_MS_MIN: u64 = 86_400_000;

impl Sites<'_> {
    /// Implements `set_copy` for a whole ring. With `only`, an answer to a hold concerns one part.
    pub(crate) async fn set_ring_copy(
        &self,
        site: &Site,
        only: Option<&Share>,
        params: &SetCopy,
        context: &CallContext,
    ) -> Outcome<CopyChange> {
        let name = &site.name;
        let max_bytes = params.max_bytes;
        let (keep_days, stops) = (params.keep_days, params.stop);
        let changes_all = stops || max_bytes.is_some() || keep_days.is_some();
        if params.bucket.is_some() || (only.is_some() && changes_all) {
            return Err(Failure::params(format!(
                "site {name} is kept as a whole, under one limit; change that copy with `roundel \
                 site keep {name}`, without a share or a bucket"
            )));
        } else if stops {
            return self.stop_ring_copy(site, context).await;
        }
        self.refresh().await;
        let known = self.definitions().kept_rings.get(name).cloned();
        let mut kept = match known.clone() {
            Some(kept) => kept,
            None => self.new_ring_copy(site, max_bytes)?,
        };
        let copy = &mut kept.copy;
        copy.max_bytes = max_bytes.unwrap_or(copy.max_bytes);
        copy.keep_days = keep_days.unwrap_or(copy.keep_days);
        copy.requested = self.service.rng().random();
        let accepted = self.answer_holds(&mut kept, only, params, context).await?;
        if context.dry.is_none()
            && known.as_ref().map(|it| it.copy.keep_days) != Some(kept.copy.keep_days)
        {
            // This also raises the ring, while the owner can still be told why that fails.
            let source = self.current_hello(site);
            self.add_parts(&mut kept, (&[Share::Settings], source.as_ref()), context)
                .await?;
            for part in &kept.list.parts {
                self.start_history(&part.bucket, &kept.copy).await?;
            }
        }
        let mut changes = vec![self.ring_change(name, Stored::RingCopy(kept.copy), context)?];
        if known.is_none() {
            changes.push(self.ring_change(name, Stored::PartList(kept.list), context)?);
            let sites = self.definitions();
            let taken_over = sites.copies_of(name).filter(|copy| !copy.is_restore());
            changes.extend(taken_over.map(|copy| (copy.slot(), None)));
        }
        self.service.define(changes, context).await?;
        let part = only.and_then(|it| self.definitions().copy(name, it, false).cloned());
        let share = only.map_or(EVERYTHING.to_owned(), Share::to_string);
        Ok(CopyChange {
            accepted: Some(texts(accepted)),
            bucket: part.map(|it| it.target.to_string()),
            share,
            site: name.to_string(),
        })
    }

    /// Returns a new copy, whose first parts are the copies that this ring has of the site.
    fn new_ring_copy(&self, site: &Site, max_bytes: Option<u64>) -> Result<KeptRing, Failure> {
        let (name, sites) = (&site.name, self.definitions());
        let source = self.current_hello(site).ok_or_else(|| self.no_link(site))?;
        if !source.offers_ring() {
            let reason = format!(
                "site {name} does not offer its whole ring; its owner must choose Copy everything \
                 under Sites, or run `roundel site share`"
            );
            return Err(Failure::new(Code::NotFound, reason));
        }
        let existing = Vec::from_iter(sites.copies_of(name).filter(|copy| !copy.is_restore()));
        // Without history, the state before its change would no longer be offered.
        if existing.iter().any(|copy| self.is_held(copy)) {
            return Err(Failure::params(format!(
                "a copy of site {name} is held after a large change; settle that first"
            )));
        }
        let reason = "a new copy needs a size limit; give 'max_bytes', or --max SIZE";
        let settings =
            |copy: &&SiteCopy| Some((copy.origin.share().clone(), copy.settings.clone()?));
        let settings = Vec::from_iter(existing.iter().filter_map(settings));
        let keep_days = settings.iter().map(|(_, it)| it.keep_days);
        let copy = RingCopy {
            site: name.clone(),
            id: self.service.rng().random(),
            max_bytes: max_bytes.ok_or_else(|| Failure::params(reason))?,
            keep_days: keep_days.fold(KEEP_DAYS_DEFAULT, u32::max),
            requested: 0,
            accepted: (settings
                .into_iter()
                .map(|(share, it)| (share, it.acceptance)))
            .collect(),
        };
        let parts = existing.iter().map(|copy| Part {
            share: copy.origin.share().clone(),
            bucket: copy.target.clone(),
            time_ms: copy.time_ms,
            is_public: copy.public,
            form: Form::Plain,
        });
        let list = PartList {
            of: copy.id,
            ring: Some(source.ring),
            parts: parts.collect(),
            keys: Vec::new(),
        };
        Ok(KeptRing { copy, list })
    }

    /// Applies the parameters `accept_removals` and `normal`. Returns the buckets whose holds end.
    async fn answer_holds(
        &self,
        kept: &mut KeptRing,
        only: Option<&Share>,
        params: &SetCopy,
        context: &CallContext,
    ) -> Result<Vec<Share>, Failure> {
        let (normal, sites, site) = (params.normal, self.definitions(), kept.copy.site.clone());
        let accepts = params.accept_removals || normal == Some(true);
        let parts = sites.parts(&site, false);
        let parts = parts.filter(|part| only.is_none_or(|share| part.origin.share() == share));
        let parts = Vec::from_iter(parts.filter(|part| !accepts || self.is_held(part)));
        if accepts && parts.is_empty() {
            let reason = "this copy has no removals that wait; see `roundel site list`";
            return Err(Failure::params(reason));
        }
        let KeptRing { copy, list } = kept;
        (copy.accepted).retain(|share, _| list.parts.iter().any(|it| it.share == *share));
        for part in &parts {
            if accepts {
                let acceptance = self.service.rng().random();
                copy.accepted
                    .insert(part.origin.share().clone(), acceptance);
            }
            if let (Some(bucket), Some(is_normal), None) = (part.bucket(), normal, &context.dry) {
                set_normal(&self.service.objects(), bucket, is_normal).await?;
            }
        }
        Ok(parts
            .iter()
            .filter(|_| accepts)
            .map(|it| it.target.clone())
            .collect())
    }

    async fn stop_ring_copy(&self, site: &Site, context: &CallContext) -> Outcome<CopyChange> {
        let (name, sites) = (&site.name, self.definitions());
        if !sites.kept_rings.contains_key(name) {
            let reason = "there is no such copy; see `roundel site list`";
            return Err(Failure::new(Code::NotFound, reason));
        }
        let slots = [COPY_SLOT, LIST_SLOT].map(|it| (ring_slot(name, it), None));
        self.service.define(slots.into(), context).await?;
        for part in sites.parts(name, false) {
            self.release_copy(part, context).await;
        }
        Ok(CopyChange {
            share: EVERYTHING.into(),
            site: name.to_string(),
            ..CopyChange::default()
        })
    }

    /// A part's hold is its only warning, so that the keeper has one question to answer.
    async fn start_history(&self, bucket: &Share, copy: &RingCopy) -> Result<(), ObjectError> {
        let settings = Settings {
            keep_s: u64::from(copy.keep_days) * 86_400,
            warns: false,
            is_copy: true,
            is_default: false,
        };
        match bucket {
            Share::Bucket(it) => self.service.objects().set_history(Some(it), settings).await,
            _ => Ok(()),
        }
    }

    /// Gives each of these shares a part with a bucket of its own, up to the limit.
    async fn add_parts(
        &self,
        KeptRing { copy, list }: &mut KeptRing,
        (shares, source): (&[Share], Option<&Hello>),
        context: &CallContext,
    ) -> Result<(), Failure> {
        let (site, sites) = (&copy.site, self.definitions());
        for share in shares {
            let is_kept = list.parts.iter().any(|it| it.share == *share);
            if is_kept || sites.copy(site, share, false).is_some() || list.parts.len() >= PARTS_MAX
            {
                continue;
            }
            let (stem, time_ms) = (bucket_stem(site, share), self.service.write_time_ms().await);
            for name in bucket_names(&stem, "") {
                let Some(old) = old_bucket(&name) else {
                    continue;
                };
                let (buckets, bucket) = ([name.clone(), old], Share::Bucket(name));
                // These parts are not among the definitions yet.
                let is_taken = |part: &Part| match &part.bucket {
                    Share::Bucket(it) => {
                        buckets.contains(it) || old_bucket(it).as_ref() == buckets.first()
                    }
                    _ => false,
                };
                if list.parts.iter().any(is_taken)
                    || self
                        .claim_buckets((site, share), &buckets, time_ms, context)
                        .await?
                        .is_err()
                {
                    continue;
                }
                self.start_history(&bucket, copy).await?;
                let form = match source.is_some_and(|it| encrypts(it, share)) {
                    true if self.is_unused(&buckets[0]).await? => Form::Encrypted,
                    true => Form::Converting,
                    false => Form::Plain,
                };
                list.parts.push(Part {
                    form,
                    share: share.clone(),
                    bucket,
                    time_ms,
                    is_public: false,
                });
                break;
            }
        }
        Ok(())
    }

    async fn is_unused(&self, bucket: &BucketName) -> Result<bool, Failure> {
        self.is_empty(&Share::Bucket(bucket.clone()), "").await
    }

    /// Makes the parts follow the list of a source that offers its ring.
    pub(crate) async fn update_parts(&self, site: &Site, source: &Hello) -> Result<(), Failure> {
        if !source.is_ready() || !self.definitions().kept_rings.contains_key(&site.name) {
            return Ok(());
        }
        let _editing = self.state.editing.lock().await;
        let (sites, context) = (self.definitions(), &Caller::Site(Scope::Read).into());
        let Some(known) = sites.kept_rings.get(&site.name) else {
            return Ok(());
        };
        let (mut kept, now_ms) = (known.clone(), self.service.now().wall.0);
        if kept.list.ring.replace(source.ring) != Some(source.ring) {
            (kept.list.parts.iter_mut()).for_each(|part| part.time_ms = now_ms);
        }
        follow_encryption(&mut kept.list, source);
        for part in sites.parts(&site.name, false) {
            let (share, status) = (
                part.origin.share(),
                self.tables().statuses.get(&part.id).cloned(),
            );
            let is_unused = status
                .is_some_and(|it| it.whole_at.is_some() && it.objects == 0 && it.old_bytes == 0);
            if is_unused
                && !source.shares.contains(share)
                && now_ms.saturating_sub(part.time_ms) >= PART_LIFE_MS_MIN
                && self.remove_if_empty(part.buckets()).await?
            {
                kept.list.parts.retain(|it| it.share != *share);
            }
        }
        // The parts so far are stored even if a later one fails.
        let added = self
            .add_parts(&mut kept, (&source.shares, Some(source)), context)
            .await;
        if kept.list != known.list {
            let change = self.ring_change(&site.name, Stored::PartList(kept.list), context)?;
            self.service.define(vec![change], context).await?;
        }
        added
    }

    /// Removes the buckets of a part, and returns whether it did. Complete listings prove that they
    /// have neither a file nor an old version.
    async fn remove_if_empty(&self, buckets: Option<[BucketName; 2]>) -> Result<bool, Failure> {
        let (objects, Some([bucket, old])) = (self.service.objects(), buckets) else {
            return Ok(false);
        };
        let versions = (objects.list_history(&bucket, &ListRequest::first(1), View::All)).await?;
        if !versions.entries.is_empty() || versions.next.is_some() {
            return Ok(false);
        }
        for name in [old, bucket] {
            match objects.delete_bucket(&name).await {
                Ok(()) | Err(ObjectError::NoSuchBucket) => {}
                Err(ObjectError::BucketNotEmpty) => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }
}

fn encrypts(source: &Hello, share: &Share) -> bool {
    source.can_encrypt() && !source.encryption.readable_shares.contains(share)
}

/// Stores the source's key file, and gives each part the form in which it is offered.
fn follow_encryption(list: &mut PartList, source: &Hello) {
    let Some(file) = &source.encryption.key_file else {
        return;
    };
    if !list.keys.contains(file) {
        if list.keys.len() >= KEPT_KEYS_MAX {
            list.keys.remove(1);
        }
        list.keys.push(file.clone());
    }
    for part in &mut list.parts {
        part.form = match (encrypts(source, &part.share), part.form) {
            (false, _) => Form::Plain,
            (true, Form::Plain) => Form::Converting,
            (true, form) => form,
        };
    }
}
