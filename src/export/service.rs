//! The exported names of [`roundel_service`].

pub use roundel_service::{
    Backend, DescriptionSource, DiscoverySource, Environment, Failure, MemorySource, Publisher,
    SubscribeFuture, WrittenSource, address, call, delta, duplex, exchange, http, journal, method,
    owner, program, quota, relay, site, stream, update, upnp, web, zre,
};

pub use super::wrapper::Service;

// Released names, kept for programs that use them.
#[doc(hidden)]
pub use self::{
    Environment as Facts, SubscribeFuture as Granting, http::caller, upnp::control, upnp::device,
};
