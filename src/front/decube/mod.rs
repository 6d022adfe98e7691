//! Deltas: foreign peers merge their state with the ring's, in DeCube's wire format.
//!
//! Both ways in, frames and `/crdt/delta`, make their calls through the typed entry, so the rights,
//! limits and triggers of the built-in methods apply.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`wire`] | the wire format |
//! | `frame` | authenticates and answers one frame |
//! | `apply` | checks deltas, and applies them |
//! | `sync` | pages of signed deltas, Merkle roots, and the rate of syncs |
//! | `error` | errors as JSON-RPC codes |
//! | `resource` | the HTTP resource |

mod apply;
mod error;
mod frame;
mod resource;
mod sync;
pub mod wire;

use roundel_script::BoxFuture;
use roundel_security::identity::Identity;
use roundel_service::Service;
use roundel_service::front::{Audience, FrameHandler, FrontEnd, Resources, Route};

/// The state of the exchange with foreign peers on one board.
#[derive(Default)]
pub struct DeCubeFrontEnd {
    syncs: sync::SyncState,
}

impl FrontEnd for DeCubeFrontEnd {
    fn routes(&self) -> &'static [Route] {
        &[Route {
            matches: |_, path| path == "/crdt/delta",
            handle: |service, request, fields, principal| {
                Box::pin(async {
                    Deltas::of(service)
                        .handle_deltas(request, fields, principal)
                        .await
                })
            },
            audience: Audience::LimitedTokens,
            serves_port_80: false,
        }]
    }

    fn frame_handler(&self) -> Option<FrameHandler> {
        Some(|service, request, arrival| {
            Box::pin(async { Deltas::of(service).handle_frame(request, arrival).await })
        })
    }

    fn start(&self, service: Service, resources: &Resources<'_>) -> Option<BoxFuture<'static, ()>> {
        let signer = Identity::from_pkcs8(resources.identity).expect("the node has read this key");
        Deltas::of(&service).sign_deltas_with(Box::new(signer));
        None
    }
}

/// The exchange of deltas on one board.
pub struct Deltas<'a> {
    service: &'a Service,
    state: &'a DeCubeFrontEnd,
}

impl<'a> Deltas<'a> {
    /// Returns the part of a service that has the [`DeCubeFrontEnd`].
    pub fn of(service: &'a Service) -> Self {
        let state = service.front_ends().get();
        Deltas { service, state }
    }
}
