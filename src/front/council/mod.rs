//! The ring's part in a council: its methods, and the tasks that run `src/front/council/machine`.
//!
//! A definition of the program names the council, so every board knows of it. One board *drives*:
//! it runs the state machine, and stores its rows in the strong keys. The other boards pass it the
//! frames of their links and the queries of their clients. Clients wait at their own board.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`wire`] | the wire format |
//! | [`machine`] | the state machines, which have no I/O |
//! | `state` | the council's state on this board |
//! | `page` | selects entries for a read or a watch, and renders them |
//! | `exchange` | the requests between the boards of the ring |
//! | `driver` | chooses the driving board, and runs the machine there |
//! | `store` | the machine's rows in the strong keys |
//! | `seat` | keeps the keys of the ring's seat current |
//! | `report`, `problem` | the result of `get_council`; the problems for `status` |
//! | `entry`, `membership` | the JSON-RPC methods |
//! | `decision` | waits for a change to be decided, and explains its outcome |
//!
//! The council's keys have their own namespace, because clients may already use any prefix of the
//! ring's keys.

mod decision;
mod driver;
pub mod entry;
mod exchange;
pub mod machine;
pub mod membership;
pub mod page;
pub mod problem;
pub mod report;
mod seat;
mod state;
mod store;
pub mod wire;

pub use state::CouncilFrontEnd;

use std::future::pending;

use bytes::Bytes;

use roundel_script::BoxFuture;
use roundel_service::context::CallContext;
use roundel_service::front::site::{Link, SiteLinks};
use roundel_service::front::{FrontEnd, Resources};
use roundel_service::health::Report;
use roundel_service::method::{Method, Outcome, Part};
use roundel_service::{Failure, Service, race};

impl FrontEnd for CouncilFrontEnd {
    fn methods(&self) -> &'static [&'static [Method]] {
        &[entry::METHODS, report::METHODS, membership::METHODS]
    }

    fn answer_board(&self, service: &Service, request: &[u8]) -> Option<Bytes> {
        CouncilDriver::of(service).answer_council_request(request)
    }

    fn add_problems(&self, service: &Service, report: &mut Report) {
        report.add_all(CouncilDriver::of(service).problems());
    }

    fn start(&self, service: Service, _: &Resources<'_>) -> Option<BoxFuture<'static, ()>> {
        Some(upkeep(service))
    }

    fn receive_site_frame(&self, service: &Service, link: Link, frame: &Bytes) {
        CouncilDriver::of(service).receive_council_frame(&link, frame.clone());
    }
}

/// Takes this board's part in each council that its ring enters, until the board stops.
pub fn upkeep(service: Service) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (driver, mut program) = (CouncilDriver::of(&service), service.env().program.clone());
        while program.has_changed().is_ok() {
            let council = driver.council_id();
            let ended = async {
                while program.changed().await.is_ok() && driver.council_id() == council {}
            };
            let running = async {
                if let Some(id) = council {
                    Box::pin(driver.run_council(id)).await;
                }
                pending().await
            };
            race(ended, running).await;
        }
    })
}

/// This board's part in the ring's council.
pub struct CouncilDriver<'a> {
    service: &'a Service,
    sites: Box<dyn SiteLinks + 'a>,
    state: &'a CouncilFrontEnd,
}

impl<'a> CouncilDriver<'a> {
    /// Returns the part of a service that has the [`CouncilFrontEnd`], and links to sites.
    pub fn of(service: &'a Service) -> Self {
        CouncilDriver {
            service,
            sites: service
                .site_links()
                .expect("a council needs links to sites"),
            state: service.front_ends().get(),
        }
    }
}

impl<'a> Part<'a> for CouncilDriver<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        CouncilDriver::of(service)
    }
}

/// Refuses the dry run of a change.
fn refuse_dry_run(context: &CallContext) -> Outcome<()> {
    let reason = "a change of the council has no dry run; run it for real";
    (context.dry.as_ref()).map_or(Ok(()), |_| Err(Failure::params(reason)))
}
