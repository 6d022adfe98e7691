//! The exported names of [`roundel_service`].

pub use super::wrapper::Service;
pub use roundel_service::{
    Backend, DescriptionSource, DiscoverySource, Environment, Failure, MemorySource, Publisher,
    SubscribeFuture, WrittenSource, address, duplex, exchange, journal, owner, quota, relay,
    stream, update, web, zre,
};

/// The exported names of [`roundel_service::call`].
pub mod call {
    pub use roundel_service::call::{CallOptions, Channel, Client, Denial, ExecuteError};
}

/// The exported names of [`roundel_service::front::frame`].
pub mod delta {
    pub use roundel_service::front::frame::{FrameAnswer, FrameRequest, error_frame};
}

/// The exported names of [`roundel_service::http`].
pub mod http {
    pub use roundel_service::http::{caller, charge};

    /// The exported names of [`roundel_service::http::streamed`].
    pub mod streamed {
        use std::sync::LazyLock;

        use roundel_service::front::FrontEnds;

        pub use roundel_s3::wire::is_signed as is_s3;

        /// Returns whether a request must be passed to `Service::handle_stream`, and not to
        /// `Service::handle`. `authorization` is the value of that header field.
        pub fn is_streamed(authorization: Option<&str>, target: &str) -> bool {
            static ALL: LazyLock<FrontEnds> = LazyLock::new(roundel_node::front_ends);
            roundel_service::http::streamed::is_streamed(&ALL, authorization, target)
        }
    }
}

/// The exported names of [`roundel_service::method`].
pub mod method {
    pub use roundel_service::method::{
        Args, CouncilMethod, FileMethod, HistoryMethod, Later, Method, NotifyMethod, Outcome,
        Param, ProgramMethod, Run, Scope, SiteMethod, Table, Takes, Verb,
    };
}

/// The exported names of [`roundel_service::program`].
pub mod program {
    pub use roundel_service::program::{Device, device};
}

/// The exported names of [`roundel_site`].
pub mod site {
    pub use roundel_site::{Destination, Dialer, Site, SiteLink};
}

/// The exported names of [`roundel_service::upnp`].
pub mod upnp {
    pub use roundel_service::upnp::{control, device};

    /// The exported names of [`roundel_media`].
    pub mod media {
        pub use roundel_media::{UpdateId, topics};
    }
}

// Released names, kept for programs that use them.
#[doc(hidden)]
pub use self::{
    Environment as Facts, SubscribeFuture as Granting, http::caller, upnp::control, upnp::device,
};
