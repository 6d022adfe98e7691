//! Streams with a missing or invalid hello: the board closes each one and stays healthy.

use std::time::Instant;

use bytes::Bytes;
use roundel::base::limit;
use roundel::proto::session::{Handshake, Step};
use roundel::security::identity::Signer;
use roundel::wire::frame::Frame;
use roundel::wire::peer::{Message, RingCall, RosterDigest};
use roundel_test_support::client::Response;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;

use crate::peer::{Peer, handle, hello, install_key, new_identity};
use crate::process::{DEADLINE, assert_healthy, assert_memory_bounded, start_board};

fn with_board(work: impl FnOnce(&Daemon) + Send) {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        install_key(data.path());
        let mut daemon = start_board(data.path(), &[]);
        let before_bytes = daemon.anonymous_bytes();
        work(&daemon);
        assert_memory_bounded(&daemon, before_bytes);
        assert_healthy(&mut daemon);
    });
}

#[test]
fn garbage_streams_are_closed() {
    with_board(|daemon| {
        // A valid first byte is a letter (HTTP) or starts a frame, TLS or ZeroMQ.
        for first in (0..=u8::MAX).filter(|byte| !byte.is_ascii_alphabetic()) {
            if ![0x01, 0x02, 0x16, 0xff].contains(&first) {
                assert_eq!(
                    daemon.client().exchange(&[first, 0, 0, 0]).unwrap(),
                    b"",
                    "{first:#04x}"
                );
            }
        }
        // A ZeroMQ first byte gets the greeting, and the board then waits for the rest.
        assert_eq!(
            daemon.client().exchange(b"\xff\0\0\0").unwrap(),
            b"\xff\0\0\0\0\0\0\0\x01\x7f\x03"
        );
        // The reply is a TLS alert: decode_error.
        assert_eq!(
            daemon.client().exchange(b"\x16\0\0\0").unwrap(),
            b"\x15\x03\x03\0\x02\x02\x32"
        );
        let tls = b"\x16\x03\x01\x00\xc4\x01\x00\x00\xc0\x03\x03";
        assert_eq!(daemon.client().exchange(tls).unwrap(), b"");
        daemon.wait_for_log("TLS handshake timed out");
        for nonsense in ["GET", "HELO mail.example\r\n\r\n", "GET / HTTP/9.9\r\n\r\n"] {
            let answer = daemon
                .client()
                .exchange(format!("{nonsense}\r\n\r\n").as_bytes())
                .unwrap();
            assert_eq!(Response::parse(&answer).unwrap().status, 400, "{nonsense}");
        }
    });
}

#[test]
fn invalid_frames_close_stream() {
    with_board(|daemon| {
        let whole = Message::Hello(hello(&new_identity())).encode();
        let mut damaged = whole.to_vec();
        damaged[30] ^= 1;
        let mut too_long = whole.to_vec();
        too_long[2..6].copy_from_slice(&(limit::FRAME_BYTES_MAX as u32 + 1).to_be_bytes());
        let mut version_2 = whole.to_vec();
        version_2[0] = 2;
        let cases = [
            (damaged, "frame checksum"),
            (too_long, "the limit is 1048656"),
            (version_2, "frame version 0x02"),
        ];
        for (bytes, reason) in cases {
            let mut peer = Peer::connect(daemon.address);
            peer.send_bytes(&bytes);
            peer.wait_closed();
            daemon.wait_for_log(reason);
        }
    });
}

#[test]
fn incomplete_hello_times_out() {
    with_board(|daemon| {
        let whole = Message::Hello(hello(&new_identity())).encode();
        let starts: Vec<_> = [1, 7, 8, whole.len() / 2, whole.len()]
            .into_iter()
            .map(|length| {
                let mut peer = Peer::connect(daemon.address);
                peer.send_bytes(&whole[..length]);
                (length, peer)
            })
            .collect();
        let start = Instant::now();
        for (length, mut peer) in starts {
            peer.wait_closed();
            let waited = start.elapsed();
            assert!(waited < DEADLINE / 2, "{length} bytes: {waited:?}");
        }
        // A connection that sends nothing is closed too.
        Peer::connect(daemon.address).wait_closed();
    });
}

#[test]
fn invalid_hello_is_rejected() {
    with_board(|daemon| {
        let (me, other) = (new_identity(), new_identity());
        let mut wrong_id = hello(&me);
        wrong_id.contact.id = other.id();
        let mut other_cluster = hello(&me);
        other_cluster.cluster_name = "elsewhere".parse().unwrap();
        let mut newer = hello(&me);
        newer.versions = vec![100];
        let mut no_key = hello(&me);
        no_key.public_key = vec![0x30; 91];
        no_key.contact.id = roundel::base::id::Id::of(&no_key.public_key);
        let cases = [
            (wrong_id, "the peer's id is not the hash of its public key"),
            (other_cluster, "the peer belongs to cluster 'elsewhere'"),
            (newer, "which cannot work with this one"),
        ];
        for (hello, reason) in cases {
            let mut peer = Peer::connect(daemon.address);
            peer.send(&Message::Hello(hello));
            peer.wait_closed();
            daemon.wait_for_log(reason);
        }
        // Signed with another key, with an invalid public key, and unsigned.
        for (mine, signer) in [
            (hello(&me), Some(&other)),
            (no_key, Some(&me)),
            (hello(&me), None),
        ] {
            let refused = daemon.log_count("the peer's signature is not valid");
            let mut peer = Peer::connect(daemon.address);
            let mut handshake = Handshake::new(mine, crate::peer::secret());
            peer.send(&handshake.first());
            let theirs = peer.receive().expect("it says hello");
            let answer = match signer {
                Some(signer) => match handle(&mut handshake, theirs, signer) {
                    Ok(Step::Send(answer)) => *answer,
                    step => panic!("{step:?}"),
                },
                None => match handle(&mut handshake, theirs, &me) {
                    Ok(Step::Send(answer)) => unsigned(*answer),
                    step => panic!("{step:?}"),
                },
            };
            peer.send(&answer);
            peer.wait_closed();
            assert_eq!(
                daemon.log_count("the peer's signature is not valid"),
                refused + 1
            );
        }
    });
}

fn unsigned(answer: Message) -> Message {
    match answer {
        Message::HelloAck { mac, .. } => Message::HelloAck {
            signature: vec![],
            mac,
        },
        other => other,
    }
}

#[test]
fn peer_without_cluster_key_is_rejected_silently() {
    with_board(|daemon| {
        let me = new_identity();
        let reason = "the peer does not have this ring's cluster key";
        // A hello that names an unknown key or none, and then one that names the right key with a
        // missing or forged MAC.
        let mut other = hello(&me);
        other.kids = vec![[1; 8]];
        let mut none = hello(&me);
        none.kids.clear();
        for hello in [other, none] {
            let refused = daemon.log_count(reason);
            let mut peer = Peer::connect(daemon.address);
            peer.send(&Message::Hello(hello));
            assert!(matches!(peer.receive(), Some(Message::Hello(_))));
            assert_eq!(peer.receive(), None);
            assert_eq!(daemon.log_count(reason), refused + 1);
        }
        for forged in [None, Some([7; 32])] {
            let refused = daemon.log_count(reason);
            let mut peer = Peer::connect(daemon.address);
            let mut handshake = Handshake::new(hello(&me), crate::peer::secret());
            peer.send(&handshake.first());
            let theirs = peer.receive().expect("it says hello");
            let answer = match handle(&mut handshake, theirs, &me) {
                Ok(Step::Send(answer)) => match *answer {
                    Message::HelloAck { signature, .. } => Message::HelloAck {
                        signature,
                        mac: forged,
                    },
                    other => panic!("{other:?}"),
                },
                step => panic!("{step:?}"),
            };
            peer.send(&answer);
            peer.wait_closed();
            assert_eq!(daemon.log_count(reason), refused + 1);
        }
    });
}

#[test]
fn frames_before_hello_close_stream() {
    with_board(|daemon| {
        let early = [
            Message::Swim {
                knowledge: RosterDigest::default(),
                wall_ms: 0,
                packet: Bytes::from_static(b"x"),
            },
            Message::RingCall {
                call: 1,
                body: RingCall::Join {
                    generation: 1,
                    cluster: None,
                    diskless: false,
                },
            },
            Message::HelloAck {
                signature: vec![],
                mac: None,
            },
        ];
        for message in early {
            let refused = daemon.log_count("a frame arrived before the handshake was complete");
            let mut peer = Peer::connect(daemon.address);
            peer.send(&message);
            peer.wait_closed();
            let since = daemon.log_count("a frame arrived before the handshake was complete");
            assert_eq!(since, refused + 1, "{message:?}");
        }
        let (kind, payload) = (0x42, Bytes::new());
        let mut peer = Peer::connect(daemon.address);
        peer.send_bytes(&Frame { kind, payload }.encode());
        peer.wait_closed();
        daemon.wait_for_log("frame type 0x42 is not known");
    });
}
