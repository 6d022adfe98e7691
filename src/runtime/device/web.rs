//! One HTTP exchange on an open stream.

use std::error::Error;

use bytes::Bytes;
use http_body_util::Empty;
use hyper::HeaderMap;
use hyper::client::conn::http1;
use hyper::header::HeaderName;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use roundel_wire::device::{BODY_BYTES_MAX, content};

use super::DeviceError;
use crate::client::{ReceiveError, receive};

/// Maximum size of a response's head.
const HEAD_BYTES_MAX: usize = 64 * 1_024;

/// A response as received, not yet decoded.
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl Response {
    /// Returns the values of all headers with this name.
    pub(super) fn values(&self, name: &HeaderName) -> impl Iterator<Item = String> {
        let values = self.headers.get_all(name).into_iter();
        values.map(|value| content::text(value.as_bytes(), ""))
    }

    /// Returns those values joined by commas (RFC 9110 §5.3).
    pub(super) fn header(&self, name: &HeaderName) -> String {
        self.values(name).collect::<Vec<_>>().join(", ")
    }
}

/// Writes `request` and reads the whole response. The caller applies the timeout.
///
/// hyper changes the case of header names, so it is used only for reading: it gets a placeholder
/// request with the same method, and its output is discarded.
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
    let placeholder = hyper::Request::builder().method(method);
    let placeholder = placeholder.body(Empty::<Bytes>::new()).map_err(broken)?;
    let response = sender.send_request(placeholder);
    let write = async {
        // A device may respond and close before it has read the body, so write errors are ignored.
        if writer.write_all(request).await.is_ok() {
            let _ = writer.flush().await;
        }
    };
    let drive = async {
        // hyper must have the placeholder before a response can arrive. Its errors surface in the
        // response.
        let _ = tokio::join!(biased; connection, write);
        std::future::pending().await
    };
    let read = async {
        receive(
            response.await.map_err(ReceiveError::Broken)?,
            BODY_BYTES_MAX,
        )
        .await
    };
    let received = tokio::select! {
        received = read => received,
        never = drive => never,
    };
    match received.map(hyper::Response::into_parts) {
        Ok((head, body)) => Ok(Response {
            status: head.status.as_u16(),
            headers: head.headers,
            body,
        }),
        Err(ReceiveError::Broken(error)) => Err(broken(error)),
        Err(ReceiveError::TooLarge) => Err(DeviceError::Unusable(
            "the response is larger than 64 KiB".into(),
        )),
    }
}

fn broken(error: impl Error) -> DeviceError {
    DeviceError::Unanswered(format!("the request was interrupted: {error}"))
}
