//! A fake leader with a history and a manual clock, and clients that are polled only when woken.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;

use roundel_base::item::Value;
use roundel_base::member::ClusterId;
use roundel_base::strong::etcd::{
    EtcdCall, EtcdError, EtcdReply, EtcdResult, Event, EventPage, EventQuery, KeyValue, strong_key,
};
use roundel_base::strong::request::Revision;
use roundel_script::BoxFuture;
use roundel_service::quota::{Charge, Class, Quota, Source};

use super::super::host::{Host, ReadError, ReadFuture};
use super::super::{Hub, WatchStream};
use crate::error::RpcError;
use crate::wire::{
    Code, RequestUnion, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse,
};

/// A page of the fake ends with the revision that brings it to this many events.
const PAGE_EVENTS: usize = 8;

#[derive(Clone)]
pub struct Board {
    state: Arc<Mutex<State>>,
    pub hub: Arc<Hub>,
    quota: Arc<Quota>,
}

pub struct State {
    pub ring: ClusterId,
    pub revision: Revision,
    /// The first revision from which events are served.
    pub oldest: Revision,
    pub log: Vec<Event>,
    pub has_leader: bool,
    pub is_token_valid: bool,
    pub has_room: bool,
    /// The shared reads that were started, and those that were answered.
    pub shared_reads: (usize, usize),
    /// The reads of events that streams have made for themselves.
    pub own_reads: usize,
    now: Duration,
    /// Each waits for a time, or for any change.
    wakers: Vec<(Option<Duration>, Waker)>,
}

pub struct Client {
    stream: WatchStream,
    woken: Arc<Flag>,
    pub error: Option<RpcError>,
}

struct Flag(AtomicBool);

impl Board {
    pub fn new() -> Self {
        let state = State {
            ring: ClusterId([1; 16]),
            revision: Revision::new(1, 10),
            oldest: Revision::new(1, 1),
            log: Vec::new(),
            has_leader: true,
            is_token_valid: true,
            has_room: true,
            shared_reads: (0, 0),
            own_reads: 0,
            now: Duration::ZERO,
            wakers: Vec::new(),
        };
        Board {
            state: Arc::new(Mutex::new(state)),
            hub: Arc::default(),
            quota: Arc::default(),
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Changes the state, and wakes all that waits for it.
    pub fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        let mut state = self.state();
        let now = Some(state.now);
        let due = state.wakers.extract_if(.., |(time, _)| *time <= now);
        due.for_each(|(_, waker)| waker.wake());
    }

    pub fn pass(&self, time: Duration) {
        self.change(|state| state.now += time);
    }

    /// Puts or removes keys in one revision, and returns it.
    pub fn write(&self, keys: &[&str], value: Option<&Bytes>) -> i64 {
        self.change(|state| {
            state.revision.0 += 2;
            for key in keys {
                let (key, revision) = (strong_key(key.as_bytes()).unwrap(), state.revision);
                let last = state.log.iter().rfind(|event| event.key == key);
                let current = value.map(|value| KeyValue {
                    key: key.clone(),
                    value: Value::Binary(value.clone()),
                    create_revision: revision,
                    mod_revision: revision,
                    version: 1,
                    lease: None,
                });
                let prev = last.and_then(|event| event.current.clone());
                state.log.push(Event {
                    key,
                    revision,
                    current,
                    prev,
                });
            }
        });
        self.revision()
    }

    pub fn put(&self, key: &str) -> i64 {
        self.write(&[key], Some(&Bytes::from_static(b"value")))
    }

    pub fn revision(&self) -> i64 {
        self.state().revision.0.cast_signed()
    }

    pub fn client(&self, requires_leader: bool) -> Client {
        Client {
            stream: WatchStream::new(Box::new(self.clone()), self.hub.clone(), requires_leader),
            woken: Arc::new(Flag(true.into())),
            error: None,
        }
    }

    /// Returns a client with one watch of the keys that begin with a letter.
    pub fn watcher(&self, letter: u8) -> Client {
        let mut client = self.client(false);
        assert!(!client.create(prefix(letter)).canceled);
        assert_eq!(client.read_all(), []);
        client
    }

    /// Completes when `check` returns a value. Like a real call, it is never ready at once.
    fn when<T>(
        &self,
        mut check: impl FnMut(&mut State) -> Option<T> + Send + 'static,
    ) -> BoxFuture<'static, T> {
        let (state, mut is_new) = (self.state.clone(), true);
        Box::pin(poll_fn(move |context| {
            if std::mem::take(&mut is_new) {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let mut state = state.lock().unwrap();
            check(&mut state).map_or_else(
                || {
                    state.wakers.push((None, context.waker().clone()));
                    Poll::Pending
                },
                Poll::Ready,
            )
        }))
    }
}

impl State {
    fn reply(&self, result: Result<EtcdResult, EtcdError>) -> Result<EtcdReply, ReadError> {
        let reply = EtcdReply {
            ring: self.ring,
            revision: self.revision,
            result,
        };
        (self.has_leader.then_some(reply)).ok_or(ReadError::NoLeader("no quorum".into()))
    }

    fn events(&self, query: &EventQuery) -> Result<EtcdResult, EtcdError> {
        if query.start < self.oldest {
            return Err(EtcdError::Compacted(self.oldest));
        }
        let mut page = EventPage {
            events: Vec::new(),
            next: query.start.max(Revision(self.revision.0 + 1)),
        };
        let log = &self.log[self.log.partition_point(|it| it.revision < query.start)..];
        for event in log.iter().filter(|it| query.keys.contains(&it.key)) {
            let is_new = page.events.last().map(|it| it.revision) != Some(event.revision);
            if page.events.len() >= PAGE_EVENTS && is_new {
                page.next = event.revision;
                break;
            }
            page.events.push(Event {
                prev: event.prev.clone().filter(|_| query.prev_kv),
                ..event.clone()
            });
        }
        Ok(EtcdResult::Events(page))
    }
}

impl Host for Board {
    fn read_shared(&self, query: EventQuery, delay: Duration) -> ReadFuture {
        self.state().shared_reads.0 += 1;
        let start = self.state().now + delay;
        let ring = self.state().ring;
        self.when(move |state| {
            let events = state.events(&query);
            let is_empty = matches!(&events, Ok(EtcdResult::Events(it)) if it.events.is_empty());
            let waits = is_empty && state.has_leader && state.ring == ring;
            (state.now >= start + if waits { query.wait } else { Duration::ZERO }).then(|| {
                state.shared_reads.1 += 1;
                state.reply(events)
            })
        })
    }

    fn read(&self, call: EtcdCall) -> ReadFuture {
        let mut state = self.state();
        let result = match &call {
            EtcdCall::Events(query) => {
                state.own_reads += 1;
                state.events(query)
            }
            _ => Ok(EtcdResult::Txn(Vec::new())),
        };
        // The reply is made now and arrives later, so it may be out of date.
        let mut reply = Some(state.reply(result));
        self.when(move |_| reply.take())
    }

    fn member_id(&self) -> u64 {
        7
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let end = self.state().now + duration;
        let state = self.state.clone();
        Box::pin(poll_fn(move |context| {
            let mut state = state.lock().unwrap();
            if state.now >= end {
                return Poll::Ready(());
            }
            state.wakers.push((Some(end), context.waker().clone()));
            Poll::Pending
        }))
    }

    fn check_access(&self) -> Result<(), RpcError> {
        let is_valid = self.state().is_token_valid;
        (is_valid.then_some(())).ok_or(RpcError::new(Code::Unauthenticated, "expired"))
    }

    fn may_watch(&self, _: &roundel_base::strong::etcd::KeyRange) -> bool {
        true
    }

    fn admit_watch(&self) -> Option<Charge> {
        self.quota.etcd_watch(Source {
            address: [127, 0, 0, 1].into(),
            class: Class::Exempt,
        })
    }

    fn has_room_for(&self, _: usize) -> bool {
        self.state().has_room
    }
}

impl Client {
    /// Polls the stream once, if it was woken or has just returned a response.
    pub fn poll(&mut self) -> Option<WatchResponse> {
        if self.error.is_some() || !self.woken.0.swap(false, Ordering::SeqCst) {
            return None;
        }
        let waker = Waker::from(self.woken.clone());
        let Poll::Ready(result) = self.stream.poll_next(&mut Context::from_waker(&waker)) else {
            return None;
        };
        waker.wake();
        result.map_err(|error| self.error = Some(error)).ok()
    }

    pub fn is_woken(&self) -> bool {
        self.error.is_none() && self.woken.0.load(Ordering::SeqCst)
    }

    /// Returns the next response, or `None` once the stream waits.
    pub fn read(&mut self) -> Option<WatchResponse> {
        for _ in 0..10_000 {
            match self.poll() {
                None if self.is_woken() => {}
                response => return response,
            }
        }
        panic!("the stream spins");
    }

    pub fn read_all(&mut self) -> Vec<WatchResponse> {
        std::iter::from_fn(|| self.read()).take(100_000).collect()
    }

    /// Returns the revisions of all events that can be read now.
    pub fn revisions(&mut self) -> Vec<i64> {
        let responses = self.read_all();
        assert!(responses.iter().all(|response| !response.canceled));
        responses.iter().flat_map(revisions).collect()
    }

    pub fn accepts_requests(&self) -> bool {
        self.stream.accepts_requests()
    }

    pub fn send(&mut self, request: RequestUnion) {
        let request_union = Some(request);
        self.stream.handle(WatchRequest { request_union });
        self.woken.0.store(true, Ordering::SeqCst);
    }

    pub fn create(&mut self, request: WatchCreateRequest) -> WatchResponse {
        self.send(RequestUnion::CreateRequest(request));
        let response = self.read().unwrap();
        assert!(response.created, "{response:?}");
        response
    }

    pub fn cancel(&mut self, watch_id: i64) {
        self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    }

    pub fn request_progress(&mut self) {
        self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    }
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Returns a request to watch the keys that begin with a letter.
pub fn prefix(letter: u8) -> WatchCreateRequest {
    WatchCreateRequest {
        key: vec![letter].into(),
        range_end: vec![letter + 1].into(),
        ..Default::default()
    }
}

pub fn revisions(response: &WatchResponse) -> Vec<i64> {
    let items = response
        .events
        .iter()
        .map(|event| event.kv.as_ref().unwrap());
    items.map(|item| item.mod_revision).collect()
}

pub fn header_revision(response: &WatchResponse) -> i64 {
    response.header.as_ref().unwrap().revision
}
