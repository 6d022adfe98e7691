//! Size limits of a request on strong keys, checked before it enters the log.
//!
//! Every release must get the same result from a log entry, so a limit cannot be enforced while an
//! entry is applied. A request that passes here fits a frame, and so does its reply.

use roundel_base::call::CallError;
use roundel_base::limit;
use roundel_base::strong::request::{Request, Step};

use crate::consensus::state::READ_BYTES_MAX;

/// Bytes of the values in one reply. The rest of the frame is for a key and 64 step results.
const REPLY_BYTES_MAX: usize = limit::MESSAGE_BYTES_MAX - 4 * 1_024;

/// Refuses a transaction that writes too much, or whose reply could exceed a frame.
pub(super) fn check(request: &Request) -> Result<(), CallError> {
    let Request::Transact(transaction) = request else {
        return Ok(());
    };
    for steps in [&transaction.then, &transaction.otherwise] {
        for step in steps {
            if let Step::Put(_, value, _) = step {
                at_most("the value", value.bytes().len(), limit::VALUE_BYTES_MAX)?;
            }
        }
        check_reads(steps)?;
    }
    Ok(())
}

/// Checks that the values that the steps read fit a reply. The state machine limits reads of stored
/// values only, not reads of the transaction's own puts.
fn check_reads(steps: &[Step]) -> Result<(), CallError> {
    let (mut own_bytes, mut stored_bytes) = (0, 0);
    for (position, step) in steps.iter().enumerate() {
        let Step::Get(read) = step else {
            continue;
        };
        let mut earlier = steps[..position].iter().rev();
        let written = earlier.find_map(|step| match step {
            Step::Put(key, value, _) if key == read => Some(value.bytes().len()),
            _ => None,
        });
        match written {
            Some(bytes) => own_bytes += bytes,
            None => stored_bytes = READ_BYTES_MAX,
        }
    }
    let what = "the data that the transaction reads back from its own puts";
    at_most(what, own_bytes, REPLY_BYTES_MAX - stored_bytes)
}

fn at_most(what: &'static str, got: usize, max: usize) -> Result<(), CallError> {
    match got > max {
        true => Err(CallError::TooLarge { what, got, max }),
        false => Ok(()),
    }
}
