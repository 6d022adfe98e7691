//! Restoring an old record may undo a removal, and dropping it may lose data. For example, a key
//! that no other board has may be dropped only if one of them has witnessed its removal.
//!
//! This module decides what happens to one record that was set aside.
//!
//! | The replicas have | Verdict |
//! |---|---|
//! | the same or a newer version | release it |
//! | an older version | restore it |
//! | nothing, and one is a witness | it was removed |
//! | nothing, and one that may be a witness has not answered | wait |
//! | nothing, and none is a witness | restore it, and report the doubt |

use super::horizon::Testimony;
use super::lookup::Answer;
use roundel_base::item::Record;
use roundel_base::merge;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The record adds nothing to the ring.
    Release,
    Restore,
    /// The ring may have removed the key, or may never have had it.
    RestoreInDoubt,
    /// The ring had the record and has removed it.
    Removed,
    Wait,
}

/// Judges a record by the answers of its replicas. `is_future` says that its timestamp is too far
/// ahead, so that the ring may have replaced it by an earlier one.
pub(super) fn judge(record: &Record, replicas: &[(Answer, Testimony)], is_future: bool) -> Verdict {
    let version = &record.version;
    let mut stored = replicas.iter().filter_map(|(answer, _)| answer.version());
    let has_other = stored.clone().next().is_some();
    let has_witness =
        (replicas.iter()).any(|(it, says)| *it != Answer::Unknown && says.covers(version.stamp));
    let is_silent = |(answer, says): &(Answer, Testimony)| {
        *answer == Answer::Unknown || *says == Testimony::Unknown
    };
    // Two states of a merged value have no order, and the key may have been removed between them.
    let is_merged = stored
        .clone()
        .chain([*version])
        .any(|it| merge::kind_of(&it).is_some());
    if stored.any(|it| merge::includes(&it, version)) {
        Verdict::Release
    } else if has_other && !is_merged && !is_future {
        Verdict::Restore
    } else if !has_witness && replicas.iter().any(is_silent) {
        Verdict::Wait
    } else if !has_witness && has_other {
        Verdict::Restore
    } else if record.value.is_none() {
        Verdict::Release
    } else if has_witness {
        Verdict::Removed
    } else {
        Verdict::RestoreInDoubt
    }
}
