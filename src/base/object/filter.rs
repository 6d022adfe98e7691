//! A Bloom filter of the extents that are in use, in parts that each fit a frame.
//!
//! A false positive keeps an unused extent until a later cycle, which has another salt. The rate is
//! 0.002 % with 100,000 extents in each part, 2 % with 500,000, and 16 % with a million.

use bytes::Bytes;

use super::name::Extent;

/// Bytes of a part.
const BYTES: usize = 512 * 1_024;
/// Bits that each extent sets.
const HASHES: usize = 5;
/// Bits of a position in a part.
const POSITION_BITS: u32 = (BYTES * 8).ilog2();
/// The extents for which a part is meant.
const PART_EXTENTS: u64 = 400_000;

/// A set of extents without false negatives.
#[derive(Clone, PartialEq, Eq)]
pub struct ExtentFilter {
    salt: u64,
    bits: Vec<u8>,
}

impl ExtentFilter {
    /// The most parts of a filter.
    pub const PARTS_MAX: u8 = 16;

    /// Creates an empty filter of one part. Only filters with the same salt can be merged.
    pub fn new(salt: u64) -> Self {
        ExtentFilter::with_parts(salt, 1)
    }

    /// Creates an empty filter of 1 to [`ExtentFilter::PARTS_MAX`] parts.
    pub fn with_parts(salt: u64, parts: u8) -> Self {
        let bits = vec![0; BYTES * usize::from(parts.clamp(1, Self::PARTS_MAX))];
        ExtentFilter { salt, bits }
    }

    /// Returns the number of parts that this many extents need.
    pub fn parts_for(extents: u64) -> u8 {
        extents
            .div_ceil(PART_EXTENTS)
            .clamp(1, Self::PARTS_MAX.into()) as u8
    }

    /// Returns the number of parts.
    pub fn parts(&self) -> u8 {
        (self.bits.len() / BYTES) as u8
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

    /// Returns the bits of a part, if the filter has it.
    pub fn part(&self, part: u8) -> Option<Bytes> {
        let bits = self.bits.chunks(BYTES).nth(part.into());
        bits.map(Bytes::copy_from_slice)
    }

    /// Adds the extents of another filter of one part. Returns false if either has another size.
    #[must_use]
    pub fn merge(&mut self, bits: &[u8]) -> bool {
        self.parts() == 1 && self.merge_part(0, bits)
    }

    /// Adds a part of another filter with as many parts. Returns false if it does not fit.
    #[must_use]
    pub fn merge_part(&mut self, part: u8, bits: &[u8]) -> bool {
        let own = self.bits.chunks_mut(BYTES).nth(part.into());
        let Some(own) = own.filter(|_| bits.len() == BYTES) else {
            return false;
        };
        own.iter_mut()
            .zip(bits)
            .for_each(|(own, other)| *own |= other);
        true
    }

    fn positions(&self, extent: Extent) -> [usize; HASHES] {
        let hash = crate::id::Id::of(&[&self.salt.to_be_bytes()[..], &extent.0].concat());
        let first = hash.as_bytes().first_chunk().expect("an id has 32 bytes");
        let last = hash.as_bytes().last_chunk().expect("an id has 32 bytes");
        let number = u128::from_be_bytes(*first);
        let part = usize::from(u16::from_be_bytes(*last) % u16::from(self.parts()));
        std::array::from_fn(|index| {
            part * BYTES * 8 + (number >> (index as u32 * POSITION_BITS)) as usize % (BYTES * 8)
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

    #[test]
    fn filter_in_parts_keeps_little_garbage_of_a_large_ring() {
        let (extent, used) = (|number: u128| Extent(number.to_be_bytes()), 1_000_000);
        let parts = ExtentFilter::parts_for(used as u64);
        let mut one = ExtentFilter::with_parts(9, parts);
        let mut other = one.clone();
        (0..used).for_each(|number| one.insert(extent(number)));
        for part in 0..parts {
            assert!(other.merge_part(part, &one.part(part).unwrap()));
        }
        assert!(one == other && one.part(parts).is_none());
        assert!(!other.merge(&one.part(0).unwrap()) && !other.merge_part(parts, &[0; BYTES]));
        assert!(
            (0..used)
                .step_by(99)
                .all(|it| other.may_contain(extent(it)))
        );
        let kept = (used..used + 10_000).filter(|it| other.may_contain(extent(*it)));
        assert!(kept.count() < 200);
    }
}
