//! The limits of a single call of etcd's API.

use std::ops::RangeInclusive;

use crate::limit;
use crate::strong::PREFIX;

/// The maximum bytes of an etcd key.
pub const KEY_BYTES_MAX: usize = limit::KEY_BYTES_MAX - PREFIX.len();
/// The maximum number of comparisons of a transaction, and of steps in either branch. A nested
/// transaction may have as many as its parent leaves, as in etcd.
pub const STEPS_MAX: usize = 128;
/// The maximum number of steps and comparisons at all levels together.
pub(super) const ALL_STEPS_MAX: usize = 8 * STEPS_MAX;
/// The maximum levels of transactions, including the outermost.
pub const DEPTH_MAX: usize = 4;
/// The maximum bytes of the values of a request.
pub const REQUEST_BYTES_MAX: usize = limit::VALUE_BYTES_MAX;
/// The maximum bytes of the keys of a request. With the values they fit a frame.
pub(super) const KEYS_BYTES_MAX: usize = 3 * STEPS_MAX * limit::KEY_BYTES_MAX;
/// The maximum bytes of the values and keys in the reply to a write, beyond one key. Every voter
/// stores that reply until it is delivered.
pub const WRITE_REPLY_BYTES_MAX: usize = limit::VALUE_BYTES_MAX;
/// The maximum bytes of the values and keys in the reply to a read: enough for all strong keys.
pub const READ_REPLY_BYTES_MAX: usize = 9 * 1_024 * 1_024;
/// The range of a lease's time to live in seconds: up to thirty days.
pub const LEASE_TTL_S: RangeInclusive<i64> = 2..=30 * 86_400;
