//! The amendments of a charter, which lead from the council's id to its current members.

use serde::{Deserialize, Serialize};

use super::{AMENDMENTS_MAX, Certificate, Charter, Header, Seat, are_keys};

/// A decided change of the charter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Amendment {
    /// The argument of [`Charter::amended`].
    pub seat: Seat,
    /// The block that has made the change.
    pub block: Header,
    /// The votes for that block, under the old charter.
    pub certificate: Certificate,
}

/// The first charter, and amendments in their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Charters {
    /// The first charter.
    pub first: Charter,
    /// The amendments.
    pub amendments: Vec<Amendment>,
}

impl Charters {
    /// Returns whether all parts are within their limits.
    pub fn is_valid(&self) -> bool {
        let is_valid = |amendment: &Amendment| {
            (amendment.seat.keys.is_empty() || are_keys(&amendment.seat.keys))
                && amendment.certificate.is_valid()
        };
        matches!(&self.first.seats[..], [founder] if are_keys(&founder.keys))
            && self.amendments.len() <= AMENDMENTS_MAX
            && self.amendments.iter().all(is_valid)
    }
}
