//! `memcmp` and `bcmp` for static builds. Those of their C library compare one byte at a time,
//! which costs a tenth of the instructions of a put: every lookup of a key compares many keys.

use std::ffi::c_int;

/// Compares `length` bytes, a word at a time. `bcmp` must not call `memcmp` for this: the compiler
/// would turn that into a call of `bcmp`.
///
/// # Safety
/// Both pointers must be valid for reads of `length` bytes.
#[inline(always)]
unsafe fn compare(left: *const u8, right: *const u8, length: usize) -> c_int {
    const WORD_BYTES: usize = size_of::<usize>();
    // Comparing slices would call `memcmp`.
    let mut at = 0;
    while length - at >= WORD_BYTES {
        // SAFETY: the word ends within `length`.
        let word = |bytes: *const u8| unsafe { bytes.add(at).cast::<usize>().read_unaligned() };
        if word(left) != word(right) {
            return word(left).to_be().cmp(&word(right).to_be()) as c_int;
        }
        at += WORD_BYTES;
    }
    while at < length {
        // SAFETY: the byte is within `length`.
        let byte = |bytes: *const u8| c_int::from(unsafe { *bytes.add(at) });
        if byte(left) != byte(right) {
            return byte(left) - byte(right);
        }
        at += 1;
    }
    0
}

/// # Safety
/// As for [`compare`].
#[cfg(target_env = "musl")]
#[unsafe(no_mangle)]
unsafe extern "C" fn memcmp(left: *const u8, right: *const u8, length: usize) -> c_int {
    // SAFETY: as the caller promises.
    unsafe { compare(left, right, length) }
}

/// # Safety
/// As for [`compare`].
#[cfg(target_env = "musl")]
#[unsafe(no_mangle)]
unsafe extern "C" fn bcmp(left: *const u8, right: *const u8, length: usize) -> c_int {
    // SAFETY: as the caller promises.
    unsafe { compare(left, right, length) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn order_is_that_of_the_first_different_byte(
            left in prop::collection::vec(any::<u8>(), 1..40),
            changes in prop::collection::vec((0..40_usize, any::<u8>()), 0..3),
            offset in 0..8_usize,
        ) {
            let mut right = left.clone();
            for (at, byte) in changes {
                right[at % left.len()] = byte;
            }
            let offset = offset.min(left.len());
            let (left, right) = (&left[offset..], &right[offset..]);
            // SAFETY: both slices have this length.
            let order = unsafe { compare(left.as_ptr(), right.as_ptr(), left.len()) };
            prop_assert_eq!(order.cmp(&0), left.iter().cmp(right));
        }
    }
}
