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
        "a text of letters from a to z, digits, '-', '_' and '.', at most 63: name = \"kitchen\"",
    ),
    (
        "cluster",
        "a text of letters from a to z, digits, '-', '_' and '.', at most 63: cluster = \"home\"",
    ),
    (
        "data",
        "the path of a directory: data = \"/var/lib/roundel\"",
    ),
    (
        "interfaces",
        "a list of interface names, empty for all: interfaces = [\"eth0\"]",
    ),
    (
        "port",
        "a number from 1 to 65535 but 1900: port = 38400; without it, 38400 or the next free",
    ),
    ("bind_port", "what port takes: bind_port = 38400"),
    (
        "bind_addr",
        "one of this board's addresses: bind_addr = \"192.168.1.20\"; without it, all of them",
    ),
    (
        "hosts",
        "a list of further host names clients may use, without port: hosts = [\"kitchen.lan\"]",
    ),
    (
        "open",
        "true (no key: whoever is on the LAN may join, read and write) or false: open = false",
    ),
    (
        "key_file",
        "the path of a cluster.key file: key_file = \"/etc/roundel/cluster.key\"",
    ),
    (
        "loopback",
        "\"read\", \"write\" or \"admin\": loopback = \"admin\"",
    ),
    ("soap_writes", "true or false: soap_writes = false"),
    ("mdns", "true or false: mdns = false"),
    ("httpmu", "true or false: httpmu = false"),
    ("zmq", "true or false: zmq = true"),
    (
        "structure",
        "\"chord\", \"mesh\" or \"script\": structure = \"chord\"",
    ),
    (
        "ring_mode",
        "\"full\" or, for more than 1,024 boards, \"partial\": ring_mode = \"full\"",
    ),
    (
        "on_terminate",
        "\"leave\" (hand everything over) or \"stop\" (come back soon): on_terminate = \"leave\"",
    ),
    (
        "detector",
        "\"swim\", \"phi\" or \"script\": detector = \"swim\"",
    ),
    (
        "grace_time_s",
        "seconds from 1 to 31536000: grace_time_s = 600",
    ),
    (
        "leave_timeout_s",
        "seconds from 1 to 3600: leave_timeout_s = 60",
    ),
    (
        "tombstone_age_s",
        "seconds from 30 to 86400: tombstone_age_s = 600",
    ),
    ("writes_alone", "true or false: writes_alone = true"),
    ("scripts", "true or false: scripts = true"),
    ("clock", "\"lamport\" or \"vector\": clock = \"lamport\""),
    ("consensus", "\"paxos\" or \"raft\": consensus = \"paxos\""),
    (
        "reply_delay_mean_ms",
        "milliseconds from 0 to 60000: reply_delay_mean_ms = 0",
    ),
    (
        "log_file",
        "what log.file takes: log_file = \"/var/log/roundel.log\"",
    ),
    ("ssdp", "a section: [ssdp]"),
    ("log", "a section: [log]"),
    ("zre", "a section: [zre]"),
    ("relay", "a section: [relay]"),
    ("relay.on", "true or false: on = true"),
    (
        "relay.peers",
        "a list of addresses of daemons of other makes: peers = [\"192.168.1.9\"]",
    ),
    ("ssdp.listen", "true or false: listen = true"),
    ("ssdp.search", "true or false: search = true"),
    ("ssdp.advertise", "true or false: advertise = true"),
    ("zre.on", "true or false: on = true"),
    ("zre.beacon", "true or false: beacon = true"),
    (
        "zre.port",
        "the port of beacons, from 1 to 65535 but 5671: port = 5670",
    ),
    ("zre.server", "true or false: server = true"),
    (
        "zre.join",
        "a list of hosts that run a server of @Once: join = [\"cabin.example.net\"]",
    ),
    (
        "zre.carry",
        "a list of groups whose shouts bridges carry: carry = [\"chat\"]",
    ),
    (
        "log.level",
        "\"error\", \"warn\", \"info\", \"debug\", \"trace\" or \"off\": level = \"info\"",
    ),
    ("log.format", "\"text\" or \"json\": format = \"text\""),
    (
        "log.file",
        "the path of a file: file = \"/var/log/roundel.log\"; without it, standard error",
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
    /// The address to listen on.
    pub bind_addr: Written<String>,
    /// Host names that clients may use, besides literal addresses and the board's own names.
    pub hosts: Written<Vec<String>>,
    /// Whether to run without a cluster key.
    pub open: Written<bool>,
    /// The path of the cluster key file.
    pub key_file: Written<String>,
    /// The access scope of processes on the board itself.
    pub loopback: Written<String>,
    /// Whether SOAP actions may make changes.
    pub soap_writes: Written<bool>,
    /// Whether to publish the board's name over mDNS, for phones.
    pub mdns: Written<bool>,
    pub httpmu: Written<bool>,
    /// Whether to serve ZeroMQ clients.
    pub zmq: Written<bool>,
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
                Some(quote) => format!("{quote} is no quotation mark here; write \" instead"),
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
            message.ends_with("“ is no quotation mark here; write \" instead"),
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
        assert!(message.contains("a section: [log]"), "{message}");
        let message = refused("name = [\n \"a\",\n]\n");
        assert!(message.starts_with("line 1: name = [… is"), "{message}");
    }

    #[test]
    fn every_setting_of_the_table_is_read() {
        for (key, description) in SETTINGS.iter().filter(|(key, _)| !is_section(key)) {
            let (section, name) = (section_of(key), key.rsplit('.').next().unwrap());
            let example = description
                .rsplit(": ")
                .next()
                .unwrap()
                .split(';')
                .next()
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
        assert!(refused("name = \"a\"\nport 5\n").starts_with("line 2: this is not TOML"));
        assert!(refused("name = \"a\"\nname = \"b\"\n").starts_with("line 2: "));
    }

    #[test]
    fn setting_and_its_alias_are_refused_together() {
        let message = refused("port = 1\nbind_port = 2\n");
        assert!(message.contains("keep one of them"), "{message}");
    }
}
