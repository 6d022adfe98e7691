//! The prefixes that this board follows, and its subscription to them at each other board.

use std::time::Duration;

use super::log::Log;
use crate::board::context::Context;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::member::ClusterId;
use roundel_base::rng::RngExt;
use roundel_base::strong;
use roundel_base::time::Time;
use roundel_wire::peer::Message;
use roundel_wire::peer::follow::FollowMessage;

/// Beyond this many prefixes, two are replaced by their common beginning.
const PREFIXES_MAX: usize = 32;
/// A prefix is followed for this long after the last call for it.
const LINGER_TIME: Duration = Duration::from_secs(60);
/// The interval of renewals. Their replies also reveal that the last message was lost.
const RENEWAL_TIME: Duration = Duration::from_secs(10);
/// The interval of requests to a board that has not answered.
const RETRY_TIME: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Subscription {
    prefixes: Vec<Prefix>,
    /// Counts the changes of `prefixes`, from a random start.
    generation: u64,
    sources: Vec<Source>,
    ring: Option<ClusterId>,
    renew_at: Time,
}

#[derive(Debug)]
struct Prefix {
    text: String,
    /// The first generation that has it.
    generation: u64,
    /// The log has its changes from this position on.
    first_position: u64,
    used: Time,
}

/// A board that has confirmed the subscription.
#[derive(Debug)]
struct Source {
    board: Id,
    generation: u64,
    /// The number of its last message.
    number: u64,
}

impl Subscription {
    pub(super) fn new(cx: &mut Context) -> Self {
        Subscription {
            prefixes: Vec::new(),
            generation: cx.rng.random_range(..1_u64 << 62),
            sources: Vec::new(),
            ring: cx.ring_id(),
            renew_at: cx.now.time,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.prefixes.is_empty()
    }

    pub(super) fn covers(&self, key: &Key) -> bool {
        self.covering(key.as_str()).is_some()
    }

    pub(super) fn has_strong_keys(&self) -> bool {
        self.covering(strong::PREFIX).is_some()
    }

    /// Returns the position from which the log has the changes below a prefix.
    pub(super) fn first_position(&self, text: &str) -> Option<u64> {
        Some(self.covering(text)?.first_position)
    }

    /// Returns the oldest of the prefixes that cover a text.
    fn covering(&self, text: &str) -> Option<&Prefix> {
        self.prefixes.iter().find(|it| text.starts_with(&it.text))
    }

    /// Notes the use of a prefix. Returns false if none covers it.
    fn touch(&mut self, text: &str, now: Time) -> bool {
        let prefix = (self.prefixes.iter_mut()).find(|it| text.starts_with(&it.text));
        prefix.map(|it| it.used = now).is_some()
    }

    /// Subscribes to a prefix, unless another covers it.
    pub(super) fn cover(&mut self, cx: &mut Context, mut text: &str, log: &mut Log) {
        if self.touch(text, cx.now.time) {
            return;
        } else if self.prefixes.len() >= PREFIXES_MAX {
            let shared = |other: &Prefix| {
                let pairs = text.bytes().zip(other.text.bytes());
                pairs.take_while(|(one, other)| one == other).count()
            };
            let length = self.prefixes.iter().map(shared).max().unwrap_or(0);
            text = &text[..text.floor_char_boundary(length)];
            self.prefixes.retain(|it| !it.text.starts_with(text));
        }
        self.generation += 1;
        self.prefixes.push(Prefix {
            text: text.to_owned(),
            generation: self.generation,
            first_position: log.new_position(),
            used: cx.now.time,
        });
        self.renew(cx);
    }

    /// Returns the online storage members that do not report the commits below a prefix yet.
    pub(super) fn silent_boards(&self, cx: &Context, text: &str) -> Vec<Id> {
        let generation = self.covering(text).map_or(u64::MAX, |it| it.generation);
        let mut boards = cx.online_storage_peers();
        boards.retain(|id| {
            !(self.sources.iter()).any(|it| it.board == *id && it.generation >= generation)
        });
        boards
    }

    /// Handles a confirmation. Returns whether no commit of that board can have been missed.
    pub(super) fn on_subscribed(&mut self, board: Id, generation: u64, number: u64) -> bool {
        let former = self.sources.extract_if(.., |it| it.board == board).next();
        // A reply to an earlier run of this board confirms no prefix.
        let is_ours = generation <= self.generation;
        self.sources.push(Source {
            board,
            generation: if is_ours { generation } else { 0 },
            number,
        });
        former.is_some_and(|it| it.number == number)
    }

    /// Counts a board's message. Returns whether it follows the one before.
    pub(super) fn on_committed(&mut self, cx: &Context, board: Id, number: u64) -> bool {
        let Some(source) = self.sources.iter_mut().find(|it| it.board == board) else {
            // The confirmation will be a gap of its own.
            self.renew_soon(cx);
            return true;
        };
        std::mem::replace(&mut source.number, number).wrapping_add(1) == number
    }

    pub(super) fn renew_soon(&mut self, cx: &Context) {
        self.renew_at = self.renew_at.min(cx.now.time + RETRY_TIME / 4);
    }

    /// Drops the unused prefixes and renews the others. Returns false if a source is lost.
    pub(super) fn tick<'a>(
        &mut self,
        cx: &mut Context,
        followed: impl Iterator<Item = &'a str>,
    ) -> bool {
        let now = cx.now.time;
        followed.for_each(|text| _ = self.touch(text, now));
        let (prefix_count, source_count) = (self.prefixes.len(), self.sources.len());
        self.prefixes.retain(|it| now.since(it.used) < LINGER_TIME);
        let online = cx.online_storage_peers();
        self.sources.retain(|it| online.contains(&it.board));
        let is_current = |it: &&Source| it.generation == self.generation;
        if self.sources.iter().filter(is_current).count() < online.len() {
            self.renew_at = self.renew_at.min(now + RETRY_TIME);
        }
        if self.prefixes.len() < prefix_count || (self.renew_at <= now && prefix_count > 0) {
            self.renew(cx);
        }
        let is_same_ring = std::mem::replace(&mut self.ring, cx.ring_id()) == self.ring;
        is_same_ring && self.sources.len() == source_count
    }

    fn renew(&mut self, cx: &mut Context) {
        self.renew_at = cx.now.time + RENEWAL_TIME;
        let message = Message::Follow(FollowMessage::Subscribe {
            generation: self.generation,
            prefixes: self.prefixes.iter().map(|it| it.text.clone()).collect(),
        });
        if cx.check_readings().is_ok() {
            for board in cx.online_storage_peers() {
                cx.send(&board, &message);
            }
        } else {
            // The commits of a board that cannot be asked would be missed.
            self.prefixes.clear();
        }
    }
}
