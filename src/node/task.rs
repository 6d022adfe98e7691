//! Background tasks beside the node's main loop. Each passes data from one component to another.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use super::DiscoverySlot;
use roundel_base::endpoint::Name;
use roundel_base::hint::HintMac;
use roundel_base::id::Id;
use roundel_base::owner::Credential;
use roundel_base::sync::read_lock;
use roundel_proto::keyring::hint_mac;
use roundel_runtime::driver::Handle;
use roundel_runtime::http;
use roundel_runtime::udp::Udp;
use roundel_runtime::update::Images;
use roundel_service as service;
use roundel_service::Service;
use roundel_service::http::caller::Keys;
use roundel_service::update::Installer;

/// Interval at which an image on trial is checked for its confirmation.
const TRIAL_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Passes the owner's stored credential to the board, at startup and at each change.
pub(super) async fn sync_owner_credential(
    mut changes: watch::Receiver<Option<Credential>>,
    handle: Handle,
) {
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let stored = changes.borrow_and_update().clone();
        if let Some(credential) = stored {
            handle.set_owner(credential);
        }
    }
}

/// Tells the board when the trial of its image has ended. Until then it is not raised, because the
/// previous image must still open the store.
pub(super) async fn report_trial_end(images: Arc<Images>, handle: Handle) {
    while images.image().is_some_and(|image| image.trial) {
        tokio::time::sleep(TRIAL_POLL_INTERVAL).await;
    }
    handle.end_trial();
}

/// Returns the MAC with which announcements prove possession of the cluster key.
pub(super) fn hint(handle: &Handle, node: &Id, cluster: &Name) -> Option<HintMac> {
    let keys = handle.keys().borrow().clone();
    let keyring = keys.keyring.as_ref();
    keyring.map(|keyring| hint_mac(&keyring.current, node, cluster))
}

/// Updates the announcements whenever the cluster key changes, for as long as discovery runs.
pub(super) async fn announce_key(
    mut keys: watch::Receiver<Arc<Keys>>,
    discovery: DiscoverySlot,
    node: Id,
    cluster: Name,
) {
    while keys.changed().await.is_ok() {
        let current = keys.borrow_and_update().clone();
        let keyring = current.keyring.as_ref();
        let mac = keyring.map(|keyring| hint_mac(&keyring.current, &node, &cluster));
        match &*read_lock(&discovery) {
            Some(discovery) => discovery.set_hint(mac),
            None => return,
        }
    }
}

/// Notifies the supervisor's watchdog that the event loop is running, if the watchdog is enabled.
pub(super) async fn feed_watchdog() {
    let Some(period) = sd_notify::watchdog_enabled() else {
        return;
    };
    loop {
        let _ = sd_notify::notify(&[sd_notify::NotifyState::Watchdog]);
        tokio::time::sleep(period / 3).await;
    }
}

/// Sends posted replies over UDP.
pub(super) async fn send_posts(mut posts: mpsc::Receiver<service::exchange::Post>, udp: Arc<Udp>) {
    while let Some(post) = posts.recv().await {
        if let Some(bytes) = http::post_datagram(&post) {
            udp.send(&bytes, post.to);
        }
    }
}

/// Sends the response to a datagram, and its posted reply.
pub(super) fn send_outgoing(
    udp: &Udp,
    outgoing: http::Outgoing,
    from: SocketAddr,
    to: Option<IpAddr>,
) {
    if let Some(answer) = outgoing.answer {
        udp.send_from(&answer, from, to);
    }
    if let Some(post) = outgoing.post
        && let Some(bytes) = http::post_datagram(&post)
    {
        udp.send(&bytes, post.to);
    }
}

/// Runs the upkeep of backups, the trash and old readings, which a ring that is not raised never
/// wakes.
pub(super) async fn keep_files(service: Service, mut raised: watch::Receiver<bool>) {
    if raised.wait_for(|has_files| *has_files).await.is_ok() {
        tokio::join!(
            Box::pin(roundel_service::backup::run(service.clone())),
            Box::pin(roundel_service::reading::age_readings(service.clone())),
            Box::pin(roundel_service::keep_histories(service)),
        );
    }
}
