//! The restore of a whole ring: chooses its parts, and applies the settings after the last one.
//!
//! Nothing is replaced. A bucket that has files gets the copy beside it, as `NAME-restored`, and
//! keys are only added.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use roundel_base::access::{Caller, Scope};
use roundel_base::object::BucketName;
use roundel_base::reading::Rule;
use roundel_base::rng::RngExt;
use roundel_base::site::{CopyProblem, CopyStatus, Share};
use roundel_offsite::readings;
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::front::portable::Portable;
use roundel_service::method::{Outcome, parse_message};
use roundel_service::quota::{Class, Source};
use roundel_wire::jsonrpc::{Code, Message};

use super::offer::{SettingsFile, all_keys};
use super::{bucket_names, left_out};
use crate::Sites;
use crate::copy::expected_files;
use crate::definition::ring::{RESTORE_SLOT, RestorePart, RingRestore, Sharing, Stored, ring_slot};
use crate::definition::{Site, SiteCopy};
use crate::machine::copy::{Host, Restore, read_settings};
use crate::method::EVERYTHING;
use crate::params::RestoreCopy;
use crate::result::CopyChange;
use crate::wire::{BUCKETS_MAX, Hello};

fn is_held(status: &CopyStatus) -> bool {
    matches!(status.problem, Some(CopyProblem::Held(_)))
}

impl Sites<'_> {
    /// Implements `restore_copy` for a whole ring, or for its keys and scripts. A restore that has
    /// not finished goes on.
    pub(crate) async fn restore_ring(
        &self,
        (site, only_keys): (&Site, bool),
        params: &RestoreCopy,
        context: &CallContext,
    ) -> Outcome<CopyChange> {
        let is_narrow = params.to.is_some() || params.old.is_some() || params.prefix.is_some();
        if !only_keys && (is_narrow || params.as_of.is_some()) {
            let reason = "a target, a prefix, a time and old files are for one bucket; name it";
            return Err(Failure::params(reason));
        }
        let (name, sites, stops) = (&site.name, self.definitions(), params.stop);
        let restore = match (sites.ring_restores.get(name), stops) {
            (None, true) => {
                let reason = "there is no such restore; see `roundel site list`";
                return Err(Failure::new(Code::NotFound, reason));
            }
            (Some(known), true) if !known.is_running() => None,
            (Some(known), false) if !known.is_done() && only_keys && !known.only_keys => {
                return Err(Failure::params(format!(
                    "the restore of everything brings the keys and scripts too; let it finish with \
                     `roundel site restore {name}`"
                )));
            }
            (Some(known), is_stopped)
                if !known.is_done() && (stops || known.only_keys == only_keys) =>
            {
                Some(RingRestore {
                    is_stopped,
                    ..known.clone()
                })
            }
            _ => Some(self.new_restore((site, only_keys), params).await?),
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
        Ok(CopyChange {
            share: if only_keys { "keys:" } else { EVERYTHING }.into(),
            site: name.to_string(),
            ..CopyChange::default()
        })
    }

    async fn new_restore(
        &self,
        (site, only_keys): (&Site, bool),
        params: &RestoreCopy,
    ) -> Result<RingRestore, Failure> {
        let as_of_ms = self.service.histories().time(params.as_of.clone()).await?;
        let before_change = params.before_change.or(only_keys.then_some(false));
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
        self.check_unlocked(site, &keeper)?;
        let mut parts = match only_keys {
            true => key_parts(&keeper, as_of_ms.is_some()),
            false => {
                self.choose_parts(&keeper, before_change == Some(true))
                    .await?
            }
        };
        let is_earlier = keeper.keeps_earlier_ring();
        if parts.is_empty() && !is_earlier && !only_keys {
            return Err(Failure::params(
                "this ring has every bucket that the copy has; restore a single bucket into a new \
                 one to get an earlier day",
            ));
        }
        parts.push(RestorePart::new(Share::Settings));
        let time_ms = self.service.write_time_ms().await;
        Ok(RingRestore {
            site: name.clone(),
            id: self.service.rng().random(),
            time_ms,
            is_earlier,
            is_stopped: false,
            parts,
            note: None,
            only_keys,
            as_of_ms,
            skipped_keys: Vec::new(),
            absent: Vec::new(),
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
            if *share == Share::Settings || is_known_empty(status) {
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
                bucket,
                is_before_hold,
                missing: if is_before_hold {
                    0
                } else {
                    expected_files(status)
                },
                ..latest_part(share, status)
            });
        }
        Ok(parts)
    }

    /// Runs the last part of a restore: applies the settings, and offers a new ring to the site.
    pub(crate) async fn finish_restore(
        &self,
        (host, settings): (&dyn Host, &Restore),
        last: &SiteCopy,
    ) -> Result<(), Failure> {
        let (name, context) = (&last.site, &Caller::Site(Scope::Admin).into());
        let read = read_settings(host, settings, last.origin.when()).await;
        let reason = "the settings could not be fetched";
        let text = read.ok_or_else(|| Failure::new(Code::Unavailable, reason))?;
        let is_too_early = text.is_none();
        let file = text.and_then(|text| serde_json::from_slice::<SettingsFile>(&text).ok());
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
        // Without its rule, a history would never age.
        let has_readings = restore.parts.iter().any(|it| it.share == readings());
        let wants_rules = has_readings || restore.is_earlier || restore.only_keys;
        let rules = file.as_ref().filter(|_| wants_rules);
        let rules = rules.map_or(&[][..], |it| &it.key_histories);
        let refusal = self.restore_rules(rules, context).await?;
        restore.absent = absent_parts(&restore, file.as_ref());
        restore.note = match &file {
            Some(file) if restore.only_keys => {
                Portable(self.service)
                    .import_scripts(&file.ring, context)
                    .await?
            }
            Some(file) => {
                Portable(self.service)
                    .import(&file.ring, &names, restore.is_earlier, context)
                    .await?
            }
            None => Some(without_settings(is_too_early && restore.as_of_ms.is_some()).to_owned()),
        };
        let notes = restore.note.take().into_iter().chain(refusal);
        restore.note = notes.reduce(|first, second| format!("{first} {second}"));
        (restore.parts.iter_mut()).for_each(|part| part.is_done = true);
        let _editing = self.state.editing.lock().await;
        let (sites, mut site) = (self.definitions(), self.known_site(name)?);
        if !sites.copies.iter().any(|copy| copy.id == last.id) {
            return Ok(());
        }
        let mut changes = Vec::new();
        if let Some(file) =
            file.filter(|_| restore.is_earlier && !restore.only_keys && site.sharing.is_none())
        {
            let mut sharing = Sharing {
                time_ms: self.service.write_time_ms().await,
                left_out: file.left_out.into_iter().take(BUCKETS_MAX).collect(),
            };
            left_out::extend(
                &mut sharing.left_out,
                restore.parts.iter().map(|it| (&it.share, it.target())),
            );
            changes.extend(self.offer_change(self.offer_or_new(name), context)?);
            site.sharing = Some(sharing);
            changes.push(self.site_change(&site, context)?);
        }
        changes.push(self.ring_change(name, Stored::RingRestore(restore), context)?);
        self.service.define(changes, context).await
    }

    /// Starts the history of each prefix that has no rule in this ring. Returns a note if the ring
    /// refuses one.
    async fn restore_rules(
        &self,
        rules: &[Rule],
        context: &CallContext,
    ) -> Result<Option<String>, Failure> {
        let mut note = None;
        let own = roundel_service::reading::rules(self.service).0;
        let source = Source {
            address: Ipv4Addr::LOCALHOST.into(),
            class: Class::Exempt,
        };
        for rule in rules
            .iter()
            .filter(|it| own.iter().all(|own| own.prefix != it.prefix))
        {
            let text = serde_json::json!({
                "jsonrpc": "2.0", "id": 1, "method": "set_key_history", "params": rule,
            });
            let text = text.to_string();
            if let Ok(Message::Single(Ok(request))) = parse_message(text.as_bytes()) {
                let run = (self.service.rpc()).run_charged((source, 0), &request, context);
                match Box::pin(run).await {
                    Err(it) if it.code == Code::Unavailable.number() => return Err(it),
                    Err(it) => note = Some(format!("A history was not started: {}.", it.reason())),
                    Ok(_) => {}
                }
            }
        }
        Ok(note)
    }
}

/// Returns the note of a restore that has found no settings.
fn without_settings(is_too_early: bool) -> &'static str {
    match is_too_early {
        true => "The copy does not reach back to that time. Choose a later one.",
        false => "The copy had no readable settings. Set up the off-site copy again.",
    }
}

/// Returns whether a complete pass has found that a part has nothing.
fn is_known_empty(status: &CopyStatus) -> bool {
    status.whole_at.is_some() && expected_files(status) == 0
}

fn latest_part(share: &Share, status: &CopyStatus) -> RestorePart {
    RestorePart {
        missing: expected_files(status),
        // The keeper may not even know what it lacks.
        is_lacking: status.whole_at.is_none() && status.lacking == 0,
        ..RestorePart::new(share.clone())
    }
}

fn key_parts(keeper: &Hello, is_earlier_state: bool) -> Vec<RestorePart> {
    let part = |share: &Share| match keeper.copy(share)? {
        _ if is_earlier_state => Some(RestorePart::new(share.clone())),
        status => (!is_known_empty(status)).then(|| latest_part(share, status)),
    };
    Vec::from_iter(
        [all_keys(), Share::StrongKeys, readings()]
            .iter()
            .filter_map(part),
    )
}

/// Returns the parts that the source had, and that the restore of an earlier ring has not seen.
fn absent_parts(restore: &RingRestore, settings: Option<&SettingsFile>) -> Vec<Share> {
    let Some(settings) = settings else {
        return vec![Share::Settings];
    };
    let is_wanted = |share: &&Share| match restore.only_keys {
        true => share.bucket().is_none(),
        false => restore.is_earlier,
    };
    let is_absent = |share: &&Share| restore.parts.iter().all(|it| it.share != **share);
    let absent = settings.parts.iter().filter(is_wanted).filter(is_absent);
    absent.take(BUCKETS_MAX).cloned().collect()
}
