//! The proof of an entry, which needs only the council's id to be verified.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;

use super::{Certificate, Charters, Entry, Header};

/// Steps of a path. A tree of the largest state has twelve levels.
const PATH_STEPS_MAX: usize = 32;

/// The sibling of a node on the way from a leaf to the root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PathStep {
    /// The sibling is on the left.
    Left(Id),
    /// The sibling is on the right.
    Right(Id),
}

/// Shows that an entry was part of the council's state at a height.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Proof {
    /// The entry.
    #[schemars(with = "serde_json::Value")]
    pub entry: Entry,
    /// The way from its leaf to the block's root.
    #[schemars(with = "serde_json::Value")]
    pub path: Vec<PathStep>,
    /// A decided block.
    #[schemars(with = "serde_json::Value")]
    pub block: Header,
    /// The votes for that block.
    #[schemars(with = "serde_json::Value")]
    pub certificate: Certificate,
    /// The charters up to the one under which the votes were cast.
    #[schemars(with = "serde_json::Value")]
    pub charters: Charters,
}

impl Proof {
    /// Returns whether all parts are within their limits.
    pub fn is_valid(&self) -> bool {
        self.path.len() <= PATH_STEPS_MAX && self.certificate.is_valid() && self.charters.is_valid()
    }
}
