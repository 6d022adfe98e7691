//! The script `ask`, on whose answers the card kills the daemon or rolls back an update, against a
//! real board.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use roundel_test_support::daemon::Launch;
use roundel_test_support::{namespace, wait};

use crate::ROUNDEL;
use crate::chroot::{Root, output};

const DEADLINE: Duration = Duration::from_secs(30);
const ADDRESS_FILE: &str = "run/roundel/address";

fn ask(root: &Root, question: &str) -> String {
    let mut command = Command::new("chroot");
    command
        .arg(root.path(""))
        .arg("/lib/roundel/ask")
        .args(question.split_whitespace());
    output(&mut command).trim().to_owned()
}

#[test]
fn ask_reaches_the_daemon_whatever_its_address_and_whoever_else_listens() {
    for settings in [
        "",
        "port = 80",
        "port = 4000\nbind_addr = '192.0.2.1'\nloopback = 'read'",
        "bind_addr = 'fd00::1'",
    ] {
        namespace::isolated(|| {
            for address in ["192.0.2.1", "fd00::1"] {
                namespace::run("ip", &["address", "add", address, "dev", "lo"]);
            }
            let _others =
                [22, 38_400, 38_480].map(|it| TcpListener::bind(("0.0.0.0", it)).unwrap());
            let root = Root::with_program(ROUNDEL);
            root.write("boot/roundel.toml", format!("{settings}\nrelay.on = true"));
            root.write("run/roundel/problem", "the \"disk\" is odd; replace it\n");
            assert_eq!(ask(&root, ""), "");
            let mut daemon = Launch::new(ROUNDEL, root.path("data/roundel"))
                .name("attic")
                .interface("lo")
                .args(["--mdns", "--tolerant"])
                .option("--config", root.path("boot/roundel.toml"))
                .option("--problems", root.path("run/roundel/problem"))
                .option("--address-file", root.path(ADDRESS_FILE))
                .start(DEADLINE);
            wait::until_true(settings, DEADLINE, || ask(&root, "") == "alone");
            let answers =
                ["led", "name", "members", "offline 0", "outdated"].map(|it| ask(&root, it));
            assert_eq!(answers, ["fault", "attic", "1", "no", ""], "{settings}");
            let problems = ask(&root, "problems");
            assert!(problems.contains("\"disk\" is odd"), "{problems}");
            daemon.kill();
            assert_eq!(ask(&root, ""), "");
        });
    }
}

#[test]
fn ask_takes_nothing_but_an_address_from_the_daemon() {
    namespace::isolated(|| {
        let (root, listener) = (
            Root::with_program(ROUNDEL),
            TcpListener::bind("127.0.0.1:4000").unwrap(),
        );
        listener.set_nonblocking(true).unwrap();
        for text in ["-w1 127.0.0.1:4000", "127.0.0.1 4000 -e /bin/sh"] {
            root.write(ADDRESS_FILE, text);
            assert_eq!(ask(&root, ""), "");
            assert!(listener.accept().is_err(), "{text}");
        }
    });
}

#[test]
fn ask_waits_for_a_slow_daemon_on_request() {
    namespace::isolated(|| {
        let (root, listener) = (
            Root::with_program(ROUNDEL),
            TcpListener::bind("127.0.0.1:4000").unwrap(),
        );
        root.write(ADDRESS_FILE, "127.0.0.1 4000");
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            std::thread::sleep(Duration::from_secs(5));
            assert_ne!(stream.read(&mut [0; 512]).unwrap(), 0);
            let body = r#"{"ready":true,"store":"open","boards":2}"#;
            write!(stream, "HTTP/1.0 200 OK\r\n\r\n{body}").unwrap();
        });
        let mut command = Command::new("chroot");
        command.arg(root.path("")).arg("/lib/roundel/ask");
        assert_eq!(output(command.env("ASK_SECONDS", "29")).trim(), "ring");
    });
}
