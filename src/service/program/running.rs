//! The state of a run in progress.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use roundel_base::access::Caller;

use crate::context::CallContext;

/// A run in progress.
#[derive(Debug)]
pub(super) struct Running {
    /// The run's number in the run log.
    pub(super) number: u64,
    pub(super) name: Arc<str>,
    pub(super) rights: Caller,
    /// The name under which its processor time and its requests to devices are counted.
    pub(super) account: Arc<str>,
    /// The context of the call that started the run.
    pub(super) context: CallContext,
    pub(super) hops: u8,
    pub(super) calls: AtomicU32,
    pub(super) wrote: AtomicU32,
}
