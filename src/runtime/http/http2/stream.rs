//! One stream of an HTTP/2 connection, from its request's head to its trailers.
//!
//! A stream begins as a *call*. A call runs to its end even if the client resets it, so that a
//! write never misses its triggers, and resetting frees no limit that the work still uses. If the
//! service answers with frames, the stream becomes *open*: it is charged to another pool, its
//! connection counts as waiting, and a reset or a shutdown ends it at once.

use std::borrow::Cow;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Response, StatusCode};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_service::duplex::{DuplexAnswer, DuplexBody, FieldList, Frame, Frames};
use roundel_service::quota::{Class, Quota, StreamMemory, StreamRefusal};

use super::inbox::Inbox;
use crate::http::unsent::Unsent;
use crate::reception::{OwnedBusy, Slot, stopped};

/// A stream asks the service for more only while at most this many bytes are unsent.
const UNSENT_BYTES_MAX: usize = 16 * 1_024;
/// A larger message is sent in pieces of this size, each of which the client must take in time.
const PIECE_BYTES_MAX: usize = 64 * 1_024;
/// Bytes charged for the buffers of a connection that leaves the ordinary connections to wait.
const WAITING_CONNECTION_BYTES: usize = 54 * 1_024;
/// Frames that a head or a piece entitles the client to (`meter`): the next request, a ping, two
/// window updates and a reset.
const CREDIT_PER_SEND: usize = 5;
/// Bytes of a piece that entitle the client to one more frame.
const BYTES_PER_CREDIT: usize = 2 * 1_024;
/// Open streams of a connection.
pub(super) const OPEN_STREAMS_MAX: u32 = 128;

/// The state that all streams of a connection share.
pub(super) struct Shared {
    slot: Arc<Slot>,
    from: SocketAddr,
    shutdown: watch::Receiver<bool>,
    /// Credit that responses have earned, until the connection passes it to its meter.
    pub(super) credit: AtomicUsize,
    /// A call has the connection's free share of memory.
    has_first_call: AtomicBool,
    open_streams: Arc<Semaphore>,
    /// The charge for the connection, from its first open stream on.
    memory: Mutex<Option<StreamMemory>>,
}

/// A stream, with its charges.
pub(super) struct Stream {
    shared: Arc<Shared>,
    inbox: Inbox,
    unsent: Unsent,
    head_bytes: usize,
    memory: StreamMemory,
    is_first_call: bool,
    /// The last attempt to charge the buffers failed.
    is_overdrawn: bool,
    _busy: OwnedBusy,
    _open: Option<OwnedSemaphorePermit>,
}

impl Shared {
    pub(super) fn new(slot: Arc<Slot>, from: SocketAddr, shutdown: watch::Receiver<bool>) -> Self {
        Shared {
            slot,
            from,
            shutdown,
            credit: AtomicUsize::new(0),
            has_first_call: AtomicBool::new(false),
            open_streams: Arc::new(Semaphore::new(OPEN_STREAMS_MAX as usize)),
            memory: Mutex::default(),
        }
    }

    fn earn(&self, bytes: usize) {
        let credit = CREDIT_PER_SEND + bytes / BYTES_PER_CREDIT;
        self.credit.fetch_add(credit, Ordering::Relaxed);
    }
}

impl Stream {
    /// Admits a call whose head takes `head_bytes` bytes.
    pub(super) fn admit(
        shared: &Arc<Shared>,
        quota: &Quota,
        inbox: Inbox,
        head_bytes: usize,
    ) -> Result<Self, StreamRefusal> {
        let is_first_call = !shared.has_first_call.swap(true, Ordering::Relaxed);
        let mut stream = Stream {
            shared: shared.clone(),
            inbox,
            unsent: Unsent::default(),
            head_bytes,
            memory: quota.call(shared.slot.source(shared.from), is_first_call),
            is_first_call,
            is_overdrawn: false,
            _busy: shared.slot.busy_owned(),
            _open: None,
        };
        stream.memory.resize(head_bytes)?;
        Ok(stream)
    }

    /// Waits for the service's answer, and sends it.
    pub(super) async fn serve(
        mut self,
        mut answer: Pin<Box<dyn Future<Output = DuplexAnswer> + Send + '_>>,
        mut respond: SendResponse<Bytes>,
        quota: &Quota,
    ) {
        let answered = poll_fn(|context| self.poll_work(context, answer.as_mut())).await;
        drop(answer);
        let answer = answered.and_then(|answer| {
            if matches!(answer.body, DuplexBody::Frames(_)) {
                self.open(quota)?;
            }
            Ok(answer)
        });
        let answer = answer.unwrap_or_else(DuplexAnswer::from);
        let is_empty = matches!(answer.body, DuplexBody::Empty);
        let head = head_of(answer.status, answer.headers);
        let Ok(mut sender) = respond.send_response(head, is_empty) else {
            return;
        };
        self.shared.earn(0);
        let trailers = match answer.body {
            DuplexBody::Empty => return,
            DuplexBody::Whole(bytes, trailers) => {
                self.send(&mut sender, bytes).await.map(|()| trailers)
            }
            // Boxed, so that the task of a call stays small.
            DuplexBody::Frames(frames) => Box::pin(self.send_frames(&mut sender, frames)).await,
        };
        let finished = match trailers {
            Ok(trailers) => self.finish(&mut sender, trailers).await,
            Err(reason) => Err(reason),
        };
        if let Err(reason) = finished {
            sender.send_reset(reason);
        }
    }

    /// Turns the call into an open stream.
    fn open(&mut self, quota: &Quota) -> Result<(), StreamRefusal> {
        let Shared { slot, from, .. } = &*self.shared;
        let source = slot.source(*from);
        let permit = self.shared.open_streams.clone().try_acquire_owned();
        self._open = Some(permit.map_err(|_| StreamRefusal::OpenStreams)?);
        let memory = quota.open_stream(source, self.head_bytes)?;
        let mut connection = lock(&self.shared.memory);
        if source.class == Class::Unauthenticated && connection.is_none() {
            *connection = Some(quota.open_stream(source, WAITING_CONNECTION_BYTES)?);
        }
        drop(connection);
        self._busy = slot.busy_waiting().ok_or(StreamRefusal::OpenStreams)?;
        self.memory = memory;
        self.end_call();
        self.inbox.lift_pace();
        Ok(())
    }

    fn end_call(&mut self) {
        if std::mem::take(&mut self.is_first_call) {
            self.shared.has_first_call.store(false, Ordering::Relaxed);
        }
    }

    /// Sends the frames, and returns the trailers.
    async fn send_frames(
        &mut self,
        sender: &mut SendStream<Bytes>,
        mut frames: Box<dyn Frames>,
    ) -> Result<FieldList, Reason> {
        let (mut shutdown, unsent) = (self.shared.shutdown.clone(), self.unsent.clone());
        let mut stop = pin!(stopped(&mut shutdown));
        loop {
            let next = async {
                // There is no time limit: a client that reads slowly holds only small messages.
                unsent.at_most(UNSENT_BYTES_MAX).await;
                frames.next().await
            };
            let next = pin!(async {
                tokio::select! {
                    biased;
                    () = &mut stop => Frame::Trailers(StreamRefusal::Stopping.trailers()),
                    frame = next => frame,
                }
            });
            match self.wait(sender, next).await? {
                Frame::Data(bytes) => self.send(sender, bytes).await?,
                Frame::Trailers(trailers) => return Ok(trailers),
            }
        }
    }

    /// Passes a message to the connection. A large one holds memory that all clients share, so it
    /// must be read in time.
    async fn send(
        &mut self,
        sender: &mut SendStream<Bytes>,
        mut bytes: Bytes,
    ) -> Result<(), Reason> {
        let is_large = bytes.len() > UNSENT_BYTES_MAX;
        while !bytes.is_empty() {
            let piece = bytes.split_to(bytes.len().min(PIECE_BYTES_MAX));
            self.shared.earn(piece.len());
            let sent = sender.send_data(self.unsent.count(piece), false);
            sent.map_err(|_| Reason::CANCEL)?;
            if is_large {
                self.wait_until_sent(sender).await?;
            }
        }
        Ok(())
    }

    async fn finish(
        &mut self,
        sender: &mut SendStream<Bytes>,
        trailers: FieldList,
    ) -> Result<(), Reason> {
        let sent = match trailers.is_empty() {
            true => sender.send_data(Bytes::new(), true),
            false => sender.send_trailers(map_of(trailers)),
        };
        sent.map_err(|_| Reason::CANCEL)?;
        self.wait_until_sent(sender).await
    }

    async fn wait_until_sent(&mut self, sender: &mut SendStream<Bytes>) -> Result<(), Reason> {
        let unsent = self.unsent.clone();
        let sent = pin!(timeout(limit::UNREAD_TIME_MAX, unsent.at_most(0)));
        // After this error code, unlike after others, etcd's clients resume a watch.
        let too_slow = |_| Reason::INTERNAL_ERROR;
        self.wait(sender, sent).await?.map_err(too_slow)
    }

    /// Waits for `work`, unless the stream is reset or its buffers cannot be charged.
    async fn wait<T>(
        &mut self,
        sender: &mut SendStream<Bytes>,
        mut work: Pin<&mut (dyn Future<Output = T> + Send + '_)>,
    ) -> Result<T, Reason> {
        poll_fn(|context| match sender.poll_reset(context) {
            Poll::Ready(_) => Poll::Ready(Err(Reason::CANCEL)),
            Poll::Pending => {
                let polled = self.poll_work(context, work.as_mut());
                polled.map_err(|_| Reason::INTERNAL_ERROR)
            }
        })
        .await
    }

    /// Polls `work` with the latest data from the client, and charges what stays buffered.
    fn poll_work<T>(
        &mut self,
        context: &mut Context<'_>,
        work: Pin<&mut (dyn Future<Output = T> + Send + '_)>,
    ) -> Poll<Result<T, StreamRefusal>> {
        self.inbox.receive(context);
        let polled = work.poll(context);
        let unread = self.inbox.release();
        if polled.is_ready() {
            return polled.map(Ok);
        }
        // The service has charged large messages.
        let unsent = self.unsent.bytes().min(2 * UNSENT_BYTES_MAX);
        match self.memory.resize(self.head_bytes + unread + unsent) {
            Ok(()) => self.is_overdrawn = false,
            Err(refusal) if self.is_overdrawn => return Poll::Ready(Err(refusal)),
            // One change may reach a thousand watchers at once. The connection has a turn first,
            // so that only those lose their stream that do not read.
            Err(_) => {
                self.is_overdrawn = true;
                context.waker().wake_by_ref();
            }
        }
        Poll::Pending
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.end_call();
    }
}

/// Builds the head of a response.
pub(super) fn head_of(status: u16, fields: FieldList) -> Response<()> {
    let mut head = Response::new(());
    *head.status_mut() =
        StatusCode::from_u16(status).expect("the service answers statuses from 100 to 599");
    *head.headers_mut() = map_of(fields);
    head
}

fn map_of(fields: FieldList) -> HeaderMap {
    let mut map = HeaderMap::with_capacity(fields.len());
    for (name, value) in fields {
        let value = match value {
            Cow::Borrowed(text) => Bytes::from_static(text.as_bytes()),
            Cow::Owned(text) => text.into(),
        };
        let name = HeaderName::from_lowercase(name.as_bytes());
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_maybe_shared(value)) {
            map.append(name, value);
        }
    }
    map
}
