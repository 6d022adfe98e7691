//! Runs the passes of a link's copies and restores, one at a time, when they are due.
//!
//! A pass is due when the link comes up, when its definition or the site's offer changes, and then
//! every hour. A changed definition also interrupts a running pass. The copy that has waited
//! longest goes first, also on the next link, so interruptions starve none.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use roundel_base::access::{Caller, Scope};
use roundel_base::member::ClusterId;
use roundel_base::object::BucketName;
use roundel_base::object::history::Warning;
use roundel_base::rate::Backoff;
use roundel_base::site::{CopyProblem, CopyStatus, Share};
use roundel_base::sync::lock;
use roundel_base::time::{Now, Time};
use roundel_offsite::KeyFile;
use roundel_service::wait;
use roundel_service::{Failure, race};

use super::Sites;
use super::definition::ring::Form;
use super::definition::{Definitions, SiteCopy};
use super::link::SiteLink;
use crate::machine::copy::{self, Findings, Host, Outcome, Plan, Response, Restore, Rules};
use crate::wire::{Hello, Request, reason};

/// The interval between the passes of a copy.
const PASS_INTERVAL: Duration = Duration::from_secs(3_600);
/// A new bucket is often still being filled. Its interval is its age, and at least this.
const YOUNG_INTERVAL_MIN: Duration = Duration::from_secs(60);
/// The shortest pause after a pass, whatever the site does, and after the first pass of a copy.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// New parts find out what they lack for at most this long before files travel.
const MEASURING_TIME_MAX: Duration = Duration::from_secs(15);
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
    /// Of a copy: the source's request for a pass, and its key file.
    source: Option<(u64, Option<KeyFile>)>,
    restore: Restore,
}

impl Inputs {
    fn new(sites: &Definitions, copy: &SiteCopy, peer: &Hello) -> Self {
        let (share, is_restore) = (copy.origin.share(), copy.is_restore());
        let key_file = peer
            .encryption
            .key_file
            .as_ref()
            .filter(|_| copy.form != Form::Plain);
        Inputs {
            copy: copy.clone(),
            ring: peer.ring,
            is_offered: match is_restore {
                true => peer.copy(share).is_some(),
                false => peer.shares.contains(share),
            },
            source: (!is_restore).then(|| (peer.requested, key_file.cloned())),
            restore: match is_restore {
                true => sites.restore_settings(copy, peer),
                false => Restore::default(),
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
                is_converting: self.copy.form == Form::Converting,
            }),
            restore: self.restore.clone(),
        }
    }
}

/// The last pass of a copy on this board.
pub(super) struct LastPass {
    inputs: Inputs,
    next: Time,
    failures: u32,
}

/// The surroundings of one pass. Dropping it marks the copy as not running.
struct PassHost<'a> {
    sites: &'a Sites<'a>,
    link: &'a SiteLink,
    copy: &'a SiteCopy,
    has_unmeasured_copies: bool,
    findings: Mutex<Findings>,
}

impl Host for PassHost<'_> {
    fn request(&self, request: Request) -> Response {
        self.link.request(request)
    }

    fn now(&self) -> Now {
        self.sites.service.now()
    }

    fn warn(&self, bucket: &BucketName, warning: &Warning) {
        self.sites.service.histories().note_warning(bucket, warning);
    }

    fn buckets(&self) -> Vec<BucketName> {
        self.sites.definitions().buckets_with(self.copy)
    }

    fn is_encrypted(&self, bucket: &BucketName) -> bool {
        let sites = self.sites.definitions();
        let mut parts = sites.parts(&self.copy.site, false);
        parts.any(|part| part.form != Form::Plain && part.bucket() == Some(bucket))
    }

    fn finish(&self, findings: Findings) {
        *lock(&self.findings) = findings;
    }

    fn has_unmeasured_copies(&self) -> bool {
        self.has_unmeasured_copies
    }

    fn report(&self, status: &CopyStatus) {
        (self.sites.tables().statuses).insert(self.copy.id, status.clone());
    }
}

impl Drop for PassHost<'_> {
    fn drop(&mut self) {
        if let Some(status) = self.sites.tables().statuses.get_mut(&self.copy.id) {
            status.running = false;
        }
        self.link.news.send_replace(());
    }
}

impl Sites<'_> {
    /// Runs passes for as long as the link exists.
    pub async fn copy_from_site(&self, link: &SiteLink) {
        let (mut program, mut news) = (self.service.env().program.clone(), link.news.subscribe());
        let mut seen = BTreeSet::new();
        loop {
            let pause_max = Box::pin(self.follow_source(link)).await;
            let now = self.service.now().time;
            let (inputs, has_unmeasured) = match self.next_pass(link, &mut seen) {
                Some((at, inputs, has_unmeasured)) if at <= now => (inputs, has_unmeasured),
                next => {
                    let pause = next.map_or(pause_max, |(at, ..)| at.since(now).min(pause_max));
                    let changed = race(program.changed(), wait(&mut news));
                    race(changed, self.service.sleep(pause)).await;
                    continue;
                }
            };
            let is_outdated = async {
                while self.pass_inputs(link).contains(&inputs) {
                    race(program.changed(), wait(&mut news)).await;
                }
            };
            let pass = Box::pin(self.run_pass(link, &inputs, has_unmeasured));
            let outcome = race(pass, is_outdated).await;
            let is_first = self.schedule(inputs, outcome);
            self.service
                .sleep(if is_first { FIRST_PAUSE } else { PAUSE_MIN })
                .await;
        }
    }

    /// Returns the next pass, the time at which it is due, and whether it only measures. `seen` has
    /// the copies that this link knows.
    fn next_pass(&self, link: &SiteLink, seen: &mut BTreeSet<u64>) -> Option<(Time, Inputs, bool)> {
        let (all, now) = (self.pass_inputs(link), self.service.now().time);
        let (tables, mut unmeasured) = (&mut *self.tables(), 0);
        let ordered = all.into_iter().map(|inputs| {
            let (id, status) = (inputs.copy.id, tables.statuses.get(&inputs.copy.id));
            let is_whole = status.is_some_and(|it| it.whole_at.is_some() && it.lacking == 0);
            let is_new_link = seen.insert(id);
            let Some(last) = tables.passes.get_mut(&id) else {
                unmeasured += usize::from(inputs.copy.is_part && !is_whole);
                return ((Time::ZERO, is_whole), inputs);
            };
            if is_new_link || last.inputs != inputs {
                (last.next, last.failures) = (last.next.min(now), 0);
            }
            ((last.next, is_whole), inputs)
        });
        let ((at, _), inputs) = ordered.min_by_key(|(order, _)| *order)?;
        let began = &mut tables.pairing(link.pairing, now).measuring;
        *began = (unmeasured > 1).then(|| began.unwrap_or(now));
        let measures = began.is_some_and(|began| now.since(began) < MEASURING_TIME_MAX);
        let is_part = inputs.copy.is_part;
        Some((at, inputs, measures && is_part))
    }

    /// Sets the time of the pass after this one. Returns whether it was the copy's first.
    fn schedule(&self, inputs: Inputs, outcome: Option<Outcome>) -> bool {
        let (now, copy, passes) = (self.service.now(), &inputs.copy, &mut self.tables().passes);
        let age = Duration::from_millis(now.wall.0.saturating_sub(copy.time_ms));
        let failures = passes.get(&copy.id).map_or(0, |last| last.failures);
        let (pause, failures) = match outcome {
            Some(Outcome::Whole) if copy.is_part => {
                (age.clamp(YOUNG_INTERVAL_MIN, PASS_INTERVAL), 0)
            }
            Some(Outcome::Whole | Outcome::Blocked) => (PASS_INTERVAL, 0),
            Some(Outcome::Failed) => (RETRY_PAUSES.after(failures), failures + 1),
            Some(Outcome::More) | None => (Duration::ZERO, 0),
        };
        let (id, next) = (copy.id, now.time + pause);
        let last = LastPass {
            inputs,
            next,
            failures,
        };
        passes.insert(id, last).is_none()
    }

    fn pass_inputs(&self, link: &SiteLink) -> Vec<Inputs> {
        let sites = self.definitions();
        let (Some(site), Some(peer)) = (sites.by_pairing(link.pairing), link.peer()) else {
            return Vec::new();
        };
        let is_last = |copy: &SiteCopy| *copy.origin.share() == Share::Settings;
        let has_work = sites
            .parts(&site.name, true)
            .any(|it| !it.done && !is_last(it));
        let list = sites.kept_rings.get(&site.name).map(|it| &it.list);
        let is_followed = peer.is_ready() && list.is_some_and(|it| it.ring == Some(peer.ring));
        let is_locked = sites.is_locked(&site.name, &peer);
        let may_run = |copy: &&SiteCopy| match (copy.is_part, copy.is_restore()) {
            (_, true) if is_locked => false,
            (false, _) => true,
            (true, true) => !(is_last(copy) && has_work),
            (true, false) => is_followed && (copy.form == Form::Plain || peer.can_encrypt()),
        };
        let copies = sites.copies_of(&site.name).filter(|copy| !copy.done);
        Vec::from_iter(
            copies
                .filter(may_run)
                .map(|copy| Inputs::new(&sites, copy, &peer)),
        )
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
        if let Some(first) = self.definitions().copy(&site.name, &Share::Settings, false) {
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
        let host = PassHost {
            sites: self,
            link,
            copy,
            has_unmeasured_copies: has_unmeasured,
            findings: Mutex::default(),
        };
        let prepared = match (copy.is_part && copy.is_restore(), &copy.target) {
            (true, Share::Bucket(bucket)) => {
                let created = self
                    .service
                    .objects()
                    .create_bucket(bucket, copy.time_ms)
                    .await;
                created.map(|_| None).map_err(Failure::from)
            }
            (true, Share::Settings) => {
                self.tables().statuses.remove(&copy.id);
                let finished = self.finish_restore((&host, &inputs.restore), copy).await;
                finished.map(|()| Some(Outcome::Whole))
            }
            _ => Ok(None),
        };
        match prepared {
            Ok(Some(outcome)) => outcome,
            Ok(None) => self.copy_objects(&host, inputs).await,
            Err(failure) => {
                self.report_failure(copy, &failure);
                Outcome::Failed
            }
        }
    }

    async fn copy_objects(&self, host: &PassHost<'_>, inputs: &Inputs) -> Outcome {
        let (id, objects) = (inputs.copy.id, self.service.objects());
        let status = self.tables().statuses.get(&id).cloned().unwrap_or_default();
        let mut memory = self.tables().memories.get(&id).copied().unwrap_or_default();
        let outcome = copy::run(&objects, host, &inputs.plan(), status, &mut memory).await;
        self.tables().memories.insert(id, memory);
        if outcome != Outcome::Whole {
            return outcome;
        }
        let findings = lock(&host.findings).clone();
        let stored = self.record_whole(&inputs.copy, findings).await;
        stored.map_or(Outcome::Failed, |()| Outcome::Whole)
    }

    /// Stores what a complete pass has found out about a copy, or ends a restore.
    async fn record_whole(&self, copy: &SiteCopy, findings: Findings) -> Result<(), Failure> {
        let context = &Caller::Site(Scope::Read).into();
        let mut new = SiteCopy {
            public: findings.is_public,
            form: if copy.form == Form::Plain {
                Form::Plain
            } else {
                Form::Encrypted
            },
            ..copy.clone()
        };
        if copy.is_restore() {
            let files = self
                .tables()
                .statuses
                .get(&copy.id)
                .map_or(0, |status| status.objects);
            let missing = findings
                .missing
                .unwrap_or(copy.missing.saturating_sub(files));
            // The row of a single restore has only this number.
            let unknown = u64::from(findings.is_lacking && !copy.is_part);
            (new.done, new.missing) = (true, missing.max(unknown));
            // The owner has never published a bucket of another name.
            if let Some(bucket) = copy.bucket()
                && new.public
                && copy.target == *copy.origin.share()
                && copy.origin.prefix().is_empty()
            {
                self.service.mark_bucket(bucket, true, context).await?;
            }
        }
        match new == *copy {
            true => Ok(()),
            false if copy.is_part => self.store_part(&new, &findings, context).await,
            false => self.store_copy(&new, context).await,
        }
    }
}
