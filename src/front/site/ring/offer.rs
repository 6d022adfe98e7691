//! The source of a whole-ring copy: what it offers, and its settings as a file.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::call::{Call, PageRequest, Reply};
use roundel_base::item::Value;
use roundel_base::object::{BucketName, Object};
use roundel_base::reading::Rule;
use roundel_base::site::{CopyProblem, Share};
use roundel_base::strong::PREFIX as STRONG_PREFIX;
use roundel_offsite::readings;
use roundel_proto::object::ObjectError;
use roundel_service::Failure;
use roundel_service::front::portable::{Portable, PortableSettings};
use roundel_service::front::site::{OffSite, OffSiteState};
use roundel_wire::jsonrpc::Code;

use crate::Sites;
use crate::definition::offer::Offer;
use crate::definition::ring::Sharing;
use crate::definition::{Definitions, Site};
use crate::machine::value::file_of;
use crate::method::{EVERYTHING, texts};
use crate::params::SetSite;
use crate::state::Inventory;
use crate::wire::{BUCKETS_MAX, Hello, Refusal, reason};

/// The list of buckets is reused for this many times as long as it took, within these bounds.
const REUSE_FACTOR: u32 = 200;
const REUSE_TIME_MIN: Duration = Duration::from_secs(5);
const REUSE_TIME_MAX: Duration = Duration::from_secs(600);

/// The content of the settings file.
#[derive(Serialize, Deserialize)]
pub(super) struct SettingsFile {
    pub(super) left_out: Vec<Share>,
    /// The parts that had files or keys.
    #[serde(default)]
    pub(super) parts: Vec<Share>,
    /// The prefixes of keys that have a history.
    #[serde(default)]
    pub(super) key_histories: Vec<Rule>,
    pub(super) ring: PortableSettings,
}

pub(super) fn all_keys() -> Share {
    Share::Keys(String::new())
}

impl Definitions {
    /// Returns whether a site may read a share. A copy of another site is shared only by name.
    pub(crate) fn is_shared(&self, site: &Site, share: &Share) -> bool {
        let is_included = |Sharing { left_out, .. }: &Sharing| match share {
            Share::Bucket(bucket) => !left_out.contains(share) && !self.copied.contains_key(bucket),
            Share::Settings => true,
            Share::Keys(_) | Share::StrongKeys => !left_out.contains(&all_keys()),
        };
        site.shares.contains(share) || site.sharing.as_ref().is_some_and(is_included)
    }
}

impl Inventory {
    /// Returns the parts of the ring that a site should keep, each with the time since which.
    pub(crate) fn offered(&self, sites: &Definitions, site: &Site) -> Vec<(Share, u64)> {
        let Some(sharing) = &site.sharing else {
            return Vec::new();
        };
        let is_filled = |share: &Share| {
            let mut restores = sites.copies.iter().filter(|it| it.is_restore() && !it.done);
            restores.any(|it| it.target == *share)
        };
        let shared = (self.shares.iter()).filter(|(share, _)| sites.is_shared(site, share));
        let (keys, buckets): (Vec<_>, Vec<_>) = (shared.filter(|(share, _)| !is_filled(share)))
            .map(|(share, time_ms)| (share.clone(), sharing.time_ms.max(*time_ms)))
            .partition(|(share, _)| share.bucket().is_none());
        let settings = [(Share::Settings, sharing.time_ms)].into_iter();
        (settings
            .chain(buckets.into_iter().take(BUCKETS_MAX))
            .chain(keys))
        .collect()
    }

    /// Returns whether the ring keeps another, and is known to have no data of its own.
    pub(crate) fn has_only_copies(&self, sites: &Definitions) -> bool {
        let is_copy = |(share, _): &(Share, u64)| match share {
            Share::Bucket(bucket) => sites.copied.contains_key(bucket),
            _ => false,
        };
        !sites.kept_rings.is_empty() && !self.shares.is_empty() && self.shares.iter().all(is_copy)
    }

    pub(crate) fn buckets(&self) -> impl Iterator<Item = &BucketName> {
        self.shares.iter().filter_map(|(share, _)| share.bucket())
    }
}

impl Sites<'_> {
    /// Lists the ring's buckets and kinds of keys if that is due. After a failure the last list
    /// stays, which is safe: a keeper concludes nothing from a bucket that is not listed.
    pub(crate) async fn refresh_inventory(&self) {
        let began = self.service.now().time;
        if self.tables().inventory.due.is_some_and(|due| began < due) {
            return;
        }
        let (listed, now) = (self.list_shares().await, self.service.now().time);
        let inventory = &mut self.tables().inventory;
        let reuse = (now.since(began) * REUSE_FACTOR).clamp(REUSE_TIME_MIN, REUSE_TIME_MAX);
        inventory.due = Some(now + listed.as_ref().map_or(REUSE_TIME_MIN, |_| reuse));
        if let Ok(shares) = listed {
            inventory.shares = shares;
        }
    }

    async fn list_shares(&self) -> Result<Vec<(Share, u64)>, Failure> {
        let (objects, mut shares) = (self.service.objects(), Vec::new());
        for (share, prefix) in [(all_keys(), ""), (Share::StrongKeys, STRONG_PREFIX)] {
            let request = PageRequest {
                prefix: prefix.to_owned(),
                after: None,
                limit: 1,
                ..PageRequest::default()
            };
            if let Ok(Reply::Page { items, next, .. }) =
                self.service.board().call(Call::ScanItems(request)).await
                && (!items.is_empty() || next.is_some())
            {
                // Keys have no date of creation, so they are not overdue before their first pass.
                shares.push((share, u64::MAX));
            }
        }
        if !self.is_empty(&readings(), "").await.unwrap_or(true) {
            shares.push((readings(), u64::MAX));
        }
        let mut buckets = objects.buckets().await?;
        // Beyond the limit, a new bucket must not displace one that has a copy.
        buckets.sort_by_key(|(_, bucket)| bucket.time_ms);
        shares.extend((buckets.into_iter()).map(|(name, it)| (Share::Bucket(name), it.time_ms)));
        Ok(shares)
    }

    /// Applies the parameters of `set_site` that concern the whole ring. Returns the site's offer
    /// if that may have changed.
    pub(crate) async fn set_sharing(
        &self,
        site: &mut Site,
        params: &SetSite,
    ) -> Result<Option<Offer>, Failure> {
        let mut changed = None;
        if params.unshare.as_deref() == Some(EVERYTHING) {
            let reason = "this ring is not shared as a whole; see `roundel site list`";
            let sharing = site.sharing.take().ok_or_else(|| Failure::params(reason))?;
            let offer = changed.insert(self.offer_or_new(&site.name));
            (offer.left_out, offer.readable) = (sharing.left_out, Vec::new());
        }
        if params.share.as_deref() == Some(EVERYTHING) && site.sharing.is_none() {
            self.refresh().await;
            let restore = self.definitions().ring_restores.get(&site.name).cloned();
            if self
                .last_hello(site)
                .is_some_and(|it| it.keeps_earlier_ring())
                && !restore.is_some_and(|it| it.is_done() && !it.only_keys)
            {
                return Err(Failure::params(format!(
                    "site {0} keeps a copy of your earlier ring, which this one would replace; \
                     restore it first, under Sites or with `roundel site restore {0}`. If you do \
                     not want it, have its owner stop that copy",
                    site.name
                )));
            }
            let offer = changed.insert(self.offer_or_new(&site.name));
            site.sharing = Some(Sharing {
                time_ms: self.service.write_time_ms().await,
                left_out: std::mem::take(&mut offer.left_out),
            });
        }
        if params.has_sheet {
            let offer = changed.clone().map_or_else(|| self.known_offer(site), Ok)?;
            site.sheet = Some(offer.key.id());
        }
        if let Some(names) = texts(&params.leave_out, "leave_out", BUCKETS_MAX)? {
            self.set_left_out(site, names).await?;
        }
        Ok(changed)
    }

    async fn set_left_out(&self, site: &mut Site, names: Vec<String>) -> Result<(), Failure> {
        let reason = "only a ring that is shared as a whole leaves something out; share it first";
        let sharing = (site.sharing.as_mut()).ok_or_else(|| Failure::params(reason))?;
        let known = std::mem::take(&mut sharing.left_out);
        for name in names {
            let share = Share::parse(&name)
                .map_err(|error| Failure::params(format!("parameter 'leave_out': {error}")))?;
            // A mistyped name would share what the owner has meant to keep at home.
            if !known.contains(&share) {
                self.check_can_leave_out(&share).await?;
            }
            site.shares.retain(|it| *it != share);
            sharing.left_out.push(share);
        }
        // Files from a bucket that is gone may be in others, and no list of buckets offers it.
        for share in known.iter().filter(|it| it.bucket().is_some()) {
            if !sharing.left_out.contains(share)
                && sharing.left_out.len() < BUCKETS_MAX
                && self.check_can_leave_out(share).await.is_err()
            {
                sharing.left_out.push(share.clone());
            }
        }
        Ok(())
    }

    pub(crate) async fn check_can_leave_out(&self, share: &Share) -> Result<(), Failure> {
        match share {
            Share::Bucket(bucket) => match self.service.objects().bucket(bucket).await {
                Err(ObjectError::NoSuchBucket) => {
                    let reason =
                        format!("there is no bucket {bucket} to leave out; see `roundel ls`");
                    Err(Failure::new(Code::NotFound, reason))
                }
                found => Ok(found.map(drop)?),
            },
            _ if *share == all_keys() => Ok(()),
            _ => Err(Failure::params(
                "keys are left out all together, with the scripts; write keys: without a prefix",
            )),
        }
    }

    /// Returns the file with the settings.
    pub(crate) async fn settings_file(&self, site: &Site) -> Result<Object, Refusal> {
        let (sites, mut parts) = (self.definitions(), Vec::new());
        let unavailable = |error: Failure| Refusal::Unavailable(reason(&error.reason()));
        self.refresh_inventory().await;
        let offered = self.tables().inventory.offered(&sites, site);
        for (share, _) in offered {
            // The strong keys may have no quorum, which must not hold the settings back.
            if !self.is_empty(&share, "").await.unwrap_or(false) {
                parts.push(share);
            }
        }
        let is_shared = |bucket: &BucketName| sites.is_shared(site, &Share::Bucket(bucket.clone()));
        let has_scripts = sites.is_shared(site, &all_keys());
        let ring = Portable(self.service).export(&is_shared, has_scripts).await;
        let rules = roundel_service::reading::rules(self.service).0;
        let file = SettingsFile {
            left_out: (site.sharing.iter().flat_map(|it| it.left_out.clone())).collect(),
            parts,
            key_histories: if has_scripts { rules } else { Vec::new() },
            ring: ring.map_err(unavailable)?,
        };
        let text = serde_json::to_vec(&file).expect("its maps have text keys");
        Ok(file_of(&Value::Json(text.into()), None, 0))
    }

    /// Returns a site's latest hello, even if the link is down.
    pub(crate) fn last_hello(&self, site: &Site) -> Option<Hello> {
        let stored = || self.with_pairing(site.pairing, |state| state.hello.clone());
        self.current_hello(site).or_else(stored)
    }

    /// Returns the sites that should keep a bucket, and whether they do.
    pub(crate) fn off_site(&self, bucket: &BucketName) -> Vec<OffSite> {
        let (sites, share) = (self.definitions(), Share::Bucket(bucket.clone()));
        let sharing = sites.sites.values().filter(|it| it.is_paired());
        let describe = |site: &Site| {
            let state = self.with_pairing(site.pairing, |state| {
                let Some(hello) = &state.hello else {
                    return OffSiteState::Unknown;
                };
                let is_other_ring = hello.keeps_earlier_ring();
                let copy = (hello.copy(&share))
                    .filter(|it| !is_other_ring && it.problem != Some(CopyProblem::OtherRing));
                match copy.and_then(|it| it.whole_at) {
                    Some(whole_ms) => OffSiteState::Copied { whole_ms },
                    None => OffSiteState::Lacking,
                }
            });
            let site = site.name.to_string();
            OffSite { site, state }
        };
        (sharing
            .filter(|site| sites.is_shared(site, &share))
            .map(describe))
        .collect()
    }

    /// Returns the buckets of which no site has had a complete copy.
    pub(crate) async fn only_at_home(&self) -> Vec<String> {
        self.refresh_inventory().await;
        let mut buckets = Vec::from_iter(self.tables().inventory.buckets().cloned());
        buckets.retain(|bucket| {
            let is_lacking = |it: &OffSite| it.state == OffSiteState::Lacking;
            self.copied_site(bucket).is_none() && self.off_site(bucket).iter().all(is_lacking)
        });
        buckets.sort();
        buckets.iter().map(ToString::to_string).collect()
    }
}
