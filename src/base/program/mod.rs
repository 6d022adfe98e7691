//! The program of a ring: the owner's JavaScript definitions, which every board stores.
//!
//! Only the service reads the text of a definition. This module has what the state machines need: a
//! definition's slot, its author, and for timers and triggers the schedule.

pub mod delay;
pub mod firing;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::id::Id;
use super::version::Version;

/// A namespace of definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Namespace {
    /// Methods, timers, triggers and aliases.
    Named,
    /// Routes.
    Route,
    /// Devices.
    Device,
    /// Settings of the ring: its time zone, tokens, webhooks, the labels of boards, S3 keys, the
    /// marks of public buckets, and sites.
    Setting,
}

/// The address of a definition in the program.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Slot {
    /// The namespace.
    pub shelf: Namespace,
    /// The name within the namespace.
    pub name: String,
}

/// The name of the setting that holds the owner's TLS certificate and its key. It is stored as a
/// token with a name that no token can have, so every release keeps it secret and replicates it.
pub const CERTIFICATE: &str = "token//certificate";
/// The name of the setting that ends all earlier share links. It is stored in the same way.
pub const SHARE_SALT: &str = "token//shares";

/// The prefix of the settings that mark a bucket as public.
pub const PUBLIC_BUCKETS: &str = "public/";

/// The prefixes of the settings that are an S3 key, a named token, a webhook and a link.
pub const S3_KEYS: &str = "s3/";
/// See [`S3_KEYS`].
pub const TOKENS: &str = "token/";
/// See [`S3_KEYS`].
pub const HOOKS: &str = "hook/";
/// See [`S3_KEYS`].
pub const LINKS: &str = "link/";
/// The prefix of the settings that publish keys.
pub const PUBLISHED: &str = "token//published/";

impl Slot {
    /// Returns whether this is the slot of an S3 key, a named token, a webhook or a link.
    pub fn is_credential(&self) -> bool {
        let mut names = [S3_KEYS, TOKENS, HOOKS, LINKS]
            .map(|it| self.name.strip_prefix(it))
            .into_iter()
            .flatten();
        self.shelf == Namespace::Setting && names.any(|it| !it.contains('/'))
    }

    /// Returns whether this slot's definition lets anybody read something.
    pub fn is_publication(&self) -> bool {
        let has_prefix = |prefix: &&str| self.name.starts_with(prefix);
        self.shelf == Namespace::Setting && [PUBLIC_BUCKETS, PUBLISHED].iter().any(has_prefix)
    }
}

/// What a ring knows of a credential, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialState {
    /// The name of its slot.
    pub slot: String,
    /// The version of its definition, or of its revocation.
    pub version: Version,
    /// The name by which the owner knows it; `None` if it is revoked.
    pub name: Option<String>,
}

impl Program {
    /// Lists the credentials, including the revoked ones.
    pub fn credentials(&self) -> Vec<CredentialState> {
        let name = |slot: &Slot, definition: &Definition| {
            let members: serde_json::Value =
                serde_json::from_str(&definition.text).unwrap_or_default();
            let name = members["name"].as_str().or(members["bucket"].as_str());
            name.unwrap_or(&slot.name).to_owned()
        };
        let entries = self.entries.iter().filter(|it| it.0.is_credential());
        Vec::from_iter(entries.map(|(slot, entry)| CredentialState {
            slot: slot.name.clone(),
            version: entry.version,
            name: entry.definition.as_ref().map(|it| name(slot, it)),
        }))
    }
}

/// The kind of a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// A method in JavaScript.
    Method,
    /// A rule that runs by the clock.
    Timer,
    /// A rule that runs when a key changes or an event occurs.
    Trigger,
    /// A call that runs after another one.
    Route,
    /// Another name of a method, with parameters.
    Alias,
    /// A device that scripts may control.
    Device,
    /// The time zone in which scripts see `Date`.
    Zone,
    /// A token that has not been revoked.
    Token,
    /// A webhook.
    Hook,
    /// The display name of a board.
    Label,
    /// An S3 key, with its secret.
    S3Key,
    /// The mark of a bucket that anybody may read.
    PublicBucket,
    /// The owner's settings of a site.
    Site,
    /// The boards of a site, as that site has reported them.
    SiteBoards,
    /// A copy of a site's share, or a restore from a site.
    Copy,
    /// The council that the ring belongs to.
    Council,
}

/// The credential with which a definition was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Authority {
    /// The owner's login on the web page.
    Owner,
    /// A token.
    Token,
    /// The cluster key.
    Key,
    /// A process on the board.
    Loopback,
    /// An administrator's request, forwarded by another board.
    Relayed,
}

/// The author of a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// The credential that the author used.
    pub by: Authority,
    /// The id of the cluster key at that time.
    pub key: [u8; 8],
    /// The board that received the request.
    pub board: Id,
}

/// One definition of the program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The kind of the definition.
    pub kind: Kind,
    /// The author of the definition.
    pub author: Author,
    /// The definition's members, as JSON.
    pub text: String,
    /// The schedule. `None` if the definition runs only when called, or is paused.
    pub duty: Option<Schedule>,
}

/// When and where a timer or a trigger runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The time or event that starts a run.
    pub when: When,
    /// The boards that run it.
    pub on: On,
    /// Whether an interrupted run is restarted.
    pub retry: bool,
    /// The behaviour during a network partition.
    pub split: Split,
}

/// The time or event that starts a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// After an interval.
    After {
        /// The interval in milliseconds of the monotonic clock.
        ms: u64,
        /// Whether the timer repeats.
        again: bool,
    },
    /// At a time of day, as releases up to 0.2.0 store it. It equals [`When::Weekly`] on all days.
    At {
        /// Minutes after midnight.
        minute: u16,
        /// The time zone, in the format of POSIX `TZ`.
        zone: String,
        /// Whether the timer repeats every day.
        again: bool,
    },
    /// A client or a script has written or removed a key.
    Touched {
        /// The prefix of the keys.
        prefix: String,
        /// Also run for existing keys, once after each change of the boards.
        sweep: bool,
    },
    /// An event with this name in the journal has occurred.
    Event(String),
    /// At a time of day, on some or all weekdays.
    Weekly {
        /// Minutes after midnight.
        minute: u16,
        /// An IANA name or a POSIX rule.
        zone: String,
        /// The days in that zone on which it fires.
        weekdays: Weekdays,
        /// Whether the timer repeats on each of these days, or fires only on the next one.
        again: bool,
    },
    /// Like [`When::Touched`], with further options.
    Changed {
        /// The prefix of the keys.
        prefix: String,
        /// As in [`When::Touched`].
        sweep: bool,
        /// Every change of a key runs, in order, and not only the newest.
        each: bool,
        /// The trigger also runs when the lease of a key runs out.
        expired: bool,
    },
    /// A file was written or removed.
    Object {
        /// The name of the bucket.
        bucket: String,
        /// The prefix of the keys within the bucket.
        prefix: String,
    },
}

/// A set of weekdays. Bit 0 is Monday and bit 6 is Sunday.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Weekdays(pub u8);

impl Weekdays {
    /// Every day of the week.
    pub const ALL: Weekdays = Weekdays(0x7f);

    /// Whether the set contains the weekday of a day, counted from 1970-01-01, a Thursday.
    pub fn contains(self, day: i64) -> bool {
        self.0 & (1 << (day + 3).rem_euclid(7)) != 0
    }
}

/// The schedule of a timer that follows the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeOfDay<'a> {
    /// Minutes after midnight.
    pub minute: u16,
    /// An IANA name or a POSIX rule.
    pub zone: &'a str,
    /// The days in that zone on which it fires.
    pub weekdays: Weekdays,
}

impl When {
    /// The schedule, if this is a timer that follows the wall clock.
    pub fn time_of_day(&self) -> Option<TimeOfDay<'_>> {
        let (minute, zone, weekdays) = match self {
            When::At { minute, zone, .. } => (*minute, zone, Weekdays::ALL),
            When::Weekly {
                minute,
                zone,
                weekdays,
                ..
            } => (*minute, zone, *weekdays),
            _ => return None,
        };
        Some(TimeOfDay {
            minute,
            zone,
            weekdays,
        })
    }
}

/// The boards on which a timer or a trigger runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum On {
    /// On one of the online boards.
    #[default]
    One,
    /// On every board.
    Each,
    /// On this board, while it is online.
    Board(Id),
}

/// The behaviour of a timer or a trigger during a network partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Split {
    /// Each side runs it.
    #[default]
    Both,
    /// Only a side with a majority of the roster runs it.
    Majority,
    /// Only the board that wrote a strong key for the firing runs it.
    Lock,
}

/// A definition or a tombstone, with its version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The version. The newer of two entries wins.
    pub version: Version,
    /// The definition, or `None` if the name was removed.
    pub definition: Option<Definition>,
}

/// All definitions of a ring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Program {
    /// The entries by slot, including those of removed names.
    pub entries: BTreeMap<Slot, Entry>,
    /// The number of definitions from a later release, which this one skips.
    pub unreadable: usize,
}

impl Program {
    /// Returns the definition in a slot, with its version.
    pub fn get(&self, shelf: Namespace, name: &str) -> Option<(&Definition, Version)> {
        let name = name.to_owned();
        let entry = self.entries.get(&Slot { shelf, name })?;
        Some((entry.definition.as_ref()?, entry.version))
    }

    /// Iterates over the settings whose names begin with `prefix`, with their versions.
    pub fn settings(&self, prefix: &str) -> impl Iterator<Item = (&Definition, Version)> {
        let is_wanted =
            move |slot: &Slot| slot.shelf == Namespace::Setting && slot.name.starts_with(prefix);
        let wanted = self.definitions().filter(move |it| is_wanted(it.0));
        wanted.map(|(_, definition, version)| (definition, version))
    }

    /// Iterates over all definitions that have not been removed.
    pub fn definitions(&self) -> impl Iterator<Item = (&Slot, &Definition, Version)> {
        let entries = self.entries.iter();
        entries.filter_map(|(slot, it)| Some((slot, it.definition.as_ref()?, it.version)))
    }
}
