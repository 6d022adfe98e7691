//! TLS on the board's port, tested with openssl, curl and roundel's own key pinning.

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roundel::base::id::Id;
use roundel_test_support::client::read_to_end;
use roundel_test_support::namespace::isolated;
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::Value;

use crate::ROUNDEL;
use crate::process::{DEADLINE, assert_healthy, assert_memory_bounded, id_of, start_board};

/// Runs a program with `input` on its standard input.
fn output(program: &str, arguments: &[&str], input: &[u8]) -> Output {
    let mut child = process::command(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("{program} runs: {error}"));
    let mut stdin = child.stdin.take().expect("it is piped");
    // The program may exit before it reads anything.
    let _ = stdin.write_all(input);
    drop(stdin);
    child.wait_with_output().expect("it is our child")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Runs `openssl s_client` against the board.
fn s_client(at: SocketAddr, more: &[&str]) -> Output {
    let at = at.to_string();
    let arguments = [&["s_client", "-connect", &at], more].concat();
    output("openssl", &arguments, b"")
}

/// Fetches `path` with curl. Returns the exit code and the body.
fn curl(at: SocketAddr, path: &str, more: &[&str]) -> (Option<i32>, String) {
    let url = format!("https://{at}{path}");
    let arguments = [&["--silent", "--insecure", "--max-time", "10", &url], more].concat();
    let got = output("curl", &arguments, b"");
    (got.status.code(), text(&got.stdout))
}

fn pin(id: &Id) -> String {
    format!("sha256//{}", STANDARD.encode(id.as_bytes()))
}

/// Returns the board's certificate as PEM.
fn certificate(at: SocketAddr) -> Vec<u8> {
    let printed = s_client(at, &[]);
    output("openssl", &["x509"], &printed.stdout).stdout
}

#[test]
fn third_party_clients_use_tls_1_3_with_identity_key() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &[]);
        let (at, id) = (daemon.address, id_of(&daemon));
        let printed = text(&s_client(at, &["-tls1_3", "-alpn", "h2,http/1.1"]).stdout);
        assert!(printed.contains("New, TLSv1.3"), "{printed}");
        assert!(printed.contains("ALPN protocol: http/1.1"), "{printed}");
        let printed = text(&s_client(at, &["-alpn", "h2"]).stdout);
        assert!(printed.contains("ALPN protocol: h2"), "{printed}");
        // A client without AES hardware offers ChaCha20 first, or only ChaCha20.
        let (chacha, aes) = ("TLS_CHACHA20_POLY1305_SHA256", "TLS_AES_128_GCM_SHA256");
        for offered in [format!("{chacha}:{aes}"), chacha.to_owned()] {
            let printed = text(&s_client(at, &["-ciphersuites", &offered]).stdout);
            assert!(
                printed.contains(&format!("Cipher is {chacha}")),
                "{printed}"
            );
        }
        let pem = certificate(at);
        let key = output("openssl", &["x509", "-noout", "-pubkey"], &pem).stdout;
        let der = output("openssl", &["pkey", "-pubin", "-outform", "der"], &key).stdout;
        assert_eq!(Id::of(&der), id, "the key's hash is the board's id");
        let path = data.path().join("shown.pem");
        std::fs::write(&path, &pem).expect("the directory is ours");
        let path = path.to_str().expect("a plain path");
        let verify = ["verify", "-partial_chain", "-trusted", path];
        for more in [
            &["-verify_ip", "127.0.0.1"][..],
            &["-verify_hostname", "board.local"],
            &["-purpose", "sslserver"],
        ] {
            let verified = output("openssl", &[&verify, more, &[path]].concat(), b"");
            assert!(verified.status.success(), "{}", text(&verified.stderr));
        }
        assert_healthy(&mut daemon);
    });
}

#[test]
fn tls_1_2_needs_ecdhe_and_an_aead_cipher() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &[]);
        // The first suite, the curves and the signatures that Windows 10 offers.
        let suite = "ECDHE-ECDSA-AES256-GCM-SHA384";
        let windows = format!(
            "-tls1_2 -cipher {suite} -curves X25519:P-256:P-384 \
             -sigalgs RSA+SHA256:ECDSA+SHA256:ECDSA+SHA384"
        );
        let printed = |options: &str| {
            text(&s_client(daemon.address, &Vec::from_iter(options.split(' '))).stdout)
        };
        let accepted = printed(&windows);
        let expected = format!("New, TLSv1.2, Cipher is {suite}");
        assert!(accepted.contains(&expected), "{accepted}");
        for old in [
            "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256",
            "-tls1_1 -cipher ALL:@SECLEVEL=0",
        ] {
            let refused = printed(old);
            assert!(refused.contains("no peer certificate"), "{old}: {refused}");
        }
        assert_healthy(&mut daemon);
    });
}

#[test]
fn certificate_is_stable_across_restart() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let daemon = start_board(data.path(), &[]);
        let before = certificate(daemon.address);
        drop(daemon);
        let daemon = start_board(data.path(), &[]);
        assert!(before.starts_with(b"-----BEGIN CERTIFICATE"));
        assert_eq!(text(&certificate(daemon.address)), text(&before));
    });
}

#[test]
fn curl_accepts_only_matching_pinned_key() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &[]);
        let at = daemon.address;
        let (code, body) = curl(at, "/healthz", &["--pinnedpubkey", &pin(&id_of(&daemon))]);
        assert_eq!(code, Some(0), "{body}");
        let health: Value = serde_json::from_str(&body).expect("JSON");
        assert!(health.is_object(), "{health}");
        let other = pin(&Id::of(b"another"));
        // 90: the pinned public key does not match.
        let (code, body) = curl(at, "/healthz", &["--pinnedpubkey", &other]);
        assert_eq!((code, body.as_str()), (Some(90), ""));

        let call = [
            "--header",
            "Content-Type: application/json",
            "--data",
            r#"{"jsonrpc":"2.0","id":1,"method":"get_node_state"}"#,
            "--header",
        ];
        let origin = |scheme: &str| format!("Origin: {scheme}://{at}");
        let (_, same) = curl(at, "/rpc", &[&call[..], &[&origin("https")]].concat());
        assert!(same.contains(&id_of(&daemon).to_string()), "{same}");
        let (_, other) = curl(at, "/rpc", &[&call[..], &[&origin("http")]].concat());
        assert!(other.contains("pages of other sites"), "{other}");
        assert_healthy(&mut daemon);
    });
}

#[test]
fn cli_over_tls_requires_matching_pin() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &[]);
        let node = daemon.address.to_string();
        let verb = |arguments: &[&str]| {
            let all = [arguments, &["--node", &node]].concat();
            output(ROUNDEL, &all, b"")
        };
        let id = id_of(&daemon).to_string();
        let put = verb(&["put", "greeting", "\"hello\"", "--tls", &id]);
        assert!(put.status.success(), "{}", text(&put.stderr));
        let got = verb(&["get", "greeting", "--tls", &pin(&id_of(&daemon))]);
        assert_eq!(text(&got.stdout).trim(), "\"hello\"");
        let status = text(&verb(&["status", "--tls", &id]).stdout);
        assert!(status.contains(&id), "{status}");
        let key_info = text(&verb(&["key", "show"]).stdout);
        assert!(key_info.contains(&format!("--tls {id}")), "{key_info}");
        assert!(key_info.contains(&pin(&id_of(&daemon))), "{key_info}");

        let unpinned = verb(&["remove", "greeting", "--tls"]);
        let errors = text(&unpinned.stderr);
        assert_eq!(unpinned.status.code(), Some(5), "{errors}");
        assert!(errors.contains(&format!("--tls {id}")), "{errors}");
        let other = verb(&["remove", "greeting", "--tls", &"ab".repeat(32)]);
        let errors = text(&other.stderr);
        assert_eq!(other.status.code(), Some(5), "{errors}");
        assert!(
            errors.contains("does not match the id given with --tls"),
            "{errors}"
        );
        let got = verb(&["get", "greeting"]);
        assert_eq!(text(&got.stdout).trim(), "\"hello\"", "nothing was removed");
        assert_healthy(&mut daemon);
    });
}

#[test]
fn slow_handshakes_time_out_without_blocking_others() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &[]);
        let before_bytes = daemon.anonymous_bytes();
        let start = Instant::now();
        let mut slow: Vec<_> = (0..200)
            .map(|_| {
                let mut stream = daemon.client().connect().unwrap();
                // The start of a ClientHello of 196 bytes.
                let begun = b"\x16\x03\x01\x00\xc4\x01\x00\x00\xc0\x03\x03";
                stream.write_all(begun).expect("it is read");
                stream
            })
            .collect();
        let (code, _) = curl(daemon.address, "/healthz", &[]);
        assert_eq!(code, Some(0));
        assert!(start.elapsed() < Duration::from_secs(4), "while they wait");
        assert_memory_bounded(&daemon, before_bytes);
        for stream in &mut slow {
            assert_eq!(read_to_end(stream).unwrap(), b"");
        }
        let took = start.elapsed();
        assert!(
            took > Duration::from_secs(4) && took < Duration::from_secs(8),
            "{took:?}"
        );
        until("each is logged", DEADLINE, || {
            let logged = daemon.log_count("TLS handshake timed out");
            (logged == slow.len())
                .then_some(())
                .ok_or_else(|| logged.to_string())
        });
        assert_healthy(&mut daemon);
    });
}
