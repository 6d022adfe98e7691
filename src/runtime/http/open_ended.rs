//! An HTTP/1 response that waits for events, such as a watch of etcd's gateway.
//!
//! The response counts against the client's quota of open streams, buffers one chunk at a time, and
//! ends when the board stops. `socket` notices a client that has disconnected.

use std::sync::Arc;

use tokio::sync::watch;

use roundel_base::endpoint::SocketAddr;
use roundel_service::quota::{Quota, StreamMemory, StreamRefusal};
use roundel_service::stream::{PieceFuture, Pieces};

use super::outgoing::Outbound;
use super::unsent::Unsent;
use crate::reception::{Slot, stopped};

struct OpenEnded {
    pieces: Box<dyn Pieces>,
    unsent: Unsent,
    shutdown: watch::Receiver<bool>,
    _memory: StreamMemory,
}

/// Returns the body for `pieces`, and counts its connection as waiting.
pub(super) fn body(
    pieces: Box<dyn Pieces>,
    quota: &Quota,
    (slot, from): (&Arc<Slot>, SocketAddr),
    shutdown: &watch::Receiver<bool>,
) -> Result<Outbound, StreamRefusal> {
    let memory = quota.open_stream(slot.source(from), 0)?;
    let busy = slot.busy_waiting().ok_or(StreamRefusal::OpenStreams)?;
    let body = OpenEnded {
        pieces,
        unsent: Unsent::default(),
        shutdown: shutdown.clone(),
        _memory: memory,
    };
    Ok(Outbound::pieces(Box::new(body), busy))
}

impl Pieces for OpenEnded {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async {
            self.unsent.at_most(0).await;
            tokio::select! {
                piece = self.pieces.next() => Ok(piece?.map(|bytes| self.unsent.count(bytes))),
                () = stopped(&mut self.shutdown) => Ok(None),
            }
        })
    }
}
