//! The trait by which a front end registers its routes, methods, problems and upkeep.
//!
//! The core knows no front end. `node/front` has their list, and each is a crate in `src/front/`.
//! In turn, a front end may use only what this crate makes public.
//!
//! | Module | Purpose |
//! |---|---|
//! | `route` | HTTP routes |
//! | [`frame`] | the frames of foreign peers, as the listener passes them on |
//! | [`site`] | links to other rings, as the core and the council see them |

pub mod frame;
pub mod portable;
mod route;
pub mod site;

use std::any::Any;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;

use roundel_proto::ssdp::SharedDevice;
use roundel_script::BoxFuture;
use roundel_wire::jsonrpc::Code;

use crate::duplex::{DuplexAnswer, DuplexBody};
use crate::health::Report;
use crate::method::Method;
use crate::quota::Arrival;
use crate::stream::StreamRequest;
use crate::{Failure, Service};
use frame::{FrameAnswer, FrameRequest, error_frame};
use site::{Link, SiteLinks};

pub use route::{Audience, Route, StreamRoute};

/// Answers a request that arrived over HTTP/2.
pub type GrpcHandler = fn(&Service, StreamRequest) -> BoxFuture<'_, DuplexAnswer>;
/// Answers a frame of a foreign peer.
pub type FrameHandler = fn(&Service, FrameRequest, Arrival) -> BoxFuture<'_, FrameAnswer>;

/// An optional part of a board. The value holds its state, which its handlers find again with
/// [`FrontEnds::get`]. It implements only the methods that it needs.
#[expect(unused_variables, reason = "the names document the arguments")]
pub trait FrontEnd: Any + Send + Sync {
    /// Returns the routes whose requests are read whole, and authenticated by the core.
    fn routes(&self) -> &'static [Route] {
        &[]
    }

    /// Returns the routes whose bodies are streamed.
    fn stream_routes(&self) -> &'static [StreamRoute] {
        &[]
    }

    /// Returns the handler of all requests over HTTP/2.
    fn grpc_handler(&self) -> Option<GrpcHandler> {
        None
    }

    /// Returns the handler of all frames of foreign peers.
    fn frame_handler(&self) -> Option<FrameHandler> {
        None
    }

    /// Returns the rows of its methods, one list for each file.
    fn methods(&self) -> &'static [&'static [Method]] {
        &[]
    }

    /// Answers a request of another board, if its [`Topic`](crate::Topic) is that of
    /// this front end.
    fn answer_board(&self, service: &Service, request: &[u8]) -> Option<Bytes> {
        None
    }

    /// Adds its problems to the ring's list.
    fn add_problems(&self, service: &Service, report: &mut Report) {}

    /// Is called before the first request. Returns the upkeep, which runs from the time when the
    /// store is open until the board stops. It must not wake while the feature is unused.
    fn start(&self, service: Service, resources: &Resources<'_>) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Returns the links to other rings, if this front end provides them.
    fn site_links<'a>(&self, service: &'a Service) -> Option<Box<dyn SiteLinks + 'a>> {
        None
    }

    /// Receives a frame that another ring has sent with [`SiteLinks::send_frame`].
    fn receive_site_frame(&self, service: &Service, link: Link, frame: &Bytes) {}
}

/// The resources that the node passes to a front end when it starts.
pub struct Resources<'a> {
    /// The board's identity key, as a PKCS#8 document.
    pub identity: &'a [u8],
    /// The address at which the board listens for other rings.
    pub site_address: SocketAddr,
    /// The random seed of this run.
    pub seed: [u8; 32],
    /// Signals that the board has stored something, or that its ring has changed.
    pub changes: watch::Receiver<()>,
    /// Whether the ring may have files.
    pub raised: watch::Receiver<bool>,
    /// Passes the state of a second UPnP device to SSDP.
    pub announce: Arc<dyn Fn(&SharedDevice) + Send + Sync>,
}

/// The front ends of a service. Of two that match a request, the earlier one gets it.
#[derive(Default)]
pub struct FrontEnds {
    all: Vec<Box<dyn FrontEnd>>,
    routes: Vec<&'static Route>,
    stream_routes: Vec<&'static StreamRoute>,
}

impl FrontEnds {
    /// Adds a front end.
    pub fn with<F: FrontEnd + Default>(mut self) -> Self {
        let front_end = F::default();
        self.routes.extend(front_end.routes());
        self.stream_routes.extend(front_end.stream_routes());
        self.all.push(Box::new(front_end));
        self
    }

    /// Returns the front ends in their order.
    pub fn iter(&self) -> impl Iterator<Item = &dyn FrontEnd> {
        self.all.iter().map(Box::as_ref)
    }

    /// Returns the state of a front end.
    ///
    /// # Panics
    /// If it was not added. Its handlers run only if it was.
    pub fn get<F: FrontEnd>(&self) -> &F {
        let found = self
            .iter()
            .find_map(|front_end| (front_end as &dyn Any).downcast_ref());
        found.expect("the front end is registered")
    }

    /// Returns the route of a streamed request. `authorization` is that header field's value.
    pub fn stream_route(
        &self,
        authorization: Option<&str>,
        target: &str,
    ) -> Option<&'static StreamRoute> {
        let mut routes = self.stream_routes.iter().copied();
        routes.find(|route| (route.matches)(authorization, target))
    }

    pub(crate) fn route(&self, method: &str, path: &str) -> Option<&'static Route> {
        let mut routes = self.routes.iter().copied();
        routes.find(|route| (route.matches)(method, path))
    }
}

impl Service {
    /// Returns the front ends that the service was created with.
    pub fn front_ends(&self) -> &FrontEnds {
        &self.shared.front_ends
    }

    /// Returns the links to other rings, if a front end provides them.
    pub fn site_links(&self) -> Option<Box<dyn SiteLinks + '_>> {
        self.front_ends()
            .iter()
            .find_map(|front_end| front_end.site_links(self))
    }

    /// Handles a request that arrived over HTTP/2. No request makes this panic.
    pub async fn handle_grpc(&self, request: StreamRequest) -> DuplexAnswer {
        let handler = self.front_ends().iter().find_map(FrontEnd::grpc_handler);
        match handler {
            Some(handle) => handle(self, request).await,
            None => DuplexAnswer {
                status: 404,
                headers: Vec::new(),
                body: DuplexBody::Empty,
            },
        }
    }

    /// Answers a frame within the limits of its source. No frame makes this panic.
    pub async fn handle_frame(&self, request: FrameRequest, arrival: Arrival) -> FrameAnswer {
        let handler = self.front_ends().iter().find_map(FrontEnd::frame_handler);
        match handler {
            Some(handle) => handle(self, request, arrival).await,
            None => FrameAnswer {
                bytes: error_frame(request.frame.version, &not_served()),
                is_authenticated: false,
            },
        }
    }
}

pub(crate) fn not_served() -> Failure {
    let reason = "this program was built without that feature; use a board that has it";
    Failure::new(Code::MethodNotFound, reason)
}
