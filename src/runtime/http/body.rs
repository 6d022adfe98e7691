//! Reads a request body, enforcing a maximum size, a minimum rate and a memory budget.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::time::{Instant, timeout_at};

use roundel_base::limit;
use roundel_service::quota::{Overload, RequestMemory};

use crate::reception::Pace;

/// The reason why a body could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BodyError {
    /// The client's request is too large.
    #[error("the request body is larger than {max} bytes; send less data per request",
        max = limit::MESSAGE_BYTES_MAX)]
    TooLarge,
    /// The client sends too slowly.
    #[error("the request body arrived too slowly; try again on a faster connection")]
    TooSlow,
    /// The connection broke, or the chunks are malformed.
    #[error("the request body is shorter than its declared length; send the complete body")]
    Broken,
    /// The memory budget for bodies, of this source or of all sources, is exhausted.
    #[error(transparent)]
    Busy(#[from] Overload),
}

/// Reads a whole body, and charges it to `memory` as it arrives.
pub(super) async fn read(
    mut body: Incoming,
    memory: &mut RequestMemory,
    pace: Pace,
) -> Result<Bytes, BodyError> {
    if body.size_hint().lower() > limit::MESSAGE_BYTES_MAX as u64 {
        return Err(BodyError::TooLarge);
    }
    let mut first_wait = None;
    let mut bytes = BytesMut::new();
    loop {
        // A frame that has already arrived needs neither the clock nor a timer.
        let arrived = poll_fn(|context| Poll::Ready(Pin::new(&mut body).poll_frame(context))).await;
        let frame = match arrived {
            Poll::Ready(frame) => frame,
            Poll::Pending => {
                let start = *first_wait.get_or_insert_with(Instant::now);
                let frame = timeout_at(start + pace.time_for(bytes.len()), body.frame());
                frame.await.map_err(|_| BodyError::TooSlow)?
            }
        };
        let Some(frame) = frame else {
            return Ok(bytes.freeze());
        };
        let Ok(data) = frame.map_err(|_| BodyError::Broken)?.into_data() else {
            continue;
        };
        let length = bytes.len() + data.len();
        if length > limit::MESSAGE_BYTES_MAX {
            return Err(BodyError::TooLarge);
        }
        memory.resize(length)?;
        if bytes.is_empty() && body.is_end_stream() {
            // Usually the whole body arrives with the head, and nothing is copied.
            return Ok(data);
        }
        bytes.extend_from_slice(&data);
    }
}
