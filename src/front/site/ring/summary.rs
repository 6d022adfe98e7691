//! Adds up the parts of a whole ring, so that each direction has one row and few problems.

use roundel_base::site::{CopyProblem, CopyStatus, Share};
use roundel_offsite::is_readings;
use roundel_service::method::result::texts;

use crate::definition::SiteCopy;
use crate::method::EVERYTHING;
use crate::problem::{CopyName, SiteProblem, own_problem, remote_ring_problem};
use crate::report::{INCOMPLETE_TIME_MAX, SiteView, incomplete};
use crate::result::{CopyRow, RingDetails, RingParts};

/// One part, as this board knows it.
pub(super) struct PartStatus<'a> {
    pub(super) share: Share,
    pub(super) status: CopyStatus,
    /// The time from which it should become complete, in milliseconds since 1970.
    since_ms: u64,
    /// Its definition, unless the site makes it.
    pub(super) copy: Option<&'a SiteCopy>,
}

/// Returns the name of a part for the owner.
pub(super) fn title(share: &Share) -> String {
    match share {
        Share::Settings => "settings".to_owned(),
        Share::StrongKeys => "strong keys".to_owned(),
        share if is_readings(share) => "history of keys".to_owned(),
        Share::Keys(prefix) if prefix.is_empty() => "keys".to_owned(),
        share => share.to_string(),
    }
}

impl PartStatus<'_> {
    pub(super) fn is_held(&self) -> bool {
        matches!(self.status.problem, Some(CopyProblem::Held(_)))
    }

    /// Returns whether this part's problem stops all the others.
    fn stops_all(&self) -> bool {
        let is_stop = matches!(
            self.status.problem,
            Some(CopyProblem::OtherRing | CopyProblem::NotShared)
        );
        is_stop && self.share == Share::Settings
    }
}

/// Returns the sums of the buckets, and the time at which all parts were complete.
fn total(parts: &[PartStatus<'_>]) -> CopyStatus {
    let sum = |of: fn(&CopyStatus) -> u64| {
        let buckets = parts
            .iter()
            .filter(|it| matches!(it.share, Share::Bucket(_)));
        buckets
            .map(|it| of(&it.status))
            .fold(0, u64::saturating_add)
    };
    CopyStatus {
        running: parts.iter().any(|it| it.status.running),
        objects: sum(|it| it.objects),
        bytes: sum(|it| it.bytes),
        old_bytes: sum(|it| it.old_bytes),
        lacking: sum(|it| it.lacking),
        lacking_bytes: sum(|it| it.lacking_bytes),
        whole_at: parts.iter().map(|it| it.status.whole_at).min().flatten(),
        problem: None,
    }
}

/// Returns the parts whose problems the owner is told: one that stops all, or else a hold and the
/// most lasting other one.
fn troubled<'a, 'b>(parts: &'a [PartStatus<'b>]) -> [Option<&'a PartStatus<'b>>; 2] {
    if let Some(part) = parts.iter().find(|it| it.stops_all()) {
        return [None, Some(part)];
    }
    let others = parts
        .iter()
        .filter(|it| !it.is_held() && it.status.problem.is_some());
    let other = others.min_by_key(|it| it.status.problem.as_ref().map(CopyProblem::is_passing));
    [parts.iter().find(|it| it.is_held()), other]
}

impl SiteView<'_> {
    /// Returns the parts that this ring keeps of the site, or restores from it.
    fn own_parts(&self, is_restore: bool) -> Vec<PartStatus<'_>> {
        let kept = self
            .sites
            .kept_rings
            .get(&self.site.name)
            .filter(|_| !is_restore);
        let obstacle = kept
            .zip(self.pairing.hello.as_ref())
            .and_then(|(it, hello)| it.obstacle(hello));
        let parts = self.sites.parts(&self.site.name, is_restore).map(|copy| {
            let (share, mut status) = (copy.origin.share().clone(), self.status(copy));
            if share == Share::Settings && obstacle.is_some() {
                status.problem = obstacle.clone();
            }
            PartStatus {
                share,
                status,
                since_ms: copy.time_ms,
                copy: Some(copy),
            }
        });
        parts.collect()
    }

    /// Returns the parts that the site keeps of this ring, and those that it should.
    fn remote_parts(&self) -> Vec<PartStatus<'_>> {
        let keeper = self.pairing.hello.as_ref().filter(|it| it.keeps_ring());
        let offered = self.tables.inventory.offered(self.sites, self.site);
        let kept = keeper.iter().flat_map(|it| it.copies.clone());
        let lacking = offered
            .iter()
            .filter(|(share, _)| keeper.is_none_or(|it| it.copy(share).is_none()));
        let all = kept.chain(lacking.map(|(share, _)| (share.clone(), CopyStatus::default())));
        let began_ms = self.site.sharing.as_ref().map(|it| it.time_ms);
        let parts = all.map(|(share, mut status)| {
            let first_ms = offered.iter().find(|it| it.0 == share).map(|it| it.1);
            // Sharing it again would change nothing.
            (status.problem).take_if(|it| *it == CopyProblem::NotShared && first_ms.is_some());
            PartStatus {
                since_ms: first_ms
                    .filter(|_| status.whole_at.is_none())
                    .or(began_ms)
                    .unwrap_or(u64::MAX),
                share,
                status,
                copy: None,
            }
        });
        parts.collect()
    }

    /// Describes a part's problem. That of a hold covers all held parts.
    fn explain(
        &self,
        parts: &[PartStatus<'_>],
        part: &PartStatus<'_>,
        is_detailed: bool,
    ) -> Option<String> {
        let same = parts
            .iter()
            .filter(|it| it.share == part.share || (it.is_held() && part.is_held()));
        let held_files = same.clone().filter_map(|it| match it.status.problem {
            Some(CopyProblem::Held(count)) => Some(count),
            _ => None,
        });
        let held = held_files
            .reduce(u64::saturating_add)
            .map(CopyProblem::Held);
        let problem = held.as_ref().or(part.status.problem.as_ref())?;
        let text = match part.copy {
            Some(copy) => own_problem(problem, copy, is_detailed),
            None => remote_ring_problem(problem, &self.site.name, is_detailed),
        };
        let concerns_all = matches!(problem, CopyProblem::LimitReached | CopyProblem::DiskFull);
        let titles = Vec::from_iter(same.map(|it| title(&it.share)));
        Some(match is_detailed && !concerns_all && !part.stops_all() {
            true => format!("{}: {text}", titles.join(", ")),
            false => text,
        })
    }

    fn ring_row(&self, parts: &[PartStatus<'_>], is_inbound: bool) -> CopyRow {
        let problems = troubled(parts).into_iter().flatten();
        let problems = problems.filter_map(|it| self.explain(parts, it, true));
        let problem = Some(Vec::from_iter(problems).join(" ")).filter(|it| !it.is_empty());
        let names = |is_named: fn(&PartStatus<'_>) -> bool| {
            Vec::from_iter(
                parts
                    .iter()
                    .filter(|it| is_named(it))
                    .map(|it| title(&it.share)),
            )
        };
        let held = names(|it| it.is_held());
        let is_earlier = parts
            .iter()
            .any(|it| it.status.problem == Some(CopyProblem::OtherRing));
        CopyRow {
            earlier_ring: is_earlier,
            held: !held.is_empty(),
            ring: Some(RingParts {
                held_parts: held,
                parts: self.part_rows(parts),
                waiting_parts: names(|it| it.status.whole_at.is_none()),
            }),
            share: EVERYTHING.into(),
            ..self.status_row(&Share::Settings, &total(parts), problem, is_inbound)
        }
    }

    /// Returns the members of a site's row that describe whole rings.
    pub(crate) fn ring_details(&self) -> RingDetails {
        let (name, hello) = (&self.site.name, self.pairing.hello.as_ref());
        let kept = self.sites.kept_rings.get(name).map(|kept| CopyRow {
            keep_days: Some(Some(kept.copy.keep_days)),
            max_bytes: Some(Some(kept.copy.max_bytes)),
            ..self.ring_row(&self.own_parts(false), true)
        });
        let known = self.sites.ring_restores.get(name);
        let restore = known.map(|restore| {
            let mut row = self.ring_row(&self.own_parts(true), true);
            self.add_findings(&mut row, restore);
            (row.restore, row.done) = (true, restore.is_done());
            row.ring.iter_mut().for_each(|it| it.waiting_parts.clear());
            row
        });
        let remote = hello.filter(|it| it.keeps_ring()).map(|_| {
            let mut row = self.ring_row(&self.remote_parts(), false);
            // Its advice is to restore.
            if row.earlier_ring && known.is_some_and(|it| it.is_running()) {
                row.problem = None;
            }
            row
        });
        RingDetails {
            encryption: self.encryption_row(),
            left_out: texts(self.sites.left_out(self.site)),
            offers_ring: hello.is_some_and(|it| it.offers_ring()),
            remote_ring_copy: remote,
            ring_copy: kept,
            ring_restore: restore,
            shares_ring: self.site.sharing.is_some(),
        }
    }

    /// Returns the problems of the whole-ring copies in both directions, and of a restore.
    pub(crate) fn ring_problems(&self) -> Vec<SiteProblem> {
        let (restore, hello) = (
            self.sites.ring_restores.get(&self.site.name),
            &self.pairing.hello,
        );
        let mut restoring = self.own_parts(true);
        restoring.retain(|it| it.copy.is_some_and(|copy| !copy.done));
        // A large restore takes days. One that does not advance is reported as stalled.
        restoring.iter_mut().for_each(|it| it.since_ms = u64::MAX);
        let is_watched = match (&self.site.sharing, hello) {
            (Some(_), Some(_)) => true,
            (Some(_), None) => self.site.is_paired() && self.is_long_known(),
            (None, _) => {
                hello.as_ref().is_some_and(|it| it.keeps_earlier_ring())
                    && !restore.is_some_and(|it| it.is_running())
            }
        };
        let remote = if is_watched {
            self.remote_parts()
        } else {
            Vec::new()
        };
        [
            self.problems_of(&self.own_parts(false), CopyName::Kept(EVERYTHING.into())),
            self.problems_of(
                &restoring,
                CopyName::Restore(format!("{EVERYTHING} restore")),
            ),
            self.problems_of(&remote, CopyName::Remote(Share::Settings)),
            self.encryption_problems(),
        ]
        .concat()
    }

    fn problems_of(&self, parts: &[PartStatus<'_>], name: CopyName) -> Vec<SiteProblem> {
        let is_stale = parts.iter().any(|it| {
            self.is_older(
                it.since_ms.max(it.status.whole_at.unwrap_or(0)),
                INCOMPLETE_TIME_MAX,
            )
        });
        let ([held, other], total) = (troubled(parts), total(parts));
        let report = |part: Option<&PartStatus<'_>>, status: CopyStatus, is_stale| {
            let problem = part.and_then(|it| it.status.problem.clone());
            let explain = |_: &CopyProblem| {
                part.and_then(|it| self.explain(parts, it, false))
                    .unwrap_or_default()
            };
            incomplete(
                name.clone(),
                &CopyStatus { problem, ..status },
                is_stale,
                explain,
            )
        };
        let held = report(held, CopyStatus::default(), false);
        held.into_iter()
            .chain(report(other, total, is_stale))
            .collect()
    }
}
