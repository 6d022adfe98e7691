//! What a board and a worker process tell each other: u32 length (big-endian), then postcard.
//!
//! The board trusts no frame of a worker: whoever has broken the engine can send any. It can ask
//! for what the run in progress may do, and make up that run's result.
//!
//! ```text
//! board             ── Load ──▶ ── Run ──▶            ── Answer ──▶              worker
//!       ◀── Ready ──                        ◀── Ask ──             ◀── Done ──
//! ```
//!
//! While a run waits for its answer the board may send another `Run`, which the first one waits
//! for. So runs of one worker nest, and the last one that began ends first.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::limit;

use super::{Answered, Asked, Fault, Realm, RunId};

/// Bytes of a frame: a request of a client, and what it is wrapped in.
pub const FRAME_BYTES_MAX: usize = 2 * limit::MESSAGE_BYTES_MAX;

/// To a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Compile this and keep it.
    Load {
        /// Its name.
        realm: Realm,
        /// JavaScript.
        code: String,
        /// The function that is called; none: the code is run as a whole, each time anew.
        function: Option<String>,
        /// JSON: the board.
        me: String,
    },
    /// Run it.
    Run {
        /// The run.
        run: RunId,
        /// What was loaded.
        realm: Realm,
        /// JSON.
        params: String,
        /// JSON.
        event: String,
        /// Milliseconds that it has.
        time_ms: u64,
        /// It comes after the run in progress, and is no part of its answer.
        is_ahead: bool,
    },
    /// Compile it, but do not call its function.
    Check {
        /// The run: it may ask and print, if its code does so outside of functions.
        run: RunId,
        /// What was loaded.
        realm: Realm,
        /// Milliseconds that it has.
        time_ms: u64,
    },
    /// Others do what came ahead of its turn.
    Drop,
    /// What the run in progress has asked for.
    Answer(Answered),
    /// This realm is not used any more.
    Forget(Realm),
    /// The runs in progress have this much more time. It comes before an `Answer`.
    Extend(Duration),
}

/// From a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Report {
    /// It is confined and waits for orders. Nothing comes before this.
    Ready,
    /// It cannot be confined here, for this reason, and has ended.
    Unfit(String),
    /// A run wants something, and waits for it.
    Ask {
        /// The run.
        run: RunId,
        /// What it wants.
        asked: Asked,
    },
    /// A run has printed a line.
    Line {
        /// The run.
        run: RunId,
        /// The line.
        text: String,
    },
    /// A run has ended.
    Done {
        /// The run.
        run: RunId,
        /// Its result.
        result: Result<String, Fault>,
    },
    /// It tried the forbidden system call of this number, and exits.
    Forbidden(u32),
}

/// Bytes that are no frame: the other side is to blame, or broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a frame between board and worker is damaged")]
pub struct Damaged;

/// A frame's bytes, its length first.
///
/// # Errors
/// [`Damaged`] when it would be longer than a frame may be.
pub fn encode(value: &impl Serialize) -> Result<Vec<u8>, Damaged> {
    let mut bytes = vec![0; 4];
    bytes = postcard::to_extend(value, bytes).map_err(|_| Damaged)?;
    let length = bytes.len() - 4;
    if length > FRAME_BYTES_MAX {
        return Err(Damaged);
    }
    bytes[..4].copy_from_slice(&(length as u32).to_be_bytes());
    Ok(bytes)
}

/// The frame of [`Report::Forbidden`], written into `buffer`. It does not allocate, so a signal
/// handler may call it.
pub fn encode_forbidden(number: u32, buffer: &mut [u8; 16]) -> &[u8] {
    let body = postcard::to_slice(&Report::Forbidden(number), &mut buffer[4..]);
    let length = body.map_or(0, |body| body.len());
    buffer[..4].copy_from_slice(&(length as u32).to_be_bytes());
    &buffer[..4 + length]
}

/// The length that a frame's first bytes name.
///
/// # Errors
/// [`Damaged`] when no frame is so long.
pub fn length(head: [u8; 4]) -> Result<usize, Damaged> {
    let length = u32::from_be_bytes(head) as usize;
    (length <= FRAME_BYTES_MAX).then_some(length).ok_or(Damaged)
}

/// Reads a frame without its length.
///
/// # Errors
/// [`Damaged`].
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Damaged> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        _ => Err(Damaged),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn frames_are_read_back() {
        let order = Order::Run {
            run: RunId(7),
            realm: Realm("wake".into()),
            params: "[1]".into(),
            event: "null".into(),
            time_ms: 50,
            is_ahead: true,
        };
        let bytes = encode(&order).unwrap();
        let head = *bytes.first_chunk().unwrap();
        assert_eq!(length(head).unwrap(), bytes.len() - 4);
        assert_eq!(decode::<Order>(&bytes[4..]).unwrap(), order);
    }

    #[test]
    fn a_forbidden_call_is_encoded_like_any_report() {
        for number in [0, 257, u32::MAX] {
            let expected = encode(&Report::Forbidden(number)).unwrap();
            assert_eq!(encode_forbidden(number, &mut [0; 16]), expected);
        }
    }

    #[test]
    fn frames_that_are_too_long_are_refused_by_both_sides() {
        assert_eq!(length(u32::MAX.to_be_bytes()), Err(Damaged));
        let long = "x".repeat(FRAME_BYTES_MAX);
        assert_eq!(encode(&Order::Answer(Ok(long))), Err(Damaged));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode::<Report>(&bytes);
            let _ = decode::<Order>(&bytes);
        }
    }
}
