//! The access control matrix for foreign peers: `/crdt/delta`, and frames with and without TLS.
//!
//! Frames carry only tokens, so they are tried by `nobody` and the tokens, and `other-key` presents
//! a token of another ring.

use roundel::base::access::Scope;
use roundel::decube::wire::frame::{
    ACK, BATCH, DELTA, ERROR, Frame, Header, SYNC_REQUEST, SYNC_RESPONSE, Version,
};
use roundel::security::token::Token;
use serde_json::{Value, json};

use super::transport::{Socket, connect};
use super::{Caller, Transport, UNAUTHORIZED, key};

fn delta() -> Value {
    let data = json!({"p": {"a": 1}});
    json!({"type": "pncounter", "key": "public/delta/table", "timestamp": 1_000_000, "data": data})
}

/// Tries every request with the scope that the table grants, and returns the differences.
pub(super) fn compare(caller: &mut Caller<'_>, cell: &str) -> Vec<String> {
    let (granted, route) = (Scope::from_word(cell), caller.route);
    let mut wrong = Vec::new();
    for (method, target, needed) in [
        ("GET", "/crdt/delta?prefix=public/delta/", Scope::Read),
        ("POST", "/crdt/delta", Scope::Write),
    ] {
        let (status, _) = caller.request(method, target, &delta().to_string());
        if (status == 200) != (granted >= Some(needed) && route.transport != Transport::Udp) {
            wrong.push(format!("{status} for {method} {target}"));
        }
    }
    let token = |ring, scope| Some(Token::new(&key(ring), [7; 8], scope, None).to_text());
    let scope = (caller.name.strip_prefix("token-")).and_then(Scope::from_word);
    let token = match (caller.name, scope) {
        _ if route.transport == Transport::Udp => return wrong,
        ("nobody", _) => None,
        ("other-key", _) => token(caller.name, Scope::Admin),
        (_, Some(scope)) => token("key", scope),
        _ => return wrong,
    };
    let (to, is_tls) = (route.to, route.transport == Transport::Tls);
    let frames = move || compare_frames(&mut *connect(to, is_tls), token, granted);
    wrong.extend(caller.from.run(frames));
    wrong
}

fn compare_frames(
    socket: &mut dyn Socket,
    token: Option<String>,
    granted: Option<Scope>,
) -> Vec<String> {
    // A sync that names `after` is not limited in rate.
    let sync = json!({"prefix": "public/delta/", "after": "public/delta/"});
    let mut wrong = Vec::new();
    for (kind, mut message, needed, answer) in [
        (DELTA, delta(), Scope::Write, ACK),
        (BATCH, json!({"operations": [delta()]}), Scope::Write, ACK),
        (SYNC_REQUEST, sync, Scope::Read, SYNC_RESPONSE),
    ] {
        message["token"] = json!(token);
        let (found, body) = exchange(socket, kind, &message);
        let is_expected = match granted >= Some(needed) {
            true => found == answer && body["errors"][0].is_null(),
            false => found == ERROR && body["code"] == UNAUTHORIZED,
        };
        if !is_expected {
            wrong.push(format!("frame {found:#04x} {body} for frame {kind:#04x}"));
        }
    }
    wrong
}

fn exchange(socket: &mut dyn Socket, kind: u8, message: &Value) -> (u8, Value) {
    let request = Frame::new(Version::V1_0, kind, message.to_string().into_bytes());
    socket.write_all(&request.encode()).expect("it is sent");
    let mut header = [0; 8];
    socket.read_exact(&mut header).expect("it answers");
    let mut payload = vec![0; Header::parse(header).expect("a header").payload_bytes()];
    socket.read_exact(&mut payload).expect("a payload");
    (header[1], serde_json::from_slice(&payload).expect("JSON"))
}
