//! Frames between a board and a worker process: u32 length (big-endian), then postcard.
//!
//! The board trusts no frame from a worker, since code that escapes the engine can send any. A
//! compromised worker can make the calls that the current run is permitted, and forge that run's
//! result.
//!
//! ```text
//! board             ── Load ──▶ ── Run ──▶            ── Answer ──▶              worker
//!       ◀── Ready ──                        ◀── Ask ──             ◀── Done ──
//! ```
//!
//! While a run waits for a reply, the board may send another `Run`, which the first one waits for.
//! The runs of one worker therefore nest, and the last one to start ends first.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::limit;

use super::{Fault, HostCall, HostReply, Realm, RunId};

/// The maximum bytes of a frame: a client's request and its envelope.
pub const FRAME_BYTES_MAX: usize = 2 * limit::MESSAGE_BYTES_MAX;

/// A message from the board to a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Compiles and caches code.
    Load {
        /// The realm that identifies the code.
        realm: Realm,
        /// The JavaScript source.
        code: String,
        /// The function to call. With `None` the whole code is evaluated on each run.
        function: Option<String>,
        /// The board's description, as JSON.
        me: String,
    },
    /// Runs loaded code.
    Run {
        /// The id of the run.
        run: RunId,
        /// The realm of the loaded code.
        realm: Realm,
        /// The parameters, as JSON.
        params: String,
        /// The event that caused the run, as JSON.
        event: String,
        /// The timeout in milliseconds.
        time_ms: u64,
        /// The run is pipelined: it follows the current run and is not nested in it.
        is_ahead: bool,
    },
    /// Compiles loaded code without calling its function.
    Check {
        /// The id of the run. Top-level code may make calls and print.
        run: RunId,
        /// The realm of the loaded code.
        realm: Realm,
        /// The timeout in milliseconds.
        time_ms: u64,
    },
    /// Discards the pipelined runs, which other workers will execute.
    Drop,
    /// The reply to the current run's call.
    Answer(HostReply),
    /// Unloads a realm that is no longer used.
    Forget(Realm),
    /// Extends the timeouts of the runs in progress. It precedes an `Answer`.
    Extend(Duration),
}

/// A message from a worker to the board.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Report {
    /// The worker is sandboxed and waits for orders. No frame precedes this.
    Ready,
    /// The worker cannot be sandboxed here, for this reason, and has exited.
    Unfit(String),
    /// A run makes a call and waits for the reply.
    Ask {
        /// The id of the run.
        run: RunId,
        /// The call.
        asked: HostCall,
    },
    /// A run has printed a line.
    Line {
        /// The id of the run.
        run: RunId,
        /// The printed line.
        text: String,
    },
    /// A run has ended.
    Done {
        /// The id of the run.
        run: RunId,
        /// The run's result.
        result: Result<String, Fault>,
    },
    /// The worker attempted the forbidden system call with this number, and exits.
    Forbidden(u32),
}

/// The bytes are not a valid frame: the other side is malicious or broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed frame between the board and the script process")]
pub struct Damaged;

/// Encodes a frame, including its length prefix.
///
/// # Errors
/// [`Damaged`] if the frame would be too long.
pub fn encode(value: &impl Serialize) -> Result<Vec<u8>, Damaged> {
    let mut bytes = vec![0; 4];
    bytes = postcard::serialize_with_flavor(value, bytes).map_err(|_| Damaged)?;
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

/// Parses a frame's length prefix.
///
/// # Errors
/// [`Damaged`] if the length exceeds the limit.
pub fn length(head: [u8; 4]) -> Result<usize, Damaged> {
    let length = u32::from_be_bytes(head) as usize;
    (length <= FRAME_BYTES_MAX).then_some(length).ok_or(Damaged)
}

/// Decodes a frame without its length prefix.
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
    fn frames_round_trip() {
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
