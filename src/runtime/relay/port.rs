//! Accepts the connections of the message log, and shares them fairly between addresses.
//!
//! A newcomer is never turned away for lack of room. It takes the place of the connection that has
//! been idle longest, at the address that has the most.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::mpsc;

use roundel_base::limit;

use super::client::{self, Admitted, Kind, Said};
use crate::door;
use crate::rate::Rate;
use crate::share::Shares;

/// Connections of one address.
const CLIENTS_PER_SOURCE_MAX: usize = limit::LOG_CLIENTS_MAX / 2;
/// Lines that one address may log in a second, over all its connections.
const LINES_PER_SOURCE_MAX: u32 = 100;

/// Serves a port, over IPv4 and IPv6, until the receiver of `said` is dropped.
pub(super) fn listen(
    port: u16,
    kind: Kind,
    admits: Arc<dyn Fn(IpAddr) -> bool + Send + Sync>,
    said: &mpsc::Sender<Said>,
) -> io::Result<()> {
    let places = Shares::new(CLIENTS_PER_SOURCE_MAX, limit::LOG_CLIENTS_MAX);
    let interval = Duration::from_secs(1) / LINES_PER_SOURCE_MAX;
    let rate = Arc::new(Mutex::new(Rate::new(LINES_PER_SOURCE_MAX, interval)));
    let v4 = listener((Ipv4Addr::UNSPECIFIED, port).into())?;
    // A machine may have no IPv6.
    let v6 = listener((Ipv6Addr::UNSPECIFIED, port).into()).ok();
    for listener in [Some(v4), v6].into_iter().flatten() {
        let (places, rate) = (places.clone(), rate.clone());
        let (admits, said) = (admits.clone(), said.clone());
        tokio::spawn(async move {
            loop {
                let accepted = tokio::select! {
                    accepted = listener.accept() => accepted,
                    () = said.closed() => return,
                };
                let Ok((stream, from)) = accepted else {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                };
                let from = SocketAddr::new(from.ip().to_canonical(), from.port());
                if !admits(from.ip()) {
                    tracing::debug!(%from, port, "the message log refused an address");
                    continue;
                }
                let holder = places.holder(from.ip());
                let Some(charge) = holder.charge_or_replace(1) else {
                    continue;
                };
                let admitted = Admitted {
                    kind,
                    from,
                    holder,
                    charge,
                    rate: rate.clone(),
                };
                tokio::spawn(client::serve(stream, admitted, said.clone()));
                // Lets the newcomer's first line be read before a burst of others evicts it.
                tokio::task::yield_now().await;
            }
        });
    }
    Ok(())
}

fn listener(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::from_std(door::listen(address, limit::LOG_CLIENTS_MAX as i32)?)
}
