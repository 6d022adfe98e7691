//! The simulated network: cut paths, latencies and ordered streams.
//!
//! A frame on a cut path waits, as if TCP retransmitted it. It arrives some time after the path
//! heals, followed by the later frames. The network does not interpret frames.

use std::time::Duration;

use roundel_base::limit;
use roundel_base::time::Time;
use roundel_proto::board::{LinkEvent, LinkId};

use crate::fault::Faults;
use crate::rng::SimRng;

/// One end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    pub node: usize,
    /// The incarnation of the node that has this end.
    pub incarnation: u64,
    pub link: LinkId,
}

/// The state of one direction of a stream.
#[derive(Debug, Default)]
struct Flow {
    last: Time,
    parked: Vec<LinkEvent>,
    parked_since: Time,
    closing: bool,
}

/// A stream; direction `i` leads to end `i`.
#[derive(Debug)]
struct Stream {
    ends: [End; 2],
    flows: [Flow; 2],
}

/// Identifies a stream; never reused.
pub type StreamId = usize;

/// An event to deliver to one end of a stream, and its time.
#[derive(Debug)]
pub struct Arrival {
    pub at: Time,
    pub stream: StreamId,
    pub side: usize,
    pub event: LinkEvent,
}

/// The state of all paths and streams.
#[derive(Debug)]
pub struct Network {
    nodes: usize,
    cut: Vec<bool>,
    streams: Vec<Stream>,
}

impl Network {
    pub fn new(nodes: usize) -> Network {
        Network {
            nodes,
            cut: vec![false; nodes * nodes],
            streams: Vec::new(),
        }
    }

    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut[from * self.nodes + to]
    }

    pub fn cut(&mut self, from: usize, to: usize) {
        self.cut[from * self.nodes + to] = true;
    }

    pub fn end(&self, stream: StreamId, side: usize) -> End {
        self.streams[stream].ends[side]
    }

    /// Draws the latencies of a datagram and of its duplicate. `None` means no delivery.
    pub fn datagram(
        &self,
        faults: &Faults,
        rng: &mut SimRng,
        (from, to): (usize, usize),
    ) -> [Option<Duration>; 2] {
        if self.is_cut(from, to) || rng.chance(faults.loss) {
            return [None, None];
        }
        let latency = |rng: &mut SimRng| {
            let extra = match rng.chance(faults.reordering) {
                true => rng.duration(faults.reordering_delay),
                false => Duration::ZERO,
            };
            Some(rng.duration(faults.delay) + extra)
        };
        let first = latency(rng);
        let second = rng
            .chance(faults.duplication)
            .then(|| latency(rng))
            .flatten();
        [first, second]
    }

    /// Opens a stream between two ends.
    pub fn open(&mut self, ends: [End; 2]) -> StreamId {
        let flows = [Flow::default(), Flow::default()];
        self.streams.push(Stream { ends, flows });
        self.streams.len() - 1
    }

    /// Sends a frame or a close towards `side`, after everything sent before.
    pub fn send(
        &mut self,
        faults: &Faults,
        rng: &mut SimRng,
        now: Time,
        (stream, side): (StreamId, usize),
        event: LinkEvent,
    ) -> Option<Arrival> {
        let open = &mut self.streams[stream];
        let (from, to) = (open.ends[1 - side].node, open.ends[side].node);
        let flow = &mut open.flows[side];
        if flow.closing {
            return None;
        }
        flow.closing = event == LinkEvent::Closed;
        if self.cut[from * self.nodes + to] || !flow.parked.is_empty() {
            if flow.parked.is_empty() {
                flow.parked_since = now;
            }
            flow.parked.push(event);
            return None;
        }
        let stall = match rng.chance(faults.stall) {
            true => Duration::from_millis(200 << rng.below(3)),
            false => Duration::ZERO,
        };
        let at = (now + rng.duration(faults.delay) + stall).max(flow.last);
        flow.last = at;
        Some(Arrival {
            at,
            stream,
            side,
            event,
        })
    }

    /// Restores every path. Parked events arrive at TCP's next retransmission, which backs off with
    /// the length of the outage. A stream that stalled for too long is closed instead.
    pub fn heal(&mut self, rng: &mut SimRng, now: Time) -> Vec<Arrival> {
        self.cut.fill(false);
        let mut arrivals = Vec::new();
        for (stream, open) in self.streams.iter_mut().enumerate() {
            let mut timed_out = false;
            for flow in &mut open.flows {
                if flow.parked.is_empty() {
                    continue;
                }
                let waited = now.since(flow.parked_since);
                let wait =
                    rng.duration((Duration::from_millis(5), waited.max(RETRANSMIT_TIME_MIN)));
                flow.last = flow.last.max(now + wait);
                timed_out |= flow.last.since(flow.parked_since) > limit::LINK_STALL_TIME_MAX;
            }
            for (side, flow) in open.flows.iter_mut().enumerate() {
                let mut events = std::mem::take(&mut flow.parked);
                if timed_out {
                    flow.closing = true;
                    events = vec![LinkEvent::Closed];
                }
                arrivals.extend(events.into_iter().map(|event| Arrival {
                    at: flow.last.max(now),
                    stream,
                    side,
                    event,
                }));
            }
        }
        arrivals
    }

    /// The streams of one incarnation of a node, each with the node's side.
    pub fn streams_of(&self, node: usize, incarnation: u64) -> Vec<(StreamId, usize)> {
        let mut found = Vec::new();
        for (stream, open) in self.streams.iter().enumerate() {
            for (side, end) in open.ends.iter().enumerate() {
                if (end.node, end.incarnation) == (node, incarnation) {
                    found.push((stream, side));
                }
            }
        }
        found
    }
}

/// TCP's minimum retransmission timeout.
const RETRANSMIT_TIME_MIN: Duration = Duration::from_millis(200);
