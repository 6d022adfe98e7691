//! Devices with a self-signed certificate, simulated by `openssl s_server`.

use std::path::Path;
use std::process::Command;

use serde_json::json;

use super::mock::{Server, run};
use crate::keyed::{keyed, reason};

const P256: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -subj /CN=0017";

fn openssl(directory: &Path, args: &str) -> String {
    let mut command = Command::new("openssl");
    command.args(args.split(' ')).current_dir(directory);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{args}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn self_signed_certificate_is_rejected_until_pinned() {
    keyed(|board| {
        // A Hue bridge has P-256 and TLS 1.2.
        let hue = [format!("req -x509 {P256} -out cert")];
        // `x509 -req` writes X.509 version 1 before OpenSSL 3.2.
        let old = [
            "req -newkey rsa:2048 -nodes -keyout key -subj /CN=nas -out request".to_owned(),
            "x509 -req -in request -signkey key -out cert".to_owned(),
        ];
        for (port, commands, version) in [
            (4431, &hue[..], "-tls1_2"),
            (4432, &hue[..], "-tls1_3"),
            (4433, &old[..], "-tls1_2"),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path();
            commands.iter().for_each(|it| drop(openssl(path, it)));
            let printed = openssl(path, "x509 -in cert -noout -fingerprint -sha256");
            let (_, pin) = printed.trim().split_once('=').unwrap();
            let root = path.display();
            let args = format!(
                "s_server -www {version} -accept 127.0.0.1:{port} -cert {root}/cert -key {root}/key"
            );
            let _server = Server::start("openssl", &args.split(' ').collect::<Vec<_>>(), port);
            let request = |certificate: Option<&str>| {
                let url = format!("https://127.0.0.1:{port}/");
                let device = json!({"name": "hue", "url": url, "certificate": certificate});
                board.call("set_device", device).unwrap();
                run(board, "ring.request('hue').body")
            };
            let other = "5e".repeat(32);
            for (given, hint) in [
                (None, "self-signed"),
                (Some(&*other), "not match the pinned"),
            ] {
                let error = request(given).unwrap_err();
                let message = reason(&error);
                assert!(message.contains(hint) && message.contains(pin), "{message}");
            }
            let page = request(Some(pin)).unwrap().to_string();
            let protocol = format!("New, TLSv1.{}", &version["-tls1_".len()..]);
            assert!(page.contains(&protocol), "{page}");
        }
    });
}
