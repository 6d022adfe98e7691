//! A paired site that sends what no board would. It is OpenSSL's client with prepared frames.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use roundel::base::access::Scope;
use roundel::base::id::Id;
use roundel::base::member::ClusterId;
use roundel::base::site::Share;
use roundel::site::wire::{
    Greeting, Hello, Invitation, Message, Origin, Refusal, Request, VERSION, Verdict,
};
use roundel_test_support::lab::router::Internet;
use serde_json::{Value, json};

use super::home::{Home, SITE_PORT};
use crate::ROUNDEL;

/// Sends messages, and returns those that arrive until the board closes the connection or three
/// seconds have passed.
pub fn exchange(home: &Home, messages: &[Message]) -> Vec<Message> {
    let frames: Vec<Bytes> = messages.iter().map(Message::encode).collect();
    fs::write(home.laptop_path("frames"), frames.concat()).unwrap();
    let to = SocketAddr::new(home.nodes[0].endpoint().ip(), SITE_PORT);
    home.shell(&format!(
        "timeout 3 openssl s_client -quiet -alpn roundel-site/2 -connect {to} \
             -cert certificate.pem -key key.pem <frames >response 2>log || true"
    ));
    let mut response = BytesMut::from(&fs::read(home.laptop_path("response")).unwrap()[..]);
    std::iter::from_fn(|| Message::take(&mut response).unwrap()).collect()
}

/// Pairs the laptop as the site `liar`. Returns the messages that open a link. The
/// laptop keeps its key pair in `key.pem` and `public.der`.
pub fn pair(home: &Home) -> Vec<Message> {
    home.shell(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=liar \
             -keyout key.pem -out certificate.pem
         openssl pkey -in key.pem -pubout -outform DER -out public.der",
    );
    let boards = vec![Id::of(&fs::read(home.laptop_path("public.der")).unwrap())];
    let invitation = Invitation::parse(home.invite("liar").as_str().unwrap());
    let secret = invitation.unwrap().secret;
    let hello = Hello {
        versions: vec![VERSION],
        ring: ClusterId([1; 16]),
        boards: boards.clone(),
        shares: Vec::new(),
        carry: Vec::new(),
        rate_kib: 256,
        serves: false,
        ticket_key: None,
        copies: Vec::new(),
        council: None,
        requested: 0,
        encryption: Default::default(),
    };
    let join = Message::Greeting(Greeting::Join { secret, boards });
    assert_eq!(
        exchange(home, &[join]),
        [Message::Verdict(Verdict::Accepted)]
    );
    let link = Message::Greeting(Greeting::Link(Id::of(&secret)));
    vec![link, Message::Hello(Box::new(hello))]
}

/// Sends requests over one link, and returns their responses in order.
fn request(
    home: &Home,
    opening: &[Message],
    requests: Vec<Request>,
) -> Vec<Result<Bytes, Refusal>> {
    let count = requests.len();
    let numbered = (0..)
        .zip(requests)
        .map(|(number, it)| Message::Request(number, it));
    let messages: Vec<Message> = opening.iter().cloned().chain(numbered).collect();
    let responses = exchange(home, &messages)
        .into_iter()
        .filter_map(|it| match it {
            Message::Piece { number, bytes, .. } => Some((number, Ok(bytes))),
            Message::Failed(number, refusal) => Some((number, Err(refusal))),
            _ => None,
        });
    let responses: BTreeMap<_, _> = responses.collect();
    assert_eq!(responses.len(), count, "{responses:?}");
    responses.into_values().collect()
}

fn call(method: &str, more: Value) -> Request {
    let mut request = json!({"jsonrpc": "2.0", "id": 1, "method": method});
    let members = more.as_object().unwrap().clone();
    request.as_object_mut().unwrap().extend(members);
    let (scope, text) = (Scope::Admin, request.to_string().into());
    Request::Call { scope, text }
}

fn read(origin: fn(Share) -> Origin, share: &str, key: &str) -> Request {
    Request::Read {
        origin: origin(Share::parse(share).unwrap()),
        key: key.to_owned(),
        etag: None,
        offset: 0,
        length: 100,
    }
}

#[test]
fn lying_site_gets_no_more_than_it_was_granted() {
    let internet = Internet::new(ROUNDEL, "site-lying");
    let lab = Home::lab("site-lying-home", 1);
    let home = Home::start(&internet, &lab, "home", 1);
    let opening = pair(&home);
    home.invite("aunt");
    for key in ["lamp/a", "secret", "strong/a"] {
        home.call("put", json!({"key": key, "value": "the value"}));
    }
    home.call(
        "put_object",
        json!({"bucket": "diary", "key": "a", "text": "private"}),
    );
    home.call("set_site", json!({"name": "aunt", "share": "diary"}));
    home.call(
        "set_copy",
        json!({"site": "aunt", "share": "photos", "max_bytes": 1}),
    );
    home.call(
        "set_site",
        json!({"name": "liar", "share": "keys:lamp/", "allow": "read"}),
    );

    let put = json!({"key": "secret", "value": 1});
    let requests = vec![
        read(Origin::Share, "keys:lamp/", "lamp/a"),
        read(Origin::Share, "keys:lamp/", "secret"),
        read(Origin::Share, "keys:", "secret"),
        read(Origin::Share, "diary", "a"),
        read(Origin::Share, "missing", "a"),
        read(Origin::Copy, "photos", "a"),
        call("put", json!({"params": put, "granted": "admin"})),
    ];
    let responses = request(&home, &opening, requests);
    assert!(responses[0].as_ref().unwrap().ends_with(b"\"the value\""));
    assert_eq!(responses[1], Err(Refusal::Removed));
    assert_eq!(responses[2..6], vec![Err(Refusal::NotShared); 4]);
    let text = |it: &Result<Bytes, Refusal>| String::from_utf8(it.clone().unwrap().into()).unwrap();
    assert!(text(&responses[6]).contains("the call has 'read' at that site"));

    home.call(
        "set_site",
        json!({"name": "liar", "share": "keys:", "allow": "admin"}),
    );
    let requests = vec![
        call("echo", json!({"dest": "@aunt"})),
        read(Origin::Share, "keys:", "strong/a"),
    ];
    let responses = request(&home, &opening, requests);
    assert!(text(&responses[0]).contains("neither a site nor a script may call a site"));
    assert_eq!(responses[1], Err(Refusal::Removed));

    let unrequested = Message::Failed(7, Refusal::Busy);
    exchange(&home, &[opening, vec![unrequested]].concat());
    home.wait_for_site("liar", |site| {
        let problem = site["problem"].as_str().unwrap_or_default();
        problem.contains("a response without a request")
    });
}
