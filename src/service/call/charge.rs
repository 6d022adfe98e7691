//! Runs a request within the limits of its source (`quota`).
//!
//! The request runs on a clone of the service that carries its [`Ticket`]. So every call that the
//! request leads to is charged to the same source, also through a batch, an alias or a script.

use std::sync::Arc;

use roundel_base::call::{Call, StrongCall};
use roundel_base::limit;
use roundel_base::strong::etcd::EtcdCall;
use roundel_base::strong::request::Step;

use super::etcd;

use crate::quota::{Class, Connection, Overload, Quota, RequestMemory, Source, Ticket};
use crate::{Service, race};

/// A service that charges all work to one ticket, and closes the ticket when this is dropped.
pub struct Charged(pub(crate) Service);

impl std::ops::Deref for Charged {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.0
    }
}

impl Drop for Charged {
    fn drop(&mut self) {
        if let Some(ticket) = &self.0.ticket {
            ticket.close();
        }
    }
}

impl Service {
    /// Returns the limits of this board.
    pub fn quota(&self) -> &Quota {
        &self.shared.quota
    }

    pub fn charged(
        &self,
        source: Source,
        request: Option<RequestMemory>,
        connection: Option<Arc<dyn Connection>>,
    ) -> Charged {
        let quota = self.shared.quota.clone();
        Charged(Service {
            board: self.board.clone(),
            shared: self.shared.clone(),
            ticket: Some(Ticket::new(quota, source, request, connection)),
        })
    }

    /// Returns the service for a request of `bytes` bytes that another board forwarded. That board
    /// has charged its client; here the waits of all forwarded requests count against one source.
    pub(crate) fn charged_as_forwarded(&self, bytes: usize) -> Charged {
        let source = Source {
            address: [0, 0, 0, 0].into(),
            class: Class::Unauthenticated,
        };
        let service = self.charged(source, None, None);
        service.retain_bytes(bytes);
        service
    }

    /// Waits for the work permit of a new request.
    pub async fn begin_work(&self, is_heavy: bool) -> Result<(), Overload> {
        let Some(ticket) = &self.ticket else {
            return Ok(());
        };
        ticket.need_permit(is_heavy);
        // In a block, so that the timer is created only if no permit is free.
        let timeout = async { self.sleep(limit::OPERATION_TIME_MAX).await };
        race(ticket.resume(), timeout).await.ok_or(Overload::Work)
    }

    /// Waits for the work permit of a typed call.
    pub(super) async fn begin_call(&self, call: &Call) -> Result<(), Overload> {
        let is_heavy =
            matches!(call, Call::Strong(StrongCall::Etcd(call)) if etcd::has_large_reply(call));
        // One connection can carry many such calls, so local clients must take turns too.
        if let Some(ticket) = self.ticket.as_ref().filter(|_| is_heavy) {
            ticket.need_heavy_permit();
        }
        self.begin_work(is_heavy).await
    }

    /// Waits for a heavy permit, in exchange for the light one.
    pub async fn begin_heavy_work(&self) -> Result<(), Overload> {
        let Some(ticket) = &self.ticket else {
            return Ok(());
        };
        ticket.make_heavy()?;
        // This wait has no timeout: after one, the other requests of a batch would run without a
        // permit.
        ticket.resume().await;
        Ok(())
    }

    /// Lets the requests that wait for a work permit go first, between two steps of a long one.
    pub async fn requeue(&self) {
        if let Some(ticket) = &self.ticket {
            drop(ticket.pause());
            ticket.resume().await;
        }
    }

    /// Records that the request holds `bytes` more bytes until its response is ready.
    pub fn retain_bytes(&self, bytes: usize) {
        if let Some(ticket) = &self.ticket {
            ticket.retain_bytes(bytes);
        }
    }

    /// Runs a script without the request's work permit. Scripts have limits of their own, and a
    /// slow one must not delay puts and gets.
    pub async fn without_permit<T>(&self, run: impl Future<Output = T>) -> T {
        let Some(ticket) = &self.ticket else {
            return run.await;
        };
        let pause = ticket.pause();
        let outcome = run.await;
        drop(pause);
        ticket.resume().await;
        outcome
    }
}

/// Returns the bytes of the values in a call. They are charged in place of a request's text.
pub(super) fn payload_bytes(call: &Call) -> usize {
    match call {
        Call::Put { value, .. }
        | Call::Strong(
            StrongCall::Lock { value, .. }
            | StrongCall::Write {
                step: Step::Put(_, value, _),
                ..
            },
        ) => value.bytes().len(),
        Call::Mutate { mutation, .. } => mutation.bytes(),
        Call::Strong(StrongCall::Transact(transaction)) => transaction.value_bytes(),
        Call::Strong(StrongCall::Etcd(EtcdCall::Txn(txn))) => etcd::request_bytes(txn),
        _ => 0,
    }
}
