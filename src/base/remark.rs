//! Remarks: files that a board has kept under another name, of which the owner must learn.
//!
//! A remark is a setting in the ring's program, so every board reports it until the owner dismisses
//! it. Like other newer settings it is stored as a token with a name that no token can have.

use serde::{Deserialize, Serialize};

use crate::id::Id;
use crate::program::{Author, Authority, Definition, Kind, Namespace, Program, Slot};

/// The prefix of the names of their slots.
pub const PREFIX: &str = "token//remark-";
/// The most remarks that a ring stores. They count towards the limit of its definitions.
pub const REMARKS_MAX: usize = 32;

/// A past event that needs the owner's attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Remark {
    /// A joining board has brought a bucket whose name was taken.
    BucketRenamed {
        /// Its name before the join.
        from: String,
        /// Its name in this ring.
        to: String,
        /// Tells this event from a later one with the same names.
        origin: u32,
    },
    /// Files were saved on two boards in an unknown order, and both versions are kept.
    FilesKeptTwice {
        /// Their bucket.
        bucket: String,
        /// The new name of one of them, within the bucket.
        example: String,
        /// The number of files.
        count: u64,
    },
}

impl Remark {
    /// Returns the slot and the definition that store the remark. Equal remarks share a slot.
    pub fn to_setting(&self, board: Id) -> (Slot, Definition) {
        let text = serde_json::to_string(self).expect("text and numbers can be serialized");
        let name = format!("{PREFIX}{}", Id::of(text.as_bytes()).short());
        let (shelf, by, key) = (Namespace::Setting, Authority::Loopback, [0; 8]);
        let definition = Definition {
            kind: Kind::Token,
            author: Author { by, key, board },
            text,
            duty: None,
        };
        (Slot { shelf, name }, definition)
    }

    /// Lists the remarks of a program with their slots, except those of a later release.
    pub fn all(program: &Program) -> Vec<(Slot, Remark)> {
        let mut remarks = Vec::new();
        for (slot, definition, _) in program.definitions() {
            if slot.shelf == Namespace::Setting
                && slot.name.starts_with(PREFIX)
                && let Ok(remark) = serde_json::from_str(&definition.text)
            {
                remarks.push((slot.clone(), remark));
            }
        }
        remarks
    }
}
