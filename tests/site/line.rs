//! Two links with a byte pipe between them, and the lies of the side that answers.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;

use crate::ring::{Board, Clock, Shared};
use crate::target::hello;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::site::Share;
use roundel_base::time::Time;
use roundel_proto::object::Objects;
use roundel_site::machine::collection::{Answer, Collection};
use roundel_site::machine::copy::Response;
use roundel_site::machine::link::{Event, Link, LinkError};
use roundel_site::wire::{Chunk, Comparison, HEADS_MAX, Head, Refusal, Request};

/// The place at which a response arrives.
pub type Slot = Shared<Option<Result<Bytes, Refusal>>>;

/// A way in which the answering side breaks the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lie {
    WrongBytes,
    ShortChunk,
    OversizedChunk,
    UnorderedList,
    EndlessList,
}

/// The ring that answers requests.
#[derive(Clone)]
pub struct Server {
    pub board: Board,
    pub share: Share,
    pub lie: Option<Lie>,
    /// The server marks its listings as possibly out of date.
    pub is_stale: bool,
}

/// A connection between the ring that pulls (end 0) and the server (end 1).
pub struct Line {
    /// Sent bytes are lost, and neither end is told.
    pub is_silent: bool,
    /// For each response to a read: its request, and the bytes of its content.
    pub delivered: Vec<(Request, usize)>,
    ends: [Link; 2],
    /// The frames that each end has sent, with their times of arrival.
    pipes: [VecDeque<(Time, Bytes)>; 2],
    latency: Duration,
    open: BTreeMap<u32, (Request, Slot)>,
    serving: Option<(u32, Response)>,
    /// The lower of both rates, in bytes per second.
    rate: f64,
    /// The time of the server's last frame, and the bytes by which it was then ahead of the rate.
    ahead: (Time, f64),
}

impl Line {
    pub fn new(now: Time, rates_kib: [u32; 2], latency: Duration) -> Self {
        Line {
            is_silent: false,
            delivered: Vec::new(),
            ends: [0, 1].map(|end| Link::new(now, end == 0, hello(rates_kib[end]))),
            pipes: Default::default(),
            latency,
            open: BTreeMap::new(),
            serving: None,
            rate: f64::from(rates_kib[0].min(rates_kib[1])) * 1_024.0,
            ahead: (now, 0.0),
        }
    }

    pub fn request(&mut self, request: Request, slot: Slot) {
        let number = self.ends[0].request(request.clone()).unwrap();
        self.open.insert(number, (request, slot));
    }

    /// Does all that is due now.
    pub fn step(
        &mut self,
        server: &Server,
        clock: &Shared<Clock>,
        rng: &mut Rng,
    ) -> Result<(), LinkError> {
        let now = clock.get().time;
        for end in 0..2 {
            while self.pipes[1 - end].front().is_some_and(|it| it.0 <= now) {
                let (_, frame) = self.pipes[1 - end].pop_front().unwrap();
                let (head, tail) = frame.split_at(rng.random_range(0..=frame.len()));
                self.ends[end].handle_bytes(now, head)?;
                self.ends[end].handle_bytes(now, tail)?;
            }
            self.ends[end].handle_timeout(now)?;
        }
        while let Some(event) = self.ends[0].poll_event() {
            if let Event::Response(number, response) = event {
                let (request, slot) = self.open.remove(&number).unwrap();
                if let (Request::Read { .. }, Ok(bytes)) = (&request, &response) {
                    let chunk = Chunk::decode(bytes.clone());
                    self.delivered
                        .extend(chunk.map(|it| (request, it.bytes.len())));
                }
                *slot.get() = Some(response);
            }
        }
        self.transmit(0, now);
        loop {
            self.transmit(1, now);
            if !self.serve(server, clock, rng) {
                return Ok(());
            }
        }
    }

    /// Returns the time at which the next step is due.
    pub fn next_time(&self) -> Time {
        let arrivals = self.pipes.iter().filter_map(|pipe| Some(pipe.front()?.0));
        let timeouts = self.ends.iter().map(Link::poll_timeout);
        let paced = self.ends.iter().filter_map(Link::transmit_time);
        arrivals.chain(timeouts).chain(paced).min().unwrap()
    }

    fn transmit(&mut self, end: usize, now: Time) {
        while let Some(frame) = self.ends[end].poll_transmit(now) {
            if end == 1 {
                let drained = now.since(self.ahead.0).as_secs_f64() * self.rate;
                let before = (self.ahead.1 - drained).max(0.0);
                // A ping may follow a piece of the largest size.
                let allowed = self.rate / 10.0 + 17_000.0;
                assert!(before <= allowed, "the rate is exceeded by {before} bytes");
                self.ahead = (now, before + frame.len() as f64);
            }
            if !self.is_silent {
                self.pipes[end].push_back((now + self.latency, frame));
            }
        }
    }

    /// Works on a response. Returns whether one was finished.
    fn serve(&mut self, server: &Server, clock: &Shared<Clock>, rng: &mut Rng) -> bool {
        while let Some(event) = self.ends[1].poll_event() {
            let Event::Request(number, request) = event else {
                continue;
            };
            let (
                Server {
                    board,
                    share,
                    lie,
                    is_stale,
                },
                clock,
            ) = (server.clone(), clock.clone());
            let lie = lie.filter(|lie| *lie == Lie::EndlessList || rng.random_ratio(1, 3));
            let respond = async move {
                let (objects, share) = (&Objects::new(board), &share);
                let now_ms = clock.get().now().wall.0;
                let mut answer = Collection::new(objects, share)
                    .respond(&request, now_ms)
                    .await?;
                if let (true, Answer::Comparison(comparison)) = (is_stale, &mut answer) {
                    comparison.is_stale = true;
                    return Ok(answer.encode());
                }
                let honest = answer.encode();
                Ok(lie.map_or(honest.clone(), |lie| falsify(lie, &request, honest)))
            };
            let other = self.serving.replace((number, Box::pin(respond)));
            assert!(other.is_none(), "two requests of copies are served at once");
        }
        let Some((number, task)) = &mut self.serving else {
            return false;
        };
        let Poll::Ready(response) = task.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        else {
            return false;
        };
        self.ends[1].respond(*number, response);
        self.serving = None;
        true
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        for (_, slot) in self.open.values() {
            *slot.get() = Some(Err(Refusal::Closed));
        }
    }
}

fn falsify(lie: Lie, request: &Request, honest: Bytes) -> Bytes {
    if let Request::Compare { after, .. } = request {
        let mut comparison = Comparison::decode(&honest).unwrap();
        match lie {
            Lie::UnorderedList => comparison.heads.iter_mut().for_each(|it| it.reverse()),
            Lie::EndlessList => {
                let last = after
                    .as_ref()
                    .and_then(|it| it.strip_prefix('~')?.parse().ok());
                let head = |number: usize| Head {
                    key: format!("~{:08}", last.unwrap_or(0) + number),
                    size: 0,
                    etag: String::new(),
                    time_ms: 0,
                    metadata_bytes: 0,
                };
                comparison.heads = Some((1..=HEADS_MAX).map(head).collect());
                comparison.has_more = true;
            }
            _ => {}
        }
        return comparison.encode();
    }
    let mut chunk = Chunk::decode(honest).unwrap();
    let mut bytes = chunk.bytes.to_vec();
    match lie {
        Lie::WrongBytes => bytes.iter_mut().take(1).for_each(|byte| *byte ^= 1),
        Lie::ShortChunk => bytes.truncate(bytes.len() / 2),
        Lie::OversizedChunk => bytes.resize(2 * bytes.len() + 1, 0),
        _ => {}
    }
    chunk.bytes = bytes.into();
    chunk.encode()
}
