//! Starts that cannot be: each ends with what is wrong and what to do, and changes nothing.

use std::collections::BTreeMap;
use std::fs;
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use roundel_test_support::client::Client;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{alone, run};
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::ROUNDEL;
use crate::process::{DEADLINE, Ended, assert_well, command, ends, id_of, start_board};

fn assert_refused(ended: &Ended, code: i32, hints: &[&str]) {
    assert_eq!(ended.code, Some(code), "{}", ended.said);
    for hint in hints {
        assert!(
            ended.said.contains(hint),
            "{hint:?} is not in {}",
            ended.said
        );
    }
    assert!(!ended.said.contains("panicked"), "{}", ended.said);
}

/// A data directory a board has run in.
fn used() -> tempfile::TempDir {
    let data = tempfile::tempdir().expect("a directory");
    assert_well(&mut start_board(data.path(), &[]));
    data
}

/// Every file below a directory, with its bytes.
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
fn a_data_directory_in_use_is_refused() {
    alone(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &[]);
        let ended = ends(command(data.path(), &[]));
        let path = data.path().display().to_string();
        assert_refused(&ended, 1, &["in use by another roundel", &path, "--data"]);
        assert_well(&mut daemon);
    });
}

#[test]
fn an_identity_others_can_read_or_that_is_no_key_is_refused_and_kept() {
    alone(|| {
        let data = used();
        let path = data.path().join("identity.pk8");
        let whole = fs::read(&path).expect("the board has a key");
        let mode = |mode| {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).expect("our file");
        };
        mode(0o644);
        let ended = ends(command(data.path(), &[]));
        assert_refused(&ended, 1, &["identity.pk8 has mode 644", "chmod 600"]);
        mode(0o600);
        let mut flipped = whole.clone();
        flipped[20] ^= 0xff;
        for damaged in [&whole[..40], &flipped, b"", &[0; 10_000]] {
            fs::write(&path, damaged).expect("our file");
            let ended = ends(command(data.path(), &[]));
            assert_refused(&ended, 1, &["identity.pk8", "new"]);
            assert_eq!(fs::read(&path).expect("our file"), damaged);
        }
        fs::write(&path, whole).expect("our file");
        assert_well(&mut start_board(data.path(), &[]));
    });
}

#[test]
fn a_store_of_a_newer_format_is_left_untouched() {
    alone(|| {
        let data = used();
        let store = data.path().join("store");
        fs::write(store.join("format"), "roundel store 3\n").expect("our file");
        let before = contents(&store);
        let ended = ends(command(data.path(), &[]));
        let hints = [
            "has format 3, this roundel reads up to 2",
            "Nothing was changed",
        ];
        assert_refused(&ended, 1, &hints);
        fs::write(store.join("format"), "something else\n").expect("our file");
        let ended = ends(command(data.path(), &[]));
        assert_refused(
            &ended,
            1,
            &["is not a roundel store", "Nothing was changed"],
        );
        fs::write(store.join("format"), "roundel store 3\n").expect("our file");
        assert!(contents(&store) == before, "the store was changed");
        fs::write(store.join("format"), "roundel store 1\n").expect("our file");
        assert_well(&mut start_board(data.path(), &[]));
    });
}

#[test]
fn a_busy_port_is_an_error_when_it_was_asked_for_and_passed_over_when_not() {
    alone(|| {
        let data = tempfile::tempdir().expect("a directory");
        let _tcp = TcpListener::bind("0.0.0.0:38400").expect("a namespace of our own");
        let _udp = UdpSocket::bind("0.0.0.0:38401").expect("a namespace of our own");
        for port in ["38400", "38401"] {
            let ended = ends(command(data.path(), &["--port", port]));
            let said = format!("port {port} cannot be used");
            assert_refused(&ended, 1, &[&said, "--port"]);
        }
        let mut daemon = start_board(data.path(), &[]);
        assert_eq!(daemon.at.port(), 38402);
        assert_well(&mut daemon);
    });
}

#[test]
fn a_port_that_an_ended_connection_holds_is_waited_for() {
    alone(|| {
        let server = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let to = server.local_addr().expect("it is bound");
        let client = TcpStream::connect(to).expect("it listens");
        let port = client.local_addr().expect("it is bound").port();
        let (other, _) = server.accept().expect("it is there");
        // Whoever closes first is remembered.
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
            let said = fs::read_to_string(&log).expect("the log is text");
            match said.contains("has ended holds the port") {
                true => Ok(()),
                false => Err(said),
            }
        });
        let running = board.try_wait().expect("it is our child");
        board.kill().expect("it is our child");
        board.wait().expect("it is our child");
        assert_eq!(running, None, "it ended");
    });
}

#[test]
fn a_configuration_with_mistakes_is_a_usage_error() {
    alone(|| {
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
            let ended = ends(command(data.path(), &["--config", &path]));
            assert_refused(&ended, 2, &[hint, &path, "line"]);
        }
        let ended = ends(command(data.path(), &["--config", "/nowhere/roundel.toml"]));
        assert_refused(&ended, 2, &["/nowhere/roundel.toml cannot be read"]);
        let ended = ends(command(data.path(), &["--prot", "38400"]));
        assert_refused(&ended, 2, &["--port"]);
        assert!(!data.path().join("identity.pk8").exists());
    });
}

#[test]
fn a_data_directory_that_is_none_is_refused() {
    let data = used();
    let file = data.path().join("lock").display().to_string();
    let ended = ends(command(Path::new(&file), &[]));
    assert_refused(&ended, 1, &[&file, "cannot be used"]);
}

/// A data directory a board has run in, on a medium that can only be read from here on. Root
/// writes through any mode, not through a mount; it goes with the namespace.
fn read_only() -> tempfile::TempDir {
    let data = used();
    let path = data.path().display().to_string();
    run("mount", &["--bind", &path, &path]);
    run("mount", &["-o", "remount,bind,ro", &path]);
    data
}

/// What `roundel status` of a board prints.
fn status(daemon: &Daemon) -> String {
    let mut asked = process::command(ROUNDEL);
    let output = asked.args(["status", "--node", &daemon.at.to_string()]);
    let output = output.output().expect("roundel runs");
    String::from_utf8(output.stdout).expect("it is text")
}

#[test]
fn without_a_data_partition_it_runs_and_keeps_nothing() {
    alone(|| {
        // As much as a small board has.
        run(
            "mount",
            &["-t", "tmpfs", "-o", "size=24m", "tmpfs", "/dev/shm"],
        );
        let data = read_only();
        let before = contents(data.path());
        let path = data.path().display().to_string();
        let mut diskless = start_board(data.path(), &[]);
        diskless.logs("no data partition: this board keeps no copies");
        let health = diskless.client().get("/healthz").unwrap();
        assert_eq!(
            health.status, 503,
            "alone it founds nothing: {}",
            health.body
        );
        let said = status(&diskless);
        assert!(said.contains("founds none and waits for one"), "{said}");
        // A second process on the same directory is refused as ever.
        let ended = ends(command(data.path(), &[]));
        assert_refused(&ended, 1, &["in use by another roundel", &path]);

        let other = tempfile::tempdir().expect("a directory");
        let mut holder = start_board(other.path(), &[]);
        until("it is in the ring", DEADLINE, || {
            let health = diskless.client().get("/healthz").unwrap();
            let ready = health.status == 200 && health.body.contains("\"store\":\"diskless\"");
            ready.then_some(()).ok_or(health.body)
        });
        assert_well(&mut diskless);
        assert_well(&mut holder);
        let said = status(&diskless);
        for hint in [
            "This board has no data partition",
            &path,
            "Read-only file system",
            "forgets everything",
            "restart the board",
            "Safe to unplug  yes",
        ] {
            assert!(said.contains(hint), "{hint:?} is not in {said}");
        }
        assert!(status(&holder).contains("without a data partition"));
        let metrics = diskless.client().get("/metrics").unwrap().body;
        assert!(metrics.contains("roundel_diskless 1\n") && metrics.contains("roundel_items 0\n"));

        // It is the same board as long as the machine stays up.
        let id = id_of(&diskless);
        diskless.signal(nix::sys::signal::Signal::SIGKILL);
        diskless.wait_exit(DEADLINE);
        let mut again = start_board(data.path(), &[]);
        assert_eq!(id_of(&again), id);
        until("it is in the ring again", DEADLINE, || {
            let health = again.client().get("/healthz").unwrap();
            (health.status == 200).then_some(()).ok_or(health.body)
        });
        until("the other is back for it", DEADLINE, || {
            again
                .call("put", serde_json::json!({"key": "k", "value": 1}))
                .map(|_| ())
                .map_err(|error| format!("{error:?}"))
        });
        assert_well(&mut again);
        assert!(contents(data.path()) == before, "the directory was changed");
    });
}

#[test]
fn without_memory_either_it_says_what_is_wrong_with_both() {
    alone(|| {
        let data = read_only();
        let disk = tempfile::tempdir().expect("a directory");
        run(
            "mount",
            &["--bind", &disk.path().display().to_string(), "/dev/shm"],
        );
        let path = data.path().display().to_string();
        let ended = ends(command(data.path(), &[]));
        let hints = [
            path.as_str(),
            "Read-only file system",
            "/dev/shm/roundel-",
            "tmpfs",
        ];
        assert_refused(&ended, 1, &hints);
        run(
            "mount",
            &["-t", "tmpfs", "-o", "size=8m", "tmpfs", "/dev/shm"],
        );
        let ended = ends(command(data.path(), &[]));
        assert_refused(&ended, 1, &[&path, "bytes free"]);
    });
}

#[test]
fn without_its_interface_it_waits_and_answers_on_loopback() {
    alone(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &["--interface", "nosuch0"]);
        daemon.logs("waiting for a network interface");
        daemon.logs("nosuch0");
        assert_eq!(daemon.client().get("/healthz").unwrap().status, 200);
        assert_well(&mut daemon);
        // It is there at last.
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
        daemon.logs("this board's address endpoint=192.0.2.7:");
        assert_well(&mut daemon);
    });
}

#[test]
fn a_board_that_pairs_is_ready_once_it_has_its_fingerprint() {
    alone(|| {
        let data = tempfile::tempdir().expect("a directory");
        let first = start_board(&data.path().join("first"), &[]);
        assert!(!first.printed().contains("fingerprint="), "it is alone");
        let second = start_board(&data.path().join("second"), &[]);
        let state = first.call("get_node_state", json!({})).expect("an answer");
        let digits = state["fingerprint"].as_str().expect("both show theirs");
        let said = format!(" members=2 fingerprint={}\n", digits.replace(' ', ""));
        let printed = second.printed();
        assert!(printed.ends_with(&said), "{digits}: {printed}");
    });
}

/// A shell expands `~` in neither of these.
#[test]
fn a_tilde_is_the_home_directory_and_no_name() {
    alone(|| {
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
fn an_address_of_another_machine_is_no_fault_of_the_port() {
    alone(|| {
        let data = tempfile::tempdir().expect("a directory");
        let file = data.path().join("board.toml");
        fs::write(&file, "bind_addr = \"192.0.2.77\"\n").expect("our directory");
        let ended = ends(command(
            data.path(),
            &["--config", &file.display().to_string()],
        ));
        assert_refused(&ended, 1, &["192.0.2.77", "no address of this machine"]);
        assert!(!ended.said.contains("--port"), "{}", ended.said);
    });
}

/// A connection that some program made may have been given the port.
#[test]
fn a_board_that_had_to_move_says_so() {
    alone(|| {
        let holder = TcpListener::bind(("127.0.0.1", 38_400)).expect("a namespace of our own");
        let data = tempfile::tempdir().expect("a directory");
        let daemon = start_board(data.path(), &[]);
        assert_eq!(daemon.at.port(), 38_401);
        let state = |at| {
            Client::new(at, DEADLINE)
                .call("get_node_state", json!({}))
                .expect("it answers")
        };
        let said = state(daemon.at).to_string();
        assert!(said.contains("another program holds port 38400"), "{said}");
        // Boards of one machine have ports of their own, and that is no problem.
        let second = tempfile::tempdir().expect("a directory");
        drop(holder);
        let first = start_board(second.path(), &[]);
        assert_eq!(first.at.port(), 38_400);
        let third = tempfile::tempdir().expect("a directory");
        let third = start_board(third.path(), &[]);
        let said = state(third.at).to_string();
        assert!(!said.contains("holds port"), "{said}");
    });
}
