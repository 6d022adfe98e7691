//! Failover of `roundel watch` and `roundel lock --wait`, run on a laptop while their board is
//! unreachable.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::thread::sleep;
use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, binary};
use roundel_test_support::{process, wait};
use serde_json::json;

use crate::ROUNDEL;
use crate::strong::{form_ring, wait_for_voters};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Twice the promised failover time, to allow for a busy machine. A client that merely timed out
/// would take longer.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(10);

/// A `roundel` command running on a host without a board.
struct Client {
    process: Child,
    output: PathBuf,
}

impl Client {
    fn start(lab: &Lab, host: usize, name: &str, line: &str) -> Self {
        let output = lab.directory().join(name);
        let file = File::create(&output).expect("the lab's directory is there");
        let mut command = process::command(binary(ROUNDEL));
        command.args(line.split_whitespace()).stdin(Stdio::null());
        command.env_remove("ROUNDEL_NODE");
        command
            .stderr(file.try_clone().expect("a file"))
            .stdout(file);
        let process = lab.board(host).agent().run(move || command.spawn());
        let process = process.expect("the program starts");
        Client { process, output }
    }

    fn wait_for_output(&self, text: &str, deadline: Duration) {
        let ((), took) = wait::until_timed(text, deadline, || {
            let output = fs::read_to_string(&self.output).unwrap_or_default();
            output.contains(text).then_some(()).ok_or(output)
        });
        println!("{}: '{text}' after {took:?}", self.output.display());
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn clients_that_start_before_the_board_wait_for_it() {
    let lab = Lab::new(ROUNDEL, "failover-early", 2);
    let named = format!("--node {}", lab.board(0).address());
    let clients = [("named", &*named), ("searching", "")].map(|(name, target)| {
        let watch = format!("watch strong/a {target}");
        let lock = format!("lock {name} --wait 10m {target} -- echo locked");
        let watch = Client::start(&lab, 1, &format!("watch-{name}"), &watch);
        (
            watch,
            Client::start(&lab, 1, &format!("lock-{name}"), &lock),
        )
    });
    for (watch, lock) in &clients {
        watch.wait_for_output("; retrying", TIMEOUT);
        lock.wait_for_output("; retrying", TIMEOUT);
    }
    let node = Node::start(&lab, 0);
    wait::until("a put", TIMEOUT, || {
        node.put("strong/a", "up").map_err(|it| format!("{it:?}"))
    });
    for (watch, lock) in &clients {
        watch.wait_for_output("strong/a \"up\"", FAILOVER_TIME_MAX);
        lock.wait_for_output("locked", FAILOVER_TIME_MAX);
    }
}

/// Checks that a watch and a waiting lock, both connected to board 0, fail over after `fail`. The
/// laptop is host 3.
fn assert_clients_fail_over(test: &str, fail: impl Fn(&Lab)) {
    let lab = Lab::new(ROUNDEL, test, 4);
    let nodes = form_ring(&lab, 3);
    nodes[1].put("strong/a", "before").expect("a put");
    wait_for_voters(&nodes[1], 3);
    let held = nodes[1].call("take_lock", json!({"name": "door", "ttl_s": 600}));
    let lease = held.expect("it is free")["lease"].clone();
    let target = format!("--node {}", nodes[0].endpoint());
    let lock = format!("lock door --wait 10m {target} -- echo locked");
    let lock = Client::start(&lab, 3, "lock", &lock);
    let watch = Client::start(&lab, 3, "watch", &format!("watch strong/a {target}"));
    watch.wait_for_output("before", TIMEOUT);
    // There is no way to observe that the call has begun to wait.
    sleep(Duration::from_secs(2));
    fail(&lab);
    wait::until("the others decide", TIMEOUT, || {
        let ended = nodes[1].call("end_lease", json!({"lease": lease}));
        let put = ended.and_then(|_| nodes[1].put("strong/a", "after"));
        put.map_err(|error| format!("{error:?}"))
    });
    lock.wait_for_output("locked", FAILOVER_TIME_MAX);
    watch.wait_for_output("after", FAILOVER_TIME_MAX);
}

#[test]
fn clients_fail_over_when_their_board_is_unplugged() {
    assert_clients_fail_over("failover-cable", |lab| lab.set_cable(0, false));
}

#[test]
fn clients_fail_over_when_their_board_is_partitioned_from_the_voters() {
    assert_clients_fail_over("failover-split", |lab| lab.partition(&[&[0], &[1, 2]]));
}
