//! The driver of UPnP eventing: supplies the publisher machine with time, values and connections.
//!
//! `proto/gena` manages the subscriptions and `service/upnp/device` defines the variables. Without
//! subscribers the task only waits for requests: it sets no timer and does not query the board.
//! With a subscriber it queries the board after a change, at most as often as a variable may be
//! evented. Each event is delivered by its own task, one at a time per subscription, which is
//! aborted when the subscription ends. The same holds for the task that waits for a subscriber's
//! next `LastChange`. The driver ends with the service. Source: UDA 2.0 §4.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::client::Connection;
use super::task::until;
use roundel_base::limit;
use roundel_base::rng::Rng;
use roundel_base::time::Time;
use roundel_proto::gena::{Granted, Notify, Outcome, Publisher, Refused, SubscribeRequest};
use roundel_script::BoxFuture;
use roundel_service::health::Evented;
use roundel_service::upnp::{LastChange, Subscriber, device};
use roundel_service::{self as service};
use roundel_wire::gena::Sid;

/// The body of a subscriber's response is ignored. A larger one closes the connection.
const RESPONSE_BYTES_MAX: usize = 4 * 1_024;
/// Delay before retrying when the board returns no overview.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Some problems appear without a change of the board, so subscribers also cause regular queries.
const REFRESH_PERIOD: Duration = Duration::from_secs(15);

type Reply = oneshot::Sender<Result<Granted, Refused>>;
type PendingRequest = (SubscribeRequest, Subscriber, Reply);
/// Reads the current values; `None` if that failed.
type ValueSource = Box<dyn Fn() -> BoxFuture<'static, Option<Values>> + Send>;

/// The current values of the evented variables.
struct Values {
    /// One list for each service.
    topics: Vec<Vec<String>>,
    /// Whether only subscribers on this board may receive them.
    are_private: bool,
}

/// Starts the task and returns the service's handle to it. `changes` signals that the values may
/// have changed, and `state` returns them unless the board has stopped.
pub fn start<F: Future<Output = Option<Evented>> + Send + 'static>(
    state: impl Fn() -> F + Send + 'static,
    changes: watch::Receiver<()>,
    rng: Rng,
) -> service::Publisher {
    let source: ValueSource = Box::new(move || {
        let state = state();
        Box::pin(async move {
            state.await.map(|state| Values {
                topics: device::values(&state),
                are_private: state.overview.is_private,
            })
        })
    });
    spawn(Publisher::new(device::topics(), rng), source, changes)
}

/// As [`start`], for a second device, whose values are public. Its subscriptions have limits of
/// their own, so televisions cannot use up those of the board's services.
pub fn start_public(
    topics: Vec<Vec<&'static str>>,
    values: impl Fn() -> Vec<Vec<String>> + Send + 'static,
    changes: watch::Receiver<()>,
    rng: Rng,
) -> service::Publisher {
    let source: ValueSource = Box::new(move || {
        Box::pin(std::future::ready(Some(Values {
            topics: values(),
            are_private: false,
        })))
    });
    spawn(Publisher::new(topics, rng), source, changes)
}

fn spawn(
    publisher: Publisher,
    source: ValueSource,
    changes: watch::Receiver<()>,
) -> service::Publisher {
    let (sender, requests) = mpsc::channel(limit::GENA_REQUESTS_MAX);
    let (done, outcomes) = mpsc::unbounded_channel();
    let task = Task {
        source,
        changes,
        requests,
        done,
        outcomes,
        publisher,
        subscribers: BTreeMap::new(),
        followers: JoinSet::new(),
        deliveries: BTreeMap::new(),
        start: Instant::now(),
        refresh_at: None,
        refreshed_at: None,
    };
    tokio::spawn(task.run());
    std::sync::Arc::new(move |request, subscriber| {
        let sender = sender.clone();
        Box::pin(async move {
            let (reply, granted) = oneshot::channel();
            let sent = sender.send((request, subscriber, reply)).await;
            sent.map_err(|_| Refused::Stopping)?;
            granted.await.map_err(|_| Refused::Stopping)?
        })
    })
}

struct Task {
    source: ValueSource,
    changes: watch::Receiver<()>,
    requests: mpsc::Receiver<PendingRequest>,
    done: mpsc::UnboundedSender<(Sid, u32, Outcome)>,
    outcomes: mpsc::UnboundedReceiver<(Sid, u32, Outcome)>,
    publisher: Publisher,
    /// Each with the task that has borrowed its `last_change` most recently.
    subscribers: BTreeMap<Sid, (Subscriber, Option<AbortHandle>)>,
    followers: JoinSet<(Sid, String, LastChange)>,
    /// Deliveries in flight, by subscription.
    deliveries: BTreeMap<Sid, AbortHandle>,
    start: Instant,
    /// When to query the board next.
    refresh_at: Option<Instant>,
    refreshed_at: Option<Instant>,
}

impl Task {
    async fn run(mut self) {
        loop {
            let deadline = self.deadline();
            let idle = self.publisher.is_idle();
            tokio::select! {
                requests = self.requests.recv() => match requests {
                    Some(requests) => self.handle_request(requests),
                    None => return,
                },
                changed = self.changes.changed(), if !idle => match changed {
                    Ok(()) => self.schedule_refresh(),
                    Err(_) => return,
                },
                Some((sid, seq, outcome)) = self.outcomes.recv() => {
                    tracing::trace!(%sid, seq, ?outcome, "event sent");
                    self.deliveries.remove(&sid);
                    self.publisher.handle_delivered(&sid, seq, outcome);
                }
                Some(ended) = self.followers.join_next() => {
                    if let Ok((sid, value, last_change)) = ended
                        && let Some((subscriber, _)) = self.subscribers.get_mut(&sid)
                    {
                        subscriber.last_change = Some(last_change);
                        self.publisher.handle_own_value(&sid, value);
                    }
                }
                () = until(deadline) => {}
            }
            if self.refresh_at.is_some_and(|at| at <= Instant::now()) {
                self.refresh().await;
            }
            self.publisher.handle_timeout(self.now());
            self.check_subscribers();
            self.deliver();
            self.follow();
        }
    }

    /// Cancels the subscriptions whose grant has ended, and drops the state of all that have ended.
    fn check_subscribers(&mut self) {
        self.subscribers.retain(|sid, (subscriber, follower)| {
            if subscriber.grant.as_ref().is_some_and(|grant| !grant()) {
                self.publisher.cancel(sid);
            }
            let wanted = self.publisher.has(sid);
            if !wanted && let Some(follower) = follower {
                follower.abort();
            }
            wanted
        });
    }

    /// Starts to wait for the next `LastChange` of each subscriber that is ready for it.
    fn follow(&mut self) {
        for (sid, (subscriber, follower)) in &mut self.subscribers {
            if self.publisher.wants_own_value(sid)
                && let Some(mut last_change) = subscriber.last_change.take()
            {
                let sid = sid.clone();
                let next = async move { (sid, last_change.next_value().await, last_change) };
                *follower = Some(self.followers.spawn(next));
            }
        }
    }

    /// Starts pending deliveries and aborts those whose subscription has ended, so that a client
    /// that repeatedly subscribes and cancels leaves no connections behind.
    fn deliver(&mut self) {
        let publisher = &self.publisher;
        self.deliveries.retain(|sid, delivery| {
            let wanted = publisher.has(sid);
            if !wanted {
                delivery.abort();
            }
            wanted
        });
        while let Some(notify) = self.publisher.poll_transmit() {
            let sid = notify.sid.clone();
            let delivery = tokio::spawn(deliver(notify, self.done.clone()));
            self.deliveries.insert(sid, delivery.abort_handle());
        }
    }

    fn now(&self) -> Time {
        Time::ZERO + self.start.elapsed()
    }

    fn deadline(&self) -> Option<Instant> {
        if self.publisher.is_idle() {
            return None;
        }
        let machine = self.publisher.poll_timeout();
        let machine = machine.map(|time| self.start + Duration::from_micros(time.0));
        [machine, self.refresh_at].into_iter().flatten().min()
    }

    fn handle_request(&mut self, (request, subscriber, reply): PendingRequest) {
        self.check_subscribers();
        let was_idle = self.publisher.is_idle();
        let granted = self.publisher.handle_request(self.now(), request);
        // A renewal keeps the rights with which the subscription was made.
        if let Ok(Granted { sid, .. }) = &granted
            && !self.subscribers.contains_key(sid)
        {
            if subscriber.last_change.is_some() {
                self.publisher.add_own_variable(sid, LastChange::NAME);
            }
            self.subscribers.insert(sid.clone(), (subscriber, None));
        }
        if was_idle && granted.is_ok() {
            // The first query covers all earlier changes.
            self.changes.mark_unchanged();
            self.refresh_at = Some(Instant::now());
        }
        // If the subscriber has disconnected, delivery of its first event will detect that.
        let _ = reply.send(granted);
    }

    fn schedule_refresh(&mut self) {
        let now = Instant::now();
        let next = self
            .refreshed_at
            .map(|at| at + limit::GENA_EVENT_INTERVAL_MIN);
        let next = next.map_or(now, |next| next.max(now));
        self.refresh_at = Some(self.refresh_at.map_or(next, |at| at.min(next)));
    }

    async fn refresh(&mut self) {
        self.refresh_at = None;
        if self.publisher.is_idle() {
            return;
        }
        self.refreshed_at = Some(Instant::now());
        let Some(values) = (self.source)().await else {
            self.refresh_at = Some(Instant::now() + RETRY_DELAY);
            return;
        };
        self.refresh_at = Some(Instant::now() + REFRESH_PERIOD);
        if values.are_private {
            self.publisher.cancel_remote();
        }
        self.publisher.handle_values(self.now(), values.topics);
    }
}

async fn deliver(notify: Notify, done: mpsc::UnboundedSender<(Sid, u32, Outcome)>) {
    let outcome = send(&notify).await;
    // The send fails only if the publisher has stopped.
    let _ = done.send((notify.sid, notify.seq, outcome));
}

async fn send(notify: &Notify) -> Outcome {
    let method = Method::from_bytes(b"NOTIFY").expect("NOTIFY is a valid method name");
    let (sid, seq) = (notify.sid.to_string(), notify.seq.to_string());
    let fields = [
        ("Content-Type", "text/xml; charset=\"utf-8\""),
        ("NT", "upnp:event"),
        ("NTS", "upnp:propchange"),
        ("SID", sid.as_str()),
        ("SEQ", seq.as_str()),
        ("Connection", "close"),
    ];
    let body: Bytes = notify.body.clone();
    let mut connection = Connection::bounded(notify.to.to, RESPONSE_BYTES_MAX);
    let time_max = limit::GENA_DELIVERY_TIME_MAX;
    let sent = connection.ask(method, &notify.to.path, &fields, body, time_max);
    match sent.await {
        Ok((200..=299, _)) => Outcome::Taken,
        Ok((412, _)) => Outcome::Disowned,
        Ok((status, _)) => {
            tracing::debug!(to = %notify.to.to, status, "event not delivered");
            Outcome::Failed
        }
        Err(error) => {
            tracing::debug!(to = %notify.to.to, %error, "event not delivered");
            Outcome::Failed
        }
    }
}
