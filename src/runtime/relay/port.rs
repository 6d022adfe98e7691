//! Accepts the connections of the message log, and shares them fairly between addresses.
//!
//! A new connection is never refused for lack of room. It evicts the connection that has been idle
//! longest, from the address that has the most.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::mpsc;

use roundel_base::limit;

use super::client::{self, Admitted, Input, Kind};
use crate::door;
use crate::rate::RateLimiter;
use crate::share::Shares;

/// Maximum number of connections from one address.
const CLIENTS_PER_SOURCE_MAX: usize = limit::LOG_CLIENTS_MAX / 2;
/// Lines that one address may log in a second, over all its connections.
const LINES_PER_SOURCE_MAX: u32 = 100;

/// Serves a port, over IPv4 and IPv6, until the receiver of `inputs` is dropped.
pub(super) fn listen(
    port: u16,
    kind: Kind,
    admits: Arc<dyn Fn(IpAddr) -> bool + Send + Sync>,
    inputs: &mpsc::Sender<Input>,
) -> io::Result<()> {
    let shares = Shares::new(CLIENTS_PER_SOURCE_MAX, limit::LOG_CLIENTS_MAX);
    let interval = Duration::from_secs(1) / LINES_PER_SOURCE_MAX;
    let rate = Arc::new(Mutex::new(RateLimiter::new(LINES_PER_SOURCE_MAX, interval)));
    let v4 = listener((Ipv4Addr::UNSPECIFIED, port).into())?;
    // A machine may have no IPv6.
    let v6 = listener((Ipv6Addr::UNSPECIFIED, port).into()).ok();
    for listener in [Some(v4), v6].into_iter().flatten() {
        let (shares, rate) = (shares.clone(), rate.clone());
        let (admits, inputs) = (admits.clone(), inputs.clone());
        tokio::spawn(async move {
            loop {
                let accepted = tokio::select! {
                    accepted = listener.accept() => accepted,
                    () = inputs.closed() => return,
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
                let consumer = shares.consumer(from.ip());
                let Some(charge) = consumer.charge_or_replace(1) else {
                    continue;
                };
                let admitted = Admitted {
                    kind,
                    from,
                    consumer,
                    charge,
                    rate: rate.clone(),
                };
                tokio::spawn(client::serve(stream, admitted, inputs.clone()));
                // Lets the new connection's first line be read before a burst of others evicts it.
                tokio::task::yield_now().await;
            }
        });
    }
    Ok(())
}

fn listener(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::from_std(door::listen(address, limit::LOG_CLIENTS_MAX as i32)?)
}
