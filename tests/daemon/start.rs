//! Startup under bad conditions. A start that cannot succeed exits with the cause and a remedy, and
//! changes nothing.

use std::collections::BTreeMap;
use std::fs;
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use roundel_test_support::client::Client;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{isolated, run};
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::ROUNDEL;
use crate::process::{DEADLINE, Exit, assert_healthy, command, id_of, run_to_exit, start_board};

fn assert_refused(exit: &Exit, code: i32, hints: &[&str]) {
    assert_eq!(exit.code, Some(code), "{}", exit.stderr);
    for hint in hints {
        assert!(
            exit.stderr.contains(hint),
            "{hint:?} is not in {}",
            exit.stderr
        );
    }
    assert!(!exit.stderr.contains("panicked"), "{}", exit.stderr);
}

/// Returns a data directory that a board has already run in.
fn used_data_dir() -> tempfile::TempDir {
    let data = tempfile::tempdir().expect("a directory");
    assert_healthy(&mut start_board(data.path(), &[]));
    data
}

/// Reads every file below a directory.
fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        match path.is_dir() {
            true => found.extend(contents(&path)),
            false => {
                let bytes = fs::read(&path).expect("a file of ours");
                found.insert(path, bytes);
            }
        }
    }
    found
}

#[test]
fn data_directory_in_use_is_rejected() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &[]);
        let exit = run_to_exit(command(data.path(), &[]));
        let path = data.path().display().to_string();
        assert_refused(&exit, 1, &["in use by another roundel", &path, "--data"]);
        assert_healthy(&mut daemon);
    });
}

#[test]
fn exposed_or_damaged_identity_is_rejected_and_preserved() {
    isolated(|| {
        let data = used_data_dir();
        let path = data.path().join("identity.pk8");
        let whole = fs::read(&path).expect("the board has a key");
        let mode = |mode| {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).expect("our file");
        };
        mode(0o644);
        let exit = run_to_exit(command(data.path(), &[]));
        assert_refused(&exit, 1, &["identity.pk8 has mode 644", "chmod 600"]);
        mode(0o600);
        let mut flipped = whole.clone();
        flipped[20] ^= 0xff;
        for damaged in [&whole[..40], &flipped, b"", &[0; 10_000]] {
            fs::write(&path, damaged).expect("our file");
            let exit = run_to_exit(command(data.path(), &[]));
            assert_refused(&exit, 1, &["identity.pk8", "new"]);
            assert_eq!(fs::read(&path).expect("our file"), damaged);
        }
        fs::write(&path, whole).expect("our file");
        assert_healthy(&mut start_board(data.path(), &[]));
    });
}

#[test]
fn store_with_newer_format_is_left_untouched() {
    isolated(|| {
        let data = used_data_dir();
        let store = data.path().join("store");
        fs::write(store.join("format"), "roundel store 6\n").expect("our file");
        let before = contents(&store);
        let exit = run_to_exit(command(data.path(), &[]));
        let hints = [
            "has format 6, but this release reads only formats up to 5",
            "Nothing was changed",
        ];
        assert_refused(&exit, 1, &hints);
        fs::write(store.join("format"), "something else\n").expect("our file");
        let exit = run_to_exit(command(data.path(), &[]));
        assert_refused(&exit, 1, &["is not a roundel store", "Nothing was changed"]);
        fs::write(store.join("format"), "roundel store 6\n").expect("our file");
        assert!(contents(&store) == before, "the store was changed");
        fs::write(store.join("format"), "roundel store 1\n").expect("our file");
        assert_healthy(&mut start_board(data.path(), &[]));
    });
}

#[test]
fn busy_port_fails_if_explicit_and_is_skipped_if_default() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let _tcp = TcpListener::bind("0.0.0.0:38400").expect("a namespace of our own");
        let _udp = UdpSocket::bind("0.0.0.0:38401").expect("a namespace of our own");
        for port in ["38400", "38401"] {
            let exit = run_to_exit(command(data.path(), &["--port", port]));
            let text = format!("cannot listen on port {port}");
            assert_refused(&exit, 1, &[&text, "--port"]);
        }
        let mut daemon = start_board(data.path(), &[]);
        assert_eq!(daemon.address.port(), 38402);
        assert_healthy(&mut daemon);
    });
}

#[test]
fn start_waits_for_port_in_time_wait() {
    isolated(|| {
        let server = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let to = server.local_addr().expect("it is bound");
        let client = TcpStream::connect(to).expect("it listens");
        let port = client.local_addr().expect("it is bound").port();
        let (other, _) = server.accept().expect("it is there");
        // The side that closes first stays in TIME_WAIT.
        drop(client);
        drop(other);
        let data = tempfile::tempdir().expect("a directory");
        let log = data.path().join("log");
        let file = fs::File::create(&log).expect("it is ours");
        let mut board = command(&data.path().join("data"), &["--port", &port.to_string()])
            .stderr(file)
            .spawn()
            .expect("setpriv runs (util-linux)");
        until("it waits", DEADLINE, || {
            let text = fs::read_to_string(&log).expect("the log is text");
            match text.contains("held by a recently closed connection") {
                true => Ok(()),
                false => Err(text),
            }
        });
        let running = board.try_wait().expect("it is our child");
        board.kill().expect("it is our child");
        board.wait().expect("it is our child");
        assert_eq!(running, None, "it ended");
    });
}

#[test]
fn invalid_configuration_is_usage_error() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let file = data.path().join("roundel.toml");
        let path = file.display().to_string();
        for (text, hint) in [
            ("clutser = \"x\"\n", "cluster"),
            ("[ssdp]\nserach = true\n", "search"),
            ("port = \"38400\"\n", "port"),
            ("port = 1900\n", "1900"),
            ("port = \n", "line 1"),
        ] {
            fs::write(&file, text).expect("our file");
            let exit = run_to_exit(command(data.path(), &["--config", &path]));
            assert_refused(&exit, 2, &[hint, &path, "line"]);
        }
        let exit = run_to_exit(command(data.path(), &["--config", "/nowhere/roundel.toml"]));
        assert_refused(&exit, 2, &["/nowhere/roundel.toml cannot be read"]);
        fs::write(&file, "#\n".repeat(1 << 20)).expect("our file");
        let exit = run_to_exit(command(data.path(), &["--config", &path]));
        assert_refused(&exit, 2, &[&path, "larger than", "shorten the file"]);
        let exit = run_to_exit(command(data.path(), &["--prot", "38400"]));
        assert_refused(&exit, 2, &["--port"]);
        assert!(!data.path().join("identity.pk8").exists());
    });
}

#[test]
fn data_path_that_is_a_file_is_rejected() {
    let data = used_data_dir();
    let file = data.path().join("lock").display().to_string();
    let exit = run_to_exit(command(Path::new(&file), &[]));
    assert_refused(&exit, 1, &[&file, "cannot use"]);
}

/// Returns a used data directory that is now read-only. It takes a mount, because root ignores file
/// modes. The mount ends with the namespace.
fn read_only_data_dir() -> tempfile::TempDir {
    let data = used_data_dir();
    let path = data.path().display().to_string();
    run("mount", &["--bind", &path, &path]);
    run("mount", &["-o", "remount,bind,ro", &path]);
    data
}

/// Returns the output of `roundel status` for a board.
fn status(daemon: &Daemon) -> String {
    let mut cli = process::command(ROUNDEL);
    let output = cli.args(["status", "--node", &daemon.address.to_string()]);
    let output = output.output().expect("roundel runs");
    String::from_utf8(output.stdout).expect("it is text")
}

#[test]
fn read_only_data_directory_runs_diskless() {
    isolated(|| {
        // The size of /dev/shm on a small board.
        run(
            "mount",
            &["-t", "tmpfs", "-o", "size=24m", "tmpfs", "/dev/shm"],
        );
        let data = read_only_data_dir();
        let before = contents(data.path());
        let path = data.path().display().to_string();
        let mut diskless = start_board(data.path(), &[]);
        diskless.wait_for_log("no data partition: this board stores no replicas");
        let health = diskless.client().get("/healthz").unwrap();
        assert_eq!(
            health.status, 503,
            "alone it founds nothing: {}",
            health.body
        );
        let text = status(&diskless);
        assert!(text.contains("so it is waiting to join one"), "{text}");
        // A second process on the same directory is still rejected.
        let exit = run_to_exit(command(data.path(), &[]));
        assert_refused(&exit, 1, &["in use by another roundel", &path]);

        let other = tempfile::tempdir().expect("a directory");
        let mut holder = start_board(other.path(), &[]);
        until("it is in the ring", DEADLINE, || {
            let health = diskless.client().get("/healthz").unwrap();
            let ready = health.status == 200 && health.body.contains("\"store\":\"diskless\"");
            ready.then_some(()).ok_or(health.body)
        });
        assert_healthy(&mut diskless);
        assert_healthy(&mut holder);
        let text = status(&diskless);
        for hint in [
            "This board has no working disk",
            &path,
            "Read-only file system",
            "stores no replicas",
            "restart the board",
            "Safe to unplug  yes",
        ] {
            assert!(text.contains(hint), "{hint:?} is not in {text}");
        }
        assert!(status(&holder).contains("has no working disk"));
        let metrics = diskless.client().get("/metrics").unwrap().body;
        assert!(metrics.contains("roundel_diskless 1\n") && metrics.contains("roundel_items 0\n"));

        // The board keeps its identity until the machine reboots.
        let id = id_of(&diskless);
        diskless.signal(nix::sys::signal::Signal::SIGKILL);
        diskless.wait_exit(DEADLINE);
        let mut restarted = start_board(data.path(), &[]);
        assert_eq!(id_of(&restarted), id);
        until("it is in the ring again", DEADLINE, || {
            let health = restarted.client().get("/healthz").unwrap();
            (health.status == 200).then_some(()).ok_or(health.body)
        });
        until("the other is back for it", DEADLINE, || {
            restarted
                .call("put", serde_json::json!({"key": "k", "value": 1}))
                .map(|_| ())
                .map_err(|error| format!("{error:?}"))
        });
        assert_healthy(&mut restarted);
        assert!(contents(data.path()) == before, "the directory was changed");
    });
}

#[test]
fn diskless_start_without_usable_tmpfs_reports_both_causes() {
    isolated(|| {
        let data = read_only_data_dir();
        let disk = tempfile::tempdir().expect("a directory");
        run(
            "mount",
            &["--bind", &disk.path().display().to_string(), "/dev/shm"],
        );
        let path = data.path().display().to_string();
        let exit = run_to_exit(command(data.path(), &[]));
        let hints = [
            path.as_str(),
            "Read-only file system",
            "/dev/shm/roundel-",
            "tmpfs",
        ];
        assert_refused(&exit, 1, &hints);
        run(
            "mount",
            &["-t", "tmpfs", "-o", "size=8m", "tmpfs", "/dev/shm"],
        );
        let exit = run_to_exit(command(data.path(), &[]));
        assert_refused(&exit, 1, &[&path, "bytes free"]);
    });
}

#[test]
fn missing_interface_is_awaited_while_serving_loopback() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &["--interface", "nosuch0"]);
        daemon.wait_for_log("waiting for a network interface");
        daemon.wait_for_log("nosuch0");
        assert_eq!(daemon.client().get("/healthz").unwrap().status, 200);
        assert_healthy(&mut daemon);
        // Now create the interface.
        run(
            "ip",
            &[
                "link", "add", "nosuch0", "type", "veth", "peer", "name", "far0",
            ],
        );
        run("ip", &["address", "add", "192.0.2.7/24", "dev", "nosuch0"]);
        for end in ["far0", "nosuch0"] {
            run("ip", &["link", "set", end, "up"]);
        }
        daemon.wait_for_log("advertising this address endpoint=192.0.2.7:");
        assert_healthy(&mut daemon);
    });
}

#[test]
fn ready_line_of_pairing_board_includes_fingerprint() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let first = start_board(&data.path().join("first"), &[]);
        assert!(!first.stdout().contains("fingerprint="), "it is alone");
        let second = start_board(&data.path().join("second"), &[]);
        let state = first.call("get_node_state", json!({})).expect("an answer");
        let digits = state["fingerprint"].as_str().expect("both show theirs");
        let text = format!(" members=2 fingerprint={}\n", digits.replace(' ', ""));
        let printed = second.stdout();
        assert!(printed.ends_with(&text), "{digits}: {printed}");
    });
}

/// A shell does not expand `~` in a configuration file, or in an argument that is passed as here.
#[test]
fn tilde_expands_to_home_directory() {
    isolated(|| {
        let home = tempfile::tempdir().expect("a directory");
        let file = home.path().join("board.toml");
        fs::write(&file, "log_file = \"~/said.log\"\n").expect("our directory");
        let mut command = command(
            Path::new("~/kept"),
            &["--config", &file.display().to_string()],
        );
        command.env("HOME", home.path()).current_dir(home.path());
        let mut child = command.spawn().expect("setpriv runs (util-linux)");
        until("its files are there", DEADLINE, || {
            let wanted = ["kept/identity.pk8", "said.log"];
            let missing = wanted.iter().find(|name| !home.path().join(name).exists());
            missing.map_or(Ok(()), |name| Err((*name).to_owned()))
        });
        child.kill().expect("it runs");
        child.wait().expect("it was killed");
        assert!(!home.path().join("~").exists());
    });
}

#[test]
fn foreign_bind_address_is_not_reported_as_port_error() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let file = data.path().join("board.toml");
        fs::write(&file, "bind_addr = \"192.0.2.77\"\n").expect("our directory");
        let exit = run_to_exit(command(
            data.path(),
            &["--config", &file.display().to_string()],
        ));
        assert_refused(&exit, 1, &["192.0.2.77", "not an address of this machine"]);
        assert!(!exit.stderr.contains("--port"), "{}", exit.stderr);
    });
}

/// The default port may be taken, for example as the source port of another program's connection.
#[test]
fn fallback_to_other_port_is_reported() {
    isolated(|| {
        let holder = TcpListener::bind(("127.0.0.1", 38_400)).expect("a namespace of our own");
        let data = tempfile::tempdir().expect("a directory");
        let daemon = start_board(data.path(), &[]);
        assert_eq!(daemon.address.port(), 38_401);
        let state = |at| {
            Client::new(at, DEADLINE)
                .call("get_node_state", json!({}))
                .expect("it answers")
        };
        let text = state(daemon.address).to_string();
        assert!(
            text.contains("port 38400 is in use by another program"),
            "{text}"
        );
        // Several boards on one machine use different ports, which is not reported as a problem.
        let second = tempfile::tempdir().expect("a directory");
        drop(holder);
        let first = start_board(second.path(), &[]);
        assert_eq!(first.address.port(), 38_400);
        let third = tempfile::tempdir().expect("a directory");
        let third = start_board(third.path(), &[]);
        let text = state(third.address).to_string();
        assert!(!text.contains("in use by another program"), "{text}");
    });
}
