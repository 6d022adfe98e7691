//! A fake board of a large ring. It serves the real page, and sends state that the test defines
//! over the event feed and JSON-RPC.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use roundel::base::id::Id;
use roundel::base::limit;
use roundel::service::web;
use serde_json::{Value, json};

/// The state that the fake board reports.
#[derive(Clone)]
pub struct CannedState {
    node: Value,
    cluster: Value,
    /// The result of `get_node_stats`.
    pub stats: Value,
    /// The result of `get_health`.
    health: Value,
    /// The result of `get_file_state`.
    pub files: Value,
    /// The result of `get_machine`.
    pub machine: Value,
    /// The result of `get_history`.
    pub history: Value,
    /// The result of `list_objects`, whatever it asks for.
    pub listing: Value,
    /// The result of `get_sites`.
    pub sites: Value,
    events: Value,
    /// Whether the ring changes at the feed's maximum rate, by about a hundred boards per second.
    pub busy: bool,
}

impl CannedState {
    /// A ring of healthy boards. The first is the fake board itself.
    pub fn ring(boards: usize) -> Self {
        let nodes: Vec<Value> = (0..boards)
            .map(|number| {
                let hash = Id::of(format!("board {number}").as_bytes()).to_string();
                json!({"name": format!("board-{number:03}"), "version": "0.1.0", "cluster": "home",
                    "hash": hash, "addr": format!("10.0.{}.{}", number / 250, number % 250 + 1),
                    "port": 38_400, "state": "active", "standing": "member", "alive": true,
                    "suspect": false, "for_ms": 5_000, "boot": 1, "location": null})
            })
            .collect();
        let node = nodes[0].clone();
        let stats = json!({"hash": node["hash"], "name": node["name"], "uptime_ms": 60_000,
            "state": "active", "items": 12, "tombstones": 0, "handover_pending": 0,
            "under_replicated": 0, "safe_to_unplug": true, "unplug_reason": "", "problems": [],
            "store": "open", "counters": {"store_disk_bytes": 9_000, "store_free_bytes": 9_000_000},
            "memory_bytes": 9_000_000, "written_bytes": 70_000,
            "operations": {"put": 0, "get": 0, "remove": 0, "failed": 0, "latency_us": []}});
        let cluster = json!({"cluster": {"name": "home", "id": "07".repeat(16), "settled": true,
            "copies": 3, "points": 128, "mode": "full", "nodes": nodes}});
        CannedState {
            node,
            cluster,
            stats,
            sites: json!({"sites": []}),
            health: json!({"verdict": "healthy", "problems": [], "alerts": []}),
            files: json!({"raised": false, "bytes": 0}),
            machine: Value::Null,
            history: json!({"raised": false, "default_keep_s": null, "buckets": []}),
            listing: json!({"buckets": []}),
            events: json!({"events": []}),
            busy: false,
        }
    }

    /// A board's entry in the result of `get_cluster_state`.
    pub fn node(&mut self, number: usize) -> &mut Value {
        &mut self.cluster["cluster"]["nodes"][number]
    }

    /// Adds an alert that needs the owner, about a board.
    pub fn alert(&mut self, kind: &str, action: &str, subject: &str, text: &str) {
        let alert = json!({"kind": kind, "action": action, "subject": subject,
            "severity": "needs_you", "text": text, "node": "07".repeat(32)});
        self.health["verdict"] = json!("needs_you");
        for (list, item) in [("alerts", alert), ("problems", json!(text))] {
            self.health[list].as_array_mut().expect("a list").push(item);
        }
    }

    /// Sets the result of `get_node_events`.
    pub fn events(&mut self, events: &[Value]) {
        self.events = json!({"events": events});
    }

    /// Advances time by one step and changes the state of some boards.
    fn advance(&mut self, step: u64) {
        let uptime_ms = self.stats["uptime_ms"].as_u64().expect("a number") + 50;
        self.stats["uptime_ms"] = json!(uptime_ms);
        let puts = self.stats["operations"]["put"].as_u64().expect("a number") + 5;
        self.stats["operations"]["put"] = json!(puts);
        self.stats["operations"]["latency_us"] = json!([[800, puts / 2], [1_131, puts - puts / 2]]);
        let boards = self.cluster["cluster"]["nodes"]
            .as_array()
            .map_or(1, Vec::len) as u64;
        for at in 0..5 {
            let number = ((step * 5 + at) * 7 % boards) as usize;
            if number > 0 {
                let node = self.node(number);
                node["suspect"] = json!(node["suspect"] == false && step.is_multiple_of(3));
                node["alive"] = json!(step % 4 != 1);
            }
        }
    }

    fn answer(&self, method: &str) -> Value {
        match method {
            "get_node_stats" => self.stats.clone(),
            "get_key_state" => json!({"access": "keyed", "kid": "07".repeat(8), "epoch": 0,
                "window_s": 0, "members": 1, "asking": [], "revoked": [], "waiting": []}),
            "get_network_state" => json!({"clusters": []}),
            "scan_items" => json!({"items": [], "next": null, "degraded": false}),
            "watch_items" => json!({"items": [], "since": 1, "whole": false, "next": null}),
            "list_key_histories" => json!({"prefixes": []}),
            "get_program" => json!({"methods": [], "unreadable": 0, "older": []}),
            "get_credentials" => json!({"tokens": [], "hooks": []}),
            "get_file_state" => self.files.clone(),
            "get_data_state" => json!({"verified_ms": null, "boards": []}),
            "list_objects" => self.listing.clone(),
            "get_notifications" => json!({"targets": [], "buckets": []}),
            "get_history" => self.history.clone(),
            "set_history" => json!({}),
            "purge_history" => json!({"versions": 3, "bytes": 9_000, "next": null, "by": []}),
            "list_versions" => json!({"versions": [], "folders": [], "next": null}),
            "get_failover" => json!({"on": true, "address": null, "source": "manual"}),
            "get_former_nodes" => json!({"nodes": []}),
            "get_sites" => self.sites.clone(),
            "list_s3_keys" => json!({"keys": []}),
            "get_backups" => json!({"backups": []}),
            "get_machine" => self.machine.clone(),
            "get_erasure" => json!({"node": "07".repeat(32), "name": "attic", "powers_off": true,
                "url": "http://192.0.2.7:38400/",
                "plan": {"discards": true, "refusal": null, "warnings": ["Up to 9 MB are lost."]},
                "progress": {"state": "failed", "fault": "its disk is full"}}),
            "erase_board" | "retire_board" => json!({"accepted": true}),
            "blink_machine" | "restart_machine" | "shut_down_machine" | "use_old_store"
            | "delete_old_store" => json!({"accepted": true}),
            other => panic!("the page asks {other}"),
        }
    }
}

/// The fake board's server, which runs until the test process exits.
pub struct CannedBoard {
    address: SocketAddr,
}

impl CannedBoard {
    /// Starts the server on loopback.
    pub fn serve(state: CannedState) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback is up");
        let at = listener.local_addr().expect("it is bound");
        let state = Arc::new(Mutex::new(state));
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let state = state.clone();
                // Closing a page breaks its streams, so errors are ignored.
                thread::spawn(move || exchange(stream, &state).unwrap_or_default());
            }
        });
        CannedBoard { address: at }
    }

    /// Returns the URL of the page's view of the boards.
    pub fn page(&self) -> String {
        format!("http://{}/presentation#/boards/details", self.address)
    }
}

fn exchange(mut stream: TcpStream, state: &Mutex<CannedState>) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    let (mut line, mut length) = (String::new(), 0);
    reader.read_line(&mut line)?;
    let path = line.split(' ').nth(1).unwrap_or_default().to_owned();
    loop {
        let mut field = String::new();
        reader.read_line(&mut field)?;
        match field.trim().split_once(':') {
            None => break,
            Some((name, value)) if name.eq_ignore_ascii_case("content-length") => {
                length = value.trim().parse().unwrap_or_default();
            }
            Some(_) => {}
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let (content_type, text) = match path.as_str() {
        "/presentation/events" => return feed(stream, state),
        "/presentation" => ("text/html; charset=utf-8", document()),
        "/presentation/session" => {
            let session = json!({"claimed": true, "owner": true, "may": "admin", "private": true,
                "access": "keyed", "https": "", "fingerprint": ""});
            ("application/json", session.to_string())
        }
        "/rpc" => {
            let request: Value = serde_json::from_slice(&body)?;
            let state = state.lock().expect("nobody panics with it");
            let answer = |request: &Value| {
                let result = state.answer(request["method"].as_str().unwrap_or_default());
                json!({"jsonrpc": "2.0", "id": request["id"], "result": result})
            };
            let answer = match request.as_array() {
                Some(batch) => batch.iter().map(answer).collect(),
                None => answer(&request),
            };
            ("application/json", answer.to_string())
        }
        path => {
            let name = path.split(['/', '?']).nth(2).unwrap_or_default();
            let asset = web::assets().iter().find(|asset| asset.name == name);
            let asset = asset.unwrap_or_else(|| panic!("the page asks for {path}"));
            (asset.content_type, asset.text.to_owned())
        }
    };
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Type: {content_type}\r\nContent-Length: {}\r\n\
         Content-Security-Policy: default-src 'self' data:\r\n\
         Connection: close\r\n\r\n{text}",
        text.len()
    )
}

/// Returns the page template with its placeholders removed.
fn document() -> String {
    let mut parts = web::template().split("{{");
    let mut page = parts.next().unwrap_or_default().to_owned();
    page.extend(parts.filter_map(|part| Some(part.split_once("}}")?.1)));
    page
}

fn feed(mut stream: TcpStream, state: &Mutex<CannedState>) -> std::io::Result<()> {
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"
    )?;
    for step in 0.. {
        let (state, busy) = {
            let mut state = state.lock().expect("nobody panics with it");
            if step > 0 && state.busy {
                state.advance(step);
            }
            (state.clone(), state.busy)
        };
        let all = [
            ("node", &state.node),
            ("cluster", &state.cluster),
            ("stats", &state.stats),
            ("health", &state.health),
            ("events", &state.events),
        ];
        for (name, value) in all {
            write!(stream, "event: {name}\ndata: {value}\n\n")?;
        }
        thread::park_timeout(match busy {
            true => limit::FEED_GATHER,
            false => limit::FEED_INTERVAL,
        });
    }
    Ok(())
}
