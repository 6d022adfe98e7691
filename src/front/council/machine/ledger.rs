//! The decided state with everything that proves it: the charters and the last certificate.
//!
//! A chain of all blocks would grow forever on SD cards. Each block has the Merkle root of the
//! state instead, so a site that is behind can verify a snapshot, and a proof needs only one path.

use std::ops::Bound;
use std::sync::Arc;

use roundel_base::id::Id;
use roundel_base::site::SiteName;

use super::proof::{path, root};
use super::state::{Motion, Outcome, State, Transition};
use super::verifier::Chain;
use crate::wire::{
    AMENDMENTS_MAX, Amendment, Block, Certified, Change, Charter, Entry, Header,
    OWN_AMENDMENTS_MAX, Proof,
};

/// The council's state at one height. A decision creates a new ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ledger {
    pub(super) chain: Arc<Chain>,
    /// The last block; `None` at height 0.
    pub(super) commit: Option<Certified>,
    pub(super) state: State,
}

impl Ledger {
    pub(super) fn founded(first: Charter) -> Self {
        Ledger {
            chain: Arc::new(Chain::new(first.clone())),
            commit: None,
            state: State::founded(first),
        }
    }

    /// Returns the number of decisions.
    pub fn height(&self) -> u64 {
        self.state.height
    }

    /// Returns the charter of the next height.
    pub fn charter(&self) -> &Charter {
        &self.state.charter
    }

    /// Returns the open motions.
    pub fn motions(&self) -> &[Motion] {
        &self.state.members.motions
    }

    /// Returns the entry of a key.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.state.entries.get(key).map(|leaf| &leaf.entry)
    }

    /// Iterates over the entries whose keys follow `after`, in order.
    pub fn entries(&self, after: &str) -> impl Iterator<Item = &Entry> + use<'_> {
        let range = (Bound::Excluded(after), Bound::Unbounded);
        let leaves = self.state.entries.range::<str, _>(range);
        leaves.map(|(_, leaf)| &leaf.entry)
    }

    /// Returns whether a member may still replace its keys without a motion.
    pub fn may_set_keys(&self, site: &SiteName) -> bool {
        let account = self.state.members.accounts.get(site);
        account.is_some_and(|it| it.own_amendments < OWN_AMENDMENTS_MAX)
            && self.chain.charters.amendments.len() < AMENDMENTS_MAX
    }

    /// Returns the proof of a key's entry.
    pub fn prove(&self, key: &str) -> Option<Proof> {
        let (entry, commit) = (self.get(key)?, self.commit.as_ref()?);
        let index = self
            .state
            .entries
            .keys()
            .position(|stored| **stored == *key)?;
        let mut charters = self.chain.charters.clone();
        (charters.amendments).retain(|amendment| amendment.block.height < self.height());
        Some(Proof {
            entry: entry.clone(),
            path: path(&self.state.leaves(), index),
            block: commit.block.header,
            certificate: commit.certificate.clone(),
            charters,
        })
    }

    /// Returns the height and the hash of the last block.
    pub(super) fn head(&self) -> (u64, Id) {
        let hash = self.commit.as_ref().map(|it| it.block.header.hash());
        (self.height(), hash.unwrap_or(Id::ZERO))
    }

    /// Returns the charter that has voted for the last block.
    pub(super) fn signers(&self) -> &Charter {
        self.chain.charter_at(self.height())
    }

    /// Returns the header of the next block with this change, and its result.
    pub(super) fn execute(&self, change: &Change) -> Option<(Header, Transition)> {
        let next = self.state.apply(change)?;
        let header = Header {
            height: next.state.height,
            charter: self.charter().hash(),
            next_charter: next.state.charter.hash(),
            change: change.hash(),
            root: root(&next.state.leaves()),
        };
        Some((header, next))
    }

    /// Returns whether a block can be the next one. No signature is checked.
    pub(super) fn accepts(&self, block: &Block) -> bool {
        let executed = self.execute(&block.change.change);
        executed.is_some_and(|(header, _)| header == block.header)
    }

    /// Returns the ledger after a decided block, unless the block cannot be the next one.
    pub(super) fn next(&self, commit: &Certified) -> Option<(Ledger, Outcome)> {
        let executed = self.execute(&commit.block.change.change);
        let (block, next) = executed.filter(|(header, _)| *header == commit.block.header)?;
        let mut chain = self.chain.clone();
        if let Some(seat) = next.amendment {
            let certificate = commit.certificate.clone();
            let amendment = Amendment {
                seat,
                block,
                certificate,
            };
            let follows = Arc::make_mut(&mut chain).extend(amendment, None);
            assert!(follows, "the state and the chain have the same charter");
        }
        let ledger = Ledger {
            chain,
            commit: Some(commit.clone()),
            state: next.state,
        };
        Some((ledger, next.outcome))
    }
}
