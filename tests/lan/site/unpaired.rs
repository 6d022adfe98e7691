//! Clients without a pairing at the site port of a board.

use std::fs;
use std::io::Write;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

use roundel::base::access::Scope;
use roundel::base::id::Id;
use roundel::site::wire::{
    ANSWER, Greeting, Invitation, Message, Request, VISIT, VISIT_REFUSED, Verdict,
};
use roundel_test_support::client::{self, Client};
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::ring::NOT_FOUND;
use roundel_test_support::lab::router::Internet;
use roundel_test_support::wait;
use serde_json::json;

use super::home::{Home, SITE_PORT, TIMEOUT, assert_error, call_from, until};
use crate::ROUNDEL;
use crate::zre::peak_bytes;
use crate::zre_load::connect;

/// The deadline for the board to close a connection, several times its own limits.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The addresses from which the laptop opens connections.
const SOURCES: u8 = 10;
const CONNECTIONS_PER_SOURCE: usize = 40;
/// Allowed growth of the board's peak memory. The connections send more than this in all.
const GROWTH_BYTES_MAX: u64 = 16_000_000;
/// Allowed growth of the board's open files: 64 connections, and a few for its other work.
const GROWTH_FILES_MAX: usize = 64 + 8;
/// The rounds of connections before the paired site dials.
const ROUNDS_MIN: usize = 4;
/// The content type of a TLS record that holds an alert (RFC 8446, section 5.1).
const TLS_ALERT: u8 = 21;

#[test]
fn unpaired_clients_get_nothing_at_the_site_port_and_keep_no_site_out() {
    let internet = Internet::new(ROUNDEL, "site-unpaired");
    let labs = ["site-unpaired-home", "site-unpaired-aunt"].map(|test| Home::lab(test, 1));
    let home = Home::start(&internet, &labs[0], "home", 1);
    let mut aunt = Home::start(&internet, &labs[1], "aunt", 2);
    home.forward_site_port();
    let invitation = home.invite("aunt");
    aunt.accept(&home, &invitation);
    home.call("set_site", json!({"name": "aunt", "allow": "admin"}));
    // An open invitation gives the board a reason to listen to unknown clients.
    home.invite("uncle");
    let to = SocketAddr::new(home.nodes[0].endpoint().ip(), SITE_PORT);

    let client = Client::new(to, CLOSE_TIMEOUT);
    let mut silent = home.laptop.agent().run(move || client.connect()).unwrap();
    send_other_protocols(&home, client);
    let used = Invitation::parse(invitation.as_str().unwrap()).unwrap();
    call_without_pairing(&home, to, used.secret);
    assert_eq!(client::read_to_end(&mut silent).unwrap(), b"");

    assert!(aunt.nodes[0].terminate().success());
    home.wait_for_site("aunt", |site| site["linked"] == false);
    let before = peak_bytes(&home.nodes[0]);
    let open_files = || {
        fs::read_dir(format!("/proc/{}/fd", home.nodes[0].pid()))
            .unwrap()
            .count()
    };
    let files_before = open_files();
    with_many_connections(&home, to, || {
        let is_bounded = || {
            let growth = open_files().saturating_sub(files_before);
            (growth <= GROWTH_FILES_MAX)
                .then_some(())
                .ok_or(format!("{growth} more files"))
        };
        let (duration, interval) = (Duration::from_secs(1), Duration::from_millis(50));
        wait::holds("connections are limited", duration, interval, is_bounded);
        aunt.nodes[0] = Node::start(&labs[1], 0);
        let node = &aunt.nodes[0];
        let echoed = until("the paired site calls", || {
            let outcome = call_from(node.board(), node, "@home", "echo", json!([1]));
            outcome.map_err(|error| error.to_string())
        });
        assert_eq!(echoed, json!([1]));
    });
    let growth = peak_bytes(&home.nodes[0]).saturating_sub(before);
    println!("the peak of memory grew by {growth} bytes");
    assert!(growth < GROWTH_BYTES_MAX, "{growth} bytes");
    home.wait_for_site("uncle", |site| site["paired"] == false);
}

/// Each request ends with a closed connection, after a refusal of one byte or a TLS alert.
fn send_other_protocols(home: &Home, client: Client) {
    let http = format!(
        "GET /healthz HTTP/1.1\r\nHost: {}\r\n\r\n",
        client.address()
    );
    let garbage = (0..100_000_u32).map(|it| (it.wrapping_mul(2_654_435_761) >> 24) as u8);
    let requests = [
        http.into_bytes(),
        garbage.collect(),
        [&[22, 3, 1, 0, 64][..], &[0xff; 64]].concat(),
        // A visitor's unknown ticket, and the unknown token of a site that dials back.
        [&[VISIT][..], &[1; 64]].concat(),
        [&[ANSWER][..], &[1; 64]].concat(),
    ];
    for request in requests {
        let start = request[..5].to_vec();
        let response = home.laptop.agent().run(move || client.exchange(&request));
        let response = response.unwrap_or_else(|error| panic!("{start:?}: {error}"));
        let is_nothing = matches!(
            response[..],
            [] | [VISIT_REFUSED] | [TLS_ALERT, _, _, 0, 2, _, _]
        );
        assert!(is_nothing, "{start:?}: {response:?}");
    }
}

/// Sends a call over TLS after each kind of greeting, with a certificate that nobody has paired.
/// `secret` is that of an invitation which another ring has used.
fn call_without_pairing(home: &Home, to: SocketAddr, secret: [u8; 16]) {
    // With -quiet, the client runs until the board closes the connection.
    let connect = format!("openssl s_client -brief -quiet -alpn roundel-site/2 -connect {to}");
    home.shell(&format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=aunt \
             -keyout key.pem -out certificate.pem
         {connect} </dev/null 2>log || true
         grep 'certificate required' log"
    ));
    let put = client::request("put", json!({"key": "intruder", "value": 1}));
    let (scope, text) = (Scope::Admin, put.to_string().into());
    let call = Message::Request(1, Request::Call { scope, text }).encode();
    let join = |secret| Greeting::Join {
        secret,
        boards: vec![Id::of(b"intruder")],
    };
    for (greeting, verdict) in [
        (None, None),
        (Some(join([7; 16])), Some(Verdict::Unknown)),
        // The list of boards lacks the one that owns the certificate.
        (Some(join(secret)), Some(Verdict::Unknown)),
        (
            Some(Greeting::Link(Id::of(&secret))),
            Some(Verdict::Unknown),
        ),
    ] {
        let greeting = greeting.map(|it| Message::Greeting(it).encode());
        let frames = [greeting.unwrap_or_default(), call.clone()].concat();
        fs::write(home.laptop_path("frames"), frames).unwrap();
        home.shell(&format!(
            "{connect} -cert certificate.pem -key key.pem <frames >response 2>log || true
             grep 'CONNECTION ESTABLISHED' log"
        ));
        let response = fs::read(home.laptop_path("response")).unwrap();
        let expected = verdict.map(|it| Message::Verdict(it).encode());
        assert_eq!(response, expected.unwrap_or_default(), "{verdict:?}");
    }
    let stored = home.try_call("get", json!({"key": "intruder"}));
    assert_error(stored, NOT_FOUND, "");
}

/// Runs `work` while the laptop holds more connections than the board allows, and renews them.
fn with_many_connections(home: &Home, to: SocketAddr, work: impl FnOnce()) {
    let sources: Vec<_> = (1..=SOURCES)
        .map(|it| IpAddr::from([10, 77, 9, it]))
        .collect();
    for source in &sources {
        home.laptop.ip(&format!("addr add {source}/16 dev eth0\n"));
    }
    let agent = home.laptop.spawn_agent();
    // Declared after the agent, so that a panic ends the rounds before it waits for the agent.
    let (running, is_stopped) = mpsc::channel::<()>();
    let (count_round, rounds) = mpsc::channel();
    let ended = agent.submit(move || {
        let mut open = Vec::new();
        wait::poll(TIMEOUT, Duration::from_millis(500), || {
            open.clear();
            let each = sources.iter().flat_map(|it| [*it; CONNECTIONS_PER_SOURCE]);
            open.extend(each.filter_map(|from| begin_handshake(from, to)));
            count_round.send(open.len()).ok();
            let must_stop = is_stopped.try_recv() == Err(TryRecvError::Disconnected);
            must_stop
                .then_some(())
                .ok_or("the work outlasted the connections")
        })
    });
    let opened: usize = rounds.iter().take(ROUNDS_MIN).sum();
    assert_eq!(
        opened,
        ROUNDS_MIN * usize::from(SOURCES) * CONNECTIONS_PER_SOURCE
    );
    work();
    drop(running);
    assert_eq!(ended.recv(), Ok(Ok(())));
}

/// Opens a connection and sends all but the last byte of a TLS record of 16 KiB.
fn begin_handshake(from: IpAddr, to: SocketAddr) -> Option<TcpStream> {
    let mut stream = connect(from, to).ok()?;
    stream.set_nonblocking(true).ok()?;
    let record = [&[22, 3, 1, 0x40, 0][..], &[1; 0x3fff]].concat();
    // The board may have closed the connection already.
    let _ = stream.write_all(&record);
    Some(stream)
}
