//! A device's secrets are sent only to that device, and never reach a script, a listing or another
//! host. The submodules test how devices are found and what is sent and received.

mod login;
mod message;
mod mock;
mod name;
mod trust;
mod wait;

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use roundel_test_support::daemon::Daemon;
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};

use crate::keyed::script;
use crate::keyed::{code, keyed, reason, rpc};

const USN: &str = "uuid:5e5a3e00-0000-4000-8000-000000000001";

/// A web server that records the head of each request and echoes it in its response.
struct Mirror {
    url: String,
    heads: Arc<Mutex<Vec<String>>>,
}

impl Mirror {
    fn start(host: &str) -> Self {
        let listener = TcpListener::bind((host, 0)).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let heads = Arc::<Mutex<Vec<String>>>::default();
        let recorded = heads.clone();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten().take(100) {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let target = head[0].split(' ').nth(1).unwrap().to_owned();
                let head = head.join("\n");
                recorded.lock().unwrap().push(head.clone());
                let _ = write!(
                    stream,
                    "HTTP/1.1 301 Moved\r\nLocation: {target}\r\n\r\n{head}"
                );
            }
        });
        Mirror { url, heads }
    }

    fn heads(&self) -> Vec<String> {
        self.heads.lock().unwrap().clone()
    }

    /// Responds from `host` to SSDP searches for [`USN`], while the returned flag is set.
    fn announce(&self, host: &str) -> Arc<AtomicBool> {
        let is_on = Arc::new(AtomicBool::new(true));
        let flag = is_on.clone();
        answer_searches(&self.url, host, move || flag.load(Ordering::Relaxed));
        is_on
    }
}

/// Responds from `host` to each SSDP search for [`USN`] with a location below `url`, if
/// `should_respond` returns true.
fn answer_searches(url: &str, host: &str, should_respond: impl Fn() -> bool + Send + 'static) {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None).unwrap();
    socket.set_reuse_address(true).unwrap();
    let group = Ipv4Addr::new(239, 255, 255, 250);
    let bound = std::net::SocketAddr::from((group, 1900));
    socket.bind(&bound.into()).unwrap();
    let socket = UdpSocket::from(socket);
    socket
        .join_multicast_v4(&group, &Ipv4Addr::LOCALHOST)
        .unwrap();
    let sender = UdpSocket::bind((host, 0)).unwrap();
    let answer = format!(
        "HTTP/1.1 200 OK\r\nCACHE-CONTROL: max-age=1800\r\nEXT:\r\nLOCATION: {url}/d.xml\r\n\
             SERVER: a/1 UPnP/1.0 b/1\r\nST: upnp:rootdevice\r\n\
             USN: {USN}::upnp:rootdevice\r\n\r\n"
    );
    thread::spawn(move || {
        let mut bytes = [0; 2_048];
        for _ in 0..1_000 {
            let (length, from) = socket.recv_from(&mut bytes).unwrap();
            let text = String::from_utf8_lossy(&bytes[..length]);
            let is_search = text.starts_with("M-SEARCH") && text.contains("rootdevice");
            if is_search && should_respond() {
                let _ = sender.send_to(answer.as_bytes(), from);
            }
        }
    });
}

fn request(board: &Daemon, device: &str, options: Value) -> Result<Value, Value> {
    let code = format!("ring.request('{device}', {options})");
    board.call("post_job", json!({"code": code, "timeout": 5_000}))
}

#[test]
fn requests_cannot_reveal_device_secrets() {
    keyed(|board| {
        let lamp = Mirror::start("127.0.0.1");
        let url = format!("{}/bot1sesame/?token=sesame2", lamp.url);
        let headers = json!({"Authorization": "Bearer sesame3"});
        let device = json!({"name": "lamp", "url": url, "headers": headers});
        board.call("set_device", device).unwrap();
        for options in [
            json!({"method": "TRACE"}),
            json!({"method": "track"}),
            json!({"method": "CONNECT"}),
            json!({"headers": {"X-HTTP-Method-Override": "TRACE"}}),
            json!({"query": {"_method": "TRACE"}}),
            json!({"path": "?%5Fmethod=trace"}),
            json!({"headers": {"X_Forwarded_Host": "other.invalid"}}),
        ] {
            let error = request(board, "lamp", options).unwrap_err();
            assert!(reason(&error).contains("is not sent"), "{error}");
        }
        assert_eq!(lamp.heads(), [""; 0]);
        let quoted = request(board, "lamp", json!({"path": "on"})).unwrap();
        assert_eq!(quoted["headers"]["location"], "…/on?…");
        assert!(!quoted.to_string().contains("sesame"), "{quoted}");
        assert_eq!(lamp.heads()[0].matches("sesame").count(), 3);
    });
}

#[test]
fn url_secrets_are_redacted_and_survive_pull_and_push() {
    keyed(|board| {
        let lamp = Mirror::start("127.0.0.1");
        let device = json!({"name": "lamp", "url": format!("{}/botsesame/?t=sesame", lamp.url)});
        let dry = json!({
            "jsonrpc": "2.0", "id": 1, "method": "set_device", "params": device, "dry": true
        });
        let mut shown = rpc(board.client(), &dry)["result"]["would"].to_string();
        assert!(shown.contains("/…?…"), "{shown}");
        board.call("set_device", device).unwrap();
        let broken = json!({"name": "broken", "url": "http://hub.invalid/a sesame"});
        shown += &board.call("set_device", broken).unwrap_err().to_string();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_str().unwrap();
        for args in [&["list"][..], &["show", "lamp"], &["log"], &["pull", path]] {
            shown += &script(board, args);
        }
        shown += &std::fs::read_to_string(directory.path().join("program.json")).unwrap();
        shown += &board.log();
        assert!(!shown.contains("sesame"), "{shown}");
        assert_eq!(script(board, &["push", path]), "no changes\n");
        script(board, &["pause", "lamp"]);
        script(board, &["resume", "lamp"]);
        let moved = json!({"name": "lamp", "url": "http://127.0.0.1:9/…?…"});
        assert_eq!(code(&board.call("set_device", moved).unwrap_err()), -32602);
        request(board, "lamp", json!({})).unwrap();
        assert!(lamp.heads()[0].starts_with("GET /botsesame/?t=sesame "));
    });
}

#[test]
fn second_host_announcing_usn_gets_no_headers() {
    keyed(|board| {
        let device = |name| json!({"name": name, "usn": USN, "headers": {"token": "sesame"}});
        // No host announces the USN yet, so the address is resolved on the first request.
        board.call("set_device", device("early")).unwrap();
        let (lamp, second) = (Mirror::start("127.0.0.3"), Mirror::start("127.0.0.2"));
        lamp.announce("127.0.0.3");
        board.call("set_device", device("lamp")).unwrap();
        let is_second_on = second.announce("127.0.0.2");
        request(board, "lamp", json!({})).unwrap();
        let error = request(board, "early", json!({})).unwrap_err();
        assert!(reason(&error).contains("sent to neither"), "{error}");
        is_second_on.store(false, Ordering::Relaxed);
        request(board, "early", json!({})).unwrap();
        is_second_on.store(true, Ordering::Relaxed);
        script(board, &["pause", "early"]);
        script(board, &["resume", "early"]);
        request(board, "early", json!({})).unwrap();
        assert_eq!(lamp.heads().concat().matches("sesame").count(), 3);
        assert_eq!(second.heads(), [""; 0]);
    });
}
