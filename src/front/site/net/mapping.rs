//! Keeps a port of the router forwarded to an online board, while the owner asks for that.
//!
//! Every board looks at the mapping, whose description names a ring and a board. That board renews
//! it, and the others replace it once that board is offline. Another device's mapping stays.
//!
//! The lease is short, because many routers let only the board that made a mapping remove it.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use roundel_base::id::Id;
use roundel_base::site::NO_PUBLIC_ADDRESS;
use roundel_runtime::device::Router;
use roundel_service::Service;

use crate::Sites;

/// Short, because many routers let only its own board remove a mapping.
const LEASE_S: u64 = 120;
const RENEWAL_PERIOD: Duration = Duration::from_secs(30);
/// The period in which a board looks whether another has gone offline.
const CHECK_PERIOD: Duration = Duration::from_secs(2);

/// One outside port. Dropping it removes this board's mapping.
struct Mapper {
    port: u16,
    own_port: u16,
    router: Option<Router>,
    is_own: bool,
}

/// Maps `port` to the site port `own_port`, until the task is aborted.
pub(super) async fn run(service: Service, port: u16, own_port: u16) {
    let mut mapper = Mapper {
        port,
        own_port,
        router: None,
        is_own: false,
    };
    let (mut last_ring, mut renewed_at) = (None, Instant::now());
    loop {
        let ring = Sites::of(&service).online_ring().await;
        if let Some((name, online)) = &ring
            && (ring != last_ring || renewed_at.elapsed() >= RENEWAL_PERIOD)
        {
            let result = mapper
                .renew(&service, &format!("roundel {name:.8} "), online)
                .await;
            Sites::of(&service).report_port_mapping(port, result.err());
            (last_ring, renewed_at) = (ring, Instant::now());
        }
        sleep(CHECK_PERIOD).await;
    }
}

impl Mapper {
    async fn renew(
        &mut self,
        service: &Service,
        ring: &str,
        online: &BTreeSet<Id>,
    ) -> Result<(), String> {
        // After a failure the router is searched again, because a restart can change its URL.
        let router = match self.router.clone() {
            Some(router) => router,
            None => Router::find(&*service.env().entrance.on_link).await?,
        };
        let result = self.renew_at(&router, ring, service.env().id, online).await;
        let is_inner = router.is_inner();
        self.router = result.is_ok().then_some(router);
        match is_inner {
            true => Err(NO_PUBLIC_ADDRESS.to_owned()),
            false => result,
        }
    }

    async fn renew_at(
        &mut self,
        router: &Router,
        ring: &str,
        me: Id,
        online: &BTreeSet<Id>,
    ) -> Result<(), String> {
        let mapping = router.mapping(self.port).await?;
        if let Some(other) = mapping.filter(|it| it.client != router.client) {
            self.is_own = false;
            let board = other.description.strip_prefix(ring);
            let board = board.ok_or("it forwards that port to another device")?;
            if online.iter().any(|id| *id != me && id.short() == board) {
                return Ok(());
            }
            router.delete(self.port).await;
        }
        let description = format!("{ring}{}", me.short());
        let added = router
            .add(self.port, self.own_port, &description, LEASE_S)
            .await;
        self.is_own = added.is_ok();
        // Another board may have been faster.
        let is_of = |description: &str| {
            online
                .iter()
                .any(|id| *id != me && description == format!("{ring}{}", id.short()))
        };
        if added.is_err()
            && router
                .mapping(self.port)
                .await?
                .is_some_and(|mapping| is_of(&mapping.description))
        {
            return Ok(());
        }
        added
    }
}

impl Drop for Mapper {
    fn drop(&mut self) {
        if let (true, Some(router), Ok(runtime)) =
            (self.is_own, self.router.take(), Handle::try_current())
        {
            let port = self.port;
            runtime.spawn(async move { router.delete(port).await });
        }
    }
}
