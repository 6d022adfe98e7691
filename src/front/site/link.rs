//! A link to a site, as its tasks share it: the state machine, and the requests that await their
//! responses.
//!
//! A link names its pairing and not only its board, because sites report their own board ids, and
//! one could claim another's. Boards find out which of them has a link by forwarded calls, which
//! needs no new message between boards.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use tokio::sync::{oneshot, watch};

use roundel_base::id::Id;
use roundel_base::sync::lock;
use roundel_base::time::Time;

use crate::machine::copy::Response;
use crate::machine::link::{Event, Link};
use crate::wire::{Hello, Refusal, Request};

/// One link of this board.
pub struct SiteLink {
    /// The id of the pairing.
    pub pairing: Id,
    /// The board at the other end.
    pub(super) board: Id,
    /// The address of the other end, or of the server in between.
    pub(super) address: IpAddr,
    pub(crate) opened: Time,
    /// The other end is on this board's LAN.
    is_local: AtomicBool,
    state: Mutex<State>,
    /// Signalled when the machine may have new output.
    output: watch::Sender<()>,
    /// Signalled when either side's hello has changed, or should.
    pub(super) news: watch::Sender<()>,
}

struct State {
    machine: Link,
    waiting: BTreeMap<u32, oneshot::Sender<Result<Bytes, Refusal>>>,
    is_closed: bool,
}

impl SiteLink {
    pub(super) fn new(
        pairing: Id,
        (board, address): (Id, IpAddr),
        machine: Link,
        now: Time,
    ) -> Self {
        SiteLink {
            pairing,
            board,
            address,
            opened: now,
            is_local: AtomicBool::new(false),
            state: Mutex::new(State {
                machine,
                waiting: BTreeMap::new(),
                is_closed: false,
            }),
            output: watch::Sender::new(()),
            news: watch::Sender::new(()),
        }
    }

    /// Calls `work` with the state machine, for an input of the driver or to poll an output.
    pub fn with_machine<T>(&self, work: impl FnOnce(&mut Link) -> T) -> T {
        work(&mut lock(&self.state).machine)
    }

    /// Calls `work` with the state machine, and wakes the driver.
    pub fn update<T>(&self, work: impl FnOnce(&mut Link) -> T) -> T {
        let result = self.with_machine(work);
        self.output.send_replace(());
        result
    }

    /// Returns a receiver that is signalled by [`SiteLink::update`] and [`SiteLink::close`].
    pub fn updates(&self) -> watch::Receiver<()> {
        self.output.subscribe()
    }

    /// Returns the next event that the driver must handle. Responses are delivered here.
    pub fn poll_event(&self) -> Option<Event> {
        let mut state = lock(&self.state);
        loop {
            match state.machine.poll_event()? {
                Event::Response(number, response) => {
                    if let Some(waiting) = state.waiting.remove(&number) {
                        // The requester may have timed out.
                        let _ = waiting.send(response);
                    }
                }
                Event::Hello => self.news.send_replace(()),
                event => return Some(event),
            }
        }
    }

    /// Ends all requests, and makes the driver close the connection.
    pub fn close(&self) {
        let mut state = lock(&self.state);
        state.is_closed = true;
        state.waiting.clear();
        self.output.send_replace(());
    }

    /// Returns whether the link was closed.
    pub fn is_closed(&self) -> bool {
        lock(&self.state).is_closed
    }

    /// Returns whether the site has sent its hello, and the link is not closed.
    pub(super) fn is_open(&self) -> bool {
        let state = lock(&self.state);
        !state.is_closed && state.machine.peer().is_some()
    }

    /// Returns the site's latest hello, unless that is abridged.
    pub(super) fn peer(&self) -> Option<Hello> {
        self.with_machine(|machine| machine.peer().filter(|it| !it.is_abridged()).cloned())
    }

    pub(super) fn is_local(&self) -> bool {
        self.is_local.load(Ordering::Relaxed)
    }

    pub(super) fn set_local(&self, is_local: bool) {
        self.is_local.store(is_local, Ordering::Relaxed);
    }

    /// Sends a request at once.
    pub(super) fn request(&self, request: Request) -> Response {
        let (sender, response) = oneshot::channel();
        let mut state = lock(&self.state);
        if !state.is_closed {
            match state.machine.request(request) {
                Ok(number) => drop(state.waiting.insert(number, sender)),
                Err(refusal) => drop(sender.send(Err(refusal))),
            }
            self.output.send_replace(());
        }
        Box::pin(async move { response.await.unwrap_or(Err(Refusal::Closed)) })
    }
}
