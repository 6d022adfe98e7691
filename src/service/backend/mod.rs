//! The board behind a service.

mod topic;

pub use topic::Topic;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use roundel_base::call::{Call, CallError, Reply};
use roundel_base::id::Id;
use roundel_script::BoxFuture;

/// The board behind a service. Implemented by the driver's handle and by tests.
pub trait Backend: Clone + Send + Sync + 'static {
    /// Executes a call on the board. Every call completes within the limits of `base/limit.rs`.
    fn call(&self, call: Call) -> impl Future<Output = Result<Reply, CallError>> + Send;

    /// Sleeps for `duration`. Used to time out waits for other boards.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send;
}

/// A [`Backend`] of any type, so that the code which uses it need not be generic.
#[derive(Clone)]
pub struct BoardHandle(Arc<dyn BoxedBackend>);

impl BoardHandle {
    /// Wraps a backend.
    pub fn new(board: impl Backend) -> Self {
        BoardHandle(Arc::new(board))
    }

    /// See [`Backend::call`]. No rights are checked.
    pub fn call(&self, call: Call) -> BoxFuture<'_, Result<Reply, CallError>> {
        self.0.call_boxed(call)
    }

    /// Sends a request to another board, and returns its answer if there is one.
    pub fn relay(&self, dest: Id, request: Bytes) -> impl Future<Output = Option<Bytes>> {
        let call = self.call(Call::Relay { dest, request });
        async move {
            match call.await {
                Ok(Reply::Relayed(answer)) => answer,
                _ => None,
            }
        }
    }

    /// See [`Backend::sleep`].
    pub fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        self.0.sleep_boxed(duration)
    }
}

trait BoxedBackend: Send + Sync {
    fn call_boxed(&self, call: Call) -> BoxFuture<'_, Result<Reply, CallError>>;
    fn sleep_boxed(&self, duration: Duration) -> BoxFuture<'_, ()>;
}

impl<B: Backend> BoxedBackend for B {
    fn call_boxed(&self, call: Call) -> BoxFuture<'_, Result<Reply, CallError>> {
        Box::pin(self.call(call))
    }

    fn sleep_boxed(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.sleep(duration))
    }
}
