//! Passes a request to the service before its body is read, and streams the response.
//!
//! | When the service answers, the body is | Then |
//! |---|---|
//! | read completely | the connection stays open |
//! | withheld by a client that expects `100 Continue` | the connection closes |
//! | unread, with at most [`DRAIN_BYTES_MAX`] left | it is discarded; the connection stays open |
//! | unread and longer, or broken | it is discarded after the response; the connection closes |
//!
//! Source: RFC 9110 §10.1.1 (Expect).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{EXPECT, HeaderMap};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use roundel_base::limit;
use roundel_service::exchange::Request;
use roundel_service::front::FrontEnds;
use roundel_service::stream::{
    BodyError, Carrier, PieceFuture, Pieces, StreamAnswer, StreamRequest,
};

use super::head::headers_of;
use super::socket::{Mode, UPLOAD_READ_BYTES_MAX};
use crate::offload::Offload;
use crate::reception::{Connections, Pace, Slot};

/// Bytes of an unwanted body that are discarded before the response, to keep the connection open.
const DRAIN_BYTES_MAX: u64 = 1_024 * 1_024;

/// A request's body, with the state of its timeout.
struct Inbound {
    body: Incoming,
    mode: Arc<Mode>,
    /// The longest pause, and the minimum rate.
    pace: Pace,
    /// The time that the client may still keep the board waiting. Each byte adds to it.
    credit: Duration,
    /// Bytes read so far; `None` before the first attempt.
    received: Option<u64>,
    /// How the body ended.
    end: Option<Result<(), BodyError>>,
}

/// The service's handle on a body, which the runtime takes back after the response.
struct SharedInbound(Arc<Mutex<Inbound>>);

/// Implements [`Carrier`] for the requests of one connection.
pub(super) struct ConnectionCarrier {
    slot: Arc<Slot>,
    offload: Offload,
    /// `None` over HTTP/2, which carries no files.
    mode: Option<Arc<Mode>>,
}

/// Handles one request. Returns the response, and whether the connection can take another request.
pub(super) async fn exchange(
    head: Request,
    fields: HeaderMap,
    body: Incoming,
    (slot, mode): (&Arc<Slot>, &Arc<Mode>),
    connections: &Connections,
) -> (StreamAnswer, bool) {
    let options = &connections.options;
    let expects_continue = fields.contains_key(EXPECT);
    let length = body.size_hint().exact();
    let inbound = Arc::new(Mutex::new(Inbound {
        body,
        mode: mode.clone(),
        pace: Pace {
            grace: options.idle_time_max,
            ..options.pace()
        },
        credit: options.idle_time_max,
        received: None,
        end: None,
    }));
    let carrier = Arc::new(ConnectionCarrier {
        mode: Some(mode.clone()),
        ..ConnectionCarrier::new(slot, &connections.offload)
    });
    let body = Box::new(SharedInbound(inbound.clone()));
    let request = StreamRequest::new(head, headers_of(&fields), length, body, carrier);
    drop(fields);
    let front_ends = connections.service.front_ends();
    let route = front_ends.stream_route(request.header("authorization"), &request.head.target);
    let answer = match route.is_some_and(|route| (route.outlives_client)(&request.head)) {
        true => {
            let service = connections.service.clone();
            let task = tokio::spawn(async move { service.handle_stream(request).await });
            task.await.unwrap_or_else(|_| StreamAnswer::empty(503))
        }
        false => connections.service.handle_stream(request).await,
    };
    mode.may_pause.store(answer.may_pause, Ordering::Relaxed);
    let is_for_player = answer.headers.get("transfermode.dlna.org").is_some();
    mode.is_for_player.store(is_for_player, Ordering::Relaxed);

    // hyper sends no `100 Continue` for an empty body. botocore then misreads the next response on
    // the same connection, so that connection must close too.
    let mut inbound = inbound.lock().await;
    let is_withheld = expects_continue && (inbound.received.is_none() || length == Some(0));
    let is_reusable =
        !is_withheld && timeout(options.header_time_max, inbound.drain()).await == Ok(true);
    mode.is_upload.store(false, Ordering::Relaxed);
    let has_unread_body = !is_reusable && length != Some(0);
    mode.has_unread_body
        .store(has_unread_body, Ordering::Relaxed);
    (answer, is_reusable)
}

impl Inbound {
    async fn next(&mut self) -> Result<Option<Bytes>, BodyError> {
        let received = self.received.get_or_insert(0);
        loop {
            if let Some(end) = self.end {
                return end.map(|()| None);
            }
            let start = Instant::now();
            let frame = timeout(self.credit, self.body.frame()).await;
            self.credit = self.credit.saturating_sub(start.elapsed());
            match frame {
                Err(_) => self.end = Some(Err(BodyError::TooSlow)),
                Ok(None) => self.end = Some(Ok(())),
                Ok(Some(Err(_))) => self.end = Some(Err(BodyError::Broken)),
                Ok(Some(Ok(frame))) => {
                    let Ok(data) = frame.into_data() else {
                        continue;
                    };
                    let earned = self.pace.time_for(data.len()) - self.pace.grace;
                    self.credit = (self.credit + earned).min(self.pace.grace);
                    *received += data.len() as u64;
                    return Ok(Some(data));
                }
            }
        }
    }

    /// Discards the rest of the body unless it is long. Returns whether it has ended.
    async fn drain(&mut self) -> bool {
        if self.end.is_none() && self.body.size_hint().lower() > DRAIN_BYTES_MAX {
            return false;
        }
        let end = self.received.unwrap_or(0) + DRAIN_BYTES_MAX;
        while self.received <= Some(end) {
            match self.next().await {
                Ok(Some(_)) => {}
                ended => return ended.is_ok(),
            }
        }
        false
    }
}

impl Pieces for SharedInbound {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async {
            let mut inbound = self.0.lock().await;
            if inbound.received > Some(UPLOAD_READ_BYTES_MAX as u64) {
                inbound.mode.is_upload.store(true, Ordering::Relaxed);
            }
            inbound.next().await
        })
    }
}

impl ConnectionCarrier {
    pub(super) fn new(slot: &Arc<Slot>, offload: &Offload) -> Self {
        ConnectionCarrier {
            slot: slot.clone(),
            offload: offload.clone(),
            mode: None,
        }
    }
}

impl Carrier for ConnectionCarrier {
    fn is_exempt(&self) -> bool {
        !self.slot.is_counted()
    }

    fn authenticate(&self) {
        self.slot.authenticate();
    }

    fn offload(&self, job: Box<dyn FnOnce() + Send>) {
        self.offload.run(job);
    }

    fn disconnect(&self) {
        self.mode
            .iter()
            .for_each(|mode| mode.preempted.notify_one());
    }
}

/// Returns whether the first request of a connection needs header names in lower case. hyper can
/// set the case only for a connection.
pub(super) fn has_lowercase_fields(front_ends: &FrontEnds, first_bytes: &[u8]) -> bool {
    let mut fields = [httparse::EMPTY_HEADER; limit::HEADERS_MAX];
    let mut head = httparse::Request::new(&mut fields);
    if head.parse(first_bytes).is_err() {
        return false;
    }
    let mut fields = head.headers.iter();
    let authorization = fields.find(|it| it.name.eq_ignore_ascii_case("authorization"));
    let authorization = authorization.and_then(|it| str::from_utf8(it.value).ok());
    let route = front_ends.stream_route(authorization, head.path.unwrap_or_default());
    route.is_some_and(|route| route.has_lowercase_fields)
}
