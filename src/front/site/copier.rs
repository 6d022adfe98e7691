//! Runs the passes of a link's copies and restores, one at a time, when they are due.
//!
//! A pass is due when the link comes up, when its definition or the site's offer changes, and then
//! every hour. A changed definition also interrupts a running pass.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;

use roundel_base::access::{Caller, Scope};
use roundel_base::member::ClusterId;
use roundel_base::object::BucketName;
use roundel_base::object::history::Warning;
use roundel_base::rate::Backoff;
use roundel_base::site::{CopyProblem, CopyStatus};
use roundel_base::time::{Now, Time};
use roundel_service::wait;
use roundel_service::{Failure, race};

use super::Sites;
use super::definition::SiteCopy;
use super::link::SiteLink;
use crate::machine::copy::{self, Host, Outcome, Plan, Response, Rules};
use crate::wire::{Comparison, Hello, Request, reason, settings_share};

/// The interval between the passes of a copy.
const PASS_INTERVAL: Duration = Duration::from_secs(3_600);
/// The shortest pause after a pass, whatever the site does.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The pauses after passes that failed.
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_secs(5), PASS_INTERVAL);

/// The pause after the parts of a whole ring could not be updated.
const PARTS_RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Everything that makes a pass due at once when it changes.
#[derive(Clone, PartialEq, Eq)]
struct Inputs {
    copy: SiteCopy,
    ring: ClusterId,
    is_offered: bool,
}

impl Inputs {
    fn new(copy: &SiteCopy, peer: &Hello) -> Self {
        let share = copy.origin.share();
        Inputs {
            copy: copy.clone(),
            ring: peer.ring,
            is_offered: match copy.is_restore() {
                true => peer.copies.iter().any(|(kept, _)| kept == share),
                false => peer.shares.contains(share),
            },
        }
    }

    fn plan(&self) -> Plan {
        let rules = self.copy.settings.as_ref().zip(self.copy.buckets());
        Plan {
            origin: self.copy.origin.clone(),
            target: self.copy.target.clone(),
            rules: rules.map(|(settings, [_, old])| Rules {
                old,
                max_bytes: settings.max_bytes,
                keep_days: settings.keep_days,
                ring: self.ring,
                binding: settings.binding,
                acceptance: settings.acceptance,
            }),
        }
    }
}

/// The last pass of a copy on this link.
struct LastPass {
    inputs: Inputs,
    next: Time,
    failures: u32,
}

/// The surroundings of one pass. Dropping it marks the copy as not running.
struct PassHost<'a> {
    sites: &'a Sites<'a>,
    link: &'a SiteLink,
    copy: u64,
    buckets: Vec<BucketName>,
    has_unmeasured_copies: bool,
    /// The last list was that of a public bucket.
    is_public: Arc<AtomicBool>,
}

impl Host for PassHost<'_> {
    fn request(&self, request: Request) -> Response {
        if !matches!(request, Request::Compare { .. }) {
            return self.link.request(request);
        }
        let (response, is_public) = (self.link.request(request), self.is_public.clone());
        let note = move |response: &Bytes| {
            is_public.store(Comparison::is_public(response), Ordering::Relaxed)
        };
        Box::pin(async move { response.await.inspect(note) })
    }

    fn now(&self) -> Now {
        self.sites.service.now()
    }

    fn warn(&self, bucket: &BucketName, warning: &Warning) {
        self.sites.service.histories().note_warning(bucket, warning);
    }

    fn buckets(&self) -> Vec<BucketName> {
        self.buckets.clone()
    }

    fn has_unmeasured_copies(&self) -> bool {
        self.has_unmeasured_copies
    }

    fn report(&self, status: &CopyStatus) {
        (self.sites.tables().statuses).insert(self.copy, status.clone());
    }
}

impl Drop for PassHost<'_> {
    fn drop(&mut self) {
        if let Some(status) = self.sites.tables().statuses.get_mut(&self.copy) {
            status.running = false;
        }
        self.link.news.send_replace(());
    }
}

impl Sites<'_> {
    /// Runs passes for as long as the link exists.
    pub async fn copy_from_site(&self, link: &SiteLink) {
        let (mut program, mut news) = (self.service.env().program.clone(), link.news.subscribe());
        let mut passes: BTreeMap<u64, LastPass> = BTreeMap::new();
        loop {
            let pause_max = Box::pin(self.follow_source(link)).await;
            let (all, now) = (self.pass_inputs(link), self.service.now().time);
            passes.retain(|_, last| all.contains(&last.inputs));
            let due = |inputs: &Inputs| {
                passes
                    .get(&inputs.copy.id)
                    .map_or(Time::ZERO, |last| last.next)
            };
            let unmeasured = all
                .iter()
                .filter(|it| it.copy.is_part && !passes.contains_key(&it.copy.id));
            let has_unmeasured = unmeasured.count() > 1;
            let next = all
                .into_iter()
                .map(|inputs| (due(&inputs), inputs))
                .min_by_key(|(due_at, _)| *due_at);
            let inputs = match next {
                Some((at, inputs)) if at <= now => inputs,
                next => {
                    let pause = next.map_or(pause_max, |(at, _)| at.since(now).min(pause_max));
                    race(
                        race(program.changed(), wait(&mut news)),
                        self.service.sleep(pause),
                    )
                    .await;
                    continue;
                }
            };
            let is_outdated = async {
                while self.pass_inputs(link).contains(&inputs) {
                    race(program.changed(), wait(&mut news)).await;
                }
            };
            let outcome = race(
                Box::pin(self.run_pass(link, &inputs, has_unmeasured)),
                is_outdated,
            )
            .await;
            let failures = passes.get(&inputs.copy.id).map_or(0, |last| last.failures);
            let (pause, failures) = match outcome {
                Some(Outcome::Whole | Outcome::Blocked) => (PASS_INTERVAL, 0),
                Some(Outcome::Failed) => (RETRY_PAUSES.after(failures), failures + 1),
                Some(Outcome::More) | None => (Duration::ZERO, 0),
            };
            let next = self.service.now().time + pause;
            passes.insert(
                inputs.copy.id,
                LastPass {
                    inputs,
                    next,
                    failures,
                },
            );
            self.service.sleep(PAUSE_MIN).await;
        }
    }

    fn pass_inputs(&self, link: &SiteLink) -> Vec<Inputs> {
        let sites = self.definitions();
        let (Some(site), Some(peer)) = (sites.by_pairing(link.pairing), link.peer()) else {
            return Vec::new();
        };
        let is_last = |copy: &SiteCopy| *copy.origin.share() == settings_share();
        let has_work = sites
            .parts(&site.name, true)
            .any(|it| !it.done && !is_last(it));
        let (list, offers_ring) = (
            sites.kept_rings.get(&site.name).map(|it| &it.list),
            peer.offers_ring(),
        );
        let may_run = |copy: &&SiteCopy| match (copy.is_part, copy.is_restore()) {
            (false, _) => true,
            (true, true) => !(is_last(copy) && has_work),
            (true, false) => offers_ring && list.is_some_and(|it| it.ring == Some(peer.ring)),
        };
        let copies = sites
            .copies_of(&site.name)
            .filter(|copy| !copy.done)
            .filter(may_run);
        copies.map(|copy| Inputs::new(copy, &peer)).collect()
    }

    /// Updates the parts of the site's ring, if this one keeps it. Returns the longest pause until
    /// that is due again.
    async fn follow_source(&self, link: &SiteLink) -> Duration {
        let (Some(site), Some(peer)) = (self.site(link.pairing), link.peer()) else {
            return PASS_INTERVAL;
        };
        let Err(failure) = self.update_parts(&site, &peer).await else {
            return PASS_INTERVAL;
        };
        if let Some(first) = self
            .definitions()
            .copy(&site.name, &settings_share(), false)
        {
            self.report_failure(first, &failure);
        }
        PARTS_RETRY_PAUSE
    }

    fn report_failure(&self, copy: &SiteCopy, failure: &Failure) {
        let problem = CopyProblem::Local(reason(&failure.reason()));
        self.tables().statuses.entry(copy.id).or_default().problem = Some(problem);
    }

    async fn run_pass(&self, link: &SiteLink, inputs: &Inputs, has_unmeasured: bool) -> Outcome {
        let copy = &inputs.copy;
        let prepared = match (copy.is_part && copy.is_restore(), copy.bucket()) {
            (true, Some(bucket)) => {
                let created = self
                    .service
                    .objects()
                    .create_bucket(bucket, copy.time_ms)
                    .await;
                created.map(|_| None).map_err(Failure::from)
            }
            (true, None) if *copy.origin.share() == settings_share() => {
                self.tables().statuses.remove(&copy.id);
                self.finish_restore(link, copy)
                    .await
                    .map(|()| Some(Outcome::Whole))
            }
            _ => Ok(None),
        };
        match prepared {
            Ok(Some(outcome)) => outcome,
            Ok(None) => {
                self.copy_objects(link, inputs, has_unmeasured && copy.is_part)
                    .await
            }
            Err(failure) => {
                self.report_failure(copy, &failure);
                Outcome::Failed
            }
        }
    }

    async fn copy_objects(
        &self,
        link: &SiteLink,
        inputs: &Inputs,
        has_unmeasured_copies: bool,
    ) -> Outcome {
        let (copy, id) = (&inputs.copy, inputs.copy.id);
        let (status, mut memory) = {
            let tables = self.tables();
            let memory = tables.memories.get(&id).copied().unwrap_or_default();
            (
                tables.statuses.get(&id).cloned().unwrap_or_default(),
                memory,
            )
        };
        let host = PassHost {
            sites: self,
            link,
            copy: id,
            buckets: self.definitions().buckets_with(copy),
            has_unmeasured_copies,
            is_public: Arc::default(),
        };
        let outcome = copy::run(
            &self.service.objects(),
            &host,
            &inputs.plan(),
            status,
            &mut memory,
        )
        .await;
        self.tables().memories.insert(id, memory);
        if outcome != Outcome::Whole {
            return outcome;
        }
        let is_public = host.is_public.load(Ordering::Relaxed);
        let stored = self.record_whole(copy, is_public).await;
        stored.map_or(Outcome::Failed, |()| Outcome::Whole)
    }

    /// Stores whether a complete copy's source is public, or ends a restore.
    async fn record_whole(&self, copy: &SiteCopy, public: bool) -> Result<(), Failure> {
        let context = &Caller::Site(Scope::Read).into();
        let mut new = SiteCopy {
            public,
            ..copy.clone()
        };
        if copy.is_restore() {
            let files = self
                .tables()
                .statuses
                .get(&copy.id)
                .map_or(0, |status| status.objects);
            (new.done, new.missing) = (true, copy.missing.saturating_sub(files));
            let (prefix, _) = copy.origin.part();
            // The owner has never published a bucket of another name.
            if let Some(bucket) = copy.bucket()
                && public
                && copy.target == *copy.origin.share()
                && prefix.is_empty()
            {
                self.service.mark_bucket(bucket, true, context).await?;
            }
        }
        match new == *copy {
            true => Ok(()),
            false if copy.is_part => self.store_part(&new, context).await,
            false => self.store_copy(&new, context).await,
        }
    }
}
