//! Fuzz targets for the input of another site: its messages, and the link that handles them.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use roundel_base::access::Scope;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::ClusterId;
use roundel_base::object::BLOCK_BYTES;
use roundel_base::site::Share;
use roundel_base::time::Time;
use roundel_offsite::{KeyFile, Name};
use roundel_service::front::portable::PortableSettings;
use roundel_site::Protocol;
use roundel_site::machine::link::{Event, Link, LinkError};
use roundel_site::wire::{
    Address, Chunk, Comparison, Hello, Invitation, Message, Origin, PIECE_BYTES_MAX, Refusal,
    Request, VERSION,
};
use roundel_wire::frame::Frame;

/// Bytes that a link may hold, whatever the other side does.
pub const BUFFERED_BYTES_MAX: usize = 8 * limit::MESSAGE_BYTES_MAX;
/// Large messages are cheap to ask for and slow to run, so an input ends after so many bytes.
const WORK_BYTES_MAX: usize = 2 * BUFFERED_BYTES_MAX;

static ZEROS: [u8; limit::MESSAGE_BYTES_MAX] = [0; limit::MESSAGE_BYTES_MAX];

/// Returns the hello of a site without shares.
pub fn hello(rate_kib: u32) -> Hello {
    Hello {
        versions: vec![VERSION],
        ring: ClusterId([1; 16]),
        boards: vec![Id::ZERO],
        shares: Vec::new(),
        carry: Vec::new(),
        rate_kib,
        serves: false,
        ticket_key: None,
        copies: Vec::new(),
        council: None,
        requested: 0,
        encryption: Default::default(),
    }
}

/// Returns a call of this many bytes.
pub fn call(bytes: usize) -> Request {
    Request::Call {
        scope: Scope::Read,
        text: zeros(bytes),
    }
}

/// Returns a read of this many bytes.
pub fn read(bytes: usize) -> Request {
    Request::Read {
        origin: Origin::Share(Share::Keys(String::new())),
        key: "a".into(),
        etag: None,
        offset: 0,
        length: bytes as u32,
    }
}

fn zeros(bytes: usize) -> Bytes {
    Bytes::from_static(&ZEROS[..bytes.min(ZEROS.len())])
}

/// Frames, the responses of copies, invitations and addresses. A fuzzer rarely finds a checksum, so
/// the input is also tried as a frame's type and payload.
pub fn message(bytes: &[u8]) {
    for stream in [Bytes::copy_from_slice(bytes), framed(bytes)] {
        let mut buffer = BytesMut::from(&stream[..]);
        while let Ok(Some(message)) = Message::take(&mut buffer) {
            let mut encoded = BytesMut::from(&message.encode()[..]);
            assert_eq!(Message::take(&mut encoded), Ok(Some(message)));
        }
    }
    if let Some(file) = KeyFile::decode(bytes) {
        assert_eq!(KeyFile::decode(&file.encode()), Some(file));
    }
    let text = String::from_utf8_lossy(bytes);
    assert!(Name::parse(&text).is_none_or(|name| name.to_string() == text));
    let mut previous = Link::new(Time::ZERO, true, hello(8)).with_protocol(Protocol::Previous);
    let _ = previous.handle_bytes(Time::ZERO, bytes);
    if let Some(comparison) = Comparison::decode(bytes) {
        assert_eq!(Comparison::decode(&comparison.encode()), Some(comparison));
    }
    if let Some(chunk) = Chunk::decode(Bytes::copy_from_slice(bytes)) {
        assert_eq!(Chunk::decode(chunk.encode()), Some(chunk));
    }
    if let Ok(settings) = serde_json::from_slice::<PortableSettings>(bytes) {
        serde_json::to_vec(&settings).unwrap();
    }
    let text = String::from_utf8_lossy(bytes);
    let unchecked = postcard::from_bytes::<Invitation>(bytes).map(|it| it.to_text());
    for text in [&*text, unchecked.as_deref().unwrap_or_default()] {
        if let Ok(invitation) = Invitation::parse(text) {
            assert!(Invitation::parse(&invitation.to_text()) == Ok(invitation));
        }
    }
    if let Ok(address) = Address::parse(&text, 38_480) {
        assert_eq!(Address::parse(&address.to_string(), 1), Ok(address));
    }
}

/// Makes a frame whose type is the first byte.
fn framed(bytes: &[u8]) -> Bytes {
    let (kind, payload) = bytes.split_first().unwrap_or((&0, &[]));
    let (kind, payload) = (*kind, Bytes::copy_from_slice(payload));
    Frame { kind, payload }.encode()
}

/// A link. The input is a list of steps: an action, a length, and that many bytes of arguments.
/// The link must stay within its memory, send only valid messages, and end each request once.
pub fn link(mut bytes: &[u8]) {
    let mut driver = Driver {
        link: Link::new(Time::ZERO, true, hello(256)),
        now: Time::ZERO,
        open: Vec::new(),
        unanswered: Vec::new(),
        work_bytes: 0,
    };
    while let [action, length, rest @ ..] = bytes {
        let arguments;
        (arguments, bytes) = rest.split_at(rest.len().min(usize::from(*length)));
        if driver.step(*action, arguments).is_err() || driver.work_bytes > WORK_BYTES_MAX {
            return;
        }
        driver.take_events();
        assert!(driver.link.buffered_bytes() <= BUFFERED_BYTES_MAX);
    }
}

struct Driver {
    link: Link,
    now: Time,
    /// This side's requests that have not ended, with the size limits of their responses.
    open: Vec<(u32, usize)>,
    /// The other side's requests that need a response.
    unanswered: Vec<u32>,
    work_bytes: usize,
}

impl Driver {
    fn step(&mut self, action: u8, arguments: &[u8]) -> Result<(), LinkError> {
        let [a, b] = [0, 1].map(|at| arguments.get(at).copied().unwrap_or(0));
        // From 0 to nearly 1 MiB, with most values small.
        let (number, size) = (u32::from(a), usize::from(b).pow(3) / 16);
        let request = |is_bulk| {
            if is_bulk {
                read(size.min(BLOCK_BYTES))
            } else {
                call(size)
            }
        };
        match action % 12 {
            0 => self.receive(arguments)?,
            1 => self.receive(&framed(arguments))?,
            2 => self.receive(&Message::Hello(Box::new(hello(8 << (a % 16)))).encode())?,
            kind @ (3 | 4) => {
                self.receive(&Message::Request(number, request(kind == 4)).encode())?
            }
            5 => self.receive_pieces(number, size, b.is_multiple_of(2))?,
            kind @ (6 | 7) => {
                let request = request(kind == 7);
                let bytes_max = request.response_bytes_max();
                self.work_bytes += size;
                self.open
                    .extend(self.link.request(request).map(|it| (it, bytes_max)));
            }
            8 if !self.unanswered.is_empty() => {
                let number = self
                    .unanswered
                    .remove(usize::from(a) % self.unanswered.len());
                let response = (b != 1).then(|| zeros(size)).ok_or(Refusal::Removed);
                self.link.respond(number, response);
            }
            9 => _ = self.link.shout("a", zeros(size)),
            10 => self.transmit(a),
            _ => {
                self.now = self.now + Duration::from_millis(u64::from(a).pow(2));
                self.link.handle_timeout(self.now)?;
                assert!(self.link.poll_timeout() > self.now, "the driver would spin");
            }
        }
        Ok(())
    }

    fn receive(&mut self, bytes: &[u8]) -> Result<(), LinkError> {
        self.work_bytes += bytes.len();
        self.link.handle_bytes(self.now, bytes)
    }

    fn receive_pieces(&mut self, number: u32, size: usize, ends: bool) -> Result<(), LinkError> {
        for start in (0..=size).step_by(PIECE_BYTES_MAX) {
            let piece = Message::Piece {
                number,
                is_last: ends && size - start < PIECE_BYTES_MAX,
                bytes: zeros((size - start).min(PIECE_BYTES_MAX)),
            };
            self.receive(&piece.encode())?;
        }
        Ok(())
    }

    fn transmit(&mut self, frames: u8) {
        for _ in 0..frames {
            let Some(frame) = self.link.poll_transmit(self.now) else {
                let is_later = self.link.transmit_time().is_none_or(|at| at > self.now);
                return assert!(is_later, "the driver would spin");
            };
            let mut buffer = BytesMut::from(&frame[..]);
            assert!(matches!(Message::take(&mut buffer), Ok(Some(_))) && buffer.is_empty());
        }
    }

    fn take_events(&mut self) {
        while let Some(event) = self.link.poll_event() {
            match event {
                Event::Request(number, _) => {
                    assert!(!self.unanswered.contains(&number));
                    self.unanswered.push(number);
                }
                Event::Response(number, response) => {
                    let index = self.open.iter().position(|it| it.0 == number);
                    let (_, bytes_max) = self.open.swap_remove(index.expect("an open request"));
                    assert!(response.map_or(0, |it| it.len()) <= bytes_max);
                }
                Event::Hello | Event::Called(_) | Event::Shout(..) | Event::Council(_) => {}
            }
        }
    }
}
