//! Responses over HTTP/2: they end with trailers, and may begin before their request has ended.
//!
//! The request is a [`StreamRequest`](crate::stream::StreamRequest). Until the service has returned
//! its answer, the runtime enforces the minimum rate on the request's body. From then on the client
//! may be silent for as long as it answers pings, so the service must itself limit the time for a
//! message that has begun.
//!
//! The runtime drops the service's future, or its [`Frames`], when the client resets the stream or
//! the connection ends. It charges each open stream to its source (`quota`): the head, bytes that
//! the service has not read yet, and small messages that the client has not read yet. The service
//! charges the bytes that it collects, and passes each message through
//! [`Quota::hold_answer`](crate::quota::Quota::hold_answer).
//!
//! Source: RFC 9113 §8.1.

use std::borrow::Cow;
use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;

/// Header or trailer fields, with lower-case names. The runtime leaves out an invalid field.
pub type FieldList = Vec<(&'static str, Cow<'static, str>)>;

/// The next frame of a response.
pub type FrameFuture<'a> = Pin<Box<dyn Future<Output = Frame> + Send + 'a>>;

/// A response over HTTP/2.
pub struct DuplexAnswer {
    /// The HTTP status.
    pub status: u16,
    /// The header fields.
    pub headers: FieldList,
    /// What follows the header fields.
    pub body: DuplexBody,
}

/// What follows the header fields of a [`DuplexAnswer`].
pub enum DuplexBody {
    /// Nothing: the header fields end the stream. gRPC calls this Trailers-Only.
    Empty,
    /// A complete body, and its trailers if there are any.
    Whole(Bytes, FieldList),
    /// Frames that may be far apart. The header fields are sent at once.
    Frames(Box<dyn Frames>),
}

/// A part of a response's body.
pub enum Frame {
    /// Bytes of the body.
    Data(Bytes),
    /// The trailers, which end the stream.
    Trailers(FieldList),
}

/// A response body that is produced on demand. It usually owns the request's body.
pub trait Frames: Send {
    /// Returns the next frame. It is called only when the client has room for the previous one, so
    /// a slow client causes no queue. It is not called again after the trailers.
    fn next(&mut self) -> FrameFuture<'_>;
}
