//! The body of a request to a board: whole, or sent in pieces as they become available.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::mpsc;

/// The body of an HTTP request.
#[derive(Debug)]
pub(crate) enum RequestBody {
    /// The bytes that are not sent yet.
    Whole(Bytes),
    /// Pieces, followed by `None`. If the sender is dropped before that, the request is aborted, so
    /// that the board does not take a part for the whole.
    Pieces(mpsc::Receiver<Option<Bytes>>),
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match self.get_mut() {
            RequestBody::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            RequestBody::Whole(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            RequestBody::Pieces(pieces) => pieces.poll_recv(context).map(|piece| match piece {
                Some(piece) => piece.map(|bytes| Ok(Frame::data(bytes))),
                None => Some(Err(io::ErrorKind::Interrupted.into())),
            }),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, RequestBody::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            RequestBody::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            RequestBody::Pieces(_) => SizeHint::default(),
        }
    }
}
