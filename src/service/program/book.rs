//! The program as it is read: each definition with its members.
//!
//! A definition travels and is kept as the JSON that [`super::define`] writes. It is read here when
//! the program has changed, and not for each call.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::access::Scope;
use roundel_base::program::{Kind, On, Program, Shelf, Split};
use roundel_proto::duty::zone;
use roundel_script::Realm;

/// The name of the definition that holds the ring's time zone.
pub(super) const ZONE: &str = "zone";

/// A method in JavaScript.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Script {
    pub(super) name: Arc<str>,
    pub(super) code: Arc<str>,
    /// Milliseconds that a run has.
    pub(super) timeout: u64,
    /// Several runs at once.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) parallel: bool,
    /// What a caller needs.
    pub(super) scope: Scope,
    /// What a run may do, whoever calls; none: what its caller may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) grant: Option<Scope>,
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) paused: bool,
    /// Names what is compiled, by the definition's version.
    #[serde(skip)]
    pub(super) realm: Option<Realm>,
}

/// A timer or a trigger.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) name: Arc<str>,
    /// Milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) duration: Option<u64>,
    /// A time of day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) zone: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) weekdays: Option<Vec<String>>,
    #[serde(rename = "loop", default, skip_serializing_if = "is_false")]
    pub(super) again: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) prefix: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) event: Option<String>,
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) sweep: bool,
    /// Every change of a key runs, and not only the newest.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) each: bool,
    /// The trigger also runs when the lease of a key runs out.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) expired: bool,
    /// What is called; none: its routes alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) method: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) params: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) dest: Option<String>,
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) retry: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) split: Option<String>,
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) paused: bool,
}

impl Job {
    /// On which boards it runs, by its `dest`.
    pub(super) fn on(&self) -> Option<On> {
        match self.dest.as_deref() {
            None | Some("?") => Some(On::One),
            Some("*" | "all") => Some(On::Each),
            Some(id) => id.parse().ok().map(On::Board),
        }
    }

    pub(super) fn split(&self) -> Option<Split> {
        match self.split.as_deref() {
            None | Some("both") => Some(Split::Both),
            Some("majority") => Some(Split::Majority),
            Some("lock") => Some(Split::Lock),
            Some(_) => None,
        }
    }
}

/// What runs after something else.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Route {
    pub(super) name: Arc<str>,
    pub(super) src: String,
    /// `[cluster.][node.]method`.
    pub(super) dest: String,
    /// Its failure is recorded, and its result goes nowhere.
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    pub(super) kind: Option<String>,
    /// JavaScript.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cond: Option<String>,
    /// JavaScript, by the names of the parameters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) params: Option<BTreeMap<String, String>>,
    /// Routes of a source run in the order of this. Unlike a version it outlasts a pause.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) rank: u64,
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) paused: bool,
}

impl Route {
    pub(super) fn is_event(&self) -> bool {
        self.kind.as_deref() == Some("event")
    }
}

/// Another name of a method.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Alias {
    pub(super) name: Arc<str>,
    pub(super) method: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) defaults: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) paused: bool,
}

/// A device that scripts may speak to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Device {
    /// Its name.
    pub name: Arc<str>,
    /// Where it listens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Of a UPnP device, which says where.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usn: Option<String>,
    /// The only host that may answer for `usn`. Older releases ignore it, and it is never shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// Sent with each request; there may be a secret in them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) paused: bool,
    /// The account for Digest or Basic authentication. It comes with `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Its password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// The only certificate to accept, as [`fingerprint`](super::device::fingerprint) writes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
}

/// The time zone of the ring.
#[derive(Serialize, Deserialize)]
pub(super) struct RingZone {
    pub(super) zone: String,
}

/// The ring's time zone as the owner wrote it.
pub(super) fn ring_zone(program: &Program) -> Option<String> {
    let (definition, _) = program.get(Shelf::Setting, ZONE)?;
    Some(read::<RingZone>(&definition.text)?.zone)
}

/// All definitions that are not paused.
#[derive(Debug, Default)]
pub(super) struct Book {
    pub(super) scripts: BTreeMap<Arc<str>, Arc<Script>>,
    pub(super) jobs: BTreeMap<Arc<str>, Arc<Job>>,
    pub(super) aliases: BTreeMap<Arc<str>, Arc<Alias>>,
    /// By their sources, each in the order in which they were set.
    pub(super) routes: BTreeMap<String, Vec<Arc<Route>>>,
    pub(super) devices: BTreeMap<Arc<str>, Arc<Device>>,
    /// Prefixes of keys that triggers wait for.
    pub(super) prefixes: Vec<String>,
    /// Those of triggers that run every change.
    each_prefixes: Vec<String>,
    /// Events that triggers or routes wait for.
    pub(super) events: Vec<String>,
    /// Names of the definitions that older boards cannot read, once somebody has asked.
    pub(super) needing_protocol_5: OnceLock<Vec<String>>,
    /// The POSIX rule of the ring's time zone.
    pub(super) zone: Option<Arc<str>>,
    /// Definitions with the name that each lacks, once somebody has asked.
    pub(super) lacking: OnceLock<Vec<(String, String)>>,
}

impl Book {
    /// Reads a program. A definition that cannot be read is one of a later release.
    pub(super) fn read(program: &Program) -> Self {
        let mut book = Book::default();
        for (_, definition, version) in program.definitions() {
            let text = definition.text.as_str();
            match definition.kind {
                Kind::Method => {
                    if let Some(mut script) = read::<Script>(text).filter(|it| !it.paused) {
                        script.realm = Some(Realm(format!("{} {version}", script.name)));
                        book.scripts.insert(script.name.clone(), Arc::new(script));
                    }
                }
                Kind::Timer | Kind::Trigger => {
                    if let Some(job) = read::<Job>(text).filter(|it| !it.paused) {
                        book.prefixes.extend(job.prefix.clone());
                        let each = job.prefix.clone().filter(|_| job.each);
                        book.each_prefixes.extend(each);
                        book.events.extend(job.event.clone());
                        book.jobs.insert(job.name.clone(), Arc::new(job));
                    }
                }
                Kind::Route => {
                    if let Some(route) = read::<Route>(text).filter(|it| !it.paused) {
                        book.events.push(route.src.clone());
                        let routes = book.routes.entry(route.src.clone()).or_default();
                        let place = routes.partition_point(|it| it.rank <= route.rank);
                        routes.insert(place, Arc::new(route));
                    }
                }
                Kind::Alias => {
                    if let Some(alias) = read::<Alias>(text).filter(|it| !it.paused) {
                        book.aliases.insert(alias.name.clone(), Arc::new(alias));
                    }
                }
                Kind::Zone => book.zone = ring_zone(program).map(|it| zone::rule(&it).into()),
                Kind::Device => {
                    if let Some(device) = read::<Device>(text).filter(|it| !it.paused) {
                        book.devices.insert(device.name.clone(), Arc::new(device));
                    }
                }
            }
        }
        book
    }

    /// Triggers wait for changes of this key.
    pub(super) fn wants(&self, key: &str) -> bool {
        let mut prefixes = self.prefixes.iter();
        prefixes.any(|prefix| key.starts_with(prefix.as_str()))
    }

    /// A trigger needs every value of this key.
    pub(super) fn wants_values(&self, key: &str) -> bool {
        let mut prefixes = self.each_prefixes.iter();
        prefixes.any(|prefix| key.starts_with(prefix.as_str()))
    }
}

pub(super) fn read<'a, T: Deserialize<'a>>(text: &'a str) -> Option<T> {
    serde_json::from_str(text).ok()
}

fn is_zero(value: &u64) -> bool {
    *value == 0
}

fn is_false(value: &bool) -> bool {
    !value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_is_written_as_it_was_read() {
        let head = r#"{"name":"a","code":"\"b\"","timeout":1,"scope":"#;
        for tail in [r#""read"}"#, r#""write","grant":"admin"}"#] {
            let text = format!("{head}{tail}");
            let script: Script = read(&text).unwrap();
            assert_eq!(serde_json::to_string(&script).unwrap(), text);
        }
        assert!(read::<Script>(&format!(r#"{head}"root"}}"#)).is_none());
    }
}
