//! The body of a request over HTTP/2.
//!
//! A stream takes its data out of h2 as soon as it arrives, whether or not the service reads it.
//! Only then can it be charged, and a few bytes no longer keep a whole read buffer alive. The
//! client's window opens again when the service has read the data.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use h2::RecvStream;
use tokio::time::{Instant, timeout_at};

use roundel_base::sync::lock;
use roundel_service::stream::{BodyError, PieceFuture, Pieces};

use crate::reception::Pace;

/// The stream's side of a body.
pub(super) struct Inbox {
    body: RecvStream,
    state: Arc<Mutex<State>>,
}

/// The service's side of a body.
struct Reader(Arc<Mutex<State>>);

struct State {
    unread: Vec<u8>,
    /// How the body ended, after `unread`.
    end: Option<Result<(), BodyError>>,
    /// Bytes that the service has read, and that the client has not been told of.
    unreleased: usize,
    /// Bytes that have arrived.
    received: usize,
    /// The minimum rate and its start; `None` once the response has begun.
    pace: Option<(Pace, Instant)>,
    /// The task that waits for a piece.
    reader: Option<Waker>,
}

impl Inbox {
    pub(super) fn new(body: RecvStream, pace: Pace) -> Self {
        let state = State {
            unread: Vec::new(),
            end: None,
            unreleased: 0,
            received: 0,
            pace: Some((pace, Instant::now())),
            reader: None,
        };
        let state = Arc::new(Mutex::new(state));
        Inbox { body, state }
    }

    pub(super) fn reader(&self) -> Box<dyn Pieces> {
        Box::new(Reader(self.state.clone()))
    }

    /// Lets the client be silent from now on.
    pub(super) fn lift_pace(&self) {
        lock(&self.state).pace = None;
    }

    /// Takes the data that has arrived. The caller then polls the service.
    pub(super) fn receive(&mut self, context: &mut Context<'_>) {
        let mut state = lock(&self.state);
        while state.end.is_none() {
            match self.body.poll_data(context) {
                Poll::Pending => break,
                Poll::Ready(None) => state.end = Some(Ok(())),
                Poll::Ready(Some(Err(_))) => state.end = Some(Err(BodyError::Broken)),
                Poll::Ready(Some(Ok(data))) => {
                    state.received = state.received.saturating_add(data.len());
                    state.unread.extend_from_slice(&data);
                }
            }
        }
        if (state.end.is_some() || !state.unread.is_empty())
            && let Some(reader) = state.reader.take()
            && !reader.will_wake(context.waker())
        {
            reader.wake();
        }
    }

    /// Opens the window for what the service has read. Returns the bytes that the rest takes.
    pub(super) fn release(&mut self) -> usize {
        let mut state = lock(&self.state);
        let read = std::mem::take(&mut state.unreleased);
        if read > 0 {
            // This fails only for more bytes than have arrived.
            let _ = self.body.flow_control().release_capacity(read);
        }
        state.unread.capacity()
    }
}

impl Reader {
    fn poll_piece(&self, context: &Context<'_>) -> Poll<Result<Option<Bytes>, BodyError>> {
        let mut state = lock(&self.0);
        if !state.unread.is_empty() {
            let piece = std::mem::take(&mut state.unread);
            state.unreleased += piece.len();
            return Poll::Ready(Ok(Some(piece.into())));
        }
        if let Some(end) = state.end {
            return Poll::Ready(end.map(|()| None));
        }
        state.reader = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Pieces for Reader {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async {
            let deadline = {
                let state = lock(&self.0);
                let pace = state.pace.filter(|_| state.end.is_none());
                pace.map(|(pace, start)| start + pace.time_for(state.received))
            };
            let piece = poll_fn(|context| self.poll_piece(context));
            match deadline {
                None => piece.await,
                Some(deadline) => {
                    let piece = timeout_at(deadline, piece).await;
                    piece.unwrap_or(Err(BodyError::TooSlow))
                }
            }
        })
    }
}
