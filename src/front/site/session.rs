//! Opens and closes links, keeps their hellos current, and passes shouts and visitors on.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use roundel_base::access::{Caller, Scope};
use roundel_base::id::Id;
use roundel_base::member::ClusterId;
use roundel_base::site::{BOARDS_MAX, CopyProblem, CopyStatus, Share};
use roundel_service::wait;
use roundel_service::zre::ZreRequest;
use roundel_service::{Failure, race};
use roundel_wire::jsonrpc::Code;

use super::Sites;
use super::definition::{Route, Site};
use super::link::SiteLink;
use crate::machine::link::Link;
use crate::migrate::Protocol;
use crate::wire::{Address, Hello};

/// Interval at which the progress of copies, and changes of the ring, are sent to a site.
const HELLO_INTERVAL: Duration = Duration::from_secs(10);
/// The shortest pause between two looks at the hellos, however often a site sends one.
const HELLO_PAUSE_MIN: Duration = Duration::from_millis(200);
/// The same pause for each entry of a long hello, which is sent whole after every pass.
const HELLO_PAUSE_PER_ENTRY: Duration = Duration::from_millis(20);
/// A site's boards are stored at most this often, which protects the SD cards.
const LEARN_INTERVAL: Duration = Duration::from_secs(600);

impl Sites<'_> {
    /// Returns the settings of a pairing, if it still exists.
    pub fn site(&self, pairing: Id) -> Option<Site> {
        self.definitions().by_pairing(pairing).cloned()
    }

    /// Returns whether the ring has any site.
    pub fn has_sites(&self) -> bool {
        !self.definitions().sites.is_empty()
    }

    /// Returns whether a site is expected to dial this ring's boards.
    pub fn expects_sites(&self) -> bool {
        let listens = |site: &Site| matches!(site.route, Route::Invited { through: None, .. });
        self.definitions().sites.values().any(listens)
    }

    /// Records why this board cannot listen for sites, or that it can.
    pub fn report_site_port(&self, error: Option<String>) {
        self.tables().listen_error = error;
    }

    /// Registers a link whose greeting was accepted. It replaces an earlier one, which may be
    /// half-open. `from` is the id and the address of the other end.
    ///
    /// # Errors
    /// If the pairing has ended, or the board is in no ring.
    pub async fn open_site_link(
        &self,
        pairing: Id,
        from: (Id, IpAddr),
        protocol: Protocol,
    ) -> Result<Arc<SiteLink>, Failure> {
        let site = self.site(pairing);
        let site = site.ok_or_else(|| Failure::new(Code::NotFound, "the site was removed"))?;
        self.load_statuses().await;
        let (hello, now) = (
            self.hello(&site, None, protocol).await?,
            self.service.now().time,
        );
        let machine = Link::new(now, matches!(site.route, Route::Dialled { .. }), hello);
        let link = Arc::new(SiteLink::new(
            pairing,
            from,
            machine.with_protocol(protocol),
            now,
        ));
        if let Some(old) = self.with_pairing(pairing, |state| state.link.replace(link.clone())) {
            old.close();
        }
        Ok(link)
    }

    /// Closes a link, and records that it has ended.
    pub fn close_site_link(&self, link: &Arc<SiteLink>) {
        link.close();
        let (now, hello) = (self.service.now().time, link.peer());
        self.with_pairing(link.pairing, |pairing| {
            if pairing
                .link
                .take_if(|current| Arc::ptr_eq(current, link))
                .is_some()
                && hello.is_some()
            {
                (pairing.seen, pairing.hello) = (Some(now), hello);
            }
        });
    }

    /// Records why an attempt to link with a site failed, or why its link ended.
    pub fn report_site_error(&self, pairing: Id, error: String) {
        self.with_pairing(pairing, |state| state.error = Some(error));
    }

    /// Sends changed hellos and stores the site's boards. Returns when the pairing has ended.
    pub async fn maintain_site_link(&self, link: &SiteLink) {
        let (mut program, mut news) = (self.service.env().program.clone(), link.news.subscribe());
        let (mut sent, mut last_request): (Option<Hello>, _) = (None, None);
        while let Some(site) = self.site(link.pairing).filter(Site::is_paired) {
            // The owner has just shared the ring or asked for a pass, and means its newest buckets.
            let request = (site.sharing.as_ref()).map(|it| (it.time_ms, site.requested));
            if std::mem::replace(&mut last_request, request) != request {
                self.tables().inventory.due = None;
            }
            if let Some(peer) = link.peer() {
                // After a failure, the next attempt follows within the interval.
                let _ = Box::pin(self.follow_keeper(&site, &peer)).await;
            }
            let protocol = link.with_machine(|machine| machine.protocol());
            if let Ok(hello) = self.hello(&site, Some(link), protocol).await
                && sent.replace(hello.clone()).is_none_or(|sent| sent != hello)
            {
                link.update(|machine| machine.set_hello(hello));
            }
            if let Some(peer) = link.peer() {
                self.learn(&site, link, peer).await;
            }
            // The other side's first hello must be answered at once, however long the lists are.
            let complete = sent
                .as_ref()
                .filter(|it| !it.is_abridged() && link.peer().is_some());
            let entries = complete.map_or(0, |it| it.shares.len() + it.copies.len());
            let pause = HELLO_PAUSE_MIN.max(HELLO_PAUSE_PER_ENTRY * entries as u32);
            self.service.sleep(pause).await;
            let changed = race(program.changed(), wait(&mut news));
            race(changed, self.service.sleep(HELLO_INTERVAL)).await;
        }
        link.close();
    }

    async fn learn(&self, site: &Site, link: &SiteLink, peer: Hello) {
        let (now, boards) = (self.service.now().time, peer.boards.clone());
        let is_news = boards != site.boards && boards.contains(&link.board);
        let is_due = self.with_pairing(site.pairing, |pairing| {
            (pairing.hello, pairing.error) = (Some(peer), None);
            let is_due = is_news
                && pairing
                    .learnt
                    .is_none_or(|at| now.since(at) >= LEARN_INTERVAL);
            pairing.learnt = is_due.then_some(now).or(pairing.learnt);
            is_due
        });
        if is_due {
            let context = Caller::Site(Scope::Read).into();
            // After a failure, the next attempt follows within the interval.
            let _ = self.store_site_boards(site, boards, &context).await;
        }
    }

    /// Returns this ring's id and its boards, which always include this one.
    pub(crate) async fn own_ring(&self) -> Result<(ClusterId, Vec<Id>), Failure> {
        let (overview, me) = (self.service.overview().await?, self.service.env().id);
        let reason = "this board is in no ring yet; try again in a moment";
        let cluster = overview.cluster.as_ref();
        let cluster = cluster.ok_or_else(|| Failure::new(Code::Unavailable, reason))?;
        let members = overview
            .members
            .iter()
            .filter(|member| member.standing.belongs());
        let others = members.map(|member| member.id).filter(|id| *id != me);
        let boards: BTreeSet<Id> = others.take(BOARDS_MAX - 1).chain([me]).collect();
        Ok((cluster.id, boards.into_iter().collect()))
    }

    /// Returns the hello for a link, or the first one of a new link.
    async fn hello(
        &self,
        site: &Site,
        link: Option<&SiteLink>,
        protocol: Protocol,
    ) -> Result<Hello, Failure> {
        if site.sharing.is_some() && link.is_some() {
            self.refresh_inventory().await;
        }
        let ((ring, boards), sites) = (self.own_ring().await?, self.definitions());
        let kept = sites.kept_rings.get(&site.name);
        let obstacle = (kept.zip(link))
            .and_then(|(kept, link)| link.with_machine(|it| kept.obstacle(it.peer()?)));
        let rate_kib = self.own_rate_kib(site, link);
        if let Some(link) = link {
            let is_local = link.is_local();
            self.with_pairing(site.pairing, |it| {
                (it.rate_kib, it.is_local) = (Some(rate_kib), is_local)
            });
        }
        let (encryption, tables) = (self.encryption(&sites, site), self.tables());
        let offered = tables
            .inventory
            .offered(&sites, site)
            .into_iter()
            .map(|(share, _)| share);
        let can_be_kept = |share: &Share| {
            protocol == Protocol::Current
                || *share == Share::Settings
                || sites.is_readable(site, share)
        };
        let offered = offered.filter(|share| !site.shares.contains(share) && can_be_kept(share));
        let copies = sites
            .copies_of(&site.name)
            .filter(|copy| !copy.is_restore());
        let copies = copies.map(|copy| {
            let status = tables.statuses.get(&copy.id).cloned();
            let mut status: CopyStatus = status.unwrap_or_default();
            let warning = copy
                .bucket()
                .and_then(|bucket| self.service.histories().first_warning(bucket));
            let changed = warning.map(|warning| CopyProblem::Changed(warning.time_ms));
            let obstacle = obstacle
                .clone()
                .filter(|_| *copy.origin.share() == Share::Settings);
            status.problem = obstacle.or(status.problem).or(changed);
            (copy.origin.share().clone(), status)
        });
        let mut hello = Hello {
            versions: crate::migrate::versions(),
            ring,
            boards,
            shares: site.shares.iter().cloned().chain(offered).collect(),
            carry: site.carry.clone(),
            rate_kib,
            serves: site.serve,
            ticket_key: site.ticket_key,
            copies: copies.collect(),
            council: sites.councils.first().map(|it| it.id),
            requested: site.requested,
            encryption,
        };
        drop(tables);
        hello.shorten_reasons();
        Ok(hello)
    }

    pub(crate) fn links(&self) -> Vec<Arc<SiteLink>> {
        let pairings = &self.tables().pairings;
        (pairings
            .values()
            .filter_map(|state| state.open_link().cloned()))
        .collect()
    }

    /// Returns the link to the site that this ring serves under a ticket.
    pub fn served_link(&self, ticket: Id) -> Option<Arc<SiteLink>> {
        self.links().into_iter().find(|link| {
            let key = link.with_machine(|machine| machine.peer()?.ticket_key);
            key.is_some_and(|key| Id::of(key.as_bytes()) == ticket)
                && self.site(link.pairing).is_some_and(|site| site.serve)
        })
    }

    /// Returns the limit in bytes per second on the streams of a site that this ring serves.
    pub fn served_rate(&self, pairing: Id) -> Option<u64> {
        let sites = self.definitions();
        let site = sites.by_pairing(pairing).filter(|site| site.serve)?;
        Some(u64::from(site.rate_kib) * 1_024)
    }

    /// Returns the addresses of a site, if this ring has invited others through it.
    pub fn server_addresses(&self, pairing: Id) -> Option<Vec<Address>> {
        let site = self
            .site(pairing)
            .filter(|site| site.ticket_key.is_some())?;
        Some(site.addresses().to_vec())
    }

    /// Returns the ZRE groups whose shouts are carried to any site.
    pub fn carried_groups(&self) -> BTreeSet<String> {
        let sites = self.definitions();
        (sites.sites.values().flat_map(|site| site.carry.clone())).collect()
    }

    /// Returns whether both sides of a link carry a group.
    fn is_carried(&self, link: &SiteLink, group: &str) -> bool {
        let has_group = |groups: &[String]| groups.iter().any(|name| name == group);
        let sites = self.definitions();
        sites
            .by_pairing(link.pairing)
            .is_some_and(|site| has_group(&site.carry))
            && link
                .with_machine(|machine| machine.peer().is_some_and(|peer| has_group(&peer.carry)))
    }

    /// Sends a shout of this LAN to the sites that this board is linked with.
    pub fn carry_shout(&self, group: &str, content: &Bytes) {
        for link in self.links() {
            if self.is_carried(&link, group) {
                link.update(|machine| machine.shout(group, content.clone()));
            }
        }
    }

    /// Repeats a site's shout on this LAN.
    pub async fn repeat_shout(&self, link: &SiteLink, group: String, content: Bytes) {
        if self.is_carried(link, &group) {
            // ZRE may be off, and a shout has no reply.
            let _ = (self.service.env().peers)(ZreRequest::Shout(group, content)).await;
        }
    }
}
