//! What runs beside the node's loop: each carries what one part has to say to another.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use super::Discovering;
use roundel_base::endpoint::Name;
use roundel_base::hint::HintMac;
use roundel_base::id::Id;
use roundel_base::owner::Credential;
use roundel_base::sync::read_lock;
use roundel_proto::keyring::hint_mac;
use roundel_runtime::driver::Handle;
use roundel_runtime::http;
use roundel_runtime::udp::Udp;
use roundel_service as service;
use roundel_service::http::caller::Keys;

/// Tells the board which credential of the owner is kept, at the start and at each change.
pub(super) async fn tell_owner(mut changes: watch::Receiver<Option<Credential>>, handle: Handle) {
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let kept = changes.borrow_and_update().clone();
        if let Some(credential) = kept {
            handle.set_owner(credential);
        }
    }
}

/// What announcements say of the key.
pub(super) fn hint(handle: &Handle, node: &Id, cluster: &Name) -> Option<HintMac> {
    let keys = handle.keys().borrow().clone();
    let keyring = keys.keyring.as_ref();
    keyring.map(|keyring| hint_mac(&keyring.current, node, cluster))
}

/// Keeps announcements up to date with the key, for as long as there are any.
pub(super) async fn announce_key(
    mut keys: watch::Receiver<Arc<Keys>>,
    discovery: Discovering,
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

/// Tells what supervises this program that its event loop runs, where it wants to know.
pub(super) async fn feed_watchdog() {
    let Some(period) = sd_notify::watchdog_enabled() else {
        return;
    };
    loop {
        let _ = sd_notify::notify(&[sd_notify::NotifyState::Watchdog]);
        tokio::time::sleep(period / 3).await;
    }
}

/// Sends replies that go elsewhere over UDP.
pub(super) async fn send_posts(mut posts: mpsc::Receiver<service::exchange::Post>, udp: Arc<Udp>) {
    while let Some(post) = posts.recv().await {
        if let Some(bytes) = http::post_datagram(&post) {
            udp.send(&bytes, post.to);
        }
    }
}

/// Sends what a datagram is answered with.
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
