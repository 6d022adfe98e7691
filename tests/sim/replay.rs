//! A replay attacker, who records traffic and sends it again later, also to restarted boards.
//!
//! Every replay must be rejected: a datagram is dropped, a frame closes its link, and the frames of
//! an earlier handshake establish no link.

use bytes::Bytes;
use roundel_base::endpoint::SocketAddr;
use roundel_proto::board::{LinkEvent, LinkId};
use roundel_wire::frame::Frame;

use crate::key::Step;
use crate::network::End;
use crate::world::{SimEvent, World};

/// Number of recordings stored of each kind.
const RECORDINGS_MAX: usize = 48;
/// Probability that a message is recorded.
const RECORDED_PER_MILLION: u32 = 20_000;
/// Number of frames recorded from the start of a link.
const HANDSHAKE_FRAMES: usize = 4;

/// Recorded traffic, with the board that received it.
#[derive(Debug, Default)]
pub struct Recorded {
    datagrams: Vec<(usize, Bytes)>,
    frames: Vec<(usize, Frame)>,
    handshakes: Vec<Handshake>,
}

/// The first frames that a board received on a link.
#[derive(Clone, Debug)]
struct Handshake {
    end: End,
    remote: SocketAddr,
    frames: Vec<Frame>,
}

impl World {
    fn should_record(&mut self) -> bool {
        let active = self
            .keying
            .plan
            .as_ref()
            .is_some_and(|plan| plan.replay.is_some());
        active && self.keying.rng.chance(RECORDED_PER_MILLION)
    }

    fn store_recording<T>(&mut self, list: impl Fn(&mut Recorded) -> &mut Vec<T>, recording: T) {
        let at = self.keying.rng.below(RECORDINGS_MAX);
        let list = list(&mut self.keying.recorded);
        match list.get_mut(at) {
            Some(slot) => *slot = recording,
            None => list.push(recording),
        }
    }

    fn dropped(&mut self, node: usize) -> u64 {
        let counters = self.overview(node).map(|overview| overview.counters);
        let mut counters = counters.into_iter().flatten();
        let found = counters.find(|(name, _)| *name == "datagrams_dropped");
        found.map_or(0, |(_, count)| count)
    }

    /// Delivers a datagram to a board, and records some of those that it accepts.
    pub fn deliver_datagram(&mut self, node: usize, bytes: &Bytes) {
        let now = self.clock_of(node);
        let before = self.should_record().then(|| self.dropped(node));
        let running = self.nodes[node].running.as_mut();
        running
            .expect("it runs")
            .process
            .board
            .handle_datagram(now, bytes);
        if let Some(before) = before
            && self.dropped(node) == before
        {
            self.store_recording(|recorded| &mut recorded.datagrams, (node, bytes.clone()));
        }
    }

    /// May record a frame that reaches a board.
    pub fn record_frame(&mut self, end: End, frame: &Frame) {
        if self
            .keying
            .plan
            .as_ref()
            .is_none_or(|plan| plan.replay.is_none())
        {
            return;
        }
        if let Some(handshake) = self
            .keying
            .recorded
            .handshakes
            .iter_mut()
            .find(|it| it.end == end)
            && handshake.frames.len() < HANDSHAKE_FRAMES
        {
            handshake.frames.push(frame.clone());
        }
        if self.should_record() {
            self.store_recording(|recorded| &mut recorded.frames, (end.node, frame.clone()));
        }
    }

    /// May start to record the handshake of an incoming link.
    pub fn record_handshake(&mut self, end: End, remote: SocketAddr) {
        let active = self
            .keying
            .plan
            .as_ref()
            .is_some_and(|plan| plan.replay.is_some());
        if active && self.keying.rng.below(8) == 0 {
            let frames = Vec::new();
            let handshake = Handshake {
                end,
                remote,
                frames,
            };
            self.store_recording(|recorded| &mut recorded.handshakes, handshake);
        }
    }

    /// Replays a random recording, and schedules the next replay.
    ///
    /// # Panics
    /// If the board accepts it.
    pub fn replay(&mut self) {
        let interval = self.keying.plan.as_ref().and_then(|plan| plan.replay);
        let wait = interval.expect("a plan says when");
        let wait = self.keying.rng.duration(wait);
        self.schedule(wait, SimEvent::Key(Step::Replay));
        match self.keying.rng.below(4) {
            0 | 1 => self.replay_datagram(),
            2 => self.replay_handshake(),
            _ => self.replay_frame(),
        }
    }

    fn can_receive(&self, node: usize) -> bool {
        self.nodes[node].is_up() && self.nodes[node].paused_until <= self.now
    }

    fn replay_datagram(&mut self) {
        let Picker { rng, recorded } = self.picker();
        let Some((node, bytes)) = rng.pick(&recorded.datagrams) else {
            return;
        };
        if !self.can_receive(node) {
            return;
        }
        let before = self.dropped(node);
        let now = self.clock_of(node);
        let running = self.nodes[node].running.as_mut();
        running
            .expect("it runs")
            .process
            .board
            .handle_datagram(now, &bytes);
        let refused = self.dropped(node) - before;
        self.keying.stats.replayed += 1;
        assert_eq!(
            refused, 1,
            "board {node} believes a datagram that was sent again"
        );
        self.after_input(node);
    }

    /// Injects a recorded frame into an established link, as an on-path attacker would.
    fn replay_frame(&mut self) {
        let Picker { rng, recorded } = self.picker();
        let Some((node, frame)) = rng.pick(&recorded.frames) else {
            return;
        };
        if !self.can_receive(node) {
            return;
        }
        let running = self.nodes[node].running.as_ref().expect("it runs");
        let links = running
            .process
            .links
            .keys()
            .filter(|link| running.process.board.is_proved(**link));
        let links: Vec<LinkId> = links.copied().collect();
        let Some(link) = self.keying.rng.pick(&links) else {
            return;
        };
        self.inject(node, link, LinkEvent::Frame(frame));
        self.keying.stats.replayed += 1;
        let running = self.nodes[node].running.as_ref();
        let proved = running.is_some_and(|running| running.process.board.is_proved(link));
        assert!(!proved, "board {node} believes a frame that was sent again");
        self.after_input(node);
    }

    fn replay_handshake(&mut self) {
        let Picker { rng, recorded } = self.picker();
        let Some(handshake) = rng.pick(&recorded.handshakes) else {
            return;
        };
        let node = handshake.end.node;
        if !self.can_receive(node) || handshake.frames.is_empty() {
            return;
        }
        let link = self.next_incoming_link();
        let remote = handshake.remote;
        self.inject(node, link, LinkEvent::Accepted { remote });
        for frame in handshake.frames {
            self.inject(node, link, LinkEvent::Frame(frame));
            let running = self.nodes[node].running.as_ref();
            let proved = running.is_some_and(|running| running.process.board.is_proved(link));
            assert!(!proved, "board {node} begins a link that was begun before");
        }
        self.keying.stats.replayed += 1;
        self.inject(node, link, LinkEvent::Closed);
        self.after_input(node);
    }

    fn inject(&mut self, node: usize, link: LinkId, event: LinkEvent) {
        let now = self.clock_of(node);
        self.trace_word(link.0);
        if let Some(running) = &mut self.nodes[node].running {
            running.process.board.handle_link(now, link, event);
        }
    }

    fn picker(&mut self) -> Picker<'_> {
        Picker {
            rng: &mut self.keying.rng,
            recorded: &self.keying.recorded,
        }
    }
}

/// Borrows the generator together with the recordings that it picks from.
struct Picker<'a> {
    rng: &'a mut crate::rng::SimRng,
    recorded: &'a Recorded,
}
