//! What outlasts a power cut of all boards: the last firings of long timers and of times of day.
//!
//! The named delays follow them in the same value. Releases without delays ignore those bytes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Duties;
use roundel_base::version::Version;

/// The first byte on flash.
const LAYOUT: u8 = 1;

/// How far a timer was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Kept {
    name: String,
    pub(super) defined: Version,
    pub(super) number: u64,
    pub(super) has_fired: bool,
    /// When it last fired or began.
    pub(super) wall_ms: u64,
}

impl Duties {
    /// The store is open, and held this. What cannot be read is as if it had not been there.
    pub fn restore(&mut self, bytes: &[u8]) {
        let (kept, delays): (Vec<Kept>, &[u8]) = match bytes.split_first() {
            Some((&LAYOUT, rest)) => postcard::take_from_bytes(rest).unwrap_or_default(),
            _ => Default::default(),
        };
        self.delays.restore(self.began, delays);
        self.kept = kept.into_iter().map(|it| (it.name.clone(), it)).collect();
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        let timers = self.defined.iter().filter(|(_, it)| it.count.is_kept);
        let kept = timers.map(|(name, it)| Kept {
            name: name.clone(),
            defined: it.version,
            number: it.count.number,
            has_fired: it.count.has_fired,
            wall_ms: it.count.wall_ms,
        });
        let kept: Vec<Kept> = kept.collect();
        let bytes = postcard::to_allocvec(&(LAYOUT, kept));
        let mut bytes = bytes.expect("names and numbers have a layout");
        bytes.extend(self.delays.bytes());
        bytes.into()
    }
}
