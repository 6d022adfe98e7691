//! Decides what a record from outside adds to the ring. No removal of either side takes a record
//! from the other.
//!
//! | The record is | The ring has | Result |
//! |---|---|---|
//! | a removal, or the default trash of new buckets | anything | nothing |
//! | a key, a bucket or a file | a later removal | it is written again, just after that |
//! | a key or a file | another value | the later one stays |
//! | another own record | a value | that of the ring stays |
//!
//! A file meets another only in a bucket that two boards of one ring bring.

use crate::board::integrity::lookup::Answer;
use roundel_base::expiry;
use roundel_base::id::Id;
use roundel_base::item::{Key, Record};
use roundel_base::merge;
use roundel_base::object::history::{self, BucketRecord, Head, Settings};
use roundel_base::object::{Stored, key};
use roundel_base::version::{Stamp, Version};

#[derive(Debug, PartialEq, Eq)]
pub(in crate::board::integrity) enum Addition {
    /// The record holds no data, or the ring durably has it or a later value.
    Nothing,
    Write(Record),
}

/// Judges a record by the newest answer of its replicas. `me` writes any new version.
pub(in crate::board::integrity) fn addition(
    key: &Key,
    mut record: Record,
    ring: Answer,
    me: Id,
) -> Addition {
    let has_letter = |letter| key::rest(key, letter).is_some();
    let is_named = !key.is_own() || has_letter(key::OBJECTS);
    let is_revived = is_named || has_letter(key::BUCKETS) || has_letter(history::RECORDS);
    let Some(value) = &record.value else {
        return Addition::Nothing;
    };
    match ring {
        _ if *key == Settings::key(None) => return Addition::Nothing,
        Answer::Has(theirs) if !is_named || merge::includes(&theirs, &record.version) => {
            return Addition::Nothing;
        }
        Answer::Removed(theirs) if merge::kind_of(&record.version).is_some() => {
            record = merge::imported(record, theirs.stamp);
        }
        Answer::Removed(theirs) if theirs >= record.version && is_revived => {
            // The id of the version in a head must be that of its record.
            let head = has_letter(key::OBJECTS).then(|| Head::from_value(value));
            if let Some(object) = head.flatten().and_then(Head::into_object) {
                record.value = Some(object.to_value());
            }
            // A client's write from now on is later.
            let stamp = theirs.stamp.next();
            record.version = expiry::carry_over(&record.version, Version { stamp, node: me });
        }
        _ => record = merge::imported(record, Stamp(0)),
    }
    Addition::Write(record)
}
