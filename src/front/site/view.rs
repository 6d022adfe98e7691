//! This board's knowledge of all links of its ring, and the choice of the board that dials.
//!
//! Boards ask each other for their links and the status of their copies. They do so periodically
//! while the ring has a site, and before they dial or answer `get_sites`. Nothing of it is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use roundel_base::access::Scope;
use roundel_base::id::Id;
use roundel_base::site::{CopyStatus, Share};
use roundel_base::time::Time;
use roundel_wire::jsonrpc::{Json, Request, Response};

use super::Sites;
use super::definition::{Definitions, Route, Site};
use super::state::{Destination, Tables};
use crate::machine::copy::CopyState;
use crate::wire::{Encryption, Hello};

/// Interval at which the boards of a small ring ask each other. Larger rings ask less often.
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);
/// Each further board waits this much longer without a link before it dials too.
const TAKEOVER_DELAY: Duration = Duration::from_secs(60);

/// One board's links and copies.
#[derive(Serialize, Deserialize)]
pub(super) struct BoardReport {
    id: Id,
    name: String,
    links: Vec<LinkReport>,
    statuses: Vec<(u64, CopyStatus)>,
}

#[derive(Serialize, Deserialize)]
struct LinkReport {
    pairing: Id,
    /// The age of the board's link, if it has one.
    age: Option<Duration>,
    seen_ago: Option<Duration>,
    hello: Option<Hello>,
    error: Option<String>,
    #[serde(default)]
    rate_kib: Option<u32>,
    #[serde(default)]
    is_local: bool,
    #[serde(default)]
    left_out_files: BTreeMap<Share, u64>,
}

impl Sites<'_> {
    /// Only an administrator gets the key files, since they let one guess the owner's password.
    pub(super) fn board_report(&self, is_admin: bool) -> BoardReport {
        let (tables, now) = (self.tables(), self.service.now().time);
        let links = tables.pairings.iter().map(|(pairing, state)| LinkReport {
            pairing: *pairing,
            age: state.open_link().map(|link| now.since(link.opened)),
            seen_ago: state.seen.map(|at| now.since(at)),
            hello: state.hello.clone().map(|hello| Hello {
                ticket_key: None,
                encryption: Encryption {
                    key_file: None,
                    kept_keys: if is_admin {
                        hello.encryption.kept_keys
                    } else {
                        Vec::new()
                    },
                    ..hello.encryption
                },
                ..hello
            }),
            error: state.error.clone(),
            rate_kib: state.rate_kib,
            is_local: state.is_local,
            left_out_files: state.left_out_files.clone(),
        });
        BoardReport {
            id: self.service.env().id,
            name: self.service.env().name.to_string(),
            links: links.collect(),
            statuses: tables.statuses.clone().into_iter().collect(),
        }
    }

    async fn ask_for_report(&self, dest: Id) -> Option<BoardReport> {
        let request = Request {
            method: "get_sites".into(),
            params_text: Json::parse(r#"{"local":true}"#).ok(),
            id: Some(Json::NULL),
            granted: Some(Scope::Admin),
            ..Request::default()
        };
        let request = request.emit().into();
        let response = self.service.board().relay(dest, request).await?;
        serde_json::from_str(Response::parse(&response).ok()?.outcome.ok()?.text()).ok()
    }

    /// Asks the other boards for their links and copies.
    pub(crate) async fn refresh(&self) {
        let (sites, me) = (self.definitions(), self.service.env().id);
        let mut others = self.service.online_boards().await;
        others.retain(|id| *id != me && !sites.sites.is_empty());
        let reports = join_all(others.into_iter().map(|id| self.ask_for_report(id))).await;
        let reports: Vec<BoardReport> = reports.into_iter().flatten().collect();
        if !sites.kept_rings.is_empty() || sites.sites.values().any(|it| it.sharing.is_some()) {
            self.refresh_inventory().await;
        }
        self.load_statuses().await;
        let (sites, now) = (self.definitions(), self.service.now().time);
        let mut tables = self.tables();
        tables
            .pairings
            .retain(|id, _| sites.by_pairing(*id).is_some());
        let exists = |id: &u64| sites.copies.iter().any(|copy| copy.id == *id);
        tables.statuses.retain(|id, _| exists(id));
        tables.memories.retain(|id, _| exists(id));
        tables.passes.retain(|id, _| exists(id));
        for site in sites.sites.values() {
            tables.merge(&sites, site, &reports, now);
            tables.observe_progress(&sites, site, now);
            tables.pairing(site.pairing, now).free_unused(now);
        }
    }

    /// Reads the stored status of each copy that this board knows nothing about.
    pub(super) async fn load_statuses(&self) {
        for copy in &self.definitions().copies {
            if !self.tables().statuses.contains_key(&copy.id)
                && let Some([bucket, _]) = copy.buckets()
                && let Ok(state) = CopyState::read(&self.service.objects(), &bucket).await
            {
                self.tables()
                    .statuses
                    .entry(copy.id)
                    .or_insert(state.status);
            }
        }
    }

    pub fn mapped_ports(&self) -> BTreeSet<u16> {
        self.definitions()
            .sites
            .values()
            .flat_map(Site::mapped_ports)
            .collect()
    }

    pub fn report_port_mapping(&self, port: u16, error: Option<String>) {
        self.tables().mapping_errors.insert(port, error);
    }

    pub async fn online_ring(&self) -> Option<(String, BTreeSet<Id>)> {
        let ring = (
            self.own_ring().await.ok()?.0.to_string(),
            self.service.online_boards().await,
        );
        self.tables().listen_error.is_none().then_some(ring)
    }

    /// Keeps this board's knowledge current, and raises the event `site` for each new problem.
    /// Runs while the ring has sites.
    pub async fn monitor_sites(&self) {
        let mut known = BTreeSet::new();
        loop {
            self.refresh().await;
            let (boards, problems) = (self.service.online_boards().await, self.problems());
            let is_first = boards.first() == Some(&self.service.env().id);
            for problem in &problems {
                if is_first && !known.contains(&problem.key) {
                    self.service
                        .scripts()
                        .raise_text_event("site", &problem.wording.text())
                        .await;
                }
            }
            known = problems.into_iter().map(|it| it.key).collect();
            let factor = boards.len().div_ceil(3) as u32;
            self.service.sleep(REFRESH_INTERVAL * factor).await;
        }
    }

    /// Returns the pairings that this ring dials, each with its addresses as text.
    pub fn dialled_sites(&self) -> BTreeSet<(Id, Vec<String>)> {
        let sites = self.definitions();
        let dialled =
            (sites.sites.values()).filter(|site| matches!(site.route, Route::Dialled { .. }));
        let texts = |site: &Site| site.addresses().iter().map(ToString::to_string).collect();
        dialled.map(|site| (site.pairing, texts(site))).collect()
    }

    /// Returns where to dial a site, if it is this board's turn and no other board has a link. The
    /// online boards take turns in the order of the SHA-256 of the site's name and their ids.
    pub async fn turn_to_dial(&self, pairing: Id) -> Option<Destination> {
        let (site, boards) = (self.site(pairing)?, self.service.online_boards().await);
        let order = |id: &Id| Id::of(&[site.name.as_str().as_bytes(), id.as_bytes()].concat());
        let ahead = boards
            .iter()
            .filter(|id| order(id) < order(&self.service.env().id));
        let delay = TAKEOVER_DELAY * ahead.count() as u32;
        let is_due = || {
            let now = self.service.now().time;
            self.with_pairing(pairing, |state| {
                let is_held = state
                    .holder
                    .as_ref()
                    .is_some_and(|(id, _)| boards.contains(id));
                !is_held && now.since(state.unlinked_since()) >= delay
            })
        };
        if is_due() {
            self.refresh().await;
        }
        match site.route {
            Route::Dialled { addresses, ticket } if is_due() => Some(Destination {
                addresses,
                ticket,
                boards: site.boards,
            }),
            _ => None,
        }
    }
}

impl Tables {
    fn observe_progress(&mut self, sites: &Definitions, site: &Site, now: Time) {
        let Some(pairing) = self
            .pairings
            .get_mut(&site.pairing)
            .filter(|state| state.is_linked())
        else {
            return;
        };
        let own = sites
            .copies_of(&site.name)
            .filter_map(|copy| self.statuses.get(&copy.id));
        let remote = pairing
            .hello
            .iter()
            .flat_map(|hello| &hello.copies)
            .map(|(_, status)| status);
        pairing.progress[0].observe(&Vec::from_iter(own), now);
        pairing.progress[1].observe(&Vec::from_iter(remote), now);
    }

    /// Merges what the other boards have reported about a site. Of two links, the newer one counts:
    /// the older one may be half-open.
    fn merge(&mut self, sites: &Definitions, site: &Site, reports: &[BoardReport], now: Time) {
        let links = reports.iter().filter_map(|board| {
            let link = board
                .links
                .iter()
                .find(|link| link.pairing == site.pairing)?;
            Some((board, link))
        });
        let pairing = self.pairing(site.pairing, now);
        let own_age = pairing.open_link().map(|link| now.since(link.opened));
        let linked = links.clone().filter(|(_, link)| link.age.is_some());
        let holder = linked.min_by_key(|(_, link)| link.age);
        let holder = holder.filter(|(_, link)| own_age.is_none() || link.age < own_age);
        pairing.holder = holder.map(|(board, _)| (board.id, board.name.clone()));
        pairing.error_elsewhere = links.clone().find_map(|(_, link)| link.error.clone());
        let seen_ago = links.clone().filter_map(|(_, link)| link.seen_ago).min();
        let seen = seen_ago.map(|ago| Time(now.0.saturating_sub(ago.as_micros() as u64)));
        pairing.seen = pairing.seen.max(seen);
        if pairing.is_linked() {
            (pairing.seen, pairing.error) = (Some(now), None);
        }
        if let Some((_, link)) = holder {
            pairing.hello = link.hello.clone();
            pairing.left_out_files.clone_from(&link.left_out_files);
            (pairing.rate_kib, pairing.is_local) = (link.rate_kib, link.is_local);
            pairing.open_link().inspect(|own| own.close());
        } else if own_age.is_some() {
            return;
        } else if pairing.hello.is_none() {
            pairing.hello = links.clone().find_map(|(_, link)| link.hello.clone());
        }
        for copy in sites.copies_of(&site.name) {
            let status_at = |board: &BoardReport| {
                let found = board.statuses.iter().find(|(id, _)| *id == copy.id);
                found.map(|(_, status)| status.clone())
            };
            let current = holder.and_then(|(board, _)| status_at(board));
            let known = reports
                .iter()
                .filter_map(status_at)
                .chain(self.statuses.remove(&copy.id));
            let last = known
                .max_by_key(|status| status.whole_at)
                .map(|status| CopyStatus {
                    running: false,
                    ..status
                });
            self.statuses
                .extend(current.or(last).map(|status| (copy.id, status)));
        }
    }
}
