//! L3: turns client requests into calls on the board, and its replies into responses.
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
//! The entry points return boxed futures. The body of an `async fn` would be compiled again in each
//! crate that awaits it.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`http`] | authentication, checks and routing of requests; health and metrics |
//! | `rpc` | JSON-RPC documents, their destinations, and retries |
//! | [`method`] | the rows, parameters and results of JSON-RPC methods |
//! | [`call`] | the typed entry: authorisation, request counter, audit log, triggers |
//! | [`quota`] | limits on memory and work, for each source address and in total |
//! | `backup` | the backups in the ring, and whether they can run |
//! | [`follow`] | the current values below a prefix, and then their changes |
//! | [`reading`] | the history of keys: its settings, queries and removal |
//! | `notify` | notifications of problems |
//! | [`front`] | what a front end registers |
//! | [`upnp`] | UPnP: the table of actions, SOAP control, GENA subscriptions |
//! | [`web`] | the web page and its event feed |
//! | [`owner`] | claiming the board, and the owner's password and sessions |
//! | [`ownership`] | how a ring gets an owner, and what it then shows to the LAN |
//! | `failover` | the address, certificate and sessions that move between boards |
//! | `certificate` | the TLS certificate that the owner has imported |
//! | [`update`] | the interface to the installer of image updates |
//! | [`machine`] | the interface to the image's scripts: hardware, disks and power |
//! | `erasure` | the checks and the leave before a board is erased, and which former boards are |
//! | [`program`] | the owner's scripts, rules, routes, aliases and devices |
//! | `cause` | the reason why a script runs |
//! | `registry` | the in-memory key-value map for scripts |
//! | `dry_run` | the changes that a dry run records instead of applying them |
//! | [`exchange`] | HTTP requests and responses as plain values |
//! | [`stream`] | HTTP requests and responses whose bodies come in pieces |
//! | [`duplex`] | responses over HTTP/2, which end with trailers |
//! | `file` | what the front ends for files share: rights, limits, uploads, downloads |
//! | [`address`] | parsing of the addresses in requests |
//! | `principal` | the authenticated sender of a request |
//! | `context` | the context of a call: its caller, and the script runs that led to it |
//! | `failure` | errors as JSON-RPC codes |
//! | `health` | the one list of the ring's problems, and its verdict |
//! | `setting` | the ring's settings as types |
//! | [`journal`] | the ring's recent events |
//! | [`relay`] | the interface to the message log |
//! | [`zre`] | the interface to the ZRE peers |

pub mod address;
mod backend;
pub mod backup;
pub mod call;
mod cause;
pub mod certificate;
pub mod context;
mod dry_run;
pub mod duplex;
pub mod erasure;
pub mod exchange;
pub mod failover;
mod failure;
pub mod file;
pub mod follow;
pub mod front;
pub mod health;
pub mod http;
pub mod journal;
pub mod machine;
pub mod method;
mod migrate;
pub mod notify;
pub mod owner;
pub mod ownership;
pub mod principal;
pub mod program;
pub mod quota;
pub mod reading;
mod registry;
pub mod relay;
pub mod rpc;
pub mod setting;
pub mod stream;
pub mod update;
pub mod upnp;
pub mod web;
pub mod zre;

use std::collections::BTreeSet;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use serde_json::value::RawValue;
use tokio::sync::watch;

pub use backend::{Backend, BoardHandle, Topic};
pub use failure::Failure;
pub use file::keep_histories;

use roundel_base::call::{Call, CallError, MemberView, Overview, Reply};
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;
use roundel_base::mount::Mount;
use roundel_base::problem::StartupProblem;
use roundel_base::program::Program;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::sync::lock;
use roundel_proto::gena::{Granted, Refused, SubscribeRequest};
use roundel_script::Engine;
use roundel_wire::ssdp::ConfigId;

use http::caller::AccessPolicy;
use journal::Journal;
use method::{Method, Table};
use program::device::DeviceClient;
use roundel_proto::admission::Admission;
use web::feed::Feed;

/// Returns the board's UPnP description for the local address at which it was requested.
pub type DescriptionSource = Arc<dyn Fn(SocketAddr) -> Bytes + Send + Sync>;
/// Returns the boards known to discovery: cluster name, id and address.
pub type DiscoverySource = Arc<dyn Fn() -> Vec<(Name, Id, SocketAddr)> + Send + Sync>;
/// Returns the resident memory of the process in bytes, if the system reports it.
pub type MemorySource = Arc<dyn Fn() -> Option<u64> + Send + Sync>;

/// Returns the bytes that the process has written to storage, if the system reports them.
pub type WrittenSource = Arc<dyn Fn() -> Option<u64> + Send + Sync>;
/// The pending response to a GENA subscription request.
pub type SubscribeFuture = Pin<Box<dyn Future<Output = Result<Granted, Refused>> + Send>>;
/// Passes a subscription request to the GENA publisher, which holds the subscriptions.
pub type Publisher =
    Arc<dyn Fn(SubscribeRequest, upnp::Subscriber) -> SubscribeFuture + Send + Sync>;

/// The environment of a service: values that are constant while the board runs, and sources of the
/// values that change.
#[derive(Clone)]
pub struct Environment {
    /// The id of this board.
    pub id: Id,
    /// The name of this board.
    pub name: Name,
    /// The software version.
    pub version: String,
    /// The board's HTTP address, used for the `from` of ring messages and for the Host check.
    pub endpoint: SocketAddr,
    /// The cluster name.
    pub cluster_name: Name,
    /// The persistent boot counter.
    pub boot: u64,
    /// The configuration as returned by `get_node_config`. Contains no secrets.
    pub config: Box<RawValue>,
    /// Problems found at startup. They are reported until the next start.
    pub problems: Arc<[StartupProblem]>,
    /// The mount that holds the store, or `None` if the system does not report it.
    pub medium: Option<Mount>,
    /// Host names that clients may use besides the board's addresses: those in its certificate.
    pub hosts: Vec<String>,
    /// Produces `/description.xml`.
    pub description_xml: DescriptionSource,
    /// The configId of the UPnP descriptions.
    pub config_id: ConfigId,
    /// The SERVER header: `OS/version UPnP/1.1 roundel/version`.
    pub server: String,
    /// Receives GENA subscription requests.
    pub publisher: Publisher,
    /// Stores the owner's credential and sessions.
    pub owner: Arc<dyn owner::OwnerStore>,
    /// Installs image updates.
    pub installer: Arc<dyn update::Installer>,
    /// Sends requests to the ZRE peers.
    pub peers: zre::Peers,
    /// The message log.
    pub log: relay::Log,
    /// The discovered boards, for `get_network_state`.
    pub discovered: DiscoverySource,
    /// Resident memory, for `get_node_stats`.
    pub memory_bytes: MemorySource,
    /// Bytes written to storage, for `get_node_stats`.
    pub written_bytes: WrittenSource,
    /// The ring's program: its scripts, rules and other definitions.
    pub program: watch::Receiver<Arc<Program>>,
    /// The script engine.
    pub engine: Arc<dyn Engine>,
    /// The client through which scripts reach devices.
    pub devices: Arc<dyn DeviceClient>,
    /// Recent events.
    pub journal: Arc<Journal>,
    /// The access policy.
    pub entrance: AccessPolicy,
    /// Whether responses carry a vector timestamp (`vts`).
    pub has_vector_clock: bool,
    /// Mean delay of replies to ring messages, in milliseconds; 0 for no delay.
    pub reply_delay_mean_ms: u64,
    /// Random seed for the reply delay, the choice of a random board and the RND1 challenge secret.
    pub seed: [u8; 32],
}

/// The rows of the core's methods, one list for each file.
const METHODS: &[&[Method]] = &[
    method::ring::METHODS,
    method::bucket::METHODS,
    method::merge::METHODS,
    method::transaction::METHODS,
    follow::METHODS,
    reading::METHODS,
    reading::query::METHODS,
    method::strong::METHODS,
    file::method::METHODS,
    file::bucket::METHODS,
    file::path::METHODS,
    file::history::method::METHODS,
    file::history::undo::METHODS,
    backup::method::METHODS,
    method::state::METHODS,
    method::stats::METHODS,
    method::key::METHODS,
    setting::separate::METHODS,
    method::update::METHODS,
    method::machine::METHODS,
    erasure::METHODS,
    erasure::former::METHODS,
    method::check::METHODS,
    failover::method::METHODS,
    method::health::METHODS,
    notify::method::METHODS,
    method::peer::METHODS,
    method::message::METHODS,
    program::method::METHODS,
    program::show::METHODS,
    program::job::METHODS,
    program::delay::METHODS,
    program::registry::METHODS,
    program::credential::METHODS,
    program::exposure::METHODS,
    ownership::published::METHODS,
    program::hook::METHODS,
    program::link::METHODS,
    program::s3_key::METHODS,
    failover::authority::METHODS,
    program::certificate::METHODS,
    program::label::METHODS,
    method::openrpc::METHODS,
];

/// Returns the methods of the core and of these front ends.
pub fn method_table(front_ends: &front::FrontEnds) -> Table {
    let theirs = front_ends.iter().flat_map(front::FrontEnd::methods);
    Table::of(METHODS.iter().chain(theirs).copied().flatten())
}

/// Handles client requests for one board.
#[derive(Clone)]
pub struct Service {
    board: BoardHandle,
    shared: Arc<Shared>,
    /// The ticket of the request that this clone serves; `None` for the board's own work.
    ticket: Option<Arc<quota::Ticket>>,
}

type ProblemSource = Box<dyn Fn() -> Option<String> + Send + Sync>;

struct Shared {
    env: Environment,
    table: Table,
    front_ends: front::FrontEnds,
    rpc: rpc::RpcState,
    rng: Mutex<Rng>,
    feed: Feed,
    quota: Arc<quota::Quota>,
    watches: call::watches::Watches,
    admission: Mutex<Admission>,

    scripts: program::ScriptState,
    certificate: Arc<certificate::Imported>,
    failover: Arc<failover::FailoverState>,
    erasure: erasure::ErasureState,
    former: erasure::former::FormerState,
    ownership: ownership::OwnershipState,
    files: file::FileState,
    readings: reading::ReadingState,
    backups: backup::BackupState,
    notify: notify::NotifyState,
    health: Mutex<health::HealthState>,
    /// The id and name of this board as JSON, for scripts.
    me: Arc<str>,
    /// Describes a problem of the network, if there is one.
    network_problem: std::sync::OnceLock<ProblemSource>,
}

impl Service {
    /// Creates a service with the given methods and front ends.
    pub fn new(
        board: BoardHandle,
        env: Environment,
        table: Table,
        front_ends: front::FrontEnds,
    ) -> Self {
        Service {
            board,
            shared: Arc::new(Shared {
                rng: Mutex::new(seeded(env.seed, 0)),
                admission: Mutex::new(http::caller::admission(&env)),
                rpc: rpc::RpcState::new(&env),
                scripts: program::ScriptState::default(),
                certificate: Arc::new(certificate::Imported::new(env.program.clone())),
                failover: Arc::new(failover::FailoverState::new(env.program.clone())),
                erasure: Default::default(),
                former: Default::default(),
                ownership: Default::default(),
                files: file::FileState::default(),
                readings: Default::default(),
                backups: Default::default(),
                notify: Default::default(),
                health: Mutex::default(),
                me: serde_json::json!({"id": env.id, "name": env.name})
                    .to_string()
                    .into(),
                env,
                table,
                front_ends,

                feed: Feed::default(),
                network_problem: Default::default(),
                quota: Arc::default(),
                watches: Default::default(),
            }),
            ticket: None,
        }
    }

    /// Returns the environment that the service was created with.
    pub fn env(&self) -> &Environment {
        &self.shared.env
    }

    /// Sets the source of the problem that only the node knows.
    pub fn report_problem_from(&self, source: ProblemSource) {
        self.shared.network_problem.get_or_init(|| source);
    }

    /// Returns the imported certificate, for the TLS server.
    pub fn imported_certificate(&self) -> &Arc<certificate::Imported> {
        &self.shared.certificate
    }

    /// Returns the state of the failover, for the TLS server and the node.
    pub fn failover_state(&self) -> &Arc<failover::FailoverState> {
        &self.shared.failover
    }

    pub fn now(&self) -> roundel_base::time::Now {
        (self.env().entrance.now)()
    }

    /// Returns the method table.
    pub fn table(&self) -> &Table {
        &self.shared.table
    }

    /// Sleeps for `duration` on the board's clock.
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + '_ {
        self.board.sleep(duration)
    }

    /// Returns the state of the board. For its problems, use `Service::health`.
    pub async fn overview(&self) -> Result<Box<Overview>, CallError> {
        match self.board.call(Call::Overview).await? {
            Reply::Overview(overview) => Ok(overview),
            _ => Err(CallError::Internal("the board returned no overview".into())),
        }
    }

    /// Returns the online boards of the ring, including this one.
    pub async fn online_boards(&self) -> BTreeSet<Id> {
        let overview = self.overview().await.ok();
        let members = overview.iter().flat_map(|overview| &overview.members);
        let online = members.filter(|it| it.alive && it.standing.belongs());
        online.map(|it| it.id).chain([self.env().id]).collect()
    }

    /// Returns the board, on which calls run without any check of rights.
    pub fn board(&self) -> &BoardHandle {
        &self.board
    }

    fn health(&self) -> health::Health<'_> {
        health::Health::new(self, &self.shared.health)
    }

    fn failover(&self) -> failover::Failover<'_> {
        failover::Failover::new(self)
    }

    fn ownership(&self) -> ownership::Ownership<'_> {
        ownership::Ownership(self)
    }

    /// Returns the keys that unauthenticated clients may read.
    pub fn publication(&self) -> ownership::Publication<'_> {
        ownership::Publication(self)
    }

    fn settings(&self) -> setting::Settings<'_> {
        setting::Settings(self)
    }

    fn former(&self) -> erasure::former::Former<'_> {
        erasure::former::Former::new(self)
    }

    fn backups(&self) -> backup::Backups<'_> {
        backup::Backups::new(self, &self.shared.backups)
    }

    fn notifier(&self) -> notify::Notifier<'_> {
        notify::Notifier::new(self, &self.shared.notify)
    }

    /// Returns a random duration between zero and `max`.
    pub fn jitter(&self, max: Duration) -> Duration {
        max.mul_f64(self.rng().random())
    }

    pub fn rng(&self) -> MutexGuard<'_, Rng> {
        lock(&self.shared.rng)
    }
}

/// Returns the output of `work`, or `None` if `timeout` completes first.
pub async fn race<T>(
    work: impl Future<Output = T>,
    timeout: impl Future<Output = ()>,
) -> Option<T> {
    match select(pin!(work), pin!(timeout)).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}

/// Waits for a signal of a sender that outlives the receiver.
pub async fn wait(signals: &mut watch::Receiver<()>) {
    let _ = signals.changed().await;
}

/// Returns the online members other than this board.
fn online_others(overview: &Overview) -> impl Iterator<Item = &MemberView> {
    let members = overview.members.iter();
    members.filter(|it| it.alive && it.id != overview.id)
}
