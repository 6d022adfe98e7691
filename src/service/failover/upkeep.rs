//! Directs the card's script that holds the ring's address, and issues the ring's certificate.
//!
//! The address is a second DHCP lease under one client id for all boards. A router may ignore that
//! id, so the address is handed out only once two boards were offered the same.
//!
//! The script gets lines `MODE CLIENT ADDRESS`, where `-` stands for nothing. It drops the address
//! when they stop, and reports `CLIENT ADDRESS`, `CLIENT own` or `ADDRESS unusable`.

use std::net::Ipv4Addr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use tokio::sync::watch;

use roundel_base::access::Access;
use roundel_base::call::Overview;
use roundel_base::pair::Front;
use roundel_base::rng::RngExt;
use roundel_base::sync::lock;
use roundel_security::certificate::{self, Subject};
use roundel_security::hex;
use roundel_security::identity::Identity;

use super::setting::{Certificate, Chosen, Lease, LocalCertificate, ring_host};
use super::{ASK_OFFER, Failover, LOCAL_NAME, System};
use crate::setting::Setting;
use crate::{Backend, Service, race};

/// The interval of the lines while the script has work.
const PERIOD: Duration = Duration::from_secs(2);
/// A board that has just started or joined may not have the ring's settings yet.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Runs the upkeep. It has no timer while this board neither holds nor seeks an address.
pub async fn run<B: Backend>(
    service: Service<B>,
    system: Box<dyn System>,
    mut fronts: watch::Receiver<Front>,
) {
    let failover = Failover::new(&service);
    let (state, mut keys) = (failover.state, service.env().entrance.keys.clone());
    let (system, mut program) = (
        &**state.system.get_or_init(|| system),
        state.program.clone(),
    );
    let mut last = (Front::default(), service.now().time);
    loop {
        let (front, now) = (*fronts.borrow_and_update(), service.now().time);
        if front != last.0 {
            last = (front, now);
            lock(&state.sessions).on_front(front);
        }
        let Ok(overview) = service.overview().await else {
            return;
        };
        state
            .lacks_store
            .store(overview.health.store == "diskless", Ordering::Relaxed);
        state
            .is_behind
            .store(front == Front::Yielding, Ordering::Relaxed);
        let order = failover.order(front, &overview);
        let mut is_busy = system.direct(order.as_deref().unwrap_or("off - -")) && order.is_some();
        let is_settled = now.since(last.1) >= SETTLE_TIME && overview.outdated.is_empty();
        let work = async {
            failover.share_sessions().await;
            if front != Front::Other && is_settled {
                failover.update_lease(&overview).await;
            }
            if front == Front::Serving && is_settled {
                failover.update_certificate(system).await;
            }
        };
        is_busy |= race(work, service.sleep(PERIOD)).await.is_none();
        is_busy |= front == Front::Serving && now.since(last.1) < SETTLE_TIME;
        tokio::select! {
            biased;
            Ok(()) = fronts.changed() => {}
            Ok(()) = program.changed() => {}
            Ok(()) = keys.changed() => {}
            () = state.changed.notified() => {}
            () = service.sleep(PERIOD), if is_busy => {}
        }
    }
}

/// Returns the client id of a ring without a lease: type 0, which is no hardware address.
fn new_client(overview: &Overview) -> Option<String> {
    Some(format!(
        "00{}",
        hex::encode(&overview.cluster.as_ref()?.id.0)
    ))
}

impl<B: Backend> Failover<'_, B> {
    /// Returns the line for the script, if it has work.
    fn order(&self, front: Front, overview: &Overview) -> Option<String> {
        let program = self.state.program();
        let (client, address) = match (Chosen::get(&program, ""), Lease::get(&program, "")) {
            (Some(chosen), _) => ("-".to_owned(), chosen.host?.parse::<Ipv4Addr>().ok()?),
            (None, Some(lease)) => (lease.client, lease.address),
            (None, None) => {
                let client = new_client(overview).filter(|_| overview.members.len() > 1)?;
                return (self.offer()? != format!("{client} own"))
                    .then(|| format!("probe {client} -"));
            }
        };
        match front {
            Front::Serving => Some(format!("serve {client} {address}")),
            Front::Yielding if overview.cluster.is_some() => {
                Some(format!("yield {client} {address}"))
            }
            _ => None,
        }
    }

    async fn update_lease(&self, overview: &Overview) -> Option<()> {
        let (program, offer) = (self.state.program(), self.offer()?);
        let (client, address) = offer
            .split_once(' ')
            .filter(|_| Chosen::get(&program, "").is_none())?;
        let (client, address) = (client.to_owned(), address.parse().ok()?);
        let previous = match Lease::get(&program, "") {
            Some(old) if old.client != client || old.address == address => return None,
            Some(old) => old
                .previous
                .filter(|it| *it != address)
                .or(Some(old.address)),
            None => {
                let offers = self
                    .ask_members(overview, Bytes::from_static(&[ASK_OFFER]))
                    .await;
                offers.iter().find(|it| **it == offer)?;
                None
            }
        };
        self.store(Some(Lease {
            client,
            address,
            previous,
        }))
        .await
        .ok()
    }

    /// Issues a certificate if there is none for the ring's address and cluster key.
    async fn update_certificate(&self, system: &dyn System) -> Option<()> {
        let (program, keys) = (self.state.program(), self.service.keys());
        let kid = keys
            .keyring
            .as_ref()
            .filter(|_| keys.access == Access::Keyed)?
            .current
            .kid()
            .0;
        let (host, stored) = (ring_host(&program), Certificate::get(&program, ""));
        let is_used = host.is_some() || LocalCertificate::get(&program, "").is_some();
        let document = match stored.as_ref().filter(|it| it.kid == kid) {
            _ if stored.is_none() && !is_used => return None,
            Some(old) if host.is_none() || old.host == host => return None,
            Some(old) => STANDARD.decode(&old.key).ok()?,
            None => system.generate_key()?,
        };
        let address = host.as_ref().and_then(|it| it.parse().ok());
        let name = host.clone().filter(|_| address.is_none());
        let subject = Subject {
            name: self.service.env().cluster_name.to_string(),
            hosts: name.into_iter().chain([LOCAL_NAME.to_owned()]).collect(),
            addresses: address.into_iter().collect(),
        };
        let serial = self.service.rng().random();
        let der = certificate::make(&Identity::from_pkcs8(&document).ok()?, &subject, serial);
        let [key, certificate] = [document, der].map(|it| STANDARD.encode(it));
        self.store(Some(Certificate {
            key,
            certificate,
            kid,
            host,
        }))
        .await
        .ok()
    }
}
