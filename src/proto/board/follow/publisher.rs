//! The replica's side: reports the keys that it commits to the boards that have subscribed.

use std::time::Duration;

use crate::board::context::Context;
use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_base::time::Time;
use roundel_wire::peer::Message;
use roundel_wire::peer::follow::{Commit, FollowMessage};

/// A subscription ends unless it is renewed within this time.
const LEASE_TIME: Duration = Duration::from_secs(35);
/// This many of the longest keys fit a message.
const COMMITS_PER_MESSAGE: usize = 256;

/// The subscriptions of other boards.
#[derive(Debug, Default)]
pub(super) struct Publisher(Vec<Subscriber>);

#[derive(Debug)]
struct Subscriber {
    board: Id,
    prefixes: Vec<String>,
    until: Time,
    /// The number of the last message.
    number: u64,
}

impl Publisher {
    pub(super) fn subscribe(
        &mut self,
        cx: &mut Context,
        board: Id,
        generation: u64,
        prefixes: Vec<String>,
    ) {
        let former = self.0.extract_if(.., |it| it.board == board).next();
        if prefixes.is_empty() {
            return;
        }
        let number = former.map_or_else(|| cx.rng.random(), |it| it.number);
        self.0.push(Subscriber {
            board,
            prefixes,
            until: cx.now.time + LEASE_TIME,
            number,
        });
        let reply = FollowMessage::Subscribed { generation, number };
        cx.send(&board, &Message::Follow(reply));
    }

    pub(super) fn publish(&mut self, cx: &mut Context, commits: &[Commit]) {
        (self.0).retain(|it| it.until > cx.now.time && cx.is_member(&it.board));
        for subscriber in &mut self.0 {
            for commits in commits.chunks(COMMITS_PER_MESSAGE) {
                let is_wanted = |commit: &&Commit| {
                    (subscriber.prefixes.iter()).any(|it| commit.key.as_str().starts_with(it))
                };
                let commits = Vec::from_iter(commits.iter().filter(is_wanted).cloned());
                if !commits.is_empty() {
                    subscriber.number = subscriber.number.wrapping_add(1);
                    let number = subscriber.number;
                    let message = Message::Follow(FollowMessage::Committed { number, commits });
                    cx.send(&subscriber.board, &message);
                }
            }
        }
    }
}
