//! The history of ordinary keys: the owner's rules, and the records that hold the readings.
//!
//! A *reading* is a value that was written below a prefix with a [`Rule`]. The board that takes the
//! write appends it to its own open [`segment`] for that key. `proto/board/bucket/reading` writes
//! segments, and `service/reading` reads and removes them.

pub mod segment;

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::item::Key;
use crate::program::Program;

/// The prefix of the settings that are a [`Rule`].
pub const RULES: &str = "token//history/";
/// The setting that every purge changes, so that the boards close their segments.
pub const PURGES: &str = "token//history-purges";
/// The text of the own key that counts the ring's running time.
pub const RUNNING_TIME: &str = "j";
/// The range of [`Rule::keep_s`]: an hour to ten years.
pub const KEEP_S: RangeInclusive<u64> = 3_600..=3_650 * 86_400;
/// The highest [`Rule::buffer_s`].
pub const BUFFER_S_MAX: u64 = 600;
/// The largest value of a key with history. It travels twice in one message.
pub const VALUE_BYTES_MAX: usize = 256 * 1_024;

/// The owner's choice to keep the history of the keys below a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The text that the keys begin with.
    pub prefix: String,
    /// The seconds of running time for which a reading is kept.
    pub keep_s: u64,
    /// The seconds for which a board may hold a reading in memory; 0 if every put is durable.
    pub buffer_s: u64,
}

/// The rules of a ring, sorted by prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules(pub Vec<Rule>);

impl Rules {
    /// Reads the rules from the ring's settings.
    pub fn of(program: &Program) -> Self {
        let own = program.settings(RULES);
        let mut rules: Vec<Rule> =
            Vec::from_iter(own.filter_map(|(it, _)| serde_json::from_str(&it.text).ok()));
        rules.sort_unstable_by(|one, other| one.prefix.cmp(&other.prefix));
        Rules(rules)
    }

    /// Returns the rule with the longest prefix of a client's key.
    pub fn find(&self, key: &str) -> Option<&Rule> {
        self.0.iter().rfind(|it| key.starts_with(&it.prefix))
    }
}

/// Returns whether only store format 5 has this key.
pub fn is_reading_key(key: &Key) -> bool {
    key.is_own() && (key.as_str() == RUNNING_TIME || key.as_str().starts_with(segment::LETTER))
}
