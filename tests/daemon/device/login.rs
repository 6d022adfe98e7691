//! Digest and Basic authentication, against lighttpd, and against mocks for the cases that lighttpd
//! does not cover.

use std::fs;
use std::path::Path;

use roundel_test_support::daemon::Daemon;
use serde_json::{Value, json};

use super::mock::{Mock, Server, ok, run};
use super::script;
use crate::keyed::{keyed, reason, rpc};

/// The directory into which `tests/install.sh` unpacks lighttpd.
const LIGHTTPD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/lighttpd/usr");
const PORT: u16 = 49_000;
const PASSWORD: &str = "sesam \"öffne\": dich";

/// A Fritz!Box serves its description without authentication and protects its actions with Digest
/// (MD5).
const TR64: &str = "<root xmlns=\"urn:dslforum-org:device-1-0\"><device><serviceList><service>\
    <serviceType>urn:dslforum-org:service:DeviceInfo:1</serviceType>\
    <controlURL>/md5/control.sh</controlURL></service></serviceList></device></root>";
/// Answers an action with the user that lighttpd has authenticated.
const CONTROL: &str = "printf 'Content-Type: text/xml\\n\\n<Envelope><Body><GetInfoResponse>\
    <User>%s</User></GetInfoResponse></Body></Envelope>' \"$REMOTE_USER\"";

fn lighttpd(directory: &Path) -> Server {
    let write = |name: &str, text: &str| {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    write("users", &format!("admin:{PASSWORD}\n"));
    write("www/tr64desc.xml", TR64);
    write("www/md5/control.sh", CONTROL);
    let mut rules = String::new();
    for (name, method) in [
        ("md5", r#""digest", "algorithm" => "MD5""#),
        ("sha256", r#""digest", "algorithm" => "SHA-256""#),
        ("basic", r#""basic""#),
    ] {
        write(&format!("www/{name}/state"), name);
        let rule = format!(r#""method" => {method}, "realm" => "{name}""#);
        rules += &format!(r#""/{name}/" => ({rule}, "require" => "valid-user"),"#);
    }
    let root = directory.display();
    let settings = format!(
        r#"server.modules = ("mod_auth", "mod_authn_file", "mod_cgi")
        server.bind = "127.0.0.1"
        server.port = {PORT}
        server.document-root = "{root}/www"
        server.upload-dirs = ("{root}")
        cgi.assign = (".sh" => "/bin/sh")
        auth.backend = "plain"
        auth.backend.plain.userfile = "{root}/users"
        auth.require = ({rules})
        "#
    );
    write("settings", &settings);
    let (settings, modules) = (
        format!("{root}/settings"),
        format!("{LIGHTTPD}/lib/lighttpd"),
    );
    let program = format!("{LIGHTTPD}/sbin/lighttpd");
    Server::start(&program, &["-D", "-f", &settings, "-m", &modules], PORT)
}

fn device(url: &str, password: &str) -> Value {
    json!({"name": "box", "url": url, "user": "admin", "password": password})
}

fn get(board: &Daemon, path: &str) -> Value {
    let options = json!({"path": path, "query": {"a": "b c"}});
    run(board, &format!("ring.request('box', {options})")).unwrap()
}

#[test]
fn lighttpd_accepts_digest_and_basic_for_requests_and_actions() {
    keyed(|board| {
        let directory = tempfile::tempdir().unwrap();
        let _server = lighttpd(directory.path());
        let url = format!("http://127.0.0.1:{PORT}/");
        board.call("set_device", device(&url, PASSWORD)).unwrap();
        for name in ["md5", "md5", "sha256", "sha256", "basic", "md5"] {
            assert_eq!(get(board, &format!("{name}/state"))["body"], name);
        }
        board.call("set_device", device(&url, "wrong")).unwrap();
        assert_eq!(get(board, "md5/state")["status"], 401);
        assert_eq!(get(board, "basic/state")["status"], 401);

        let url = format!("{url}tr64desc.xml");
        let action = "ring.action('box', 'DeviceInfo', 'GetInfo')";
        board.call("set_device", device(&url, PASSWORD)).unwrap();
        assert_eq!(run(board, action).unwrap(), json!({"User": "admin"}));
        for (device, hint) in [
            (device(&url, "wrong"), "rejected the 'user'"),
            (
                json!({"name": "box", "url": url}),
                "call set_device with the device's 'user'",
            ),
        ] {
            board.call("set_device", device).unwrap();
            let error = run(board, action).unwrap_err();
            assert!(reason(&error).contains(hint), "{error}");
        }
    });
}

fn challenge(nonce: &str, more: &str) -> Vec<u8> {
    format!(
        "HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"s\"\r\nWWW-Authenticate: \
         Digest qop=\"auth\", realm=\"s\", nonce=\"{nonce}\", algorithm=SHA-256{more}\r\n\r\n"
    )
    .into_bytes()
}

#[test]
fn nonce_is_reused_until_stale_and_challenges_are_bounded() {
    keyed(|board| {
        let shelly = Mock::start(|request| match request {
            _ if request.contains("/endless") => challenge("n", ", stale=true"),
            _ if request.contains("nonce=\"new\"") => ok("", "on"),
            _ if request.contains("nonce=\"old\"") => challenge("new", ", stale=true"),
            _ => challenge("old", ""),
        });
        board
            .call("set_device", device(&shelly.url, PASSWORD))
            .unwrap();
        assert_eq!(get(board, "rpc")["body"], "on");
        assert_eq!(shelly.take().len(), 3);
        assert_eq!(get(board, "rpc")["body"], "on");
        let second = shelly.take();
        assert!(
            second.len() == 1 && second[0].contains("nc=00000002"),
            "{second:?}"
        );
        assert_eq!(get(board, "endless")["status"], 401);
        assert_eq!(shelly.take().len(), 3);
    });
}

#[test]
fn credentials_are_redacted_and_survive_pull_and_push() {
    keyed(|board| {
        let mirror = Mock::start(|request| match request {
            _ if request.contains("Authorization") => ok("", format!("{request} sesame1")),
            _ if request.contains("/digest") => challenge("n", ""),
            _ => b"HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Basic\r\n\r\n".to_vec(),
        });
        let pin = "5e".repeat(32);
        let lamp =
            json!({"name": "box", "url": mirror.url, "user": "sesame2x9", "password": "sesame1"});
        let hub = json!({"name": "hub", "url": "https://127.0.0.1:9/", "certificate": pin});
        let program = json!({"devices": [lamp, hub]});
        let dry = json!({
            "jsonrpc": "2.0", "id": 1, "method": "set_program", "params": program, "dry": true
        });
        let mut shown = rpc(board.client(), &dry)["result"]["would"].to_string();
        assert!(shown.contains(r#""password":"…""#), "{shown}");
        board.call("set_program", program).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_str().unwrap();
        for args in [
            &["list"][..],
            &["show", "box"],
            &["show", "hub"],
            &["pull", path],
        ] {
            shown += &script(board, args);
        }
        shown += &fs::read_to_string(directory.path().join("program.json")).unwrap();
        assert_eq!(script(board, &["push", path]), "no changes\n");
        script(board, &["pause", "box"]);
        script(board, &["resume", "box"]);
        let basic = get(board, "basic").to_string();
        assert!(basic.contains("Authorization: Basic …"), "{basic}");
        assert!(mirror.take()[1].contains("Basic c2VzYW1lMng5OnNlc2FtZTE="));
        let digest = get(board, "digest").to_string();
        assert!(digest.contains(r#"response=\"…\""#), "{digest}");
        shown += &[basic, digest, script(board, &["log"]), board.log()].concat();
        for secret in ["sesame", "5e5e5e5e", "5E:5E"] {
            assert!(!shown.contains(secret), "{shown}");
        }
    });
}

#[test]
fn invalid_credentials_are_rejected() {
    keyed(|board| {
        board
            .call("set_device", device("http://127.0.0.1:8/", "sesame"))
            .unwrap();
        let secure = "https://127.0.0.1:9/";
        for (mut members, hint) in [
            (json!({"user": "…", "password": "…"}), "no value is stored"),
            (json!({"password": "sesame"}), "give both"),
            (
                json!({"user": "a", "password": "sesame\n"}),
                "must not contain line breaks",
            ),
            (
                json!({"user": "a", "password": "", "headers": {"authorization": ""}}),
                "not both",
            ),
            (json!({"certificate": "5e".repeat(32)}), "https://"),
            (
                json!({"certificate": "sesame", "url": secure}),
                "64 hex digits",
            ),
        ] {
            members["name"] = "box".into();
            if members["url"].is_null() {
                members["url"] = "http://127.0.0.1:9/".into();
            }
            let error = board.call("set_device", members).unwrap_err();
            assert!(reason(&error).contains(hint), "{error}");
            assert!(!error.to_string().contains("sesame"), "{error}");
        }
    });
}
