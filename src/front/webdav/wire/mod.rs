//! WebDAV: its header fields, the documents of its requests, and its responses.
//!
//! Source: RFC 4918; RFC 4331 (quota); RFC 7616 (Digest) and RFC 7617 (Basic).

pub mod credentials;
pub mod header;
pub mod request;
pub mod response;

/// The path below which the buckets are served.
pub const ROOT: &str = roundel_wire::mdns::DRIVE_PATH;
/// The namespace of WebDAV's own elements.
pub const DAV: &str = "DAV:";

/// The reason why a request is malformed, with the next step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub String);

fn malformed<T>(reason: impl Into<String>) -> Result<T, Malformed> {
    Err(Malformed(reason.into()))
}
