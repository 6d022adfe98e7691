//! The accounts on a board: only root and the board's own user have the owner's rights.

mod attempt;
mod login;
mod unit;

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::chown;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::{Uid, setfsuid};
use roundel::base::limit;
use roundel::security::key::ClusterKey;
use roundel_test_support::client::Client;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{isolated, run};
use roundel_test_support::process;
use roundel_test_support::wait::{holds, until};
use serde_json::json;
use socket2::{Domain, Socket, Type};

use crate::process::DEADLINE;
use crate::process::start_board;
use attempt::{BY_CONNECTION, Caller, OTHERS, export, has_key};

const ROOT: u32 = 0;
const BOARD_USER: u32 = 1_100;
const NOBODY: u32 = 65_534;
const FILE: &str = "/files/album/photo";
const PHOTO: &str = "a private photo";

fn key() -> ClusterKey {
    ClusterKey::new(3, [0x5a; 32])
}

/// Runs `work` so that the sockets which it opens on this thread belong to `uid`.
fn as_account<T>(uid: u32, work: impl FnOnce() -> T) -> T {
    let earlier = setfsuid(Uid::from_raw(uid));
    let result = work();
    setfsuid(earlier);
    result
}

fn command_as(uid: u32, program: &str) -> Command {
    let mut command = process::command("setpriv");
    command.args([format!("--reuid={uid}"), format!("--regid={uid}")]);
    command.args(["--clear-groups", program]);
    command
}

fn store_photo(root: &Client) {
    until("the photo is stored", DEADLINE, || {
        let response = root.send_json("PUT", FILE, PHOTO.as_bytes());
        let response = response.map_err(|it| it.to_string())?;
        (response.status == 201).then_some(()).ok_or(response.body)
    });
    until("strong keys can be written", DEADLINE, || {
        let put = root.call("put", json!({"key": "strong/a", "value": 1}));
        put.map_err(|it| it.to_string())
    });
}

/// Starts a keyed board that runs as [`BOARD_USER`] on a network of its own, and stores the photo.
fn with_board(settings: &str, work: impl FnOnce(&Daemon) + Send) {
    isolated(|| {
        for line in [
            "link add eth0 index 7 up type veth peer name eth1",
            "link set eth1 up",
            "address add 192.0.2.1/24 dev eth0",
            "address add fd77::1/64 dev eth0 nodad",
            "address add fe80::1/64 dev eth0 nodad",
        ] {
            run("ip", &Vec::from_iter(line.split(' ')));
        }
        let data = tempfile::tempdir().unwrap();
        let path = |name: &str| data.path().join(name).display().to_string();
        fs::write(path("key"), key().to_text()).unwrap();
        fs::write(path("toml"), settings).unwrap();
        chown(&data, Some(BOARD_USER), Some(BOARD_USER)).unwrap();
        let options = ["--key-file", &path("key"), "--config", &path("toml")];
        let board = start_board(
            data.path(),
            &[&options[..], &["--interface", "eth0"]].concat(),
        );
        store_photo(&board.client());
        work(&board);
    });
}

fn caller(uid: u32, host: &str) -> Caller {
    let to = format!("{host}:38400").parse().unwrap();
    Caller { uid, to }
}

#[track_caller]
fn assert_owner(caller: Caller) {
    let all = BY_CONNECTION.map(|(name, _)| name);
    assert_eq!(caller.successes(&BY_CONNECTION), all, "{caller:?}");
}

#[track_caller]
fn assert_guest(caller: Caller) {
    let attempts = [&BY_CONNECTION[..], &OTHERS].concat();
    assert_eq!(caller.successes(&attempts), [""; 0], "{caller:?}");
    let health = caller.curl("http", "/healthz", &[]);
    assert!(health.contains(r#""live":true"#), "{health}");
}

#[test]
fn other_account_gets_no_file_and_no_key_on_any_interface() {
    with_board("", |_| {
        for host in [
            "127.0.0.1",
            "127.0.0.2",
            "192.0.2.1",
            "[::1]",
            "[fd77::1]",
            "[fe80::1%7]",
        ] {
            assert_guest(caller(NOBODY, host));
            assert_owner(caller(ROOT, host));
        }
        assert_owner(caller(BOARD_USER, "127.0.0.1"));
        // An IPv6 socket that connects to an IPv4 address, as Java's do.
        for (uid, is_owner) in [(ROOT, true), (NOBODY, false)] {
            let client = Client::new(caller(uid, "[::ffff:127.0.0.1]").to, DEADLINE);
            let request = format!("GET {FILE} HTTP/1.0\r\nHost: localhost\r\n\r\n");
            let answer = as_account(uid, || client.exchange(request.as_bytes())).unwrap();
            assert_eq!(answer.ends_with(PHOTO.as_bytes()), is_owner);
        }
    });
}

#[test]
fn datagram_has_no_account() {
    with_board("", |_| {
        let answer = caller(ROOT, "127.0.0.1").datagram(&export());
        assert!(answer.starts_with("HTTP/1.1 401"), "{answer}");
    });
}

#[test]
fn explicit_setting_applies_to_every_account() {
    with_board("loopback = \"admin\"", |_| {
        let nobody = caller(NOBODY, "127.0.0.1");
        assert_owner(nobody);
        assert!(has_key(&nobody.datagram(&export())));
    });
    with_board("loopback = \"write\"", |_| {
        for uid in [ROOT, NOBODY] {
            let caller = caller(uid, "127.0.0.1");
            assert_eq!(caller.curl("http", FILE, &[]), PHOTO);
            assert!(!has_key(&caller.post("/rpc", &export())));
        }
    });
}

/// The kernel reports the user id 0 for a socket that its process has closed.
#[test]
fn closed_socket_is_not_taken_for_root() {
    with_board("", |board| {
        board.signal(Signal::SIGSTOP);
        let mut listeners = Vec::new();
        for is_reset in [false, true] {
            let mut stream = as_account(NOBODY, || board.client().connect()).unwrap();
            let (from, host) = (stream.local_addr().unwrap(), board.address);
            let request = format!("DELETE {FILE} HTTP/1.1\r\nHost: {host}\r\n\r\n");
            stream.write_all(request.as_bytes()).unwrap();
            let socket = Socket::from(stream);
            socket
                .set_linger(is_reset.then_some(Duration::ZERO))
                .unwrap();
            drop(socket);
            // Root now has the port of the connection that was reset.
            listeners.extend(is_reset.then(|| TcpListener::bind(from).unwrap()));
        }
        board.signal(Signal::SIGCONT);
        board.wait_for_log("cannot find the account of a local client");
        let (time, interval) = (Duration::from_secs(1), Duration::from_millis(100));
        holds("the photo stays", time, interval, || {
            let body = board.client().get(FILE).unwrap().body;
            (body == PHOTO).then_some(()).ok_or(body)
        });
    });
}

#[test]
fn board_posts_no_reply_to_itself() {
    with_board("", |_| {
        let nobody = caller(NOBODY, "127.0.0.1");
        let post_to = |port: u16| {
            let location = format!("X-Async-Location: http://127.0.0.1:{port}/kv/a");
            let echo = r#"{"jsonrpc":"2.0","id":1,"method":"echo"}"#;
            nobody.curl("http", "/rpc", &["-i", "--json", echo, "-H", &location])
        };
        assert!(post_to(38_400).contains("names the board itself"));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(post_to(listener.local_addr().unwrap().port()).starts_with("HTTP/1.1 202"));
    });
}

#[test]
fn other_account_has_the_connection_limit_and_leaves_room_for_root() {
    with_board("", |board| {
        let client = board.client();
        let connect = || {
            let mut stream = as_account(NOBODY, || client.connect()).unwrap();
            stream.write_all(b"GET /healthz HTTP/1.1\r\n").unwrap();
            stream
        };
        let _open = Vec::from_iter((0..limit::CONNECTIONS_PER_SOURCE_MAX).map(|_| connect()));
        let refused = as_account(NOBODY, || client.get("/healthz")).unwrap();
        assert_eq!(refused.status, 503, "{}", refused.body);
        assert_eq!(client.get(FILE).unwrap().body, PHOTO);
    });
}

#[test]
fn other_account_gains_no_attempts_from_other_loopback_addresses() {
    with_board("", |_| {
        let claim = |uid: u32, last: u8, code: &str| {
            let socket = as_account(uid, || Socket::new(Domain::IPV4, Type::STREAM, None)).unwrap();
            socket
                .bind(&SocketAddr::from(([127, 0, 0, last], 0)).into())
                .unwrap();
            socket.connect(&caller(uid, "127.0.0.1").to.into()).unwrap();
            socket.set_read_timeout(Some(DEADLINE)).unwrap();
            let body = json!({"code": code, "password": "correct horse"}).to_string();
            let request = format!(
                "POST /presentation/claim HTTP/1.0\r\nHost: localhost\r\n\
                 Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
            (&socket).write_all(request.as_bytes()).unwrap();
            std::io::read_to_string(socket).unwrap()
        };
        let answers = Vec::from_iter((1..=20).map(|last| claim(NOBODY, last, "AAAA-AAAA")));
        let tried = answers.iter().filter(|it| !it.contains(" 429 ")).count();
        assert_eq!(
            tried,
            limit::OWNER_ATTEMPTS_PER_SOURCE_MAX as usize,
            "{answers:?}"
        );
        let code = caller(ROOT, "127.0.0.1").post("/presentation/owner-code", "{}");
        let code: serde_json::Value = serde_json::from_str(&code).unwrap();
        let answer = claim(ROOT, 1, code["code"].as_str().unwrap());
        assert!(answer.contains(" 200 "), "{answer}");
    });
}
