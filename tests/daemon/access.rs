//! A board with a cluster key: how the command line authenticates, and what authentication costs.
//!
//! An ignored test prints the measurements. It needs a release build and a quiet machine: `cargo
//! test --release --test daemon -- --ignored --nocapture access`.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use hex::FromHex;
use roundel::security::key::ClusterKey;
use roundel::security::rnd1::Carriage;
use roundel::security::rnd1::client::{ClientSession, Sent};
use roundel_test_support::client::Client;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::process;
use serde_json::Value;
use tempfile::TempDir;

use crate::ROUNDEL;
use crate::process::{DEADLINE, assert_healthy, start_board};

/// A directory with a cluster key, and a configuration that gives loopback clients read access
/// only.
struct Fixture {
    directory: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let fixture = Fixture { directory };
        fs::write(fixture.key_file(), key().to_text()).expect("it is ours");
        fs::write(fixture.config(), "loopback = \"read\"\n").expect("it is ours");
        fixture
    }

    fn key_file(&self) -> PathBuf {
        self.directory.path().join("cluster.key")
    }

    fn config(&self) -> PathBuf {
        self.directory.path().join("roundel.toml")
    }

    fn board(&self) -> Daemon {
        let text = |path: PathBuf| path.display().to_string();
        let (config, key) = (text(self.config()), text(self.key_file()));
        let data = self.directory.path().join("data");
        start_board(&data, &["--config", &config, "--key-file", &key])
    }
}

fn key() -> ClusterKey {
    ClusterKey::new(3, [0x5a; 32])
}

fn roundel(args: &[&str], environment: &[(&str, &str)]) -> Output {
    process::command(ROUNDEL)
        .args(args)
        .envs(environment.iter().copied())
        .output()
        .expect("the binary runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

fn file(path: &Path) -> &str {
    path.to_str().expect("the path is text")
}

#[test]
fn cli_authenticates_with_cluster_key_or_token() {
    isolated(|| {
        let fixture = Fixture::new();
        let mut board = fixture.board();
        let node = board.address.to_string();
        let put = |more: &[&str], environment: &[(&str, &str)]| {
            let args = [&["put", "lamp", "1", "--node", &node], more].concat();
            let output = roundel(&args, environment);
            (output.status.code(), text(&output.stderr))
        };
        let (code, printed) = put(&[], &[]);
        assert!(
            code == Some(5) && printed.contains("--key FILE"),
            "{printed}"
        );
        let status = text(&roundel(&["status", "--node", &node], &[]).stdout);
        assert!(status.contains("keyed: unauthenticated"), "{status}");

        let key_file = fixture.key_file();
        assert_eq!(
            put(&["--key", file(&key_file)], &[]),
            (Some(0), String::new())
        );
        let named = [("ROUNDEL_KEY_FILE", file(&key_file))];
        assert_eq!(put(&[], &named), (Some(0), String::new()));
        let script = "put(., \"lamp\", 2); put a 1; remove a; get lamp";
        let key = file(&key_file);
        let shell = ["shell", "-c", script, "--node", &node, "--key", key];
        let printed = roundel(&shell, &[]);
        assert!(printed.status.success(), "{}", text(&printed.stderr));

        let token = |scope: &str| {
            // Derive the token from the board's keyring, as the owner would on the board.
            let data = fixture.directory.path().join("data");
            let args = ["key", "token", "--scope", scope, "--data", file(&data)];
            text(&roundel(&args, &[]).stdout)
        };
        assert_eq!(
            put(&["--token", &token("write")], &[]),
            (Some(0), String::new())
        );
        let read = token("read");
        let (code, printed) = put(&[], &[("ROUNDEL_TOKEN", &read)]);
        assert!(
            code == Some(5) && printed.contains("has 'read'"),
            "{printed}"
        );
        let (code, printed) = put(&["--token", &read, "--key", file(&key_file)], &[]);
        assert!(code == Some(2) && printed.contains("only one"), "{printed}");
        let got = roundel(&["get", "lamp", "--node", &node, "--token", &read], &[]);
        assert_eq!(text(&got.stdout), "1");
        let remote = roundel(
            &["get", "lamp", "--node", "192.0.2.1", "--token", &read],
            &[],
        );
        assert!(
            text(&remote.stderr).contains("a token unencrypted"),
            "{}",
            text(&remote.stderr)
        );
        assert_eq!(
            board.log_count(&token("read")[..40]),
            0,
            "no token is logged"
        );
        board.signal(nix::sys::signal::Signal::SIGTERM);
        board.wait_exit(DEADLINE);
    });
}

/// Collects all output of a board: the responses to every method, its documents, the output of
/// subcommands, and its log.
fn collect_all_output(board: &Daemon) -> Vec<u8> {
    let mut printed = Vec::new();
    let node = board.address.to_string();
    let mut call_count = 0;
    for method in roundel::node::method_table().methods() {
        // These would make the board leave, or replace the key that the test searches for.
        if ["leave_ring", "rotate_key"].contains(&method.name) {
            continue;
        }
        for params in [serde_json::json!({}), serde_json::json!(["a"])] {
            let call = serde_json::json!({"jsonrpc": "2.0", "id": 1, "method": method.name,
                    "params": params});
            let answer = board.client().post(call.to_string().as_bytes()).body;
            // This method exists to return the key. It still must not log it.
            if method.name != "export_key" {
                printed.extend(answer.into_bytes());
            }
            call_count += 1;
        }
    }
    let paths = [
        "/",
        "/ui",
        "/description.xml",
        "/metrics",
        "/healthz",
        "/readyz",
        "/rnd1",
    ];
    for path in paths {
        printed.extend(board.client().get(path).unwrap().body.into_bytes());
    }
    for verb in [
        &["status"][..],
        &["key", "show"],
        &["nodes"],
        &["log"],
        &["doctor"],
    ] {
        let output = roundel(&[verb, &["--node", &node]].concat(), &[]);
        printed.extend(output.stdout);
    }
    printed.extend(board.log().into_bytes());
    assert!(
        call_count > 40 && printed.len() > 10_000,
        "{call_count}, {}",
        printed.len()
    );
    printed
}

#[test]
fn no_output_reveals_secrets() {
    isolated(|| {
        let directory = tempfile::tempdir().expect("a directory");
        let key_file = directory.path().join("cluster.key");
        fs::write(&key_file, key().to_text()).expect("it is ours");
        let data = directory.path().join("data");
        let mut board = start_board(&data, &["--key-file", file(&key_file)]);
        let minted = roundel(
            &["key", "token", "--scope", "admin", "--data", file(&data)],
            &[],
        );
        let token = text(&minted.stdout);
        let identity = fs::read(data.join("identity.pk8")).expect("the board made it");
        // In PKCS#8 for this curve, the private key is at bytes 36 to 68.
        let s3_key = board.call("make_s3_key", serde_json::json!(["write"]));
        let s3_secret = s3_key.expect("the ring is keyed")["secret_key"].clone();
        let secrets: Vec<(&str, Vec<u8>)> = vec![
            ("an S3 secret", s3_secret.as_str().expect("text").into()),
            ("the cluster's key", key().secret().to_vec()),
            ("the secret key", identity[36..68].to_vec()),
            ("a token", token.into_bytes()),
        ];
        let printed = collect_all_output(&board);
        let whole = String::from_utf8_lossy(&printed).to_lowercase();
        assert!(whole.contains(&key().kid().to_string()), "its name is told");
        for (name, secret) in secrets {
            let raw = printed.windows(secret.len()).any(|part| part == secret);
            assert!(!raw, "{name} is told");
            assert!(
                !whole.contains(&hex::encode(&secret)),
                "{name} is told in hex"
            );
            for engine in [STANDARD_NO_PAD, URL_SAFE_NO_PAD] {
                let packed = engine.encode(&secret).to_lowercase();
                assert!(!whole.contains(&packed), "{name} is told in base64");
            }
        }
        assert_healthy(&mut board);
    });
}

#[test]
fn wrong_or_unneeded_cluster_key_is_rejected() {
    isolated(|| {
        let fixture = Fixture::new();
        let other = fixture.directory.path().join("other.key");
        fs::write(&other, ClusterKey::new(3, [1; 32]).to_text()).expect("it is ours");
        let put = |board: &Daemon| {
            let node = board.address.to_string();
            let args = ["put", "lamp", "1", "--node", &node, "--key", file(&other)];
            let output = roundel(&args, &[]);
            (output.status.code(), text(&output.stderr))
        };
        let (code, printed) = put(&fixture.board());
        assert!(
            code == Some(5) && printed.contains("did not accept the cluster key"),
            "{printed}"
        );
        fs::write(fixture.config(), "open = true\n").expect("it is ours");
        let (data, config) = (fixture.directory.path().join("open"), fixture.config());
        let keyless = start_board(&data, &["--config", file(&config)]);
        let (code, printed) = put(&keyless);
        assert!(
            code == Some(5) && printed.contains("it has no cluster key"),
            "{printed}"
        );
    });
}

#[test]
fn cluster_key_with_open_setting_fails_to_start() {
    isolated(|| {
        let fixture = Fixture::new();
        fs::write(fixture.config(), "open = true\n").expect("it is ours");
        let data = fixture.directory.path().join("data");
        let (config, key_file) = (fixture.config(), fixture.key_file());
        let more = ["--config", file(&config), "--key-file", file(&key_file)];
        let ended = crate::process::run_to_exit(crate::process::command(&data, &more));
        assert_eq!(ended.code, Some(1));
        assert!(
            ended.stderr.contains("open = true conflicts with"),
            "{}",
            ended.stderr
        );
    });
}

/// Builds the datagram of a JSON-RPC call, with additional header fields.
fn datagram(at: SocketAddr, fields: &str, body: &str) -> Vec<u8> {
    format!(
        "POST /rpc HTTP/1.1\r\nHost: {at}\r\nContent-Type: application/json\r\n{fields}\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .into_bytes()
}

/// Creates a signing session from the board's challenge.
fn session(at: SocketAddr) -> ClientSession {
    let printed: Value = Client::new(at, DEADLINE).get("/rnd1").unwrap().json();
    let member = |name: &str| printed[name].as_str().expect("a challenge has it");
    let (board, nonce) = (
        FromHex::from_hex(member("to")).ok(),
        FromHex::from_hex(member("nonce")).ok(),
    );
    ClientSession::new(
        &key(),
        board.expect("an id"),
        printed["boot"].as_u64().expect("a count"),
        nonce.expect("16 bytes"),
        [1; 16],
    )
}

fn signed(at: SocketAddr, session: &mut ClientSession, body: &str) -> Vec<u8> {
    let host = at.to_string();
    let sent = Sent {
        carriage: Carriage::Httpu,
        method: "POST",
        target: "/rpc",
        host: &host,
        content_type: "application/json",
    };
    let authorization = session.sign(&sent, body.as_bytes());
    datagram(at, &format!("Authorization: {authorization}\r\n"), body)
}

/// Wall and CPU time spent on `count` datagrams.
#[derive(Default)]
struct Cost {
    wall: Duration,
    cpu: Duration,
    count: usize,
}

impl Cost {
    fn per_second(&self) -> f64 {
        self.count as f64 / self.wall.as_secs_f64()
    }

    fn print(&self, name: &str) {
        println!(
            "{name}: {:.0}/s, {:.0} a CPU second ({:.1} µs)",
            self.per_second(),
            self.per_cpu_second(),
            1e6 / self.per_cpu_second()
        );
    }

    fn per_cpu_second(&self) -> f64 {
        self.count as f64 / self.cpu.as_secs_f64()
    }
}

/// Sends all datagrams, with few enough in flight that none is lost, and asserts the status of each
/// reply.
fn send_all(board: &Daemon, datagrams: &[Vec<u8>], status: &str) -> Cost {
    const IN_FLIGHT_MAX: usize = 48;
    let socket = UdpSocket::bind("127.0.0.1:0").expect("lo is up");
    socket.connect(board.address).expect("lo is up");
    socket.set_read_timeout(Some(DEADLINE)).expect("a deadline");
    let expected = format!("HTTP/1.1 {status} ");
    let (cpu, start) = (board.cpu(), Instant::now());
    let mut buffer = [0; 2_048];
    let mut answer = || {
        let length = socket.recv(&mut buffer).expect("each is answered");
        let text = &buffer[..length];
        assert!(
            text.starts_with(expected.as_bytes()),
            "{}",
            text.escape_ascii()
        );
    };
    for (number, datagram) in datagrams.iter().enumerate() {
        socket.send(datagram).expect("lo is up");
        if number >= IN_FLIGHT_MAX {
            answer();
        }
    }
    for _ in 0..IN_FLIGHT_MAX.min(datagrams.len()) {
        answer();
    }
    Cost {
        wall: start.elapsed(),
        cpu: board.cpu() - cpu,
        count: datagrams.len(),
    }
}

impl std::ops::AddAssign for Cost {
    fn add_assign(&mut self, more: Cost) {
        self.wall += more.wall;
        self.cpu += more.cpu;
        self.count += more.count;
    }
}

/// Equally long sets of request datagrams, one for each way to authenticate or fail to.
struct Calls {
    plain: Vec<Vec<u8>>,
    authenticated: Vec<Vec<u8>>,
    /// Signed in a session that the board does not know.
    unknown: Vec<Vec<u8>>,
    /// With a body that was changed after signing.
    forged: Vec<Vec<u8>>,
    /// Writes without credentials.
    forbidden: Vec<Vec<u8>>,
}

impl Calls {
    fn new(at: SocketAddr, client: &mut ClientSession, count: usize) -> Self {
        let body = |number: usize| {
            format!(r#"{{"jsonrpc":"2.0","id":{number},"method":"get","params":{{"key":"lamp"}}}}"#)
        };
        let put = |number: usize| body(number).replace("\"get\"", "\"put\"");
        let mut unknown_session = ClientSession::new(&key(), [0; 32], 1, [9; 16], [9; 16]);
        let authenticated: Vec<_> = (0..count).map(|n| signed(at, client, &body(n))).collect();
        let forge = |it: &Vec<u8>| {
            let text = String::from_utf8_lossy(it);
            text.replace("lamp", "limp").into_bytes()
        };
        Calls {
            plain: (0..count).map(|n| datagram(at, "", &body(n))).collect(),
            forged: authenticated.iter().map(forge).collect(),
            authenticated,
            unknown: (0..count)
                .map(|n| signed(at, &mut unknown_session, &body(n)))
                .collect(),
            forbidden: (0..count).map(|n| datagram(at, "", &put(n))).collect(),
        }
    }
}

#[test]
#[ignore = "figures: wants a release build and a quiet machine"]
fn authentication_and_rejection_are_cheap() {
    const CALLS: usize = 96_000;
    // Alternate between the two kinds, so that background load affects both equally.
    const TURN: usize = CALLS / 16;
    isolated(|| {
        let fixture = Fixture::new();
        let board = fixture.board();
        let mut client = session(board.address);
        let lamp = r#"{"jsonrpc":"2.0","id":0,"method":"put","params":{"key":"lamp","value":1}}"#;
        send_all(&board, &[signed(board.address, &mut client, lamp)], "200");
        let calls = Calls::new(board.address, &mut client, CALLS);
        send_all(&board, &calls.plain[..TURN], "200");
        let (mut plain, mut authenticated) = (Cost::default(), Cost::default());
        for (without, with) in calls
            .plain
            .chunks(TURN)
            .zip(calls.authenticated.chunks(TURN))
        {
            plain += send_all(&board, without, "200");
            authenticated += send_all(&board, with, "200");
        }
        let ratio = authenticated.per_cpu_second() / plain.per_cpu_second();
        plain.print("calls without a MAC");
        authenticated.print("calls with a MAC");
        println!("a call with a MAC has {ratio:.2} of the rate of one without");
        for (name, datagrams) in [
            ("replayed", &calls.authenticated),
            ("forged", &calls.forged),
            ("of an unknown session", &calls.unknown),
            ("without credentials", &calls.forbidden),
        ] {
            let refused = send_all(&board, datagrams, "401");
            refused.print(&format!("refused: {name}"));
            assert!(refused.per_cpu_second() >= 40_000.0, "{name}");
        }
        assert!(ratio >= 0.8, "{ratio}");
        assert!(authenticated.per_cpu_second() >= 20_000.0);
    });
}
