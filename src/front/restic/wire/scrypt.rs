//! The key derivation scrypt (RFC 7914), split into lanes that the caller can run in parallel.
//!
//! The crate of that name is twice as slow as restic on processors with slow vector instructions,
//! and leaves its tables in freed memory. The tests compare this with it.

use std::num::NonZeroU32;

use ring::pbkdf2::{PBKDF2_HMAC_SHA256, derive};
use zeroize::Zeroizing;

/// The input of Salsa20.
type Block = [u32; 16];
const BLOCK_BYTES: usize = 64;

/// The costs: N = 2 to the power `log_n`, r and p. None of them is 0.
#[derive(Clone, Copy, Debug)]
pub struct Costs {
    pub log_n: u8,
    pub r: usize,
    pub p: usize,
}

/// Work for one thread.
pub type Task<'a> = Box<dyn FnOnce() + Send + 'a>;

/// Derives a key. `run` gets up to `threads` tasks, and must finish all of them. Each needs
/// 128 × r × N bytes.
pub fn scrypt(
    (password, salt): (&[u8], &[u8]),
    costs: Costs,
    (threads, run): (usize, fn(Vec<Task<'_>>)),
    key: &mut [u8],
) {
    let lane_bytes = 2 * costs.r * BLOCK_BYTES;
    let mut lanes = Zeroizing::new(vec![0; costs.p * lane_bytes]);
    derive(
        PBKDF2_HMAC_SHA256,
        NonZeroU32::MIN,
        salt,
        password,
        &mut lanes,
    );
    let shares = lanes.chunks_mut(costs.p.div_ceil(threads) * lane_bytes);
    run(Vec::from_iter(shares.map(|share| -> Task<'_> {
        Box::new(move || {
            let mut table = Zeroizing::new(vec![[0; 16]; (2 * costs.r) << costs.log_n]);
            (share.chunks_mut(lane_bytes)).for_each(|lane| mix_lane(lane, &mut table));
        })
    })));
    derive(PBKDF2_HMAC_SHA256, NonZeroU32::MIN, &lanes, password, key);
}

/// scryptROMix (§5).
fn mix_lane(lane: &mut [u8], table: &mut [Block]) {
    let (words, length) = (lane.as_chunks_mut::<4>().0, table.len());
    let blocks = words.len() / 16;
    let [mut current, mut mixed] = [(); 2].map(|()| Zeroizing::new(vec![[0; 16]; blocks]));
    for (word, bytes) in current.as_flattened_mut().iter_mut().zip(&*words) {
        *word = u32::from_le_bytes(*bytes);
    }
    for row in table.chunks_mut(blocks) {
        row.copy_from_slice(&current);
        mix_blocks(row, &mut current);
    }
    for _ in 0..length / blocks {
        let at = (current[blocks - 1][0] as usize & (length / blocks - 1)) * blocks;
        for ((mixed, current), row) in mixed.iter_mut().zip(&*current).zip(&table[at..]) {
            *mixed = xor(current, row);
        }
        mix_blocks(&mixed, &mut current);
    }
    for (bytes, word) in words.iter_mut().zip(current.as_flattened()) {
        *bytes = word.to_le_bytes();
    }
}

/// scryptBlockMix (§4).
fn mix_blocks(input: &[Block], output: &mut [Block]) {
    let mut state = input[input.len() - 1];
    for (index, block) in input.iter().enumerate() {
        state = salsa20_8(&xor(&state, block));
        output[index / 2 + index % 2 * (input.len() / 2)] = state;
    }
}

#[inline(always)]
fn xor(a: &Block, b: &Block) -> Block {
    let mut result = *a;
    result.iter_mut().zip(b).for_each(|(a, b)| *a ^= b);
    result
}

/// The Salsa20/8 core (§3).
#[inline(always)]
fn salsa20_8(input: &Block) -> Block {
    let mut x = *input;
    for _ in 0..4 {
        quarter_round::<0, 4, 8, 12>(&mut x);
        quarter_round::<5, 9, 13, 1>(&mut x);
        quarter_round::<10, 14, 2, 6>(&mut x);
        quarter_round::<15, 3, 7, 11>(&mut x);
        quarter_round::<0, 1, 2, 3>(&mut x);
        quarter_round::<5, 6, 7, 4>(&mut x);
        quarter_round::<10, 11, 8, 9>(&mut x);
        quarter_round::<15, 12, 13, 14>(&mut x);
    }
    (x.iter_mut().zip(input)).for_each(|(x, input)| *x = x.wrapping_add(*input));
    x
}

#[inline(always)]
fn quarter_round<const A: usize, const B: usize, const C: usize, const D: usize>(x: &mut Block) {
    x[B] ^= x[A].wrapping_add(x[D]).rotate_left(7);
    x[C] ^= x[B].wrapping_add(x[A]).rotate_left(9);
    x[D] ^= x[C].wrapping_add(x[B]).rotate_left(13);
    x[A] ^= x[D].wrapping_add(x[C]).rotate_left(18);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn key_equals_that_of_the_reference(
            password: Vec<u8>, salt: Vec<u8>,
            log_n in 1..7_u8, r in 1..10_usize, p in 1..6_usize, threads in 1..5_usize,
        ) {
            let (mut key, mut expected) = ([0; 64], [0; 64]);
            let run = |tasks: Vec<Task<'_>>| tasks.into_iter().for_each(|task| task());
            scrypt((&password, &salt), Costs { log_n, r, p }, (threads, run), &mut key);
            let params = ::scrypt::Params::new(log_n, r as u32, p as u32).unwrap();
            ::scrypt::scrypt(&password, &salt, &params, &mut expected).unwrap();
            prop_assert_eq!(key, expected);
        }
    }
}
