//! An unauthenticated host calls slow scripts as fast as it can, directly and through another
//! board. The owner's calls and timers still run.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::keys::give_key;

const DEADLINE: Duration = Duration::from_secs(30);
/// More calls than a queue can hold.
const CALLS: usize = 100;

/// State shared between a flood and the test.
#[derive(Default)]
struct Flood {
    is_over: AtomicBool,
    sent: AtomicUsize,
}

impl Flood {
    /// Sends calls without waiting for their results, which the board posts to a closed port of
    /// this host.
    fn run(&self, to: SocketAddr, request: &Value) {
        let (body, start) = (request.to_string(), Instant::now());
        while start.elapsed() < DEADLINE && !self.is_over.load(Ordering::Relaxed) {
            let mut stream = TcpStream::connect(to).expect("the board listens");
            stream.set_read_timeout(Some(DEADLINE)).expect("a deadline");
            let own = stream.local_addr().expect("it is connected").ip();
            let request = format!(
                "POST /rpc HTTP/1.1\r\nHost: {to}\r\nConnection: close\r\n\
                 Content-Type: application/json\r\nX-Async-Location: http://{own}:9/\r\n\
                 Content-Length: {}\r\n\r\n{body}",
                body.len()
            );
            let mut answer = String::new();
            let sent = stream.write_all(request.as_bytes());
            let _ = sent.and_then(|()| stream.read_to_string(&mut answer));
            // Refusals count too: the board may bound such calls before they reach a script.
            let is_answered = [" 202 ", " 429 ", " 503 "].map(|it| answer.contains(it));
            let count = usize::from(is_answered.contains(&true));
            self.sent.fetch_add(count, Ordering::Relaxed);
            thread::sleep(Duration::from_millis(5));
        }
    }
}

#[test]
fn flood_of_slow_scripts_does_not_block_owner_calls_or_timers() {
    let lab = Lab::new(ROUNDEL, "script-flood", 3);
    (0..2).for_each(|board| give_key(&lab, board, 7));
    let nodes: Vec<_> = (0..2).map(|board| Node::start(&lab, board)).collect();
    ring::wait_for_ring(&nodes, DEADLINE);
    ring::wait_until_settled(&nodes);
    let slow = |name: &str, parallel: bool| {
        let body = "const end = Date.now() + 300; while (Date.now() < end); return 1";
        let code = format!("function {name}() {{ {body} }}");
        json!({"name": name, "code": code, "scope": "read", "parallel": parallel, "timeout": 4_000})
    };
    let own = json!({"name": "own", "code": "function own() { return 1 }", "timeout": 4_000});
    let target = &nodes[0];
    let timer = json!({
        "name": "tick", "duration": 300, "loop": true, "method": "own", "dest": target.id
    });
    let methods = [
        slow("serial", false),
        slow("parallel", true),
        slow("relayed", true),
        own,
    ];
    let program = json!({"methods": methods, "timers": [timer]});
    target.call("set_program", program).expect("it is defined");
    let runs = || {
        let log = target.call("get_script_log", json!({"name": "tick"}));
        log.expect("it is kept")["runs"].clone()
    };
    for (method, entry) in [("serial", 0), ("parallel", 0), ("relayed", 1)] {
        let request = json!({
            "jsonrpc": "2.0", "id": 1, "method": method, "dest": target.id, "forward": true
        });
        let flood = Arc::new(Flood::default());
        let (shared, to) = (flood.clone(), nodes[entry].endpoint());
        let host = lab.board(2).spawn_agent();
        let ended = host.submit(move || shared.run(to, &request));
        wait::until("the queues are full", DEADLINE, || {
            let sent = flood.sent.load(Ordering::Relaxed);
            (sent >= CALLS).then_some(()).ok_or(method.to_owned())
        });
        let before = runs().as_array().and_then(|it| it.last().cloned());
        let before = before.and_then(|run| run["number"].as_u64());
        let calls = ["own", method, "own"].map(|name| target.call(name, json!({})));
        wait::until("the timer runs", DEADLINE, || {
            let runs = runs();
            let is_new = |run: &Value| run["number"].as_u64() > before && run["outcome"] == "done";
            let has_run = runs.as_array().is_some_and(|it| it.iter().any(is_new));
            has_run.then_some(()).ok_or(runs.to_string())
        });
        flood.is_over.store(true, Ordering::Relaxed);
        assert!(calls.iter().all(Result::is_ok), "{method}: {calls:?}");
        assert!(!runs().to_string().contains("too many"), "{}", runs());
        ended.recv().expect("the flood ends");
    }
}
