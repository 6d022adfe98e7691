//! The time for which a name had one content, and a bounded sample of such lives.

use serde::{Deserialize, Serialize};

use super::name::Restic;
use super::{HOUR_MS, WINDOW_MS};
use crate::object::author::AuthorTag;

/// Returns a hash that is the same in every release: FNV-1a, with its high bits folded in.
pub fn hash(seed: u64, bytes: &[u8]) -> u64 {
    let all = seed.to_le_bytes().into_iter().chain(bytes.iter().copied());
    let sum = all.fold(0xcbf2_9ce4_8422_2325_u64, |sum, it| {
        (sum ^ u64::from(it)).wrapping_mul(0x100_0000_01b3)
    });
    sum ^ (sum >> 32)
}

/// A content under a name. All times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct File<'a> {
    pub key: &'a str,
    /// A [`hash`] of the content's checksum.
    pub content: u64,
    pub bytes: u64,
    pub written_ms: u64,
}

/// The event that took a content from its name.
#[derive(Clone, Copy, Debug, Default)]
pub struct End {
    pub time_ms: u64,
    /// The name was removed, and not overwritten.
    pub is_removal: bool,
    pub author: AuthorTag,
    /// Another author had written the file.
    pub is_foreign: bool,
}

/// A [`File`] and its [`End`]. The members that are not stored follow from all other lives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Life {
    pub(super) content: u64,
    /// A hash of the content and the key.
    pub(super) name: u64,
    pub(super) bytes: u64,
    pub(super) written_ms: u64,
    /// `u64::MAX` while the file is current.
    pub(super) ended_ms: u64,
    pub(super) is_removal: bool,
    pub(super) role: Option<Restic>,
    /// The life stands for two to the power of this many.
    level: u8,
    /// The first write of the content under any name.
    #[serde(skip)]
    pub(super) born_ms: u64,
    /// The end of the content under its last name, unless a current file has it.
    #[serde(skip)]
    pub(super) lost_ms: Option<u64>,
    #[serde(skip)]
    pub(super) is_old: bool,
    /// The owner has called such losses normal.
    #[serde(skip)]
    pub(super) is_normal: bool,
    /// These two are from the [`End`]. Only a copy stores lives, and it knows no authors.
    #[serde(skip)]
    pub(super) ended_by: AuthorTag,
    #[serde(skip)]
    pub(super) is_foreign: bool,
    /// Only `burst` uses these, and it gets no stored lives.
    #[serde(skip)]
    pub(super) path: PathHashes,
}

/// Short hashes of the parts of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PathHashes {
    pub(super) whole: u32,
    /// Without the last extension.
    pub(super) stem: u32,
    /// Without the folders.
    pub(super) leaf: u32,
}

impl PathHashes {
    fn of(key: &str) -> Self {
        let stem = key.rsplit_once('.').map_or("", |it| it.0);
        let leaf = key.rsplit_once('/').map_or(key, |it| it.1);
        let [whole, stem, leaf] = [key, stem, leaf].map(|it| hash(0, it.as_bytes()) as u32);
        PathHashes { whole, stem, leaf }
    }
}

impl Life {
    pub(super) fn new(file: File<'_>, end: Option<End>) -> Self {
        Life {
            content: file.content,
            name: hash(file.content, file.key.as_bytes()),
            bytes: file.bytes,
            written_ms: file.written_ms,
            ended_ms: end.map_or(u64::MAX, |it| it.time_ms),
            is_removal: end.is_some_and(|it| it.is_removal),
            ended_by: end.unwrap_or_default().author,
            is_foreign: end.is_some_and(|it| it.is_foreign),
            role: Restic::of(file.key),
            born_ms: file.written_ms,
            ..Life::default()
        }
    }

    pub(super) fn weight(&self) -> u64 {
        1 << self.level.min(LEVEL_MAX)
    }

    /// Returns the bytes of all lives that this one stands for.
    pub(super) fn total_bytes(&self) -> i128 {
        i128::from(self.bytes) * i128::from(self.weight())
    }

    /// Returns whether the content did not live on under another name.
    pub(super) fn is_lost(&self) -> bool {
        self.lost_ms == Some(self.ended_ms)
    }

    pub(super) fn age_ms(&self) -> u64 {
        self.lost_ms
            .unwrap_or(self.ended_ms)
            .saturating_sub(self.born_ms)
    }

    pub(super) fn includes(&self, time_ms: u64) -> bool {
        (self.written_ms..self.ended_ms).contains(&time_ms)
    }

    /// Returns how long before its end the loss counts by the first two rules.
    pub(super) fn window_ms(&self) -> u64 {
        if self.is_old { WINDOW_MS } else { HOUR_MS }
    }

    /// The same for the third rule. In steady use, a fifth of the files are in that window.
    pub(super) fn paced_window_ms(&self) -> u64 {
        (self.age_ms() / 5).clamp(10 * HOUR_MS, WINDOW_MS)
    }
}

const LEVEL_MAX: u8 = 24;

/// Lives, of which every second is dropped whenever they become too many. The choice depends on the
/// content, so the lives of a renamed file stay together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    pub(super) lives: Vec<Life>,
    pub(super) level: u8,
}

impl Sample {
    pub fn add(&mut self, file: File<'_>, end: Option<End>, lives_max: usize) {
        let keep = |life: &mut Life, level: u8| {
            life.level = life.level.max(level);
            life.content.trailing_zeros() >= level.into()
        };
        while self.lives.len() >= lives_max && self.level < LEVEL_MAX {
            self.level += 1;
            self.lives.retain_mut(|it| keep(it, self.level));
        }
        let mut life = Life::new(file, end);
        if keep(&mut life, self.level) && self.lives.len() < lives_max {
            life.path = PathHashes::of(file.key);
            self.lives.push(life);
        }
    }

    /// Drops the lives that ended outside the window, which includes the future.
    pub fn expire(&mut self, now_ms: u64, lives_max: usize) {
        let window = now_ms.saturating_sub(WINDOW_MS)..now_ms + HOUR_MS;
        self.lives.retain(|it| window.contains(&it.ended_ms));
        if self.lives.len() < lives_max / 4 {
            self.level = 0;
        }
    }
}
