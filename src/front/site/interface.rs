//! The sites as the core and other front ends see them.

use std::collections::BTreeSet;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::object::BucketName;
use roundel_base::program::Kind;
use roundel_base::site::SiteName;
use roundel_script::BoxFuture;
use roundel_security::identity::Identity;
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::front::site::{Link, Membership, OffSite, PairedSite, SiteLinks};
use roundel_service::method::Outcome;
use roundel_service::program::slot;
use roundel_wire::jsonrpc::{Dest, Request};

use super::definition::SiteBoards;
use super::{SiteLink, Sites};

impl Sites<'_> {
    /// Passes on a frame for the council that a link has received.
    pub fn receive_council_frame(&self, link: &SiteLink, frame: Bytes) {
        let link = describe(link);
        for front_end in self.service.front_ends().iter() {
            front_end.receive_site_frame(self.service, link, &frame);
        }
    }
}

impl SiteLinks for Sites<'_> {
    fn call<'a>(
        &'a self,
        to: (&'a SiteName, &'a Dest),
        request: &'a Request<'a>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(self.call_site(to, request, context))
    }

    fn copied_site(&self, bucket: &BucketName) -> Option<SiteName> {
        Sites::copied_site(self, bucket)
    }

    fn off_site(&self, bucket: &BucketName) -> Vec<OffSite> {
        Sites::off_site(self, bucket)
    }

    fn follow_left_out<'a>(
        &'a self,
        from: &'a BucketName,
        to: &'a BucketName,
    ) -> BoxFuture<'a, Result<bool, Failure>> {
        Box::pin(Sites::follow_left_out(self, from, to))
    }

    fn note_login(&self) -> BoxFuture<'_, ()> {
        Box::pin(Sites::note_login(self))
    }

    fn rings(&self) -> Vec<String> {
        let pairings = &self.tables().pairings;
        let hellos = pairings.values().filter_map(|it| it.hello.as_ref());
        hellos.map(|hello| hello.ring.to_string()).collect()
    }

    fn carried_groups(&self) -> BTreeSet<String> {
        Sites::carried_groups(self)
    }

    fn carry_shout(&self, group: &str, content: &Bytes) {
        Sites::carry_shout(self, group, content);
    }

    fn suggested_name(&self) -> SiteName {
        Sites::suggested_name(self)
    }

    fn identity(&self) -> Option<Identity> {
        self.dialer()?.identity()
    }

    fn paired(&self) -> Vec<PairedSite> {
        let definitions = self.definitions();
        Vec::from_iter(definitions.sites.values().map(|site| PairedSite {
            name: site.name.clone(),
            pairing: site.pairing,
        }))
    }

    fn used_pairing(&self, site: &SiteName) -> Option<Id> {
        let program = self.service.env().program.borrow().clone();
        let slot = slot(Kind::SiteBoards, site.as_str());
        let (definition, _) = program.get(slot.shelf, &slot.name)?;
        let boards: SiteBoards = serde_json::from_str(&definition.text).ok()?;
        Some(boards.pairing)
    }

    fn pairing(&self, site: &SiteName) -> Result<Id, Failure> {
        Ok(self.known_site(site)?.pairing)
    }

    fn councils(&self) -> Vec<Membership> {
        self.definitions().councils.clone()
    }

    fn council_of<'a>(&'a self, site: &'a SiteName) -> BoxFuture<'a, Result<Option<Id>, Failure>> {
        Box::pin(async {
            let site = self.known_site(site)?;
            self.refresh().await;
            let hello = self.current_hello(&site);
            Ok(hello.ok_or_else(|| self.no_link(&site))?.council)
        })
    }

    fn open_links(&self) -> Vec<Link> {
        self.links().iter().map(|link| describe(link)).collect()
    }

    fn send_frame(&self, pairing: Id, frame: Bytes) {
        if let Some(link) = self.links().iter().find(|link| link.pairing == pairing) {
            link.update(|machine| machine.send_council(frame));
        }
    }
}

fn describe(link: &SiteLink) -> Link {
    Link {
        pairing: link.pairing,
        opened: link.opened,
        council: link.with_machine(|machine| machine.peer()?.council),
    }
}
