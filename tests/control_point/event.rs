//! UPnP events as a strict third-party client receives them, and a subscriber that never responds.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, leave_on_terminate};
use roundel_test_support::wait::{until, until_timed};
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::client::{BackgroundProgram, json_lines, location, upnp_client};

/// Returns the values of `variable` in the client's output, in the order received.
pub fn event_values(output: &str, variable: &str) -> Vec<Value> {
    let whole = &output[..output.rfind('\n').map_or(0, |end| end + 1)];
    let lines = json_lines(whole).into_iter();
    let values = lines.map(|line| line["state_variables"][variable].clone());
    values.filter(|value| !value.is_null()).collect()
}

#[test]
fn strict_client_receives_join_and_leave_events() {
    let lab = Lab::new(ROUNDEL, "cp-events", 3);
    leave_on_terminate(&lab, 1);
    let node = Node::start(&lab, 0);
    let arguments = ["--strict", "subscribe", &location(&node), "*"];
    let client = BackgroundProgram::start(&lab, 2, "events", &upnp_client(), &arguments);
    let last = |output: &str, variable: &str| event_values(output, variable).pop();
    let first = client.wait_until("the first events", |output| {
        ["MemberCount", "State", "ItemCount", "Port"]
            .iter()
            .all(|variable| last(output, variable).is_some())
    });
    println!("every first event after {first:?}, the client's start included");
    assert_eq!(last(&client.output(), "MemberCount"), Some(1.into()));
    assert_eq!(last(&client.output(), "State"), Some("active".into()));
    let mut other = Node::start(&lab, 1);
    let joined = |output: &str| {
        last(output, "MemberCount") == Some(2.into())
            && last(output, "Successor") == Some(other.id.as_str().into())
            && last(output, "Predecessor") == Some(other.id.as_str().into())
    };
    let after = client.wait_until("the join is told", joined);
    println!("the join was told {after:?} after the other board was ready");
    node.put("lamp", "on").expect("a ring of two takes a put");
    client.wait_until("the item is counted", |output| {
        last(output, "ItemCount") == Some(1.into())
    });
    let layouts = event_values(&client.output(), "Layout").len();
    other.terminate();
    let alone = |output: &str| {
        last(output, "MemberCount") == Some(1.into())
            && last(output, "Successor") == Some(node.id.as_str().into())
    };
    let after = client.wait_until("the leave is told", alone);
    println!("the leave was told {after:?} after the other board had ended");
    let output = client.output();
    assert!(
        event_values(&output, "Layout").len() > layouts,
        "the layout changed with it"
    );
    for complaint in ["ERROR", "WARNING", "Traceback"] {
        assert!(!output.contains(complaint), "{output}");
    }
}

/// Starts a subscriber that accepts connections and never responds. Returns its address and its
/// connection count.
fn silent_subscriber(lab: &Lab, board: usize) -> (SocketAddr, Arc<AtomicUsize>) {
    let (accepted, address) = (Arc::new(AtomicUsize::new(0)), lab.board(board).address());
    let counted = accepted.clone();
    let at = lab.board(board).agent().run(move || {
        let listener = TcpListener::bind((address, 0)).expect("the address is there");
        let at = listener.local_addr().expect("it is bound");
        std::thread::spawn(move || {
            let mut held = Vec::new();
            for stream in listener.incoming() {
                counted.fetch_add(1, Ordering::SeqCst);
                held.push(stream);
            }
        });
        at
    });
    (at, accepted)
}

/// Sends a SUBSCRIBE for the bucket's events with these header `fields`, and returns the response.
fn subscribe(lab: &Lab, board: usize, to: SocketAddr, fields: String) -> String {
    lab.board(board).agent().run(move || {
        let mut stream = TcpStream::connect(to).expect("the board answers");
        let head = format!("SUBSCRIBE /service/bucket/event HTTP/1.1\r\nHost: {to}\r\n");
        let request = format!("{head}Connection: close\r\n{fields}\r\n");
        stream
            .write_all(request.as_bytes())
            .expect("the board reads");
        let mut answer = String::new();
        stream
            .read_to_string(&mut answer)
            .expect("the board answers");
        answer
    })
}

#[test]
fn subscriber_that_never_answers_costs_one_connection() {
    serve_silent_subscriber(false);
}

#[test]
#[ignore = "waits for three events to time out: ./tests/run --long"]
fn subscriber_that_never_answers_is_dropped() {
    serve_silent_subscriber(true);
}

fn serve_silent_subscriber(until_dropped: bool) {
    let lab = Lab::new(ROUNDEL, "cp-silent", 2);
    let node = Node::start(&lab, 0);
    let (at, accepted) = silent_subscriber(&lab, 1);
    let fields = format!("NT: upnp:event\r\nCALLBACK: <http://{at}/>\r\n");
    let answer = subscribe(&lab, 1, node.endpoint(), fields);
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    let sid = answer.lines().find_map(|line| line.strip_prefix("Sid: "));
    let sid = sid.expect("a subscription has a name").to_owned();
    let url = location(&node);
    let arguments = [
        "--strict",
        "subscribe",
        &url,
        "urn:roundel-org:service:Bucket:1",
    ];
    let client = BackgroundProgram::start(&lab, 1, "beside", &upnp_client(), &arguments);
    client.wait_until("the other's first event", |output| {
        !event_values(output, "ItemCount").is_empty()
    });
    for key in 0..8 {
        node.put(&key.to_string(), "on")
            .expect("a lone board takes a put");
        std::thread::sleep(Duration::from_millis(250));
    }
    client.wait_until("the other hears them all", |output| {
        event_values(output, "ItemCount").last() == Some(&8.into())
    });
    assert_eq!(
        accepted.load(Ordering::SeqCst),
        1,
        "one event at a time waits for it"
    );
    if !until_dropped {
        return;
    }
    let dropped = || match accepted.load(Ordering::SeqCst) {
        3 => Ok(()),
        accepted => Err(format!("it took {accepted} connections")),
    };
    until("three events were tried", Duration::from_secs(80), dropped);
    let renewed = || {
        let answer = subscribe(&lab, 1, node.endpoint(), format!("SID: {sid}\r\n"));
        let gone = answer.starts_with("HTTP/1.1 412");
        gone.then_some(()).ok_or(answer)
    };
    let (_, after) = until_timed("it is dropped", Duration::from_secs(60), renewed);
    println!("dropped {after:?} after its third event");
    node.call("remove", json!({"key": "0"}))
        .expect("a lone board removes");
    client.wait_until("the other hears of it", |output| {
        event_values(output, "ItemCount").last() == Some(&7.into())
    });
    assert_eq!(accepted.load(Ordering::SeqCst), 3, "nothing more is tried");
}
