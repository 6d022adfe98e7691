//! Executes the networks' outputs on sockets: beacons, connections and invitations.

use std::collections::BTreeSet;
use std::net::IpAddr;

use tokio::time::Instant;

use roundel_proto::zre::{Network, Output};
use roundel_wire::zre::Beacon;

use super::beacon::broadcasts;
use super::link::Link;
use super::{INVITE_PERIOD, NetworkKind, PORT_WIDE, Task};
use crate::interface;

impl Task {
    pub(super) async fn drain_outputs(&mut self, kind: NetworkKind) {
        while let Some(output) = self.network(kind).and_then(Network::poll_output) {
            self.execute(kind, output).await;
        }
    }

    async fn execute(&mut self, kind: NetworkKind, output: Output) {
        match output {
            Output::Beacon(beacon) => self.broadcast(kind, &beacon).await,
            Output::Dial(peer, to) => {
                self.opened += 1;
                let identity = self.networks[&kind].0.me().identity();
                let key = (kind, peer, self.opened);
                let consumer = self.queued.consumer(to.ip());
                let link = Link::open(key, to, identity, consumer, self.link_events.clone());
                self.links.insert((kind, peer), link);
            }
            Output::Send(peer, frames) => {
                let link = self.links.get(&(kind, peer));
                if link.is_some_and(|link| !link.send(frames)) {
                    // The peer does not read, or its connection has just ended.
                    self.links.remove(&(kind, peer));
                    let now = self.now();
                    if let Some(network) = self.network(kind) {
                        network.handle_closed(now, &peer);
                    }
                }
            }
            Output::HangUp(peer) => {
                self.closing = self.links.remove(&(kind, peer)).map(Link::finish)
            }
        }
    }

    async fn broadcast(&self, kind: NetworkKind, beacon: &Beacon) {
        let Some((_, port)) = self
            .settings
            .lan
            .as_ref()
            .filter(|_| kind == NetworkKind::Lan)
        else {
            return;
        };
        let interfaces = interface::list().unwrap_or_default();
        let chosen = interfaces
            .iter()
            .filter(|it| it.is_chosen(&self.settings.interfaces));
        let bytes = beacon.emit();
        let socket = &self.networks[&kind].1;
        for address in chosen.flat_map(broadcasts) {
            let sent = socket.send_to(&bytes, (address, *port));
            if let Err(error) = sent.await {
                tracing::debug!(%address, %error, "cannot send a beacon");
            }
        }
    }

    /// Sends a beacon to each invited host that has no peer yet.
    pub(super) async fn invite(&mut self) {
        let Some((network, socket)) = self.networks.get(&NetworkKind::Wide) else {
            self.invite_at = None;
            return;
        };
        let connected: BTreeSet<IpAddr> =
            network.peers().iter().map(|it| it.endpoint.ip()).collect();
        let port = self.settings.wide.as_ref().map_or(0, |it| it.port);
        let beacon = Beacon {
            peer: network.me(),
            port,
        };
        for address in self.invited.absent(Instant::now(), &connected) {
            let _ = socket.send_to(&beacon.emit(), (address, PORT_WIDE)).await;
        }
        self.invite_at = Some(Instant::now() + INVITE_PERIOD);
    }

    pub(super) async fn send_farewell(&mut self) {
        let farewell = self.network(NetworkKind::Lan).and_then(Network::farewell);
        if let Some(beacon) = farewell {
            self.broadcast(NetworkKind::Lan, &beacon).await;
        }
    }
}
