//! Decides whether the source has lost so much that the copy must be held.
//!
//! `object/detector` has the rules. A copy need not have history, so it stores a sample of the
//! files that have left it lately. A file counts as lost at the pass that finds it missing.

use serde::{Deserialize, Serialize};

use roundel_base::object::Stored;
use roundel_offsite::{Name, plain_size};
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

/// Returns the size that the owner's file has, given that of its object.
pub(super) fn file_bytes(key: &str, size: u64) -> u64 {
    Name::parse(key).map_or(size, |_| plain_size(size))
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
    /// During a conversion, the number of keys so far in their plain and their encrypted form.
    converted: Option<[u64; 2]>,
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

    /// Forgets the departures, since no content can be recognised in its encrypted form.
    pub(super) fn begin_conversion(&mut self) {
        self.departures = Sample::default();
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
            converted: None,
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
        if !is_temporary(&head.key) {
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
    /// Lets a file count as the same in both forms if its size and time are. Of keys, only the
    /// numbers can be compared.
    pub(super) fn converting(self, is_converting: bool) -> Self {
        let converted = is_converting.then_some([0; 2]);
        Census { converted, ..self }
    }

    /// Adds a name, with the object of the copy and that of the source.
    pub(super) fn add(&mut self, mine: Option<&Head>, theirs: Option<&Head>) {
        let is_encrypted = mine
            .or(theirs)
            .is_some_and(|it| Name::parse(&it.key).is_some());
        let number = self.converted.as_mut().map(|counts| {
            counts[usize::from(is_encrypted)] += 1;
            counts[usize::from(is_encrypted)]
        });
        let [mine, theirs] = [mine, theirs].map(|head| {
            let head =
                head.filter(|it| !is_temporary(&it.key) || (self.has_keys && !is_encrypted))?;
            let file = file_of(head, self.now_ms);
            let size = if is_encrypted {
                plain_size(head.size)
            } else {
                head.size
            };
            let content = match (self.has_keys, number) {
                (true, Some(number)) => hash(number, &[]),
                (true, None) => hash(0, file.key.as_bytes()),
                (false, Some(_)) => hash(size, &head.time_ms.to_le_bytes()),
                (false, None) => file.content,
            };
            let written_ms = if self.has_keys {
                self.now_ms.saturating_sub(1)
            } else {
                file.written_ms
            };
            Some(File {
                content,
                written_ms,
                ..file
            })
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

fn is_temporary(key: &str) -> bool {
    match Name::parse(key) {
        Some(Name::File { is_temporary, .. }) => is_temporary,
        Some(_) => true,
        None => name::is_temporary(key),
    }
}

fn file_of(head: &Head, now_ms: u64) -> File<'_> {
    // An encrypted file is known by the tag of its name, whatever its page and its content.
    let tag = Name::parse(&head.key).and_then(|_| head.key.rsplit(['/', '.']).nth(1));
    let (key, size) = tag.map_or((&*head.key, head.size), |tag| (tag, plain_size(head.size)));
    // Empty files are all equal, so that one is no sign of a move.
    let identity = if size == 0 { key } else { &head.etag };
    File {
        key,
        content: hash(head.size, identity.as_bytes()),
        bytes: cost(head),
        written_ms: head.time_ms.min(now_ms.saturating_sub(1)),
    }
}
