//! The body of a response: either complete, or the streamed feed of a web page.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::mpsc;

/// A response body.
#[derive(Debug)]
pub(super) enum Outbound {
    /// A complete body; `None` once it has been taken.
    Whole(Option<Bytes>),
    /// A stream of messages, which ends when the sender is dropped.
    Feed(mpsc::Receiver<Bytes>),
}

impl Outbound {
    /// A body of known length.
    pub(super) fn whole(bytes: Bytes) -> Self {
        Outbound::Whole(Some(bytes).filter(|bytes| !bytes.is_empty()))
    }
}

impl Body for Outbound {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let bytes = match &mut *self {
            Outbound::Whole(bytes) => Poll::Ready(bytes.take()),
            Outbound::Feed(messages) => messages.poll_recv(context),
        };
        bytes.map(|bytes| bytes.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Outbound::Whole(None))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Outbound::Whole(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64))
            }
            Outbound::Feed(_) => SizeHint::default(),
        }
    }
}
