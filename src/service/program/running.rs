//! What is known of a run while it lasts.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use roundel_base::access::Scope;

use crate::asker::Asker;

/// A run in progress.
#[derive(Debug)]
pub(super) struct Running {
    /// In the record.
    pub(super) number: u64,
    pub(super) name: Arc<str>,
    pub(super) rights: Scope,
    /// The name under which its processor time and its requests to devices are counted.
    pub(super) account: Arc<str>,
    /// Who asked for it.
    pub(super) asker: Asker,
    pub(super) hops: u8,
    pub(super) calls: AtomicU32,
    pub(super) wrote: AtomicU32,
}
