//! A Bloom filter of the extents that are in use. It has the same size for any number of files.
//!
//! A false positive keeps an unused extent until a later cycle, which has another salt. The rate is
//! 0.002 % with 100,000 extents in use, and 16 % with a million.

use bytes::Bytes;

use super::name::Extent;

/// Bytes of the filter. It fits a frame.
const BYTES: usize = 512 * 1_024;
/// Bits that each extent sets.
const HASHES: usize = 5;
/// Bits of a position in the filter.
const POSITION_BITS: u32 = (BYTES * 8).ilog2();

/// A set of extents without false negatives.
#[derive(Clone, PartialEq, Eq)]
pub struct ExtentFilter {
    salt: u64,
    bits: Vec<u8>,
}

impl ExtentFilter {
    /// Creates an empty filter. Only filters with the same salt can be merged.
    pub fn new(salt: u64) -> Self {
        let bits = vec![0; BYTES];
        ExtentFilter { salt, bits }
    }

    /// Adds an extent.
    pub fn insert(&mut self, extent: Extent) {
        for position in self.positions(extent) {
            self.bits[position / 8] |= 1 << (position % 8);
        }
    }

    /// Returns false if the extent was certainly not added.
    pub fn may_contain(&self, extent: Extent) -> bool {
        let is_set = |position: usize| self.bits[position / 8] & (1 << (position % 8)) != 0;
        self.positions(extent).into_iter().all(is_set)
    }

    /// Returns the bits, for [`ExtentFilter::merge`] on another board.
    pub fn to_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(&self.bits)
    }

    /// Adds the extents of another filter. Returns false if `bits` has the wrong length.
    #[must_use]
    pub fn merge(&mut self, bits: &[u8]) -> bool {
        if bits.len() == BYTES {
            self.bits
                .iter_mut()
                .zip(bits)
                .for_each(|(own, other)| *own |= other);
        }
        bits.len() == BYTES
    }

    fn positions(&self, extent: Extent) -> [usize; HASHES] {
        let hash = crate::id::Id::of(&[&self.salt.to_be_bytes()[..], &extent.0].concat());
        let first = hash.as_bytes().first_chunk().expect("an id has 32 bytes");
        let number = u128::from_be_bytes(*first);
        std::array::from_fn(|index| {
            (number >> (index as u32 * POSITION_BITS)) as usize % (BYTES * 8)
        })
    }
}

impl std::fmt::Debug for ExtentFilter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "filter with salt {:x}", self.salt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_filter_has_every_extent_and_few_others() {
        let extent = |number: u128| Extent(number.to_be_bytes());
        let (mut one, mut other) = (ExtentFilter::new(9), ExtentFilter::new(9));
        (0..10_000).for_each(|number| one.insert(extent(number)));
        (10_000..20_000).for_each(|number| other.insert(extent(number)));
        assert!(one.merge(&other.to_bytes()));
        assert!((0..20_000).all(|number| one.may_contain(extent(number))));
        assert!(!(20_000..40_000).any(|number| one.may_contain(extent(number))));
        assert!(!one.merge(&[0xff; 8]));
    }
}
