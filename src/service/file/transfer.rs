//! Limits the memory that requests for files take, for each source and in total.
//!
//! | A request that | Holds |
//! |---|---|
//! | is admitted, and does not wait for its client | a work permit, like any other request |
//! | keeps a small body or response in memory | a charge for those bytes |
//! | moves larger content | a transfer slot, which stands for its buffers and its blocks |

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use roundel_base::sync::lock;

use super::error::FileError;
use crate::quota::{Class, FairQueue, Overload, Permit, Ticket};
use crate::stream::StreamRequest;
use crate::{Backend, Service, race};

/// Content of up to this many bytes needs no transfer slot, and is hashed in place.
pub(super) const SMALL_BYTES_MAX: u64 = 64 * 1_024;
/// Concurrent transfers of a board.
const TRANSFERS_MAX: usize = 24;
/// Concurrent transfers of one source address.
const TRANSFERS_PER_SOURCE_MAX: usize = 18;
/// The transfers, among [`TRANSFERS_MAX`], that unauthenticated clients may have.
const UNAUTHENTICATED_TRANSFERS_MAX: usize = 8;
/// The same limit for one source address.
const UNAUTHENTICATED_TRANSFERS_PER_SOURCE_MAX: usize = 6;
/// A request waits this long for a transfer slot or a work permit.
const WAIT_TIME_MAX: Duration = Duration::from_secs(30);
/// Blocks in flight that the transfers share. Each has at least one.
const BLOCKS_MAX: usize = 8;
/// Blocks in flight of one transfer: enough to overlap the network with the replicas' disks.
const WINDOW_MAX: usize = 4;

/// The transfer slots of a board.
pub(super) struct Slots {
    all: FairQueue,
    unauthenticated: FairQueue,
    running: Arc<AtomicUsize>,
}

impl Default for Slots {
    fn default() -> Self {
        Slots {
            all: FairQueue::new(TRANSFERS_MAX, TRANSFERS_PER_SOURCE_MAX),
            unauthenticated: FairQueue::new(
                UNAUTHENTICATED_TRANSFERS_MAX,
                UNAUTHENTICATED_TRANSFERS_PER_SOURCE_MAX,
            ),
            running: Arc::default(),
        }
    }
}

/// A transfer slot, released on drop.
pub(crate) struct Transfer {
    running: Arc<AtomicUsize>,
    _permits: (Option<Permit>, Permit),
}

impl Transfer {
    /// Returns the number of blocks that this transfer may have in flight now.
    pub(crate) fn window(&self) -> usize {
        (BLOCKS_MAX / self.running.load(Ordering::Relaxed)).clamp(1, WINDOW_MAX)
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.running.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<B: Backend> Service<B> {
    /// Records whether the client has valid credentials, and waits for a work permit. A front end
    /// calls this once, before it asks the board for anything.
    ///
    /// # Errors
    /// [`FileError::Overloaded`].
    pub(crate) async fn admit(
        &self,
        request: &StreamRequest,
        is_authenticated: bool,
    ) -> Result<(), FileError> {
        let account = &request.account;
        if is_authenticated && account.source().class == Class::Unauthenticated {
            account.carrier.authenticate();
            lock(&account.source).class = Class::Authenticated;
        }
        let ticket = Ticket::new(self.shared.quota.clone(), account.source(), None, None);
        ticket.need_permit(false);
        let permitted = race(ticket.resume(), self.sleep(WAIT_TIME_MAX)).await;
        permitted.ok_or(Overload::Work)?;
        *lock(&account.ticket) = Some(ticket);
        Ok(())
    }

    /// Waits for a transfer slot. Uploads and downloads take theirs by themselves.
    ///
    /// # Errors
    /// [`FileError::Busy`].
    pub(crate) async fn take_transfer(
        &self,
        request: &StreamRequest,
    ) -> Result<Transfer, FileError> {
        request.account.release_permit();
        let (slots, source) = (&self.shared.files.slots, request.account.source());
        let acquire = async {
            let share = match source.class {
                Class::Unauthenticated => Some(slots.unauthenticated.acquire(source.address).await),
                Class::Authenticated | Class::Exempt => None,
            };
            (share, slots.all.acquire(source.address).await)
        };
        let permits = race(acquire, self.sleep(WAIT_TIME_MAX)).await;
        let permits = permits.ok_or(FileError::Busy)?;
        slots.running.fetch_add(1, Ordering::Relaxed);
        Ok(Transfer {
            running: slots.running.clone(),
            _permits: permits,
        })
    }

    /// Records that a request keeps `bytes` bytes of its body in memory.
    pub(crate) fn charge_body(
        &self,
        request: &StreamRequest,
        bytes: usize,
    ) -> Result<(), Overload> {
        let source = request.account.source();
        let mut memory = lock(&request.account.memory);
        let memory = memory.get_or_insert_with(|| self.quota().body(source));
        memory.resize(bytes)
    }
}
