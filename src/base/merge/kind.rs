//! The types of merged values.

use serde::{Deserialize, Serialize};

/// The type of a merged value. If a key was given two types concurrently, the greater is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// A whole number that is the sum of all counts.
    Counter,
    /// A set of texts, in which an add wins over a concurrent removal.
    Set,
    /// A map of JSON values, in which the latest write of each field wins.
    Map,
}

impl Kind {
    /// All types, in ascending order.
    pub const ALL: [Kind; 3] = [Kind::Counter, Kind::Set, Kind::Map];

    /// Returns the type's name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Counter => "pncounter",
            Kind::Set => "orset",
            Kind::Map => "lwwmap",
        }
    }

    /// Parses the output of [`Kind::as_str`].
    pub fn from_name(name: &str) -> Option<Self> {
        Kind::ALL.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Returns the type's name in prose.
    pub fn noun(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Set => "set",
            Kind::Map => "map",
        }
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Kind::Counter => "a counter (pncounter)",
            Kind::Set => "a set (orset)",
            Kind::Map => "a map (lwwmap)",
        }
    }
}
