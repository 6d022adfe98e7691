//! Directs the card's script that holds the ring's address, and issues the ring's certificate.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tokio::sync::watch;

use roundel_base::access::Access;
use roundel_base::call::Overview;
use roundel_base::pair::Front;
use roundel_base::rng::RngExt;
use roundel_base::sync::lock;

use super::setting::{Certificate, Holder, LocalCertificate, ring_host};
use super::{BOARDS_MAX, Failover, LOCAL_NAME, OFF, System};
use crate::certificate::{Subject, is_local, issue};
use crate::setting::Setting;
use crate::{Service, race};

/// The interval of the lines while the script has work.
const PERIOD: Duration = Duration::from_secs(2);
/// A board that has just started or joined may not have the ring's settings yet.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// A board that has just returned may serve for less than this, until it has met the holder.
const TAKEOVER_TIME: Duration = Duration::from_secs(1);

/// Runs the upkeep. It has no timer while this board neither holds nor seeks an address.
pub async fn run(service: Service, system: Box<dyn System>, mut fronts: watch::Receiver<Front>) {
    let failover = Failover::new(&service);
    let (state, mut keys) = (failover.state, service.env().entrance.keys.clone());
    let (system, mut program) = (
        &**state.system.get_or_init(|| system),
        state.program.clone(),
    );
    let mut last = (Front::default(), service.now().time);
    let (mut taken_over, mut keyed_since) = (None, None);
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
        service.health().note_members(&overview);
        let may_store = front == Front::Serving;
        let is_settled = may_store && now.since(last.1) >= SETTLE_TIME;
        // A new board that is alone may yet join another ring. One that is confirmed is in use.
        let is_keyed = keys.borrow().access == Access::Keyed;
        let is_wanted = overview.members.len() > 1 || is_keyed;
        keyed_since = is_keyed.then(|| keyed_since.unwrap_or(now));
        // The board on which the owner has just confirmed the ring may be sharing its authority.
        let is_new = keyed_since.is_some_and(|since| now.since(since) < SETTLE_TIME);
        let (order, found) = failover
            .advance_address(front, &overview, is_settled, is_wanted)
            .unzip();
        let mut is_busy = system.direct(order.as_deref().unwrap_or(OFF)) && order.is_some();
        taken_over =
            (may_store && failover.has_taken_over(&overview)).then(|| taken_over.unwrap_or(now));
        is_busy |= taken_over.is_some() || is_new;
        // A store that fails is repeated in a later round.
        let work = async {
            if taken_over.is_some_and(|since| now.since(since) >= TAKEOVER_TIME) {
                let _ = failover.store(Some(Holder(overview.id))).await;
            }
            failover.share_sessions().await;
            if may_store {
                failover.offer_address(&overview).await;
            }
            if let Some(found @ Some(_)) = found {
                let _ = failover.store(found).await;
            }
            if is_settled && (!is_new || state.authority().is_some()) {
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

impl Failover<'_> {
    /// Returns whether this board serves in place of one that would take the name and address back.
    fn has_taken_over(&self, overview: &Overview) -> bool {
        let (program, members) = (self.state.program(), overview.members.iter());
        let holder = Holder::get(&program, "").map(|it| it.0);
        let first = members
            .map(|it| it.id)
            .min_by_key(|id| (holder != Some(*id), *id));
        let is_used = self.state.has_mdns() || ring_host(&program).is_some();
        is_used && overview.members.len() <= BOARDS_MAX && first != Some(overview.id)
    }

    /// Replaces an exposed authority, and issues a certificate if there is none for the ring's
    /// address and authority.
    async fn update_certificate(&self, system: &dyn System) -> Option<()> {
        let (program, ring) = (self.state.program(), self.authority());
        let (host, stored) = (ring_host(&program), Certificate::get(&program, ""));
        let is_used =
            stored.is_some() || host.is_some() || LocalCertificate::get(&program, "").is_some();
        if !is_used && self.state.authority().is_none() {
            return None;
        }
        let authority = ring.ensure().await.ok().filter(|_| is_used)?;
        let kid = self.service.keys().keyring.as_ref()?.current.kid().0;
        let is_exposed = ring.is_exposed::<Certificate>("").await;
        let document = match stored.filter(|it| it.fits(&authority) && !is_exposed) {
            Some(old) if host.is_none() || old.host == host => {
                let old = Some(old).filter(|it| it.kid != kid)?;
                return self.store(Some(Certificate { kid, ..old })).await.ok();
            }
            Some(old) => STANDARD.decode(&old.key).ok()?,
            None => system.generate_key()?,
        };
        let subject = Subject {
            name: self.service.env().cluster_name.to_string(),
            hosts: (host.iter().cloned().chain([LOCAL_NAME.to_owned()])).collect(),
        };
        let signer = host.as_deref().is_none_or(is_local).then_some(&authority);
        let serial = self.service.rng().random();
        let der = issue(&document, &subject, signer, serial).ok()?;
        let [key, certificate] = [document, der].map(|it| STANDARD.encode(it));
        self.store(Some(Certificate {
            key,
            certificate,
            kid,
            host,
            authority: Some(authority.id),
        }))
        .await
        .ok()
    }
}
