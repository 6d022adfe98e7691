//! An in-memory fake board with a server around it, for tests of the service layer alone.
//!
//! The bucket is a map, and the ring is a list of members that the test sets. A forwarded request
//! goes directly to the service of another fake. The fake performs none of the real board's checks.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use roundel::base::access::Access;
use roundel::base::call::{
    Call, CallError, Coverage, Finger, Health, MemberView, NodeRef, NodeState, Overview, Reply,
    Target,
};
use roundel::base::endpoint::SocketAddr;
use roundel::base::id::Id;
use roundel::base::item::{Item, Key, Record};
use roundel::base::keys::{CodeView, Digits, Fingerprint, KeyName, KeyView};
use roundel::base::member::{Cluster, ClusterId, RingMode, Standing};
use roundel::base::merge::{BoardTag, Mutation, Writer, shown};
use roundel::base::rng::seeded;
use roundel::base::version::{Stamp, Version};
use roundel::runtime::client::Connection;
use roundel::runtime::door::{FrameConnection, serve};
use roundel::runtime::gena;
use roundel::runtime::http::{handle_datagram, post_datagram};
use roundel::runtime::reception::Options;
use roundel::service::health::Report;
use roundel::service::method::Table;
use roundel::service::{Backend, Environment, Service};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::{mpsc, watch};

/// The timeout for anything that a test waits for.
pub const DEADLINE: Duration = Duration::from_secs(10);

/// An in-memory board. Clones share their state.
#[derive(Clone)]
pub struct FakeBoard(Arc<Mutex<State>>);

/// The fake's state, which tests may read and modify.
pub struct State {
    pub id: Id,
    pub endpoint: SocketAddr,
    pub members: Vec<MemberView>,
    pub items: BTreeMap<Key, Record>,
    pub stamp: u64,
    pub state: NodeState,
    pub store: String,
    /// Members that never answer a forwarded request.
    pub unresponsive: BTreeSet<Id>,
    /// The services of other fakes, by board id.
    pub others: BTreeMap<Id, Service>,
    /// If set, the next call fails with this error.
    pub failure: Option<CallError>,
    pub calls: Vec<Call>,
    /// Whether `sleep` really waits, which the event feed needs.
    pub real_sleep: bool,
}

impl FakeBoard {
    pub fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn handle_call(&self, call: &Call) -> Result<Reply, CallError> {
        let mut state = self.state();
        state.calls.push(call.clone());
        if let Some(failure) = state.failure.take() {
            return Err(failure);
        }
        match state.handle_item_call(call)? {
            Some(reply) => Ok(reply),
            None => state.handle_ring_call(call),
        }
    }
}

impl State {
    /// Answers calls on items. Returns `None` for other calls.
    fn handle_item_call(&mut self, call: &Call) -> Result<Option<Reply>, CallError> {
        let coverage = Coverage {
            acks: 1,
            hinted: 0,
            degraded: false,
            is_buffered: false,
        };
        Ok(Some(match call {
            Call::Put { key, value, .. } => {
                let version = self.next_version();
                let record = Record {
                    version,
                    value: Some(value.clone()),
                };
                let existed = self.items.insert(key.clone(), record).is_some();
                Reply::Written {
                    node: self.id,
                    version,
                    existed,
                    coverage,
                }
            }
            Call::Remove { key, .. } => {
                let version = self.next_version();
                let existed = self.items.remove(key).is_some();
                Reply::Written {
                    node: self.id,
                    version,
                    existed,
                    coverage,
                }
            }
            Call::Get { key, .. } => {
                let record = self.items.get(key).ok_or(CallError::NotFound)?;
                let value = record.value.clone().ok_or(CallError::NotFound)?;
                Reply::Value {
                    value: shown(value, &record.version),
                    version: record.version,
                    coverage,
                }
            }
            Call::ListItems(page) | Call::ScanItems(page) => {
                let all = roundel_base::call::directed(self.items.iter(), page.is_reverse);
                let mut found = all.filter(|(key, _)| page.contains(key));
                let items: Vec<Item> = found
                    .by_ref()
                    .take(page.limit)
                    .map(|(key, record)| Item {
                        key: key.clone(),
                        record: record.clone(),
                    })
                    .collect();
                let more = found.next().is_some();
                let next = items.last().filter(|_| more).map(|item| item.key.clone());
                Reply::Page {
                    leased: Default::default(),
                    items,
                    next,
                    degraded: false,
                }
            }
            Call::Mutate { key, mutation, .. } => self.mutate(key, mutation, coverage)?,
            _ => return Ok(None),
        }))
    }

    fn mutate(
        &mut self,
        key: &Key,
        mutation: &Mutation,
        coverage: Coverage,
    ) -> Result<Reply, CallError> {
        let mut writer = Writer {
            board: BoardTag::new(&self.id, ClusterId([7; 16])),
            remembered: None,
            number_min: 0,
            is_complete: true,
        };
        let fresh = self.next_version();
        let applied = writer.apply(self.items.get(key), mutation, fresh.stamp)?;
        let version = applied.record.as_ref().map_or(fresh, |it| it.version);
        self.items
            .extend(applied.record.map(|it| (key.clone(), it)));
        Ok(Reply::Mutated {
            value: applied.value,
            version,
            is_changed: applied.is_changed,
            coverage,
        })
    }

    /// Answers all calls that are not on items.
    fn handle_ring_call(&self, call: &Call) -> Result<Reply, CallError> {
        let this = self.node();
        Ok(match call {
            Call::FindSuccessor(target) | Call::FindPredecessor(target) => Reply::Lookup {
                copies: match target {
                    Some(Target::Key(_)) => vec![this.clone()],
                    _ => Vec::new(),
                },
                path: vec![self.id],
                node: this,
                hops: 0,
            },
            Call::Fingers => Reply::Fingers {
                predecessor: this.clone(),
                successors: vec![this.clone()],
                fingers: (0..256).map(|index| self.finger(index)).collect(),
            },
            Call::Stabilize => Reply::Stabilized {
                successors: vec![this],
                changed: false,
            },
            Call::InitFingers => Reply::FingersInitialized { count: 256 },
            Call::FixFingers => Reply::FingerFixed(self.finger(7)),
            Call::Notify { node } => Reply::Notified {
                accepted: *node == self.endpoint,
                predecessor: this,
            },
            Call::Join { .. } => Reply::Joined {
                id: self.id,
                predecessor: this.clone(),
                successors: vec![this],
            },
            Call::Leave(_) => Reply::Left {
                transferred: 3,
                to: vec![self.id],
            },
            Call::Forget { id } if self.members.iter().any(|m| m.id == *id) => Reply::Done,
            Call::Forget { id } => return Err(CallError::UnknownNode(*id)),
            Call::Define(_) | Call::Touched { .. } => Reply::Done,
            Call::MakeCode => Reply::Code {
                code: "1234-5678".parse().unwrap(),
                view: CodeView {
                    left: Duration::from_millis(599_900),
                    attempts: 5,
                },
            },
            Call::KeyState | Call::EnterCode { .. } => Reply::Keys(Box::new(self.keys())),
            Call::Overview => Reply::Overview(Box::new(self.overview())),
            Call::Relay { dest, .. } | Call::RelayToSite { dest, .. } => {
                return Err(CallError::UnknownNode(*dest));
            }
            Call::Confirm { .. } => return Err(CallError::Invalid("compare again".into())),
            _ => return Err(CallError::unavailable("this board has no files")),
        })
    }

    fn next_version(&mut self) -> Version {
        self.stamp += 1;
        Version {
            stamp: Stamp(self.stamp),
            node: self.id,
        }
    }

    fn node(&self) -> NodeRef {
        NodeRef {
            id: self.id,
            name: Some("fake".parse().unwrap()),
            endpoint: Some(self.endpoint),
            alive: true,
        }
    }

    fn finger(&self, index: u32) -> Finger {
        Finger {
            index,
            start: self.id.plus_power_of_two(index),
            node: self.node(),
        }
    }

    fn keys(&self) -> KeyView {
        KeyView {
            access: Access::Keyed,
            is_private: false,
            current: KeyName {
                kid: "0011223344556677".into(),
                epoch: 3,
            },
            previous: None,
            next: None,
            window: Duration::ZERO,
            members: 1,
            fingerprint: Fingerprint::Unneeded,
            asking: vec![],
            refused: vec![],
            code: Some(CodeView {
                left: Duration::from_secs(7),
                attempts: 2,
            }),
            revoked: vec![],
            waiting: vec![],
        }
    }

    fn overview(&self) -> Overview {
        Overview {
            id: self.id,
            name: "fake".parse().unwrap(),
            endpoint: self.endpoint,
            cluster_name: "home".parse().unwrap(),
            cluster: Some(Cluster {
                id: ClusterId([7; 16]),
                name: "home".parse().unwrap(),
                copies: 3,
                points: 128,
                mode: RingMode::Full,
            }),
            state: self.state,
            boot: 4,
            uptime: Duration::from_millis(1_500),
            members: self.members.clone(),
            is_private: false,
            activity: Default::default(),
            pair: Default::default(),
            router_misses: None,
            uplink: Default::default(),
            admission: Default::default(),
            revoked_count: 0,
            fingerprint: Fingerprint::Complete(Digits::of(&[1; 32])),
            settled: true,
            successors: vec![self.id],
            predecessor: self.id,
            health: Health {
                items: self.items.len() as u64,
                store: self.store.clone(),
                ..Health::default()
            },
            strong: Default::default(),
            counters: vec![("syncs", 12)],
        }
    }
}

impl Backend for FakeBoard {
    // Boxed, because forwarding recursively runs another fake's service.
    #[allow(refining_impl_trait)]
    fn call(&self, call: Call) -> Pin<Box<dyn Future<Output = Result<Reply, CallError>> + Send>> {
        let this = self.clone();
        Box::pin(async move {
            if let Call::Relay { dest, request } = &call {
                let (unresponsive, other) = {
                    let state = this.state();
                    (
                        state.unresponsive.contains(dest),
                        state.others.get(dest).cloned(),
                    )
                };
                if unresponsive {
                    std::future::pending::<()>().await;
                }
                if let Some(other) = other {
                    return Ok(Reply::Relayed(other.handle_relayed(request.clone()).await));
                }
            }
            this.handle_call(&call)
        })
    }

    /// Returns at once unless `real_sleep` is set, so that timeouts expire quickly in tests. Random
    /// reply delays are skipped too.
    async fn sleep(&self, duration: Duration) {
        let real_sleep = self.state().real_sleep;
        match real_sleep {
            true => tokio::time::sleep(duration).await,
            false => tokio::task::yield_now().await,
        }
    }
}

/// A member with the given id and address.
pub fn member(id: Id, endpoint: SocketAddr, alive: bool) -> MemberView {
    MemberView {
        id,
        name: Some("fake".parse().unwrap()),
        endpoint: Some(endpoint),
        version: Some("0.1.0".into()),
        standing: Standing::Member,
        alive,
        suspect: false,
        for_time: Duration::from_millis(250),
        boot: 4,
        giving_up: None,
        clone: None,
    }
}

/// A fake board that is served on loopback, with the same port for TCP and UDP.
pub struct ServedBoard {
    pub board: FakeBoard,
    pub service: Service,
    pub at: SocketAddr,
    pub frames: mpsc::Receiver<FrameConnection>,
    pub stop: watch::Sender<bool>,
    /// Notifies the event publisher that the board may have changed.
    pub changed: watch::Sender<()>,
}

/// The settings that a test may change before the board is served.
pub struct Setup {
    pub id: Id,
    pub table: Table,
    pub options: Options,
    pub env: Box<dyn FnOnce(&mut Environment)>,
}

impl Default for Setup {
    fn default() -> Self {
        Setup {
            id: Id::of(b"fake"),
            table: roundel::node::method_table(),
            options: Options::new(|_| false),
            env: Box::new(|_| {}),
        }
    }
}

/// Serves a fake board with the default setup.
pub async fn served() -> ServedBoard {
    served_with(Setup::default()).await
}

/// A fake board and its service, without sockets.
pub struct UnservedBoard {
    pub board: FakeBoard,
    pub service: Service,
    /// Notifies the event publisher that the board may have changed.
    pub changed: watch::Sender<()>,
}

/// Creates a fake board and its service. Needs a Tokio runtime for the event publisher.
pub fn unserved(setup: Setup, at: SocketAddr) -> UnservedBoard {
    let board = FakeBoard(Arc::new(Mutex::new(State {
        id: setup.id,
        endpoint: at,
        members: vec![member(setup.id, at, true)],
        items: BTreeMap::new(),
        stamp: 0,
        state: NodeState::Active,
        store: "open".into(),
        unresponsive: BTreeSet::new(),
        others: BTreeMap::new(),
        failure: None,
        calls: Vec::new(),
        real_sleep: false,
    })));
    let (changed, changes) = watch::channel(());
    let mut env = crate::environment::environment(setup.id, at);
    let source = board.clone();
    let state = move || {
        let board = source.clone();
        async move {
            let Ok(Reply::Overview(overview)) = board.call(Call::Overview).await else {
                return None;
            };
            Some(Report::new(overview).into())
        }
    };
    env.publisher = gena::start(state, changes, seeded([2; 32], 0));
    (setup.env)(&mut env);
    let service = service_of(&board, env, setup.table);
    UnservedBoard {
        board,
        service,
        changed,
    }
}

/// Serves a fake board with `setup`.
pub async fn served_with(mut setup: Setup) -> ServedBoard {
    let (tcp, udp) = bind().await;
    let at = tcp.local_addr().unwrap();
    let options = std::mem::replace(&mut setup.options, Options::new(|_| false));
    let UnservedBoard {
        board,
        service,
        changed,
    } = unserved(setup, at);
    let (frames_in, frames) = mpsc::channel(4);
    let (stop, stopped) = watch::channel(false);
    let (posts_in, posts) = mpsc::channel(4);
    let serving = serve(
        tcp,
        service.clone(),
        frames_in,
        Some(posts_in),
        options,
        stopped,
    );
    tokio::spawn(serving);
    tokio::spawn(serve_udp(udp, service.clone(), at, posts));
    ServedBoard {
        board,
        service,
        at,
        frames,
        stop,
        changed,
    }
}

/// Binds a TCP and a UDP socket to the same port.
async fn bind() -> (TcpListener, UdpSocket) {
    loop {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
            return (tcp, udp);
        }
    }
}

/// Handles datagrams strictly in order, so that a test can detect a missing reply from the order of
/// replies.
async fn serve_udp(
    socket: UdpSocket,
    service: Service,
    at: SocketAddr,
    mut posts: mpsc::Receiver<roundel::service::exchange::Post>,
) {
    let mut buffer = vec![0; 65_536];
    loop {
        let received = tokio::select! {
            received = socket.recv_from(&mut buffer) => received,
            Some(post) = posts.recv() => {
                let datagram = post_datagram(&post).unwrap();
                socket.send_to(&datagram, post.to).await.unwrap();
                continue;
            }
        };
        let Ok((length, from)) = received else {
            continue;
        };
        let datagram = Bytes::copy_from_slice(&buffer[..length]);
        let outgoing = handle_datagram(&service, &datagram, from, at).await;
        if let Some(answer) = outgoing.answer {
            socket.send_to(&answer, from).await.unwrap();
        }
        if let Some(post) = outgoing.post {
            let datagram = post_datagram(&post).unwrap();
            socket.send_to(&datagram, post.to).await.unwrap();
        }
    }
}

impl ServedBoard {
    /// Posts JSON to /rpc over TCP.
    pub async fn rpc(&self, body: &str) -> (u16, String) {
        self.post("/rpc", "application/json", body).await
    }

    pub async fn post(&self, path: &str, content_type: &str, body: &str) -> (u16, String) {
        let mut connection = Connection::new(self.at);
        let body = Bytes::copy_from_slice(body.as_bytes());
        let (status, body) = connection
            .post(path, content_type, body, DEADLINE)
            .await
            .unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    pub async fn get(&self, path: &str) -> (u16, String) {
        let (status, body) = Connection::new(self.at).get(path, DEADLINE).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    /// The result of a method that is expected to succeed.
    pub async fn result(&self, method: &str, params: serde_json::Value) -> serde_json::Value {
        let request = serde_json::json!({
            "jsonrpc": "2.0", "method": method, "params": params, "id": 1,
        });
        let (status, body) = self.rpc(&request.to_string()).await;
        let mut answer: serde_json::Value = serde_json::from_str(&body).unwrap();
        assert_eq!(status, 200, "{method}: {body}");
        answer["result"].take()
    }

    /// Calls a method that is expected to fail, and returns the status, code and reason. Panics if
    /// there is no reason.
    pub async fn error(&self, method: &str, params: serde_json::Value) -> (u16, i64, String) {
        let request = serde_json::json!({
            "jsonrpc": "2.0", "method": method, "params": params, "id": 1,
        });
        let (status, body) = self.rpc(&request.to_string()).await;
        parse_error(status, &body)
    }
}

/// The status, code and reason of an error response.
pub fn parse_error(status: u16, body: &str) -> (u16, i64, String) {
    let answer: serde_json::Value = serde_json::from_str(body).unwrap();
    let code = answer["error"]["code"]
        .as_i64()
        .unwrap_or_else(|| panic!("{body}"));
    let reason = answer["error"]["data"]["reason"].as_str();
    let reason = reason.unwrap_or_else(|| panic!("{body} gives no reason"));
    (status, code, reason.to_owned())
}

/// Returns a service on the board, with every front end.
pub fn service_of(board: &FakeBoard, env: Environment, table: Table) -> Service {
    let board = roundel::service::BoardHandle::new(board.clone());
    Service::new(board, env, table, roundel::node::front_ends())
}
