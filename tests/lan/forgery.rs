//! Datagrams with a forged source address: a keyed board must not treat a request from the network
//! as local. The attacker is a host of the lab.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use roundel::wire::httpu;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::json;
use socket2::{Domain, Protocol, Socket, Type};

use crate::ROUNDEL;
use crate::flood::{Forger, v4};
use crate::keys::give_key;

/// IPv6 addresses of the lab's first two hosts.
const VICTIM: &str = "fd77::1";
const ATTACKER: &str = "fd77::2";

/// Sends one UDP datagram with a hand-built IPv6 header (RFC 8200 §3, RFC 768).
fn send_v6(from: Ipv6Addr, to: SocketAddrV6, payload: &[u8]) {
    let length = 8 + payload.len() as u16;
    let mut udp = [40_000_u16, to.port(), length, 0]
        .map(u16::to_be_bytes)
        .concat();
    udp.extend(payload);
    let pseudo = [
        &from.octets()[..],
        &to.ip().octets(),
        &[0, 0],
        &length.to_be_bytes(),
    ]
    .concat();
    let words = [&pseudo[..], &[0, 0, 0, 17], &udp, &[0][..udp.len() % 2]].concat();
    let words = words
        .chunks(2)
        .map(|pair| u32::from(pair[0]) << 8 | u32::from(pair[1]));
    let mut sum: u32 = words.sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    udp[6..8].copy_from_slice(&(!(sum as u16)).to_be_bytes());
    let mut packet = vec![0x60, 0, 0, 0];
    packet.extend(length.to_be_bytes());
    packet.extend([17, 64]);
    packet.extend(from.octets());
    packet.extend(to.ip().octets());
    packet.extend(udp);
    let socket = Socket::new(Domain::IPV6, Type::RAW, Some(Protocol::from(255)));
    let to = SocketAddrV6::new(*to.ip(), 0, 0, 0);
    let sent = socket
        .expect("the lab runs as root")
        .send_to(&packet, &SocketAddr::V6(to).into());
    sent.expect("the host's own stack takes it");
}

fn put(key: &str, host: &str) -> Vec<u8> {
    let body = json!({"jsonrpc": "2.0", "id": 1, "method": "put",
        "params": {"key": key, "value": 1}});
    httpu::Request {
        method: "POST".into(),
        target: "/rpc".into(),
        minor: 1,
        headers: httpu::Headers(vec![
            ("Host".into(), host.into()),
            ("Content-Type".into(), "application/json".into()),
        ]),
        body: body.to_string().into(),
    }
    .emit()
}

#[test]
fn datagram_with_forged_local_source_is_not_trusted() {
    let lab = Lab::new(ROUNDEL, "forgery", 2);
    give_key(&lab, 0, 1);
    let nodes = ring::form(&lab, 0..1);
    let at = v4(nodes[0].endpoint());
    let at_v6 = SocketAddrV6::new(VICTIM.parse().expect("an address"), at.port(), 0, 0);
    let sources: [IpAddr; 7] = [
        "::ffff:127.0.0.1".parse().expect("an address"),
        at.ip().to_ipv6_mapped().into(),
        VICTIM.parse().expect("an address"),
        "::1".parse().expect("an address"),
        "127.0.0.1".parse().expect("an address"),
        (*at.ip()).into(),
        // The attacker's real address, to show that the datagrams do arrive and are refused.
        ATTACKER.parse().expect("an address"),
    ];
    let attacker = lab.board(1).agent();
    attacker.run(move || {
        for (number, source) in sources.into_iter().enumerate() {
            let bytes = put(&format!("forged{number}"), "localhost");
            match source {
                IpAddr::V4(source) => {
                    Forger::new().send(std::net::SocketAddrV4::new(source, 40_000), at, &bytes);
                }
                IpAddr::V6(source) => send_v6(source, at_v6, &bytes),
            }
        }
    });
    let own = r#"roundel_http_responses_total{transport="udp",status="4xx"}"#;
    wait::until("what was sent is answered", Duration::from_secs(10), || {
        let page = lab
            .board(0)
            .output("curl", &["-s", &format!("http://{at}/metrics")]);
        page.contains(own).then_some(()).ok_or(page)
    });
    for (number, source) in sources.iter().enumerate() {
        let found = nodes[0].get(&format!("forged{number}"));
        assert!(found.is_err(), "{source}: {found:?}");
    }
}
