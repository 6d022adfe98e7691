//! Names, keys and cheap signatures. A signature begins with its key, so the oracle can tell who
//! has made it. Anybody could forge one, so a liar uses only the keys that it is meant to have.

use std::hash::{DefaultHasher, Hasher};

use roundel_base::id::Id;
use roundel_base::site::SiteName;
use roundel_security::identity::Signer;

use crate::machine::verifier::Verifier;
use crate::wire::{Octets, Seat, Statement};

/// The key of a board: the number of its site, and its number within the site.
#[derive(Clone, Copy, Debug)]
pub(super) struct Key([u8; 2]);

impl Key {
    pub(super) fn new(site: usize, board: u8) -> Self {
        Key([site as u8, board])
    }

    pub(super) fn public(self) -> Octets {
        self.0[..].into()
    }

    /// Signs a statement as a board of this council would.
    pub(super) fn sign_in(self, council: Id, statement: &Statement) -> Octets {
        self.sign(&Verifier { council, verify }.bytes(statement))[..].into()
    }
}

impl Signer for Key {
    fn id(&self) -> Id {
        Id::of(&self.0)
    }

    fn public_key(&self) -> &[u8] {
        &self.0
    }

    fn sign(&self, message: &[u8]) -> Vec<u8> {
        [&self.0[..], &digest(&self.0, message)].concat()
    }
}

fn digest(key: &[u8], message: &[u8]) -> [u8; 8] {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.write(message);
    hasher.finish().to_be_bytes()
}

pub(super) fn verify(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    (signature.strip_prefix(key)).is_some_and(|rest| rest == digest(key, message))
}

/// Returns the name of a site. The order of the names differs from that of the numbers.
pub(super) fn name(site: usize) -> SiteName {
    let letter = char::from(b"dagbfcehijklmn"[site]);
    SiteName::new(&format!("{letter}{site}")).unwrap()
}

/// Returns the number of the site with this name.
pub(super) fn number(name: &SiteName) -> usize {
    name.as_str()[1..].parse().unwrap()
}

/// Returns the seat of a site with these boards.
pub(super) fn seat(site: usize, boards: &[u8]) -> Seat {
    let keys = boards.iter().map(|board| Key::new(site, *board).public());
    Seat {
        name: name(site),
        keys: keys.collect(),
    }
}
