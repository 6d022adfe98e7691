//! Sites: pairing with other rings, their rights, calls across links, and copies.
//!
//! Sites and copies are definitions of the program, so every board knows them. One board of a ring
//! has the link to a site. It makes the copies, and the other boards forward calls to it.
//! [`net`] owns the connections, and runs the tasks of each link.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`net`] | the connections |
//! | [`wire`] | the wire format |
//! | [`machine`] | the state machines, which have no I/O |
//! | `definition` | sites and copies as the program stores them |
//! | [`method`], `params`, [`result`] | the JSON-RPC methods and their types |
//! | `pairing`, `copy` | the work of those methods; `pairing` also answers greetings |
//! | `link` | a link as its tasks share it |
//! | `session` | opens and closes links, keeps their hellos current, and passes shouts on |
//! | `request` | calls at a site, and the requests of a site |
//! | `answer` | the requests of a site's copies and restores |
//! | `copier` | runs the passes of a link's copies when they are due |
//! | `ring` | the copy of a whole ring, as a list of such copies |
//! | `rate` | the limit on a link's rate, and the time that a copy has left |
//! | `state` | the links and the status of copies on this board |
//! | `view` | what this board knows of all links of its ring; which board dials |
//! | `progress` | measures the speed of copies, and notices those that have stalled |
//! | `report` | the result of `get_sites`, and the problems for `status` |
//! | `interface` | what the core and the council may use |

mod answer;
mod copier;
mod copy;
mod definition;
mod interface;
mod link;
pub mod machine;
pub mod method;
mod migrate;
pub mod net;
mod pairing;
mod params;
pub mod problem;
mod progress;
mod rate;
mod report;
mod request;
pub mod result;
mod ring;
mod session;
mod state;
mod view;
pub mod wire;

use roundel_script::BoxFuture;
use roundel_service::Service;
use roundel_service::front::site::SiteLinks;
use roundel_service::front::{FrontEnd, Resources};
use roundel_service::health::Report;
use roundel_service::method::{Method, Part};

pub use definition::Site;
pub use link::SiteLink;
pub use migrate::Protocol;
pub use state::{Destination, Dialer, SiteFrontEnd};

impl FrontEnd for SiteFrontEnd {
    fn methods(&self) -> &'static [&'static [Method]] {
        &[method::METHODS]
    }

    fn add_problems(&self, service: &Service, report: &mut Report) {
        Sites::of(service).add_problems(report);
    }

    fn start(&self, service: Service, resources: &Resources<'_>) -> Option<BoxFuture<'static, ()>> {
        let settings = net::Settings {
            listen: resources.site_address,
            document: resources.identity.to_vec().into(),
        };
        Some(net::supervisor(service, settings))
    }

    fn site_links<'a>(&self, service: &'a Service) -> Option<Box<dyn SiteLinks + 'a>> {
        Some(Box::new(Sites::of(service)))
    }
}

/// The sites of a ring, as one board serves them.
pub struct Sites<'a> {
    service: &'a Service,
    state: &'a SiteFrontEnd,
}

impl<'a> Sites<'a> {
    /// Returns the part of a service that has the [`SiteFrontEnd`].
    pub fn of(service: &'a Service) -> Self {
        let state = service.front_ends().get();
        Sites { service, state }
    }
}

impl<'a> Part<'a> for Sites<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        Sites::of(service)
    }
}
