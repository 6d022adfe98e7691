//! What a change of the ring's certificate does to open connections.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Stdio};

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::wait::until;
use roundel_test_support::{namespace, process};
use serde_json::json;

use crate::process::{DEADLINE, start_board};

const ADDRESS: &str = "192.0.2.9";
const NAME: &str = "nas.example.net";
/// The options for the hello of the command line.
const COMMAND_LINE: &str = "-noservername -sigalgs ECDSA+SHA256";

/// A TLS connection that openssl keeps open until the board closes it.
struct Connection(Child, BufReader<ChildStdout>);

impl Connection {
    fn open(board: &Daemon, address: &str, options: &str) -> Self {
        let to = format!("{address}:{}", board.address.port());
        let mut child = process::bound_command("openssl")
            .args(["s_client", "-quiet", "-connect", &to])
            .args(options.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let mut connection = Connection(child, output);
        assert!(connection.is_served(), "{to} {options}");
        connection
    }

    fn is_served(&mut self) -> bool {
        let request = b"HEAD /description.xml HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n";
        let _ = self.0.stdin.as_mut().unwrap().write_all(request);
        let mut lines = (&mut self.1).lines();
        lines.any(|line| line.unwrap().is_empty())
    }

    fn wait_until_closed(mut self) {
        until("the connection is closed", DEADLINE, || {
            self.0.try_wait().unwrap().ok_or("it is open".into())
        });
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs a test against a board that has a cluster key, and listens at [`ADDRESS`] too.
fn with_second_address(test: impl FnOnce(&Daemon) + Send) {
    namespace::isolated(|| {
        namespace::run("ip", &["address", "add", ADDRESS, "dev", "lo"]);
        let dir = tempfile::tempdir().unwrap();
        let key = format!("{}/key", dir.path().display());
        fs::write(&key, ClusterKey::new(3, [0x5a; 32]).to_text()).unwrap();
        // With only `lo`, the board would listen at 127.0.0.1 alone.
        let options = [
            "--key-file",
            &key,
            "--interface",
            "lo",
            "--interface",
            "nosuch0",
        ];
        test(&start_board(&dir.path().join("data"), &options));
    });
}

#[test]
fn only_connections_that_would_get_another_certificate_are_closed() {
    with_second_address(|board| {
        let set = |params| board.call("set_failover", params).unwrap();
        let at_address = || Connection::open(board, ADDRESS, "-noservername");
        let at_name = |name| Connection::open(board, "127.0.0.1", &format!("-servername {name}"));
        let mut unaffected = [
            Connection::open(board, ADDRESS, COMMAND_LINE),
            Connection::open(board, "127.0.0.1", "-noservername"),
            at_name("board.local"),
        ];
        let mut assert_others_are_served = || {
            let served = unaffected.each_mut().map(Connection::is_served);
            assert_eq!(served, [true; 3]);
        };

        let (gains, mut local) = (at_address(), at_name("roundel.local"));
        set(json!({"address": ADDRESS}));
        gains.wait_until_closed();
        assert_others_are_served();
        assert!(local.is_served());

        let mut keeps = at_address();
        set(json!({"local": true}));
        local.wait_until_closed();
        assert!(keeps.is_served());

        let (loses, is_renewed) = (keeps, at_name("roundel.local"));
        set(json!({"address": NAME}));
        loses.wait_until_closed();
        is_renewed.wait_until_closed();

        let loses = at_name(NAME);
        set(json!({"address": "none"}));
        loses.wait_until_closed();
        assert_others_are_served();
    });
}
