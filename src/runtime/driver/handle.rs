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
use roundel_base::pair::{Front, RouterReply};
use roundel_base::program::Program;
use roundel_service::http::caller::Keys;

/// Sends calls to the board. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    pub(super) calls: mpsc::Sender<(Call, oneshot::Sender<Result<Reply, CallError>>)>,
    pub(super) commands: mpsc::UnboundedSender<Command>,
    pub(super) hints: mpsc::Sender<Hint>,
    pub(super) changes: watch::Receiver<()>,
    pub(super) raised: watch::Receiver<bool>,
    pub(super) front: watch::Receiver<Front>,
    pub(super) keys: watch::Receiver<Arc<Keys>>,
    pub(super) program: watch::Receiver<Arc<Program>>,
}

/// Inputs of the driver other than calls and hints.
pub(super) enum Command {
    Endpoint(SocketAddr),
    Owner(Credential),
    ForwardedReply(u64, Option<Bytes>),
    TrialEnded,
    Router(RouterReply),
    Stop(Duration),
}

impl Handle {
    /// Sends a call to the board and waits for its reply.
    ///
    /// # Errors
    /// The board's [`CallError`], or "unavailable" if the driver has stopped.
    pub fn call(
        &self,
        call: Call,
    ) -> impl Future<Output = Result<Reply, CallError>> + Send + use<> {
        let calls = self.calls.clone();
        async move {
            let (answer, reply) = oneshot::channel();
            let stopped = || CallError::unavailable("the board is stopping");
            calls.send((call, answer)).await.map_err(|_| stopped())?;
            reply.await.map_err(|_| stopped())?
        }
    }

    /// Returns a receiver that is notified whenever the overview may have changed: a board came or
    /// went, or something was stored. It costs nothing while nobody waits on it.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.clone()
    }

    /// Subscribes to whether the board is raised, so that the ring may have files.
    pub fn raised(&self) -> watch::Receiver<bool> {
        self.raised.clone()
    }

    /// Subscribes to this board's part in serving the ring's name and address.
    pub fn front(&self) -> watch::Receiver<Front> {
        self.front.clone()
    }

    /// Subscribes to the cluster keys.
    pub fn keys(&self) -> watch::Receiver<Arc<Keys>> {
        self.keys.clone()
    }

    /// Subscribes to the ring's program, which is empty until the store is open.
    pub fn program(&self) -> watch::Receiver<Arc<Program>> {
        self.program.clone()
    }

    /// Passes on a hint from discovery. The hint is dropped if the queue is full; discovery repeats
    /// it.
    pub fn hint(&self, hint: Hint) {
        let _ = self.hints.try_send(hint);
    }

    /// Sets the board's new address.
    pub fn set_endpoint(&self, endpoint: SocketAddr) {
        let _ = self.commands.send(Command::Endpoint(endpoint));
    }

    /// Informs the board that its image is no longer on trial.
    pub fn end_trial(&self) {
        let _ = self.commands.send(Command::TrialEnded);
    }

    /// Informs the board of the owner credential that is stored locally.
    pub fn set_owner(&self, credential: Credential) {
        let _ = self.commands.send(Command::Owner(credential));
    }

    /// Passes on the service's reply to a forwarded request.
    pub fn reply_forwarded(&self, token: u64, answer: Option<Bytes>) {
        let _ = self.commands.send(Command::ForwardedReply(token, answer));
    }

    /// Starts a graceful shutdown that takes at most `time_max`.
    /// [`Event::Departed`](roundel_base::call::Event::Departed) reports its completion.
    pub fn stop(&self, time_max: Duration) {
        let _ = self.commands.send(Command::Stop(time_max));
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
