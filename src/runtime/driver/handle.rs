//! The handle by which the node and the service reach a board's driver.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use roundel_base::call::{Call, CallError, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::hint::Hint;
use roundel_base::owner::Credential;
use roundel_base::program::Program;
use roundel_service::http::caller::Keys;

/// Puts calls to the board; cheap to clone.
#[derive(Clone)]
pub struct Handle {
    pub(super) calls: mpsc::Sender<(Call, oneshot::Sender<Result<Reply, CallError>>)>,
    pub(super) orders: mpsc::UnboundedSender<Order>,
    pub(super) hints: mpsc::Sender<Hint>,
    pub(super) changes: watch::Receiver<()>,
    pub(super) keys: watch::Receiver<Arc<Keys>>,
    pub(super) program: watch::Receiver<Arc<Program>>,
}

/// Other inputs of the driver.
pub(super) enum Order {
    Endpoint(SocketAddr),
    Owner(Credential),
    Relayed(u64, Option<Bytes>),
    Stop(Duration),
}

impl Handle {
    /// Puts a call to the board and waits for its reply.
    ///
    /// # Errors
    /// The board's [`CallError`]; unavailable when the driver has ended.
    pub fn call(
        &self,
        call: Call,
    ) -> impl Future<Output = Result<Reply, CallError>> + Send + use<> {
        let calls = self.calls.clone();
        async move {
            let (answer, reply) = oneshot::channel();
            let gone = || CallError::unavailable("the board is stopping");
            calls.send((call, answer)).await.map_err(|_| gone())?;
            reply.await.map_err(|_| gone())?
        }
    }

    /// Changes whenever an overview may show something new: boards came or went, or something was
    /// stored. Costs nothing while nobody waits for it.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.clone()
    }

    /// The cluster's keys, and each change of them.
    pub fn keys(&self) -> watch::Receiver<Arc<Keys>> {
        self.keys.clone()
    }

    /// The ring's program, and each change of it. Empty until the store is open.
    pub fn program(&self) -> watch::Receiver<Arc<Program>> {
        self.program.clone()
    }

    /// Passes a hint of discovery on. It is dropped when many wait already; discovery repeats it.
    pub fn hint(&self, hint: Hint) {
        let _ = self.hints.try_send(hint);
    }

    /// Tells the board its new address.
    pub fn set_endpoint(&self, endpoint: SocketAddr) {
        let _ = self.orders.send(Order::Endpoint(endpoint));
    }

    /// Tells the board which credential of the owner it keeps.
    pub fn set_owner(&self, credential: Credential) {
        let _ = self.orders.send(Order::Owner(credential));
    }

    /// Hands over the service's answer to a relayed request.
    pub fn relayed(&self, token: u64, answer: Option<Bytes>) {
        let _ = self.orders.send(Order::Relayed(token, answer));
    }

    /// Has the board leave its ring in order within `time_max`;
    /// [`Event::Departed`](roundel_base::call::Event::Departed) tells when that is done.
    pub fn stop(&self, time_max: Duration) {
        let _ = self.orders.send(Order::Stop(time_max));
    }
}

impl roundel_service::Backend for Handle {
    fn call(&self, call: Call) -> impl Future<Output = Result<Reply, CallError>> + Send {
        Handle::call(self, call)
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(duration)
    }
}
