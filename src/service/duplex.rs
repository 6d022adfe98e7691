//! Responses over HTTP/2: they end with trailers, and may begin before their request has ended.
//!
//! The request is a [`StreamRequest`](crate::stream::StreamRequest). Until the service has returned
//! its answer, the runtime enforces the minimum rate on the request's body. From then on the client
//! may be silent for as long as it answers pings, so the service must itself limit the time for a
//! message that has begun.
//!
//! The service's future runs to its end even if the client resets the stream or the connection
//! ends; [`Frames`] are dropped then. The runtime charges each stream to its source (`quota`): the
//! head, bytes that the service has not read yet, and small messages that the client has not read
//! yet. The service charges the bytes that it collects, and passes each message through
//! [`Quota::hold_answer`](crate::quota::Quota::hold_answer).
//!
//! Source: RFC 9113 §8.1.

use std::borrow::Cow;
use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;

use roundel_wire::grpc::Code;

use crate::quota::StreamRefusal;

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
    /// The body and the trailers.
    pub body: DuplexBody,
}

/// The body and the trailers of a [`DuplexAnswer`].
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
    /// Returns the next frame. It is called only while at most 16 KiB of earlier frames are unsent,
    /// so a slow client causes no queue. It is not called again after the trailers.
    fn next(&mut self) -> FrameFuture<'_>;
}

impl StreamRefusal {
    /// Returns the gRPC trailers that end a stream for this reason.
    pub fn trailers(self) -> FieldList {
        let code = match self {
            StreamRefusal::Fields => Code::InvalidArgument,
            // After any other code, etcd's Go client gives a watch up for good.
            StreamRefusal::OpenStreams | StreamRefusal::Calls | StreamRefusal::Stopping => {
                Code::Unavailable
            }
        };
        vec![
            ("grpc-status", (code as u8).to_string().into()),
            ("grpc-message", self.to_string().into()),
        ]
    }
}

impl From<StreamRefusal> for DuplexAnswer {
    fn from(refusal: StreamRefusal) -> Self {
        let mut headers = refusal.trailers();
        headers.push(("content-type", "application/grpc".into()));
        DuplexAnswer {
            status: 200,
            headers,
            body: DuplexBody::Empty,
        }
    }
}
