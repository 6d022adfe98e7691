//! The charter, which lists the members of a council.
//!
//! A site has one vote, so that a home with many boards cannot outvote the others. Any of up to
//! five boards signs it with its identity key, so there is no new secret to distribute or lose.

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::site::SiteName;

use super::{Octets, put_sized};

/// A member of a council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seat {
    /// The name by which all members know the site.
    pub name: SiteName,
    /// The public keys of the boards that sign for it.
    pub keys: Vec<Octets>,
}

/// The members of a council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Charter {
    /// The hash of the previous charter; a random number in the first one.
    pub previous: Id,
    /// The seats, by ascending name.
    pub seats: Vec<Seat>,
}

impl Charter {
    /// Returns the charter's hash. That of the first charter is the council's id.
    pub fn hash(&self) -> Id {
        let mut bytes = self.previous.as_bytes().to_vec();
        bytes.extend((self.seats.len() as u32).to_be_bytes());
        for seat in &self.seats {
            put_sized(&mut bytes, seat.name.as_str().as_bytes());
            bytes.extend((seat.keys.len() as u32).to_be_bytes());
            seat.keys.iter().for_each(|key| put_sized(&mut bytes, key));
        }
        Id::of(&bytes)
    }

    /// Returns the position of a site's seat.
    pub fn position(&self, name: &SiteName) -> Option<usize> {
        self.seats.iter().position(|seat| seat.name == *name)
    }

    /// Returns a site's seat.
    pub fn seat(&self, name: &SiteName) -> Option<&Seat> {
        self.seats.iter().find(|seat| seat.name == *name)
    }

    /// Returns the charter in which this seat is added or replaced, or removed if it has no keys.
    #[must_use]
    pub fn amended(&self, seat: &Seat) -> Charter {
        let others = self.seats.iter().filter(|it| it.name != seat.name);
        let mut seats: Vec<Seat> = others.cloned().collect();
        if !seat.keys.is_empty() {
            seats.insert(
                seats.partition_point(|it| it.name < seat.name),
                seat.clone(),
            );
        }
        let previous = self.hash();
        Charter { previous, seats }
    }
}
