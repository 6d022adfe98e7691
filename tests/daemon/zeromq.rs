//! ZeroMQ clients that stop halfway, send too much or use an unsupported protocol.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use roundel::base::limit;
use roundel::wire::zmtp::{self, OPENING, SocketType};
use roundel_test_support::client::read_to_end;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;

use crate::process::{assert_healthy, assert_memory_bounded, start_board};

/// Everything that a client sends before its first message.
fn greeting(socket: SocketType) -> Vec<u8> {
    let mut ready = BytesMut::new();
    zmtp::put_command(&mut ready, &zmtp::ready(socket, b""));
    [&OPENING[..], &zmtp::rest(), &ready].concat()
}

fn with_board(settings: &str, work: impl FnOnce(&Daemon) + Send) {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let file = data.path().join("roundel.toml");
        std::fs::write(&file, settings).expect("the settings are written");
        let file = file.display().to_string();
        let mut daemon = start_board(data.path(), &["--config", &file]);
        let before_bytes = daemon.anonymous_bytes();
        work(&daemon);
        assert_memory_bounded(&daemon, before_bytes);
        assert_healthy(&mut daemon);
    });
}

#[test]
fn invalid_zmtp_is_closed_with_reason() {
    with_board("", |daemon| {
        let whole = greeting(SocketType::Dealer);
        let after = |bytes: &[u8]| [&whole, bytes].concat();
        let mut many = BytesMut::new();
        for _ in 0..=limit::ZMTP_FRAMES_MAX {
            zmtp::put(&mut many, b"", true);
        }
        for (bytes, reason) in [
            (after(&[2, 0, 0, 0, 0, 0, 0x20, 0, 0]), "limit of 1052672"),
            (
                after(&[2, 255, 255, 255, 255, 255, 255, 255, 255]),
                "limit of 1052672",
            ),
            (after(&[0x80, 0]), "flags 0x80"),
            (after(&many), "more than 64 frames"),
            (greeting(SocketType::Other), "REQ, DEALER and ROUTER"),
        ] {
            let received = daemon.client().exchange(&bytes).unwrap();
            let received = String::from_utf8_lossy(&received).into_owned();
            assert!(
                received.contains("ERROR") && received.contains(reason),
                "{received:?}"
            );
        }
        let mut curve = OPENING.to_vec();
        curve.extend_from_slice(b"\x01CURVE");
        curve.resize(64, 0);
        assert_eq!(
            daemon.client().exchange(&curve).unwrap().len(),
            64,
            "our greeting, and the end"
        );
    });
}

#[test]
fn incomplete_greeting_times_out() {
    with_board("", |daemon| {
        let began = Instant::now();
        let halves = [1, 10, 11, 40].map(|length| {
            let mut stream = daemon.client().connect().unwrap();
            stream
                .write_all(&greeting(SocketType::Req)[..length])
                .expect("it takes them");
            stream
        });
        for mut stream in halves {
            read_to_end(&mut stream).unwrap();
        }
        let took = began.elapsed();
        let expected = limit::HEADER_TIME_MAX..limit::HEADER_TIME_MAX + Duration::from_secs(10);
        assert!(expected.contains(&took), "{took:?}");
    });
}

#[test]
fn disabled_zeromq_closes_without_reply() {
    with_board("zmq = false\n", |daemon| {
        let mut stream = daemon.client().connect().unwrap();
        stream.write_all(&OPENING).expect("it takes them");
        let mut received = Vec::new();
        // The connection may be reset, because the board reads nothing.
        let _ = stream.read_to_end(&mut received);
        assert!(received.is_empty(), "{received:?}");
    });
}
