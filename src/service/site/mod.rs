//! Sites: pairing with other rings, their rights, calls across links, and copies.
//!
//! Sites and copies are definitions of the program, so every board knows them. One board of a ring
//! has the link to a site. It makes the copies, and the other boards forward calls to it.
//! `runtime/site` owns the connections, and runs the tasks of each link.
//!
//! | Module | Purpose |
//! |---|---|
//! | `definition` | sites and copies as the program stores them |
//! | `method`, `pairing`, `copy` | the JSON-RPC methods; `pairing` also answers greetings |
//! | `link` | a link as its tasks share it |
//! | `session` | opens and closes links, keeps their hellos current, and passes shouts on |
//! | `request` | calls at a site, and the requests of a site |
//! | `copier` | runs the passes of a link's copies when they are due |
//! | `state` | the links and the status of copies on this board |
//! | `view` | what this board knows of all links of its ring; which board dials |
//! | `progress` | notices copies that have stalled |
//! | `report` | the result of `get_sites`, and the problems for `status` |
//!
//! Sites and the council are generic over the board's handle. A trait object would save nothing:
//! the program has one type of handle, so they are compiled once either way.

mod copier;
mod copy;
pub(crate) mod definition;
mod link;
pub(crate) mod method;
mod pairing;
mod progress;
mod report;
mod request;
pub(crate) mod session;
mod state;
mod view;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_wire::site::{Address, Greeting, Request, Verdict};

use crate::host::{Host, delegate};
use crate::{Failure, Service};

pub use definition::Site;
pub use link::SiteLink;
pub(crate) use state::SiteState;
pub use state::{Destination, Dialer};

/// The sites of a ring, as one board serves them.
pub(crate) struct Sites<'a> {
    host: Host<'a>,
    pub(crate) state: &'a SiteState,
}

impl Service {
    pub(crate) fn sites(&self) -> Sites<'_> {
        let (host, state) = (Host::new(self), &self.shared.sites);
        Sites { host, state }
    }

    delegate! { pub, sites:
        /// Runs passes for as long as the link exists.
        async fn copy_from_site(link: &SiteLink);
        /// Judges the greeting of the board with this id.
        async fn greet_site(board: Id, greeting: Greeting) -> (Verdict, Option<Id>);
        /// Serves a request of a site, and passes the response to its link.
        async fn answer_site(link: Arc<SiteLink>, number: u32, request: Request);
        /// Returns the settings of a pairing, if it still exists.
        fn site(pairing: Id) -> Option<Site>;
        /// Returns whether the ring has any site.
        fn has_sites() -> bool;
        /// Returns whether a site is expected to dial this ring's boards.
        fn expects_sites() -> bool;
        /// Records why this board cannot listen for sites, or that it can.
        fn report_site_port(error: Option<String>);
        /// Registers a link whose greeting was accepted.
        async fn open_site_link(pairing: Id, from: (Id, IpAddr)) -> Result<Arc<SiteLink>, Failure>;
        /// Closes a link, and records that it has ended.
        fn close_site_link(link: &Arc<SiteLink>);
        /// Records why an attempt to link with a site failed, or why its link ended.
        fn report_site_error(pairing: Id, error: String);
        /// Sends changed hellos and stores the site's boards.
        async fn maintain_site_link(link: &SiteLink);
        /// Returns the link to the site that this ring serves under a ticket.
        fn served_link(ticket: Id) -> Option<Arc<SiteLink>>;
        /// Returns the limit in bytes per second on the streams of a site that this ring serves.
        fn served_rate(pairing: Id) -> Option<u64>;
        /// Returns the addresses of a site, if this ring has invited others through it.
        fn server_addresses(pairing: Id) -> Option<Vec<Address>>;
        /// Returns the ZRE groups whose shouts are carried to any site.
        fn carried_groups() -> BTreeSet<String>;
        /// Sends a shout of this LAN to the sites that this board is linked with.
        fn carry_shout(group: &str, content: &Bytes);
        /// Repeats a site's shout on this LAN.
        async fn repeat_shout(link: &SiteLink, group: String, content: Bytes);
        /// Gives the service the means to reach other sites.
        fn reach_sites_with(dialer: Arc<dyn Dialer>);
        /// Keeps this board's knowledge current, and raises the event `site` for each new problem.
        async fn monitor_sites();
        /// Returns the outside ports that the owner wants the router to forward.
        #[doc(hidden)]
        fn mapped_ports() -> BTreeSet<u16>;
        /// Records why the router does not forward a port.
        #[doc(hidden)]
        fn report_port_mapping(port: u16, error: Option<String>);
        /// Returns the ring's id and its online boards, unless this board cannot take links.
        #[doc(hidden)]
        async fn online_ring() -> Option<(String, BTreeSet<Id>)>;
        /// Returns the pairings that this ring dials, each with its addresses as text.
        fn dialled_sites() -> BTreeSet<(Id, Vec<String>)>;
        /// Returns where to dial a site, if it is this board's turn and no other board has a link.
        async fn turn_to_dial(pairing: Id) -> Option<Destination>;
    }
}
