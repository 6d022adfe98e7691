//! The access control matrix. Every kind of caller tries every method and path over every route to
//! a real board, and the results are compared with the tables below. Anything that they do not
//! grant must be refused.
//!
//! Each method is called with a parameter that does not exist. An authorised caller gets a
//! parameter error, so nothing is executed. Any other caller gets only the authorisation error.

mod delta;
mod etcd;
mod file;
mod limited;
mod marked;
mod origin;
mod site;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hex::FromHex;
use roundel::base::access::Scope;
use roundel::security::key::ClusterKey;
use roundel::security::rnd1::Carriage;
use roundel::security::rnd1::client::{ClientSession, Sent};
use roundel::security::token::Token;
use roundel_test_support::lab::netns::Agent;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use self::file::Files;
use self::transport::{Head, Route, Transport, send, send_with, status_and_body};
use crate::ROUNDEL;
use crate::keys::give_key;

/// The scope granted to each caller (rows) on each route (columns). `strict` is a board configured
/// with `loopback = "read"`, as behind a proxy. `-` means that the whole request is refused.
const GRANTS: &str = "
caller          board  strict  lan    lan-tls  board-udp  strict-udp  lan-udp
nobody          admin  read    read   read     read       read        read
token-read      read   read    -      read     read       read        -
token-write     write  write   -      write    write      write       -
token-admin     admin  admin   -      admin    admin      admin       -
key             admin  admin   admin  admin    admin      admin       admin
other-key       -      -       -      -        -          -           -
owner           admin  admin   read   admin    admin      admin       read
foreign-host    -      -       -      -        -          -           -
foreign-origin  -      -       -      -        -          -           -
";
/// The same for a private ring. `public` allows no method, and every document except `/metrics`.
const GRANTS_PRIVATE: &str = "
caller          board  strict  lan    lan-tls  board-udp  strict-udp  lan-udp
nobody          admin  read    public public   public     read        public
token-read      read   read    -      read     read       read        -
token-write     write  write   -      write    write      write       -
token-admin     admin  admin   -      admin    admin      admin       -
key             admin  admin   public admin    admin      admin       public
other-key       -      -       -      -        -          -           -
owner           admin  admin   public admin    admin      admin       public
foreign-host    -      -       -      -        -          -           -
foreign-origin  -      -       -      -        -          -           -
";

/// The scope that each method requires.
const NEEDS: [(Scope, &str); 3] = [
    (
        Scope::Read,
        "get list_items scan_items get_key_state get_ring_fingers find_ring_successor \
         find_ring_predecessor echo get_node_events get_node_config get_node_state \
         get_node_stats get_cluster_state get_network_state get_peers get_messages \
         watch_items get_strong_state get_registry rpc.discover list_objects get_object \
         get_file_state get_sites get_entry list_entries watch_entries get_proof get_council \
         get_erasure get_published \
         get_machine get_data_state get_health get_failover sum_objects get_former_nodes \
         resolve_paths get_strong_times get_key_history list_key_histories",
    ),
    (
        Scope::Write,
        "put remove whisper shout log_message transact take_lock renew_lease end_lease \
         post_job get_script_log set_delay remove_delay get_delays set_registry remove_registry \
         put_object copy_object remove_object share_object set_bucket remove_bucket \
         add_count add_elements remove_elements set_fields remove_fields \
         put_entry remove_entry drop_uploads get_history list_versions undo_objects",
    ),
    (
        Scope::Admin,
        "accept_node refuse_node ask_to_join make_join_code enter_join_code confirm_cluster \
         rotate_key revoke_node start_new_ring keep_apart set_private \
         join_ring leave_ring stabilize_ring init_ring_fingers fix_ring_fingers ring_notify \
         remove_node begin_update write_update finish_update pass_message \
         set_method remove_method set_timer remove_timer set_trigger remove_trigger set_route \
         remove_route set_alias remove_alias set_device remove_device set_program get_program \
         export_program create_token revoke_token create_hook revoke_hook get_credentials \
         export_key set_label raise_ring check_data make_s3_key list_s3_keys remove_s3_key \
         invite_site add_site set_site set_copy restore_copy remove_site \
         get_copy_key unlock_copy \
         found_council join_council leave_council move_council blink_machine restart_machine \
         shut_down_machine erase_disk use_old_store delete_old_store end_shares add_notification \
         get_notifications test_notification remove_notification expect_writes set_history \
         purge_history set_proxy_trust get_boot_report set_update_key erase_board \
         get_authority drop_old_certificates \
         retire_board set_failover set_certificate get_certificate remove_certificate \
         get_backups retire_backup confirm_sheet keep_credential set_published \
         set_key_history purge_key_history \
         create_link revoke_link",
    ),
];
/// Methods that run only over a connection that cannot be eavesdropped on.
const SECRET: [&str; 14] = [
    "set_certificate",
    "add_notification",
    "make_join_code",
    "enter_join_code",
    "export_program",
    "create_token",
    "create_hook",
    "create_link",
    "export_key",
    "make_s3_key",
    "invite_site",
    "add_site",
    "get_copy_key",
    "unlock_copy",
];
/// Documents that any caller with a valid Host header may read.
const DOCUMENTS: [&str; 6] = [
    "/description.xml",
    "/healthz",
    "/metrics",
    "/rnd1",
    "/presentation",
    "/presentation/session",
];
/// The scope that each request for keys requires.
const KEY_ROUTES: [(&str, &str, Scope); 5] = [
    ("GET", "/kv/?prefix=public/", Scope::Read),
    ("PUT", "/kv/public/table?type=pncounter", Scope::Write),
    ("PUT", "/kv/public/table", Scope::Write),
    ("GET", "/kv/public/table", Scope::Read),
    ("DELETE", "/kv/public/table", Scope::Write),
];
const OWNER_CODE: &str = "/presentation/owner-code";
const PASSWORD: &str = "a long password";
const UNAUTHORIZED: i64 = -32002;
/// Counter that gives each session a unique id.
static SESSIONS: AtomicU64 = AtomicU64::new(0);

/// One kind of caller on one route.
struct Caller<'a> {
    name: &'a str,
    from: &'a Agent,
    route: &'a Route,
    cookie: &'a str,
    session: Option<ClientSession>,
}

fn key(name: &str) -> ClusterKey {
    ClusterKey::new(0, [if name == "key" { 1 } else { 2 }; 32])
}

impl<'a> Caller<'a> {
    fn anonymous(from: &'a Agent, route: &'a Route) -> Self {
        Caller {
            name: "nobody",
            from,
            route,
            cookie: "",
            session: None,
        }
    }

    fn head(&self, method: &'static str, target: &str) -> Head {
        let host = match self.name {
            "foreign-host" => format!("evil.local:{}", self.route.to.port()),
            // A datagram does not reveal which of the board's addresses it was sent to.
            _ if self.route.transport == Transport::Udp => {
                format!("localhost:{}", self.route.to.port())
            }
            _ => self.route.to.to_string(),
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
            content_type: "application/json",
            fields,
        }
    }

    /// Begins a signed session, with this ring's cluster key or a different one.
    fn begin_session(&mut self) {
        let head = self.head("GET", "/rnd1");
        let answer = send(self.from, self.route, &head, "");
        let challenge: Value =
            serde_json::from_str(status_and_body(&answer).1).expect("a challenge");
        let text = |name: &str| match challenge[name].as_str() {
            Some(text) => text.to_owned(),
            None => panic!("{} by {}: {answer}", self.name, self.route.column),
        };
        let session = ClientSession::new(
            &key(self.name),
            FromHex::from_hex(text("to")).expect("an id"),
            challenge["boot"].as_u64().expect("a number"),
            FromHex::from_hex(text("nonce")).expect("a challenge"),
            SESSIONS
                .fetch_add(1, Ordering::Relaxed)
                .to_be_bytes()
                .repeat(2)
                .try_into()
                .expect("16"),
        );
        self.session = Some(session);
    }

    fn request(&mut self, method: &'static str, target: &str, body: &str) -> (u16, String) {
        self.request_with(method, target, Vec::new(), body)
    }

    fn request_with(
        &mut self,
        method: &'static str,
        target: &str,
        fields: Vec<(&'static str, String)>,
        body: &str,
    ) -> (u16, String) {
        let mut head = self.head(method, target);
        head.fields.extend(fields);
        let signed = || {
            let mut head = head.clone();
            let Some(session) = &mut self.session else {
                return head;
            };
            let sent = Sent {
                carriage: match self.route.transport {
                    Transport::Udp => Carriage::Httpu,
                    Transport::Tcp | Transport::Tls => Carriage::Http,
                },
                method,
                target,
                host: &head.host.clone(),
                content_type: "application/json",
            };
            let authorization = session.sign(&sent, body.as_bytes()).to_string();
            head.fields.push(("Authorization", authorization));
            head
        };
        let answer = send_with(self.from, self.route, signed, body);
        let (status, body) = status_and_body(&answer);
        (status, body.to_owned())
    }

    /// Returns those of `methods` that the caller may call.
    fn allowed<'m>(&mut self, methods: &[&'m str]) -> BTreeSet<&'m str> {
        let request = |(id, method): (usize, &&str)| {
            let params = json!({"no-such": 1});
            json!({"jsonrpc": "2.0", "id": id, "method": method, "params": params})
        };
        let requests: Vec<Value> = methods.iter().enumerate().map(request).collect();
        // A datagram has room for only one response.
        let documents: Vec<Value> = match self.route.transport {
            Transport::Udp => requests,
            Transport::Tcp | Transport::Tls => requests
                .chunks(roundel::base::limit::BATCH_MAX)
                .map(Value::from)
                .collect(),
        };
        let mut allowed = BTreeSet::new();
        for document in documents {
            let (_, body) = self.request("POST", "/rpc", &document.to_string());
            let answers = match serde_json::from_str(&body) {
                Ok(Value::Array(answers)) => answers,
                Ok(answer) => vec![answer],
                Err(error) => panic!("{}: {error}: {body:?}", self.name),
            };
            for answer in answers {
                // If the whole request is refused, no response carries an id.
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

/// Parses a table such as [`GRANTS`] into each caller's scope per column.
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

/// Posts the owner's form input to the page, from the board itself.
fn post(from: &Agent, to: SocketAddr, target: &str, secrets: &Value) -> String {
    let route = Route {
        column: "",
        transport: Transport::Tcp,
        to,
    };
    let head = Head {
        method: "POST",
        target: target.to_owned(),
        host: to.to_string(),
        content_type: "application/json",
        fields: vec![],
    };
    send(from, &route, &head, &secrets.to_string())
}

/// Returns the session cookie that a response sets.
fn cookie(answer: String) -> Result<String, String> {
    let cookie = answer.lines().find_map(|line| {
        let (name, value) = line.split_once(": ")?;
        let is_cookie = name.eq_ignore_ascii_case("set-cookie");
        is_cookie.then(|| value.split(';').next().unwrap_or_default().to_owned())
    });
    cookie.ok_or(answer)
}

/// Claims the ring at its first board. Returns the owner's session cookie for each of the two
/// boards.
fn claim_ring(lab: &Lab, second: &Node<'_>, at: SocketAddr) -> [String; 2] {
    let agents = [0, 1].map(|board| lab.board(board).agent());
    let code = post(agents[0], at, OWNER_CODE, &json!({}));
    let code: Value = serde_json::from_str(status_and_body(&code).1).expect("a code");
    let claim = json!({"code": code["code"], "password": PASSWORD});
    let first = cookie(post(agents[0], at, "/presentation/claim", &claim));
    // Logins that come too early would use up the attempts.
    wait::until_true("the password arrives", Duration::from_secs(30), || {
        second.log().contains("password was updated")
    });
    let second = wait::until("the other knows", Duration::from_secs(10), || {
        let password = json!({"password": PASSWORD});
        cookie(post(agents[1], at, "/presentation/login", &password))
    });
    [first.expect("it is claimed"), second]
}

/// Returns every route, each with the index of the host that it starts from.
fn routes(lab: &Lab, port: u16) -> Vec<(usize, Route)> {
    use Transport::{Tcp, Tls, Udp};
    let own = |board: usize| -> [IpAddr; 2] {
        let v6 = format!("fd77::{}", board + 1).parse().expect("an address");
        [lab.board(board).address().into(), v6]
    };
    let [first, second] = [own(0), own(1)];
    let here: [IpAddr; 2] = ["127.0.0.1", "::1"].map(|it| it.parse().expect("an address"));
    let routes: [(usize, &'static str, Transport, &[IpAddr]); 11] = [
        (0, "board", Tcp, &here),
        (0, "board", Tcp, &first),
        (1, "strict", Tcp, &here),
        (1, "strict", Tcp, &second),
        (2, "lan", Tcp, &first),
        (2, "lan-tls", Tls, &first),
        (0, "board-udp", Udp, &here),
        (0, "board-udp", Udp, &first[..1]),
        // A source address that is the board's own IPv6 address proves nothing.
        (0, "lan-udp", Udp, &first[1..]),
        (1, "strict-udp", Udp, &here),
        (2, "lan-udp", Udp, &first),
    ];
    let each = routes
        .into_iter()
        .flat_map(|(from, column, transport, to)| {
            let to = to.iter().map(move |ip| SocketAddr::new(*ip, port));
            to.map(move |to| {
                (
                    from,
                    Route {
                        column,
                        transport,
                        to,
                    },
                )
            })
        });
    each.collect()
}

/// Tries every method and document. Returns the number of checks and the differences from the
/// table.
fn compare(
    caller: &mut Caller<'_>,
    cell: &str,
    needs: &BTreeMap<&str, Scope>,
) -> (usize, Vec<String>) {
    let (route, granted) = (caller.route, Scope::from_word(cell));
    let is_secret = |name: &&str| SECRET.contains(name);
    let (secret, plain): (Vec<&str>, Vec<&str>) = needs.keys().partition(|name| is_secret(name));
    let mut allowed = caller.allowed(&plain);
    allowed.extend(caller.allowed(&secret));
    let is_private = route.transport == Transport::Tls || !route.column.starts_with("lan");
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
        let (status, _) = caller.request("GET", target, "");
        // A document too large for a datagram gets 413, but only after authorisation.
        if matches!(status, 200 | 413)
            != (granted.is_some() || cell == "public" && target != "/metrics")
        {
            wrong.push(format!("{status} for {target}"));
        }
    }
    let (status, _) = caller.request("POST", OWNER_CODE, "{}");
    let is_here = route.transport == Transport::Tcp && route.column != "lan";
    if (status == 200) != (is_here && granted == Some(Scope::Admin)) {
        wrong.push(format!("{status} for {OWNER_CODE}"));
    }
    for (method, target, needed) in KEY_ROUTES {
        let (status, _) = caller.request(method, target, "1");
        if matches!(status, 200 | 404 | 413) != granted.is_some_and(|granted| needed <= granted) {
            wrong.push(format!("{status} for {method} {target}"));
        }
    }
    // A key that is not published needs credentials, or a connection of the board's own user.
    let has_token = caller.name.starts_with("token-");
    let is_unknown = route.column.starts_with("lan") || route.column == "board-udp";
    let is_guest = is_unknown && granted == Some(Scope::Read) && !has_token;
    let (status, _) = caller.request("GET", "/kv/unpublished", "");
    if (status == 404) != (granted.is_some() && !is_guest) {
        wrong.push(format!("{status} for a key that is not published"));
    }
    // A webhook's secret is its own credential, and is looked up unless the request is refused.
    let (status, _) = caller.request("GET", "/hook/unknown", "");
    if (status == 404) != (cell != "-" && route.transport != Transport::Udp) {
        wrong.push(format!("{status} for a webhook"));
    }
    (needs.len() + DOCUMENTS.len() + KEY_ROUTES.len() + 3, wrong)
}

/// A link is its own credential, over TCP and unless the ring is private.
fn compare_link(
    caller: &mut Caller<'_>,
    cell: &str,
    link: &Value,
    is_private: bool,
) -> Option<String> {
    let (status, _) = caller.request("GET", link["path"].as_str().expect("a path"), "");
    let is_served = cell != "-" && caller.route.transport != Transport::Udp && !is_private;
    ((status == 200) != is_served).then(|| format!("{status} for a link"))
}

#[test]
fn access_matches_table_for_every_caller_and_route() {
    let needs = NEEDS.iter().flat_map(|(scope, names)| {
        let names = names.split_whitespace();
        names.map(|name| (name, *scope))
    });
    let needs: BTreeMap<&str, Scope> = needs.collect();
    let table = roundel::node::method_table();
    let known: BTreeSet<&str> = table.methods().iter().map(|method| method.name).collect();
    let named: BTreeSet<&str> = needs.keys().copied().collect();
    assert_eq!(known, named, "the table names every method");
    let lab = Lab::new(ROUNDEL, "table", 3);
    (0..2).for_each(|board| give_key(&lab, board, 1));
    std::fs::write(lab.directory().join("n2.toml"), "loopback = \"read\"\n").expect("room");
    let nodes = ring::form(&lab, 0..2);
    let port = nodes[0].endpoint().port();
    let cookies = claim_ring(&lab, &nodes[1], SocketAddr::from(([127, 0, 0, 1], port)));
    let routes = routes(&lab, port);
    let link = json!({"name": "a", "scope": "read", "prefix": "a/"});
    let link = nodes[0].call("create_link", link).expect("a link");
    let files = Files::create(&nodes[0]);
    for (from, route) in routes
        .iter()
        .filter(|(_, it)| it.transport == Transport::Tcp)
    {
        let mut caller = Caller::anonymous(lab.board(*from).agent(), route);
        wait::until_true("the media server exists", Duration::from_secs(30), || {
            caller.request("GET", "/media/description.xml", "").0 == 200
        });
    }
    let (mut cells, mut wrong) = (0, Vec::new());
    let rows = [(false, GRANTS), (true, GRANTS_PRIVATE)].into_iter();
    for (on, (name, grants)) in rows.flat_map(|(on, it)| std::iter::repeat(on).zip(grants(it))) {
        let set = nodes[0].call("set_private", json!({"on": on}));
        assert_eq!(set.expect("the ring is keyed")["waiting"], json!([]));
        for (from, route) in &routes {
            let mut caller = Caller {
                name,
                from: lab.board(*from).agent(),
                route,
                cookie: &cookies[usize::from(*from == 1)],
                session: None,
            };
            if name.ends_with("key") {
                caller.begin_session();
            }
            let (checked, mut differs) = compare(&mut caller, grants[route.column], &needs);
            differs.extend(files.compare(&mut caller, grants[route.column], on));
            differs.extend(compare_link(&mut caller, grants[route.column], &link, on));
            differs.extend(delta::compare(&mut caller, grants[route.column]));
            cells += checked;
            let place = format!("private {on}: {name} by {} at {}", route.column, route.to);
            wrong.extend(differs.into_iter().map(|it| format!("{place}: {it}")));
        }
    }
    println!("{cells} cells");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let caller = Caller::anonymous(lab.board(0).agent(), &routes[0].1);
    files.remove_public_bucket_after_rotation(&nodes[0], &caller);
}
