//! Names in `.local` are resolved by multicast DNS, without a resolver on the machine.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::thread;

use roundel::wire::mdns::{Data, Kind, Message, Record};
use serde_json::json;
use socket2::{Domain, Socket, Type};

use super::mock::{Mock, ok, run};
use crate::keyed::{keyed, reason};

const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);

/// Answers mDNS queries for `NAME.local` on loopback, by unicast or to the group. The returned
/// handle sets the address in the answers.
fn respond(name: &'static str, to_group: bool) -> Arc<Mutex<Ipv4Addr>> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None).unwrap();
    socket.set_reuse_address(true).unwrap();
    socket.set_multicast_if_v4(&Ipv4Addr::LOCALHOST).unwrap();
    let group = SocketAddr::from((GROUP, 5353));
    socket.bind(&group.into()).unwrap();
    let socket = UdpSocket::from(socket);
    let joined = socket.join_multicast_v4(&GROUP, &Ipv4Addr::LOCALHOST);
    joined.unwrap();
    let address = Arc::new(Mutex::new(Ipv4Addr::LOCALHOST));
    let current = address.clone();
    thread::spawn(move || {
        let mut bytes = [0; 9_000];
        for _ in 0..1_000 {
            let (length, from) = socket.recv_from(&mut bytes).unwrap();
            let query = Message::parse(&bytes[..length]).unwrap();
            let mut question = query.questions.into_iter();
            let Some(question) = question.find(|it| it.kind == Kind::V4 && it.name[0] == name)
            else {
                continue;
            };
            let record = Record {
                name: question.name,
                ttl: 120,
                unique: true,
                data: Data::Address((*current.lock().unwrap()).into()),
            };
            let answer = Message {
                is_response: true,
                answers: vec![record],
                ..Message::default()
            };
            let to = if to_group { group } else { from };
            socket.send_to(&answer.emit(), to).unwrap();
        }
    });
    address
}

#[test]
fn local_name_resolves_and_follows_address_change() {
    keyed(|board| {
        let lamp = Mock::start(|_| ok("", "on"));
        let request = |name: &str| {
            let url = lamp.url.replace("127.0.0.1", name);
            board
                .call("set_device", json!({"name": "lamp", "url": url}))
                .unwrap();
            run(board, "ring.request('lamp').body")
        };
        let address = respond("lamp", false);
        *address.lock().unwrap() = Ipv4Addr::new(127, 0, 0, 9);
        let error = request("lamp.local").unwrap_err();
        assert!(reason(&error).contains("refused"), "{error}");
        *address.lock().unwrap() = Ipv4Addr::LOCALHOST;
        assert_eq!(request("Lamp.local").unwrap(), "on");
        assert!(lamp.take()[0].contains("Host: Lamp.local:"));
        respond("plug", true);
        assert_eq!(request("plug.local").unwrap(), "on");
        let error = request("nobody.local").unwrap_err();
        assert!(reason(&error).contains("mDNS query"), "{error}");
    });
}
