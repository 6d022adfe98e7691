//! Starts the tasks that only a ring with files needs: the UPnP media server, with SSDP and a
//! publisher of its events, and the upkeep of history.

use tokio::sync::watch;
use tokio::task::AbortHandle;

use roundel_base::rng::seeded;
use roundel_base::sync::read_lock;
use roundel_proto::ssdp::SharedDevice;
use roundel_runtime::gena;
use roundel_service::upnp::media::MediaServer;

use super::Node;

impl Node {
    /// Starts the media server's task, after discovery. The task holds the service, so it must be
    /// aborted before the store can close.
    pub(super) fn start_media_server(&self) -> AbortHandle {
        let (service, discovery) = (self.service.clone(), self.discovery.clone());
        let (changes, mut raised) = (self.handle.changes(), self.handle.raised());
        let (updated, updates) = watch::channel(());
        let rng = seeded(self.info.seed, 3);
        let publisher =
            gena::start_media(MediaServer::of(&service).media_update_id(), updates, rng);
        let announce = move |device: &SharedDevice| {
            if let Some(discovery) = &*read_lock(&discovery) {
                discovery.set_shared_device(device);
            }
        };
        let task = tokio::spawn(async move {
            // A ring without files never wakes the task.
            if raised.wait_for(|is_raised| *is_raised).await.is_ok() {
                MediaServer::of(&service)
                    .run_media_server(changes, publisher, updated, &announce)
                    .await;
            }
        });
        task.abort_handle()
    }

    /// Returns the upkeep of file history, which a ring without it never wakes. It holds the
    /// service too.
    pub(super) fn keep_histories(&self) -> impl Future<Output = ()> + Send + use<> {
        let (service, mut history) = (self.service.clone(), self.handle.history());
        async move {
            if history.wait_for(|has_history| *has_history).await.is_ok() {
                Box::pin(roundel_service::keep_histories(service)).await;
            }
        }
    }
}
