//! Builds a [`Config`] from a file and the command-line flags, and validates every value.
//!
//! Flags override the file, and the file overrides the defaults. An interface that does not exist
//! is accepted here, because it may appear later.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use toml::Spanned;

use super::ConfigError;
use super::file::{self, File, expected};
use super::valid::{Config, LogFormat, OnTerminate, SsdpConfig, Structure, Suspicion};
use roundel_base::access::Scope;
use roundel_base::endpoint::Name;
use roundel_base::member::RingMode;
use roundel_base::strong::Election;

/// The SSDP port, which cannot be the board's own port.
const PORT_SSDP: u16 = 1_900;
/// The maximum length of a Linux interface name (IFNAMSIZ less the terminator).
const INTERFACE_BYTES_MAX: usize = 15;
/// The port of @Once, which ZRE beacons must not use.
const PORT_ONCE: u16 = 5_671;
/// The maximum length of a ZRE group name.
const GROUP_BYTES_MAX: usize = 63;
/// The maximum length of a host name (RFC 1035 §2.3.4).
const HOST_BYTES_MAX: usize = 253;
/// The maximum timeout for the handoff when leaving.
const LEAVE_SECONDS_MAX: i64 = 3_600;
/// The maximum grace period of an offline board. One year is effectively forever.
const GRACE_SECONDS_MAX: i64 = 31_536_000;
/// The minimum age at which tombstones are collected. Frames in flight arrive sooner than this
/// ([`LINK_STALL_TIME_MAX`](roundel_base::limit::LINK_STALL_TIME_MAX)).
const TOMBSTONE_AGE_SECONDS_MIN: i64 = 30;
/// The maximum age at which tombstones are collected: one day.
const TOMBSTONE_AGE_SECONDS_MAX: i64 = 86_400;
/// The maximum for the mean reply delay.
const REPLY_DELAY_MS_MAX: i64 = 60_000;

/// The command-line flags. Each overrides the file's setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// `--data`.
    pub data: Option<PathBuf>,
    /// Every `--interface`.
    pub interfaces: Vec<String>,
    /// `--port`.
    pub port: Option<u16>,
    /// `--cluster`.
    pub cluster: Option<Name>,
    /// `--name`.
    pub name: Option<Name>,
    /// `--key-file`.
    pub key_file: Option<PathBuf>,
    /// `--ring-mode`.
    pub ring_mode: Option<RingMode>,
    /// `--reply-delay-mean-ms`.
    pub reply_delay_mean_ms: Option<u64>,
    /// `--mdns`.
    pub mdns: bool,
}

impl Config {
    /// Validates the file's values and applies the flags on top. `data_default` is used if neither
    /// names a data directory.
    ///
    /// # Errors
    /// [`ConfigError::Value`] for the first invalid value.
    pub fn check(
        file: &File,
        flags: Overrides,
        data_default: PathBuf,
    ) -> Result<Config, ConfigError> {
        let mut config = Config::new(data_default);
        config.apply_identity(file)?;
        config.apply_network(file)?;
        config.apply_access(file)?;
        config.apply_behaviour(file)?;
        config.apply_zre(file)?;
        config.apply_relay(file)?;
        config.apply_log(file)?;
        config.apply_flags(flags)?;
        Ok(config)
    }

    fn apply_identity(&mut self, file: &File) -> Result<(), ConfigError> {
        if let Some(name) = take(file, "name", &file.name, |text: &String| name(text))? {
            self.name = Some(name);
        }
        if let Some(cluster) = take(file, "cluster", &file.cluster, |text: &String| name(text))? {
            self.cluster = cluster;
        }
        if let Some(data) = take(file, "data", &file.data, |text: &String| path(text))? {
            self.data = data;
        }
        Ok(())
    }

    fn apply_network(&mut self, file: &File) -> Result<(), ConfigError> {
        if let Some(names) = take(file, "interfaces", &file.interfaces, |names: &Vec<_>| {
            names
                .iter()
                .map(|name: &String| interface(name))
                .collect::<Option<Vec<_>>>()
        })? {
            self.interfaces = deduplicated(names);
        }
        if let Some(port) = take(file, "site_port", &file.site_port, |n: &i64| port(*n))? {
            self.site_port = Some(port);
        }
        if let Some(port) = take(file, "port", &file.port, |n: &i64| port(*n))? {
            self.port = Some(port);
        }
        if let Some(address) = take(file, "bind_addr", &file.bind_addr, |text: &String| {
            text.parse::<IpAddr>().ok().filter(|a| !a.is_multicast())
        })? {
            self.bind_addr = Some(address).filter(|address| !address.is_unspecified());
        }
        if let Some(hosts) = take(file, "hosts", &file.hosts, |hosts: &Vec<_>| {
            hosts
                .iter()
                .map(|name: &String| host(name))
                .collect::<Option<Vec<_>>>()
        })? {
            self.hosts = deduplicated(hosts);
        }
        let ssdp = &file.ssdp;
        let get = |written: &file::Written<bool>| written.as_ref().is_none_or(|on| *on.get_ref());
        self.mdns = file.mdns.as_ref().is_some_and(|on| *on.get_ref());
        self.httpmu = file.httpmu.as_ref().is_some_and(|on| *on.get_ref());
        self.etcd = file.etcd.as_ref().is_none_or(|on| *on.get_ref());
        self.zmq = file.zmq.as_ref().is_none_or(|on| *on.get_ref());
        self.scripts = get(&file.scripts);
        let alone = file.writes_alone.as_ref();
        self.writes_alone = alone.is_none_or(|on| *on.get_ref());
        self.ssdp = SsdpConfig {
            listen: get(&ssdp.listen),
            search: get(&ssdp.search),
            advertise: get(&ssdp.advertise),
        };
        Ok(())
    }

    fn apply_access(&mut self, file: &File) -> Result<(), ConfigError> {
        let is = |written: &file::Written<bool>| written.as_ref().is_some_and(|it| *it.get_ref());
        self.open = is(&file.open);
        self.pairs = file.pairing.is_none() || is(&file.pairing);
        self.soap_writes = is(&file.soap_writes);
        self.key_file = take(file, "key_file", &file.key_file, |text: &String| path(text))?;
        if let Some(scope) = take(file, "loopback", &file.loopback, |text: &String| {
            Scope::from_word(text)
        })? {
            (self.loopback, self.loopback_is_for_all) = (scope, true);
        }
        Ok(())
    }

    fn apply_behaviour(&mut self, file: &File) -> Result<(), ConfigError> {
        if let Some(structure) = take(file, "structure", &file.structure, |text: &String| {
            Structure::from_word(text)
        })? {
            self.structure = structure;
        }
        let vector = |text: &String| match text.as_str() {
            "lamport" => Some(false),
            "vector" => Some(true),
            _ => None,
        };
        if let Some(choice) = take(file, "clock", &file.clock, vector)? {
            self.vector_clock = choice;
        }
        if let Some(election) = take(file, "consensus", &file.consensus, |text: &String| {
            Election::from_word(text)
        })? {
            self.consensus = election;
        }
        if let Some(mode) = take(file, "ring_mode", &file.ring_mode, |text: &String| {
            RingMode::from_word(text)
        })? {
            self.ring_mode = mode;
        }
        if let Some(choice) = take(file, "detector", &file.detector, |text: &String| {
            Suspicion::from_word(text)
        })? {
            self.detector = choice;
        }
        if let Some(seconds) = take(file, "grace_time_s", &file.grace_time_s, |n: &i64| {
            within(*n, 1..=GRACE_SECONDS_MAX)
        })? {
            self.grace_time = Duration::from_secs(seconds);
        }
        if let Some(choice) = take(file, "on_terminate", &file.on_terminate, |text: &String| {
            OnTerminate::from_word(text)
        })? {
            self.on_terminate = choice;
        }
        if let Some(seconds) = take(file, "leave_timeout_s", &file.leave_timeout_s, |n: &i64| {
            within(*n, 1..=LEAVE_SECONDS_MAX)
        })? {
            self.leave_timeout = Duration::from_secs(seconds);
        }
        if let Some(seconds) = take(file, "tombstone_age_s", &file.tombstone_age_s, |n: &i64| {
            within(*n, TOMBSTONE_AGE_SECONDS_MIN..=TOMBSTONE_AGE_SECONDS_MAX)
        })? {
            self.tombstone_age = Duration::from_secs(seconds);
        }
        if let Some(ms) = take(
            file,
            "reply_delay_mean_ms",
            &file.reply_delay_mean_ms,
            |n: &i64| within(*n, 0..=REPLY_DELAY_MS_MAX),
        )? {
            self.reply_delay_mean = Duration::from_millis(ms);
        }
        Ok(())
    }

    fn apply_zre(&mut self, file: &File) -> Result<(), ConfigError> {
        let is = |written: &file::Written<bool>| written.as_ref().is_some_and(|it| *it.get_ref());
        let zre = &file.zre;
        self.zre.on = is(&zre.on);
        self.zre.server = is(&zre.server);
        self.zre.beacon = zre.beacon.as_ref().is_none_or(|on| *on.get_ref());
        if let Some(port) = take(file, "zre.port", &zre.port, |n: &i64| {
            port(*n).filter(|port| *port != PORT_ONCE)
        })? {
            self.zre.port = port;
        }
        if let Some(hosts) = take(file, "zre.join", &zre.join, |hosts: &Vec<String>| {
            hosts.iter().map(|name| host(name)).collect()
        })? {
            self.zre.join = deduplicated(hosts);
        }
        if let Some(groups) = take(file, "zre.carry", &zre.carry, |groups: &Vec<String>| {
            groups.iter().map(|name| group(name)).collect()
        })? {
            self.zre.carry = deduplicated(groups);
        }
        match &file.zmq {
            // ZRE peers deliver their messages over ZeroMQ.
            Some(written) if self.zre.is_wanted() && !self.zmq => Err(ConfigError::Value {
                line: file.line(written),
                key: "zmq",
                got: file.excerpt(written),
                expected: "true while [zre] is on, because ZRE needs ZeroMQ; remove one of the two \
                    settings",
            }),
            _ => Ok(()),
        }
    }

    fn apply_relay(&mut self, file: &File) -> Result<(), ConfigError> {
        let relay = &file.relay;
        self.relay.on = relay.on.as_ref().is_some_and(|on| *on.get_ref());
        if let Some(peers) = take(file, "relay.peers", &relay.peers, |peers: &Vec<String>| {
            peers.iter().map(|text| text.parse().ok()).collect()
        })? {
            self.relay.peers = peers;
        }
        Ok(())
    }

    fn apply_log(&mut self, file: &File) -> Result<(), ConfigError> {
        if let Some(level) = take(file, "log.level", &file.log.level, |text: &String| {
            ["error", "warn", "info", "debug", "trace", "off"]
                .contains(&text.as_str())
                .then(|| text.clone())
        })? {
            self.log.level = level;
        }
        if let Some(format) = take(
            file,
            "log.format",
            &file.log.format,
            |text: &String| match text.as_str() {
                "text" => Some(LogFormat::Text),
                "json" => Some(LogFormat::Json),
                _ => None,
            },
        )? {
            self.log.format = format;
        }
        if let (Some(alias), Some(_)) = (&file.log_file, &file.log.file) {
            return Err(ConfigError::Twice {
                line: file.line(alias),
                key: "log.file",
                alias: "log_file",
            });
        }
        let short = take(file, "log_file", &file.log_file, |text: &String| path(text))?;
        self.log.file =
            take(file, "log.file", &file.log.file, |text: &String| path(text))?.or(short);
        Ok(())
    }

    fn apply_flags(&mut self, flags: Overrides) -> Result<(), ConfigError> {
        let refused = |key: &'static str, got: String| ConfigError::Value {
            line: 0,
            key,
            got,
            expected: expected(key),
        };
        self.data = flags.data.unwrap_or_else(|| std::mem::take(&mut self.data));
        self.mdns |= flags.mdns;
        self.name = flags.name.or_else(|| self.name.take());
        self.ring_mode = flags.ring_mode.unwrap_or(self.ring_mode);
        self.key_file = flags.key_file.or_else(|| self.key_file.take());
        if let Some(cluster) = flags.cluster {
            self.cluster = cluster;
        }
        if let Some(number) = flags.port {
            let checked = port(i64::from(number));
            self.port = Some(checked.ok_or_else(|| refused("port", number.to_string()))?);
        }
        if !flags.interfaces.is_empty() {
            let checked = flags.interfaces.iter().map(|name| {
                interface(name).ok_or_else(|| refused("interfaces", format!("{name:?}")))
            });
            self.interfaces = deduplicated(checked.collect::<Result<_, _>>()?);
        }
        if let Some(ms) = flags.reply_delay_mean_ms {
            let checked = i64::try_from(ms)
                .ok()
                .and_then(|ms| within(ms, 0..=REPLY_DELAY_MS_MAX));
            let ms = checked.ok_or_else(|| refused("reply_delay_mean_ms", ms.to_string()))?;
            self.reply_delay_mean = Duration::from_millis(ms);
        }
        Ok(())
    }
}

/// Validates a setting with `check`. Returns `None` if the setting is absent.
fn take<T, U>(
    file: &File,
    key: &'static str,
    written: &Option<Spanned<T>>,
    check: impl FnOnce(&T) -> Option<U>,
) -> Result<Option<U>, ConfigError> {
    let Some(written) = written else {
        return Ok(None);
    };
    match check(written.get_ref()) {
        Some(value) => Ok(Some(value)),
        None => Err(ConfigError::Value {
            line: file.line(written),
            key,
            got: file.excerpt(written),
            expected: expected(key),
        }),
    }
}

fn name(text: &str) -> Option<Name> {
    text.parse().ok()
}

fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty() && !text.contains('\0')).then(|| PathBuf::from(text))
}

fn port(number: i64) -> Option<u16> {
    u16::try_from(number)
        .ok()
        .filter(|port| *port != 0 && *port != PORT_SSDP)
}

fn within(number: i64, range: std::ops::RangeInclusive<i64>) -> Option<u64> {
    range
        .contains(&number)
        .then(|| u64::try_from(number).expect("no range here starts below zero"))
}

fn interface(name: &str) -> Option<String> {
    let fits = (1..=INTERFACE_BYTES_MAX).contains(&name.len());
    let clean = name
        .bytes()
        .all(|b| b.is_ascii_graphic() && b != b'/' && b != b':');
    (fits && clean && name != "." && name != "..").then(|| name.to_owned())
}

/// Validates the name of a ZRE group.
fn group(name: &str) -> Option<String> {
    let clean = name.bytes().all(|b| b.is_ascii_graphic() || b == b' ');
    ((1..=GROUP_BYTES_MAX).contains(&name.len()) && clean).then(|| name.to_owned())
}

fn host(name: &str) -> Option<String> {
    let fits = (1..=HOST_BYTES_MAX).contains(&name.len());
    let clean = name
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
    (fits && clean).then(|| name.to_ascii_lowercase())
}

fn deduplicated(names: Vec<String>) -> Vec<String> {
    let mut unique = Vec::with_capacity(names.len());
    for name in names {
        if !unique.contains(&name) {
            unique.push(name);
        }
    }
    unique
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<Config, ConfigError> {
        let file = File::parse(text)?;
        Config::check(&file, Overrides::default(), PathBuf::from("/default"))
    }

    #[test]
    fn empty_file_gives_the_defaults() {
        let config = check("").unwrap();
        assert_eq!(config, Config::new(PathBuf::from("/default")));
        assert_eq!(config.cluster.as_str(), "roundel");
        assert_eq!(config.on_terminate, OnTerminate::Stop);
        assert!(config.ssdp.listen && config.ssdp.search && config.ssdp.advertise);
    }

    #[test]
    fn every_setting_is_applied() {
        let config = check(
            "name = \"kitchen\"\ncluster = \"home\"\ndata = \"/d\"\n\
             interfaces = [\"eth0\", \"wlan0\", \"eth0\"]\nbind_port = 4000\n\
             bind_addr = \"::1\"\nhosts = [\"Kitchen.lan\"]\nstructure = \"mesh\"\n\
             open = true\nkey_file = \"/k\"\nloopback = \"read\"\nsoap_writes = true\n\
             pairing = false\n\
             ring_mode = \"partial\"\nconsensus = \"raft\"\nclock = \"vector\"\n\
             detector = \"phi\"\ngrace_time_s = 30\n\
             on_terminate = \"leave\"\nleave_timeout_s = 5\ntombstone_age_s = 60\n\
             writes_alone = false\nscripts = false\nmdns = true\nhttpmu = true\nzmq = false\n\
             reply_delay_mean_ms = 7\netcd = false\nsite_port = 4001\n\
             log_file = \"/l\"\n\
             [ssdp]\nlisten = false\nsearch = false\nadvertise = false\n\
             [log]\nlevel = \"debug\"\nformat = \"json\"\n",
        )
        .unwrap();
        let expected = serde_json::json!({
            "name": "kitchen", "cluster": "home", "data": "/d",
            "interfaces": ["eth0", "wlan0"], "port": 4000, "bind_addr": "::1",
            "hosts": ["kitchen.lan"], "open": true, "key_file": "/k", "loopback": "read",
            "soap_writes": true, "structure": "mesh", "ring_mode": "partial",
            "consensus": "raft", "clock": "vector", "pairing": false,
            "detector": "phi",
            "grace_time_s": 30, "on_terminate": "leave",
            "leave_timeout_s": 5, "tombstone_age_s": 60, "reply_delay_mean_ms": 7,
            "writes_alone": false, "scripts": false, "mdns": true, "httpmu": true,
            "zmq": false, "etcd": false, "site_port": 4001,
            "zre": {"on": false, "beacon": true, "port": 5670, "server": false, "join": [],
                "carry": []},
            "relay": {"on": false, "peers": []},
            "ssdp": {"listen": false, "search": false, "advertise": false},
            "log": {"level": "debug", "format": "json", "file": "/l"},
        });
        assert_eq!(config.to_json(), expected);
    }

    #[test]
    fn invalid_value_error_describes_valid_values() {
        for (text, hint) in [
            ("name = \"\"", "up to 63"),
            ("name = \"two words\"", "letters a to z, digits"),
            ("cluster = \"a/b\"", "letters a to z, digits"),
            ("data = \"\"", "a directory"),
            ("interfaces = [\"\"]", "interface names"),
            ("interfaces = [\"a-name-much-too-long\"]", "interface names"),
            ("interfaces = [\"../x\"]", "interface names"),
            ("port = 0", "1 to 65535"),
            ("port = 65536", "1 to 65535"),
            ("port = -1", "1 to 65535"),
            ("port = 1900", "other than 1900"),
            ("zre.port = 5671", "other than 5671"),
            ("relay.peers = [\"here\"]", "a list of addresses"),
            ("zre.join = [\"a b\"]", "a list of hosts"),
            ("zre.carry = [\"\"]", "a list of groups"),
            ("zmq = false\nzre.on = true", "remove one of the two"),
            ("bind_addr = \"here\"", "addresses"),
            ("bind_addr = \"239.255.255.250\"", "addresses"),
            ("hosts = [\"a:80\"]", "without a port"),
            ("key_file = \"\"", "cluster.key"),
            ("loopback = \"none\"", "\"admin\""),
            ("structure = \"star\"", "\"mesh\" or \"script\""),
            ("ring_mode = \"half\"", "\"partial\""),
            ("consensus = \"luck\"", "\"raft\""),
            ("clock = \"wall\"", "\"vector\""),
            ("on_terminate = \"exit\"", "\"leave\""),
            ("leave_timeout_s = 0", "1 to 3600"),
            ("detector = \"guess\"", "\"phi\" or \"script\""),
            ("grace_time_s = 0", "1 to 31536000"),
            ("tombstone_age_s = 29", "30 to 86400"),
            ("reply_delay_mean_ms = -1", "0 to 60000"),
            ("log_file = \"\"", "log.file"),
            ("log.level = \"loud\"", "\"info\""),
            ("log.format = \"xml\"", "\"json\""),
            ("log.file = \"\"", "a file"),
        ] {
            let message = check(text).unwrap_err().to_string();
            assert!(message.starts_with("line 1: "), "{text}: {message}");
            assert!(
                message.contains(hint) && message.contains("is not valid"),
                "{text}: {message}"
            );
        }
    }

    #[test]
    fn unspecified_bind_address_means_all() {
        assert_eq!(check("bind_addr = \"0.0.0.0\"").unwrap().bind_addr, None);
    }

    #[test]
    fn flags_override_the_file() {
        let file = File::parse(
            "name = \"a\"\ncluster = \"b\"\ndata = \"/c\"\ninterfaces = [\"d\"]\nport = 5\n\
             reply_delay_mean_ms = 6\n",
        )
        .unwrap();
        let flags = Overrides {
            mdns: true,
            data: Some(PathBuf::from("/z")),
            interfaces: vec!["y".to_owned()],
            port: Some(9),
            cluster: Some("x".parse().unwrap()),
            name: Some("w".parse().unwrap()),
            key_file: Some(PathBuf::from("/k")),
            ring_mode: Some(RingMode::Partial),
            reply_delay_mean_ms: Some(8),
        };
        let config = Config::check(&file, flags, PathBuf::new()).unwrap();
        assert_eq!(config.data, PathBuf::from("/z"));
        assert_eq!(config.interfaces, ["y"]);
        assert_eq!((config.port, config.cluster.as_str()), (Some(9), "x"));
        assert_eq!(config.name.unwrap().as_str(), "w");
        assert_eq!(config.ring_mode, RingMode::Partial);
        assert_eq!(config.key_file, Some(PathBuf::from("/k")));
        assert_eq!(config.reply_delay_mean, Duration::from_millis(8));
        assert!(config.mdns);
    }

    #[test]
    fn a_bad_flag_is_refused_without_a_line() {
        let flags = Overrides {
            port: Some(1_900),
            ..Overrides::default()
        };
        let refused = Config::check(&File::default(), flags, PathBuf::new()).unwrap_err();
        assert!(refused.to_string().starts_with("port = 1900 is not"));
    }

    #[test]
    fn both_names_of_the_log_file_are_refused_together() {
        let message = check("log_file = \"/a\"\nlog.file = \"/b\"\n")
            .unwrap_err()
            .to_string();
        assert!(message.contains("remove one of them"), "{message}");
    }
}
