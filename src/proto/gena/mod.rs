//! The GENA publisher: tracks subscriptions to each service's events and decides what to send to
//! each subscriber.
//!
//! The machine owns no socket, clock or source of values, and delivers nothing itself. Without
//! subscriptions it is idle and has no deadline.
//!
//! A subscription is granted a SID and a duration. Shortly afterwards its initial event (SEQ 0)
//! carries every variable of the service. [`Publisher::handle_values`] supplies the current values.
//! A changed variable is sent to all subscribers of its service, immediately or 0.2 s after it was
//! last sent.
//!
//! A subscription may also have a variable of its own ([`Publisher::add_own_variable`]). Its value
//! joins the next event that is delivered, so it is never dropped from the queue.
//!
//! An event that reaches none of the subscriber's URLs is lost, which shows as a gap in SEQ. A slow
//! subscriber loses its oldest event. A subscription ends when it is cancelled or expires, after a
//! few consecutive lost events, or when the subscriber rejects the SID. Control points often exit
//! without cancelling, so a host at its limit loses a subscription. To tell which one is dead, a
//! host that nears the limit is sent the current values again.
//!
//! ```text
//!            subscribe           initial event           change
//!   (none) ───────────▶ granted ─────────────▶ active ◀─────────╮
//!      ▲                   │                    │ ╰──────────────╯
//!      ╰──── cancel · expiry · failures · SID rejected ──────────
//! ```
//!
//! Polling order after each `handle_*`: [`Publisher::poll_transmit`] until empty, then
//! [`Publisher::poll_timeout`]. Source: UDA 2.0 §4.1 (subscriptions), §4.3 (events).
//!
//! Events go only to the address that subscribed, and never in response to a datagram. Otherwise an
//! attacker could make the board send to any host (the CallStranger vulnerability).

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;

use roundel_base::limit;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::time::Time;
use roundel_wire::gena::{Request, Sid, Timeout, property_set};
use roundel_wire::ssdp::Location;

#[cfg(test)]
mod tests;

/// A host with this many subscriptions has room for only one more control point.
const PROBED_FROM: usize = limit::GENA_SUBSCRIPTIONS_PER_SOURCE_MAX * 2 / 3;

/// Identifies a service by its index in the list passed to [`Publisher::new`].
pub type Topic = usize;

/// A request to subscribe, renew or cancel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscribeRequest {
    /// The service that the request addresses.
    pub topic: Topic,
    /// The subscriber's address.
    pub from: SocketAddr,
    /// The parsed request.
    pub request: Request,
}

/// The result of a successful request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Granted {
    /// The subscription id.
    pub sid: Sid,
    /// The duration of the subscription; 0 if it was cancelled.
    pub seconds: u32,
}

/// The reason for refusing a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// No callback URL points to the subscriber's own address. Events are never sent to third
    /// parties.
    #[error(
        "the CALLBACK address is not the subscriber's own; events are only sent to the host that \
         subscribes"
    )]
    Stranger,
    /// The SID is wrong, or the subscription has already ended.
    #[error("no such subscription: it was cancelled or has expired; subscribe again")]
    Unknown,
    /// The total number of subscriptions is at its limit.
    #[error(
        "the board has reached its subscription limit ({max}); try again later",
        max = limit::GENA_SUBSCRIPTIONS_MAX
    )]
    Full,
    /// The board is stopping.
    #[error("the board is stopping; subscribe to another board")]
    Stopping,
}

/// A delivery URL of a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Callback {
    /// The subscriber's address, with the IPv6 zone on which its request arrived.
    pub to: SocketAddr,
    /// The path of the URL.
    pub path: String,
}

/// An event to deliver to one URL. Report the outcome with [`Publisher::handle_delivered`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notify {
    /// The subscription id.
    pub sid: Sid,
    /// The event's sequence number.
    pub seq: u32,
    /// The delivery URL.
    pub to: Callback,
    /// The property set.
    pub body: Bytes,
}

/// The outcome of delivering a [`Notify`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The subscriber accepted the event.
    Taken,
    /// The request timed out or the response was an error.
    Failed,
    /// The subscriber does not know the SID (412).
    Disowned,
}

/// A queued event.
#[derive(Clone, Debug)]
struct Event {
    seq: u32,
    values: Vec<(&'static str, String)>,
}

/// A variable that only one subscription has.
#[derive(Debug)]
struct OwnVariable {
    name: &'static str,
    /// The value that waits for the next delivery.
    value: Option<String>,
}

/// An event being delivered.
#[derive(Debug)]
struct Delivery {
    seq: u32,
    body: Bytes,
    /// The index of the URL being tried.
    url_index: usize,
    /// The event was passed to the driver, and its outcome is pending.
    sent: bool,
}

#[derive(Debug)]
struct Subscription {
    topic: Topic,
    /// The host that subscribed, which also receives the events.
    source: IpAddr,
    callbacks: Vec<Callback>,
    /// When the subscription was made or last renewed.
    granted_at: Time,
    expires: Time,
    /// When the initial event is due; `None` once it has been queued.
    initial_at: Option<Time>,
    seq: u32,
    queue: VecDeque<Event>,
    own: Option<OwnVariable>,
    delivery: Option<Delivery>,
    failures: u32,
}

impl Subscription {
    fn push(&mut self, values: Vec<(&'static str, String)>) {
        if self.queue.len() == limit::GENA_QUEUE_MAX {
            self.queue.pop_front();
        }
        let seq = self.seq;
        self.queue.push_back(Event { seq, values });
        // SEQ 0 is reserved for the initial event (UDA 2.0 §4.3.2).
        self.seq = seq.checked_add(1).unwrap_or(1);
    }

    fn lacks_own_value(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.value.is_none())
    }

    /// Takes the next event, with the value of the own variable.
    fn next_delivery(&mut self) -> Option<Delivery> {
        let own = self.own.as_mut().filter(|_| self.initial_at.is_none());
        let own = own.and_then(|own| Some((own.name, own.value.take()?)));
        if own.is_some() && self.queue.is_empty() {
            self.push(Vec::new());
        }
        let Event { seq, values } = self.queue.pop_front()?;
        let values = values.iter().chain(&own);
        Some(Delivery {
            seq,
            body: property_set(values.map(|(name, value)| (*name, value.as_str()))).into(),
            url_index: 0,
            sent: false,
        })
    }
}

/// An evented state variable of a service.
#[derive(Debug)]
struct Variable {
    name: &'static str,
    value: Option<String>,
    /// The value last sent to subscribers, and when.
    published: Option<(String, Time)>,
}

impl Variable {
    fn changed(&self) -> bool {
        self.value.as_ref() != self.published.as_ref().map(|(value, _)| value)
    }

    /// Returns when the change may be sent, or `None` if there is no change.
    fn due(&self) -> Option<Time> {
        self.changed().then(|| {
            let notified = self.published.as_ref();
            notified.map_or(Time::ZERO, |(_, at)| *at + limit::GENA_EVENT_INTERVAL_MIN)
        })
    }
}

/// The subscriptions and evented variables of all services.
#[derive(Debug)]
pub struct Publisher {
    topics: Vec<Vec<Variable>>,
    subscriptions: BTreeMap<Sid, Subscription>,
    rng: Rng,
}

impl Publisher {
    /// Creates a publisher. Each topic lists the evented variables of one service.
    pub fn new(topics: impl IntoIterator<Item = Vec<&'static str>>, rng: Rng) -> Self {
        let variable = |name| Variable {
            name,
            value: None,
            published: None,
        };
        let topics = topics.into_iter();
        Publisher {
            topics: topics
                .map(|names| names.into_iter().map(variable).collect())
                .collect(),
            subscriptions: BTreeMap::new(),
            rng,
        }
    }

    /// Returns whether there are no subscriptions. If so, values need not be sampled and there is
    /// no deadline.
    pub fn is_idle(&self) -> bool {
        self.subscriptions.is_empty()
    }

    /// Returns whether the subscription still exists, so that an event in flight is still needed.
    pub fn has(&self, sid: &Sid) -> bool {
        self.subscriptions.contains_key(sid)
    }

    /// Handles a request to subscribe, renew or cancel.
    ///
    /// # Errors
    /// [`Refused`]. No state has changed.
    ///
    /// # Panics
    /// If the topic does not exist.
    pub fn handle_request(
        &mut self,
        now: Time,
        incoming: SubscribeRequest,
    ) -> Result<Granted, Refused> {
        self.expire(now);
        let SubscribeRequest {
            topic,
            from,
            request,
        } = incoming;
        assert!(topic < self.topics.len(), "a service of this publisher");
        match request {
            Request::Subscribe { callbacks, timeout } => {
                self.subscribe(now, topic, from, &callbacks, timeout)
            }
            Request::Renew { sid, timeout } => {
                let known = self.subscriptions.get_mut(&sid);
                let known = known.filter(|known| known.topic == topic);
                let seconds = timeout.seconds();
                let known = known.ok_or(Refused::Unknown)?;
                (known.granted_at, known.expires) = (now, now + duration(seconds));
                Ok(Granted { sid, seconds })
            }
            Request::Cancel { sid } => {
                let known = self.subscriptions.get(&sid);
                if known.is_none_or(|known| known.topic != topic) {
                    return Err(Refused::Unknown);
                }
                self.subscriptions.remove(&sid);
                Ok(Granted { sid, seconds: 0 })
            }
        }
    }

    fn subscribe(
        &mut self,
        now: Time,
        topic: Topic,
        from: SocketAddr,
        callbacks: &[Location],
        timeout: Timeout,
    ) -> Result<Granted, Refused> {
        let own = from.ip().to_canonical();
        let theirs = |url: &&Location| url.address().ip() == own;
        let callbacks: Vec<&Location> = (callbacks.iter().filter(theirs))
            .take(limit::GENA_CALLBACKS_MAX)
            .collect();
        if callbacks.is_empty() {
            return Err(Refused::Stranger);
        }
        self.make_room_for(own);
        if self.subscriptions.len() >= limit::GENA_SUBSCRIPTIONS_MAX {
            return Err(Refused::Full);
        }
        let callback = |url: &Location| {
            // Start from the source address, which has the IPv6 zone that a URL cannot carry.
            let mut to = from;
            if from.ip() != own {
                to.set_ip(own);
            }
            to.set_port(url.address().port());
            let path = url.path().to_owned();
            Callback { to, path }
        };
        let sid = Sid::new(self.rng.random());
        let seconds = timeout.seconds();
        let subscription = Subscription {
            topic,
            source: own,
            callbacks: callbacks.into_iter().map(callback).collect(),
            granted_at: now,
            expires: now + duration(seconds),
            initial_at: Some(now + limit::GENA_FIRST_DELAY),
            seq: 0,
            queue: VecDeque::new(),
            own: None,
            delivery: None,
            failures: 0,
        };
        self.subscriptions.insert(sid.clone(), subscription);
        Ok(Granted { sid, seconds })
    }

    /// Ends the oldest subscription of a host that is at its limit; first one that loses events.
    fn make_room_for(&mut self, host: IpAddr) {
        let own = || self.subscriptions.iter().filter(|it| it.1.source == host);
        let count = own().count();
        if count >= limit::GENA_SUBSCRIPTIONS_PER_SOURCE_MAX
            && let Some((oldest, _)) = own().min_by_key(|it| (it.1.failures == 0, it.1.granted_at))
        {
            self.subscriptions.remove(&oldest.clone());
        }
        let is_probed = |it: &&mut Subscription| {
            let is_quiet = it.initial_at.is_none() && it.delivery.is_none() && it.queue.is_empty();
            it.source == host && is_quiet && count >= PROBED_FROM
        };
        for subscription in self.subscriptions.values_mut().filter(is_probed) {
            if let Some(values) = current_values(&self.topics[subscription.topic]) {
                subscription.push(values);
            }
        }
    }

    /// Updates the current values: one list per service, in the order of its variables.
    ///
    /// # Panics
    /// If the number of values differs from the number of variables.
    pub fn handle_values(&mut self, now: Time, values: Vec<Vec<String>>) {
        assert_eq!(values.len(), self.topics.len(), "values of every service");
        for (topic, values) in self.topics.iter_mut().zip(values) {
            assert_eq!(values.len(), topic.len(), "a value of every variable");
            for (variable, value) in topic.iter_mut().zip(values) {
                variable.value = Some(value);
            }
        }
        self.handle_timeout(now);
    }

    /// Gives a new subscription a variable of its own. Its initial event waits for the first value.
    pub fn add_own_variable(&mut self, sid: &Sid, name: &'static str) {
        if let Some(subscription) = self.subscriptions.get_mut(sid) {
            subscription.own = Some(OwnVariable { name, value: None });
        }
    }

    /// Returns whether a subscription has an own variable whose last value is on its way.
    pub fn wants_own_value(&self, sid: &Sid) -> bool {
        (self.subscriptions.get(sid)).is_some_and(Subscription::lacks_own_value)
    }

    /// Supplies the value that [`Publisher::wants_own_value`] has asked for.
    pub fn handle_own_value(&mut self, sid: &Sid, value: String) {
        let subscription = self.subscriptions.get_mut(sid);
        if let Some(own) = subscription.and_then(|it| it.own.as_mut()) {
            own.value = Some(value);
        }
    }

    /// Handles the outcome of a delivery.
    pub fn handle_delivered(&mut self, sid: &Sid, seq: u32, outcome: Outcome) {
        // The subscription may have been cancelled or may have expired in the meantime.
        let Some(subscription) = self.subscriptions.get_mut(sid) else {
            return;
        };
        let Some(delivery) = subscription.delivery.as_mut() else {
            return;
        };
        if delivery.seq != seq || !delivery.sent {
            return;
        }
        match outcome {
            Outcome::Taken => {
                subscription.delivery = None;
                subscription.failures = 0;
            }
            Outcome::Failed if delivery.url_index + 1 < subscription.callbacks.len() => {
                delivery.url_index += 1;
                delivery.sent = false;
            }
            Outcome::Failed => {
                subscription.delivery = None;
                subscription.failures += 1;
                if subscription.failures >= limit::GENA_FAILURES_MAX {
                    self.subscriptions.remove(sid);
                }
            }
            Outcome::Disowned => {
                self.subscriptions.remove(sid);
            }
        }
    }

    /// Expires subscriptions and queues the events that are due.
    pub fn handle_timeout(&mut self, now: Time) {
        self.expire(now);
        if self.is_idle() {
            // Clear the values, so that the next subscriber receives no stale ones.
            for variable in self.topics.iter_mut().flatten() {
                variable.value = None;
                variable.published = None;
            }
            return;
        }
        for topic in 0..self.topics.len() {
            self.queue_changes(now, topic);
        }
        self.queue_initial_events(now);
    }

    /// Queues a service's due changes for the subscribers that have had their initial event.
    fn queue_changes(&mut self, now: Time, topic: Topic) {
        let due: Vec<_> = self.topics[topic]
            .iter_mut()
            .filter(|variable| variable.due().is_some_and(|at| at <= now))
            .collect();
        if due.is_empty() {
            return;
        }
        let mut values = Vec::with_capacity(due.len());
        for variable in due {
            let value = variable
                .value
                .clone()
                .expect("a variable that is due has a value");
            variable.published = Some((value.clone(), now));
            values.push((variable.name, value));
        }
        let notified = self.subscriptions.values_mut().filter(|subscription| {
            subscription.topic == topic && subscription.initial_at.is_none()
        });
        notified.for_each(|subscription| subscription.push(values.clone()));
    }

    fn queue_initial_events(&mut self, now: Time) {
        for subscription in self.subscriptions.values_mut() {
            if subscription.initial_at.is_none_or(|at| at > now) || subscription.lacks_own_value() {
                continue;
            }
            if let Some(values) = current_values(&self.topics[subscription.topic]) {
                subscription.initial_at = None;
                subscription.push(values);
            }
        }
    }

    /// Cancels a subscription whose subscriber has lost its rights.
    pub fn cancel(&mut self, sid: &Sid) {
        self.subscriptions.remove(sid);
    }

    /// Cancels all subscriptions that were not made over loopback.
    pub fn cancel_remote(&mut self) {
        self.subscriptions
            .retain(|_, it| it.source.to_canonical().is_loopback());
    }

    fn expire(&mut self, now: Time) {
        self.subscriptions
            .retain(|_, subscription| subscription.expires > now);
    }

    /// Returns the next event to deliver. Each subscriber has at most one in flight.
    pub fn poll_transmit(&mut self) -> Option<Notify> {
        self.subscriptions.iter_mut().find_map(|(sid, it)| {
            if it.delivery.is_none() {
                it.delivery = it.next_delivery();
            }
            let delivery = it.delivery.as_mut().filter(|delivery| !delivery.sent)?;
            delivery.sent = true;
            Some(Notify {
                sid: sid.clone(),
                seq: delivery.seq,
                to: it.callbacks[delivery.url_index].clone(),
                body: delivery.body.clone(),
            })
        })
    }

    /// Returns when [`Publisher::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        let known = |topic: &Topic| self.topics[*topic].iter().all(|v| v.value.is_some());
        let subscriptions = self.subscriptions.values().flat_map(|subscription| {
            // An initial event that is waiting for values needs no timer.
            let first = subscription
                .initial_at
                .filter(|_| known(&subscription.topic) && !subscription.lacks_own_value());
            [Some(subscription.expires), first]
        });
        let variables = self.topics.iter().flatten().map(Variable::due);
        let variables = variables.filter(|_| !self.is_idle());
        subscriptions.chain(variables).flatten().min()
    }

    /// Panics if a limit is exceeded or a subscription is inconsistent.
    pub fn check_invariants(&self) {
        assert!(self.subscriptions.len() <= limit::GENA_SUBSCRIPTIONS_MAX);
        let mut per_source = BTreeMap::<IpAddr, usize>::new();
        for subscription in self.subscriptions.values() {
            *per_source.entry(subscription.source).or_default() += 1;
            assert!((1..=limit::GENA_CALLBACKS_MAX).contains(&subscription.callbacks.len()));
            assert!(subscription.queue.len() <= limit::GENA_QUEUE_MAX);
            assert!(subscription.failures < limit::GENA_FAILURES_MAX);
            if subscription.initial_at.is_some() {
                assert!(subscription.seq == 0 && subscription.queue.is_empty());
            }
        }
        let most = per_source.values().max().copied().unwrap_or_default();
        assert!(most <= limit::GENA_SUBSCRIPTIONS_PER_SOURCE_MAX);
    }
}

/// Returns the values of all variables of a service, if they are known.
fn current_values(topic: &[Variable]) -> Option<Vec<(&'static str, String)>> {
    let values = topic.iter().map(|it| Some((it.name, it.value.clone()?)));
    values.collect()
}

fn duration(seconds: u32) -> Duration {
    Duration::from_secs(seconds.into())
}
