//! The site port, which faces the internet.
//!
//! A connection that has proved nothing gets a paced TLS handshake and one small greeting, each
//! within a few seconds. Few such connections are open at once. A new one evicts the oldest of the
//! source that has the most, so that open connections cannot lock a paired site out.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use roundel_base::id::Id;
use roundel_runtime::door;
use roundel_runtime::reception::HandshakeLimiter;
use roundel_runtime::tls::HANDSHAKE_BYTE;
use roundel_service::Service;

use super::dial::{Connector, limit_segments, tuned};
use super::greeting::{self, STEP_TIME_MAX, within};
use super::link;
use super::server::Server;
use super::tls::Secured;
use crate::Sites;
use crate::wire::{ANSWER, VISIT};

/// Connections that have proved nothing yet.
const UNPROVED_MAX: usize = 64;
/// The same limit for one IPv4 address or IPv6 network.
const UNPROVED_PER_SOURCE_MAX: usize = 8;
const BACKLOG: i32 = 128;
/// The pause before a port that could not be opened is tried again.
const BIND_PAUSE: Duration = Duration::from_secs(5);
/// The pause after a connection could not be accepted, such as for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A connection whose purpose is known.
enum Arrival {
    Link(Box<Secured>, Id),
    /// A visitor of a server, with its ticket.
    Visit(TcpStream, Id),
    /// A hidden site that dials back, with its token.
    Answer(TcpStream, Id),
}

/// Serves the site port until the task is aborted.
pub(super) async fn run(service: Service, connector: Arc<Connector>) {
    let (first, second) = bind(&service, connector.settings.listen).await;
    let (handshakes, server) = (
        Arc::new(HandshakeLimiter::default()),
        Arc::new(Server::default()),
    );
    let (mut arriving, mut established) = (JoinSet::new(), JoinSet::new());
    let mut unproved = VecDeque::new();
    loop {
        let accepted = tokio::select! {
            accepted = first.accept() => accepted,
            Some(accepted) = async { Some(second.as_ref()?.accept().await) } => accepted,
            Some(_) = established.join_next() => continue,
            Some(arrival) = arriving.join_next() => {
                let (service, connector) = (service.clone(), connector.clone());
                match arrival {
                    Ok(Ok(Some(Arrival::Link(secured, pairing)))) => {
                        established.spawn(link::run(service, connector, *secured, pairing));
                    }
                    Ok(Ok(Some(Arrival::Visit(stream, ticket)))) => {
                        established.spawn(server.clone().visit(service, stream, ticket));
                    }
                    Ok(Ok(Some(Arrival::Answer(stream, token)))) => server.answer(stream, token),
                    _ => {}
                }
                continue;
            }
        };
        let Ok((stream, from)) = accepted else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let source = source_of(from.ip());
        make_room(&mut unproved, source);
        let (service, connector, handshakes) =
            (service.clone(), connector.clone(), handshakes.clone());
        let task = arriving.spawn(async move {
            identify(&service, &connector, &handshakes, tuned(stream), source).await
        });
        unproved.push_back((source, task));
        // Evicted tasks release their sockets before the next connection is accepted.
        tokio::task::yield_now().await;
    }
}

/// Opens the port, also for IPv6 if the address is unspecified. Retries until that works.
async fn bind(service: &Service, at: SocketAddr) -> (TcpListener, Option<TcpListener>) {
    let listen = |at| TcpListener::from_std(door::listen(at, BACKLOG).inspect(limit_segments)?);
    loop {
        let bound = listen(at);
        Sites::of(service).report_site_port(bound.as_ref().err().map(io::Error::to_string));
        if let Ok(first) = bound {
            let v6 =
                (at.ip() == Ipv4Addr::UNSPECIFIED).then_some((Ipv6Addr::UNSPECIFIED, at.port()));
            return (first, v6.and_then(|at| listen(at.into()).ok()));
        }
        sleep(BIND_PAUSE).await;
    }
}

/// Returns the address that a connection is charged to. One home has a whole IPv6 network.
fn source_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

/// Evicts a connection if a new one from `source` would exceed a limit.
fn make_room(unproved: &mut VecDeque<(IpAddr, AbortHandle)>, source: IpAddr) {
    unproved.retain(|(_, task)| !task.is_finished());
    let count = |of: IpAddr| unproved.iter().filter(|(source, _)| *source == of).count();
    let victim = if count(source) >= UNPROVED_PER_SOURCE_MAX {
        Some(source)
    } else if unproved.len() >= UNPROVED_MAX {
        // Among equals, the last one is chosen, which is the oldest.
        unproved
            .iter()
            .rev()
            .map(|(source, _)| *source)
            .max_by_key(|source| count(*source))
    } else {
        None
    };
    let index = unproved
        .iter()
        .position(|(source, _)| Some(*source) == victim);
    if let Some((_, task)) = index.and_then(|index| unproved.remove(index)) {
        task.abort();
    }
}

async fn identify(
    service: &Service,
    connector: &Connector,
    handshakes: &HandshakeLimiter,
    mut stream: TcpStream,
    source: IpAddr,
) -> io::Result<Option<Arrival>> {
    let mut first = [0];
    within(STEP_TIME_MAX, stream.peek(&mut first)).await?;
    match first {
        [HANDSHAKE_BYTE] if handshakes.admit(source).await => {
            let admitted = greeting::admit(service, connector.tls()?, stream).await?;
            Ok(admitted.map(|(secured, pairing)| Arrival::Link(Box::new(secured), pairing)))
        }
        [VISIT | ANSWER] => {
            let mut bytes = [0; 1 + Id::BYTES];
            within(STEP_TIME_MAX, stream.read_exact(&mut bytes)).await?;
            let [kind, id @ ..] = bytes;
            let arrival = if kind == VISIT {
                Arrival::Visit
            } else {
                Arrival::Answer
            };
            Ok(Some(arrival(stream, Id::from_bytes(id))))
        }
        _ => Ok(None),
    }
}
