//! Decides whether the source has lost so much that the copy must be held.
//!
//! `object/detector` has the rules. A copy need not have history, so it stores a sample of the
//! files that have left it lately. A file counts as lost at the pass that finds it missing.

use serde::{Deserialize, Serialize};

use roundel_base::object::Stored;
use roundel_proto::object::detector::{
    Detector, End, File, Pattern, Sample, WINDOW_MS, hash, name,
};

use crate::wire::Head;

/// The departures that are stored, at about 40 bytes each.
const DEPARTURES_MAX: usize = 4_096;
/// Bytes that each object counts besides its key, metadata and content: the rest of its record.
const RECORD_BYTES: u64 = 128;

/// Returns the bytes with which an object counts towards the size limit of a copy.
pub(super) fn cost(head: &Head) -> u64 {
    head.size + head.key.len() as u64 + u64::from(head.metadata_bytes) + RECORD_BYTES
}

/// The stored past of a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Past {
    departures: Sample,
    /// The date of the oldest file that the first pass found; 0 once the owner has accepted losses.
    first_ms: Option<u64>,
    /// The number of files that the source had lost when the hold began; 0 if unknown.
    pub(super) held_files: u64,
    /// Only older releases use this.
    newest_held_ms: Option<u64>,
    /// The number of removals and replacements that the owner was last asked about; 0 if none.
    pub(super) reported: u64,
}

impl Stored for Past {}

/// The files of one comparison.
#[derive(Debug, Default)]
pub(super) struct Census {
    detector: Detector,
    now_ms: u64,
    oldest_ms: Option<u64>,
    /// The files are keys, whose values are replaced all the time, and are often equal.
    has_keys: bool,
}

impl Past {
    /// Returns the past of a copy whose losses the owner has accepted.
    pub(super) fn accepted() -> Self {
        Past {
            first_ms: Some(0),
            ..Past::default()
        }
    }

    /// Returns whether an acceptance extends to this number of removals and replacements.
    pub(super) fn covers(&self, count: u64) -> bool {
        self.reported == 0 || count <= self.reported + self.reported / 4 + 2
    }

    /// Begins a comparison.
    pub(super) fn census(&mut self, now_ms: u64, has_keys: bool) -> Census {
        self.departures.expire(now_ms, DEPARTURES_MAX);
        let detector = Detector::new(now_ms.saturating_sub(WINDOW_MS), self.departures.clone());
        Census {
            detector,
            now_ms,
            oldest_ms: None,
            has_keys,
        }
    }

    /// Returns the last time before the source's change, and what it has done since, if that is a
    /// reason for a hold.
    pub(super) fn judge(
        &mut self,
        census: Census,
        normal: &[Pattern],
    ) -> Option<(u64, Vec<Pattern>)> {
        self.first_ms = self
            .first_ms
            .or(census.oldest_ms.filter(|_| !census.has_keys));
        let losses = census.detector.finish(self.first_ms, normal);
        let files = Some(losses.at(census.now_ms)).filter(|count| *count > 0)?;
        let alarm_ms = losses.alarm(0, 1)?;
        self.held_files = self.held_files.max(files);
        Some((alarm_ms, losses.patterns(alarm_ms + 1..=census.now_ms)))
    }

    /// Records that an object has left the copy in the pass of `time_ms`.
    pub(super) fn add(&mut self, head: &Head, time_ms: u64, is_removal: bool) {
        if !name::is_temporary(&head.key) {
            let end = End {
                time_ms,
                is_removal,
                ..End::default()
            };
            self.departures
                .add(file_of(head, time_ms), Some(end), DEPARTURES_MAX);
        }
    }
}

impl Census {
    /// Adds a name, with the object of the copy and that of the source.
    pub(super) fn add(&mut self, mine: Option<&Head>, theirs: Option<&Head>) {
        let [mine, theirs] = [mine, theirs].map(|head| {
            let file = file_of(head?, self.now_ms);
            match self.has_keys {
                true => Some(File {
                    content: hash(0, file.key.as_bytes()),
                    written_ms: self.now_ms.saturating_sub(1),
                    ..file
                }),
                false => Some(file).filter(|it| !name::is_temporary(it.key)),
            }
        });
        let written_ms = mine.or(theirs).map(|file| file.written_ms);
        self.oldest_ms = self.oldest_ms.into_iter().chain(written_ms).min();
        let is_same = mine.map(|file| file.content) == theirs.map(|file| file.content);
        let end = End {
            time_ms: self.now_ms,
            is_removal: theirs.is_none(),
            ..End::default()
        };
        mine.inspect(|file| self.detector.add(*file, (!is_same).then_some(end)));
        theirs
            .filter(|_| !is_same)
            .inspect(|file| self.detector.add_pending(*file));
    }
}

fn file_of(head: &Head, now_ms: u64) -> File<'_> {
    // Empty files are all equal, so that one is no sign of a move.
    let identity = if head.size == 0 {
        &head.key
    } else {
        &head.etag
    };
    File {
        key: &head.key,
        content: hash(head.size, identity.as_bytes()),
        bytes: cost(head),
        written_ms: head.time_ms.min(now_ms.saturating_sub(1)),
    }
}
