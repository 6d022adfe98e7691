//! Turns the head of a request, over HTTP/1 or HTTP/2, into the service's values.

use bytes::Bytes;
use hyper::header::HeaderMap;

use roundel_base::endpoint::SocketAddr;
use roundel_service::exchange::{Fields, Request, Transport};
use roundel_service::http::proxy::is_proxy_field;
use roundel_service::stream::Headers;

/// The remote and local addresses of a connection, and what is known about its client.
#[derive(Clone, Copy)]
pub(super) struct ConnectionInfo {
    pub(super) from: SocketAddr,
    pub(super) local: SocketAddr,
    pub(super) secure: bool,
    pub(super) is_privileged: bool,
}

/// Builds a request from its head, without the body. `note_forwarded` gets one from a proxy.
pub(super) fn request_of(
    head: &hyper::http::request::Parts,
    info: ConnectionInfo,
    note_forwarded: impl FnOnce(&mut Request),
) -> Request {
    let fields = head.headers.iter();
    let mut fields = Fields::collect(fields.map(|(name, v)| (name.as_str(), v.as_bytes())));
    // The absolute form names the host in place of the header (RFC 9112 §3.2.2).
    if let (Ok(fields), Some(authority)) = (&mut fields, head.uri.authority()) {
        fields.host = Some(authority.as_str().to_owned());
    }
    let target = match head.uri.path_and_query() {
        Some(target) if target.as_str().starts_with('/') => target.as_str().to_owned(),
        // `Display` adds the slash that the absolute form may omit.
        Some(target) => target.to_string(),
        None => head.uri.path().to_owned(),
    };
    let mut request = Request {
        method: head.method.as_str().to_owned(),
        target,
        minor: u8::from(head.version != hyper::Version::HTTP_10),
        fields,
        body: Bytes::new(),
        from: info.from,
        local: info.local,
        secure: info.secure,
        is_privileged: info.is_privileged,
        transport: Transport::Tcp,
    };
    if head
        .headers
        .keys()
        .any(|name| is_proxy_field(name.as_str()))
    {
        note_forwarded(&mut request);
    }
    request
}

/// Copies all header fields.
pub(super) fn headers_of(fields: &HeaderMap) -> Headers {
    let decode = |bytes: &[u8]| match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().copied().map(char::from).collect(),
    };
    let fields = fields.iter();
    let fields = fields.map(|(name, value)| (name.as_str().to_owned(), decode(value.as_bytes())));
    Headers(fields.collect())
}
