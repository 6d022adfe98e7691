//! Who may what: every method and path, by every sort of caller and every way in, asked of a real
//! board and compared with the table below. What the table does not name is refused.
//!
//! A method is asked with a parameter that none has. Whoever may call it hears that, and nothing is
//! done; whoever may not hears that alone.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use roundel::base::access::Scope;
use roundel::security::hex;
use roundel::security::key::ClusterKey;
use roundel::security::rnd1::Carriage;
use roundel::security::rnd1::client::{ClientSession, Sent};
use roundel::security::token::Token;
use roundel::service::method::Table;
use roundel_test_support::lab::netns::Agent;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::keys::give_key;

/// What a caller is granted, by where it asks from and how. `strict` is a board whose configuration
/// says `loopback = "read"`, as behind a proxy. `-`: the request is refused whole.
const GRANTS: &str = "
caller          board  strict  lan    lan-tls  board-udp  strict-udp  lan-udp
nobody          admin  read    read   read     admin      read        read
token-read      read   read    -      read     read       read        -
token-write     write  write   -      write    write      write       -
token-admin     admin  admin   -      admin    admin      admin       -
key             admin  admin   admin  admin    admin      admin       admin
other-key       -      -       -      -        -          -           -
owner           admin  admin   read   admin    admin      admin       read
foreign-host    -      -       -      -        -          -           -
foreign-origin  -      -       -      -        -          -           -
";
/// The same in a private ring. `public`: no method, and of the documents all but `/metrics`.
const GRANTS_PRIVATE: &str = "
caller          board  strict  lan    lan-tls  board-udp  strict-udp  lan-udp
nobody          admin  read    public public   admin      read        public
token-read      read   read    -      read     read       read        -
token-write     write  write   -      write    write      write       -
token-admin     admin  admin   -      admin    admin      admin       -
key             admin  admin   public admin    admin      admin       public
other-key       -      -       -      -        -          -           -
owner           admin  admin   public admin    admin      admin       public
foreign-host    -      -       -      -        -          -           -
foreign-origin  -      -       -      -        -          -           -
";

/// What each method needs.
const NEEDS: [(Scope, &str); 3] = [
    (
        Scope::Read,
        "get list_items scan_items get_key_state get_ring_fingers find_ring_successor \
         find_ring_predecessor echo get_node_events get_node_config get_node_state \
         get_node_stats get_cluster_state get_network_state get_peers get_messages \
         watch_items get_strong_state get_registry",
    ),
    (
        Scope::Write,
        "put remove whisper shout log_message transact take_lock renew_lease end_lease \
         post_job get_script_log set_delay remove_delay get_delays set_registry remove_registry",
    ),
    (
        Scope::Admin,
        "accept_node refuse_node ask_to_join make_join_code enter_join_code confirm_cluster \
         rotate_key revoke_node set_private \
         join_ring leave_ring stabilize_ring init_ring_fingers fix_ring_fingers ring_notify \
         remove_node begin_update write_update finish_update pass_message \
         set_method remove_method set_timer remove_timer set_trigger remove_trigger set_route \
         remove_route set_alias remove_alias set_device remove_device set_program get_program \
         export_program",
    ),
];
/// Of those, what is carried out only where nobody reads along.
const SECRET: [&str; 3] = ["make_join_code", "enter_join_code", "export_program"];
/// Documents that everybody may read who names the board right.
const DOCUMENTS: [&str; 6] = [
    "/description.xml",
    "/healthz",
    "/metrics",
    "/rnd1",
    "/presentation",
    "/presentation/session",
];
const OWNER_CODE: &str = "/presentation/owner-code";
const PASSWORD: &str = "a long password";
const UNAUTHORIZED: i64 = -32002;
/// Sessions begun, each under a number of its own.
static SESSIONS: AtomicU64 = AtomicU64::new(0);

/// How a request reaches the board.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Carrier {
    Tcp,
    Tls,
    Udp,
}

/// A way in: the column it belongs to, and where it leads.
struct Way {
    column: &'static str,
    carrier: Carrier,
    to: SocketAddr,
}

/// A request without its body.
#[derive(Clone)]
struct Head {
    method: &'static str,
    target: String,
    host: String,
    fields: Vec<(&'static str, String)>,
}

impl Head {
    fn text(&self, length: usize) -> String {
        let Head {
            method,
            target,
            host,
            fields,
        } = self;
        let fields = fields
            .iter()
            .map(|(name, value)| format!("{name}: {value}\r\n"));
        format!(
            "{method} {target} HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/json\r\n\
             Connection: close\r\nContent-Length: {length}\r\n{}\r\n",
            fields.collect::<String>()
        )
    }
}

/// Sends a request from a namespace: the whole answer, its head and body.
fn send(from: &Agent, way: &Way, head: &Head, body: &str) -> String {
    let (carrier, to, head, body) = (way.carrier, way.to, head.clone(), body.to_owned());
    from.run(move || match carrier {
        Carrier::Tcp => {
            let mut stream = TcpStream::connect(to).expect("the board listens");
            let time = Some(Duration::from_secs(20));
            stream.set_read_timeout(time).expect("a time is set");
            let text = head.text(body.len()) + &body;
            stream
                .write_all(text.as_bytes())
                .expect("it takes a request");
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).expect("it answers");
            String::from_utf8_lossy(&answer).into_owned()
        }
        Carrier::Tls => {
            let mut curl = std::process::Command::new("curl");
            curl.args([
                "-sik",
                "--max-time",
                "20",
                "-X",
                head.method,
                "--data-binary",
                &body,
            ]);
            curl.args(["-H", "Content-Type: application/json"]);
            curl.args(["-H", &format!("Host: {}", head.host)]);
            for (name, value) in &head.fields {
                curl.args(["-H", &format!("{name}: {value}")]);
            }
            let output = curl.arg(format!("https://{to}{}", head.target)).output();
            let output = output.expect("curl runs; ./tests/run installs it");
            String::from_utf8_lossy(&output.stdout).into_owned()
        }
        Carrier::Udp => {
            let any: SocketAddr = match to {
                SocketAddr::V4(_) => "0.0.0.0:0".parse().expect("an address"),
                SocketAddr::V6(_) => "[::]:0".parse().expect("an address"),
            };
            let socket = UdpSocket::bind(any).expect("a socket");
            let time = Some(Duration::from_millis(400));
            socket.set_read_timeout(time).expect("a time is set");
            // Strangers are sent no more bytes than they send.
            let mut head = head;
            head.fields.push(("X-Room", "x".repeat(700)));
            let text = head.text(body.len()) + &body;
            let mut answer = vec![0; 65_536];
            for _ in 0..20 {
                socket.send_to(text.as_bytes(), to).expect("it is sent");
                if let Ok(length) = socket.recv(&mut answer) {
                    return String::from_utf8_lossy(&answer[..length]).into_owned();
                }
                // So many are answered a second.
            }
            panic!("{to} answers no datagram to {}", head.target)
        }
    })
}

fn status_and_body(answer: &str) -> (u16, &str) {
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((answer, ""));
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    (
        status.unwrap_or_else(|| panic!("no answer: {answer:?}")),
        body,
    )
}

/// Somebody at a way in.
struct Caller<'a> {
    name: &'a str,
    from: &'a Agent,
    way: &'a Way,
    cookie: &'a str,
    session: Option<ClientSession>,
}

fn key(name: &str) -> ClusterKey {
    ClusterKey::new(0, [if name == "key" { 1 } else { 2 }; 32])
}

impl Caller<'_> {
    fn head(&self, method: &'static str, target: &str) -> Head {
        let host = match self.name {
            "foreign-host" => format!("evil.local:{}", self.way.to.port()),
            // A datagram does not say which of the board's addresses it was sent to.
            _ if self.way.carrier == Carrier::Udp => format!("localhost:{}", self.way.to.port()),
            _ => self.way.to.to_string(),
        };
        let mut fields = Vec::new();
        let token = |scope| Token::new(&key("key"), [7; 8], scope, None).to_text();
        match self.name.strip_prefix("token-").and_then(Scope::from_word) {
            Some(scope) => fields.push(("Authorization", format!("Bearer {}", token(scope)))),
            None if self.name == "owner" => fields.push(("Cookie", self.cookie.to_owned())),
            None if self.name == "foreign-origin" => {
                fields.push(("Origin", "http://elsewhere.example".to_owned()));
            }
            None => {}
        }
        Head {
            method,
            target: target.to_owned(),
            host,
            fields,
        }
    }

    /// Begins a session with a key, this cluster's or another.
    fn begin(&mut self) {
        let head = self.head("GET", "/rnd1");
        let answer = send(self.from, self.way, &head, "");
        let said: Value = serde_json::from_str(status_and_body(&answer).1).expect("a challenge");
        let text = |name: &str| match said[name].as_str() {
            Some(text) => text.to_owned(),
            None => panic!("{} by {}: {answer}", self.name, self.way.column),
        };
        let session = ClientSession::new(
            &key(self.name),
            hex::decode(&text("to")).expect("an id"),
            said["boot"].as_u64().expect("a number"),
            hex::decode(&text("nonce")).expect("a challenge"),
            SESSIONS
                .fetch_add(1, Ordering::Relaxed)
                .to_be_bytes()
                .repeat(2)
                .try_into()
                .expect("16"),
        );
        self.session = Some(session);
    }

    fn ask(&mut self, method: &'static str, target: &str, body: &str) -> (u16, String) {
        let mut head = self.head(method, target);
        if let Some(session) = &mut self.session {
            let sent = Sent {
                carriage: match self.way.carrier {
                    Carrier::Udp => Carriage::Httpu,
                    Carrier::Tcp | Carrier::Tls => Carriage::Http,
                },
                method,
                target,
                host: &head.host.clone(),
                content_type: "application/json",
            };
            let shown = session.sign(&sent, body.as_bytes()).to_string();
            head.fields.push(("Authorization", shown));
        }
        let answer = send(self.from, self.way, &head, body);
        let (status, body) = status_and_body(&answer);
        (status, body.to_owned())
    }

    /// The methods among these that it may call.
    fn allowed<'m>(&mut self, methods: &[&'m str]) -> BTreeSet<&'m str> {
        let request = |(id, method): (usize, &&str)| {
            let params = json!({"no-such": 1});
            json!({"jsonrpc": "2.0", "id": id, "method": method, "params": params})
        };
        let requests: Vec<Value> = methods.iter().enumerate().map(request).collect();
        // A datagram holds the answer to one.
        let documents: Vec<Value> = match self.way.carrier {
            Carrier::Udp => requests,
            Carrier::Tcp | Carrier::Tls => requests
                .chunks(roundel::base::limit::BATCH_MAX)
                .map(Value::from)
                .collect(),
        };
        let mut allowed = BTreeSet::new();
        for document in documents {
            let (_, body) = self.ask("POST", "/rpc", &document.to_string());
            let answers = match serde_json::from_str(&body) {
                Ok(Value::Array(answers)) => answers,
                Ok(answer) => vec![answer],
                Err(error) => panic!("{}: {error}: {body:?}", self.name),
            };
            for answer in answers {
                // Refused whole, it answers none by its id.
                let code = answer["error"]["code"].as_i64();
                if let Some(id) = answer["id"].as_u64()
                    && code != Some(UNAUTHORIZED)
                {
                    allowed.insert(methods[id as usize]);
                }
            }
        }
        allowed
    }
}

/// The cells of [`GRANTS`]: caller, column, scope.
fn grants(table: &'static str) -> Vec<(&'static str, BTreeMap<&'static str, &'static str>)> {
    let mut lines = table.trim().lines().map(str::split_whitespace);
    let columns: Vec<&str> = lines.next().expect("a head").skip(1).collect();
    let line = |mut words: std::str::SplitWhitespace<'static>| {
        let caller = words.next().expect("a caller");
        let cells = columns.iter().copied().zip(words);
        (caller, cells.collect())
    };
    lines.map(line).collect()
}

/// Posts what the owner types to the page, on the board itself.
fn post(from: &Agent, to: SocketAddr, target: &str, secrets: &Value) -> String {
    let way = Way {
        column: "",
        carrier: Carrier::Tcp,
        to,
    };
    let head = Head {
        method: "POST",
        target: target.to_owned(),
        host: to.to_string(),
        fields: vec![],
    };
    send(from, &way, &head, &secrets.to_string())
}

/// The cookie of the session that an answer begins.
fn cookie(answer: String) -> Result<String, String> {
    let cookie = answer.lines().find_map(|line| {
        let (name, value) = line.split_once(": ")?;
        let is_cookie = name.eq_ignore_ascii_case("set-cookie");
        is_cookie.then(|| value.split(';').next().unwrap_or_default().to_owned())
    });
    cookie.ok_or(answer)
}

/// Claims the ring at its first board; sessions of its owner at both.
fn own(lab: &Lab, at: SocketAddr) -> [String; 2] {
    let agents = [0, 1].map(|board| lab.board(board).agent());
    let code = post(agents[0], at, OWNER_CODE, &json!({}));
    let code: Value = serde_json::from_str(status_and_body(&code).1).expect("a code");
    let claim = json!({"code": code["code"], "password": PASSWORD});
    let first = cookie(post(agents[0], at, "/presentation/claim", &claim));
    let second = wait::until("the other knows", Duration::from_secs(10), || {
        let password = json!({"password": PASSWORD});
        cookie(post(agents[1], at, "/presentation/login", &password))
    });
    [first.expect("it is claimed"), second]
}

/// Every way in, and the board of the lab from which it is taken.
fn ways(lab: &Lab, port: u16) -> Vec<(usize, Way)> {
    use Carrier::{Tcp, Tls, Udp};
    let own = |board: usize| -> [IpAddr; 2] {
        let v6 = format!("fd77::{}", board + 1).parse().expect("an address");
        [lab.board(board).address().into(), v6]
    };
    let [first, second] = [own(0), own(1)];
    let here: [IpAddr; 2] = ["127.0.0.1", "::1"].map(|it| it.parse().expect("an address"));
    let ways: [(usize, &'static str, Carrier, &[IpAddr]); 11] = [
        (0, "board", Tcp, &here),
        (0, "board", Tcp, &first),
        (1, "strict", Tcp, &here),
        (1, "strict", Tcp, &second),
        (2, "lan", Tcp, &first),
        (2, "lan-tls", Tls, &first),
        (0, "board-udp", Udp, &here),
        (0, "board-udp", Udp, &first[..1]),
        // An IPv6 source that is the board's own proves nothing.
        (0, "lan-udp", Udp, &first[1..]),
        (1, "strict-udp", Udp, &here),
        (2, "lan-udp", Udp, &first),
    ];
    let each = ways.into_iter().flat_map(|(from, column, carrier, to)| {
        let to = to.iter().map(move |ip| SocketAddr::new(*ip, port));
        to.map(move |to| {
            (
                from,
                Way {
                    column,
                    carrier,
                    to,
                },
            )
        })
    });
    each.collect()
}

/// Asks for everything; how many cells that were, and what differs from the table.
fn compare(
    caller: &mut Caller<'_>,
    cell: &str,
    needs: &BTreeMap<&str, Scope>,
) -> (usize, Vec<String>) {
    let (way, granted) = (caller.way, Scope::from_word(cell));
    let is_secret = |name: &&str| SECRET.contains(name);
    let (secret, plain): (Vec<&str>, Vec<&str>) = needs.keys().partition(|name| is_secret(name));
    let mut allowed = caller.allowed(&plain);
    allowed.extend(caller.allowed(&secret));
    let is_private = way.carrier == Carrier::Tls || !way.column.starts_with("lan");
    let expected = needs.iter().filter(|(name, needed)| {
        (is_private || !is_secret(name)) && granted.is_some_and(|granted| **needed <= granted)
    });
    let expected: BTreeSet<&str> = expected.map(|(name, _)| *name).collect();
    let mut wrong = Vec::new();
    if allowed != expected {
        let (more, less) = (&allowed - &expected, &expected - &allowed);
        wrong.push(format!("may {more:?}, may not {less:?}"));
    }
    for target in DOCUMENTS {
        let (status, _) = caller.ask("GET", target, "");
        // Not every document fits a datagram, which is said once it may be read.
        if matches!(status, 200 | 413)
            != (granted.is_some() || cell == "public" && target != "/metrics")
        {
            wrong.push(format!("{status} for {target}"));
        }
    }
    let (status, _) = caller.ask("POST", OWNER_CODE, "{}");
    let is_here = way.carrier == Carrier::Tcp && way.column != "lan";
    if (status == 200) != (is_here && granted == Some(Scope::Admin)) {
        wrong.push(format!("{status} for {OWNER_CODE}"));
    }
    (needs.len() + DOCUMENTS.len() + 1, wrong)
}

#[test]
fn every_caller_may_what_the_table_says_by_every_way_in() {
    let needs = NEEDS.iter().flat_map(|(scope, names)| {
        let names = names.split_whitespace();
        names.map(|name| (name, *scope))
    });
    let needs: BTreeMap<&str, Scope> = needs.collect();
    let table = Table::standard();
    let known: BTreeSet<&str> = table.methods().iter().map(|method| method.name).collect();
    let named: BTreeSet<&str> = needs.keys().copied().collect();
    assert_eq!(known, named, "the table names every method");
    let lab = Lab::new(ROUNDEL, "table", 3);
    (0..2).for_each(|board| give_key(&lab, board, 1));
    std::fs::write(lab.directory().join("n2.toml"), "loopback = \"read\"\n").expect("room");
    let nodes = ring::form(&lab, 0..2);
    let port = nodes[0].endpoint().port();
    let cookies = own(&lab, SocketAddr::from(([127, 0, 0, 1], port)));
    let ways = ways(&lab, port);
    let (mut cells, mut wrong) = (0, Vec::new());
    let rows = [(false, GRANTS), (true, GRANTS_PRIVATE)].into_iter();
    for (on, (name, grants)) in rows.flat_map(|(on, it)| std::iter::repeat(on).zip(grants(it))) {
        let set = nodes[0].call("set_private", json!({"on": on}));
        assert_eq!(set.expect("the ring is keyed")["waiting"], json!([]));
        for (from, way) in &ways {
            let mut caller = Caller {
                name,
                from: lab.board(*from).agent(),
                way,
                cookie: &cookies[usize::from(*from == 1)],
                session: None,
            };
            if name.ends_with("key") {
                caller.begin();
            }
            let (asked, differs) = compare(&mut caller, grants[way.column], &needs);
            cells += asked;
            let place = format!("private {on}: {name} by {} at {}", way.column, way.to);
            wrong.extend(differs.into_iter().map(|it| format!("{place}: {it}")));
        }
    }
    println!("{cells} cells");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
