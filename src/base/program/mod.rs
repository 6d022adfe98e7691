//! The program of a ring: what its owner has defined in JavaScript, as all boards keep it.
//!
//! The text of a definition is read by the service alone. Here is what machines need of it: its
//! place in the program, who defined it, and for timers and triggers when they run, and where.

pub mod delay;
pub mod occasion;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::id::Id;
use super::version::Version;

/// Each has names of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Shelf {
    /// Methods, timers, triggers and aliases.
    Named,
    /// Routes.
    Route,
    /// Devices.
    Device,
    /// Settings that apply to all scripts.
    Setting,
}

/// The place of a definition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Slot {
    /// Where.
    pub shelf: Shelf,
    /// Its name there.
    pub name: String,
}

/// What a definition defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// A method in JavaScript.
    Method,
    /// What runs by the clock.
    Timer,
    /// What runs when a key changes or something happens.
    Trigger,
    /// What runs after something else.
    Route,
    /// Another name of a method, with parameters.
    Alias,
    /// A device that scripts may speak to.
    Device,
    /// The time zone in which scripts see `Date`.
    Zone,
}

/// By what right something was defined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum By {
    /// The owner, at the page.
    Owner,
    /// A token.
    Token,
    /// The cluster's key.
    Key,
    /// A process on the board.
    Loopback,
    /// An administrator who asked another board.
    Relayed,
}

/// Who defined something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// By what right.
    pub by: By,
    /// The name of the cluster's key at that time.
    pub key: [u8; 8],
    /// The board that was asked.
    pub board: Id,
}

/// A definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// What it defines.
    pub kind: Kind,
    /// Who defined it.
    pub author: Author,
    /// Its members, as JSON.
    pub text: String,
    /// When it runs; none: when it is called. Of one that is paused as well.
    pub duty: Option<Duty>,
}

/// When and where something runs by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Duty {
    /// When.
    pub when: When,
    /// On which boards.
    pub on: On,
    /// A run that was interrupted begins again.
    pub retry: bool,
    /// What holds in a ring that is split.
    pub split: Split,
}

/// When something runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// After so many milliseconds.
    After {
        /// Of a clock that only counts.
        ms: u64,
        /// And so on.
        again: bool,
    },
    /// At a time of day.
    At {
        /// Minutes after midnight.
        minute: u16,
        /// As POSIX writes time zones in `TZ`.
        zone: String,
        /// Every day.
        again: bool,
    },
    /// A client or a script has written or removed a key.
    Touched {
        /// How its name begins.
        prefix: String,
        /// Keys that are there count as well, once after each change of the boards.
        sweep: bool,
    },
    /// Something happened, as the journal names it.
    Event(String),
    /// At a time of day that [`When::At`] cannot express: on some weekdays only, or in a zone that
    /// needs protocol 5.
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
    /// Like [`When::Touched`], with options that need protocol 5.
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

/// On which boards something runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum On {
    /// On one of those that are there.
    #[default]
    One,
    /// On each.
    Each,
    /// On this one, while it is there.
    Board(Id),
}

/// What holds in a ring that is split.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Split {
    /// Each side runs it.
    #[default]
    Both,
    /// A side with most boards of the roster does.
    Majority,
    /// Whoever has a strong key written for the occasion does.
    Lock,
}

/// A definition with its version; none: the name was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Of two the newer one stands.
    pub version: Version,
    /// What stands there.
    pub definition: Option<Definition>,
}

/// All that is defined.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Program {
    /// By their places; names that were removed are among them.
    pub entries: BTreeMap<Slot, Entry>,
    /// Definitions of a later release, which this one passes over.
    pub unreadable: usize,
    /// Boards of an older release, by their ids: they know of no program.
    pub older: Vec<Id>,
}

impl Program {
    /// What stands in a place.
    pub fn get(&self, shelf: Shelf, name: &str) -> Option<(&Definition, Version)> {
        let name = name.to_owned();
        let entry = self.entries.get(&Slot { shelf, name })?;
        Some((entry.definition.as_ref()?, entry.version))
    }

    /// All definitions.
    pub fn definitions(&self) -> impl Iterator<Item = (&Slot, &Definition, Version)> {
        let entries = self.entries.iter();
        entries.filter_map(|(slot, it)| Some((slot, it.definition.as_ref()?, it.version)))
    }
}
