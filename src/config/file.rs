//! The configuration file as written: TOML, in which every setting is optional and unknown ones are
//! refused.
//!
//! This module checks names and types, and tracks line numbers. Values are validated by
//! [`check`](super::check). Names follow Round's configuration where it has the setting
//! (`bind_port`, `bind_addr`, `cluster`, `log_file`).

use serde::Deserialize;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::ConfigError;

/// An optional setting, with its byte range in the file.
pub type Written<T> = Option<Spanned<T>>;

/// Every setting, as `section.name`, with a description of its valid values for error messages.
pub(super) const SETTINGS: &[(&str, &str)] = &[
    (
        "name",
        "up to 63 characters (letters a to z, digits, '-', '_' and '.'), for example name = \
         \"kitchen\"",
    ),
    (
        "cluster",
        "up to 63 characters (letters a to z, digits, '-', '_' and '.'), for example cluster = \
         \"home\"",
    ),
    (
        "data",
        "a directory path, for example data = \"/var/lib/roundel\"",
    ),
    (
        "interfaces",
        "a list of interface names (empty means all), for example interfaces = [\"eth0\"]",
    ),
    (
        "port",
        "a number from 1 to 65535 other than 1900, for example port = 38400 (default: 38400 or the \
         next free port)",
    ),
    (
        "bind_port",
        "a port number, as for port, for example bind_port = 38400",
    ),
    (
        "bind_addr",
        "one of this board's addresses, for example bind_addr = \"192.168.1.20\" (default: all \
         addresses)",
    ),
    (
        "hosts",
        "a list of additional host names that clients may use, without a port, for example hosts = \
         [\"kitchen.lan\"]",
    ),
    (
        "open",
        "true (no cluster key: anyone on the LAN can join, read and write) or false, for example \
         open = false",
    ),
    (
        "pairing",
        "true (new boards join by themselves until the ring is confirmed) or false, for example \
         pairing = false",
    ),
    (
        "key_file",
        "the path of a cluster.key file, for example key_file = \"/etc/roundel/cluster.key\"",
    ),
    (
        "loopback",
        "\"read\", \"write\" or \"admin\", for example loopback = \"read\"",
    ),
    (
        "soap_writes",
        "true or false, for example soap_writes = false",
    ),
    ("mdns", "true or false, for example mdns = false"),
    (
        "site_port",
        "a number from 1 to 65535, for example site_port = 38480",
    ),
    ("httpmu", "true or false, for example httpmu = false"),
    ("zmq", "true or false, for example zmq = true"),
    ("etcd", "true or false, for example etcd = false"),
    (
        "structure",
        "\"chord\", \"mesh\" or \"script\", for example structure = \"chord\"",
    ),
    (
        "ring_mode",
        "\"full\", or \"partial\" for more than 1,024 boards, for example ring_mode = \"full\"",
    ),
    (
        "on_terminate",
        "\"leave\" (hand over all data and leave the ring) or \"stop\" (stay a member), for \
         example on_terminate = \"leave\"",
    ),
    (
        "detector",
        "\"swim\", \"phi\" or \"script\", for example detector = \"swim\"",
    ),
    (
        "grace_time_s",
        "1 to 31536000 seconds, for example grace_time_s = 600",
    ),
    (
        "leave_timeout_s",
        "1 to 3600 seconds, for example leave_timeout_s = 60",
    ),
    (
        "tombstone_age_s",
        "30 to 86400 seconds, for example tombstone_age_s = 600",
    ),
    (
        "writes_alone",
        "true or false, for example writes_alone = true",
    ),
    ("scripts", "true or false, for example scripts = true"),
    (
        "clock",
        "\"lamport\" or \"vector\", for example clock = \"lamport\"",
    ),
    (
        "consensus",
        "\"paxos\" or \"raft\", for example consensus = \"paxos\"",
    ),
    (
        "reply_delay_mean_ms",
        "0 to 60000 milliseconds, for example reply_delay_mean_ms = 0",
    ),
    (
        "log_file",
        "a file path, as for log.file, for example log_file = \"/var/log/roundel.log\"",
    ),
    ("ssdp", "a section, written as [ssdp]"),
    ("log", "a section, written as [log]"),
    ("zre", "a section, written as [zre]"),
    ("relay", "a section, written as [relay]"),
    ("relay.on", "true or false, for example on = true"),
    (
        "relay.peers",
        "a list of addresses of third-party message log daemons, for example peers = \
         [\"192.168.1.9\"]",
    ),
    ("ssdp.listen", "true or false, for example listen = true"),
    ("ssdp.search", "true or false, for example search = true"),
    (
        "ssdp.advertise",
        "true or false, for example advertise = true",
    ),
    ("zre.on", "true or false, for example on = true"),
    ("zre.beacon", "true or false, for example beacon = true"),
    (
        "zre.port",
        "a beacon port from 1 to 65535 other than 5671, for example port = 5670",
    ),
    ("zre.server", "true or false, for example server = true"),
    (
        "zre.join",
        "a list of hosts that run an @Once server, for example join = [\"cabin.example.net\"]",
    ),
    (
        "zre.carry",
        "a list of groups whose shouts are forwarded over bridges, for example carry = [\"chat\"]",
    ),
    (
        "log.level",
        "\"error\", \"warn\", \"info\", \"debug\", \"trace\" or \"off\", for example level = \
         \"info\"",
    ),
    (
        "log.format",
        "\"text\" or \"json\", for example format = \"text\"",
    ),
    (
        "log.file",
        "a file path, for example file = \"/var/log/roundel.log\" (default: standard error)",
    ),
];

/// The parsed but unvalidated configuration file.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct File {
    /// The board's name.
    pub name: Written<String>,
    /// The cluster name.
    pub cluster: Written<String>,
    /// The data directory.
    pub data: Written<String>,
    /// The interfaces to use.
    pub interfaces: Written<Vec<String>>,
    /// The port, TCP and UDP.
    #[serde(alias = "bind_port")]
    pub port: Written<i64>,
    /// The port for sites.
    pub site_port: Written<i64>,
    /// The address to listen on.
    pub bind_addr: Written<String>,
    /// Host names that clients may use, besides literal addresses and the board's own names.
    pub hosts: Written<Vec<String>>,
    /// Whether to run without a cluster key.
    pub open: Written<bool>,
    /// Whether new boards join by themselves until the ring is confirmed.
    pub pairing: Written<bool>,
    /// The path of the cluster key file.
    pub key_file: Written<String>,
    /// The access scope of every account on the board itself.
    pub loopback: Written<String>,
    /// Whether SOAP actions may make changes.
    pub soap_writes: Written<bool>,
    /// Whether to publish the board's name over mDNS, for phones.
    pub mdns: Written<bool>,
    pub httpmu: Written<bool>,
    /// Whether to serve ZeroMQ clients.
    pub zmq: Written<bool>,
    /// Whether to serve etcd's API.
    pub etcd: Written<bool>,
    /// The routing strategy.
    pub structure: Written<String>,
    /// The ring mode, if this board founds the ring.
    pub ring_mode: Written<String>,
    /// The failure detector.
    pub detector: Written<String>,
    /// Seconds after which an offline board is removed from the ring.
    pub grace_time_s: Written<i64>,
    /// The reaction to a termination signal.
    pub on_terminate: Written<String>,
    /// The timeout for the handoff when leaving, in seconds.
    pub leave_timeout_s: Written<i64>,
    /// Seconds for which every board must have confirmed a tombstone before it is collected.
    pub tombstone_age_s: Written<i64>,
    /// Whether the remaining board of a ring of two accepts writes.
    pub writes_alone: Written<bool>,
    /// Whether this board runs scripts.
    pub scripts: Written<bool>,
    pub clock: Written<String>,
    pub consensus: Written<String>,
    /// The mean of the exponentially distributed reply delay, in milliseconds.
    pub reply_delay_mean_ms: Written<i64>,
    /// Round's name for `log.file`.
    pub log_file: Written<String>,
    /// The `[ssdp]` section.
    #[serde(default)]
    pub ssdp: Ssdp,
    /// The `[log]` section.
    #[serde(default)]
    pub log: Log,
    /// The `[zre]` section.
    #[serde(default)]
    pub zre: Zre,
    /// The `[relay]` section.
    #[serde(default)]
    pub relay: Relay,
    /// The source text, for converting byte offsets to line numbers.
    #[serde(skip)]
    text: String,
}

/// `[ssdp]` as written.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Ssdp {
    /// Whether to receive announcements.
    pub listen: Written<bool>,
    /// Whether to search for other boards.
    pub search: Written<bool>,
    /// Whether to announce this board and answer searches.
    pub advertise: Written<bool>,
}

/// `[zre]` as written.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Zre {
    /// Whether to be a ZRE peer on the LAN.
    pub on: Written<bool>,
    /// Whether to send beacons.
    pub beacon: Written<bool>,
    /// The port for beacons.
    pub port: Written<i64>,
    /// Whether to run an @Once server, which introduces bridges to each other.
    pub server: Written<bool>,
    /// The @Once servers to join as a bridge.
    pub join: Written<Vec<String>>,
    /// The groups whose shouts bridges forward.
    pub carry: Written<Vec<String>>,
}

/// `[relay]` as written.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Relay {
    /// Whether to keep the message log.
    pub on: Written<bool>,
    /// The addresses of third-party relay daemons.
    pub peers: Written<Vec<String>>,
}

/// `[log]` as written.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Log {
    /// The lowest level that is logged.
    pub level: Written<String>,
    /// The log format: text or JSON.
    pub format: Written<String>,
    /// The log file.
    pub file: Written<String>,
}

impl File {
    /// Parses the text of a configuration file. Empty text is an empty configuration.
    ///
    /// # Errors
    /// [`ConfigError`] for invalid TOML, an unknown name, or a value of the wrong type.
    pub fn parse(text: &str) -> Result<File, ConfigError> {
        let syntax = |error: toml::de::Error| {
            let line = error.span().map_or(0, |span| line_of(text, span.start));
            let message = match curly_quote(text, line) {
                Some(quote) => format!("{quote} is not a valid quotation mark; use \" instead"),
                None => error.message().to_owned(),
            };
            ConfigError::Syntax { line, message }
        };
        let table = DeTable::parse(text).map_err(syntax)?;
        refuse_unknown(text, table.get_ref())?;
        let mut file: File = toml::from_str(text).map_err(|error| {
            let setting = error
                .span()
                .and_then(|span| setting_at(table.get_ref(), "", span));
            match setting {
                Some((key, value)) => wrong_value(text, key, value),
                None => syntax(error),
            }
        })?;
        text.clone_into(&mut file.text);
        Ok(file)
    }

    /// Returns a setting's line number, counted from 1.
    pub(super) fn line<T>(&self, written: &Spanned<T>) -> usize {
        line_of(&self.text, written.span().start)
    }

    /// Returns a setting's value as written, shortened to one readable line.
    pub(super) fn excerpt<T>(&self, written: &Spanned<T>) -> String {
        excerpt(&self.text, written.span())
    }
}

/// Finds a typographic quotation mark on a line, as a word processor would insert it.
fn curly_quote(text: &str, line: usize) -> Option<char> {
    let line = text.lines().nth(line.checked_sub(1)?)?;
    let code = line.split('#').next().unwrap_or_default();
    code.chars().find(|c| "“”„‟‘’‚«»".contains(*c))
}

/// Describes the valid values of a setting. `key` includes its section: `log.level`.
pub(super) fn expected(key: &'static str) -> &'static str {
    SETTINGS
        .iter()
        .find(|(known, _)| *known == key)
        .map(|(_, description)| *description)
        .expect("every key that is checked is in the table of settings")
}

fn section_of(key: &str) -> &str {
    key.split_once('.').map_or("", |(section, _)| section)
}

fn full_name(section: &str, name: &str) -> String {
    if section.is_empty() {
        name.to_owned()
    } else {
        format!("{section}.{name}")
    }
}

/// Returns the line number of a byte offset, counted from 1.
pub(super) fn line_of(text: &str, byte: usize) -> usize {
    text.as_bytes()[..byte.min(text.len())]
        .iter()
        .filter(|byte| **byte == b'\n')
        .count()
        + 1
}

fn excerpt(text: &str, span: std::ops::Range<usize>) -> String {
    let written = text.get(span).unwrap_or_default();
    let line = written.lines().next().unwrap_or_default();
    let short: String = line.chars().take(48).collect();
    if short.len() < written.len() {
        short + "…"
    } else {
        short
    }
}

/// Refuses the first unknown key, and suggests the most similar one of its section.
fn refuse_unknown(text: &str, table: &DeTable<'_>) -> Result<(), ConfigError> {
    let has = |name: &str| table.keys().find(|key| key.get_ref().as_ref() == name);
    if let (Some(_), Some(alias)) = (has("port"), has("bind_port")) {
        return Err(ConfigError::Twice {
            line: line_of(text, alias.span().start),
            key: "port",
            alias: "bind_port",
        });
    }
    for (key, value) in table.iter() {
        refuse_unknown_key(text, "", key)?;
        let section = key.get_ref().as_ref();
        if let (true, DeValue::Table(inner)) = (is_section(section), value.get_ref()) {
            for key in inner.keys() {
                refuse_unknown_key(text, section, key)?;
            }
        }
    }
    Ok(())
}

fn is_section(name: &str) -> bool {
    SETTINGS.iter().any(|(key, _)| section_of(key) == name)
}

fn refuse_unknown_key(
    text: &str,
    section: &str,
    key: &Spanned<std::borrow::Cow<'_, str>>,
) -> Result<(), ConfigError> {
    let written = full_name(section, key.get_ref());
    let known = || {
        SETTINGS
            .iter()
            .map(|(key, _)| *key)
            .filter(|key| section_of(key) == section)
    };
    if known().any(|name| name == written) {
        return Ok(());
    }
    let nearest = known()
        .map(|name| (strsim::damerau_levenshtein(&written, name), name))
        .min()
        .filter(|(distance, name)| *distance <= 1 + (name.len() - section.len()) / 3)
        .map(|(_, name)| name);
    Err(ConfigError::UnknownKey {
        line: line_of(text, key.span().start),
        key: written.chars().take(80).collect(),
        nearest,
    })
}

/// Finds the setting whose value covers `span`, and returns it with the value's byte range.
fn setting_at(
    table: &DeTable<'_>,
    section: &str,
    span: std::ops::Range<usize>,
) -> Option<(&'static str, std::ops::Range<usize>)> {
    table.iter().find_map(|(key, value)| {
        let name = key.get_ref().as_ref();
        if let (true, DeValue::Table(inner)) = (section.is_empty(), value.get_ref()) {
            let found = setting_at(inner, name, span.clone());
            if found.is_some() {
                return found;
            }
        }
        let covered = value.span().start <= span.start && span.end <= value.span().end;
        let full = full_name(section, name);
        let (known, _) = SETTINGS.iter().find(|(known, _)| *known == full)?;
        covered.then(|| (*known, value.span()))
    })
}

fn wrong_value(text: &str, key: &'static str, span: std::ops::Range<usize>) -> ConfigError {
    ConfigError::Value {
        line: line_of(text, span.start),
        key,
        got: excerpt(text, span),
        expected: expected(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(text: &str) -> String {
        File::parse(text).unwrap_err().to_string()
    }

    #[test]
    fn empty_text_is_an_empty_configuration() {
        let file = File::parse("# nothing\n").unwrap();
        assert!(file.name.is_none() && file.ssdp.listen.is_none());
    }

    #[test]
    fn typographic_quotes_are_reported() {
        let message = refused("open = false\nname = “kitchen”\n");
        assert!(message.starts_with("line 2: "), "{message}");
        assert!(
            message.ends_with("“ is not a valid quotation mark; use \" instead"),
            "{message}"
        );
    }

    #[test]
    fn an_unknown_key_names_the_nearest_and_the_line() {
        let message = refused("name = \"a\"\n\nclutser = \"home\"\n");
        assert!(message.starts_with("line 3: 'clutser'"), "{message}");
        assert!(message.contains("did you mean 'cluster'"), "{message}");
        let message = refused("[ssdp]\nlisten = true\nadvertize = false\n");
        assert!(message.starts_with("line 3: 'ssdp.advertize'"), "{message}");
        assert!(message.contains("'ssdp.advertise'"), "{message}");
    }

    #[test]
    fn dissimilar_key_gets_no_suggestion() {
        let message = refused("wonderful_flying_machine = 1\n");
        assert!(
            message.contains("remove it") && !message.contains("mean"),
            "{message}"
        );
    }

    #[test]
    fn wrong_type_error_describes_valid_values() {
        let message = refused("name = \"a\"\nport = \"abc\"\n");
        assert!(message.starts_with("line 2: port = \"abc\""), "{message}");
        assert!(message.contains("1 to 65535"), "{message}");
        let message = refused("[log]\nlevel = 3\n");
        assert!(message.starts_with("line 2: log.level = 3"), "{message}");
        let message = refused("interfaces = [\"eth0\", 5]\n");
        assert!(message.starts_with("line 1: interfaces = "), "{message}");
        let message = refused("log = 5\n");
        assert!(message.contains("a section, written as [log]"), "{message}");
        let message = refused("name = [\n \"a\",\n]\n");
        assert!(message.starts_with("line 1: name = [… is"), "{message}");
    }

    #[test]
    fn every_setting_of_the_table_is_read() {
        for (key, description) in SETTINGS.iter().filter(|(key, _)| !is_section(key)) {
            let (section, name) = (section_of(key), key.rsplit('.').next().unwrap());
            let example = description
                .rsplit("for example ")
                .next()
                .and_then(|example| example.split(';').next()?.split(" (").next())
                .unwrap();
            assert!(example.starts_with(name), "{name}: {description}");
            let head = if section.is_empty() {
                String::new()
            } else {
                format!("[{section}]\n")
            };
            let file = File::parse(&format!("{head}{example}\n")).unwrap();
            let nothing = format!("{:?}", File::parse("").unwrap());
            let without_text = File {
                text: String::new(),
                ..file
            };
            assert_ne!(format!("{without_text:?}"), nothing, "{name} is ignored");
        }
    }

    #[test]
    fn text_that_is_not_toml_names_the_line() {
        assert!(refused("name = \"a\"\nport 5\n").starts_with("line 2: invalid TOML"));
        assert!(refused("name = \"a\"\nname = \"b\"\n").starts_with("line 2: "));
    }

    #[test]
    fn setting_and_its_alias_are_refused_together() {
        let message = refused("port = 1\nbind_port = 2\n");
        assert!(message.contains("remove one of them"), "{message}");
    }
}
