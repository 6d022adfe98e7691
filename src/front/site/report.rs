//! Describes sites to their owner: the result of `get_sites`, and the problems for `status`.
//!
//! Anybody on the LAN may read `status`, so its problems name no file or address.

use std::time::Duration;

use serde_json::{Value, json};

use roundel_base::access::Scope;
use roundel_base::site::{
    CopyProblem, CopyStatus, KEYS_MAX, OBJECTS_MAX, SITES_MAX, Share, SiteName,
};
use roundel_base::text::counted;
use roundel_base::time::{Now, WallTime};
use roundel_service::health::{Alert, AlertKind, Report, Subject};

use super::Sites;
use super::definition::{Definitions, Route, Site, SiteCopy};
use super::pairing::INVITATION_TIME_MAX;
use super::state::{Pairing, Tables};
use crate::machine::copy::HOLD_DAYS;

/// A site without a link for this long is a problem.
const UNLINKED_TIME_MAX: Duration = Duration::from_secs(30);
/// A copy that has not been complete for this long is a problem.
const INCOMPLETE_TIME_MAX: Duration = Duration::from_secs(3 * 86_400);

/// Everything that a description of one site needs.
struct SiteView<'a> {
    site: &'a Site,
    sites: &'a Definitions,
    pairing: &'a Pairing,
    tables: &'a Tables,
    now: Now,
    port: u16,
}

impl Sites<'_> {
    fn with_site_views<T>(&self, mut describe: impl FnMut(SiteView<'_>) -> T) -> Vec<T> {
        let (sites, now, port) = (self.definitions(), self.service.now(), self.site_port());
        let mut tables = self.tables();
        let views = sites.sites.values().map(|site| {
            tables.pairing(site.pairing, now.time);
            describe(SiteView {
                site,
                sites: &sites,
                pairing: &tables.pairings[&site.pairing],
                tables: &tables,
                now,
                port,
            })
        });
        views.collect()
    }

    /// Returns the result of `get_sites`.
    pub(super) fn describe_sites(&self, is_restricted: bool) -> Value {
        let me = self.service.env().name.as_str();
        let sites = self.with_site_views(|view| match is_restricted {
            true => view.summary(),
            false => view.details(me),
        });
        json!({"port": self.site_port(), "restricted": is_restricted, "sites": sites})
    }

    pub(crate) fn unlinked(&self) -> impl Iterator<Item = String> {
        let name =
            |view: SiteView<'_>| (!view.pairing.is_linked()).then(|| view.site.name.to_string());
        self.with_site_views(name).into_iter().flatten()
    }

    pub(crate) fn add_alerts(&self, report: &mut Report) {
        report.alerts.extend(self.problems());
        let usage = (self.definitions().sites.len(), SITES_MAX);
        report.alerts.extend(Alert::near_limit(
            "sites",
            usage,
            "Remove unused ones under Sites.",
        ));
        // The state of a site's copies is known only while it has a link.
        report
            .undecided
            .extend(self.unlinked().map(|name| format!("site {name}")));
    }

    pub(super) fn problems(&self) -> Vec<Alert> {
        self.with_site_views(|view| view.problems()).concat()
    }
}

impl SiteView<'_> {
    fn summary(&self) -> Value {
        let (pairing, is_linked) = (self.pairing, self.pairing.is_linked());
        let seen_ago = pairing.seen.map(|at| self.now.time.since(at).as_secs());
        json!({"name": self.site.name, "paired": self.site.is_paired(), "linked": is_linked,
            "last_seen_ago_s": if is_linked { Some(0) } else { seen_ago }})
    }

    fn details(&self, me: &str) -> Value {
        let (site, pairing) = (self.site, self.pairing);
        let holder = pairing.holder.as_ref().map(|(_, name)| name.as_str());
        let (is_invited, through) = match &site.route {
            Route::Invited { through, .. } => (true, through.as_ref()),
            Route::Dialled { .. } => (false, None),
        };
        let copies = self
            .sites
            .copies_of(&site.name)
            .map(|copy| self.copy_row(copy));
        let remote = self.remote_copies().map(|(share, status)| {
            let problem = status.problem.as_ref();
            let problem = problem.map(|it| remote_problem(it, &site.name, true));
            status_row(share, status, problem)
        });
        let mut row = json!({
            "board": pairing.open_link().map(|_| me).or(holder),
            "boards": site.boards.len(),
            "invited": is_invited,
            "reach": site.addresses(),
            "through": through,
            "allow": site.allow.map_or("none", Scope::as_str),
            "rate_kib": site.rate_kib,
            "serve": site.serve,
            "map_port": site.map_port,
            "carry": site.carry,
            "shares": site.shares,
            "offered": pairing.hello.as_ref().map_or(&[][..], |hello| &hello.shares),
            "copies": copies.collect::<Value>(),
            "remote_copies": remote.collect::<Value>(),
            "problem": self.link_problem(true),
        });
        extend(&mut row, self.summary());
        row
    }

    fn copy_row(&self, copy: &SiteCopy) -> Value {
        let (status, settings) = (self.status(copy), copy.settings.as_ref());
        let problem = status
            .problem
            .as_ref()
            .map(|problem| own_problem(problem, copy, true));
        let missing = if copy.done { copy.missing } else { 0 };
        let problem = problem.or((missing > 0).then(|| format!(
            "{} did not come back: the copy was incomplete, or lost them meanwhile. Those that it \
             lost are among its old files (`roundel site restore --old`).",
            counted(missing, "file"))));
        let mut row = status_row(copy.origin.share(), &status, problem);
        let more = json!({"bucket": copy.bucket().map(ToString::to_string),
            "restore": copy.is_restore(), "done": copy.done, "missing": missing,
            "public": copy.public,
            "max_bytes": settings.map(|it| it.max_bytes),
            "keep_days": settings.map(|it| it.keep_days)});
        extend(&mut row, more);
        row
    }

    fn status(&self, copy: &SiteCopy) -> CopyStatus {
        self.tables
            .statuses
            .get(&copy.id)
            .cloned()
            .unwrap_or_default()
    }

    /// Returns the site's copies of this ring's shares, as it has reported them.
    fn remote_copies(&self) -> impl Iterator<Item = (&Share, &CopyStatus)> {
        let copies = self.pairing.hello.iter().flat_map(|hello| &hello.copies);
        copies.map(|(share, status)| (share, status))
    }

    /// Describes why there is no link, and what to do.
    fn link_problem(&self, is_detailed: bool) -> Option<String> {
        let (site, pairing, name) = (self.site, self.pairing, &self.site.name);
        let port = site
            .addresses()
            .first()
            .map_or(self.port, |address| address.port);
        let error = pairing.error.as_ref().or(pairing.error_elsewhere.as_ref());
        let cause = error
            .filter(|_| is_detailed)
            .map(|error| format!(" ({error})"));
        let remedy = match &site.route {
            _ if pairing.is_linked() => return None,
            Route::Invited { time_ms, .. }
                if !site.is_paired() && self.is_older(*time_ms, INVITATION_TIME_MAX) =>
            {
                return Some(format!(
                    "The invitation of site {name} has expired. Make a new one with `roundel site \
                     invite`, or remove the site."
                ));
            }
            Route::Invited {
                through: Some(server),
                ..
            } => {
                format!("Check that its boards are on, and that the server {server} has a link.")
            }
            Route::Invited { .. } => self.port_remedy(port),
            Route::Dialled {
                ticket: Some(_), ..
            } => "Check that its boards and its server are on.".to_owned(),
            Route::Dialled { .. } => format!(
                "Check that its boards are on, that its router forwards TCP port {port} to one of \
                 them, and that its address is still right (`roundel site set {name} --reach`)."
            ),
        };
        let state = match site.is_paired() {
            true => "has no link",
            false => "has not used its invitation yet",
        };
        Some(format!(
            "Site {name} {state}{}. {remedy}",
            cause.unwrap_or_default()
        ))
    }

    fn port_remedy(&self, port: u16) -> String {
        let (own, tables) = (self.port, self.tables);
        let unmapped = tables
            .mapping_errors
            .get(&port)
            .filter(|_| self.site.map_port);
        match (&tables.listen_error, unmapped) {
            (Some(error), _) => format!(
                "This board cannot listen on TCP port {own}: {error}. Free the port, or set \
                 `site_port`."
            ),
            (None, Some(Some(error))) if error == roundel_base::site::CARRIER_NAT => format!(
                "No port can be forwarded, because {error} (carrier NAT). Let the other site \
                 invite yours with `roundel site invite`."
            ),
            (None, Some(Some(error))) => format!(
                "Your router does not forward TCP port {port}: {error}. Allow UPnP in its \
                 settings, or forward that port to port {own} of a board by hand."
            ),
            (None, Some(None)) => format!(
                "Your router forwards TCP port {port}. Check that the site's boards are on, and \
                 that your home has a public IPv4 address."
            ),
            (None, None) => format!(
                "Check that its boards are on, and that your router forwards TCP port {port} to \
                 port {own} of a board that is online."
            ),
        }
    }

    fn is_older(&self, time_ms: u64, age: Duration) -> bool {
        Duration::from_millis(self.now.wall.0.saturating_sub(time_ms)) > age
    }

    /// Returns this ring's shares, and those of the ring that it has replaced. The owner must not
    /// forget to resume their copies.
    fn watched_shares(&self) -> impl Iterator<Item = &Share> {
        let former = self.remote_copies().filter(|(share, status)| {
            status.problem == Some(CopyProblem::OtherRing) && !self.site.shares.contains(share)
        });
        let all = self
            .site
            .shares
            .iter()
            .chain(former.map(|(share, _)| share));
        all.filter(|_| self.site.is_paired())
    }

    fn problems(&self) -> Vec<Alert> {
        let (name, pairing) = (&self.site.name, self.pairing);
        let alert = |suffix: &str, text| {
            let key = format!("site {name}{suffix}");
            Alert::new(AlertKind::Site, Subject::Site(name.to_string()), key, text)
        };
        let is_unlinked = self.now.time.since(pairing.unlinked_since()) >= UNLINKED_TIME_MAX;
        let link = self
            .link_problem(false)
            .filter(|_| is_unlinked && self.site.is_paired());
        let mut problems = Vec::from_iter(link.map(|text| alert("", text)));
        for (progress, direction) in pairing.progress.iter().zip(["from", "to"]) {
            if !is_unlinked && progress.is_stalled(self.now.time) {
                let text = format!(
                    "Copying {direction} site {name} has made no progress for half an hour. See \
                     `roundel site list`, and check the internet connection of both homes."
                );
                problems.push(alert(&format!(" {direction}"), text));
            }
        }
        for copy in self.sites.copies_of(name).filter(|copy| !copy.done) {
            let status = self.status(copy);
            let subject = match copy.is_restore() {
                true => format!("A restore from site {name}"),
                false => format!("A copy of site {name}'s data"),
            };
            let is_stale =
                self.is_older(status.whole_at.unwrap_or(copy.time_ms), INCOMPLETE_TIME_MAX);
            let problem = lasting(&status).map(|problem| own_problem(problem, copy, false));
            let text = incomplete(&subject, &status, problem, is_stale);
            problems.extend(text.map(|text| alert(&format!("/{}", copy.id), text)));
        }
        let is_long_known = self.now.time.since(pairing.since) > INCOMPLETE_TIME_MAX;
        for share in self.watched_shares() {
            let reported = self.remote_copies().find(|(copied, _)| *copied == share);
            let status = reported
                .map(|(_, status)| status.clone())
                .unwrap_or_default();
            let is_stale = (status.whole_at)
                .map_or(is_long_known, |at| self.is_older(at, INCOMPLETE_TIME_MAX));
            let problem = lasting(&status).map(|problem| remote_problem(problem, name, false));
            let changed = status
                .problem
                .as_ref()
                .filter(|problem| problem.changed_ms().is_some());
            problems.extend(changed.map(|problem| {
                alert(
                    &format!("/{share} changed"),
                    remote_problem(problem, name, false),
                )
            }));
            let subject = match share {
                Share::Bucket(bucket) => format!("The copy of the bucket {bucket} at site {name}"),
                Share::Keys(_) => format!("The copy of this ring's keys at site {name}"),
            };
            let text = incomplete(&subject, &status, problem, is_stale);
            let mut alert = text.map(|text| alert(&format!("/{share}"), text));
            if let (Some(alert), Share::Bucket(bucket)) = (&mut alert, share) {
                alert.subject = Subject::Bucket(bucket.to_string());
            }
            problems.extend(alert);
        }
        problems
    }
}

/// Returns the problem of a copy, unless the next pass may well solve it.
fn lasting(status: &CopyStatus) -> Option<&CopyProblem> {
    status.problem.as_ref().filter(|it| !it.is_passing())
}

fn incomplete(
    subject: &str,
    status: &CopyStatus,
    problem: Option<String>,
    is_stale: bool,
) -> Option<String> {
    let since = match status.whole_at {
        Some(at) => format!("was last complete on {:.10}", WallTime(at).to_string()),
        None => "has never been complete".to_owned(),
    };
    let is_held = matches!(status.problem, Some(CopyProblem::Held(_)));
    match problem {
        Some(problem) if is_held && !is_stale && (status.running || status.lacking == 0) => {
            Some(format!("{subject} is held. {problem}"))
        }
        Some(problem) => Some(format!("{subject} is incomplete. {problem} It {since}.")),
        None => is_stale.then(|| format!("{subject} {since}. See `roundel site list`.")),
    }
}

fn status_row(share: &Share, status: &CopyStatus, problem: Option<String>) -> Value {
    json!({"share": share, "restore": false, "done": false, "running": status.running,
        "objects": status.objects, "bytes": status.bytes, "old_bytes": status.old_bytes,
        "lacking": status.lacking, "lacking_bytes": status.lacking_bytes,
        "held": matches!(status.problem, Some(CopyProblem::Held(_))),
        "whole_at": status.whole_at, "problem": problem})
}

fn extend(row: &mut Value, more: Value) {
    if let (Value::Object(row), Value::Object(more)) = (row, more) {
        row.extend(more);
    }
}

/// Describes the problem of a copy that this ring makes, with the remedy.
fn own_problem(problem: &CopyProblem, copy: &SiteCopy, is_detailed: bool) -> String {
    let (site, share) = (&copy.site, copy.origin.share().to_string());
    // The other site chose this name, and the owner may paste the command into a shell.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
    let is_shown = is_detailed && share.chars().all(is_plain);
    let share = if is_shown { &share } else { "SHARE" };
    let keep = format!("roundel site keep {site} {share}");
    if let Some(file) = large_file(problem, is_detailed) {
        return match copy.is_restore() {
            true => format!("{file} Add a larger disk."),
            false => format!("{file} Raise the limit with `{keep} --max SIZE`, or add a disk."),
        };
    }
    match problem {
        CopyProblem::Held(count) => format!(
            "Site {site} has removed or replaced {}, so much of the copy has now changed. \
             The earlier files are kept for {HOLD_DAYS} days, and new ones still arrive while \
             there is room. If its owner meant that, run `{keep} --accept-removals`, or with \
             --normal if it happens regularly.",
            counted(count, "file")
        ),
        CopyProblem::LimitReached => {
            format!("The copy has reached its size limit. Raise it with `{keep} --max SIZE`.")
        }
        CopyProblem::DiskFull => {
            "This ring's disks are too full for more. Remove files, or add a larger disk."
                .to_owned()
        }
        CopyProblem::OtherRing => format!(
            "Site {site} is now another ring, so the copy is left as it is. Once its owner has \
             restored the data, run `{keep}`."
        ),
        CopyProblem::NotShared if copy.is_restore() => {
            format!("Site {site} keeps no such copy. Check its name with `roundel site list`.")
        }
        CopyProblem::NotShared => {
            format!("Site {site} does not share this. Ask its owner to run `roundel site share`.")
        }
        _ if *problem == CopyProblem::outdated_source() => format!(
            "Site {site} continues with one board, which may be out of date. New files arrive, \
             but edits and removals wait until its other board is back or removed."
        ),
        CopyProblem::Remote(reason) => format!("Site {site} could not answer: {reason}."),
        CopyProblem::Local(reason) => format!("This ring could not store the copy: {reason}."),
        other => common_problem(other, is_detailed),
    }
}

/// Describes the problem of a copy that a site makes of this ring's share.
fn remote_problem(problem: &CopyProblem, site: &SiteName, is_detailed: bool) -> String {
    let ask = |what: &str| format!("Ask the owner of site {site} to {what}.");
    if let Some(file) = large_file(problem, is_detailed) {
        return format!("{file} {}", ask("raise its size limit, or make room"));
    } else if let Some(time_ms) = problem.changed_ms() {
        return format!(
            "Site {site} reports that much of its copy of this ring's data was replaced or \
             removed. If you did not mean that, run `roundel site restore {site} SHARE --to BUCKET \
             --as-of {}`, with the shared bucket and a new one. {}",
            roundel_service::file::exact_time(time_ms),
            ask("dismiss the warning once you have all your files")
        );
    }
    match problem {
        CopyProblem::Held(count) => format!(
            "This ring has removed or replaced {}, so much of the copy has now changed. \
             Site {site} keeps the earlier files for {HOLD_DAYS} days. An undo is such a change \
             too, and only needs to be accepted. If you did not mean the change, \
             undo it, or restore the copy into a new bucket. If the copy has history, add \
             `--as-of` with a time before the change. Otherwise you get the latest content of \
             each file: for the originals, also restore the old files (`--old`), and look in the \
             folders that end in .before. {}",
            counted(count, "file"),
            ask("accept the change once you have all your files")
        ),
        CopyProblem::LimitReached => {
            format!("The copy has reached its size limit. {}", ask("raise it"))
        }
        CopyProblem::DiskFull => format!("The disks there are too full. {}", ask("make room")),
        CopyProblem::OtherRing => format!(
            "The copy is of an earlier ring. Restore it with `roundel site restore`, unless you \
             have, and share it again with `roundel site share`. {}",
            ask("repeat `roundel site keep` afterwards")
        ),
        CopyProblem::NotShared => {
            "This ring no longer shares it. Share it again with `roundel site share`.".to_owned()
        }
        _ if *problem == CopyProblem::outdated_source() => format!(
            "Edits and removals wait until the other board is back or removed, because the copy \
             may have newer files than this one. Before you remove it, fetch the copy with \
             `roundel site restore {site} SHARE --to NEW_BUCKET`."
        ),
        CopyProblem::Remote(reason) => format!("This ring could not answer: {reason}."),
        CopyProblem::Local(reason) => format!("Site {site} could not store the copy: {reason}."),
        other => common_problem(other, is_detailed),
    }
}

fn common_problem(problem: &CopyProblem, is_detailed: bool) -> String {
    match problem {
        CopyProblem::TooMany => format!(
            "The share has more than {OBJECTS_MAX} files or {KEYS_MAX} keys. Split it into \
             several shares."
        ),
        CopyProblem::Object(key) if is_detailed => {
            format!("{key:?} cannot be read, or arrives damaged. Write it again at its source.")
        }
        CopyProblem::Object(_) => {
            "A file arrives damaged; `roundel site list` names it.".to_owned()
        }
        _ => "The list of files is invalid. Update both rings.".to_owned(),
    }
}

fn large_file(problem: &CopyProblem, is_detailed: bool) -> Option<String> {
    problem.large_key().map(|key| match is_detailed {
        true => format!("{key:?} is too large for the room that is left."),
        false => "A file is too large; `roundel site list` names it.".to_owned(),
    })
}
