//! The feed: live updates for a board's web page, as server-sent events.
//!
//! Start: the first subscriber makes the runtime run [`Service::feed`]. Steady state: the board is
//! polled once for all subscribers, at each of its events and twice a second, and the changes go
//! into each subscriber's queue. Overload: a subscriber whose queue is full is dropped; its browser
//! reconnects and receives the full state again. End: without subscribers the feed returns, and
//! costs nothing until the next one. Stopping the feed ends all streams.
//!
//! Each message carries the JSON result of a method: `node` (get_node_state), `cluster`
//! (get_cluster_state), `stats` (get_node_stats), `health` (get_health), `events`
//! (get_node_events), as an unauthenticated client gets it. A stream begins with all five. Then
//! `cluster` is sent when the ring has changed (and periodically, for the durations in it),
//! `events` when there are new events, and the others each second.
//!
//! Source: HTML Living Standard §9.2 (server-sent events).

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, mpsc};

use roundel_base::call::{Event, MemberView, Overview, VotersView};
use roundel_base::endpoint::IpAddr;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_base::time::Now;

use crate::health::{GUEST, Report};
use crate::method::state::{ClusterState, Events, NodeState};
use crate::method::stats::NodeStats;
use crate::method::{Outcome, encode_result, labels};
use crate::{Service, race};

/// The time after which a browser reconnects to a broken stream, in milliseconds.
const RETRY_MS: u64 = 1_000;
/// The number of polls between two `stats` messages.
const POLLS_PER_STATS: u64 = 2;
/// The number of polls after which `cluster` is sent even if unchanged, to refresh its durations.
const POLLS_PER_CLUSTER: u64 = 20;

/// The subscribers of the feed.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    listeners: Mutex<Listeners>,
    wakeup: Notify,
}

#[derive(Debug, Default)]
struct Listeners {
    /// The open streams, oldest first.
    streams: Vec<Stream>,
    running: bool,
    stopped: bool,
    /// The number of the last event sent to the subscriber that started the feed.
    sent_event: u64,
}

#[derive(Debug)]
struct Stream {
    source: IpAddr,
    messages: mpsc::Sender<Bytes>,
}

/// One subscriber's stream.
#[derive(Debug)]
pub struct Subscription {
    /// The messages to send. The stream ends when the channel closes.
    pub messages: mpsc::Receiver<Bytes>,
    /// Whether the feed is not running yet, so that the caller must run [`Service::feed`].
    pub first: bool,
}

impl Listeners {
    /// If all streams are taken, closes the oldest stream of the source that has the most, provided
    /// that the newcomer would still have fewer. Returns `false` if there is no room.
    fn make_room(&mut self, newcomer: IpAddr) -> bool {
        if self.streams.len() < limit::FEED_STREAMS_MAX {
            return true;
        }
        let of = |source| self.streams.iter().filter(|it| it.source == source).count();
        let most = self.streams.iter().map(|it| of(it.source)).max();
        let most = most.unwrap_or_default();
        let oldest = self.streams.iter().position(|it| of(it.source) == most);
        let evicted = oldest.filter(|_| of(newcomer) + 1 < most);
        evicted.map(|index| self.streams.remove(index)).is_some()
    }
}

impl Feed {
    fn listeners(&self) -> MutexGuard<'_, Listeners> {
        lock(&self.listeners)
    }

    /// Opens a stream. `event` is the number of the last event in `opening`.
    fn subscribe(&self, source: IpAddr, opening: Bytes, event: u64) -> Option<Subscription> {
        let mut listeners = self.listeners();
        listeners
            .streams
            .retain(|stream| !stream.messages.is_closed());
        if listeners.stopped || !listeners.make_room(source) {
            return None;
        }
        let (stream, messages) = mpsc::channel(limit::FEED_MESSAGES_MAX);
        stream
            .try_send(opening)
            .expect("a new queue has room for one message");
        listeners.streams.push(Stream {
            source,
            messages: stream,
        });
        let first = !std::mem::replace(&mut listeners.running, true);
        if first {
            listeners.sent_event = event;
        }
        Some(Subscription { messages, first })
    }

    /// Sends a message to each subscriber that keeps up. Returns `false` if none is left, which
    /// ends the feed.
    fn send(&self, message: &Bytes) -> bool {
        let mut listeners = self.listeners();
        listeners.streams.retain(|stream| match message.is_empty() {
            true => !stream.messages.is_closed(),
            false => stream.messages.try_send(message.clone()).is_ok(),
        });
        listeners.running = !listeners.streams.is_empty();
        listeners.running
    }

    fn stop(&self) {
        let mut listeners = self.listeners();
        listeners.stopped = true;
        listeners.streams.clear();
        drop(listeners);
        self.wakeup.notify_one();
    }
}

/// The state that was last sent to the subscribers.
#[derive(Debug, Default)]
struct SentState {
    polls: u64,
    ring: Option<Ring>,
    labels: BTreeMap<Id, String>,
    event: u64,
}

/// The ring's boards, whether none is joining or leaving, and the voters of the strong keys.
type Ring = (Vec<MemberView>, bool, VotersView);

/// Returns the state of the ring without the fields that change with time alone.
fn ring_of(overview: &Overview) -> Ring {
    let without_times = |member: &MemberView| MemberView {
        for_time: Duration::ZERO,
        giving_up: None,
        ..member.clone()
    };
    (
        overview.members.iter().map(without_times).collect(),
        overview.settled,
        overview.strong.clone(),
    )
}

impl Service {
    /// Records an event of the board in the journal, and wakes the feed. Returns the event's name,
    /// as used in triggers, and the board that it concerns.
    pub fn record_event(&self, now: Now, event: &Event) -> (&'static str, Option<Id>) {
        if let Event::Merged { .. } = event {
            self.note_ring_change(now.time);
        }
        let recorded = self.env().journal.note(now, event);
        self.former().note(event);
        self.shared.feed.wakeup.notify_one();
        self.ownership().note_event();
        recorded
    }

    /// Opens a stream, with the initial state in its queue. Returns `None` if there are too many
    /// streams, or if the board is stopping.
    pub async fn listen(&self, source: IpAddr) -> Option<Subscription> {
        let mut text = format!("retry: {RETRY_MS}\n\n");
        if let Some(report) = self.health().try_report(GUEST).await {
            let (env, overview) = (self.env(), &report.overview);
            write_message(
                &mut text,
                "node",
                encode_result(&NodeState::new(env, overview)),
            );
            write_message(
                &mut text,
                "cluster",
                encode_result(&ClusterState::new(env, overview)),
            );
            write_message(
                &mut text,
                "stats",
                encode_result(&NodeStats::new(env, overview)),
            );
            text += &health_message(&report);
        }
        let event = self.write_events(&mut text, 0).unwrap_or_default();
        self.shared.feed.subscribe(source, text.into(), event)
    }

    /// Runs the feed until no subscriber is left.
    pub async fn feed(&self) {
        let feed = &self.shared.feed;
        let mut sent = SentState {
            event: feed.listeners().sent_event,
            ..SentState::default()
        };
        let mut was_private = self.is_private();
        loop {
            let wakeup = feed.wakeup.notified();
            if race(wakeup, self.sleep(limit::FEED_INTERVAL))
                .await
                .is_some()
            {
                self.sleep(limit::FEED_GATHER).await;
            }
            let message = self.poll_changes(&mut sent).await;
            if !std::mem::replace(&mut was_private, self.is_private()) && was_private {
                // Pages reconnect by themselves, and must then be logged in.
                feed.listeners().streams.clear();
            }
            if !feed.send(&message) {
                return;
            }
        }
    }

    /// Ends every stream, and refuses new ones.
    pub fn stop_feed(&self) {
        self.shared.feed.stop();
    }

    /// Returns the messages for the changes since the last poll, which may be none.
    async fn poll_changes(&self, sent: &mut SentState) -> Bytes {
        let mut text = String::new();
        if let Some(report) = self.health().try_report(GUEST).await {
            let health = health_message(&report);
            let overview = report.overview;
            sent.polls += 1;
            let ring = Some(ring_of(&overview));
            let labels = labels(&self.env().program.borrow());
            let has_changed = ring != sent.ring || labels != sent.labels;
            if has_changed || sent.polls.is_multiple_of(POLLS_PER_CLUSTER) {
                (sent.ring, sent.labels) = (ring, labels);
                let state = ClusterState::new(self.env(), &overview);
                write_message(&mut text, "cluster", encode_result(&state));
            }
            if sent.polls.is_multiple_of(POLLS_PER_STATS) {
                let env = self.env();
                write_message(
                    &mut text,
                    "node",
                    encode_result(&NodeState::new(env, &overview)),
                );
                write_message(
                    &mut text,
                    "stats",
                    encode_result(&NodeStats::new(env, &overview)),
                );
            }
            if has_changed || sent.polls.is_multiple_of(POLLS_PER_STATS) {
                text += &health;
            }
        }
        if let Some(number) = self.write_events(&mut text, sent.event) {
            sent.event = number;
        }
        text.into()
    }

    /// Writes the events after number `after`, and returns the number of the last one.
    fn write_events(&self, text: &mut String, after: u64) -> Option<u64> {
        let entries = (self.env().journal).read(after, self.publication().restricts(GUEST));
        let last = entries.last()?.number;
        write_message(
            text,
            "events",
            encode_result(&Events::new(&self.env().journal, entries)),
        );
        Some(last)
    }
}

fn health_message(report: &Report) -> String {
    format!(
        "event: health\ndata: {}\n\n",
        serde_json::json!(report.view())
    )
}

/// Appends a server-sent event. A failed result is skipped; the next poll tries again.
fn write_message(text: &mut String, name: &str, data: Outcome) {
    if let Ok(data) = data {
        // This JSON has no line breaks, so it fits one data line.
        write!(text, "event: {name}\ndata: {}\n\n", data.get())
            .expect("writing to a String cannot fail");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscribe(feed: &Feed, source: u8) -> Option<Subscription> {
        feed.subscribe([192, 0, 2, source].into(), "opening".into(), 0)
    }

    #[test]
    fn source_with_the_most_streams_is_evicted_first() {
        let feed = Feed::default();
        let mut hoarder: Vec<_> = (0..limit::FEED_STREAMS_MAX)
            .map(|_| subscribe(&feed, 1).unwrap())
            .collect();
        assert!(subscribe(&feed, 1).is_none());
        let owner = subscribe(&feed, 2).unwrap();
        assert_eq!(hoarder[0].messages.try_recv().unwrap(), "opening");
        let ended = hoarder[0].messages.try_recv();
        assert_eq!(ended, Err(mpsc::error::TryRecvError::Disconnected));
        assert!(subscribe(&feed, 1).is_none());
        assert!(!owner.messages.is_closed());
    }

    #[test]
    fn slow_subscriber_is_dropped_and_the_others_continue() {
        let feed = Feed::default();
        let mut reading = subscribe(&feed, 1).unwrap();
        let slow = subscribe(&feed, 1).unwrap();
        assert!(reading.first && !slow.first);
        let mut read = 0;
        for _ in 0..limit::FEED_MESSAGES_MAX * 2 {
            assert!(feed.send(&Bytes::from_static(b"message")));
            while reading.messages.try_recv().is_ok() {
                read += 1;
            }
        }
        assert_eq!(read, limit::FEED_MESSAGES_MAX * 2 + 1);
        assert_eq!(feed.listeners().streams.len(), 1);
        assert_eq!(slow.messages.len(), limit::FEED_MESSAGES_MAX);
    }

    #[test]
    fn streams_are_bounded_and_closing_one_frees_its_slot() {
        let feed = Feed::default();
        let mut streams: Vec<_> = (0..limit::FEED_STREAMS_MAX)
            .map(|_| subscribe(&feed, 1).unwrap())
            .collect();
        assert!(subscribe(&feed, 1).is_none());
        streams.pop();
        assert!(subscribe(&feed, 1).is_some());
    }

    #[test]
    fn feed_ends_without_subscribers_and_restarts_with_the_next() {
        let feed = Feed::default();
        let page = subscribe(&feed, 1).unwrap();
        drop(page);
        assert!(!feed.send(&Bytes::new()));
        assert!(subscribe(&feed, 1).unwrap().first);
        feed.stop();
        assert!(subscribe(&feed, 1).is_none());
    }
}
