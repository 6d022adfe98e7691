//! Runs a request on a thread of its own, and passes its response to the connection.
//!
//! The work ends when its client disconnects or its backup is closed. A response whose work has
//! not succeeded ends with an error, so that no client takes a part for the whole.

use bytes::{Bytes, BytesMut};
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

use roundel_runtime::background::{self, Throttle};
use roundel_service::race;
use roundel_service::stream::{AnswerBody, BodyError, PieceFuture, Pieces, StreamAnswer};

use crate::error::Error;

/// Smaller pieces are collected, and larger ones are sent in slices of [`SLICE_BYTES`].
const BUFFER_BYTES: usize = 64 * 1_024;
const SLICE_BYTES: usize = 512 * 1_024;
/// The same while the board has other clients, whose requests wait behind a slice.
const BUSY_SLICE_BYTES: usize = 128 * 1_024;
/// The pieces that wait for the connection.
const PIECES_AHEAD: usize = 2;

/// The writing end of a response.
pub(crate) struct Response {
    head: Option<oneshot::Sender<Result<StreamAnswer, Error>>>,
    /// `None` marks the end.
    pieces: mpsc::Sender<Option<Bytes>>,
    buffer: BytesMut,
    throttle: Throttle,
    /// Is called whenever the client has taken a piece.
    on_progress: Box<dyn Fn() + Send + Sync>,
}

struct Body(mpsc::Receiver<Option<Bytes>>);

/// Starts `work`, and returns the response as soon as it has a head.
pub(crate) async fn respond(
    work: impl AsyncFnOnce(&mut Response) -> Result<(), Error> + Send + 'static,
    cancelled: impl Future<Output = ()> + Send + 'static,
    on_progress: impl Fn() + Send + Sync + 'static,
) -> Result<StreamAnswer, Error> {
    let ((head, arrival), (pieces, body)) = (oneshot::channel(), mpsc::channel(PIECES_AHEAD));
    let mut response = Response {
        head: Some(head),
        pieces: pieces.clone(),
        buffer: BytesMut::new(),
        throttle: Throttle::default(),
        on_progress: Box::new(on_progress),
    };
    let started = background::spawn("restic", async move || {
        let complete = async {
            match work(&mut response).await {
                Ok(()) => response.finish().await,
                Err(error) => _ = response.head.take().map(|head| head.send(Err(error))),
            }
        };
        race(race(complete, pieces.closed()), cancelled).await;
    });
    started.map_err(|_| Error::NoMemory)?;
    let answer = arrival.await.unwrap_or(Err(Error::NotOpen))?;
    Ok(StreamAnswer {
        body: AnswerBody::Pieces(Box::new(Body(body))),
        ..answer
    })
}

impl Response {
    /// Sends the status and the header fields. After that, an error breaks the connection.
    pub(crate) fn begin(&mut self, answer: StreamAnswer) {
        if let Some(head) = self.head.take() {
            let _ = head.send(Ok(answer));
        }
    }

    /// Appends a line of JSON. The first one begins the response.
    pub(crate) async fn line(&mut self, value: &impl Serialize) {
        if self.head.is_some() {
            self.begin(StreamAnswer::new(200, "application/x-ndjson", ""));
        }
        let mut line = serde_json::to_vec(value).expect("its maps have text keys");
        line.push(b'\n');
        self.write(line.into()).await;
    }

    pub(crate) async fn write(&mut self, mut bytes: Bytes) {
        if bytes.len() < BUFFER_BYTES {
            self.buffer.extend_from_slice(&std::mem::take(&mut bytes));
        }
        if !bytes.is_empty() || self.buffer.len() >= BUFFER_BYTES {
            self.flush().await;
        }
        while !bytes.is_empty() {
            let slice = match self.throttle.has_paused() {
                true => BUSY_SLICE_BYTES,
                false => SLICE_BYTES,
            };
            self.send(Some(bytes.split_to(bytes.len().min(slice))))
                .await;
        }
    }

    pub(crate) async fn flush(&mut self) {
        if !self.buffer.is_empty() {
            let piece = std::mem::take(&mut self.buffer).freeze();
            self.send(Some(piece)).await;
        }
    }

    async fn finish(&mut self) {
        self.flush().await;
        self.send(None).await;
    }

    async fn send(&mut self, piece: Option<Bytes>) {
        self.throttle.pause().await;
        match self.pieces.send(piece).await {
            Ok(()) => (self.on_progress)(),
            // The client has disconnected, which ends the work at its next pause.
            Err(_) => std::future::pending().await,
        }
    }
}

impl Pieces for Body {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async { self.0.recv().await.ok_or(BodyError::Broken) })
    }
}
