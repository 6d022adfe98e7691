//! Views of the membership for the rest of the node: the members' addresses, and the board that
//! answers mDNS queries for the ring.
//!
//! Both are refreshed from the board's overview shortly after it has changed.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use roundel_base::call::{Call, Reply};
use roundel_base::sync::{read_lock, write_lock};
use roundel_runtime::driver::Handle;
use roundel_runtime::http::Gate;
use roundel_runtime::mdns::Mdns;
use roundel_service::Service;
use roundel_service::method::state::awaits_admission;

/// Changes within this time are coalesced into one refresh.
const REFRESH_DELAY: Duration = Duration::from_millis(300);

/// The addresses of the members, which are exempt from connection limits.
#[derive(Clone, Default)]
pub struct Members {
    addresses: Arc<RwLock<BTreeSet<IpAddr>>>,
    refreshing: Arc<AtomicBool>,
}

impl Members {
    /// Returns whether an address is that of a member.
    pub fn contains(&self, address: &IpAddr) -> bool {
        read_lock(&self.addresses).contains(address)
    }

    /// Returns [`Members::contains`] as a function, for the connection limits.
    pub fn source(&self) -> impl Fn(IpAddr) -> bool + Send + Sync + 'static {
        let members = self.clone();
        move |address| members.contains(&address)
    }

    /// Creates a gate for datagrams that always admits members.
    pub fn gate(&self) -> Arc<Mutex<Gate>> {
        let members = self.clone();
        let gate = Gate::new(Arc::new(move |address| members.contains(&address)));
        Arc::new(Mutex::new(gate))
    }

    /// Refreshes the addresses after [`REFRESH_DELAY`].
    pub fn refresh(&self, handle: Handle, service: Service) {
        if self.refreshing.swap(true, Ordering::Relaxed) {
            return;
        }
        let members = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(REFRESH_DELAY).await;
            members.refreshing.store(false, Ordering::Relaxed);
            if let Ok(Reply::Overview(overview)) = handle.call(Call::Overview).await {
                service.env().journal.note_names(&overview.members);
                let addresses = overview.members.iter().filter_map(|m| m.endpoint);
                *write_lock(&members.addresses) = addresses.map(|endpoint| endpoint.ip()).collect();
            }
        });
    }
}

/// Determines whether this board answers mDNS queries for its ring's name.
#[derive(Clone, Default)]
pub struct MdnsElection(Arc<AtomicBool>);

impl MdnsElection {
    /// Applies the ring's election after [`REFRESH_DELAY`], unless this board waits to join another
    /// ring.
    pub fn refresh(&self, handle: Handle, mdns: Mdns, service: Service) {
        if self.0.swap(true, Ordering::Relaxed) {
            return;
        }
        let refreshing = self.0.clone();
        tokio::spawn(async move {
            tokio::time::sleep(REFRESH_DELAY).await;
            refreshing.store(false, Ordering::Relaxed);
            if let Ok(Reply::Overview(overview)) = handle.call(Call::Overview).await {
                let is_elected = *handle.front().borrow() != roundel_base::pair::Front::Other;
                mdns.set_private(overview.is_private);
                mdns.set_speaker(is_elected && !awaits_admission(service.env(), &overview));
            }
        });
    }
}
