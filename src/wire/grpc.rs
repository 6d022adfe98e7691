//! gRPC's status codes.

/// The outcome of a call. The discriminant is the number in the trailer `grpc-status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Code {
    /// The call succeeded.
    Ok = 0,
    /// The client abandoned the call.
    Cancelled = 1,
    /// An error that has no better code.
    Unknown = 2,
    /// The request is wrong, whatever the state of the store.
    InvalidArgument = 3,
    /// The client's timeout elapsed. A write may still take effect.
    DeadlineExceeded = 4,
    /// The request names something that does not exist.
    NotFound = 5,
    /// The request creates something that exists.
    AlreadyExists = 6,
    /// The caller lacks the right.
    PermissionDenied = 7,
    /// A limit is reached.
    ResourceExhausted = 8,
    /// The state must change before the request can succeed.
    FailedPrecondition = 9,
    /// The call lost against a concurrent one.
    Aborted = 10,
    /// A number is outside the range that is currently valid.
    OutOfRange = 11,
    /// The call or one of its options is not served.
    Unimplemented = 12,
    /// The server broke one of its own invariants.
    Internal = 13,
    /// A temporary failure. Clients retry, also at another endpoint.
    Unavailable = 14,
    /// Stored data is damaged.
    DataLoss = 15,
    /// The credentials are missing or invalid.
    Unauthenticated = 16,
}

impl Code {
    /// The HTTP status with which the JSON gateway reports this code.
    #[must_use]
    pub fn http_status(self) -> u16 {
        match self {
            Self::Ok => 200,
            Self::InvalidArgument | Self::FailedPrecondition | Self::OutOfRange => 400,
            Self::Unauthenticated => 401,
            Self::PermissionDenied => 403,
            Self::NotFound => 404,
            Self::Cancelled => 408,
            Self::AlreadyExists | Self::Aborted => 409,
            Self::ResourceExhausted => 429,
            Self::Unknown | Self::Internal | Self::DataLoss => 500,
            Self::Unimplemented => 501,
            Self::Unavailable => 503,
            Self::DeadlineExceeded => 504,
        }
    }
}
