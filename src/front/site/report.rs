//! Describes sites to their owner: the result of `get_sites`, and the problems that they have.

use std::time::Duration;

use roundel_base::access::Scope;
use roundel_base::health::{Access, Alert, Table};
use roundel_base::site::{
    CARRIER_NAT, CopyProblem, CopyStatus, NO_PUBLIC_ADDRESS, SITES_MAX, Share,
};
use roundel_base::text::counted;
use roundel_base::time::Now;
use roundel_offsite::{KeyFile, is_only_part};
use roundel_service::health::Report;
use roundel_service::method::result::texts;

use super::Sites;
use super::definition::{Definitions, Route, Site, SiteCopy};
use super::pairing::INVITATION_TIME_MAX;
use super::problem::{
    CopyName, SiteProblem, missing_files, own_problem, remote_problem, remote_ring_problem,
};
use super::state::{Pairing, Tables};
use crate::result::{CopyRow, SiteDetails, SiteList, SiteRow};

/// A site without a link for this long is a problem.
const UNLINKED_TIME_MAX: Duration = Duration::from_secs(30);
/// A copy that has not been complete for this long is a problem.
pub(super) const INCOMPLETE_TIME_MAX: Duration = Duration::from_secs(3 * 86_400);

/// What works where no port can be forwarded.
const OTHER_WAYS: &str = "Let the other side invite instead, invite with an IPv6 address, or meet \
                          through a third ring.";

/// Everything that a description of one site needs.
pub(super) struct SiteView<'a> {
    pub(super) site: &'a Site,
    pub(super) sites: &'a Definitions,
    pub(super) pairing: &'a Pairing,
    pub(super) tables: &'a Tables,
    /// What this ring sends about the key of its copy.
    pub(super) key_file: Option<KeyFile>,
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
                key_file: self.key_file(site),
                now,
                port,
            })
        });
        views.collect()
    }

    /// Returns the result of `get_sites`.
    pub(super) fn describe_sites(&self, is_restricted: bool) -> SiteList {
        let me = self.service.env().name.as_str();
        let sites = self.with_site_views(|view| {
            let is_linked = view.pairing.is_linked();
            let seen_ago = (view.pairing.seen).map(|at| view.now.time.since(at).as_secs());
            SiteRow {
                details: (!is_restricted).then(|| view.details(me)),
                last_seen_ago_s: if is_linked { Some(0) } else { seen_ago },
                linked: is_linked,
                name: view.site.name.to_string(),
                paired: view.site.is_paired(),
            }
        });
        SiteList {
            port: self.site_port(),
            restricted: is_restricted,
            sites,
            ..SiteList::default()
        }
    }

    pub(crate) fn unlinked(&self) -> impl Iterator<Item = String> {
        let name =
            |view: SiteView<'_>| (!view.pairing.is_linked()).then(|| view.site.name.to_string());
        self.with_site_views(name).into_iter().flatten()
    }

    pub(crate) fn add_problems(&self, report: &mut Report) {
        report.add_all(self.problems());
        let sites = self.definitions();
        report.has_only_copies = self.tables().inventory.has_only_copies(&sites);
        report.add_all(Access::near_limit(
            Table::Sites,
            self.definitions().sites.len(),
            SITES_MAX,
        ));
        // The state of a site's copies is known only while it has a link.
        report
            .undecided
            .extend(self.unlinked().map(|name| format!("site {name}")));
    }

    pub(super) fn problems(&self) -> Vec<Alert> {
        let describe = |view: SiteView<'_>| {
            Vec::from_iter(
                view.problems()
                    .iter()
                    .map(|it| it.describe(&view.site.name)),
            )
        };
        self.with_site_views(describe).concat()
    }
}

impl SiteView<'_> {
    fn details(&self, me: &str) -> SiteDetails {
        let (site, pairing) = (self.site, self.pairing);
        let holder = pairing.holder.as_ref().map(|(_, name)| name.as_str());
        let (is_invited, through) = match &site.route {
            Route::Invited { through, .. } => (true, through.as_ref()),
            Route::Dialled { .. } => (false, None),
        };
        let copies = self.sites.copies_of(&site.name);
        let copies = copies.filter(|copy| !is_only_part(copy.origin.share()));
        let copies = copies.map(|copy| self.copy_row(copy));
        let describe = if self.is_kept_whole() {
            remote_ring_problem
        } else {
            remote_problem
        };
        let remote = self
            .remote_copies()
            .filter(|(share, _)| !is_only_part(share));
        let remote = remote.map(|(share, status)| {
            let problem = status
                .problem
                .as_ref()
                .map(|it| describe(it, &site.name, true));
            CopyRow {
                part: Some(self.is_kept_whole()),
                ..self.status_row(share, status, problem, false)
            }
        });
        let offered = pairing.hello.iter().flat_map(|hello| &hello.shares);
        SiteDetails {
            allow: site.allow.map_or("none", Scope::as_str).into(),
            board: pairing.open_link().map(|_| me).or(holder).map(Into::into),
            boards: site.boards.len(),
            carry: site.carry.clone(),
            copies: copies.collect(),
            has_rate: site.chosen_rate_kib().is_some(),
            invited: is_invited,
            local: pairing.is_local && pairing.is_linked(),
            map_port: site.map_port,
            offered: texts(offered.filter(|share| !is_only_part(share))),
            problem: self.link_problem(),
            rate_kib: site.rate_kib,
            reach: texts(site.addresses()),
            remote_copies: remote.collect(),
            ring: self.ring_details(),
            router_problem: self.router_problem(),
            serve: site.serve,
            shares: texts(&site.shares),
            through: through.map(ToString::to_string),
        }
    }

    fn copy_row(&self, copy: &SiteCopy) -> CopyRow {
        let (status, settings) = (self.status(copy), copy.settings.as_ref());
        let problem = status
            .problem
            .as_ref()
            .map(|problem| own_problem(problem, copy, true));
        let missing = if copy.done { copy.missing } else { 0 };
        let problem = problem.or((missing > 0 && copy.is_part).then(|| missing_files(missing)));
        let problem = problem.or((missing > 0).then(|| format!(
            "{} did not come back: the copy was incomplete, or lost them meanwhile. Those that it \
             lost are among its old files (`roundel site restore --old`, or --as-of).",
            counted(missing, "file"))));
        CopyRow {
            bucket: Some(copy.bucket().map(ToString::to_string)),
            done: copy.done,
            keep_days: Some(settings.map(|it| it.keep_days)),
            max_bytes: Some(settings.map(|it| it.max_bytes)),
            missing: Some(missing),
            part: Some(copy.is_part),
            public: Some(copy.public),
            restore: copy.is_restore(),
            ..self.status_row(copy.origin.share(), &status, problem, true)
        }
    }

    pub(super) fn status_row(
        &self,
        share: &Share,
        status: &CopyStatus,
        problem: Option<String>,
        is_inbound: bool,
    ) -> CopyRow {
        let is_moving = self.pairing.is_linked() && (status.running || problem.is_none());
        let pace = (is_moving && status.lacking_bytes > 0)
            .then(|| self.pace(status.lacking_bytes, is_inbound));
        let (left_s, limited_by) = pace.unzip();
        CopyRow {
            bytes: status.bytes,
            earlier_ring: status.problem == Some(CopyProblem::OtherRing),
            held: matches!(status.problem, Some(CopyProblem::Held(_))),
            lacking: status.lacking,
            lacking_bytes: status.lacking_bytes,
            left_s: left_s.flatten(),
            limited_by,
            objects: status.objects,
            old_bytes: status.old_bytes,
            problem,
            running: status.running,
            share: share.to_string(),
            whole_at: status.whole_at,
            ..CopyRow::default()
        }
    }

    /// Returns whether the site's copies are the parts of this whole ring.
    fn is_kept_whole(&self) -> bool {
        self.pairing
            .hello
            .as_ref()
            .is_some_and(|it| it.keeps_ring())
    }

    pub(super) fn status(&self, copy: &SiteCopy) -> CopyStatus {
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
    fn link_problem(&self) -> Option<String> {
        let (site, pairing, name) = (self.site, self.pairing, &self.site.name);
        let state = match &site.route {
            _ if pairing.is_linked() => return None,
            _ if site.is_paired() => "has no link",
            Route::Invited { time_ms, .. } if self.is_older(*time_ms, INVITATION_TIME_MAX) => {
                return Some(format!(
                    "The invitation of site {name} has expired. Make a new one with `roundel site \
                     invite`, or remove the site."
                ));
            }
            _ => "has not used its invitation yet",
        };
        let error = self.link_error();
        let cause = error.map(|error| format!(" ({error})")).unwrap_or_default();
        Some(format!(
            "Site {name} {state}{cause}. {}",
            self.link_remedy()
        ))
    }

    fn link_remedy(&self) -> String {
        let (site, name, port) = (self.site, &self.site.name, self.outside_port());
        match &site.route {
            Route::Invited {
                through: Some(server),
                ..
            } => {
                format!("Check that its boards are on, and that the server {server} has a link.")
            }
            Route::Invited { .. } => self.router_problem().unwrap_or_else(|| self.port_remedy()),
            Route::Dialled {
                ticket: Some(_), ..
            } => "Check that its boards and its server are on.".to_owned(),
            Route::Dialled { .. } => format!(
                "Check that its boards are on, that its router forwards TCP port {port} to one of \
                 them, and that its address is still right (`roundel site set {name} --reach`)."
            ),
        }
    }

    fn link_error(&self) -> Option<&String> {
        (self.pairing.error.as_ref()).or(self.pairing.error_elsewhere.as_ref())
    }

    /// The addresses of an invitation end with one on the internet.
    fn outside_port(&self) -> u16 {
        (self.site.addresses().last()).map_or(self.port, |address| address.port)
    }

    /// Describes what is known to keep a site on the internet from reaching this ring.
    fn router_problem(&self) -> Option<String> {
        let (own, port) = (self.port, self.outside_port());
        if let Some(error) = &self.tables.listen_error {
            return matches!(self.site.route, Route::Invited { through: None, .. }).then(|| {
                format!(
                    "This board cannot listen on TCP port {own}: {error}. Free the port, or set \
                 `site_port`."
                )
            });
        }
        let error = self.tables.mapping_errors.get(&port)?.as_ref();
        Some(match error.filter(|_| self.site.map_port)?.as_str() {
            CARRIER_NAT => format!(
                "No port can be forwarded, because {CARRIER_NAT} (carrier NAT). {OTHER_WAYS}"
            ),
            NO_PUBLIC_ADDRESS => format!(
                "Your router has no public IPv4 address: it is offline, or behind another router \
                 or your provider's (carrier NAT). Forwarding a port on it alone cannot work. \
                 {OTHER_WAYS}"
            ),
            error => format!(
                "Your router does not forward TCP port {port}: {error}. If it has a public IPv4 \
                 address, allow UPnP in its settings, or forward that port to port {own} of a \
                 board by hand. Behind carrier NAT or a second router, neither works. {OTHER_WAYS}"
            ),
        })
    }

    fn port_remedy(&self) -> String {
        let (own, port) = (self.port, self.outside_port());
        let check = match self.site.map_port && self.tables.mapping_errors.contains_key(&port) {
            true => format!(
                "Your router forwards TCP port {port}. Check that the site's boards are on."
            ),
            false => format!(
                "Check that its boards are on, and that your router forwards TCP port {port} to \
                 port {own} of a board that is online."
            ),
        };
        format!("{check} Behind carrier NAT or a second router, that is not enough. {OTHER_WAYS}")
    }

    /// Returns whether this board has known the site for longer than a copy may be incomplete.
    pub(super) fn is_long_known(&self) -> bool {
        self.now.time.since(self.pairing.since) > INCOMPLETE_TIME_MAX
    }

    pub(super) fn is_older(&self, time_ms: u64, age: Duration) -> bool {
        Duration::from_millis(self.now.wall.0.saturating_sub(time_ms)) > age
    }

    /// Returns this ring's shares, and those of the ring that it has replaced. The owner must not
    /// forget to resume their copies.
    fn watched_shares(&self) -> impl Iterator<Item = &Share> {
        let former = self.remote_copies().filter(|(share, status)| {
            status.problem == Some(CopyProblem::OtherRing)
                && !self.site.shares.contains(share)
                && !self.is_kept_whole()
        });
        let all = self
            .site
            .shares
            .iter()
            .chain(former.map(|(share, _)| share));
        all.filter(|_| {
            self.site.is_paired() && !(self.is_kept_whole() && self.site.sharing.is_some())
        })
    }

    fn problems(&self) -> Vec<SiteProblem> {
        let (name, pairing) = (&self.site.name, self.pairing);
        let is_unlinked = self.now.time.since(pairing.unlinked_since()) >= UNLINKED_TIME_MAX;
        let lacks_link = is_unlinked && !pairing.is_linked() && self.site.is_paired();
        let unlinked = || {
            SiteProblem::Unlinked(match self.link_error() {
                Some(error) => format!("The last error: {error}. {}", self.link_remedy()),
                None => self.link_remedy(),
            })
        };
        let mut problems = Vec::from_iter(lacks_link.then(unlinked));
        for (progress, is_inbound) in pairing.progress.iter().zip([true, false]) {
            if !is_unlinked && progress.is_stalled(self.now.time) {
                problems.push(SiteProblem::Stalled { is_inbound });
            }
        }
        for copy in self
            .sites
            .copies_of(name)
            .filter(|copy| !copy.done && !copy.is_part)
        {
            let status = self.status(copy);
            let copy_name = match copy.is_restore() {
                true => CopyName::Restore(copy.id.to_string()),
                false => CopyName::Kept(copy.id.to_string()),
            };
            let is_stale =
                self.is_older(status.whole_at.unwrap_or(copy.time_ms), INCOMPLETE_TIME_MAX);
            problems.extend(incomplete(copy_name, &status, is_stale, |it| {
                own_problem(it, copy, false)
            }));
        }
        for share in self.watched_shares() {
            let reported = self.remote_copies().find(|(copied, _)| *copied == share);
            let status = reported
                .map(|(_, status)| status.clone())
                .unwrap_or_default();
            let is_stale = (status.whole_at).map_or(self.is_long_known(), |at| {
                self.is_older(at, INCOMPLETE_TIME_MAX)
            });
            if let Some(CopyProblem::Changed(time_ms)) = status.problem {
                problems.push(SiteProblem::Changed(share.clone(), time_ms));
            }
            let copy = CopyName::Remote(share.clone());
            problems.extend(incomplete(copy, &status, is_stale, |it| {
                remote_problem(it, name, false)
            }));
        }
        problems.extend(self.ring_problems());
        problems
    }
}

/// Returns the problem of a copy, unless the next pass may well solve it.
pub(super) fn incomplete(
    copy: CopyName,
    status: &CopyStatus,
    is_stale: bool,
    describe: impl Fn(&CopyProblem) -> String,
) -> Option<SiteProblem> {
    let obstacle = status.problem.as_ref().filter(|it| !it.is_passing());
    let is_held = matches!(obstacle, Some(CopyProblem::Held(_)))
        && !is_stale
        && (status.running || status.lacking == 0);
    (obstacle.is_some() || is_stale).then(|| SiteProblem::Copy {
        copy,
        obstacle: obstacle.map(|it| (it.clone(), describe(it))),
        whole_ms: status.whole_at,
        is_held,
    })
}
