//! Limits the memory that requests for files take, for each source and in total.
//!
//! | A request that | Holds |
//! |---|---|
//! | is admitted, and does not wait for its client | a work permit, like any other request |
//! | keeps a small body or response in memory | a charge for those bytes |
//! | moves larger content | a transfer slot, which stands for its buffers and its blocks |

use std::time::Duration;

use roundel_base::sync::lock;

use super::error::FileError;
use super::slot::{Client, Transfer};
use crate::quota::{Class, Overload, Ticket};
use crate::stream::StreamRequest;
use crate::{Service, race};

/// Content of up to this many bytes needs no transfer slot, and is hashed in place.
pub(super) const SMALL_BYTES_MAX: u64 = 64 * 1_024;
/// A request waits this long for a work permit, or for the queue of transfers to advance.
const WAIT_TIME_MAX: Duration = Duration::from_secs(30);
/// The period in which a waiting request looks for a transfer that must make room.
const PREEMPT_PERIOD: Duration = Duration::from_secs(3);

impl Service {
    /// Records whether the client has valid credentials, and waits for a work permit. A front end
    /// calls this once, before it asks the board for anything.
    ///
    /// # Errors
    /// [`FileError::Overloaded`].
    pub async fn admit(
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
    pub async fn take_transfer(&self, request: &StreamRequest) -> Result<Transfer, FileError> {
        request.account.release_permit();
        let (source, carrier) = (request.account.source(), request.account.carrier.clone());
        let (id, class) = (
            (source.address, *lock(&request.account.credential)),
            source.class,
        );
        let transfer = Transfer::new(&self.shared.files.slots, Client { id, class }, carrier);
        let preempt = async {
            let (mut progress, mut waited) = (transfer.progress(), Duration::ZERO);
            while waited < WAIT_TIME_MAX {
                self.sleep(PREEMPT_PERIOD).await;
                transfer.preempt(self.now().time);
                let has_advanced =
                    std::mem::replace(&mut progress, transfer.progress()) != progress;
                waited = if has_advanced {
                    Duration::ZERO
                } else {
                    waited + PREEMPT_PERIOD
                };
            }
        };
        race(transfer.granted.notified(), preempt)
            .await
            .ok_or(FileError::Busy)?;
        Ok(transfer)
    }

    /// Records that a request keeps `bytes` bytes of its body in memory.
    pub fn charge_body(&self, request: &StreamRequest, bytes: usize) -> Result<(), Overload> {
        let source = request.account.source();
        let mut memory = lock(&request.account.memory);
        let memory = memory.get_or_insert_with(|| self.quota().body(source));
        memory.resize(bytes)
    }
}
