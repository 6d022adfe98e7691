//! The state machine of a link between two sites, after its greeting.
//!
//! A link waits for the other side's hello, and then carries requests in both directions until it
//! fails. A response travels in pieces. Frames are sent in this order: control frames and requests,
//! the messages of a council, the responses to calls, and last the responses of copies, which are
//! paced. A call or a vote therefore waits for one piece at most.
//!
//! The other side may lie, so everything that it can make this side hold is bounded: open requests,
//! their bytes, unsent responses, and the rate of shouts. Input that an honest site never sends
//! ends the link.

mod liveness;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::pace::Pace;
use roundel_base::site::{RATE_KIB_MIN, TEXT_BYTES_MAX};
use roundel_base::time::Time;

use crate::migrate::Protocol;
use crate::wire::{Hello, Message, MessageError, PIECE_BYTES_MAX, Refusal, Request};
use liveness::{Check, Liveness};

/// Open calls in each direction.
pub const CALLS_MAX: usize = 48;
/// Open requests of copies in each direction.
pub const BULK_REQUESTS_MAX: usize = 16;
/// Bytes of unsent requests, of the calls that are being served, and of their unsent responses.
const CALL_BYTES_MAX: usize = 2 * limit::MESSAGE_BYTES_MAX;
/// The next request of a copy is served once fewer bytes than this are unsent.
const BULK_BYTES_LOW: usize = 128 * 1_024;
/// Shouts and calls of visitors are dropped while this many bytes are unsent.
const NOTICE_BYTES_MAX: usize = 64 * 1_024;
/// Messages of a council are dropped while this many bytes of them are unsent.
const COUNCIL_BYTES_MAX: usize = 256 * 1_024;
/// Shouts and calls of visitors that are accepted in a second.
const NOTICES_PER_SECOND_MAX: u64 = 50;

/// An input of the other side for the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// [`Link::peer`] has changed.
    Hello,
    /// A request, which needs a call of [`Link::respond`] with this number.
    Request(u32, Request),
    /// The end of the request with this number.
    Response(u32, Result<Bytes, Refusal>),
    /// A visitor waits at the server, under this token.
    Called(Id),
    /// A ZRE shout, with its group and content.
    Shout(String, Bytes),
    /// A message of a council.
    Council(Bytes),
}

/// The reason why a link ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The bytes are not a message.
    #[error(transparent)]
    Malformed(#[from] MessageError),
    /// The message is valid, but not at this point, or it exceeds a limit.
    #[error("the other site sent {0}")]
    Unexpected(&'static str),
    /// The two sides have no common version.
    #[error(
        "the two sites are more than one release apart; update the older one, from 0.1.0 to \
         0.2.0 first"
    )]
    Version,
    /// Nothing has arrived for too long.
    #[error("the other site has stopped answering")]
    Silent,
}

/// A request of this side.
#[derive(Debug)]
struct Sent {
    is_bulk: bool,
    is_comparison: bool,
    bytes_max: usize,
    response: BytesMut,
}

/// A request of the other side, until the last frame of its response is sent.
#[derive(Debug)]
struct Served {
    is_bulk: bool,
    /// Bytes of a call, until it is answered.
    request_bytes: usize,
    response_bytes_max: usize,
    is_answered: bool,
}

/// Responses in the order in which they are sent.
type Responses = VecDeque<(u32, Result<Bytes, Refusal>)>;

/// One end of a link.
#[derive(Debug)]
pub struct Link {
    protocol: Protocol,
    input: BytesMut,
    peer: Option<Box<Hello>>,
    rate_kib: u32,
    liveness: Liveness,
    unsent_hello: Option<Box<Hello>>,
    /// Pings, pongs and error frames: at most one of each.
    signals: Vec<Message>,
    /// Encoded calls, shouts and calls of visitors.
    frames: VecDeque<Bytes>,
    /// Encoded messages of a council.
    council_frames: VecDeque<Bytes>,
    last_number: u32,
    sent: BTreeMap<u32, Sent>,
    /// Requests of copies that wait for a free slot or for the rate.
    unsent_bulk: VecDeque<(u32, Request)>,
    served: BTreeMap<u32, Served>,
    /// Received requests of copies. They are served one at a time.
    waiting_bulk: VecDeque<(u32, Request)>,
    is_serving_bulk: bool,
    call_responses: Responses,
    bulk_responses: Responses,
    send_pace: Pace,
    receive_pace: Pace,
    notice_pace: Pace,
    events: VecDeque<Event>,
}

impl Link {
    /// Creates a link that begins by sending `hello`.
    pub fn new(now: Time, has_dialled: bool, hello: Hello) -> Self {
        Link {
            protocol: Protocol::Current,
            input: BytesMut::new(),
            peer: None,
            rate_kib: hello.rate_kib,
            liveness: Liveness::new(now, has_dialled),
            unsent_hello: Some(Box::new(hello)),
            signals: Vec::new(),
            frames: VecDeque::new(),
            council_frames: VecDeque::new(),
            last_number: 0,
            sent: BTreeMap::new(),
            unsent_bulk: VecDeque::new(),
            served: BTreeMap::new(),
            waiting_bulk: VecDeque::new(),
            is_serving_bulk: false,
            call_responses: VecDeque::new(),
            bulk_responses: VecDeque::new(),
            send_pace: Pace::new(now, Duration::from_millis(50)),
            receive_pace: Pace::new(now, Duration::from_secs(2)),
            notice_pace: Pace::new(now, Duration::from_secs(1)),
            events: VecDeque::new(),
        }
    }

    /// Sets the protocol, before anything is sent or received.
    pub fn with_protocol(self, protocol: Protocol) -> Self {
        Link { protocol, ..self }
    }

    /// Returns the protocol.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns the other side's latest hello.
    pub fn peer(&self) -> Option<&Hello> {
        self.peer.as_deref()
    }

    /// Sends a changed hello.
    pub fn set_hello(&mut self, hello: Hello) {
        self.rate_kib = hello.rate_kib;
        self.unsent_hello = Some(Box::new(hello));
    }

    /// Sends a request, and returns the number under which [`Event::Response`] ends it. Requests of
    /// copies wait for their turn.
    ///
    /// # Errors
    /// [`Refusal::Busy`] or [`Refusal::TooLarge`] for a call.
    pub fn request(&mut self, request: Request) -> Result<u32, Refusal> {
        self.last_number = self.last_number.wrapping_add(1);
        let number = self.last_number;
        if request.is_bulk() {
            self.unsent_bulk.push_back((number, request));
            return Ok(number);
        }
        let sent = Sent::of(&request);
        let frame = Message::Request(number, request).encode();
        if frame.len() > limit::MESSAGE_BYTES_MAX {
            return Err(Refusal::TooLarge);
        }
        if self.open_requests(false) >= CALLS_MAX
            || self.frame_bytes() + frame.len() > CALL_BYTES_MAX
        {
            return Err(Refusal::Busy);
        }
        self.sent.insert(number, sent);
        self.frames.push_back(frame);
        Ok(number)
    }

    /// Answers an [`Event::Request`].
    pub fn respond(&mut self, number: u32, mut response: Result<Bytes, Refusal>) {
        let Some(served) = self
            .served
            .get_mut(&number)
            .filter(|request| !request.is_answered)
        else {
            return;
        };
        (served.is_answered, served.request_bytes) = (true, 0);
        let bytes = response.as_ref().map_or(0, Bytes::len);
        if bytes > served.response_bytes_max {
            response = Err(Refusal::TooLarge);
        }
        if served.is_bulk {
            self.is_serving_bulk = false;
            self.bulk_responses.push_back((number, response));
        } else if unsent_bytes(&self.call_responses) + bytes > CALL_BYTES_MAX {
            self.call_responses.push_back((number, Err(Refusal::Busy)));
        } else {
            self.call_responses.push_back((number, response));
        }
    }

    /// Sends a shout. Returns false if it is too large, or the link is congested.
    pub fn shout(&mut self, group: &str, content: Bytes) -> bool {
        let fits = group.len() <= TEXT_BYTES_MAX && content.len() <= PIECE_BYTES_MAX;
        fits && self.notify(Message::Shout(group.to_owned(), content))
    }

    /// Asks the other side to dial back for a visitor. Returns false if the link is congested.
    pub fn call_back(&mut self, token: Id) -> bool {
        self.notify(Message::Called(token))
    }

    /// Sends a message of a council, unless the link is congested. The council repeats lost ones.
    pub fn send_council(&mut self, bytes: Bytes) {
        if self.council_bytes() < COUNCIL_BYTES_MAX {
            (self.council_frames).push_back(Message::Council(bytes).encode());
        }
    }

    fn notify(&mut self, message: Message) -> bool {
        let has_room = self.frame_bytes() < NOTICE_BYTES_MAX;
        if has_room {
            self.frames.push_back(message.encode());
        }
        has_room
    }

    /// Handles received bytes.
    ///
    /// # Errors
    /// Any [`LinkError`] but `Silent`. The link must then be dropped.
    pub fn handle_bytes(&mut self, now: Time, bytes: &[u8]) -> Result<(), LinkError> {
        self.liveness.handle_received(now);
        self.input.extend_from_slice(bytes);
        while let Some(message) = self.protocol.take(&mut self.input)? {
            self.handle_message(now, message)?;
        }
        if self.input.is_empty() {
            // The buffer may have grown to the size of a large call.
            self.input = BytesMut::new();
        }
        Ok(())
    }

    fn handle_message(&mut self, now: Time, message: Message) -> Result<(), LinkError> {
        match message {
            Message::Hello(hello) if !self.protocol.accepts(&hello) => {
                return Err(LinkError::Version);
            }
            Message::Hello(hello) => {
                self.peer = Some(hello);
                if !self.events.contains(&Event::Hello) {
                    self.events.push_back(Event::Hello);
                }
            }
            _ if self.peer.is_none() => return Err(LinkError::Unexpected("no hello")),
            Message::Greeting(_) | Message::Verdict(_) => {
                return Err(LinkError::Unexpected("a second greeting"));
            }
            Message::Ping => self.signal(Message::Pong),
            Message::Pong | Message::Unsupported(_) => {}
            Message::Unknown(kind) => self.signal(Message::Unsupported(kind)),
            Message::Request(number, request) => self.handle_request(number, request)?,
            Message::Piece {
                number,
                is_last,
                bytes,
            } => self.handle_piece(now, number, is_last, &bytes)?,
            Message::Failed(number, refusal) => {
                self.sent.remove(&number).ok_or(UNREQUESTED)?;
                self.events.push_back(Event::Response(number, Err(refusal)));
            }
            Message::Council(bytes) => self.events.push_back(Event::Council(bytes)),
            Message::Called(token) => self.handle_notice(now, Event::Called(token)),
            Message::Shout(group, content) => self.handle_notice(now, Event::Shout(group, content)),
        }
        Ok(())
    }

    fn handle_request(&mut self, number: u32, request: Request) -> Result<(), LinkError> {
        let is_bulk = request.is_bulk();
        let open = self
            .served
            .values()
            .filter(|request| request.is_bulk == is_bulk);
        let open_max = if is_bulk {
            BULK_REQUESTS_MAX
        } else {
            CALLS_MAX
        };
        if open.count() >= open_max || self.served.contains_key(&number) {
            return Err(LinkError::Unexpected("too many requests"));
        }
        let request_bytes = match &request {
            Request::Call { text, .. } => text.len(),
            _ => 0,
        };
        let served = Served {
            is_bulk,
            request_bytes,
            response_bytes_max: request.response_bytes_max(),
            is_answered: false,
        };
        self.served.insert(number, served);
        let bytes = self.served.values().map(|request| request.request_bytes);
        if is_bulk {
            self.waiting_bulk.push_back((number, request));
        } else if bytes.sum::<usize>() > CALL_BYTES_MAX {
            self.respond(number, Err(Refusal::Busy));
        } else {
            self.events.push_back(Event::Request(number, request));
        }
        Ok(())
    }

    fn handle_piece(
        &mut self,
        now: Time,
        number: u32,
        is_last: bool,
        bytes: &[u8],
    ) -> Result<(), LinkError> {
        let is_bulk = self.sent.get(&number).ok_or(UNREQUESTED)?.is_bulk;
        // An honest site sends one response of each kind at a time.
        let mut others = self.sent.iter().filter(|(other, _)| **other != number);
        if others.any(|(_, request)| request.is_bulk == is_bulk && !request.response.is_empty()) {
            return Err(LinkError::Unexpected("interleaved responses"));
        }
        if is_bulk {
            self.receive_pace.add(now, bytes.len(), self.rate());
        }
        let sent = self.sent.get_mut(&number).ok_or(UNREQUESTED)?;
        if sent.response.len() + bytes.len() > sent.bytes_max {
            return Err(LinkError::Unexpected("a response that is too large"));
        }
        sent.response.extend_from_slice(bytes);
        if is_last && let Some(mut sent) = self.sent.remove(&number) {
            if sent.is_comparison {
                self.protocol.complete_comparison(&mut sent.response);
            }
            let response = Ok(sent.response.freeze());
            self.events.push_back(Event::Response(number, response));
        }
        Ok(())
    }

    fn handle_notice(&mut self, now: Time, event: Event) {
        if self.notice_pace.ready_at() <= now {
            self.notice_pace.add(now, 1, NOTICES_PER_SECOND_MAX);
            self.events.push_back(event);
        }
    }

    fn signal(&mut self, message: Message) {
        let kind = std::mem::discriminant(&message);
        self.signals.retain(|it| std::mem::discriminant(it) != kind);
        self.signals.push(message);
    }

    /// Pings a silent link.
    ///
    /// # Errors
    /// [`LinkError::Silent`]. The link must then be dropped.
    pub fn handle_timeout(&mut self, now: Time) -> Result<(), LinkError> {
        match self.liveness.handle_timeout(now, self.is_waiting()) {
            Check::Dead => return Err(LinkError::Silent),
            Check::Ping => self.signal(Message::Ping),
            Check::Alive => {}
        }
        Ok(())
    }

    /// Returns the time at which [`Link::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Time {
        self.liveness.poll_timeout(self.is_waiting())
    }

    fn is_waiting(&self) -> bool {
        self.peer.is_none() || !self.sent.is_empty() || !self.served.is_empty()
    }

    /// Returns the next frame to send. The driver calls this only once the previous frame is
    /// written, so that an urgent frame overtakes the others.
    pub fn poll_transmit(&mut self, now: Time) -> Option<Bytes> {
        if let Some(hello) = self.unsent_hello.take() {
            return Some(self.protocol.encode(&Message::Hello(hello)));
        }
        if let Some(signal) = self.signals.pop() {
            return Some(signal.encode());
        }
        if let Some(frame) = (self.frames.pop_front()).or_else(|| self.council_frames.pop_front()) {
            return Some(frame);
        }
        if self.request_time().is_some_and(|at| at <= now)
            && let Some((number, request)) = self.unsent_bulk.pop_front()
        {
            self.sent.insert(number, Sent::of(&request));
            return Some(self.protocol.encode(&Message::Request(number, request)));
        }
        let rate = self.rate();
        let (responses, piece_bytes, is_bulk) = match self.call_responses.is_empty() {
            false => (&mut self.call_responses, PIECE_BYTES_MAX, false),
            true if self.send_pace.ready_at() > now => return None,
            // A thirty-second of a second's worth, so that calls wait little on a slow line.
            true => {
                let bytes = (rate / 32).clamp(1_024, PIECE_BYTES_MAX as u64);
                (&mut self.bulk_responses, bytes as usize, true)
            }
        };
        let (message, finished) = next_piece(responses, piece_bytes)?;
        if let Some(number) = finished {
            self.served.remove(&number);
        }
        let frame = message.encode();
        if is_bulk {
            self.send_pace.add(now, frame.len(), rate);
        }
        Some(frame)
    }

    /// Returns the time at which [`Link::poll_transmit`] has a frame that the rate now holds back.
    pub fn transmit_time(&self) -> Option<Time> {
        let piece = (!self.bulk_responses.is_empty()).then(|| self.send_pace.ready_at());
        piece.into_iter().chain(self.request_time()).min()
    }

    /// Returns the time of the next request of a copy. A site that ignores the rate is asked less
    /// often.
    fn request_time(&self) -> Option<Time> {
        let has_slot = self.open_requests(true) < BULK_REQUESTS_MAX;
        (has_slot && !self.unsent_bulk.is_empty()).then(|| self.receive_pace.ready_at())
    }

    /// Returns the next event. The driver drains them after each other call.
    pub fn poll_event(&mut self) -> Option<Event> {
        if let Some(event) = self.events.pop_front() {
            return Some(event);
        }
        if self.is_serving_bulk || unsent_bytes(&self.bulk_responses) >= BULK_BYTES_LOW {
            return None;
        }
        let (number, request) = self.waiting_bulk.pop_front()?;
        self.is_serving_bulk = true;
        Some(Event::Request(number, request))
    }

    /// Returns the bytes that the link holds in its buffers and queues.
    pub fn buffered_bytes(&self) -> usize {
        let received = self.sent.values().map(|request| request.response.len());
        self.input.len()
            + self.frame_bytes()
            + self.council_bytes()
            + received.sum::<usize>()
            + unsent_bytes(&self.call_responses)
            + unsent_bytes(&self.bulk_responses)
    }

    /// Returns the rate of copies in bytes per second: the lower of both sides' limits.
    fn rate(&self) -> u64 {
        let theirs = self.peer().map_or(RATE_KIB_MIN, |hello| hello.rate_kib);
        u64::from(self.rate_kib.min(theirs)) * 1_024
    }

    fn open_requests(&self, is_bulk: bool) -> usize {
        self.sent
            .values()
            .filter(|request| request.is_bulk == is_bulk)
            .count()
    }

    fn council_bytes(&self) -> usize {
        self.council_frames.iter().map(Bytes::len).sum()
    }

    fn frame_bytes(&self) -> usize {
        self.frames.iter().map(Bytes::len).sum()
    }
}

const UNREQUESTED: LinkError = LinkError::Unexpected("a response without a request");

impl Sent {
    fn of(request: &Request) -> Self {
        Sent {
            is_bulk: request.is_bulk(),
            is_comparison: matches!(request, Request::Compare { .. }),
            bytes_max: request.response_bytes_max(),
            response: BytesMut::new(),
        }
    }
}

fn unsent_bytes(responses: &Responses) -> usize {
    let sizes = responses
        .iter()
        .filter_map(|(_, response)| response.as_ref().ok());
    sizes.map(Bytes::len).sum()
}

/// Takes the next message from the first response. Also returns its number if that was its end.
fn next_piece(responses: &mut Responses, bytes_max: usize) -> Option<(Message, Option<u32>)> {
    let (number, response) = responses.pop_front()?;
    let mut rest = match response {
        Ok(bytes) => bytes,
        Err(refusal) => return Some((Message::Failed(number, refusal), Some(number))),
    };
    let bytes = rest.split_to(rest.len().min(bytes_max));
    let is_last = rest.is_empty();
    if !is_last {
        responses.push_front((number, Ok(rest)));
    }
    let piece = Message::Piece {
        number,
        is_last,
        bytes,
    };
    Some((piece, is_last.then_some(number)))
}
