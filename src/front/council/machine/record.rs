//! The record of what this site has signed, and the writes that store it with the ledger.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::site::SiteName;

use super::ledger::Ledger;
use super::row::{Rows, read, take_head};
use crate::wire::{Certified, Charter, Kind, Proposal, Signed, SignedChange, encode};

/// The name of the record's row. Every write expects the version that this row had last.
pub const RECORD: &str = "r";
/// The name of the row with the evidence against other sites.
pub(super) const EVIDENCE: &str = "x";
/// The blocks for which a site does not vote if it may have lost its record.
const ABSTENTION_BLOCKS: u8 = 3;

/// This site's part in one height.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ballot {
    /// The site signs nothing for lower heights, or for lower rounds of this one.
    pub(super) height: u64,
    pub(super) round: u32,
    /// The votes of others that have opened the round.
    pub(super) opening: Vec<Signed>,
    /// The site's own proposal in this round.
    pub(super) proposal: Option<Proposal>,
    /// The site's own votes in this round.
    pub(super) votes: Vec<Signed>,
    /// The last block that the site has voted for, with the prevotes that allowed it.
    pub(super) lock: Option<Certified>,
    /// A change that waits. Without one, the rounds would never end after all sites restart.
    pub(super) change: Option<SignedChange>,
}

impl Ballot {
    pub(super) fn has_signed(&self, kind: Kind) -> bool {
        self.votes.iter().any(|it| it.statement.kind == kind)
    }
}

/// The state of this site that no other site has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The [`Config::epoch`](super::Config::epoch) in which it was stored.
    epoch: Id,
    /// The name of the site's seat, once it was admitted.
    pub(super) name: Option<SiteName>,
    /// The site signs no vote until this many more blocks are decided.
    pub(super) abstention: u8,
    /// A certified block that contradicts the ledger. The site stops while it has one.
    pub(super) fork: Option<Certified>,
    pub(super) ballot: Ballot,
}

impl Record {
    fn new(epoch: Id, name: Option<SiteName>) -> Self {
        Record {
            epoch,
            name,
            abstention: 0,
            fork: None,
            ballot: Ballot::default(),
        }
    }

    /// Reads the record. One from another epoch may lack its last writes.
    pub(super) fn load(rows: &Rows, epoch: Id) -> Self {
        match read::<Record>(rows, RECORD) {
            Some(record) if record.epoch == epoch => record,
            old => Record {
                epoch,
                abstention: ABSTENTION_BLOCKS,
                ..old.unwrap_or_else(|| Record::new(epoch, None))
            },
        }
    }
}

/// A change of the stored rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub(super) previous_record: Bytes,
    pub(super) record: Bytes,
    pub(super) rows: Rows,
}

impl Write {
    /// Returns the first write of the site that founds a council with this charter.
    pub fn found(first: Charter, epoch: Id) -> Self {
        let name = first.seats.first().map(|seat| seat.name.clone());
        let rows = Ledger::founded(first).changed_rows(None);
        Write::first(&Record::new(epoch, name), rows)
    }

    /// Returns the first write of a site that asks to join a council.
    pub fn join(epoch: Id) -> Self {
        Write::first(&Record::new(epoch, None), Rows::new())
    }

    fn first(record: &Record, rows: Rows) -> Self {
        Write {
            previous_record: encode(record),
            record: encode(record),
            rows,
        }
    }

    /// Splits the write into transactions of about `bytes_max`, each of which includes the record.
    /// If only some are stored, the root no longer matches, and the site fetches a snapshot.
    ///
    /// Only the last one has the new record, the head and the latest amendment. The others may
    /// still need this site's vote for that block, which it could not give from a later height.
    pub fn transactions(&self, bytes_max: usize) -> Vec<Rows> {
        let mut rows = self.rows.clone();
        let mut last = take_head(&mut rows);
        last.insert(RECORD.to_owned(), Some(self.record.clone()));
        let record = || Rows::from([(RECORD.to_owned(), Some(self.previous_record.clone()))]);
        let (mut all, mut current, mut bytes) = (Vec::new(), record(), 0);
        for (name, value) in rows {
            // The host adds a prefix to each name.
            bytes += 128 + name.len() + value.as_ref().map_or(0, Bytes::len);
            current.insert(name, value);
            if bytes >= bytes_max {
                all.push(std::mem::replace(&mut current, record()));
                bytes = 0;
            }
        }
        current.extend(last);
        all.push(current);
        all
    }
}
