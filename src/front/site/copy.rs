//! The methods that define copies and restores. `copier` carries them out.

use roundel_base::object::BucketName;
use roundel_base::object::history::Settings;
use roundel_base::program::Kind;
use roundel_base::rng::RngExt;
use roundel_base::site::{COPIES_MAX, CopyProblem, CopyStatus, Share, SiteName};
use roundel_offsite::{is_only_part, is_readings};
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::method::Outcome;
use roundel_wire::jsonrpc::Code;

use super::Sites;
use super::definition::ring::Form;
use super::definition::{CopySettings, Site, SiteCopy, old_bucket};
use super::method::{EVERYTHING, share};
use crate::machine::collection::{Collection, bounds};
use crate::machine::copy::{CopyState, set_normal};
use crate::machine::reading;
use crate::params::{RestoreCopy, SetCopy};
use crate::result::CopyChange;
use crate::wire::{Hello, Origin, When};

/// The days for which old objects stay, unless the owner sets them.
pub(super) const KEEP_DAYS_DEFAULT: u32 = 30;

impl Sites<'_> {
    /// Implements `set_copy`.
    pub(super) async fn keep(
        &self,
        params: &SetCopy,
        context: &CallContext,
    ) -> Outcome<CopyChange> {
        if params.share == EVERYTHING {
            let site = self.known_site(&params.site)?;
            return self.set_ring_copy(&site, None, params, context).await;
        }
        let share = share(&params.share, "share")?;
        let site = self.known_site(&params.site)?;
        let known = self.definitions().copy(&site.name, &share, false).cloned();
        match known.as_ref().is_some_and(|copy| copy.is_part) {
            true => {
                self.set_ring_copy(&site, Some(&share), params, context)
                    .await
            }
            false if params.stop => self.stop_copy(&site, &share, false, context).await,
            false => {
                self.set_single_copy((site, share), known, params, context)
                    .await
            }
        }
    }

    async fn set_single_copy(
        &self,
        (site, share): (Site, Share),
        known: Option<SiteCopy>,
        params: &SetCopy,
        context: &CallContext,
    ) -> Outcome<CopyChange> {
        let (max_bytes, keep_days) = (params.max_bytes, params.keep_days);
        let (is_now, normal) = (params.now, params.normal);
        let accepts = params.accept_removals || normal == Some(true);
        let bucket = params.bucket.clone();
        self.refresh().await;
        let is_new = known.is_none();
        let mut copy = match known {
            Some(copy) if bucket.is_none() || copy.bucket() == bucket.as_ref() => copy,
            Some(SiteCopy { target, .. }) => {
                return Err(Failure::params(format!(
                    "this copy is in the bucket {target}; stop it first to begin another one"
                )));
            }
            None => self.new_copy(&site, share, bucket).await?,
        };
        let old = copy.settings.as_ref();
        let reason = "a new copy needs a size limit; give 'max_bytes', or --max SIZE";
        let renewed = |is_renewed: bool, old: Option<u64>| {
            old.filter(|_| !is_renewed)
                .unwrap_or_else(|| self.service.rng().random())
        };
        if accepts && !self.is_held(&copy) {
            let reason = "this copy has no removals that wait; see `roundel site list`";
            return Err(Failure::params(reason));
        }
        copy.settings = Some(CopySettings {
            max_bytes: (max_bytes.or(old.map(|it| it.max_bytes)))
                .ok_or_else(|| Failure::params(reason))?,
            keep_days: (keep_days.or(old.map(|it| it.keep_days))).unwrap_or(KEEP_DAYS_DEFAULT),
            binding: renewed(
                !is_now && !accepts && normal.is_none(),
                old.map(|it| it.binding),
            ),
            acceptance: renewed(accepts, Some(old.map_or(0, |it| it.acceptance))),
            requested: self.service.rng().random(),
        });
        if let Some(buckets) = copy.buckets().filter(|_| is_new) {
            let source = (&copy.site, copy.origin.share());
            let claimed = self
                .claim_buckets(source, &buckets, copy.time_ms, context)
                .await?;
            let in_use =
                |name| format!("the bucket {name} is in use; choose another one with --bucket");
            claimed.map_err(|name| Failure::params(in_use(name)))?;
        }
        if context.dry.is_none() {
            self.set_copy_history(&copy, params.history, keep_days.is_some())
                .await?;
            if let Some((bucket, is_normal)) = copy.bucket().zip(normal) {
                set_normal(&self.service.objects(), bucket, is_normal).await?;
            }
        }
        self.store_copy(&copy, context).await?;
        Ok(describe(&copy))
    }

    /// Starts the history of a copy, or gives it the copy's new number of days.
    async fn set_copy_history(
        &self,
        copy: &SiteCopy,
        starts: bool,
        has_days: bool,
    ) -> Result<(), Failure> {
        let (objects, Some((bucket, wanted))) = (
            self.service.objects(),
            copy.bucket().zip(copy.settings.as_ref()),
        ) else {
            return Ok(());
        };
        let old = objects.nearest::<Settings>(bucket).await?;
        if starts || (has_days && old.is_some_and(|it| it.is_copy)) {
            let settings = Settings {
                keep_s: u64::from(wanted.keep_days) * 86_400,
                warns: old.is_none_or(|it| it.warns),
                is_copy: true,
                is_default: false,
            };
            objects.set_history(Some(bucket), settings).await?;
        }
        Ok(())
    }

    pub(super) fn is_held(&self, copy: &SiteCopy) -> bool {
        let status = self.tables().statuses.get(&copy.id).cloned();
        status.is_some_and(|it| matches!(it.problem, Some(CopyProblem::Held(_))))
    }

    /// Returns a site's latest hello, if the ring has a link to it.
    pub(crate) fn current_hello(&self, site: &Site) -> Option<Hello> {
        self.with_pairing(site.pairing, |state| match state.open_link() {
            Some(link) => link.peer(),
            None => state.hello.clone().filter(|_| state.is_linked()),
        })
    }

    async fn new_copy(
        &self,
        site: &Site,
        share: Share,
        bucket: Option<BucketName>,
    ) -> Result<SiteCopy, Failure> {
        let name = &site.name;
        if let Some(hello) = self
            .current_hello(site)
            .filter(|hello| !hello.shares.contains(&share))
        {
            return Err(not_offered(
                &format!("site {name} does not share {share}"),
                &hello.shares,
            ));
        }
        let is_readable = |source: Hello| {
            !source.can_encrypt() || source.encryption.readable_shares.contains(&share)
        };
        if !self.current_hello(site).is_none_or(is_readable) {
            return Err(Failure::params(format!(
                "site {name} offers {share} only encrypted, as a part of its whole ring; keep that \
                 with `roundel site keep {name} --max SIZE`"
            )));
        }
        let bucket = bucket.or_else(|| BucketName::new(&bucket_stem(&site.name, &share)).ok());
        let reason = "the name of the copy's bucket would be too long; choose one of up to 59 \
                      characters with --bucket";
        let bucket = bucket.filter(|it| old_bucket(it).is_some());
        let target = Share::Bucket(bucket.ok_or_else(|| Failure::params(reason))?);
        self.new_definition(site, Origin::Share(share), target)
            .await
    }

    async fn new_definition(
        &self,
        site: &Site,
        origin: Origin,
        target: Share,
    ) -> Result<SiteCopy, Failure> {
        if self
            .definitions()
            .copies
            .iter()
            .filter(|copy| !copy.done && !copy.is_part)
            .count()
            >= COPIES_MAX
        {
            return Err(Failure::params(format!(
                "a ring may have {COPIES_MAX} copies and restores; stop one first"
            )));
        }
        let time_ms = self.service.write_time_ms().await;
        Ok(SiteCopy {
            id: self.service.rng().random(),
            site: site.name.clone(),
            origin,
            target,
            time_ms,
            settings: None,
            done: false,
            public: false,
            missing: 0,
            is_part: false,
            form: Form::Plain,
        })
    }

    /// Prepares the buckets of a new copy, if they are empty or hold an earlier copy of the same
    /// share. Otherwise it returns the one that is in use.
    pub(super) async fn claim_buckets<'b>(
        &self,
        (site, share): (&SiteName, &Share),
        buckets @ [bucket, _]: &'b [BucketName; 2],
        time_ms: u64,
        context: &CallContext,
    ) -> Result<Result<(), &'b BucketName>, Failure> {
        let (objects, source) = (self.service.objects(), format!("{site}/{share}"));
        let mut state = CopyState::read(&objects, bucket).await?;
        for name in buckets {
            let share = Share::Bucket(name.clone());
            let is_taken = self.service.check_writable(name).is_err()
                || self
                    .definitions()
                    .copies
                    .iter()
                    .any(|copy| copy.target == share && !copy.done);
            if is_taken || (state.source != source && !self.is_empty(&share, "").await?) {
                return Ok(Err(name));
            }
        }
        if state.source != source {
            state = CopyState {
                source,
                ..CopyState::default()
            };
        }
        state.acceptance = 0;
        if context.dry.is_none() {
            objects.create_bucket_with(bucket, time_ms, false).await?;
            state.write(&objects, bucket).await?;
        }
        Ok(Ok(()))
    }

    pub(super) async fn is_empty(&self, share: &Share, prefix: &str) -> Result<bool, Failure> {
        let (objects, [after, until]) = (&self.service.objects(), bounds(prefix));
        if is_readings(share) {
            return Ok(!reading::exists(objects.ring()).await?);
        }
        let (heads, _) = Collection::new(objects, share)
            .heads(after.as_deref(), until.as_deref())
            .await?;
        Ok(heads.is_empty())
    }

    /// Ends a copy or a restore. A finished restore is only removed from the list.
    async fn stop_copy(
        &self,
        site: &Site,
        share: &Share,
        is_restore: bool,
        context: &CallContext,
    ) -> Outcome<CopyChange> {
        let sites = self.definitions();
        let kind = if is_restore { "restore" } else { "copy" };
        let reason = format!("there is no such {kind}; see `roundel site list`");
        let copy = sites.copy(&site.name, share, is_restore);
        let copy = copy.ok_or_else(|| Failure::new(Code::NotFound, reason))?;
        if copy.is_part {
            return Err(Failure::params(format!(
                "this belongs to the restore of everything; stop that with `roundel site restore \
                 {} --stop`",
                site.name
            )));
        }
        self.service
            .define(vec![(copy.slot(), None)], context)
            .await?;
        self.release_copy(copy, context).await;
        Ok(describe(copy))
    }

    /// Releases the blocks of the object that a stopped copy was fetching.
    pub(super) async fn release_copy(&self, copy: &SiteCopy, context: &CallContext) {
        if let Some(bucket) = copy
            .bucket()
            .filter(|_| context.dry.is_none() && !copy.done)
        {
            // After a failure, the next copy into this bucket releases them.
            let _ = self.service.objects().discard_partial(bucket).await;
        }
    }

    /// Implements `restore_copy`. A restore that is running already goes on.
    pub(super) async fn restore(
        &self,
        params: &RestoreCopy,
        context: &CallContext,
    ) -> Outcome<CopyChange> {
        if params.share == EVERYTHING {
            return self
                .restore_ring((&self.known_site(&params.site)?, false), params, context)
                .await;
        }
        let share = share(&params.share, "share")?;
        let (site, is_old) = (self.known_site(&params.site)?, params.old == Some(true));
        if self.wants_scripts_too(&site, &share, params).await? {
            return self.restore_ring((&site, true), params, context).await;
        } else if params.stop {
            return self.stop_copy(&site, &share, true, context).await;
        }
        let target = match (params.to.clone(), &share) {
            (Some(bucket), _) => Some(Share::Bucket(bucket)),
            (None, Share::Bucket(bucket)) if is_old => old_bucket(bucket).map(Share::Bucket),
            (None, _) => (!is_old).then(|| share.clone()),
        };
        let reason = "these files need a bucket; name an empty one with --to";
        let target = target.ok_or_else(|| Failure::params(reason))?;
        let origin = self.origin_of_restore(&share, params).await?;
        match self
            .definitions()
            .copy(&site.name, &share, true)
            .filter(|copy| !copy.done)
        {
            Some(restore) if (&restore.origin, &restore.target) == (&origin, &target) => {
                return Ok(describe(restore));
            }
            // Another time for the same target replaces the restore, if that is still empty.
            Some(restore)
                if restore.target != target || restore.origin.prefix() != origin.prefix() =>
            {
                let reason = "this copy is being restored; wait for that, or end it with `roundel \
                              site restore SITE SHARE --stop`";
                return Err(Failure::params(reason));
            }
            _ => self.refresh().await,
        }
        let files = self.files_of_copy(&site, &origin)?;
        if let Share::Bucket(bucket) = &target {
            let writable = self.service.check_writable(bucket);
            writable.map_err(|error| Failure::params(error.to_string()))?;
        }
        if !self.is_empty(&target, origin.prefix()).await? {
            return Err(Failure::params(format!(
                "{target} is not empty, and a restore replaces nothing; restore into a new bucket \
                 with --to, since the copy may lack the newest changes"
            )));
        }
        let is_whole = matches!(origin, Origin::Copy(_));
        let mut restore = self.new_definition(&site, origin, target).await?;
        restore.missing = if is_whole { files } else { 0 };
        let changes = self.leave_out_targets([(&share, &restore.target)].into_iter(), context)?;
        if !changes.is_empty() {
            self.service.define(changes, context).await?;
        }
        if let Some(bucket) = restore.bucket().filter(|_| context.dry.is_none()) {
            self.service
                .objects()
                .create_bucket(bucket, restore.time_ms)
                .await?;
        }
        self.store_copy(&restore, context).await?;
        Ok(describe(&restore))
    }

    /// Returns whether a restore is one of all keys from the copy of a whole ring.
    async fn wants_scripts_too(
        &self,
        site: &Site,
        share: &Share,
        params: &RestoreCopy,
    ) -> Result<bool, Failure> {
        let is_narrow =
            params.to.is_some() || params.old == Some(true) || !params.prefix().is_empty();
        if *share != Share::Keys(String::new()) || is_narrow {
            return Ok(false);
        }
        let sites = self.definitions();
        let single = sites.copy(&site.name, share, true).filter(|it| !it.is_part);
        if params.stop {
            return Ok(single.is_none()
                && sites
                    .ring_restores
                    .get(&site.name)
                    .is_some_and(|it| it.only_keys));
        }
        self.refresh().await;
        Ok(single.is_none_or(|it| it.done)
            && self.last_hello(site).is_some_and(|it| it.keeps_ring()))
    }

    /// Returns the objects that the parameters `old`, `prefix` and `as_of` select.
    async fn origin_of_restore(
        &self,
        share: &Share,
        params: &RestoreCopy,
    ) -> Result<Origin, Failure> {
        let (share, prefix) = (share.clone(), params.prefix());
        let time_ms = self.service.histories().time(params.as_of.clone()).await?;
        let reason = match (
            params.old == Some(true),
            prefix.is_empty() && time_ms.is_none(),
        ) {
            (true, true) => return Ok(Origin::Old(share)),
            (false, true) => return Ok(Origin::Copy(share)),
            (true, false) => {
                "the old files are restored as a whole; leave out --prefix and --as-of".to_owned()
            }
            _ if prefix.contains(['\0', '\u{1}']) => {
                "the prefix has a control character; shorten it".to_owned()
            }
            _ if time_ms > Some(self.service.write_time_ms().await) => {
                "this time is in the future; choose an earlier one".to_owned()
            }
            _ => {
                return Ok(Origin::Part {
                    share,
                    prefix: prefix.to_string(),
                    when: match time_ms {
                        Some(time_ms) if params.partial => When::Partial(time_ms),
                        Some(time_ms) => When::Complete(time_ms),
                        None => When::Latest,
                    },
                });
            }
        };
        Err(Failure::params(reason))
    }

    /// Returns the number of files that a site's copy should have; 0 while there is no link.
    fn files_of_copy(&self, site: &Site, origin: &Origin) -> Result<u64, Failure> {
        let (Some(keeper), share) = (self.current_hello(site), origin.share()) else {
            return Ok(0);
        };
        self.check_unlocked(site, &keeper)?;
        if matches!(origin, Origin::Old(_)) && keeper.keeps_encrypted(share) {
            let reason = "an encrypted copy has its old files in its earlier states; choose one \
                          with --as-of in place of --old";
            return Err(Failure::params(reason));
        }
        let copies = keeper.copies;
        let Some((_, status)) = copies.iter().find(|(kept, _)| *kept == *share) else {
            let kept = Vec::from_iter(copies.into_iter().map(|(share, _)| share));
            return Err(not_offered(
                &format!("site {} keeps no copy of {share}", site.name),
                &kept,
            ));
        };
        Ok(expected_files(status))
    }

    pub(super) async fn store_copy(
        &self,
        copy: &SiteCopy,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let change = self
            .service
            .definition_change((Kind::Copy, copy.slot()), copy, context)?;
        self.service.define(vec![change], context).await
    }
}

/// Returns the number of files that a restore of a copy should bring.
pub(super) fn expected_files(status: &CopyStatus) -> u64 {
    match status.problem {
        // It lacks the versions that the owner wants to undo.
        Some(CopyProblem::Held(_)) => status.objects,
        _ => status.objects.saturating_add(status.lacking),
    }
}

fn describe(copy: &SiteCopy) -> CopyChange {
    CopyChange {
        accepted: None,
        bucket: copy.bucket().map(ToString::to_string),
        share: copy.origin.share().to_string(),
        site: copy.site.to_string(),
    }
}

fn not_offered(problem: &str, offered: &[Share]) -> Failure {
    let names: Vec<String> = offered
        .iter()
        .filter(|share| !is_only_part(share))
        .map(|share| format!("{:?}", share.to_string()))
        .collect();
    let next = match names.is_empty() {
        true => "it offers nothing, so ask its owner".to_owned(),
        false => format!("it offers {}", names.join(", ")),
    };
    Failure::new(Code::NotFound, format!("{problem}; {next}"))
}

/// Returns `SITE.BUCKET`, or `SITE.keys-` and the letters and digits of a prefix.
pub(super) fn bucket_stem(site: &SiteName, share: &Share) -> String {
    let name = match share {
        Share::Bucket(bucket) => bucket.to_string(),
        Share::Settings => "settings".to_owned(),
        Share::StrongKeys => "strong-keys".to_owned(),
        Share::Keys(prefix) => {
            let words = prefix.split(|character: char| !character.is_ascii_alphanumeric());
            let words = ["keys"]
                .into_iter()
                .chain(words.filter(|it| !it.is_empty()));
            words.collect::<Vec<_>>().join("-").to_ascii_lowercase()
        }
    };
    format!("{site}.{name}")
}
