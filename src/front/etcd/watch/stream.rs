//! One stream of the service Watch: its requests, its own reads, and its responses.
//!
//! A stream does one thing at a time. While one of its reads is in progress it returns no response,
//! so a client that stops reading cannot leave a read behind that holds a permit.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use roundel_base::strong::etcd::{EtcdCall, EtcdError, EtcdReply, EtcdResult, Txn};
use roundel_base::strong::request::Revision;
use roundel_script::BoxFuture;
use roundel_service::quota::{ETCD_WATCHES_MAX, ETCD_WATCHES_PER_SOURCE_MAX};

use super::cursor::Cursor;
use super::host::{Host, ReadFuture};
use super::hub::{Hub, HubState, Origin, RETRY_DELAY};
use super::sleepers::StreamId;
use super::subscriber::{NO_WATCH, Step};
use super::window::Change;
use crate::error::RpcError;
use crate::wire::{RequestUnion, WatchRequest, WatchResponse};

/// The period in which a waiting stream checks its client's rights and polls the shared read.
pub(super) const TICK: Duration = Duration::from_secs(1);
/// The period of progress notifications in ticks: ten minutes, as in etcd.
pub(super) const PROGRESS_TICKS: u32 = 600;

/// The server's side of a Watch call. It needs no task, and works while it is polled.
pub(crate) struct WatchStream {
    host: Box<dyn Host>,
    hub: Arc<Hub>,
    id: StreamId,
    requires_leader: bool,
    /// The client's request that has not been handled yet.
    request: Option<Request>,
    activity: Activity,
    tick: BoxFuture<'static, ()>,
    /// The ticks in the current period of progress notifications.
    ticks: u32,
}

enum Request {
    /// The client's id for the watch, and its cursor or the reason why the request is invalid.
    Create(i64, Result<Cursor, &'static str>),
    Cancel(i64),
    Progress,
}

enum Activity {
    Ready,
    /// Reads for the watch with this id, or else for the request.
    Reading(Option<i64>, Origin, ReadFuture),
    Paused(BoxFuture<'static, ()>),
}

impl WatchStream {
    pub(super) fn new(host: Box<dyn Host>, hub: Arc<Hub>, requires_leader: bool) -> Self {
        let id = hub.lock().subscribe();
        WatchStream {
            tick: host.sleep(TICK),
            host,
            hub,
            id,
            requires_leader,
            request: None,
            activity: Activity::Ready,
            ticks: 0,
        }
    }

    /// Returns whether the previous request has been handled. The transport reads the next one only
    /// then, and asks again after each poll.
    pub(crate) fn accepts_requests(&self) -> bool {
        self.request.is_none()
    }

    /// Returns whether the stream has no watch.
    pub(crate) fn is_empty(&self) -> bool {
        self.hub
            .lock()
            .serve(self.id, &*self.host, |subscriber, _| subscriber.len() == 0)
    }

    /// Takes a request, if [`WatchStream::accepts_requests`]. An empty one is ignored, as in etcd.
    pub(crate) fn handle(&mut self, request: WatchRequest) {
        if roundel_base::HAS_ASSERTIONS {
            assert!(self.accepts_requests());
        }
        self.request = request.request_union.map(|request| match request {
            RequestUnion::CreateRequest(create) => {
                Request::Create(create.watch_id, Cursor::new(&create))
            }
            RequestUnion::CancelRequest(cancel) => Request::Cancel(cancel.watch_id),
            RequestUnion::ProgressRequest(_) => Request::Progress,
        });
    }

    /// Polls for the next response, or for the status with which the stream ends. The transport
    /// calls this only when the client can take a response.
    pub(crate) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<WatchResponse, RpcError>> {
        let hub = self.hub.clone();
        let mut hub = hub.lock();
        hub.sleepers.enter(self.id, context.waker());
        let polled = self.poll_response(&mut hub, context);
        if polled.is_ready() {
            hub.sleepers.leave(self.id);
        }
        polled.map(|response| self.host.check_access().and(response))
    }

    fn poll_response(
        &mut self,
        hub: &mut HubState,
        context: &mut Context<'_>,
    ) -> Poll<Result<WatchResponse, RpcError>> {
        self.poll_tick(hub, context)?;
        loop {
            hub.poll_shared(&*self.host);
            let failure = hub.serve(self.id, &*self.host, |subscriber, _| {
                subscriber.failure.take()
            });
            if let Some(status) = failure.and_then(|it| it.status(self.requires_leader)) {
                return Poll::Ready(Err(status));
            }
            let step = match &mut self.activity {
                Activity::Ready if self.request.is_some() => self.begin_request(hub),
                Activity::Ready => {
                    match hub.serve(self.id, &*self.host, |subscriber, to| subscriber.step(to)) {
                        Step::Idle => return Poll::Pending,
                        step => step,
                    }
                }
                Activity::Paused(delay) => {
                    ready!(delay.as_mut().poll(context));
                    self.activity = Activity::Ready;
                    Step::Idle
                }
                Activity::Reading(watch, origin, read) => {
                    let (watch, origin) = (*watch, *origin);
                    let reply = ready!(read.as_mut().poll(context));
                    self.activity = Activity::Ready;
                    match (reply, watch) {
                        (Ok(reply), _) if !hub.observe(origin, &reply) => Step::Idle,
                        (Ok(reply), Some(watch)) => self.catch_up(hub, watch, reply),
                        (Ok(reply), None) => self.finish_request(hub, origin, reply),
                        (Err(error), _) => {
                            error.status(self.requires_leader).map_or(Ok(()), Err)?;
                            Step::Pause
                        }
                    }
                }
            };
            match step {
                Step::Send(response) => return Poll::Ready(Ok(response)),
                Step::Read(watch, query) => self.read(hub, Some(watch), EtcdCall::Events(query)),
                Step::Pause => self.activity = Activity::Paused(self.host.sleep(RETRY_DELAY)),
                Step::Idle => {}
            }
        }
    }

    fn poll_tick(&mut self, hub: &mut HubState, context: &mut Context<'_>) -> Result<(), RpcError> {
        while self.tick.as_mut().poll(context).is_ready() {
            self.tick = self.host.sleep(TICK);
            self.host.check_access()?;
            self.ticks = (self.ticks + 1) % PROGRESS_TICKS;
            if self.ticks == 0 {
                hub.serve(self.id, &*self.host, |subscriber, _| {
                    subscriber.notify_progress()
                });
            }
        }
        Ok(())
    }

    fn read(&mut self, hub: &HubState, watch: Option<i64>, call: EtcdCall) {
        self.activity = Activity::Reading(watch, hub.origin(), self.host.read(call));
    }

    /// Handles the request at once, or starts to read the leader's revision for it.
    fn begin_request(&mut self, hub: &mut HubState) -> Step {
        let host = &*self.host;
        match self.request {
            Some(Request::Create(..)) => self.read(hub, None, EtcdCall::Txn(Txn::default())),
            // The shared read does not return for a revision without events, so this one moves the
            // window.
            Some(Request::Progress)
                if hub.serve(self.id, host, |subscriber, _| subscriber.len() > 0) =>
            {
                self.read(hub, None, EtcdCall::Events(hub.query(Duration::ZERO)));
            }
            Some(Request::Cancel(id)) => {
                self.request = None;
                let response = hub.serve(self.id, host, |subscriber, outlet| {
                    subscriber.cancel(id, outlet)
                });
                return response.map_or(Step::Idle, Step::Send);
            }
            Some(Request::Progress) | None => self.request = None,
        }
        Step::Idle
    }

    fn finish_request(&mut self, hub: &mut HubState, origin: Origin, reply: EtcdReply) -> Step {
        let current = reply.revision;
        if let Some(Request::Create(id, cursor)) = self.request.take() {
            return Step::Send(self.create(hub, id, cursor, current));
        }
        hub.absorb(origin, reply);
        hub.serve(self.id, &*self.host, |subscriber, _| {
            subscriber.progress_target = subscriber.progress_target.or(Some(current));
        });
        Step::Idle
    }

    /// Adds a watch, or refuses it without ending the stream's other watches.
    fn create(
        &self,
        hub: &mut HubState,
        id: i64,
        cursor: Result<Cursor, &'static str>,
        current: Revision,
    ) -> WatchResponse {
        let after = Revision(current.0 + 1);
        hub.serve(self.id, &*self.host, |subscriber, outlet| {
            let refusal = match (cursor, self.host.admit_watch()) {
                (Err(reason), _) => reason.into(),
                (Ok(cursor), _) if !self.host.may_watch(&cursor.keys) => {
                    "etcdserver: permission denied".into()
                }
                _ if id == NO_WATCH => "the watch id -1 is reserved; choose another one".into(),
                _ if id != 0 && subscriber.has(id) => {
                    "mvcc: duplicate watch ID provided on the WatchStream".into()
                }
                (Ok(_), None) => format!(
                    "rpc error: code = ResourceExhausted desc = too many watches \
                     ({ETCD_WATCHES_PER_SOURCE_MAX} for each address, {ETCD_WATCHES_MAX} on a \
                     board); cancel some, watch a prefix, or ask another board"
                ),
                (Ok(mut cursor), Some(charge)) => {
                    if cursor.next == Revision(0) {
                        cursor.next = after;
                    }
                    let next = cursor.next;
                    let id = subscriber.add(id, cursor, charge);
                    // Such a revision is from a ring that has merged into this one.
                    if next >= Revision::new(current.epoch().saturating_add(1), 0) {
                        subscriber.compact(Some(id), current);
                    }
                    return WatchResponse {
                        created: true,
                        ..outlet.response(id, next)
                    };
                }
            };
            WatchResponse {
                created: true,
                canceled: true,
                cancel_reason: refusal,
                ..outlet.response(NO_WATCH, after)
            }
        })
    }

    fn catch_up(&self, hub: &mut HubState, watch: i64, reply: EtcdReply) -> Step {
        hub.serve(self.id, &*self.host, |subscriber, outlet| {
            let oldest = match reply.result {
                Ok(EtcdResult::Events(page)) => {
                    let changes: Vec<Change> = page.events.into_iter().map(Change::from).collect();
                    return subscriber.catch_up(watch, &changes, page.next, outlet);
                }
                Err(EtcdError::Compacted(oldest)) => oldest,
                // The changes of one revision exceed a reply, so the client must read the keys.
                _ => reply.revision,
            };
            subscriber.compact(Some(watch), oldest);
            Step::Idle
        })
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.hub.lock().unsubscribe(self.id);
    }
}
