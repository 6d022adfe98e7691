//! Handles the driver's reports and discovery's notices.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use roundel_base::access::Access;
use roundel_base::call::Event;
use roundel_base::sync::lock;
use roundel_runtime::discovery::Notice;
use roundel_runtime::driver::{HttpuDatagram, Report};
use roundel_runtime::http;
use roundel_runtime::interface::{self, InterfaceAddress};

use super::task::send_outgoing;
use super::{Node, RunError, event, subject};

/// A board has contacted a discovered one within this time.
const HANDSHAKE_DELAY: Duration = Duration::from_secs(4);

impl Node {
    /// Decides again whether this board answers for `roundel.local`.
    pub(super) fn elect(&self) {
        if let Some(mdns) = &self.mdns {
            self.election
                .refresh(self.handle.clone(), mdns.clone(), self.service.clone());
        }
    }

    pub(super) fn handle_report(&mut self, report: Report) -> Option<RunError> {
        match report {
            Report::Event(event) => return self.handle_event(event),
            Report::Store(Ok(())) => {}
            Report::Store(Err(error)) => return Some(error.into()),
            Report::Relayed { token, request } => {
                let (service, handle) = (self.service.clone(), self.handle.clone());
                tokio::spawn(async move {
                    let answer = service.handle_relayed(request).await;
                    handle.reply_forwarded(token, answer);
                });
            }
            Report::Due(firing) => {
                let service = self.service.clone();
                tokio::spawn(async move { service.scripts().run_due(firing).await });
            }
            Report::Incident(misfire) => self.service.scripts().log_misfire(&misfire),
            Report::Httpu { from, datagram } => self.handle_httpu(from, datagram),
        }
        None
    }

    fn handle_event(&mut self, event: Event) -> Option<RunError> {
        event::log(&event);
        self.elect();
        let (name, board) = self.service.record_event(self.clock.now(), &event);
        let service = self.service.clone();
        tokio::spawn(async move { service.scripts().raise_event(name, board, 0).await });
        if let Event::NodeUp(_) = event {
            self.service.failover_state().on_member_online();
        } else if let Event::NodeDown(_) = event {
            self.service.failover_state().on_member_offline();
        }
        match event {
            Event::ClonedCard {
                endpoint,
                yields: true,
            } => {
                return Some(RunError::ClonedCard { endpoint });
            }
            Event::NodeUp(_)
            | Event::NodeSuspected(_)
            | Event::NodeDown(_)
            | Event::NodeRemoved(..)
            | Event::Merged { .. } => {
                self.members
                    .refresh(self.handle.clone(), self.service.clone());
            }
            _ => {}
        }
        None
    }

    fn handle_httpu(&mut self, from: SocketAddr, datagram: HttpuDatagram) {
        let HttpuDatagram {
            to,
            bytes,
            admitted,
            share,
        } = datagram;
        let mut local = self.info.endpoint;
        local.set_ip(to.unwrap_or(local.ip()));
        let at = (from, local);
        let request = match http::read_datagram(&self.service, &bytes, at, admitted) {
            Ok(request) => request,
            Err(outgoing) => return send_outgoing(&self.udp, outgoing, from, to),
        };
        // From here on the datagram is charged to its source.
        drop(share);
        let (service, udp) = (self.service.clone(), self.udp.clone());
        // Boxed, because the scheduler moves a task's future many times.
        tokio::spawn(Box::pin(async move {
            let mut outgoing = http::answer_datagram(&service, request).await;
            let later = outgoing.later.take();
            send_outgoing(&udp, outgoing, from, to);
            if let Some(work) = later
                && let Some(post) = work.finish().await
                && let Some(bytes) = http::post_datagram(&post)
            {
                udp.send(&bytes, post.to);
            }
        }));
    }

    pub(super) fn handle_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Hint(hint) => {
                self.handle.hint(hint);
                self.review_address();
                // The handshake may show that this board has to wait for admission.
                if matches!(
                    self.handle.keys().borrow().access,
                    Access::Provisional | Access::Closed
                ) {
                    self.election_at
                        .get_or_insert(Instant::now() + HANDSHAKE_DELAY);
                }
            }
            Notice::AddressesChanged(addresses) => self.set_addresses(&addresses),
        }
    }

    /// Applies new interface addresses.
    pub(super) fn set_addresses(&mut self, addresses: &[InterfaceAddress]) {
        if let Some(mdns) = &self.mdns {
            mdns.set_addresses(addresses.to_vec());
        }
        if let Some(httpmu) = &self.httpmu {
            httpmu.set_addresses(addresses.to_vec());
        }
        // Interfaces that discovery does not use still count as local links.
        let interfaces = interface::list().unwrap_or_default();
        self.issuer
            .set_addresses(subject::addresses(&self.config, &interfaces));
        let prefixes = interfaces.into_iter().flat_map(|it| it.addresses);
        let prefixes: Vec<_> = prefixes.collect();
        self.on_link.set(prefixes.clone());
        let mut gate = lock(&self.gate);
        gate.set_on_link(prefixes);
        drop(gate);
        self.choose_address(addresses);
    }
}
