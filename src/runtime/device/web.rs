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
    let received = tokio::select! {
        received = receive(response, BODY_BYTES_MAX) => received,
        never = drive => never,
    };
    match received.map(hyper::Response::into_parts) {
        Ok((head, body)) => Ok(Response {
            status: head.status.as_u16(),
            headers: head.headers,
            body,
        }),
        Err(ReceiveError::Broken(error)) => Err(broken(error)),
        Err(ReceiveError::TooLarge) => {
            Err(DeviceError::Unusable("it answered more than 64 KiB".into()))
        }
    }
}

fn broken(error: impl Error) -> DeviceError {
    DeviceError::Unanswered(format!("the exchange broke off: {error}"))
}
