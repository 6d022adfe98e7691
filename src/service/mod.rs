//! L3: requests to calls on the board, and back.
//!
//! A [`Service`] answers all requests of clients, over HTTP and HTTPU: JSON-RPC at `/rpc` and
//! `/jsonrpc`, ring messages at `/chord`, health, metrics, the page, and UPnP (descriptions, SOAP,
//! GENA). It owns no socket, file or clock. A request is a value ([`exchange::Request`]). So is the
//! answer, with the work that it leaves to the runtime: a wait, or a reply to another address. The
//! state of the ring comes from a [`Backend`]. [`http::caller`] identifies the sender once, before
//! the request is routed.
//!
//! A JSON-RPC request passes `http/caller` → `http/route` → `rpc/` → `rpc/destination` (which board
//! runs it) → `method/` (the table) → `call/`. A front end for another protocol enters at
//! [`Service::execute`] instead, with typed values.
//!
//! | Module | |
//! |---|---|
//! | [`http`] | authentication, checks and routing of requests; health and metrics |
//! | `rpc/`, [`method`] | JSON-RPC documents and their destinations; the table of methods |
//! | [`upnp`] | UPnP: its table of actions, SOAP, GENA |
//! | [`web`], [`owner`], [`update`] | the page and its feed; its owner; updates of the image |
//! | [`call`], [`quota`] | the typed entry: rights, counter, audit, triggers; limits per source |
//! | [`program`], `cause`, `registry`, `dry` | scripts: their causes, memory and dry runs |
//! | [`exchange`], [`address`] | requests and answers as values; addresses in them |
//! | `visitor`, `asker` | the authenticated sender; the context of its calls |
//! | `failure`, `words` | errors as JSON-RPC codes; messages for people |
//! | [`journal`], [`relay`], [`zre`] | recent events; the message log; ZRE peers |

pub mod address;
mod asker;
pub mod call;
mod cause;
mod dry;
pub mod exchange;
mod failure;
pub mod http;
pub mod journal;
pub mod method;
pub mod owner;
pub mod program;
pub mod quota;
mod registry;
pub mod relay;
mod rpc;
pub mod update;
pub mod upnp;
mod visitor;
pub mod web;
mod words;
pub mod zre;

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use serde_json::value::RawValue;
use tokio::sync::watch;

pub use failure::Failure;

use roundel_base::call::{Call, CallError, Overview, Reply};
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;
use roundel_base::mount::Mount;
use roundel_base::problem::Problem;
use roundel_base::program::Program;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::sync::lock;
use roundel_proto::clock::lamport::Lamport;
use roundel_proto::clock::vector::Vector;
use roundel_proto::gena::{Ask, Granted, Refused};
use roundel_script::Engine;
use roundel_wire::jsonrpc::{BOARDS_MAX, Stamps};
use roundel_wire::ssdp::ConfigId;

use http::caller::Entrance;
use journal::Journal;
use method::Table;
use program::device::Speaker;
use roundel_proto::admission::Admission;
use web::feed::Feed;

/// The board behind a service. The driver's handle implements this, and so do tests.
pub trait Backend: Clone + Send + Sync + 'static {
    /// Has the board carry out a call. Every call ends within the limits of `base/limit.rs`.
    fn call(&self, call: Call) -> impl Future<Output = Result<Reply, CallError>> + Send;

    /// Waits for that long. It bounds the wait for other boards.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send;
}

/// What a board's own description is made of, by the local address it was asked at.
pub type DescriptionSource = Arc<dyn Fn(SocketAddr) -> Bytes + Send + Sync>;
/// The boards discovery hears of: cluster, id, address.
pub type DiscoverySource = Arc<dyn Fn() -> Vec<(Name, Id, SocketAddr)> + Send + Sync>;
/// Resident bytes of the process, when the system tells.
pub type MemorySource = Arc<dyn Fn() -> Option<u64> + Send + Sync>;

/// Bytes the process has had written to storage since its start, when the system tells.
pub type WrittenSource = Arc<dyn Fn() -> Option<u64> + Send + Sync>;
/// The answer to a subscriber, when it is there.
pub type Granting = Pin<Box<dyn Future<Output = Result<Granted, Refused>> + Send>>;
/// Whoever keeps the subscriptions to events.
pub type Publisher = Arc<dyn Fn(Ask) -> Granting + Send + Sync>;

/// Facts that do not change while the board runs, and the sources of those that do.
#[derive(Clone)]
pub struct Facts {
    /// This board.
    pub id: Id,
    /// What people call it.
    pub name: Name,
    /// The software's version.
    pub version: String,
    /// Its HTTP address; for the `from` of ring messages and the Host check.
    pub endpoint: SocketAddr,
    /// Its cluster's name.
    pub cluster_name: Name,
    /// Durable count of starts.
    pub boot: u64,
    /// The configuration, for get_node_config; holds no secret.
    pub config: Box<RawValue>,
    /// Problems of its start; they last until the next one.
    pub problems: Arc<[Problem]>,
    /// The mount of its store; none when the system does not tell.
    pub medium: Option<Mount>,
    /// Host names a client may use besides our addresses: those of the board's certificate.
    pub hosts: Vec<String>,
    /// `/description.xml`.
    pub description_xml: DescriptionSource,
    /// The configId of the descriptions.
    pub config_id: ConfigId,
    /// SERVER: OS/version UPnP/1.1 roundel/version.
    pub server: String,
    /// Where subscribers' requests go.
    pub publisher: Publisher,
    /// Who keeps the owner's credential.
    pub owner: Arc<dyn owner::Desk>,
    /// Who takes updates of the image.
    pub installer: Arc<dyn update::Installer>,
    /// Whoever speaks with ZRE peers.
    pub peers: zre::Peers,
    /// The message log.
    pub log: relay::Log,
    /// For get_network_state.
    pub discovered: DiscoverySource,
    /// For get_node_stats.
    pub memory_bytes: MemorySource,
    /// For get_node_stats.
    pub written_bytes: WrittenSource,
    /// What is defined in this ring.
    pub program: watch::Receiver<Arc<Program>>,
    /// What runs scripts.
    pub engine: Arc<dyn Engine>,
    /// What speaks to devices for them.
    pub devices: Arc<dyn Speaker>,
    /// What happened lately.
    pub journal: Arc<Journal>,
    /// Who may come in.
    pub entrance: Entrance,
    /// Answers tell what this board knew of others (`vts`).
    pub has_vector_clock: bool,
    /// Mean delay of replies to ring messages, milliseconds; 0: none.
    pub reply_delay_mean_ms: u64,
    /// Of the reply delay and of the choice of a random board.
    pub seed: [u8; 32],
}

/// Answers requests for one board.
#[derive(Clone)]
pub struct Service<B> {
    board: B,
    shared: Arc<Shared>,
    /// The request that this clone works for; none: the board's own work.
    ticket: Option<Arc<quota::Ticket>>,
}

struct Shared {
    facts: Facts,
    table: Table,
    clock: Mutex<Lamport>,
    /// None: the owner wants no vector time.
    vector: Option<Mutex<Vector>>,
    rng: Mutex<Rng>,
    feed: Feed,
    quota: Arc<quota::Quota>,
    watches: call::watches::Watches,
    admission: Mutex<Admission>,
    retries: Mutex<rpc::retry::Retries>,
    desk: program::Desk,
    /// JSON: this board, as scripts see it.
    me: Arc<str>,
}

impl<B: Backend> Service<B> {
    /// A service with the product's methods.
    pub fn new(board: B, facts: Facts) -> Self {
        Service::with_table(board, facts, Table::standard())
    }

    /// A service with these methods.
    pub fn with_table(board: B, facts: Facts, table: Table) -> Self {
        let vector = Vector::new(facts.id, facts.boot, BOARDS_MAX);
        let vector = facts.has_vector_clock.then(|| Mutex::new(vector));
        Service {
            board,
            shared: Arc::new(Shared {
                rng: Mutex::new(seeded(facts.seed, 0)),
                admission: Mutex::new(http::caller::admission(&facts)),
                retries: Mutex::default(),
                desk: program::Desk::default(),
                me: serde_json::json!({"id": facts.id, "name": facts.name})
                    .to_string()
                    .into(),
                facts,
                table,
                clock: Mutex::default(),
                vector,
                feed: Feed::default(),
                quota: Arc::default(),
                watches: Default::default(),
            }),
            ticket: None,
        }
    }

    /// What the service was made with.
    pub fn facts(&self) -> &Facts {
        &self.shared.facts
    }

    /// The methods.
    pub fn table(&self) -> &Table {
        &self.shared.table
    }

    /// Waits by the board's clock.
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + '_ {
        self.board.sleep(duration)
    }

    async fn overview(&self) -> Result<Box<Overview>, CallError> {
        match self.board.call(Call::Overview).await? {
            Reply::Overview(mut overview) => {
                overview.health.troubles.extend(self.names_unknown());
                let unreadable = self.definitions_unreadable(&overview.outdated);
                overview.health.troubles.extend(unreadable);
                Ok(overview)
            }
            _ => Err(CallError::Internal("the board answered no overview".into())),
        }
    }

    /// The Lamport clock; a panic elsewhere leaves it as good as it was.
    fn clock(&self) -> MutexGuard<'_, Lamport> {
        lock(&self.shared.clock)
    }

    fn vector(&self) -> Option<MutexGuard<'_, Vector>> {
        let vector = self.shared.vector.as_ref()?;
        Some(lock(vector))
    }

    /// The vector time of something that happens here now.
    fn tick(&self) -> Option<Stamps> {
        self.vector().map(|mut vector| vector.tick().clone())
    }

    /// A random part of that time.
    pub fn moment(&self, max: Duration) -> Duration {
        max.mul_f64(self.rng().random())
    }

    fn rng(&self) -> MutexGuard<'_, Rng> {
        lock(&self.shared.rng)
    }
}

/// The first future's output, or none when the second ends before it.
async fn race<T>(work: impl Future<Output = T>, bound: impl Future<Output = ()>) -> Option<T> {
    let (mut work, mut bound) = (pin!(work), pin!(bound));
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => bound.as_mut().poll(context).map(|()| None),
    })
    .await
}

#[doc(hidden)]
pub use {http::caller, upnp::control, upnp::device};
