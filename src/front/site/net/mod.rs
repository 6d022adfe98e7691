//! The connections to other sites. A ring without sites opens no port and runs no task but the one
//! that waits for its program to change.
//!
//! | Module | Purpose |
//! |---|---|
//! | `tls` | TLS in which both ends prove their board's identity |
//! | `dial` | connects to a site, and keeps a link to each site that has invited this ring |
//! | `listen` | the site port, and the limits on connections that have proved nothing yet |
//! | `mapping` | asks the router to forward that port |
//! | `greeting` | reads and writes the first messages of a connection |
//! | `link` | drives the state machine of a link, and runs its tasks |
//! | `server` | joins the streams of two sites that cannot reach each other |
//!
//! A link sends packets of at most 1,280 bytes. That costs under 1 %, and needs no message from a
//! router that drops larger ones.

mod dial;
mod greeting;
mod link;
mod listen;
mod mapping;
mod server;
mod tls;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::task::JoinSet;
use zeroize::Zeroizing;

use roundel_script::BoxFuture;
use roundel_service::Service;

use crate::Sites;
use dial::Connector;

/// The configuration of sites on this board.
pub struct Settings {
    /// The address of the site port. If it is unspecified IPv4, IPv6 is served too.
    pub listen: SocketAddr,
    /// The board's identity key, as a PKCS#8 document.
    pub document: Zeroizing<Vec<u8>>,
}

/// A task of the supervisor.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Duty {
    Monitor,
    Listen,
    Map(u16),
    /// A changed address restarts the task, which ends its pause.
    Dial(roundel_base::id::Id, Vec<String>),
}

/// Returns the task of all connections. Dropping it closes the port and all links.
pub fn supervisor(service: Service, settings: Settings) -> BoxFuture<'static, ()> {
    let connector = Arc::new(Connector::new(settings));
    Sites::of(&service).reach_sites_with(connector.clone());
    Box::pin(supervise(service, connector))
}

/// Starts and stops tasks whenever the program changes.
async fn supervise(service: Service, connector: Arc<Connector>) {
    let mut program = service.env().program.clone();
    // Dropping a set aborts its task.
    let mut running: BTreeMap<Duty, JoinSet<()>> = BTreeMap::new();
    loop {
        let dialled = Sites::of(&service).dialled_sites().into_iter();
        let mut duties: Vec<Duty> = dialled
            .map(|(id, addresses)| Duty::Dial(id, addresses))
            .collect();
        duties.extend(Sites::of(&service).has_sites().then_some(Duty::Monitor));
        duties.extend(Sites::of(&service).expects_sites().then_some(Duty::Listen));
        duties.extend(
            Sites::of(&service)
                .mapped_ports()
                .into_iter()
                .map(Duty::Map),
        );
        running.retain(|duty, _| duties.contains(duty));
        for duty in duties {
            running.entry(duty).or_insert_with_key(|duty| {
                let (service, connector, mut set) =
                    (service.clone(), connector.clone(), JoinSet::new());
                match *duty {
                    Duty::Monitor => {
                        set.spawn(async move { Sites::of(&service).monitor_sites().await })
                    }
                    Duty::Map(port) => set.spawn(mapping::run(
                        service,
                        port,
                        connector.settings.listen.port(),
                    )),
                    Duty::Listen => set.spawn(listen::run(service, connector)),
                    Duty::Dial(pairing, _) => set.spawn(link::keep(service, connector, pairing)),
                };
                set
            });
        }
        if program.changed().await.is_err() {
            return;
        }
    }
}
