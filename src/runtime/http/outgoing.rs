//! The body of a response: complete, the feed of a web page, or the pieces of a file.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::mpsc;

use roundel_service::stream::{BodyError, Pieces};

use crate::reception::OwnedBusy;

/// Yields the next piece of a body, and the body.
type NextPiece =
    Pin<Box<dyn Future<Output = (Result<Option<Bytes>, BodyError>, Box<dyn Pieces>)> + Send>>;

/// A response body.
pub(super) enum Outbound {
    /// A complete body; `None` once it has been taken.
    Whole(Option<Bytes>),
    /// A stream of messages, which ends when the sender is dropped.
    Feed(mpsc::Receiver<Bytes>),
    /// Pieces that are produced when the connection can take them.
    Pieces(NextPiece, Arc<OwnedBusy>),
}

/// A piece that protects its connection from eviction until it is sent.
struct BusyPiece {
    bytes: Bytes,
    _busy: Arc<OwnedBusy>,
}

impl AsRef<[u8]> for BusyPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Outbound {
    /// A body of known length.
    pub(super) fn whole(bytes: Bytes) -> Self {
        Outbound::Whole(Some(bytes).filter(|bytes| !bytes.is_empty()))
    }

    /// A body in pieces.
    pub(super) fn pieces(pieces: Box<dyn Pieces>, busy: OwnedBusy) -> Self {
        Outbound::Pieces(next_piece(pieces), Arc::new(busy))
    }
}

fn next_piece(mut pieces: Box<dyn Pieces>) -> NextPiece {
    Box::pin(async move { (pieces.next().await, pieces) })
}

impl Body for Outbound {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let piece = match &mut *self {
            Outbound::Whole(bytes) => Ok(bytes.take()),
            Outbound::Feed(messages) => Ok(ready!(messages.poll_recv(context))),
            Outbound::Pieces(next, busy) => match ready!(next.as_mut().poll(context)) {
                (Ok(Some(bytes)), pieces) => {
                    *next = next_piece(pieces);
                    let _busy = busy.clone();
                    Ok(Some(Bytes::from_owner(BusyPiece { bytes, _busy })))
                }
                (ended, _) => {
                    *self = Outbound::Whole(None);
                    ended
                }
            },
        };
        Poll::Ready(piece.transpose().map(|piece| piece.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Outbound::Whole(None))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Outbound::Whole(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64))
            }
            Outbound::Feed(_) | Outbound::Pieces(..) => SizeHint::default(),
        }
    }
}
