//! Targets that drive state machines: each parses a series of inputs, handles them, encodes the
//! replies and lets time pass.
//!
//! An input is a series of [`Step`]s. A target panics when a machine does, or when it sends
//! something that its own parser refuses.

use std::iter::from_fn;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use roundel::base::id::Id;
use roundel::base::rng::seeded;
use roundel::base::time::Time;
use roundel::proto::gena::{Outcome, Publisher, SubscribeRequest};
use roundel::proto::mdns;
use roundel::proto::relay::{self, Relay};
use roundel::proto::ssdp::advertiser::Profile;
use roundel::proto::ssdp::link::{Group, Link, LinkKey, Links, Prefix};
use roundel::proto::ssdp::{self, Ssdp, Via};
use roundel::proto::zre::once::{Action, Once, Roles};
use roundel::proto::zre::{self, Network};
use roundel::wire::description::{Description, PATH};
use roundel::wire::ssdp::{BootId, Vendor};
use roundel::wire::zre::Uuid;
use roundel::wire::{self, gena};

/// Separates the steps of an input, so that a mutation of one leaves the others intact.
const SEPARATOR: &[u8] = b"\xfe\xfe\xfe";
/// Most steps that are run per input.
const STEPS_MAX: usize = 32;
const OUR_ADDRESS: [u8; 4] = [192, 0, 2, 7];

/// One input to a machine: three bytes that choose the circumstances, then the payload.
pub struct Step<'a> {
    /// Selects the machine, or one of its inputs.
    pub kind: u8,
    /// Selects the sender.
    pub source: u8,
    /// The time that passes after the step.
    pub pause: Duration,
    pub payload: &'a [u8],
}

impl Step<'_> {
    /// One of eight hosts, four of them off the link, at the standard's port or another.
    fn sender(&self, port: u16) -> SocketAddr {
        let address = [192, 0, 2 + (self.source >> 2 & 1), 50 + (self.source & 3)];
        (address, if self.source & 8 == 0 { port } else { 40_000 }).into()
    }
}

/// Splits an input into its steps.
pub fn steps(mut rest: &[u8]) -> impl Iterator<Item = Step<'_>> {
    let next = move || {
        let (&[kind, source, pause], body) = rest.split_first_chunk()?;
        let end = body.windows(SEPARATOR.len()).position(|it| it == SEPARATOR);
        let payload = &body[..end.unwrap_or(body.len())];
        rest = end.map_or(&[], |end| &body[end + SEPARATOR.len()..]);
        let pause = Duration::from_millis(u64::from(pause).pow(2));
        Some(Step {
            kind,
            source,
            pause,
            payload,
        })
    };
    from_fn(next).take(STEPS_MAX)
}

/// Drives the mDNS, SSDP and GENA machines.
pub fn discovery(bytes: &[u8]) {
    let (mut responder, mut now) = responder();
    let (mut ssdp, key) = ssdp();
    let mut publisher = Publisher::new([vec!["State"], vec!["Count"]], seeded([3; 32], 0));
    for step in steps(bytes) {
        match step.kind % 4 {
            0 if step.kind >= 0xc0 => {
                responder.handle_unicast(now, 2, step.sender(mdns::PORT), step.payload);
            }
            0 => responder.handle_datagram(now, 2, step.sender(mdns::PORT), step.payload),
            1 => ssdp.handle_datagram(now, (key, Via::Multicast), step.sender(1_900), step.payload),
            2 => ssdp.handle_datagram(now, (key, Via::Unicast), step.sender(1_900), step.payload),
            _ => subscribe(&mut publisher, now, &step),
        }
        now = now + step.pause;
        responder.handle_timeout(now);
        ssdp.handle_timeout(now);
        publisher.handle_values(now, vec![vec![step.source.to_string()]; 2]);
        publisher.handle_timeout(now);
        while let Some(transmit) = responder.poll_transmit() {
            wire::mdns::Message::parse(&transmit.bytes).expect("an mDNS reply can be read");
            let is_on_link = |to: SocketAddr| to.ip() < IpAddr::from([192, 0, 3, 0]);
            assert!(transmit.to.is_none_or(is_on_link));
        }
        while let Some(transmit) = ssdp.poll_transmit() {
            wire::ssdp::Message::parse(&transmit.bytes).expect("an SSDP reply can be read");
        }
        while ssdp.poll_event().is_some() {}
        while let Some(notify) = publisher.poll_transmit() {
            let outcomes = [Outcome::Taken, Outcome::Failed, Outcome::Disowned];
            let Some(outcome) = outcomes.into_iter().nth(usize::from(step.kind >> 6)) else {
                continue;
            };
            publisher.handle_delivered(&notify.sid, notify.seq, outcome);
        }
        publisher.check_invariants();
    }
}

/// A responder that has claimed the longest name that a board can have.
fn responder() -> (mdns::Responder, Time) {
    let (name, port, path) = ("a".repeat(63), 38_400, "/presentation");
    let mut responder = mdns::Responder::new(mdns::Settings { name, port, path });
    let mut now = Time::ZERO;
    responder.handle_links(now, vec![(2, vec![OUR_ADDRESS.into()])]);
    responder.handle_speaker(now, true);
    while let Some(due) = responder.poll_timeout() {
        now = due;
        responder.handle_timeout(now);
    }
    while responder.poll_transmit().is_some() {}
    (responder, now)
}

fn ssdp() -> (Ssdp, LinkKey) {
    let (node, software) = (Id::of(b"board"), "Linux/6 UPnP/1.1 roundel/0");
    let description = Description::of_board(&node, &"board".parse().unwrap());
    let vendor = Vendor {
        cluster: "home".parse().ok(),
        node: Some(node),
        boot: Some(1),
        hint: None,
    };
    let profile = Profile::new(
        &description,
        vendor,
        software.parse().unwrap(),
        38_400,
        PATH,
    );
    let settings = ssdp::Settings {
        profile: Some(profile),
        boot_id: BootId::new(10),
        listens: true,
        friendly_name: "board".parse().unwrap(),
        user_agent: software.parse().unwrap(),
    };
    let mut ssdp = Ssdp::new(settings, seeded([1; 32], 0));
    let (key, address) = (
        LinkKey {
            index: 2,
            group: Group::V4,
        },
        OUR_ADDRESS.into(),
    );
    let prefixes = vec![Prefix { address, bits: 24 }];
    let mut links = Links::new();
    links.insert(
        key,
        Link {
            address,
            search_port: None,
            prefixes,
            searches: true,
        },
    );
    ssdp.handle_links(Time::ZERO, links, None);
    (ssdp, key)
}

/// The payload is NT, CALLBACK, TIMEOUT and SID, a line each. A subscription that is granted may be
/// renewed or cancelled at once, as no mutation guesses its SID.
fn subscribe(publisher: &mut Publisher, now: Time, step: &Step<'_>) {
    let text = String::from_utf8_lossy(step.payload);
    let mut lines = text
        .lines()
        .map(|line| Some(line).filter(|it| !it.is_empty()));
    let [nt, callback, timeout, sid] = [(); 4].map(|()| lines.next().flatten());
    let mut ask = |request| {
        let (topic, from) = (usize::from(step.kind >> 2 & 1), step.sender(80));
        publisher
            .handle_request(
                now,
                SubscribeRequest {
                    topic,
                    from,
                    request,
                },
            )
            .ok()
    };
    let request = gena::Request::subscribe(gena::Fields {
        nt,
        callback,
        timeout,
        sid,
    });
    let Some(granted) = request.ok().and_then(&mut ask) else {
        return;
    };
    let sid = granted.sid;
    match step.kind >> 3 & 3 {
        1 => drop(ask(gena::Request::Cancel { sid })),
        2 => drop(ask(gena::Request::Renew {
            sid,
            timeout: gena::Timeout::read(timeout.unwrap_or_default()),
        })),
        _ => {}
    }
}

/// Drives ZRE with @Once on top of it, and the message log.
pub fn messaging(bytes: &[u8]) {
    let (me, mut now) = (Uuid([9; 16]), Time::ZERO);
    let mut network = network(me);
    let mut once = Once::new(
        Roles {
            server: true,
            bridge: true,
        },
        vec!["boards".into()],
        me,
    );
    let board = |number: u8| Id::of(&[number]);
    let mut log = Relay::new(board(0), 1);
    for step in steps(bytes) {
        let (peer, from) = (Uuid([step.source & 3; 16]), step.sender(5_670));
        let payload = Bytes::copy_from_slice(step.payload);
        let text = String::from_utf8_lossy(step.payload).into_owned();
        let mut actions = Vec::new();
        match step.kind % 9 {
            0 => network.handle_beacon(now, from.ip(), &payload),
            1 => network.handle_open(now, &peer, OUR_ADDRESS.into()),
            2 => network.handle_closed(now, &peer),
            3 => network.handle_message(now, &peer, from.ip(), &[payload.clone(), payload]),
            4 => actions = once.handle_enter(now, peer, from),
            5 => actions = once.handle_whisper(&peer, &payload, &[]),
            6 => log.handle_ring(now, (0..step.source % 12).map(board)),
            7 => log.handle_text(now, text),
            _ => log.handle_message(relay::Message {
                origin: board(step.source & 15),
                number: payload
                    .first_chunk()
                    .map_or(0, |it| u64::from_be_bytes(*it)),
                wrap: step.source >> 4,
                text,
            }),
        }
        now = now + step.pause;
        network.handle_timeout(now);
        actions.extend(once.handle_timeout(now));
        while let Some(event) = network.poll_event() {
            match event {
                zre::Event::Exit(peer, _) => once.handle_exit(&peer),
                zre::Event::Shout(peer, group, content) => {
                    actions.extend(once.handle_shout(&peer, &group, &content));
                }
                _ => {}
            }
        }
        for action in actions {
            match action {
                Action::Answer(to, frame) => _ = network.whisper(now, &to, vec![frame]),
                Action::Shout(group, frame) => _ = network.shout(now, &group, &[frame]),
                _ => {}
            }
        }
        while let Some(output) = network.poll_output() {
            if let zre::Output::Send(_, frames) = output {
                wire::zre::Message::read(&frames[0]).expect("a ZRE message can be read");
            }
        }
        while log.poll_output().is_some() {}
    }
}

fn network(me: Uuid) -> Network {
    let settings = zre::Settings {
        me,
        name: "board".into(),
        headers: Vec::new(),
        groups: vec!["boards".into()],
        port: 38_400,
        beacons: true,
    };
    Network::new(settings, Time::ZERO)
}
