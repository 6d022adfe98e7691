//! etcd's v3 API over the strong keys.
//!
//! A transport decodes a request, identifies its sender with `Session::open`, and passes
//! the message to a method of the session. Calls reach the board through
//! [`Service::execute`](roundel_service::Service::execute), so scopes, limits, counters and
//! triggers apply as for JSON-RPC. The transport charges a request while it arrives, and each
//! encoded response before it awaits anything.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`wire`] | the wire format |
//! | `transport` | gRPC and the JSON gateway |
//! | `session` | tokens, Authenticate, and the way to the board |
//! | `kv`, `lease`, `watch` | the services of these names |
//! | `status` | MemberList, Status and Alarm |
//! | `request`, `response` | conversions between etcd's messages and the board's types |
//! | `error` | status codes, and etcd's texts for errors |

mod error;
mod kv;
mod lease;
mod request;
mod response;
mod session;
mod status;
mod transport;
mod watch;
pub mod wire;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use roundel_service::Service;
use roundel_service::front::{FrontEnd, GrpcHandler, StreamRoute};
use roundel_service::http::guard::check_head;
use roundel_service::http::path::path;
use roundel_service::principal::Refusal;
use roundel_service::stream::{StreamAnswer, StreamRequest};

/// The state of etcd's API on one board.
#[derive(Default)]
pub struct EtcdFrontEnd {
    watches: Arc<watch::Hub>,
    is_disabled: AtomicBool,
}

impl FrontEnd for EtcdFrontEnd {
    fn stream_routes(&self) -> &'static [StreamRoute] {
        const GATEWAY: StreamRoute = StreamRoute {
            guards_response: true,
            ..StreamRoute::new(
                |_, target| transport::is_gateway_path(path(target)),
                |service, request| Box::pin(handle_gateway(service, request)),
            )
        };
        &[GATEWAY]
    }

    fn grpc_handler(&self) -> Option<GrpcHandler> {
        Some(|service, request| {
            Box::pin(async { EtcdServer::of(service).handle_grpc(request).await })
        })
    }
}

/// etcd's API on one board.
pub struct EtcdServer<'a> {
    service: &'a Service,
    state: &'a EtcdFrontEnd,
}

impl<'a> EtcdServer<'a> {
    /// Returns the part of a service that has the [`EtcdFrontEnd`].
    pub fn of(service: &'a Service) -> Self {
        let state = service.front_ends().get();
        EtcdServer { service, state }
    }
}

async fn handle_gateway(
    service: &Service,
    request: StreamRequest,
) -> Result<StreamAnswer, Refusal> {
    let fields = check_head(service, &request.head)?;
    Ok(match service.redirect_port_80(&request.head, fields) {
        Some(redirect) => redirect.into(),
        None => EtcdServer::of(service).handle_gateway(request).await,
    })
}
