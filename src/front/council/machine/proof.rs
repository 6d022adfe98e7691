//! The Merkle tree of the state (RFC 6962 §2.1), and the verification of proofs.

use roundel_base::id::Id;
use roundel_security::identity;

use super::verifier::{Chain, Verifier};
use crate::wire::{Charter, Kind, PathStep, Proof};

/// The reason why a proof is not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProofError {
    /// A part exceeds its limit.
    #[error("a key, a signature or a list has an impossible size")]
    Malformed,
    /// The first charter has this hash.
    #[error("it belongs to the council {0}")]
    OtherCouncil(Id),
    /// The amendment with this number, from 1, does not follow from the charter before it.
    #[error("the members have not signed amendment {0} of the charter")]
    Amendment(usize),
    /// The block lacks a valid certificate.
    #[error("the members have not signed its block")]
    Certificate,
    /// The path does not lead to the block's root.
    #[error("its entry is not part of the state that the members have signed")]
    Entry,
}

/// Verifies a proof as `docs/reference/council.md` describes, and returns the charter that has
/// signed it.
///
/// # Errors
/// The first [`ProofError`] that applies.
pub fn verify_proof(proof: &Proof, council: Id) -> Result<Charter, ProofError> {
    let verify = identity::verify;
    check(proof, &Verifier { council, verify })
}

pub(super) fn check(proof: &Proof, verifier: &Verifier) -> Result<Charter, ProofError> {
    let (first, block) = (&proof.charters.first, &proof.block);
    if !proof.is_valid() {
        return Err(ProofError::Malformed);
    } else if first.hash() != verifier.council {
        return Err(ProofError::OtherCouncil(first.hash()));
    }
    let mut chain = Chain::new(first.clone());
    for (index, amendment) in proof.charters.amendments.iter().enumerate() {
        if !chain.extend(amendment.clone(), Some(verifier)) {
            return Err(ProofError::Amendment(index + 1));
        }
    }
    if block.height <= chain.height()
        || !verifier.certifies(&chain.current, Kind::Vote, block, &proof.certificate)
    {
        return Err(ProofError::Certificate);
    }
    let climb = |hash, step: &PathStep| match *step {
        PathStep::Left(left) => node(left, hash),
        PathStep::Right(right) => node(hash, right),
    };
    match proof.path.iter().fold(proof.entry.leaf(), climb) == block.root {
        true => Ok(chain.current),
        false => Err(ProofError::Entry),
    }
}

fn node(left: Id, right: Id) -> Id {
    Id::of(&[&[1][..], left.as_bytes(), right.as_bytes()].concat())
}

/// Splits two or more leaves after the largest power of two below their number.
fn split(leaves: &[Id]) -> (&[Id], &[Id]) {
    leaves.split_at(leaves.len().next_power_of_two() / 2)
}

/// Returns the root of a tree.
pub(super) fn root(leaves: &[Id]) -> Id {
    match leaves {
        [] => Id::of(&[]),
        [leaf] => *leaf,
        _ => {
            let (left, right) = split(leaves);
            node(root(left), root(right))
        }
    }
}

/// Returns the way from the leaf at `index` to the root.
pub(super) fn path(mut leaves: &[Id], mut index: usize) -> Vec<PathStep> {
    let mut steps = Vec::new();
    while leaves.len() > 1 {
        let (left, right) = split(leaves);
        if index < left.len() {
            steps.push(PathStep::Right(root(right)));
            leaves = left;
        } else {
            steps.push(PathStep::Left(root(left)));
            (leaves, index) = (right, index - left.len());
        }
    }
    steps.reverse();
    steps
}
