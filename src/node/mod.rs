//! L5: the node assembles a board from its configuration: data directory, identity, sockets, store,
//! driver, service and discovery. It is the only layer that knows them all.
//!
//! Start: the node locks the data directory (or uses one in memory if the disk is not writable),
//! reads the identity and counters, and binds the port. HTTP is served (`/healthz` reports
//! *starting*) while the store opens. Then discovery begins and the `ready` line is printed. Steady
//! state: the node dispatches the driver's reports and discovery's notices. End: a termination
//! signal causes an orderly leave (or a plain stop, if so configured); a second one stops at once.

mod access;
mod address;
mod bind;
mod environment;
pub mod erasure;
mod event;
mod failover;
mod failure;
mod front;
pub mod key_file;
pub mod key_import;
mod main_loop;
mod members;
mod notify;
mod part;
mod process;
mod ready;
mod registry;
mod report;
mod signal;
mod start;
mod strategy;
mod subject;
mod task;
mod usage;
pub mod warning;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use self::strategy::Advisors;
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_base::member::IncarnationId;
use roundel_base::rng::seeded;
use roundel_base::site::PORT_OFFSET;
use roundel_base::sync::{read_lock, write_lock};
use roundel_config::{Config, default_name};
use roundel_etcd::EtcdServer;
use roundel_proto::board::{Board, Settings};
use roundel_proto::keyring::Origin;
use roundel_runtime::alarm::Alarm;
use roundel_runtime::certificate::Issuer;
use roundel_runtime::counters::{self, Counters};
use roundel_runtime::datadir::DataDir;
use roundel_runtime::discovery::{self, Discovery, Notice};
use roundel_runtime::door::{self, FrameConnection};
use roundel_runtime::driver::{Clock, Driver, Handle, Parts, Report};
use roundel_runtime::gena;
use roundel_runtime::http;
use roundel_runtime::httpmu::Httpmu;
use roundel_runtime::keyring;
use roundel_runtime::mdns::{self, Mdns};
use roundel_runtime::owner::Keeper;
use roundel_runtime::privilege;
use roundel_runtime::reception;
use roundel_runtime::store::{Options, Store};
use roundel_runtime::udp::Udp;
use roundel_runtime::update::Images;
use roundel_security::cipher::has_aes_instructions;
use roundel_security::identity::{Identity, Signer};
use roundel_service::front::Resources;

use roundel_service::update::Installer;
use roundel_service::upnp::device;
use roundel_service::web::PRESENTATION_PATH;
use roundel_service::{BoardHandle, Service};
use roundel_wire::description::Description;

pub use failure::RunError;
pub use front::{front_ends, method_table};
pub use process::{RunOptions, run, run_supervised, run_with};

use failure::system;
use members::{MdnsElection, Members};
use part::Parts as OptionalParts;
use process::Process;
use signal::Signals;
use start::Start;
use task::{announce_key, feed_watchdog, hint, send_posts, sync_owner_credential};

/// The release and, after `+`, the build id (`build.rs`), as in `0.3.0+3fa9c1d`.
pub const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "+", env!("ROUNDEL_BUILD_ID"));

/// The capacity of the queue of streams from other boards to the driver.
const STREAMS_WAITING: usize = 64;
/// The capacity of the queue of notices from discovery to the node.
const NOTICES_WAITING: usize = 1_024;
/// The interval at which the supervisor's start timeout is extended until the store is open.
const OPENING_PERIOD: Duration = Duration::from_secs(15);
/// The timeout of each shutdown step, such as announcing that the board stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

fn random<const N: usize>() -> Result<[u8; N], RunError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|_| RunError::NoEntropy)?;
    Ok(bytes)
}

/// The identity and address of this board in the current run.
struct NodeInfo {
    id: Id,
    name: Name,
    counters: Counters,
    seed: [u8; 32],
    endpoint: SocketAddr,
    description: Description,
}

impl NodeInfo {
    fn new(start: &Start, config: &Config, endpoint: SocketAddr, seed: [u8; 32]) -> Self {
        let id = start.identity.id();
        let name = config.name.clone().unwrap_or_else(|| default_name(&id));
        NodeInfo {
            id,
            description: device::describe(&id, &name),
            name,
            counters: start.counters,
            seed,
            endpoint,
        }
    }
}

/// Creates the board's state machine, before its store is open.
fn create_board(
    config: &Config,
    info: &NodeInfo,
    identity: Identity,
    diskless: Option<String>,
    keys: Origin,
    advisors: &Advisors,
) -> Result<(Board, Clock), RunError> {
    let clock = Clock::start();
    let settings = Settings {
        name: info.name.clone(),
        cluster_name: config.cluster.clone(),
        endpoint: info.endpoint,
        boot: info.counters.boot,
        life: IncarnationId(random::<16>()?),
        version: VERSION.to_owned(),
        structure: registry::structure(config.structure, advisors),
        ring_mode: config.ring_mode,
        suspicion: registry::suspicion(config.detector, advisors),
        grace_time: config.grace_time,
        tombstone_age: config.tombstone_age,
        writes_alone: config.writes_alone,
        election: config.consensus,
        diskless,
        keys,
    };
    let rng = seeded(info.seed, 1);
    let board = Board::new(settings, Box::new(identity), clock.now(), rng);
    // The board is told later if its image is not on trial.
    let board = board
        .with_aes_instructions(has_aes_instructions())
        .on_trial();
    Ok((board.with_file_search(), clock))
}

/// Serves every listener until the returned sender is dropped.
fn serve_http(
    listeners: Vec<TcpListener>,
    service: &Service,
    options: reception::Options,
    frames: &mpsc::Sender<FrameConnection>,
    udp: &Arc<Udp>,
) -> watch::Sender<bool> {
    let (stop, stopped) = watch::channel(false);
    let (posts, posted) = mpsc::channel(STREAMS_WAITING);
    tokio::spawn(send_posts(posted, udp.clone()));
    for listener in listeners {
        let options = options.clone();
        let (service, frames, posts) = (service.clone(), frames.clone(), Some(posts.clone()));
        tokio::spawn(door::serve(
            listener,
            service,
            frames,
            posts,
            options,
            stopped.clone(),
        ));
    }
    stop
}

/// The discovery service, once it is running.
type DiscoverySlot = Arc<RwLock<Option<Arc<Discovery>>>>;

/// A running board.
struct Node {
    handle: Handle,
    config: Config,
    info: NodeInfo,
    clock: Clock,
    udp: Arc<Udp>,
    service: Service,
    discovery: DiscoverySlot,
    owner: Arc<Keeper>,
    reports: mpsc::UnboundedReceiver<Report>,
    notices: mpsc::Receiver<Notice>,
    members: Members,
    election: MdnsElection,
    election_at: Option<tokio::time::Instant>,
    /// The earliest time at which a hint makes the board choose its address again.
    address_check_at: tokio::time::Instant,
    gate: Arc<Mutex<http::Gate>>,
    on_link: access::OnLink,
    issuer: Issuer,
    /// Announces the board's name over mDNS, for phones.
    mdns: Option<Mdns>,
    httpmu: Option<Httpmu>,
    _stop_http: watch::Sender<bool>,
}

impl Node {
    // Long function: it assembles the node, one line for each part, in start order.
    async fn start(
        mut config: Config,
        process: &mut Process,
        signals: &mut Signals,
    ) -> Result<(), RunError> {
        let start = Start::new(&config, process)?;
        config.problems.extend_from_slice(&start.problems);
        start::log_problems(&config.problems);
        if !process.is_ready {
            start::print_problems(&config.problems, config.prints_json);
        }
        if let Err(error) = privilege::raise_open_file_limit() {
            tracing::warn!(%error, "cannot raise the limit on open files");
        }
        let (endpoint, listeners, udp) = process.sockets(&config)?;
        if let Some(problem) = bind::port_problem(&config, endpoint) {
            start::log_problems(std::slice::from_ref(&problem));
            config.problems.push(problem);
        }
        let udp = Arc::new(udp);
        privilege::drop_privileges(start.directory.path()).map_err(system(
            "cannot drop \
            privileges",
        ))?;
        let seed = random::<32>()?;
        let info = NodeInfo::new(&start, &config, endpoint, seed);
        let (issuer, terminator) = subject::tls(&start, &config, &info.name)?;
        let store_path = start.directory.store_path();
        let mount = start::store_mount(&store_path);
        let (frames, accepted) = mpsc::channel(STREAMS_WAITING);
        let members = Members::default();
        let gate = members.gate();
        let (reports_in, reports) = mpsc::unbounded_channel();
        let data_path = start.diskless.is_none().then(|| start.directory.path());
        let images = Images::new(Path::new("/"), data_path);
        let options = Options {
            keep_format: images.image().is_some_and(|image| image.trial),
            ..start.store_options()
        };
        let (advisors, inbox) = strategy::advisors();
        let (board, clock) = create_board(
            &config,
            &info,
            start.identity,
            start.diskless,
            start.keys,
            &advisors,
        )?;
        let mut board = board.with_hardware(roundel_runtime::identity::hardware(&start.directory));
        if !options.keep_format {
            board.handle_trial_end();
        }
        let owner = Keeper::new(start.directory.path(), config.owner_code.as_deref())
            .map_err(|_| RunError::NoEntropy)?;
        let alarm = Alarm::new().map_err(system("cannot create a timer"))?;
        let (store_in, store_replies) = mpsc::unbounded_channel();
        let (mut driver, handle) = Driver::new(Parts {
            board,
            clock,
            alarm,
            store: Store::open(&store_path, options, store_in),
            store_replies,
            udp: udp.clone(),
            accepted,
            gate: gate.clone(),
            reports: reports_in,
            keyring: keyring::path(&start.directory),
            owner: owner.clone(),
        });
        if options.keep_format {
            tokio::spawn(task::report_trial_end(images.clone(), handle.clone()));
        }
        if data_path.is_none() {
            let scratch = start.directory.path().join("failing");
            driver
                .open_failing_store(config.data.join("store"), scratch)
                .await;
        }
        driver.use_scripts_beside(process.options.address_file.clone());
        let borrowed = driver.watch_clock(config.guessed_clock.clone());
        let driver = tokio::spawn(driver.run());
        let discovery = Arc::new(RwLock::new(None::<Arc<Discovery>>));
        let health = notify::HealthSource::default();
        let source = health.clone();
        let publisher = gena::start(move || source.read(), handle.changes(), seeded(seed, 2));
        let on_link = access::OnLink::new();
        let sources = environment::Sources {
            discovery: discovery.clone(),
            publisher,
            owner: owner.clone(),
            installer: images,
            program: handle.program(),
            access_policy: access::access_policy(&config, handle.keys(), &on_link, clock, borrowed),
            store_mount: mount,
        };
        let mut environment = environment::build(&config, &info, sources);
        let channels = part::Channels::new(&config);
        channels.connect(&mut environment);
        let service = Service::new(
            BoardHandle::new(handle.clone()),
            environment,
            method_table(),
            front_ends(),
        );
        let slot = discovery.clone();
        let site_port = config
            .site_port
            .unwrap_or(endpoint.port().saturating_add(PORT_OFFSET));
        let resources = Resources {
            identity: &start.document,
            site_address: (bind::address(&config), site_port).into(),
            seed,
            changes: handle.changes(),
            raised: handle.raised(),
            announce: Arc::new(move |device| {
                if let Some(discovery) = &*read_lock(&slot) {
                    discovery.set_shared_device(device);
                }
            }),
        };
        let upkeeps = Vec::from_iter(
            service
                .front_ends()
                .iter()
                .filter_map(|front_end| front_end.start(service.clone(), &resources)),
        );
        drop(resources);
        if !config.etcd {
            EtcdServer::of(&service).disable_etcd();
        }
        let slot = discovery.clone();
        service.report_problem_from(Box::new(move || read_lock(&slot).as_ref()?.problem()));
        health.set(Some(service.clone()));
        drop(advisors);
        tokio::spawn(inbox.serve(service.clone()));
        let mut options = reception::Options::new(members.source());
        terminator.follow(service.imported_certificate());
        terminator.follow_ring(service.failover_state());
        service.failover_state().await_store();
        options.tls = Some(terminator);
        options.zmq = config.zmq;
        options.zre = channels.zre.as_ref().map(|channels| channels.heard.clone());
        let stop_http = serve_http(listeners, &service, options, &frames, &udp);
        let dependencies = part::Dependencies {
            config: &config,
            info: &info,
            service: &service,
            handle: &handle,
            directory: start.directory.path(),
        };
        let optional = OptionalParts::start(dependencies, channels)?;
        let (notices_in, notices) = mpsc::channel(NOTICES_WAITING);
        let mdns = config.mdns.then(|| {
            mdns::start(mdns::Settings {
                name: info.name.to_string(),
                port: info.endpoint.port(),
                path: PRESENTATION_PATH,
            })
        });
        let port = info.endpoint.port();
        let httpmu = config
            .httpmu
            .then(|| Httpmu::start(service.clone(), udp.clone(), port));
        let mut node = Node {
            mdns,
            httpmu,
            handle,
            info,
            clock,
            udp,
            service,
            discovery,
            owner,
            reports,
            notices,
            gate,
            on_link,
            members,
            election: MdnsElection::default(),
            election_at: None,
            address_check_at: tokio::time::Instant::now(),
            issuer,
            _stop_http: stop_http,
            config,
        };
        tokio::spawn(sync_owner_credential(
            node.owner.changes(),
            node.handle.clone(),
        ));
        tokio::spawn(feed_watchdog());
        tokio::spawn(warning::raise_events(node.service.clone(), node.info.id));
        node.wait_for_store().await?;
        start::name_board(
            &start.directory,
            &format!("{} {}\n", node.info.id, node.info.name),
        );
        let ledger = notify::LedgerFile(start.directory.path().join("notifications"));
        node.start_discovery(start.directory, notices_in)?;
        // These tasks hold the service, so they must end before the store can close.
        let mut upkeeps: JoinSet<()> = upkeeps.into_iter().collect();

        let (service, targets) = (node.service.clone(), process.targets.clone());
        upkeeps.spawn(roundel_service::notify::run(service, ledger, targets));
        let raised = node.handle.raised();
        upkeeps.spawn(roundel_service::ownership::run(
            node.service.clone(),
            raised.clone(),
        ));
        upkeeps.spawn(task::keep_files(node.service.clone(), raised));
        upkeeps.spawn(roundel_service::erasure::former::run(node.service.clone()));
        let host = failover::Host {
            address_file: process.options.address_file.clone(),
            has_mdns: node.config.mdns,
            credential: node.owner.changes(),
            issuer: node.issuer.clone(),
        };
        let upkeep = host.start(node.service.clone(), &node.handle);
        let result = node.serve(process, signals).await;
        host.stop(&upkeep);
        drop(upkeeps);

        health.set(None);
        // The identity lives on in the clone, so it neither hands over nor says goodbye.
        if !matches!(result, Err(RunError::ClonedCard { .. })) {
            node.shut_down().await;
        }
        // Dropping the node and the service drops the last handles, so the driver closes the store.
        drop(node);
        optional.stop(SHUTDOWN_TIMEOUT).await;
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, driver).await;
        result
    }

    /// Waits until the store is open; HTTP is served meanwhile. The supervisor's start timeout is
    /// extended as well, since rewriting a store takes minutes.
    async fn wait_for_store(&mut self) -> Result<(), RunError> {
        let mut extend_timer = tokio::time::interval(OPENING_PERIOD);
        loop {
            let report = tokio::select! {
                report = self.reports.recv() => report,
                _ = extend_timer.tick() => {
                    let more = 3 * OPENING_PERIOD.as_micros() as u32;
                    let _ = sd_notify::notify(&[sd_notify::NotifyState::ExtendTimeoutUsec(more)]);
                    continue;
                }
            };
            match report {
                Some(Report::Store(Ok(()))) => return Ok(()),
                Some(Report::Store(Err(error))) => return Err(error.into()),
                Some(report) => {
                    if let Some(error) = self.handle_report(report) {
                        return Err(error);
                    }
                }
                None => return Ok(()),
            }
        }
    }

    fn start_discovery(
        &mut self,
        directory: DataDir,
        notices: mpsc::Sender<Notice>,
    ) -> Result<(), RunError> {
        let mut counters = self.info.counters;
        let settings = discovery::Settings {
            interfaces: self.config.interfaces.clone(),
            ipv6: self.udp.has_v6(),
            http_port: self.info.endpoint.port(),
            cluster: self.config.cluster.clone(),
            node: self.info.id,
            boot: counters.boot,
            bootid: counters.bootid,
            hint: hint(&self.handle, &self.info.id, &self.config.cluster),
            name: self.info.name.clone(),
            description: self.info.description.clone(),
            listen: self.config.ssdp.listen,
            search: self.config.ssdp.search,
            advertise: self.config.ssdp.advertise,
        };
        let next_bootid = move || {
            match counters::next_bootid(&directory, counters) {
                Ok(next) => counters = next,
                Err(error) => {
                    tracing::warn!(%error, "cannot save the BOOTID");
                    counters.bootid = counters.bootid % counters::BOOTID_MAX + 1;
                }
            }
            counters.bootid
        };
        let discovery = discovery::start(settings, self.info.seed, notices, next_bootid)
            .map_err(system("cannot monitor the network interfaces"))?;
        self.set_addresses(&discovery.addresses());
        tokio::spawn(announce_key(
            self.handle.keys(),
            self.discovery.clone(),
            self.info.id,
            self.config.cluster.clone(),
        ));
        *write_lock(&self.discovery) = Some(Arc::new(discovery));
        Ok(())
    }
}
