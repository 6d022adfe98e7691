//! The fuzz targets: one function for each kind of input that an unauthenticated peer or a failing
//! SD card controls.
//!
//! A target panics if a parser does, if a parsed value does not survive a round trip, or if it
//! takes more [`memory`] than its input justifies. The fuzz package next to this file and the
//! corpus replay (`tests/corpus`) both use this module. Service descriptions have no target,
//! because roundel only writes them.

pub mod board;
pub mod council;
pub mod dav;
pub mod decube;
pub mod device;
pub mod etcd;
pub mod http2;
pub mod machine;
pub mod memory;
pub mod restic;
pub mod s3;
pub mod secret;
pub mod session;
pub mod site;
pub mod store;

use bytes::{Bytes, BytesMut};
use roundel::base::item::Value;
use roundel::base::limit;
use roundel::base::time::Time;
use roundel::config::file::File;
use roundel::proto::mdns::{Responder, Settings};
use roundel::proto::zmtp::{Arrival, Connection};
use roundel::script::frame::{Order, Report, decode, encode};
use roundel::security::identity::Identity;
use roundel::security::key::ClusterKey;
use roundel::security::rnd1;
use roundel::service::exchange::Fields;
use roundel::wire::jsonrpc::{self, Fault, Json};
use roundel::wire::mdns::Message as MdnsMessage;
use roundel::wire::peer::Message as PeerMessage;
use roundel::wire::relay::Line;
use roundel::wire::soap::Call;
use roundel::wire::ssdp::Message as SsdpMessage;
use roundel::wire::update::{HEAD_BYTES, Signed};
use roundel::wire::xml::Element;
use roundel::wire::zmtp::SocketType;
use roundel::wire::zre::once::Message as OnceMessage;
use roundel::wire::zre::{Beacon, Message as ZreMessage};
use roundel::wire::{description, form, frame, gena, httpu, relay, zmtp};

/// A target's name, which is also the name of its corpus, and its function.
pub type Target = (&'static str, fn(&[u8]));

/// Every fuzz target.
pub const TARGETS: &[Target] = &[
    ("ssdp", ssdp),
    ("mdns", mdns),
    ("httpu", httpu),
    ("http_head", http_head),
    ("form", form),
    ("conditional", conditional),
    ("jsonrpc", jsonrpc),
    ("bson", bson),
    ("xml", xml),
    ("soap", soap),
    ("description", description),
    ("gena", gena),
    ("device", device::device),
    ("s3_signature", s3::signature),
    ("s3_chunked", s3::chunked),
    ("s3_xml", s3::xml),
    ("dav", dav::request),
    ("restic_document", restic::document),
    ("restic_compressed", restic::compressed),
    ("etcd_grpc", etcd::grpc),
    ("etcd_json", etcd::json),
    ("http2", http2::meter),
    ("frame", frame),
    ("decube_frame", decube::frame),
    ("decube_delta", decube::delta),
    ("merged_record", decube::record),
    ("worker", worker),
    ("zmtp", zmtp),
    ("zre", zre),
    ("relay", relay),
    ("rnd1", rnd1),
    ("key", key),
    ("config", config),
    ("token", secret::token),
    ("certificate", secret::certificate),
    ("update", update),
    ("keyring", secret::keyring),
    ("offer", secret::offer),
    ("session", session::session),
    ("swim", secret::swim),
    ("store", store::recover),
    ("extract", store::extract),
    ("discovery", machine::discovery),
    ("messaging", machine::messaging),
    ("board", board::board),
    ("site_message", site::message),
    ("site_link", site::link),
    ("council_machine", council::machine),
    ("council_proof", council::proof),
];

/// Runs the target with this name, within its limit on memory.
pub fn run(name: &str, bytes: &[u8]) {
    let (_, target) = TARGETS.iter().find(|it| it.0 == name).expect("a target");
    memory::check(name, bytes.len(), || target(bytes));
}

/// A segment of readings, and a value from which a query takes a field and a number.
fn readings(bytes: &[u8]) {
    use roundel::base::reading::segment::{Reading, encode};
    use roundel::base::version::Stamp;
    let (bytes, stamp) = (bytes::Bytes::copy_from_slice(bytes), Stamp(1 << 56));
    for (step_ms, field) in [(None, Some("a.b".into())), (Some(1_000), None)] {
        let all = Stamp(0)..Stamp(u64::MAX);
        let mut window = roundel::service::reading::window::Window::new(all, 9, step_ms, field);
        let value = Value::Json(bytes.clone());
        window.add(
            stamp,
            encode(stamp, [Reading { stamp, value }].iter()).bytes(),
        );
        window.add(stamp, &bytes);
        window.trim();
        assert!(window.readings.len() + window.steps.len() <= 9);
    }
}

/// Beacons, messages and whispers of ZRE peers.
pub fn zre(bytes: &[u8]) {
    if let Some(beacon) = Beacon::read(bytes) {
        assert_eq!(beacon.emit()[..], *bytes);
    }
    // Parsing replaces invalid UTF-8, so the encoding may differ from the input. It is stable after
    // that.
    if let Ok(read) = ZreMessage::read(bytes) {
        assert_eq!(
            ZreMessage::read(&read.emit()).map(|it| it.body),
            Ok(reencoded(read).body)
        );
    }
    if let Ok(read) = OnceMessage::read(bytes) {
        let _ = OnceMessage::read(&read.emit());
    }
}

/// Re-encodes a message. Replacement characters can make a string too long for its one-byte length,
/// which truncates it.
fn reencoded(message: ZreMessage) -> ZreMessage {
    ZreMessage::read(&message.emit()).unwrap_or(message)
}

/// Frames between a board and its script workers.
pub fn worker(bytes: &[u8]) {
    if let Ok(read) = decode::<Report>(bytes) {
        let again = encode(&read).expect("it was no longer than a frame");
        assert_eq!(decode(&again[4..]), Ok(read));
    }
    if let Ok(read) = decode::<Order>(bytes) {
        let again = encode(&read).expect("it was no longer than a frame");
        assert_eq!(decode(&again[4..]), Ok(read));
    }
}

/// Paths, queries, forms and bare values of simple HTTP clients, and the times in them.
pub fn form(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    readings(bytes);
    let _ = roundel::proto::schedule::zone::moment::parse(&text, "Europe/Berlin", 1 << 41);
    assert_eq!(form::decode(&form::encode(&text)).as_deref(), Ok(&*text));
    for (_, value) in form::parameters(&text).unwrap_or_default() {
        if let Ok(json) = form::json_of_text(&value) {
            assert!(Json::parse(&json).is_ok());
        }
    }
    if let Ok(Value::Json(json)) = form::value_of_body(None, bytes) {
        Json::parse(std::str::from_utf8(&json).expect("JSON is UTF-8")).expect("it is JSON");
        if let Some(bare) = form::bare_text(&json) {
            let again = form::value_of_body(None, bare.as_bytes()).expect("text can be stored");
            assert_eq!(form::bare_text(again.bytes()), Some(bare));
        }
    }
}

/// Range and the conditional header fields of a read. The input has two values, one on each line.
pub fn conditional(bytes: &[u8]) {
    use roundel::wire::conditional::{Conditions, Selection, Validators, format_date, parse_date};
    let text = String::from_utf8_lossy(bytes);
    let mut lines = text.lines();
    let (first, second) = (lines.next(), lines.next());
    let current = Validators {
        etag: "abc",
        time_ms: 784_111_777_000,
    };
    for size in [0, 1, 1_000, u64::MAX] {
        if let Selection::Part(range) = Selection::of(first, second, current, size) {
            assert!(range.start < range.end && range.end <= size);
        }
    }
    for (tags, date) in [(first, None), (None, second)] {
        let conditions = Conditions {
            if_match: tags,
            if_none_match: tags,
            if_modified_since: date,
            if_unmodified_since: date,
        };
        conditions.evaluate(current);
    }
    if let Some(seconds) = second.and_then(parse_date) {
        assert_eq!(parse_date(&format_date(seconds * 1_000)), Some(seconds));
    }
}

/// Lines of the message log.
pub fn relay(bytes: &[u8]) {
    for read in [relay::read(bytes), relay::read_daemon(bytes)] {
        if let Ok(Line::Text(text)) = read {
            assert!(!relay::plain(&text).contains(|character: char| character.is_control()));
            if text.len() < 500 {
                assert_eq!(
                    relay::read_daemon(&relay::to_daemon(&text)),
                    Ok(Line::Text(text))
                );
            }
        }
    }
}

/// The stream from a ZeroMQ client, both from its first byte and after a greeting of either
/// version.
pub fn zmtp(bytes: &[u8]) {
    let three = [&zmtp::OPENING[..], &zmtp::rest()].concat();
    for greeting in [&b""[..], &three, b"\xff\0\0\0\0\0\0\0\x01\x7f\x01\x03\0\0"] {
        let mut board = Connection::new(SocketType::Router, Bytes::new());
        let mut buffer = BytesMut::from(greeting);
        buffer.extend_from_slice(bytes);
        while let Ok(Some(arrival)) = board.next(&mut buffer) {
            let Arrival::Message(frames) = arrival else {
                continue;
            };
            // A message that was parsed can be encoded and parsed again.
            let written = frames.iter().map(|frame| &frame[..]);
            drop(board.take_output());
            board.send(written);
            let mut again = BytesMut::from(&board.take_output()[..]);
            for frame in &frames {
                let read = zmtp::take(&mut again, limit::ZMTP_MESSAGE_BYTES_MAX);
                assert_eq!(&read.unwrap().unwrap().body, frame);
            }
        }
    }
}

/// Headers of update files.
pub fn update(bytes: &[u8]) {
    if let Ok(read) = Signed::parse(bytes) {
        assert_eq!(read.emit(), bytes[..HEAD_BYTES]);
    }
}

/// SSDP advertisements, searches and responses.
pub fn ssdp(bytes: &[u8]) {
    let Ok(read) = SsdpMessage::parse(bytes) else {
        return;
    };
    let written = match &read {
        SsdpMessage::Search(it) => it.emit(),
        SsdpMessage::Answer(it) => it.emit(),
        SsdpMessage::Alive(it) => it.emit(),
        SsdpMessage::ByeBye(it) => it.emit(),
        SsdpMessage::Update(it) => it.emit(),
    };
    assert_eq!(SsdpMessage::parse(&written), Ok(read));
}

/// Multicast DNS: whatever the responder receives, while probing or after it has claimed its names,
/// it sends only valid packets.
pub fn mdns(bytes: &[u8]) {
    let mut responder = Responder::new(Settings {
        name: "calm-heron".into(),
        port: 38400,
        path: "/presentation",
    });
    let links = vec![(2, vec![[192, 0, 2, 7].into()])];
    responder.handle_links(Time::ZERO, links);
    responder.handle_speaker(Time::ZERO, true);
    let mut now = Time::ZERO;
    for _ in 0..32 {
        for port in [5_353, 40_000] {
            responder.handle_datagram(now, 2, ([192, 0, 2, 50], port).into(), bytes);
        }
        while let Some(transmit) = responder.poll_transmit() {
            MdnsMessage::parse(&transmit.bytes).expect("what it sends can be read");
        }
        let Some(due) = responder.poll_timeout() else {
            break;
        };
        now = due;
        responder.handle_timeout(now);
    }
}

/// HTTP in datagrams. Encoding adds Content-Length, which the input may lack, so the round trip is
/// exact only from the second pass.
pub fn httpu(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    if let Ok(read) = httpu::Request::parse(&bytes)
        && let Some(written) = within_limits(&read.headers, &read.body, read.emit())
    {
        let again = httpu::Request::parse(&written).expect("our own message");
        assert_eq!((&again.target, &again.body), (&read.target, &read.body));
        assert_eq!(httpu::Request::parse(&again.emit().into()), Ok(again));
    }
    if let Ok(read) = httpu::Response::parse(&bytes)
        && let Some(written) = within_limits(&read.headers, &read.body, read.emit())
    {
        let again = httpu::Response::parse(&written).expect("our own message");
        assert_eq!((again.status, &again.body), (read.status, &read.body));
        assert_eq!(httpu::Response::parse(&again.emit().into()), Ok(again));
    }
}

/// Returns the encoded message, unless the added Content-Length, spaces or line endings made its
/// head exceed the parser's limits.
fn within_limits(headers: &httpu::Headers, body: &[u8], written: Vec<u8>) -> Option<Bytes> {
    let is_length = |name: &str| name.eq_ignore_ascii_case("content-length");
    let fields = headers
        .0
        .iter()
        .filter(|(name, _)| !is_length(name))
        .count()
        + 1;
    let head = written.len() - body.len();
    (fields <= limit::HEADERS_MAX && head <= limit::HEAD_BYTES_MAX).then(|| written.into())
}

/// The fields of a request's head, as both transports collect them.
pub fn http_head(bytes: &[u8]) {
    let fields = bytes.split(|byte| *byte == b'\n').filter_map(|line| {
        let colon = line.iter().position(|byte| *byte == b':')?;
        let name = std::str::from_utf8(&line[..colon]).ok()?;
        Some((name, line[colon + 1..].trim_ascii()))
    });
    let _ = Fields::collect(fields);
}

/// BSON that converts to JSON must convert back to BSON with the same meaning. An input that is
/// JSON is converted like a response.
pub fn bson(bytes: &[u8]) {
    let _ = jsonrpc::bson::digest_member(bytes);
    let again = |text: &str| {
        let written = jsonrpc::bson::from_json(text).expect("what BSON said it can say");
        let read = jsonrpc::bson::to_json(&written).expect("our own document");
        assert_eq!(std::str::from_utf8(&read), Ok(text));
    };
    if let Ok(text) = jsonrpc::bson::to_json(bytes) {
        match Json::parse_bytes(&text) {
            Ok(json) => again(json.text()),
            Err(fault) => assert!(matches!(fault, Fault::Duplicate { .. }), "{fault}"),
        }
    }
    if let Ok(json) = Json::parse_bytes(bytes)
        && let Ok(written) = jsonrpc::bson::from_json(json.text())
        && json
            .members()
            .is_some_and(|it| it.first().is_none_or(|it| it.0 != "0"))
    {
        let read = jsonrpc::bson::to_json(&written).expect("no deeper than it was");
        again(std::str::from_utf8(&read).expect("JSON is text"));
    }
}

/// Requests, responses and the query form. serde_json must accept all JSON that the scanner
/// accepts.
pub fn jsonrpc(bytes: &[u8]) {
    if Json::parse_bytes(bytes).is_ok() {
        let known: Result<&serde_json::value::RawValue, _> = serde_json::from_slice(bytes);
        assert!(known.is_ok(), "no JSON: {known:?}");
    }
    let _ = jsonrpc::Message::parse(bytes);
    let _ = jsonrpc::Response::parse(bytes);
    if let Ok(text) = std::str::from_utf8(bytes) {
        let _ = jsonrpc::Query::parse(text);
    }
}

/// Any XML document.
pub fn xml(bytes: &[u8]) {
    if let Ok(read) = Element::parse(bytes) {
        let written = read.emit();
        let again = Element::parse(&written);
        // The encoded document may exceed the parser's size limit.
        if written.len() <= limit::XML_BYTES_MAX {
            assert_eq!(again, Ok(read));
        }
    }
    let _ = Element::parse_verbatim(bytes);
}

/// A SOAP call: SOAPACTION on the first line, followed by the body.
pub fn soap(bytes: &[u8]) {
    let end = bytes.iter().position(|byte| *byte == b'\n');
    let (action, body) = bytes.split_at(end.unwrap_or(0));
    if let Ok(call) = Call::parse(std::str::from_utf8(action).ok(), body.trim_ascii_start()) {
        call.answer(&[("Result", call.action.clone())])
            .expect("what XML carried here it carries back");
    }
}

/// UPnP device descriptions.
pub fn description(bytes: &[u8]) {
    let _ = description::Description::parse(bytes);
    let _ = description::Summary::parse(bytes);
}

/// GENA headers: NT, CALLBACK, TIMEOUT and SID, one per line. An empty line means that the header
/// is absent.
pub fn gena(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    let mut lines = text
        .lines()
        .map(|line| Some(line).filter(|it| !it.is_empty()));
    let mut next = || lines.next().flatten();
    let (nt, callback, timeout, sid) = (next(), next(), next(), next());
    let fields = || gena::Fields {
        nt,
        callback,
        timeout,
        sid,
    };
    let _ = gena::Request::subscribe(fields());
    let _ = gena::Request::unsubscribe(fields());
}

/// Frames between boards and their payloads, both as a stream and as a datagram.
pub fn frame(bytes: &[u8]) {
    let _ = frame::Frame::from_datagram(bytes);
    let mut stream = BytesMut::from(bytes);
    while let Ok(Some(frame)) = frame::take(&mut stream) {
        let encoded = frame.encode();
        assert_eq!(frame::Frame::from_datagram(&encoded), Ok(frame.clone()));
        if let Ok(message) = PeerMessage::from_frame(&frame) {
            let mut again = BytesMut::from(&message.encode()[..]);
            let again = frame::take(&mut again).expect("our own frame");
            let again = again.expect("it is whole");
            let again = PeerMessage::from_frame(&again);
            assert!(again.is_ok(), "{message:?} became {again:?}");
        }
    }
    // An attacker can compute the checksum, so arbitrary payloads reach the message parser.
    if let [kind, payload @ ..] = bytes {
        let frame = frame::Frame {
            kind: *kind,
            payload: Bytes::copy_from_slice(payload),
        };
        let _ = PeerMessage::from_frame(&frame);
    }
}

/// RND1 credentials and proofs, and the member `digest` that can carry credentials.
pub fn rnd1(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    if let Ok(read) = rnd1::Credentials::parse(text) {
        assert_eq!(read.to_string(), text);
    }
    if let Ok(read) = rnd1::Proof::parse(text) {
        assert_eq!(read.to_string(), text);
    }
    let _ = jsonrpc::digest_member(bytes);
}

/// Cluster key and identity files, as a power cut may leave them.
pub fn key(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes)
        && let Ok(read) = ClusterKey::from_text(text)
    {
        let again = ClusterKey::from_text(&read.to_text()).expect("our own text");
        assert_eq!(again.kid(), read.kid());
    }
    let _ = Identity::from_pkcs8(bytes);
}

/// The configuration file.
pub fn config(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        let _ = File::parse(text);
    }
}
