//! A paired site that knows the council's id but is no member: a real ring that has asked to join,
//! and OpenSSL's client with prepared frames.

use std::fs;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use roundel::council::wire::{self as council, Fetch, Statement, Status};
use roundel::site::wire::{Greeting, Message};
use roundel_test_support::lab::router::Internet;
use serde_json::json;

use super::member::{self, put, wait_for_equal_state};
use crate::ROUNDEL;
use crate::site::home::Home;
use crate::site::lying;

const KEY: &str = "the members' key";
const VALUE: &str = "the members' value";

/// The laptop of a home, paired with that home's ring as a site.
struct Outsider<'a> {
    home: &'a Home<'a>,
    /// The messages that open a link.
    opening: Vec<Message>,
    public_key: Vec<u8>,
    /// Its signature for the council's hello.
    signature: Vec<u8>,
}

impl<'a> Outsider<'a> {
    fn pair(home: &'a Home, council: &str) -> Self {
        let council = council.parse().unwrap();
        let mut opening = lying::pair(home);
        let [
            Message::Greeting(Greeting::Link(pairing)),
            Message::Hello(hello),
        ] = &mut opening[..]
        else {
            panic!("a link opens with a greeting and a hello");
        };
        hello.council = Some(council);
        let statement = Statement::link(*pairing).to_bytes(council);
        fs::write(home.laptop_path("statement"), statement).unwrap();
        home.shell("openssl dgst -sha256 -sign key.pem -out signature statement");
        Outsider {
            home,
            opening,
            public_key: fs::read(home.laptop_path("public.der")).unwrap(),
            signature: fs::read(home.laptop_path("signature")).unwrap(),
        }
    }

    /// Opens a link and sends council frames. Returns the council's messages that come back, none
    /// of which may be more than a hello or a status.
    fn exchange(&self, payloads: impl IntoIterator<Item = Bytes>) -> Vec<council::Message> {
        let mut messages = self.opening.clone();
        messages.extend(payloads.into_iter().map(Message::Council));
        let mut received = Vec::new();
        for message in lying::exchange(self.home, &messages) {
            if let Message::Council(payload) = message {
                received.push(council::Message::decode(&payload).unwrap());
            }
        }
        let is_public =
            |it: &_| matches!(it, council::Message::Hello(_) | council::Message::Status(_));
        assert!(received.iter().all(is_public), "{received:?}");
        received
    }

    /// Returns a hello that claims `key` and is signed with the outsider's own, and then requests
    /// for all state.
    fn requests(&self, key: &[u8]) -> [Bytes; 3] {
        let messages = [
            council::Message::Hello(council::Hello {
                key: key.into(),
                signature: self.signature[..].into(),
                keys: vec![key.into()],
                wants_reply: true,
            }),
            council::Message::Status(Status {
                head: None,
                is_member: true,
                links: Vec::new(),
                wants_reply: true,
            }),
            council::Message::Fetch(Fetch {
                since: 0,
                amendments: 0,
                offset: 0,
            }),
        ];
        messages.map(|message| message.encode())
    }
}

/// Returns random bytes after the tag of each kind of message, and of some that do not exist.
fn garbage() -> impl Iterator<Item = Bytes> {
    let mut random = StdRng::seed_from_u64(1);
    (0..=255_u8).map(move |number| {
        let mut bytes = vec![number % 16; 1 + usize::from(number)];
        random.fill_bytes(&mut bytes[1..]);
        bytes.into()
    })
}

#[test]
fn paired_site_that_is_no_member_gets_no_values_and_its_garbage_harms_nothing() {
    let internet = Internet::new(ROUNDEL, "council-outsider");
    let labs = member::labs("council-outsider", [1, 1, 1]);
    let homes = member::start(&internet, &labs);
    let id = member::form(&homes[..2]);
    let [ann, bob, cem] = &homes;
    ann.pair(cem);
    member::join(cem, ann, &id);
    put(ann, KEY, VALUE);
    let before = wait_for_equal_state(&[ann, bob]);

    let eve = Outsider::pair(ann, &id);
    let received = eve.exchange(eve.requests(&eve.public_key));
    let member_key = received.iter().find_map(|message| match message {
        council::Message::Hello(hello) => Some(hello.key.clone()),
        _ => None,
    });
    let member_key = member_key.expect("the board has understood the hello");
    eve.exchange(eve.requests(&eve.public_key).into_iter().chain(garbage()));
    // That pairing is ignored for a minute now.
    let eve = Outsider::pair(ann, &id);
    eve.exchange(eve.requests(&member_key));

    assert_eq!(wait_for_equal_state(&[ann, bob]), before);
    put(bob, "later", VALUE);
    let council = ann.call("get_council", json!({}));
    assert!(!council.to_string().contains("\"lied\":{"), "{council}");
    assert_eq!(council["motions"], json!([]));

    for method in ["get_entry", "get_proof"] {
        let outcome = cem.try_call(method, json!({"key": KEY}));
        assert!(outcome.is_err(), "{outcome:?}");
    }
    let listed = cem.try_call("list_entries", json!({}));
    assert!(!format!("{listed:?}").contains(VALUE), "{listed:?}");
    let council = cem.call("get_council", json!({}));
    assert!(council["name"].is_null() && council["height"].is_null());
}
