//! L5: the node composes a board from its configuration: data directory, identity, sockets, store,
//! driver, service and discovery; and it is the only place that knows them all.
//!
//! Start: the directory is locked (one in memory stands in where its medium cannot be written),
//! identity and counters are read, the port is bound, HTTP answers (`/healthz` says *starting*),
//! the store opens, discovery begins, and the `ready` line is printed. Steady state: reports of the
//! driver and notices of discovery are passed on. End: a termination signal is an orderly leave (or
//! a plain stop, if so configured); a second one stops at once.

mod access;
mod bind;
mod errand;
mod event;
mod facts;
mod failure;
pub mod key_file;
mod members;
mod part;
mod process;
mod ready;
mod registry;
mod report;
mod signal;
mod start;
mod strategy;
mod subject;
mod usage;
pub mod warning;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use self::strategy::Advisors;
use roundel_base::call::{Call, Event};
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_base::member::Life;
use roundel_base::rng::seeded;
use roundel_base::sync::write_lock;
use roundel_config::{Config, spoken_name};
use roundel_proto::board::{Board, Settings};
use roundel_proto::keyring::Origin;
use roundel_proto::session;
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
use roundel_service::Service;
use roundel_service::update::Installer;
use roundel_service::upnp::device;
use roundel_service::web::PRESENTATION_PATH;
use roundel_wire::description::Description;

pub use failure::RunError;
pub use process::run;

use errand::{announce_key, feed_watchdog, hint, send_posts, tell_owner};
use failure::system;
use members::{Members, Speaker};
use part::Parts as Beside;
use process::Process;
use signal::Signals;
use start::Start;

/// Streams of other boards that wait for the driver.
const STREAMS_WAITING: usize = 64;
/// Notices of discovery that wait for the node.
const NOTICES_WAITING: usize = 1_024;
/// A board that finds no ring, or whose ring has no fingerprint yet, says that it is ready after
/// this all the same.
const READY_TIME_MAX: Duration = Duration::from_secs(3);
/// Until the store is open, what started this program is asked for patience so often.
const OPENING_PERIOD: Duration = Duration::from_secs(15);
/// A board that stops without leaving has this long to say farewell.
const FAREWELL_TIME: Duration = Duration::from_secs(2);

fn random<const N: usize>() -> Result<[u8; N], RunError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|_| RunError::NoEntropy)?;
    Ok(bytes)
}

/// Who this board is, in this start.
struct Who {
    id: Id,
    name: Name,
    counters: Counters,
    seed: [u8; 32],
    endpoint: SocketAddr,
    description: Description,
}

impl Who {
    fn new(start: &Start, config: &Config, endpoint: SocketAddr, seed: [u8; 32]) -> Self {
        let id = start.identity.id();
        let name = config.name.clone().unwrap_or_else(|| spoken_name(&id));
        Who {
            id,
            description: device::describe(&id, &name),
            name,
            counters: start.counters,
            seed,
            endpoint,
        }
    }
}

/// The machine, before its store is open.
fn board(
    config: &Config,
    who: &Who,
    identity: Identity,
    diskless: Option<String>,
    keys: Origin,
    advisors: &Advisors,
) -> Result<(Board, Clock), RunError> {
    let clock = Clock::start();
    let settings = Settings {
        name: who.name.clone(),
        cluster_name: config.cluster.clone(),
        endpoint: who.endpoint,
        boot: who.counters.boot,
        life: Life(random::<16>()?),
        version: env!("CARGO_PKG_VERSION").to_owned(),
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
    let rng = seeded(who.seed, 1);
    let board = Board::new(settings, Box::new(identity), clock.now(), rng);
    let protocols = session::protocols(has_aes_instructions());
    Ok((board.with_protocols(protocols), clock))
}

/// Serves every listener until the sender that is returned is dropped.
fn serve_http(
    listeners: Vec<TcpListener>,
    service: &Service<Handle>,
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

/// What discovery hears, once it runs.
type Discovering = Arc<RwLock<Option<Arc<Discovery>>>>;

/// A running board.
struct Node {
    handle: Handle,
    config: Config,
    who: Who,
    clock: Clock,
    udp: Arc<Udp>,
    service: Service<Handle>,
    discovery: Discovering,
    owner: Arc<Keeper>,
    reports: mpsc::UnboundedReceiver<Report>,
    notices: mpsc::Receiver<Notice>,
    members: Members,
    speaker: Speaker,
    gate: Arc<Mutex<http::Gate>>,
    on_link: access::OnLink,
    issuer: Issuer,
    /// Tells phones the board's name.
    mdns: Option<Mdns>,
    httpmu: Option<Httpmu>,
    _stop_http: watch::Sender<bool>,
}

impl Node {
    // Long function: it is the composition, a line for each part, in the order of their start.
    async fn start(
        mut config: Config,
        process: &mut Process,
        signals: &mut Signals,
    ) -> Result<(), RunError> {
        let start = Start::new(&config)?;
        config.problems.extend_from_slice(&start.problems);
        start::log(&config.problems);
        if !process.is_ready {
            start::tell(&config.problems);
        }
        if let Err(error) = privilege::raise_files() {
            tracing::warn!(%error, "the limit of open files cannot be raised");
        }
        let (endpoint, listeners, udp) = process.sockets(&config)?;
        if let Some(problem) = bind::moved(&config, endpoint) {
            start::log(std::slice::from_ref(&problem));
            config.problems.push(problem);
        }
        let udp = Arc::new(udp);
        privilege::give_up(start.directory.path()).map_err(system("privileges stay"))?;
        let seed = random::<32>()?;
        let who = Who::new(&start, &config, endpoint, seed);
        let issuer = subject::issuer(&start, &config, &who.name)?;
        let store_path = start.directory.store_path();
        let medium = start::medium(&store_path);
        let (frames, accepted) = mpsc::channel(STREAMS_WAITING);
        let members = Members::default();
        let gate = members.gate();
        let (reports_in, reports) = mpsc::unbounded_channel();
        let kept = start.diskless.is_none().then(|| start.directory.path());
        let images = Images::new(Path::new("/"), kept);
        let options = Options {
            keep_format: images.image().is_some_and(|image| image.trial),
            ..start.store_options()
        };
        let (advisors, asked) = strategy::advisors();
        let (board, clock) = board(
            &config,
            &who,
            start.identity,
            start.diskless,
            start.keys,
            &advisors,
        )?;
        let owner = Keeper::new(start.directory.path(), config.owner_code.as_deref())
            .map_err(|_| RunError::NoEntropy)?;
        let alarm = Alarm::new().map_err(system("no timer can be made"))?;
        let (store_in, store_replies) = mpsc::unbounded_channel();
        let (driver, handle) = Driver::new(Parts {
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
        let driver = tokio::spawn(driver.run());
        let discovery = Arc::new(RwLock::new(None::<Arc<Discovery>>));
        let publisher = gena::start(handle.clone(), handle.changes(), seeded(seed, 2));
        let on_link = access::OnLink::default();
        let sources = facts::Sources {
            discovery: discovery.clone(),
            publisher,
            owner: owner.clone(),
            installer: images,
            program: handle.program(),
            entrance: access::entrance(&config, handle.keys(), &on_link, clock),
            medium,
        };
        let mut facts = facts::gather(&config, &who, sources);
        let ends = part::Ends::new(&config);
        ends.tell(&mut facts);
        let service = Service::new(handle.clone(), facts);
        drop(advisors);
        tokio::spawn(asked.serve(service.clone()));
        let mut options = reception::Options::new(members.source());
        options.tls = Some(issuer.terminator().clone());
        options.zmq = config.zmq;
        options.zre = ends.zre.as_ref().map(|ends| ends.heard.clone());
        let stop_http = serve_http(listeners, &service, options, &frames, &udp);
        let dependencies = part::Dependencies {
            config: &config,
            who: &who,
            service: &service,
            handle: &handle,
            directory: start.directory.path(),
        };
        let beside = Beside::start(dependencies, ends)?;
        let (notices_in, notices) = mpsc::channel(NOTICES_WAITING);
        let mdns = config.mdns.then(|| {
            mdns::start(mdns::Settings {
                name: who.name.to_string(),
                port: who.endpoint.port(),
                path: PRESENTATION_PATH,
            })
        });
        let port = who.endpoint.port();
        let httpmu = config
            .httpmu
            .then(|| Httpmu::start(service.clone(), udp.clone(), port));
        let mut node = Node {
            mdns,
            httpmu,
            handle,
            who,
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
            speaker: Speaker::default(),
            issuer,
            _stop_http: stop_http,
            config,
        };
        tokio::spawn(tell_owner(node.owner.changes(), node.handle.clone()));
        tokio::spawn(feed_watchdog());
        tokio::spawn(warning::tell(node.service.clone(), node.who.id));
        node.store_opens().await?;
        node.discover(start.directory, notices_in)?;
        let result = node.serve(process, signals).await;
        node.farewell().await;
        // The last handles go with the node and the service: then the driver closes the store.
        drop(node);
        beside.stop(FAREWELL_TIME).await;
        let _ = tokio::time::timeout(FAREWELL_TIME, driver).await;
        result
    }

    /// Waits until the store is open; HTTP answers meanwhile. What starts this program is told to
    /// wait as well: a store that has to be written anew takes minutes.
    async fn store_opens(&mut self) -> Result<(), RunError> {
        let mut patience = tokio::time::interval(OPENING_PERIOD);
        loop {
            let report = tokio::select! {
                report = self.reports.recv() => report,
                _ = patience.tick() => {
                    let more = 3 * OPENING_PERIOD.as_micros() as u32;
                    let _ = sd_notify::notify(&[sd_notify::NotifyState::ExtendTimeoutUsec(more)]);
                    continue;
                }
            };
            match report {
                Some(Report::Store(Ok(()))) => return Ok(()),
                Some(Report::Store(Err(error))) => return Err(error.into()),
                Some(report) => {
                    if let Some(error) = self.report(report) {
                        return Err(error);
                    }
                }
                None => return Ok(()),
            }
        }
    }

    fn discover(
        &mut self,
        directory: DataDir,
        notices: mpsc::Sender<Notice>,
    ) -> Result<(), RunError> {
        let mut counters = self.who.counters;
        let settings = discovery::Settings {
            interfaces: self.config.interfaces.clone(),
            ipv6: self.udp.has_v6(),
            http_port: self.who.endpoint.port(),
            cluster: self.config.cluster.clone(),
            node: self.who.id,
            boot: counters.boot,
            bootid: counters.bootid,
            hint: hint(&self.handle, &self.who.id, &self.config.cluster),
            name: self.who.name.clone(),
            description: self.who.description.clone(),
            listen: self.config.ssdp.listen,
            search: self.config.ssdp.search,
            advertise: self.config.ssdp.advertise,
        };
        let next_bootid = move || {
            match counters::next_bootid(&directory, counters) {
                Ok(next) => counters = next,
                Err(error) => {
                    tracing::warn!(%error, "the BOOTID could not be kept");
                    counters.bootid = counters.bootid % counters::BOOTID_MAX + 1;
                }
            }
            counters.bootid
        };
        let discovery = discovery::start(settings, self.who.seed, notices, next_bootid)
            .map_err(system("the network interfaces cannot be watched"))?;
        self.addresses(&discovery.addresses());
        tokio::spawn(announce_key(
            self.handle.keys(),
            self.discovery.clone(),
            self.who.id,
            self.config.cluster.clone(),
        ));
        *write_lock(&self.discovery) = Some(Arc::new(discovery));
        Ok(())
    }

    /// The node's own loop, until it has departed.
    async fn serve(
        &mut self,
        process: &mut Process,
        signals: &mut Signals,
    ) -> Result<(), RunError> {
        let mut stopping = false;
        let mut waiting = true;
        let belated = tokio::time::sleep(READY_TIME_MAX);
        tokio::pin!(belated);
        let mut belongs = self.belongs().await;
        let service = self.service.clone();
        tokio::spawn(async move { service.note_event("pre_activate", None, 0).await });
        loop {
            if waiting && belongs && !self.draws_digits().await {
                waiting = false;
                self.ready(process).await;
            }
            tokio::select! {
                () = &mut belated, if waiting => {
                    waiting = false;
                    self.ready(process).await;
                }
                report = self.reports.recv() => match report {
                    Some(Report::Event(Event::Departed)) if stopping => {
                        self.service.after_leaving().await;
                        return Ok(());
                    }
                    Some(report) => {
                        belongs |=
                            matches!(report, Report::Event(Event::Founded(_) | Event::Joined(_)));
                        if let Some(error) = self.report(report) {
                            return Err(error);
                        }
                    }
                    None => return Ok(()),
                },
                Some(notice) = self.notices.recv() => self.notice(notice),
                () = signals.next() => {
                    if stopping || !self.config.leaves() {
                        return Ok(());
                    }
                    stopping = true;
                    tracing::info!("leaving; a second signal stops at once");
                    let _ = sd_notify::notify(&[sd_notify::NotifyState::Stopping]);
                    let (service, handle) = (self.service.clone(), self.handle.clone());
                    let time_max = self.config.leave_timeout;
                    tokio::spawn(async move {
                        service.before_leaving().await;
                        handle.stop(time_max);
                    });
                }
            }
        }
    }

    async fn farewell(&mut self) {
        // A board that has left has nothing to pass on. One that cannot answer goes all the same.
        let pause = self.handle.call(Call::Pause);
        let _ = tokio::time::timeout(FAREWELL_TIME, pause).await;
        if let Some(mdns) = &self.mdns {
            let _ = tokio::time::timeout(FAREWELL_TIME, mdns.stop()).await;
        }
        let discovery = write_lock(&self.discovery).take();
        if let Some(discovery) = discovery.and_then(Arc::into_inner) {
            let _ = tokio::time::timeout(FAREWELL_TIME, discovery.stop()).await;
        }
    }
}
