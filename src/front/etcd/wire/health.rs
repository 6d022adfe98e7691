//! The messages of `grpc.health.v1.Health`.
//!
//! Source: gRPC's "Health Checking Protocol".

use super::schema::{Field, Kind, Message, Schema, enumerations, kind, messages};

messages! {
    /// Asks whether a service can answer calls.
    HealthCheckRequest {
        /// The service's name; empty for the whole server.
        1 service: String = string,
    }

    /// The answer to a [`HealthCheckRequest`].
    HealthCheckResponse {
        /// A [`ServingStatus`].
        1 status: i32 = enumeration(ServingStatus),
    }
}

enumerations! {
    /// The health of a service.
    ServingStatus {
        /// Not sent.
        0 "UNKNOWN" Unknown,
        /// Calls succeed.
        1 "SERVING" Serving,
        /// Calls fail.
        2 "NOT_SERVING" NotServing,
        /// A watch names a service that does not exist.
        3 "SERVICE_UNKNOWN" ServiceUnknown,
    }
}
