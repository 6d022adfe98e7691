//! The numbers that a board lists in its hello: its protocol, the store formats that it can work
//! with, and its features. A board ignores a number that it does not know.
//!
//! A release speaks its own protocol and that of the last release ([`crate::migrate::hello`]).

use std::ops::RangeInclusive;

use crate::migrate;
use roundel_wire::peer::Hello;

/// The protocol of this release.
pub const PROTOCOL: u8 = 11;
/// Listed by a board whose processor has AES instructions. Features start at this number.
pub const FEATURE_AES: u8 = 128;
/// Listed by a board whose roster has a removal (`board/trust/separation`).
pub(crate) const FEATURE_REMOVALS: u8 = 129;

/// The format of a ring's stores. Two boards link only if both can have the same one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// Format 2: keys.
    #[default]
    Keys,
    /// Format 3: also own keys and files.
    Files,
    /// Format 4: also the history of files.
    History,
    /// Format 5: also expiring values and the history of keys.
    Readings,
}

impl Format {
    /// Each format with its number in a hello. New ones are among the features, because a board
    /// takes any unknown lower number for the protocol of a later release.
    const NUMBERS: [(Format, u8); 4] = [
        (Format::Keys, 2),
        (Format::Files, 4),
        (Format::History, 7),
        (Format::Readings, 130),
    ];

    /// Returns the format of the sender's store.
    pub fn of(hello: &Hello) -> Format {
        Format::listed_by(hello).next().unwrap_or_default()
    }

    /// Returns the format of the sender's store, and the later ones for which it is ready.
    pub(super) fn listed_by(hello: &Hello) -> impl Iterator<Item = Format> {
        let numbers = Format::NUMBERS.into_iter();
        numbers.filter_map(|(format, number)| hello.versions.contains(&number).then_some(format))
    }
}

/// Returns the numbers for a hello. `formats` starts with that of the board's store.
pub fn versions(formats: RangeInclusive<Format>, has_aes_instructions: bool) -> Vec<u8> {
    let numbers = Format::NUMBERS.into_iter();
    let listed = numbers.filter_map(|(format, number)| formats.contains(&format).then_some(number));
    let mut all = Vec::from_iter(listed);
    all.extend(migrate::hello::versions(*formats.start() > Format::Keys));
    all.push(PROTOCOL);
    all.extend(has_aes_instructions.then_some(FEATURE_AES));
    all.sort_unstable();
    all
}

/// Returns whether this release can work with the sender's.
pub(super) fn is_supported(hello: &Hello) -> bool {
    hello.versions.contains(&PROTOCOL) || !migrate::hello::predates_last_release(&hello.contact)
}

/// Returns whether the sender lists the protocol of a later release.
pub(crate) fn is_later(hello: &Hello) -> bool {
    let later = PROTOCOL + 1..FEATURE_AES;
    hello.versions.iter().any(|number| later.contains(number))
}
