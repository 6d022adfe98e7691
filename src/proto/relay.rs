//! The message log: a broadcast that delivers each message to every board once.
//!
//! Boards are ordered by id. In a ring of exactly five, a message follows a fixed tree in which no
//! board sends it more than twice. Each arrow shows the message's [`Message::wrap`]:
//!
//! ```text
//! origin ──2──▶ +1 ──0──▶ +3
//!    ╰────2──▶ +2 ──0──▶ +4
//! ```
//!
//! In a ring of any other size the origin sends the message directly to each board. A board logs a
//! message after forwarding it. A forwarder may crash before it has forwarded, so whenever a board
//! goes offline, each origin resends its messages of the last 30 seconds to all boards. Receivers
//! drop duplicates by message number.
//!
//! The machine owns no clock, socket or file.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::time::Time;

/// When a board goes offline, messages younger than this are resent.
const RESEND_WINDOW: Duration = Duration::from_secs(30);
/// How many message numbers are remembered to detect duplicates.
const SEEN_MAX: usize = 4_096;
/// The ring size at which messages follow the tree.
const TREE_SIZE: usize = 5;

/// A message broadcast between boards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The board that received the message from a client.
    pub origin: Id,
    /// Unique per origin, even across restarts.
    pub number: u64,
    /// How to forward the message: 2 to the board two positions ahead, 1 to the next board, 0 not
    /// at all.
    pub wrap: u8,
    /// The content.
    pub text: String,
}

/// An action for the driver. Actions must be performed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send the message to this board.
    Send(Id, Message),
    /// Append the message to the local log.
    Log(Message),
}

/// The broadcast state of one board.
#[derive(Debug)]
pub struct Relay {
    me: Id,
    /// The online boards, including this one, ordered by id.
    ring: Vec<Id>,
    number: u64,
    seen: BTreeSet<(Id, u64)>,
    order: VecDeque<(Id, u64)>,
    /// This board's own recent messages, for resending.
    recent: VecDeque<(Time, Message)>,
    outputs: VecDeque<Output>,
}

impl Relay {
    /// Creates the state of a board without peers. `boot` is its boot count.
    pub fn new(me: Id, boot: u64) -> Self {
        Relay {
            me,
            ring: vec![me],
            number: boot << 32,
            seen: BTreeSet::new(),
            order: VecDeque::new(),
            recent: VecDeque::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Sets the boards that are online. `present` need not include this board.
    pub fn handle_ring(&mut self, now: Time, present: impl IntoIterator<Item = Id>) {
        let ring: BTreeSet<Id> = present.into_iter().chain([self.me]).collect();
        let lost_board = self.ring.iter().any(|id| !ring.contains(id));
        self.ring = ring.into_iter().collect();
        self.recent.retain(|(at, _)| now.since(*at) < RESEND_WINDOW);
        if lost_board {
            for (_, message) in &self.recent {
                let others = self.ring.iter().filter(|id| **id != self.me);
                let sent = others.map(|id| Output::Send(*id, message.clone()));
                self.outputs.extend(sent);
            }
        }
    }

    /// Broadcasts a message that a client submitted to this board.
    pub fn handle_text(&mut self, now: Time, text: String) {
        self.number += 1;
        let message = Message {
            origin: self.me,
            number: self.number,
            wrap: 0,
            text,
        };
        self.recent.retain(|(at, _)| now.since(*at) < RESEND_WINDOW);
        self.recent.push_back((now, message.clone()));
        if self.recent.len() > SEEN_MAX {
            self.recent.pop_front();
        }
        match self.ring.len() {
            TREE_SIZE => {
                for step in [1, 2] {
                    self.forward(step, 2, &message);
                }
            }
            boards => (1..boards).for_each(|step| self.forward(step, 0, &message)),
        }
        self.log(message);
    }

    /// Handles a message from another board.
    pub fn handle_message(&mut self, message: Message) {
        if self.seen.contains(&(message.origin, message.number)) {
            return;
        }
        match (usize::from(message.wrap), self.ring.len()) {
            (0, _) => {}
            (step, TREE_SIZE) => self.forward(step, 0, &message),
            // The boards disagree on who is online. Send to all, so that none misses the message.
            (_, boards) => (1..boards).for_each(|step| self.forward(step, 0, &message)),
        }
        self.log(message);
    }

    /// Returns the next action.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Forwards a message to the board `step` positions ahead.
    fn forward(&mut self, step: usize, wrap: u8, message: &Message) {
        let index = self.ring.iter().position(|id| *id == self.me);
        let index = index.expect("a board is in its own ring");
        let to = self.ring[(index + step) % self.ring.len()];
        if to == self.me || to == message.origin {
            return;
        }
        let message = Message {
            wrap,
            ..message.clone()
        };
        self.outputs.push_back(Output::Send(to, message));
    }

    fn log(&mut self, message: Message) {
        let message_id = (message.origin, message.number);
        self.seen.insert(message_id);
        self.order.push_back(message_id);
        if self.order.len() > SEEN_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.seen.remove(&oldest);
        }
        self.outputs.push_back(Output::Log(message));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Boards with instant delivery. Dead boards receive nothing.
    struct Ring {
        boards: BTreeMap<Id, Relay>,
        dead: BTreeSet<Id>,
        sent: Vec<(Id, Id)>,
        logged: Vec<(Id, String)>,
    }

    impl Ring {
        fn new(count: u8) -> Self {
            let ids: Vec<Id> = (0..count).map(|it| Id::of(&[it])).collect();
            let boards = ids.iter().map(|id| {
                let mut relay = Relay::new(*id, 1);
                relay.handle_ring(Time::ZERO, ids.clone());
                (*id, relay)
            });
            Ring {
                boards: boards.collect(),
                dead: BTreeSet::new(),
                sent: Vec::new(),
                logged: Vec::new(),
            }
        }

        fn ids(&self) -> Vec<Id> {
            self.boards.keys().copied().collect()
        }

        fn run(&mut self) {
            let next = |boards: &mut BTreeMap<Id, Relay>| {
                let mut outputs = boards
                    .iter_mut()
                    .map(|(id, it)| Some((*id, it.poll_output()?)));
                outputs.find_map(|it| it)
            };
            while let Some((from, output)) = next(&mut self.boards) {
                match output {
                    Output::Log(message) => self.logged.push((from, message.text)),
                    Output::Send(to, message) => {
                        self.sent.push((from, to));
                        if !self.dead.contains(&to) {
                            let board = self.boards.get_mut(&to).expect("a board");
                            board.handle_message(message);
                        }
                    }
                }
            }
        }

        fn count(&self, text: &str) -> usize {
            self.logged.iter().filter(|(_, it)| it == text).count()
        }
    }

    #[test]
    fn every_board_logs_a_message_once() {
        for count in 1..9 {
            let mut ring = Ring::new(count);
            for id in ring.ids() {
                ring.boards
                    .get_mut(&id)
                    .unwrap()
                    .handle_text(Time::ZERO, id.to_string());
                ring.run();
                assert_eq!(ring.count(&id.to_string()), usize::from(count));
            }
            assert_eq!(ring.logged.len(), usize::from(count) * usize::from(count));
        }
    }

    #[test]
    fn five_boards_use_the_tree() {
        let mut ring = Ring::new(5);
        let ids = ring.ids();
        ring.boards
            .get_mut(&ids[0])
            .unwrap()
            .handle_text(Time::ZERO, "x".into());
        ring.run();
        let steps = [(0, 1), (0, 2), (1, 3), (2, 4)].map(|(a, b): (usize, usize)| (ids[a], ids[b]));
        let sent: BTreeSet<_> = ring.sent.iter().copied().collect();
        assert_eq!((ring.sent.len(), sent), (4, steps.into_iter().collect()));
        let last = ring.logged.last().expect("all have it");
        assert_ne!(
            last.0, ids[1],
            "whoever passes it on logs it before the next"
        );
    }

    #[test]
    fn message_survives_forwarder_crash() {
        let mut ring = Ring::new(5);
        let ids = ring.ids();
        ring.dead.insert(ids[1]);
        ring.boards
            .get_mut(&ids[0])
            .unwrap()
            .handle_text(Time::ZERO, "x".into());
        ring.run();
        assert_eq!(ring.count("x"), 3, "the fourth waited for the dead one");
        let left: Vec<Id> = ids.iter().filter(|id| **id != ids[1]).copied().collect();
        ring.boards.remove(&ids[1]);
        for id in &left {
            let board = ring.boards.get_mut(id).unwrap();
            board.handle_ring(Time::ZERO + Duration::from_secs(3), left.clone());
        }
        ring.run();
        assert_eq!(ring.count("x"), 4);
    }

    #[test]
    fn numbers_increase_across_restarts() {
        let mut relay = Relay::new(Id::of(b"a"), 3);
        relay.handle_text(Time::ZERO, "x".into());
        let Some(Output::Log(message)) = relay.poll_output() else {
            panic!("it is alone");
        };
        assert_eq!(message.number, (3 << 32) + 1);
    }

    #[test]
    fn newest_messages_of_a_burst_are_resent() {
        let [me, other, crashed] = [0, 1, 2].map(|it| Id::of(&[it]));
        let mut relay = Relay::new(me, 1);
        relay.handle_ring(Time::ZERO, [other, crashed]);
        for number in 0..=SEEN_MAX {
            relay.handle_text(Time::ZERO, number.to_string());
        }
        relay.outputs.clear();
        relay.handle_ring(Time::ZERO, [other]);
        assert_eq!(relay.outputs.len(), SEEN_MAX);
        let last = relay.outputs.pop_back();
        assert!(matches!(last, Some(Output::Send(_, it)) if it.text == SEEN_MAX.to_string()));
    }
}
