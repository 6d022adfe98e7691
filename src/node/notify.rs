//! Connects notifications to the data directory, and UPnP's events to the service's health.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::spawn_blocking;

use roundel_base::call::{Call, CallError, Reply};
use roundel_base::sync::lock;
use roundel_runtime::datadir::write_atomically;
use roundel_script::BoxFuture;
use roundel_service::notify::{self, LedgerStore};
use roundel_service::{Backend, Service};

/// The file with the ledger. It is apart from the store, which may be what has failed.
pub(super) struct LedgerFile(pub(super) PathBuf);

impl LedgerStore for LedgerFile {
    fn load(&self) -> BoxFuture<'_, Vec<u8>> {
        let path = self.0.clone();
        let read = spawn_blocking(move || std::fs::read(path).unwrap_or_default());
        Box::pin(async { read.await.unwrap_or_default() })
    }

    fn save(&self, bytes: Vec<u8>) -> BoxFuture<'_, ()> {
        let path = self.0.clone();
        Box::pin(async {
            if let Ok(Err(error)) = spawn_blocking(move || write_atomically(&path, &bytes)).await {
                tracing::debug!(%error, "cannot save the state of notifications");
            }
        })
    }
}

/// The source of UPnP's evented values: an overview with the problems that only the service knows.
#[derive(Clone, Default)]
pub(super) struct HealthSource(Arc<Mutex<Option<Service>>>);

impl HealthSource {
    /// The service owns the publisher, so it must be unset before it can end.
    pub(super) fn set(&self, service: Option<Service>) {
        *lock(&self.0) = service;
    }
}

impl Backend for HealthSource {
    async fn call(&self, _overview: Call) -> Result<Reply, CallError> {
        let stopped = || CallError::unavailable("the board is not running");
        let service = lock(&self.0).clone().ok_or_else(stopped)?;
        notify::health(&service)
            .await
            .map(Reply::Overview)
            .ok_or_else(stopped)
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }
}
