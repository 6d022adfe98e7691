//! One HTTP exchange on an open stream.

use std::error::Error;
use std::io;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::HeaderMap;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_LENGTH, HeaderName, TRANSFER_ENCODING};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use roundel_wire::device::{BODY_BYTES_MAX, content};

use super::DeviceError;

/// Bytes of a response's head.
const HEAD_BYTES_MAX: usize = 64 * 1_024;

/// A response as it came.
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl Response {
    /// The values of the headers of a name.
    pub(super) fn values(&self, name: &HeaderName) -> impl Iterator<Item = String> {
        let values = self.headers.get_all(name).into_iter();
        values.map(|value| content::text(value.as_bytes(), ""))
    }

    /// The same, joined by commas (RFC 9110 §5.3).
    pub(super) fn header(&self, name: &HeaderName) -> String {
        self.values(name).collect::<Vec<_>>().join(", ")
    }
}

/// Writes `request` and waits for all of the response. The caller bounds the time.
///
/// hyper changes the letter case of header names, so it only reads here: it is given a stand-in
/// with the same method, and what it writes is discarded.
pub(super) async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send,
    method: &str,
    request: &[u8],
) -> Result<Response, DeviceError> {
    let (reader, mut writer) = tokio::io::split(stream);
    let (mut sender, connection) = http1::Builder::new()
        .max_buf_size(HEAD_BYTES_MAX)
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .handshake(TokioIo::new(tokio::io::join(reader, tokio::io::sink())))
        .await
        .map_err(broken)?;
    let stand_in = hyper::Request::builder().method(method);
    let stand_in = stand_in.body(Empty::<Bytes>::new()).map_err(broken)?;
    let response = sender.send_request(stand_in);
    let write = async {
        // A device may answer and close before it has read the body, so the response decides.
        if writer.write_all(request).await.is_ok() {
            let _ = writer.flush().await;
        }
    };
    let drive = async {
        // hyper must have the stand-in before a response can arrive. Its error is the response's.
        let _ = tokio::join!(biased; connection, write);
        std::future::pending().await
    };
    tokio::select! {
        read = async { read(response.await.map_err(broken)?).await } => read,
        never = drive => never,
    }
}

async fn read(response: hyper::Response<hyper::body::Incoming>) -> Result<Response, DeviceError> {
    let (head, mut frames) = response.into_parts();
    let headers = head.headers;
    let is_framed = headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING);
    let mut body = Vec::new();
    while let Some(frame) = frames.frame().await {
        let data = match frame {
            Ok(frame) => frame.into_data().unwrap_or_default(),
            // Small servers end a body by closing the socket, without TLS's close_notify.
            Err(error) if !is_framed && is_unexpected_end(&error) => break,
            Err(error) => return Err(broken(error)),
        };
        if body.len() + data.len() > BODY_BYTES_MAX {
            return Err(DeviceError::Unusable("it answered more than 64 KiB".into()));
        }
        body.extend_from_slice(&data);
    }
    Ok(Response {
        status: head.status.as_u16(),
        headers,
        body,
    })
}

fn is_unexpected_end(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|it| it.downcast_ref::<io::Error>());
    cause.is_some_and(|it| it.kind() == io::ErrorKind::UnexpectedEof)
}

fn broken(error: impl Error) -> DeviceError {
    DeviceError::Unanswered(format!("the exchange broke off: {error}"))
}
