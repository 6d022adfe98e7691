//! ZRE has neither encryption nor credentials, so it is suspended while the ring is private.

use super::{Channels, NetworkKind, Task, receive_any};
use roundel_proto::zre::Network;
use roundel_proto::zre::once::Once;
use roundel_service::Failure;
use roundel_wire::jsonrpc::Code;
use roundel_wire::zre::Uuid;

const SUSPENDED: &str =
    "ZRE is suspended while the ring is private; `roundel key private off` resumes it";

impl Task {
    /// Closes all connections and discards all input until the ring is public again. Peers are then
    /// discovered as after a start.
    pub(super) async fn suspend(&mut self, channels: &mut Channels) {
        self.links.clear();
        self.closing = None;
        let mut keys = self.service.env().entrance.keys.clone();
        while keys.borrow_and_update().is_private {
            tokio::select! {
                Ok(()) = keys.changed() => {}
                Some((_, answer)) = channels.requests.recv() => {
                    let _ = answer.send(Err(Failure::new(Code::Unavailable, SUSPENDED)));
                }
                Some(_) = channels.inbox.recv() => {}
                _ = receive_any(&self.networks) => {}
            }
        }
        let (now, settings) = (self.now(), &self.settings);
        for (kind, (network, _)) in &mut self.networks {
            let peer = match kind {
                NetworkKind::Lan => settings.lan.as_ref().map(|(peer, _)| peer),
                NetworkKind::Wide => settings.wide.as_ref(),
            };
            if let Some(peer) = peer {
                *network = Network::new(peer.clone(), now);
            }
        }
        let me = settings.wide.as_ref().map_or(Uuid([0; 16]), |wide| wide.me);
        self.once = Once::new(settings.roles, settings.carry.clone(), me);
    }
}
