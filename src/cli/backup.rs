//! The header and trailer lines that `export --all` and the web page write around the items of a
//! backup.
//!
//! ```text
//! {"backup":1,"created":"…","omitted":["…"],"program":{…}}
//! {"key":"…","value":…}          one line for each item
//! {"end":1,"complete":true}      a backup without this line was cut short
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::output::out::{escaped, note};

/// The format version that this release writes and reads.
pub(crate) const FORMAT: u32 = 1;

/// The parameters of `set_program`. Values keep their text and order.
pub(crate) type Program = BTreeMap<String, Box<RawValue>>;

/// The first line of a backup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The format version.
    pub(crate) backup: u32,
    /// The time of the export, in UTC.
    #[serde(default)]
    pub(crate) created: String,
    /// Descriptions of the data that the backup leaves out.
    #[serde(default)]
    pub(crate) omitted: Vec<String>,
    /// Scripts, timers, triggers, routes, aliases, devices and the time zone.
    #[serde(default)]
    pub(crate) program: Program,
}

impl Header {
    /// Prints what the backup leaves out, as one note.
    pub(crate) fn note_omissions(&self) {
        if !self.omitted.is_empty() {
            let omitted = escaped(&self.omitted.join("; "));
            note(&format!("not in the backup: {omitted}"));
        }
    }
}

/// The last line of a backup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Trailer {
    /// The number of items.
    pub(crate) end: u64,
    /// Whether every board replied during the export.
    pub(crate) complete: bool,
}

/// Returns the entries of one list of a program. A missing or non-array member counts as empty.
pub(crate) fn entries<'a>(program: &'a Program, list: &str) -> Vec<&'a RawValue> {
    let list = program
        .get(list)
        .map(|list| serde_json::from_str(list.get()));
    list.and_then(Result::ok).unwrap_or_default()
}

/// Returns the number of definitions in a program.
pub(crate) fn definition_count(program: &Program) -> usize {
    program
        .keys()
        .map(|list| entries(program, list).len())
        .sum()
}

/// Returns the name of a definition. A route without one is named after its ends.
pub(crate) fn name_of(definition: &RawValue) -> String {
    let members: Value = serde_json::from_str(definition.get()).unwrap_or_default();
    let text = |member: &str| members[member].as_str().unwrap_or_default();
    match text("name") {
        "" => format!("{}>{}", text("src"), text("dest")),
        name => name.to_owned(),
    }
}
