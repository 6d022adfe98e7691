//! The restore of a whole ring: chooses its parts, and applies the settings after the last one.
//!
//! Nothing is replaced. A bucket that has files gets the copy beside it, as `NAME-restored`, and
//! keys are only added.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use roundel_base::access::{Caller, Scope};
use roundel_base::id::Id;
use roundel_base::object::{BLOCK_BYTES, BucketName};
use roundel_base::rng::RngExt;
use roundel_base::site::{CopyProblem, CopyStatus, Share};
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::front::portable::Portable;
use roundel_service::method::Args;
use roundel_service::program::flag;
use roundel_wire::jsonrpc::Code;

use super::offer::SettingsFile;
use super::{SETTINGS_FILE, bucket_names};
use crate::Sites;
use crate::copy::expected_files;
use crate::definition::ring::{RESTORE_SLOT, RestorePart, RingRestore, Sharing, Stored, ring_slot};
use crate::definition::{Site, SiteCopy};
use crate::link::SiteLink;
use crate::method::EVERYTHING;
use crate::wire::{BUCKETS_MAX, Chunk, Comparison, Hello, Origin, Request, settings_share};

/// Bytes of the settings file: a program of the largest size, and the buckets.
const SETTINGS_BYTES_MAX: u64 = 2 << 20;

fn is_held(status: &CopyStatus) -> bool {
    matches!(status.problem, Some(CopyProblem::Held(_)))
}

impl Sites<'_> {
    /// Implements `restore_copy` for a whole ring. A restore that has not finished goes on.
    pub(crate) async fn restore_ring(
        &self,
        site: &Site,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let is_given = |name| args.raw(name).is_some_and(|value| !value.is_null());
        if ["to", "old", "prefix", "as_of"].into_iter().any(is_given) {
            let reason = "a target, a prefix, a time and old files are for one bucket; name it";
            return Err(Failure::params(reason));
        }
        let (name, sites, stops) = (&site.name, self.definitions(), flag(args, "stop")?);
        let restore = match (sites.ring_restores.get(name), stops) {
            (None, true) => {
                let reason = "there is no such restore; see `roundel site list`";
                return Err(Failure::new(Code::NotFound, reason));
            }
            (Some(known), true) if !known.is_running() => None,
            (Some(known), is_stopped) if !known.is_done() => Some(RingRestore {
                is_stopped,
                ..known.clone()
            }),
            _ => Some(
                self.new_restore(site, args.switch("before_change")?)
                    .await?,
            ),
        };
        let parts = restore.iter().flat_map(|it| &it.parts);
        let mut changes =
            self.leave_out_targets(parts.map(|it| (&it.share, it.target())), context)?;
        let change = match restore {
            Some(restore) => self.ring_change(name, Stored::RingRestore(restore), context)?,
            None => (ring_slot(name, RESTORE_SLOT), None),
        };
        changes.push(change);
        self.service.define(changes, context).await?;
        for part in sites.parts(name, true).filter(|_| stops) {
            self.release_copy(part, context).await;
        }
        Ok(json!({"site": name, "share": EVERYTHING, "bucket": null}))
    }

    async fn new_restore(
        &self,
        site: &Site,
        before_change: Option<bool>,
    ) -> Result<RingRestore, Failure> {
        self.refresh().await;
        let name = &site.name;
        let keeper = self.current_hello(site).ok_or_else(|| self.no_link(site))?;
        if !keeper.keeps_ring() {
            let reason = format!("site {name} keeps no copy of a whole ring; name a bucket");
            return Err(Failure::new(Code::NotFound, reason));
        } else if before_change.is_none() && keeper.copies.iter().any(|(_, it)| is_held(it)) {
            return Err(Failure::params(
                "the copy is held, because much was removed or replaced; choose the state before \
                 that with --before-change, or the latest one with --latest",
            ));
        }
        let mut parts = self
            .choose_parts(&keeper, before_change == Some(true))
            .await?;
        let is_earlier = keeper.keeps_earlier_ring();
        if parts.is_empty() && !is_earlier {
            return Err(Failure::params(
                "this ring has every bucket that the copy has; restore a single bucket into a new \
                 one to get an earlier day",
            ));
        }
        parts.push(RestorePart {
            share: settings_share(),
            bucket: None,
            is_before_hold: false,
            is_done: false,
            missing: 0,
        });
        let time_ms = self.service.write_time_ms().await;
        Ok(RingRestore {
            site: name.clone(),
            id: self.service.rng().random(),
            time_ms,
            is_earlier,
            is_stopped: false,
            parts,
            note: None,
        })
    }

    /// Returns the parts that this ring needs. It needs no copy that follows its own bucket.
    async fn choose_parts(
        &self,
        keeper: &Hello,
        is_before_hold: bool,
    ) -> Result<Vec<RestorePart>, Failure> {
        let existing = self.service.objects().buckets().await?.into_iter();
        let mut taken = BTreeSet::from_iter(existing.map(|(name, _)| Share::Bucket(name)));
        taken.extend(keeper.copies.iter().map(|(share, _)| share.clone()));
        let mut parts = Vec::new();
        for (share, status) in &keeper.copies {
            if *share == settings_share() || expected_files(status) == 0 {
                continue;
            }
            let is_free = match share {
                Share::Bucket(bucket) if self.copied_site(bucket).is_some() => false,
                _ => self.is_empty(share, "").await?,
            };
            let bucket = match share {
                _ if !is_free && !is_held(status) && !keeper.keeps_earlier_ring() => continue,
                Share::Bucket(bucket) if !is_free => {
                    let mut names = bucket_names(bucket.as_str(), "-restored").map(Share::Bucket);
                    let name = names.find(|name| taken.insert(name.clone()));
                    let reason = "too many buckets end in -restored; remove some";
                    Some(name.ok_or_else(|| Failure::params(reason))?)
                }
                _ => None,
            };
            let is_before_hold = is_before_hold && is_held(status);
            parts.push(RestorePart {
                share: share.clone(),
                bucket,
                is_before_hold,
                is_done: false,
                missing: if is_before_hold {
                    0
                } else {
                    expected_files(status)
                },
            });
        }
        Ok(parts)
    }

    /// Runs the last part of a restore: applies the settings, and offers a new ring to the site.
    pub(crate) async fn finish_restore(
        &self,
        link: &SiteLink,
        last: &SiteCopy,
    ) -> Result<(), Failure> {
        let (name, context) = (&last.site, &Caller::Site(Scope::Admin).into());
        let file = fetch_settings(link).await?;
        let Some(mut restore) = self.definitions().ring_restores.get(name).cloned() else {
            return Ok(());
        };
        let names = restore
            .parts
            .iter()
            .filter_map(|part| match (&part.share, part.target()) {
                (Share::Bucket(from), Share::Bucket(to)) => Some((from.clone(), to.clone())),
                _ => None,
            });
        let names: BTreeMap<BucketName, BucketName> = names.collect();
        restore.note = match &file {
            Some(file) => {
                Portable(self.service)
                    .import(&file.ring, &names, restore.is_earlier, context)
                    .await?
            }
            None => Some(
                "The copy had no readable settings. Set up the off-site copy again.".to_owned(),
            ),
        };
        (restore.parts.iter_mut()).for_each(|part| part.is_done = true);
        let _editing = self.state.editing.lock().await;
        let (sites, mut site) = (self.definitions(), self.known_site(name)?);
        if !sites.copies.iter().any(|copy| copy.id == last.id) {
            return Ok(());
        }
        let mut changes = Vec::new();
        if let Some(file) = file.filter(|_| restore.is_earlier && site.sharing.is_none()) {
            let mut sharing = Sharing {
                time_ms: self.service.write_time_ms().await,
                left_out: file.left_out.into_iter().take(BUCKETS_MAX).collect(),
            };
            sharing.extend_to(restore.parts.iter().map(|it| (&it.share, it.target())));
            site.sharing = Some(sharing);
            changes.push(self.site_change(&site, context)?);
        }
        changes.push(self.ring_change(name, Stored::RingRestore(restore), context)?);
        self.service.define(changes, context).await
    }
}

/// Reads the settings from the keeper. Returns `None` if it has none, or none that can be parsed.
async fn fetch_settings(link: &SiteLink) -> Result<Option<SettingsFile>, Failure> {
    let origin = || Origin::Copy(settings_share());
    let ask = async |request| {
        let reason = "the settings could not be fetched";
        (link.request(request).await).map_err(|_| Failure::new(Code::Unavailable, reason))
    };
    let list = ask(Request::Compare {
        origin: origin(),
        after: None,
        until: None,
        digest: Id::ZERO,
    });
    let heads = Comparison::decode(&list.await?).and_then(|it| it.heads);
    let mut heads = heads.into_iter().flatten();
    let Some(head) = heads.find(|it| it.key == SETTINGS_FILE && it.size <= SETTINGS_BYTES_MAX)
    else {
        return Ok(None);
    };
    let mut text = Vec::new();
    for offset in (0..head.size).step_by(BLOCK_BYTES) {
        let chunk = ask(Request::Read {
            origin: origin(),
            key: head.key.clone(),
            etag: Some(head.etag.clone()),
            offset,
            length: BLOCK_BYTES as u32,
        });
        text.extend(
            Chunk::decode(chunk.await?)
                .map(|it| it.bytes)
                .unwrap_or_default(),
        );
    }
    Ok(serde_json::from_slice(&text).ok())
}
