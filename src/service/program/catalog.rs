//! The catalog: the program's definitions in parsed form.
//!
//! A definition is replicated and stored as the JSON that [`super::define`] writes. It is parsed
//! when the program changes, not for each call.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use hex::FromHex;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::access::{Caller, Scope};
use roundel_base::id::Id;
use roundel_base::object::{BucketName, ObjectName};
use roundel_base::program::{Kind, Namespace, On, Program, Split};
use roundel_proto::schedule::zone;
use roundel_script::Realm;

use crate::method::result::is_default;
use crate::setting::{PublishedPrefix, Setting, Table};

/// Precedes the listed id of a limited token.
pub(super) const LIMITED: &str = "limited ";
/// The name of the definition that holds the ring's time zone.
pub(super) const ZONE: &str = "zone";

/// A method in JavaScript.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Script {
    pub(super) name: Arc<str>,
    pub(super) code: Arc<str>,
    /// The time limit of a run, in milliseconds.
    pub(super) timeout: u64,
    /// Whether several runs may execute at once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) parallel: bool,
    /// The scope that a caller needs.
    pub(super) scope: Scope,
    /// The scope of a run regardless of its caller; `None` to use the caller's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) grant: Option<Scope>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) paused: bool,
    /// Identifies the compiled code by the definition's name and version.
    #[serde(skip)]
    pub(super) realm: Option<Realm>,
}

/// A timer or a trigger.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Rule {
    pub(super) name: Arc<str>,
    /// The timer's duration in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) duration: Option<u64>,
    /// The time of day at which the timer fires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) zone: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) weekdays: Option<Vec<String>>,
    #[serde(rename = "loop", default, skip_serializing_if = "is_default")]
    pub(super) again: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) prefix: Option<String>,
    /// The trigger watches the files of this bucket, and no keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) bucket: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) event: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) sweep: bool,
    /// The trigger runs for every change of a key, not only the newest.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) each: bool,
    /// The trigger also runs when the lease of a key expires.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) expired: bool,
    /// The method to call; `None` to run only the rule's routes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) method: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) params: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) dest: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) retry: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) split: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) paused: bool,
}

impl Rule {
    /// Returns the boards on which the rule runs, or `None` if its `dest` is invalid.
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

/// A route: a call that follows a method, a rule or an event.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Route {
    pub(super) name: Arc<str>,
    pub(super) src: String,
    /// `[cluster.][node.]method`.
    pub(super) dest: String,
    /// `pipe` or `event`. An event route's failure is only logged, and its result is discarded.
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    pub(super) kind: Option<String>,
    /// The condition, a JavaScript expression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cond: Option<String>,
    /// A JavaScript expression for each parameter, by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) params: Option<BTreeMap<String, String>>,
    /// The order in which the routes of a source run. Unlike a version, it survives a pause.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) rank: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) paused: bool,
}

impl Route {
    pub(super) fn is_event(&self) -> bool {
        self.kind.as_deref() == Some("event")
    }
}

/// An alternative name for a method, with default parameters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Alias {
    pub(super) name: Arc<str>,
    pub(super) method: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) defaults: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) paused: bool,
}

/// A device that scripts may access.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Device {
    /// The device's name.
    pub name: Arc<str>,
    /// The device's base URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The USN of a UPnP device, whose address is found by discovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usn: Option<String>,
    /// The only host that may answer for `usn`. Older releases ignore it, and it is never shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// Headers sent with each request. They may contain secrets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) paused: bool,
    /// The account for Digest or Basic authentication. It comes with `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The password of `user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// The only certificate to accept, in the format of
    /// [`fingerprint`](super::device::fingerprint).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
}

/// The definition of a webhook.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hook {
    pub(super) name: Arc<str>,
    /// The SHA-256 of the secret.
    pub(super) digest: Id,
    pub(crate) target: HookTarget,
}

impl Setting for Hook {
    const TABLE: Table = Table::HOOKS;
}

/// The effect of a request to a webhook.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum HookTarget {
    /// Writes this key.
    Key(String),
    /// Writes keys with this prefix.
    Prefix(String),
    /// Calls the script with this name.
    Method(String),
    /// Adds to the counter under this key.
    Count(String),
}

/// The definition of a link. It has no member `target`, so no release takes it for a webhook.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Link {
    pub(crate) name: Arc<str>,
    /// The SHA-256 of the secret.
    pub(crate) digest: Id,
    pub(super) scope: Scope,
    pub(super) reach: Arc<Reach>,
}

impl Link {
    /// Returns the caller that a request through this link has.
    pub(crate) fn caller(&self) -> Caller {
        let id = self.digest.as_bytes().first_chunk();
        Caller::Limited(self.scope, *id.expect("a digest has 32 bytes"))
    }

    pub(crate) fn prefix(&self) -> &str {
        self.reach.prefix.as_deref().unwrap_or_default()
    }
}

impl Setting for Link {
    const TABLE: Table = Table::LINKS;
}

/// The definition that keeps a revocable token valid.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ListedToken {
    pub(super) name: Arc<str>,
    /// The token's id, in hex. That of a limited token follows [`LIMITED`], so that a release that
    /// would ignore the limits refuses the token.
    pub(super) id: String,
    pub(super) scope: Scope,
    /// Seconds since 1970.
    pub(super) expires: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) reach: Option<Reach>,
}

impl Setting for ListedToken {
    const TABLE: Table = Table::TOKENS;
}

/// The keys and files of a limited token. The default reaches nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    pub(crate) prefix: Option<String>,
    /// One bucket, or [`Reach::ALL_BUCKETS`].
    pub(crate) bucket: Option<String>,
}

impl Reach {
    /// No bucket has this name, so a release that does not know it gives access to none.
    pub(crate) const ALL_BUCKETS: &str = "*";
}

/// The definition that ends all earlier share links.
#[derive(Serialize, Deserialize)]
pub(super) struct ShareSalt {
    pub(super) share_salt: String,
}

impl Setting for ShareSalt {
    const TABLE: Table = Table::SHARE_SALT;
}

/// The definition of an S3 key. A signature can only be verified with the secret itself, so that is
/// stored. The type has no `Debug`, which keeps the secret out of logs.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredS3Key {
    pub(crate) access_key: String,
    pub(super) secret_key: String,
    pub(crate) scope: Scope,
    /// The only bucket that the key may use; `None` for all.
    pub(crate) bucket: Option<String>,
    pub(crate) name: Option<Arc<str>>,
    /// The time of its creation, in milliseconds since 1970.
    pub(crate) time_ms: u64,
}

impl Setting for StoredS3Key {
    const TABLE: Table = Table::S3_KEYS;
}

/// An S3 key, as a request's signature is checked against it.
#[derive(Clone)]
pub struct S3Key {
    /// The secret access key.
    pub secret: String,
    /// `Read` or `Write`.
    pub(crate) scope: Scope,
    /// The only bucket that the key may use; `None` for all.
    pub(crate) bucket: Option<BucketName>,
    pub(crate) name: Option<Arc<str>>,
}

impl S3Key {
    /// Returns the access key and the key. A key with an invalid bucket is skipped, because it must
    /// not get access to all.
    fn entry(stored: StoredS3Key) -> Option<(String, S3Key)> {
        let bucket = stored.bucket.as_deref().map(BucketName::new);
        let key = S3Key {
            secret: stored.secret_key,
            scope: stored.scope,
            name: stored.name,
            bucket: bucket.transpose().ok()?,
        };
        Some((stored.access_key, key))
    }
}

impl fmt::Debug for S3Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "S3Key({}, {:?})", self.scope, self.bucket)
    }
}

/// The definition that makes a bucket public.
#[derive(Serialize, Deserialize)]
pub(super) struct PublicBucket {
    pub(super) bucket: String,
}

impl Setting for PublicBucket {
    const TABLE: Table = Table::PUBLIC_BUCKETS;
}

/// The time zone of the ring.
#[derive(Serialize, Deserialize)]
pub(super) struct RingZone {
    pub(super) zone: String,
}

/// Returns the ring's time zone as the owner wrote it.
pub(crate) fn ring_zone(program: &Program) -> Option<String> {
    let (definition, _) = program.get(Namespace::Setting, ZONE)?;
    Some(read::<RingZone>(&definition.text)?.zone)
}

/// All definitions that are not paused.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    pub(super) scripts: BTreeMap<Arc<str>, Arc<Script>>,
    pub(super) rules: BTreeMap<Arc<str>, Arc<Rule>>,
    pub(super) aliases: BTreeMap<Arc<str>, Arc<Alias>>,
    /// The routes of each source, in the order in which they were set.
    pub(super) routes: BTreeMap<String, Vec<Arc<Route>>>,
    pub(super) devices: BTreeMap<Arc<str>, Arc<Device>>,
    /// The revocable tokens that are valid, by their id, with the reach of those that are limited.
    pub(super) tokens: BTreeMap<[u8; 8], Option<Arc<Reach>>>,
    pub(super) token_names: BTreeMap<[u8; 8], Arc<str>>,
    pub(super) share_salt: Option<String>,
    /// The webhooks, by the hash of their secret.
    pub(super) hooks: BTreeMap<Id, Arc<Hook>>,
    /// The links for control points, by the hash of their secret.
    pub(super) links: BTreeMap<Id, Arc<Link>>,
    /// The S3 keys, by their access key.
    pub(super) s3_keys: BTreeMap<String, S3Key>,
    pub(super) public_buckets: BTreeSet<BucketName>,
    pub(super) published_prefixes: Vec<String>,
    /// The files that triggers watch, each as `BUCKET/PREFIX`.
    file_prefixes: Vec<String>,
    /// The key prefixes that triggers watch.
    pub(super) prefixes: Vec<String>,
    /// The prefixes of triggers that run for every change.
    each_prefixes: Vec<String>,
    /// The events that triggers or routes subscribe to.
    pub(super) events: Vec<String>,
    /// The POSIX rule of the ring's time zone.
    pub(super) zone: Option<Arc<str>>,
    /// Definitions that refer to an undefined name, with that name; computed on first use.
    pub(super) unresolved: OnceLock<Vec<(String, String)>>,
}

impl Catalog {
    /// Parses a program. A definition that cannot be parsed is from a later release, and is
    /// skipped.
    pub(super) fn read(program: &Program) -> Self {
        let mut catalog = Catalog::default();
        for (slot, definition, version) in program.definitions() {
            let text = definition.text.as_str();
            match definition.kind {
                Kind::Method => {
                    if let Some(mut script) = read::<Script>(text).filter(|it| !it.paused) {
                        script.realm = Some(Realm(format!("{} {version}", script.name)));
                        catalog
                            .scripts
                            .insert(script.name.clone(), Arc::new(script));
                    }
                }
                Kind::Timer | Kind::Trigger => {
                    if let Some(rule) = read::<Rule>(text).filter(|it| !it.paused) {
                        catalog.add_rule(rule);
                    }
                }
                Kind::Route => {
                    if let Some(route) = read::<Route>(text).filter(|it| !it.paused) {
                        catalog.events.push(route.src.clone());
                        let routes = catalog.routes.entry(route.src.clone()).or_default();
                        let index = routes.partition_point(|it| it.rank <= route.rank);
                        routes.insert(index, Arc::new(route));
                    }
                }
                Kind::Alias => {
                    if let Some(alias) = read::<Alias>(text).filter(|it| !it.paused) {
                        catalog.aliases.insert(alias.name.clone(), Arc::new(alias));
                    }
                }
                Kind::Zone => catalog.zone = ring_zone(program).map(|it| zone::rule(&it).into()),
                Kind::Token => {
                    catalog.add_token(ListedToken::read(slot, definition));
                    let published = PublishedPrefix::read(slot, definition);
                    (catalog.published_prefixes).extend(published.map(|it| it.prefix));
                }
                Kind::Hook => {
                    let hook = read(text).map(|it: Hook| (it.digest, Arc::new(it)));
                    catalog.hooks.extend(hook);
                    let link = Link::read(slot, definition);
                    (catalog.links).extend(link.map(|it| (it.digest, Arc::new(it))));
                }
                Kind::Label | Kind::Site | Kind::SiteBoards | Kind::Copy | Kind::Council => {}
                Kind::S3Key => catalog.s3_keys.extend(read(text).and_then(S3Key::entry)),
                Kind::PublicBucket => {
                    let name = read(text).map(|it: PublicBucket| BucketName::new(&it.bucket));
                    catalog.public_buckets.extend(name.and_then(Result::ok));
                }
                Kind::Device => {
                    if let Some(device) = read::<Device>(text).filter(|it| !it.paused) {
                        catalog
                            .devices
                            .insert(device.name.clone(), Arc::new(device));
                    }
                }
            }
        }
        catalog.share_salt = ShareSalt::get(program, "").map(|it| it.share_salt);
        catalog
    }

    fn add_token(&mut self, token: Option<ListedToken>) {
        if let Some(ListedToken {
            id, reach, name, ..
        }) = token
        {
            let id = FromHex::from_hex(id.trim_start_matches(LIMITED)).ok();
            self.token_names.extend(id.map(|id| (id, name)));
            self.tokens.extend(id.map(|id| (id, reach.map(Arc::new))));
        }
    }

    fn add_rule(&mut self, rule: Rule) {
        match (&rule.bucket, &rule.prefix) {
            (Some(bucket), Some(prefix)) => self.file_prefixes.push(format!("{bucket}/{prefix}")),
            _ => self.prefixes.extend(rule.prefix.clone()),
        }
        self.each_prefixes
            .extend(rule.prefix.clone().filter(|_| rule.each));
        self.events.extend(rule.event.clone());
        self.rules.insert(rule.name.clone(), Arc::new(rule));
    }

    /// Returns whether a trigger watches this file.
    pub(super) fn is_file_watched(&self, name: &ObjectName) -> bool {
        let mut prefixes = self.file_prefixes.iter();
        prefixes.any(|prefix| name.to_string().starts_with(prefix.as_str()))
    }

    /// Returns whether a trigger watches this key.
    pub(super) fn is_watched(&self, key: &str) -> bool {
        let mut prefixes = self.prefixes.iter();
        prefixes.any(|prefix| key.starts_with(prefix.as_str()))
    }

    /// Returns whether a trigger needs every value of this key.
    pub(super) fn needs_every_value(&self, key: &str) -> bool {
        let mut prefixes = self.each_prefixes.iter();
        prefixes.any(|prefix| key.starts_with(prefix.as_str()))
    }
}

pub(super) fn read<'a, T: Deserialize<'a>>(text: &'a str) -> Option<T> {
    serde_json::from_str(text).ok()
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
