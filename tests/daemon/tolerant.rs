//! Starting with unusable files under `--tolerant`: the board runs, reports the problem, and grants
//! no more access than the files might have. Without `--tolerant` each of these starts fails.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{isolated, run};
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::process::{DEADLINE, assert_healthy, command, run_to_exit, start_board};

const KEY_LINE: &str =
    "roundel-key-1 4 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// Simulates an SD card: the data directory and the files that the owner wrote.
struct SdCard(tempfile::TempDir);

impl SdCard {
    fn new() -> Self {
        SdCard(tempfile::tempdir().expect("a directory"))
    }

    fn data(&self) -> PathBuf {
        self.0.path().join("data")
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.0.path().join(name);
        fs::write(&path, text).expect("the directory is ours");
        path.display().to_string()
    }

    fn assert_start_fails(&self, arguments: &[&str]) {
        let exit = run_to_exit(command(&self.data(), arguments));
        assert!(matches!(exit.code, Some(1 | 2)), "{}", exit.stderr);
    }

    fn start_tolerant(&self, arguments: &[&str]) -> Daemon {
        start_board(&self.data(), &[arguments, &["--tolerant"]].concat())
    }
}

fn query(daemon: &Daemon, method: &str) -> Value {
    daemon.call(method, json!({})).expect("it answers")
}

fn state(daemon: &Daemon) -> Value {
    query(daemon, "get_node_state")
}

fn key_state(daemon: &Daemon) -> Value {
    query(daemon, "get_key_state")
}

fn status(daemon: &Daemon) -> String {
    let mut command = process::command(ROUNDEL);
    let at = daemon.address.to_string();
    let output = command.args(["status", "--node", &at]).output();
    String::from_utf8_lossy(&output.expect("it runs").stdout).into_owned()
}

/// Asserts that the problem appears in the log, on the console, in the status and on the page.
fn assert_reported(daemon: &Daemon, text: &str) {
    daemon.wait_for_log("problem at startup");
    let console = daemon.stdout();
    assert!(
        console.starts_with("problem ") && console.contains(text),
        "{console}"
    );
    assert!(status(daemon).contains(text), "{}", status(daemon));
    let page = daemon.client().get("/presentation").unwrap().body;
    assert!(page.contains("<div data-tone=\"bad\"><p>"), "{page}");
}

#[test]
fn malformed_setting_is_reported_and_others_apply() {
    isolated(|| {
        let card = SdCard::new();
        let config = card.write("roundel.toml", "grace_time_s = 77\n\nport = \"x\"\n");
        card.assert_start_fails(&["--config", &config]);
        let mut daemon = card.start_tolerant(&["--config", &config]);
        let problems = state(&daemon)["problems"].clone();
        assert_eq!(problems.as_array().map(Vec::len), Some(1), "{problems}");
        assert_eq!(problems[0]["file"], json!(config));
        assert_eq!(problems[0]["line"], json!(3));
        assert_reported(&daemon, &format!("{config}, line 3: port = "));
        let used = query(&daemon, "get_node_config");
        assert_eq!(used["grace_time_s"], json!(77));
        assert_eq!(state(&daemon)["access"], json!("provisional"));
        assert_healthy(&mut daemon);
    });
}

#[test]
fn lost_address_is_replaced_only_within_its_subnet_and_forbidden_port_by_the_default() {
    isolated(|| {
        run("ip", &["link", "add", "lan", "up", "type", "veth"]);
        run("ip", &["address", "add", "192.0.2.5/24", "dev", "lan"]);
        let card = SdCard::new();
        let config = card.write("roundel.toml", "bind_addr = '198.51.100.9'");
        card.assert_start_fails(&["--config", &config, "--tolerant"]);
        card.write("roundel.toml", "bind_addr = '192.0.2.9'\nport = 79");
        let board = command(&card.data(), &["--config", &config, "--tolerant"]);
        let mut limited = process::command("setpriv");
        limited.arg("--bounding-set=-net_bind_service");
        limited.arg(board.get_program()).args(board.get_args());
        let mut daemon = Daemon::new(process::Process::spawn(&mut limited), DEADLINE);
        daemon.wait_ready();
        assert_eq!(daemon.address.to_string(), "192.0.2.5:38400");
        assert_reported(
            &daemon,
            "bind_addr is 192.0.2.9, but this board has 192.0.2.5",
        );
        assert_reported(&daemon, "port 79 is only for root");
    });
}

#[test]
fn configuration_with_errors_does_not_open_ring() {
    isolated(|| {
        let card = SdCard::new();
        let config = card.write("roundel.toml", "open = true\nkeyfile = \"/k\"\n");
        let daemon = card.start_tolerant(&["--config", &config]);
        assert_reported(
            &daemon,
            "line 2: 'keyfile' is not a setting; did you mean 'key_file'?",
        );
        assert_eq!(state(&daemon)["access"], json!("keyed"));
        let put = daemon.call("put", json!({"key": "a", "value": 1}));
        put.expect_err("nobody without the key writes");
        drop(daemon);
        // Once the file is fixed, its settings apply.
        card.write("roundel.toml", "open = true\n");
        let mut daemon = card.start_tolerant(&["--config", &config]);
        assert_eq!(state(&daemon)["access"], json!("open"));
        assert_eq!(state(&daemon)["problems"], json!([]));
        assert_healthy(&mut daemon);
    });
}

#[test]
fn invalid_key_file_admits_nobody_and_applies_once_fixed() {
    isolated(|| {
        let card = SdCard::new();
        let key = card.write("cluster.key", "# the kitchen's\nroundel-key-1 4 0123\n");
        card.assert_start_fails(&["--key-file", &key]);
        let daemon = card.start_tolerant(&["--key-file", &key]);
        assert_reported(&daemon, &format!("{key}, line 2: expected 'roundel-key-1"));
        assert_eq!(state(&daemon)["access"], json!("keyed"));
        let placeholder_kid = key_state(&daemon)["kid"].clone();
        // A new board in pairing mode is not admitted.
        let other = tempfile::tempdir().expect("a directory");
        let other = start_board(other.path(), &[]);
        until("the boards meet, and part", DEADLINE, || {
            match key_state(&daemon)["asking"].as_array().map(Vec::len) {
                Some(1) => Ok(()),
                _ => Err(format!("{}", key_state(&daemon))),
            }
        });
        assert_eq!(state(&daemon)["members"], json!(1));
        assert_eq!(state(&other)["members"], json!(1));
        assert!(!card.data().join("keyring").exists(), "it is not kept");
        drop((daemon, other));
        card.write("cluster.key", KEY_LINE);
        let mut daemon = card.start_tolerant(&["--key-file", &key]);
        assert_eq!(state(&daemon)["problems"], json!([]));
        assert_ne!(key_state(&daemon)["kid"], placeholder_kid);
        assert_eq!(key_state(&daemon)["epoch"], json!(4));
        assert_healthy(&mut daemon);
    });
}

#[test]
fn damaged_keyring_is_left_untouched() {
    isolated(|| {
        let card = SdCard::new();
        drop(card.start_tolerant(&[]));
        let keyring = card.data().join("keyring");
        fs::write(&keyring, "rubbish").expect("our file");
        card.assert_start_fails(&[]);
        let daemon = card.start_tolerant(&[]);
        assert_reported(&daemon, "keyring");
        assert_eq!(state(&daemon)["access"], json!("keyed"));
        drop(daemon);
        assert_eq!(fs::read(&keyring).expect("our file"), b"rubbish");
    });
}

#[test]
fn start_script_problems_and_unopenable_log_are_reported() {
    isolated(|| {
        let card = SdCard::new();
        let found = card.write(
            "problem",
            "data: it was damaged and is repaired; watch it\n",
        );
        let config = card.write("roundel.toml", "[log]\nfile = \"/nowhere/log\"\n");
        card.assert_start_fails(&["--config", &config]);
        let mut daemon = card.start_tolerant(&["--config", &config, "--problems", &found]);
        assert_reported(&daemon, "data: it was damaged and is repaired");
        assert_reported(&daemon, "cannot open the log file /nowhere/log");
        assert_eq!(state(&daemon)["problems"][0]["remedy"], json!("watch it"));
        assert_healthy(&mut daemon);
    });
}

/// Creates a read-only directory, like one on a worn-out SD card.
fn read_only(path: &Path) {
    fs::create_dir(path).expect("a directory");
    fs::set_permissions(path, fs::Permissions::from_mode(0o700)).expect("ours");
    let path = path.display().to_string();
    run(
        "mount",
        &["-t", "tmpfs", "-o", "ro,size=64k", "tmpfs", &path],
    );
}

#[test]
fn diskless_board_does_not_pair_but_uses_key_file() {
    isolated(|| {
        let card = SdCard::new();
        read_only(&card.data());
        let daemon = card.start_tolerant(&[]);
        assert_eq!(state(&daemon)["access"], json!("keyed"));
        assert_eq!(key_state(&daemon)["window_s"], json!(0));
        drop(daemon);
        let key = card.write("cluster.key", KEY_LINE);
        let daemon = card.start_tolerant(&["--key-file", &key]);
        assert_eq!(key_state(&daemon)["epoch"], json!(4));
    });
}
