//! Connects notifications to the data directory, and UPnP's events to the service's health.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use tokio::task::spawn_blocking;

use roundel_base::sync::lock;
use roundel_runtime::datadir::write_atomically;
use roundel_script::BoxFuture;
use roundel_service::Service;
use roundel_service::health::Evented;
use roundel_service::notify::{self, LedgerStore};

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

/// The source of UPnP's evented values.
#[derive(Clone, Default)]
pub(super) struct HealthSource(Arc<Mutex<Option<Service>>>);

impl HealthSource {
    /// The service owns the publisher, so it must be unset before it can end.
    pub(super) fn set(&self, service: Option<Service>) {
        *lock(&self.0) = service;
    }

    pub(super) fn read(&self) -> impl Future<Output = Option<Evented>> + use<> {
        let service = lock(&self.0).clone();
        async move { notify::health(&service?).await }
    }
}
