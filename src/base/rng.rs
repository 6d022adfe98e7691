//! The random generator that state machines are given. It is seeded, so that a run can be
//! reproduced.

pub use rand::rngs::StdRng as Rng;
pub use rand::{RngExt, SeedableRng};

/// Creates the generator for machine number `stream` of a run. The same seed and stream give the
/// same sequence.
pub fn seeded(seed: [u8; 32], stream: u64) -> Rng {
    let mut bytes = seed;
    for (byte, other) in bytes.iter_mut().zip(stream.to_be_bytes()) {
        *byte ^= other;
    }
    Rng::from_seed(bytes)
}
