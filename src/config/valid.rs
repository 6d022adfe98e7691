//! The validated configuration, on which the rest of the program relies.
//!
//! A board needs no file and no flags: [`Config::new`] has the defaults.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use roundel_base::access::Scope;
use roundel_base::endpoint::Name;
use roundel_base::limit;
use roundel_base::member::RingMode;
use roundel_base::problem::StartupProblem;
use roundel_base::strong::Election;

/// The default port. If it is in use, the board takes the next free one.
pub const PORT_DEFAULT: u16 = 38_400;
/// The port of ZRE's beacons (ZeroMQ RFC 36).
pub const ZRE_PORT_DEFAULT: u16 = 5_670;
/// The default cluster name.
pub const CLUSTER_DEFAULT: &str = "roundel";

/// All settings of a board, fixed before it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The board's name; `None` uses the [`default_name`](fn@super::default_name) of its id.
    pub name: Option<Name>,
    /// The cluster name. Only boards with the same one form a ring.
    pub cluster: Name,
    /// The directory of the store and the identity key.
    pub data: PathBuf,
    /// The interfaces to use; if empty, every one that looks like a LAN.
    pub interfaces: Vec<String>,
    /// The TCP and UDP port; `None` is [`PORT_DEFAULT`] or the next free one.
    pub port: Option<u16>,
    /// The port for sites. `None` for the board's port plus 80.
    pub site_port: Option<u16>,
    /// The address to listen on; `None` is all addresses.
    pub bind_addr: Option<IpAddr>,
    /// Host names that clients may use, besides literal addresses and the board's own names. Lower
    /// case.
    pub hosts: Vec<String>,
    /// Whether the ring has no cluster key, so that anybody on the LAN may join, read and write.
    pub open: bool,
    /// The file that the cluster key is read from at startup; `None` is the one in the data
    /// directory, if any.
    pub key_file: Option<PathBuf>,
    /// The access scope of root and the board's own user, on the board and without credentials.
    pub loopback: Scope,
    /// The file sets `loopback`, which then applies to every account on the board.
    pub loopback_is_for_all: bool,
    /// Whether SOAP actions may make changes.
    pub soap_writes: bool,
    /// Whether to answer mDNS for `NAME.local` and `roundel.local`, and direct port 80 to the web
    /// page.
    pub mdns: bool,
    /// Whether to answer multicast HTTP requests, which go to all boards of the cluster at once.
    pub httpmu: bool,
    /// Whether to serve ZeroMQ clients on the board's port.
    pub zmq: bool,
    /// Whether to serve etcd's API on the board's port: gRPC and the JSON gateway.
    pub etcd: bool,
    /// The routing strategy.
    pub structure: Structure,
    /// The ring mode, if this board founds the ring.
    pub ring_mode: RingMode,
    /// Whether replies include this board's vector timestamp (`vts`).
    pub vector_clock: bool,
    /// The election algorithm that this board uses as a candidate for leader of the strong keys.
    pub consensus: Election,
    /// The failure detector.
    pub detector: Suspicion,
    /// A board that has been offline this long is removed, if a majority of the roster votes for
    /// it.
    pub grace_time: Duration,
    /// The reaction to SIGTERM.
    pub on_terminate: OnTerminate,
    /// The timeout for the handoff, after which the board stops anyway.
    pub leave_timeout: Duration,
    /// Whether the remaining board of a ring of two accepts writes on its own.
    pub writes_alone: bool,
    /// Whether this board runs the ring's JavaScript definitions.
    pub scripts: bool,
    /// How long every board must have confirmed a tombstone before it is collected.
    pub tombstone_age: Duration,
    /// The mean of the exponentially distributed reply delay; zero disables it.
    pub reply_delay_mean: Duration,
    /// The settings for discovery.
    pub ssdp: SsdpConfig,
    /// The settings for ZRE peers.
    pub zre: ZreConfig,
    /// The settings for the message log.
    pub relay: RelayConfig,
    /// The settings for logging.
    pub log: LogConfig,
    /// Whether the board starts even if its cluster key is unusable.
    pub tolerant: bool,
    /// Whether a board without a cluster key pairs. Otherwise it generates a key that it shares
    /// with no other board by itself.
    pub pairs: bool,
    /// The problems found while loading this configuration; only with `tolerant`.
    pub problems: Vec<StartupProblem>,
    /// While this file exists the wall clock is only a guess, because it stood still while the
    /// power was off.
    pub guessed_clock: Option<PathBuf>,
    /// Standard output carries JSON lines instead of text.
    pub prints_json: bool,
    /// The file with the owner code, on the SD card that this board runs from.
    pub owner_code: Option<PathBuf>,
}

/// The settings for discovering other boards over SSDP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SsdpConfig {
    /// Whether to receive announcements.
    pub listen: bool,
    /// Whether to search for other boards.
    pub search: bool,
    /// Whether to announce this board and answer searches.
    pub advertise: bool,
}

/// The settings for the board's role among ZRE peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZreConfig {
    /// Whether the board is a ZRE peer on the LAN.
    pub on: bool,
    /// Whether the board sends beacons on the LAN.
    pub beacon: bool,
    /// The port for beacons.
    pub port: u16,
    /// Whether the board runs an @Once server, which introduces bridges to each other.
    pub server: bool,
    /// The hosts of the @Once servers that this board joins as a bridge.
    pub join: Vec<String>,
    /// The groups whose shouts bridges forward.
    pub carry: Vec<String>,
}

impl ZreConfig {
    /// Returns whether any ZRE feature is enabled.
    pub fn is_wanted(&self) -> bool {
        self.on || self.is_wide()
    }

    /// Returns whether the board is a server or a bridge in the wide-area network of @Once.
    pub fn is_wide(&self) -> bool {
        self.server || !self.join.is_empty()
    }
}

/// The settings for the message log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RelayConfig {
    /// Whether the board keeps the message log.
    pub on: bool,
    /// The addresses of third-party relay daemons that take part in the log.
    pub peers: Vec<IpAddr>,
}

/// The destination, level and format of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `error`, `warn`, `info`, `debug`, `trace` or `off`; RUST_LOG overrides it.
    pub level: String,
    /// Text or JSON.
    pub format: LogFormat,
    /// The log file; `None` is standard error.
    pub file: Option<PathBuf>,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// The routing strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Structure {
    /// Chord's finger table.
    Chord,
    /// Neighbours addressed as +1, +2, ….
    Mesh,
    /// The result of the program's `structure` method.
    Script,
}

/// The failure detector, which decides when another board is suspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suspicion {
    /// SWIM: after an unanswered probe.
    Swim,
    /// Phi accrual: when the board has been silent for longer than its history makes likely.
    Phi,
    /// When the program's `suspect` method decides so.
    Script,
}

/// The board's reaction to a termination signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnTerminate {
    /// Hand off all data and leave the roster.
    Leave,
    /// Stop, but stay in the roster, because the board will be back.
    Stop,
}

impl Config {
    /// Returns the defaults, as for a board without a file or flags.
    pub fn new(data: PathBuf) -> Self {
        Config {
            name: None,
            cluster: CLUSTER_DEFAULT
                .parse()
                .expect("the default cluster's name is a name"),
            data,
            interfaces: Vec::new(),
            port: None,
            site_port: None,
            bind_addr: None,
            hosts: Vec::new(),
            open: false,
            key_file: None,
            loopback: Scope::Admin,
            loopback_is_for_all: false,
            soap_writes: false,
            mdns: false,
            httpmu: false,
            zmq: true,
            etcd: true,
            structure: Structure::Chord,
            ring_mode: RingMode::Full,
            vector_clock: false,
            consensus: Election::default(),
            detector: Suspicion::Swim,
            grace_time: limit::GRACE_TIME,
            on_terminate: OnTerminate::Stop,
            leave_timeout: limit::LEAVE_TIME_MAX,
            writes_alone: true,
            scripts: true,
            tombstone_age: limit::TOMBSTONE_AGE,
            reply_delay_mean: Duration::ZERO,
            ssdp: SsdpConfig {
                listen: true,
                search: true,
                advertise: true,
            },
            zre: ZreConfig {
                on: false,
                beacon: true,
                port: ZRE_PORT_DEFAULT,
                server: false,
                join: Vec::new(),
                carry: Vec::new(),
            },
            relay: RelayConfig::default(),
            log: LogConfig {
                level: "info".to_owned(),
                format: LogFormat::Text,
                file: None,
            },
            tolerant: false,
            pairs: true,
            problems: Vec::new(),
            guessed_clock: None,
            prints_json: false,
            owner_code: None,
        }
    }

    /// Returns whether a termination signal makes the board leave the ring.
    pub fn leaves(&self) -> bool {
        self.on_terminate == OnTerminate::Leave
    }

    /// Returns the effective settings for `get_node_config`, with the file's names and structure.
    /// `null` marks a setting that the board chooses itself.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "name": self.name,
            "cluster": self.cluster,
            "data": self.data.to_string_lossy(),
            "interfaces": self.interfaces,
            "port": self.port,
            "site_port": self.site_port,
            "bind_addr": self.bind_addr,
            "hosts": self.hosts,
            "open": self.open,
            "pairing": self.pairs,
            "key_file": self.key_file.as_ref().map(|path| path.to_string_lossy()),
            "loopback": self.loopback_is_for_all.then_some(self.loopback.as_str()),
            "soap_writes": self.soap_writes,
            "mdns": self.mdns,
            "httpmu": self.httpmu,
            "zmq": self.zmq,
            "etcd": self.etcd,
            "zre": {
                "on": self.zre.on,
                "beacon": self.zre.beacon,
                "port": self.zre.port,
                "server": self.zre.server,
                "join": self.zre.join,
                "carry": self.zre.carry,
            },
            "relay": {"on": self.relay.on, "peers": self.relay.peers},
            "structure": self.structure.as_str(),
            "ring_mode": self.ring_mode.as_str(),
            "clock": if self.vector_clock { "vector" } else { "lamport" },
            "consensus": self.consensus.as_str(),
            "detector": self.detector.as_str(),
            "grace_time_s": self.grace_time.as_secs(),
            "on_terminate": self.on_terminate.as_str(),
            "leave_timeout_s": self.leave_timeout.as_secs(),
            "tombstone_age_s": self.tombstone_age.as_secs(),
            "writes_alone": self.writes_alone,
            "scripts": self.scripts,
            "reply_delay_mean_ms":
                u64::try_from(self.reply_delay_mean.as_millis()).unwrap_or(u64::MAX),
            "ssdp": {
                "listen": self.ssdp.listen,
                "search": self.ssdp.search,
                "advertise": self.ssdp.advertise,
            },
            "log": {
                "level": self.log.level,
                "format": match self.log.format {
                    LogFormat::Text => "text",
                    LogFormat::Json => "json",
                },
                "file": self.log.file.as_ref().map(|path| path.to_string_lossy()),
            },
        })
    }
}

impl Structure {
    /// Returns the value as it is written in the configuration file.
    pub fn as_str(self) -> &'static str {
        match self {
            Structure::Chord => "chord",
            Structure::Mesh => "mesh",
            Structure::Script => "script",
        }
    }

    pub(super) fn from_word(word: &str) -> Option<Self> {
        [Structure::Chord, Structure::Mesh, Structure::Script]
            .into_iter()
            .find(|known| known.as_str() == word)
    }
}

impl Suspicion {
    /// Returns the value as it is written in the configuration file.
    pub fn as_str(self) -> &'static str {
        match self {
            Suspicion::Swim => "swim",
            Suspicion::Phi => "phi",
            Suspicion::Script => "script",
        }
    }

    pub(super) fn from_word(word: &str) -> Option<Self> {
        [Suspicion::Swim, Suspicion::Phi, Suspicion::Script]
            .into_iter()
            .find(|known| known.as_str() == word)
    }
}

impl OnTerminate {
    /// Returns the value as it is written in the configuration file.
    pub fn as_str(self) -> &'static str {
        match self {
            OnTerminate::Leave => "leave",
            OnTerminate::Stop => "stop",
        }
    }

    pub(super) fn from_word(word: &str) -> Option<Self> {
        [OnTerminate::Leave, OnTerminate::Stop]
            .into_iter()
            .find(|known| known.as_str() == word)
    }
}
