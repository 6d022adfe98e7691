//! etcd's clients, unchanged, on another host of the LAN while the leader is killed.
//!
//! Each client is a script in this folder, and also passes against three members of etcd. A script
//! writes keys, opens a watch and takes a lease and a lock. It then prints `ready`, waits for the
//! kill, and checks that all of them still work. Its environment:
//!
//! | Variable | Value |
//! |---|---|
//! | `LEADER` | the URL of the board that will be killed |
//! | `FOLLOWERS` | the URLs of the other two boards, separated by a comma |
//! | `KILLED` | a file that exists once the leader is dead |
//! | `TOKEN`, `CERTIFICATES` | for TLS only: the password, and a PEM file for all three boards |

use std::fs;
use std::process::Command;
use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::process::Process;
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::keys::give_key;
use crate::strong::wait_for_voters;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// The interpreter and the script of each client.
const CLIENTS: [(&str, &str); 4] = [
    ("sh", "etcdctl.sh"),
    ("python3", "python_grpc.py"),
    ("python3", "python_gateway.py"),
    ("node", "node.cjs"),
];
/// The clients' host. The hosts before it are the boards.
const CLIENT_HOST: usize = 3;
/// Deadline for each half of a script. The scripts' own deadlines are shorter, and report more.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(120);

/// Starts three boards and waits until all are voters.
fn form_voters(lab: &Lab) -> Vec<Node<'_>> {
    let nodes = ring::form(lab, 0..CLIENT_HOST);
    nodes[0].put("strong/greeting", "hello").unwrap();
    wait_for_voters(&nodes[0], nodes.len());
    nodes
}

/// Returns a command that finds the clients which `tests/install.sh` has installed.
fn command(program: &str) -> Command {
    let path = std::env::var("PATH").unwrap_or_default();
    let mut command = Command::new(program);
    // Proxy settings would divert the clients from the lab.
    command
        .env_clear()
        .env("PATH", format!("{ROOT}/target/venv/bin:{path}"))
        .env("NODE_PATH", format!("{ROOT}/target/library/node_modules"))
        .env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

/// Returns a command that runs `program` with the boards' `.local` names in its `/etc/hosts`.
fn command_with_names(lab: &Lab, nodes: &[Node], program: &str) -> Command {
    let hosts = lab.directory().join("hosts");
    let line = |node: &Node| format!("{} {}.local\n", node.endpoint().ip(), node.name);
    fs::write(&hosts, String::from_iter(nodes.iter().map(line))).unwrap();
    let script = r#"mount --bind "$0" /etc/hosts; exec "$@""#;
    let mut command = command("unshare");
    command.args(["--mount", "sh", "-euc", script]);
    command.arg(hosts).arg(program);
    command
}

/// Runs all scripts at once, and kills the leader when all are ready. Returns the other boards.
fn run_clients_across_kill<'a>(
    lab: &Lab,
    mut nodes: Vec<Node<'a>>,
    scheme: &str,
    credentials: &[(&str, &str)],
) -> Vec<Node<'a>> {
    let state = nodes[0].call("get_strong_state", json!({})).unwrap();
    let leads = |node: &Node| state["leader"] == node.id.as_str();
    let leader = nodes.iter().position(leads).expect("a board leads");
    nodes.swap(0, leader);
    let killed = lab.directory().join("killed");
    let mut clients = CLIENTS.map(|(interpreter, script)| {
        // grpc-js sends any host as the TLS server name, and Node.js refuses an IP address there.
        // The BoringSSL in Python's gRPC cannot check an address against an authority's limits.
        let needs_names =
            (interpreter == "node" || script == "python_grpc.py") && scheme == "https";
        let urls = Vec::from_iter(nodes.iter().map(|node| match needs_names {
            true => format!("{scheme}://{}.local:{}", node.name, node.endpoint().port()),
            false => format!("{scheme}://{}", node.endpoint()),
        }));
        let mut command = match needs_names {
            true => command_with_names(lab, &nodes, interpreter),
            false => command(interpreter),
        };
        command
            .arg(format!("{ROOT}/tests/lan/etcd_client/{script}"))
            .current_dir(lab.directory())
            .env("LEADER", &urls[0])
            .env("FOLLOWERS", urls[1..].join(","))
            .env("KILLED", &killed)
            .envs(credentials.iter().copied());
        let spawn = move || Process::spawn(&mut command);
        (script, lab.board(CLIENT_HOST).agent().run(spawn))
    });
    for (script, client) in &mut clients {
        wait::until_true(script, SCRIPT_TIMEOUT, || {
            assert!(client.is_running(), "{script}: {}", client.log());
            client.stdout().contains("ready\n")
        });
    }
    nodes.remove(0).kill();
    fs::write(killed, "").unwrap();
    for (script, client) in &mut clients {
        let status = client.wait_exit(SCRIPT_TIMEOUT);
        assert!(status.success(), "{script}: {}", client.log());
    }
    nodes
}

/// Runs etcdctl on the clients' host, and returns its standard output and standard error.
fn etcdctl(lab: &Lab, arguments: &[&str]) -> String {
    let mut command = command("etcdctl");
    command.args(["--dial-timeout=20s", "--command-timeout=20s"]);
    command.args(arguments);
    let output = lab.board(CLIENT_HOST).agent().run(move || command.output());
    let output = output.expect("tests/install.sh installs etcdctl");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Saves the ring's certificate authority, and returns the path of its file.
fn fetch_certificates(lab: &Lab, nodes: &[Node]) -> String {
    let authority = nodes[0].call("get_authority", serde_json::json!({}));
    let path = lab.directory().join("roundel-ca.crt");
    fs::write(&path, authority.unwrap()["pem"].as_str().unwrap()).unwrap();
    path.display().to_string()
}

#[test]
fn etcd_clients_survive_the_leaders_death() {
    let lab = Lab::new(ROUNDEL, "etcd-clients", CLIENT_HOST + 1);
    let nodes = run_clients_across_kill(&lab, form_voters(&lab), "http", &[]);
    let written = nodes[0].call("get", json!({"key": "strong/js/a"}));
    assert_eq!(written.unwrap()["value"], 3);
    let endpoint = format!("--endpoints={}", nodes[1].endpoint());
    let read = etcdctl(&lab, &[&endpoint, "get", "greeting"]);
    assert_eq!(read, "greeting\nhello\n");
}

#[test]
fn etcd_clients_use_a_private_ring_with_tls_and_a_token() {
    let lab = Lab::new(ROUNDEL, "etcd-clients-tls", CLIENT_HOST + 1);
    (0..CLIENT_HOST).for_each(|board| give_key(&lab, board, 1));
    let nodes = form_voters(&lab);
    let created = nodes[0].call("create_token", json!({"name": "clients", "scope": "write"}));
    let token = created.unwrap()["token"].as_str().unwrap().to_owned();
    nodes[0].call("set_private", json!({"on": true})).unwrap();
    let certificates = fetch_certificates(&lab, &nodes);
    let (trust, user) = (
        format!("--cacert={certificates}"),
        format!("--user=anyone:{token}"),
    );
    for node in &nodes {
        let endpoint = format!("--endpoints=https://{}", node.endpoint());
        wait::until(
            "only the token opens the ring",
            ring::SETTLE_TIMEOUT,
            || {
                let without = etcdctl(&lab, &[&endpoint, &trust, "get", "greeting"]);
                let with = etcdctl(&lab, &[&endpoint, &trust, &user, "get", "greeting"]);
                let is_private = without.contains("ring is private") && with == "greeting\nhello\n";
                is_private.then_some(()).ok_or(without + &with)
            },
        );
    }
    let credentials = [("TOKEN", &*token), ("CERTIFICATES", &*certificates)];
    run_clients_across_kill(&lab, nodes, "https", &credentials);
}

#[test]
fn bursts_large_ranges_and_many_streams_work_within_a_boards_memory() {
    let lab = Lab::new(ROUNDEL, "etcd-load", CLIENT_HOST + 1);
    let mut nodes = form_voters(&lab);
    let state = nodes[0].call("get_strong_state", json!({})).unwrap();
    nodes.sort_by_key(|node| state["leader"] != node.id.as_str());
    let urls = Vec::from_iter(nodes.iter().map(|it| format!("http://{}", it.endpoint())));
    let run = |checks: &[&str]| {
        let mut command = command("python3");
        command
            .arg(format!("{ROOT}/tests/lan/etcd_client/python_load.py"))
            .args(checks);
        command
            .env("LEADER", &urls[0])
            .env("FOLLOWERS", urls[1..].join(","));
        let mut client = lab
            .board(CLIENT_HOST)
            .agent()
            .run(move || Process::spawn(&mut command));
        assert!(
            client.wait_exit(SCRIPT_TIMEOUT).success(),
            "{}",
            client.log()
        );
    };
    run(&[
        "burst",
        "other_keys",
        "many_streams",
        "large_range",
        "full_store",
    ]);
    let locked = etcdctl(
        &lab,
        &["--endpoints", &urls[1], "lock", "job", "echo", "locked"],
    );
    assert_eq!(locked, "locked\n");
    for node in &nodes {
        assert!(
            node.anonymous_bytes() < 100_000_000,
            "{}",
            node.anonymous_bytes()
        );
    }
    [0, 2].into_iter().for_each(|board| nodes[board].kill());
    wait::until_true("both are offline", SCRIPT_TIMEOUT, || {
        nodes[1].members().unwrap().iter().filter(|it| it.1).count() == 1
    });
    run(&["cut_off"]);
}
