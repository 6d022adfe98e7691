//! The listener: one TCP port for HTTP, HTTPS, ZeroMQ and frames. The first byte selects the
//! protocol.
//!
//! | First byte | Protocol |
//! |---|---|
//! | a letter | HTTP/1, or HTTP/2 for gRPC (`http`) |
//! | 0x16 | TLS, with HTTP or a foreign peer's frames inside |
//! | 0xff | ZeroMQ (`router`), if enabled |
//! | 0x01 or 0x02, then 0x01 to 0x06 | a foreign peer's frames (`decube`) |
//! | 0x01 or 0x02, then any other | a link from another board, passed on unread |
//!
//! [`serve`] takes a bound listener and runs one task per connection. A connection above the limit
//! of its source waits briefly for a slot (`reception/backlog`); if it gets none, it receives a 503
//! and is closed. When the process runs out of file descriptors, the listener pauses and retries.
//! On shutdown it stops accepting and lets running requests finish.
//!
//! Within TLS, HTTP/2 is chosen only for clients that do not offer HTTP/1.1, so browsers never use
//! it. Request headers are read into a small buffer first, because hyper takes 16 KiB for each
//! connection, even one that sends nothing more.

use std::io;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::{MsgFlags, recv, send};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};

use roundel_base::endpoint::SocketAddr;
use roundel_service::Service;
use roundel_service::exchange::Post;
use roundel_telemetry as telemetry;
use roundel_wire::foreign::{is_foreign, is_version};
use roundel_wire::zmtp;

use super::origin::Origin;
use super::reception::{Client, Connections, Full, Options, Queued, Slot, stopped};
use super::{http, router};

/// A connection from another board, from which nothing has been read yet.
pub struct FrameConnection {
    /// The accepted socket.
    pub stream: TcpStream,
    /// The peer's address.
    pub from: SocketAddr,
    /// The connection's slot among unauthenticated clients, held until the peer has proved its
    /// identity.
    pub slot: Slot,
}

/// Binds a non-blocking TCP listener. An IPv6 address takes no IPv4 connections.
///
/// # Errors
/// The system's, for example when the port is in use.
pub fn listen(address: SocketAddr, backlog: i32) -> io::Result<std::net::TcpListener> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
    // A restarted board takes its port back although old connections linger.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

/// Serves one listener until `shutdown` is true or its sender is dropped.
///
/// Connections from other boards go to `frames`, and are closed if that channel does not take them.
/// UDP replies to a third party ([`Post`]) go to `posts`, if given, because the driver owns the
/// datagram socket. TCP replies are sent from here.
pub async fn serve(
    listener: TcpListener,
    service: Service,
    frames: mpsc::Sender<FrameConnection>,
    posts: Option<mpsc::Sender<Post>>,
    options: Options,
    mut shutdown: watch::Receiver<bool>,
) {
    let connections = Arc::new(Connections::new(service, options));
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = stopped(&mut shutdown) => return,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Out of descriptors or memory: a busy loop would make it worse.
                tracing::debug!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let Ok(origin) = Origin::of(&stream, from) else {
            continue;
        };
        let admitted = match connections.admit(origin) {
            Ok(slot) => Some(Admitted::Now(slot)),
            Err(Full::Source) => {
                let queued = connections.limiter.backlog().enqueue(origin.from.ip());
                queued.map(Admitted::Later)
            }
            Err(Full::Board) => None,
        };
        let Some(admitted) = admitted else {
            reject(&stream);
            continue;
        };
        let (frames, posts) = (frames.clone(), posts.clone());
        let (connections, shutdown) = (connections.clone(), shutdown.clone());
        tokio::spawn(serve_connection(
            stream,
            origin,
            admitted,
            connections,
            frames,
            posts,
            shutdown,
        ));
    }
}

/// How a connection gets its slot.
enum Admitted {
    Now(Slot),
    Later(Queued),
}

/// Serves one connection by the protocol that its first byte names.
async fn serve_connection(
    stream: TcpStream,
    origin: Origin,
    admitted: Admitted,
    connections: Arc<Connections>,
    frames: mpsc::Sender<FrameConnection>,
    posts: Option<mpsc::Sender<Post>>,
    shutdown: watch::Receiver<bool>,
) {
    let slot = match admitted {
        Admitted::Now(slot) => slot,
        Admitted::Later(queued) => {
            let admitted = queued.admitted(|| connections.admit(origin));
            match Box::pin(admitted).await {
                Some(slot) => slot,
                None => return reject(&stream),
            }
        }
    };
    let deadline = Instant::now() + connections.options.header_time_max;
    let first = tokio::select! {
        first = timeout_at(deadline, peek_opening(&stream)) => first,
        () = slot.evicted() => return,
    };
    let Ok(Some([first, kind])) = first else {
        return;
    };
    if is_version(first) && !is_foreign(kind) {
        let from = origin.from;
        return forward_to_driver(FrameConnection { stream, from, slot }, &frames);
    }
    let slot = Arc::new(slot);
    let client = Client {
        stream,
        first,
        deadline,
        origin,
        slot: slot.clone(),
        posts,
        shutdown,
    };
    // Boxed, so that a connection uses little memory until its protocol is known.
    let served: Pin<Box<dyn Future<Output = ()> + Send>> = match first {
        zmtp::FIRST_BYTE if connections.options.zmq => {
            Box::pin(router::serve_connection(client, connections))
        }
        _ => Box::pin(http::serve_connection(client, connections)),
    };
    tokio::select! {
        () = served => {}
        () = slot.evicted() => {}
    }
}

/// Sends a 503 to a connection that exceeds the limit, without parsing its request. This is best
/// effort, because no resources may be spent on it. A board that expects frames takes the reply for
/// an unknown protocol version.
fn reject(stream: &TcpStream) {
    const BODY: &str = concat!(
        r#"{"jsonrpc":"2.0","id":null,"error":{"code":-32003,"message":"Unavailable","data":"#,
        r#"{"reason":"too many connections are open; close some, or try again in a second"}}}"#,
    );
    telemetry::count_refused_connection();
    // Closing with unread bytes resets the connection, and the client may lose the response.
    let _ = recv(stream.as_raw_fd(), &mut [0; 4_096], MsgFlags::MSG_DONTWAIT);
    let response = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nRetry-After: 1\r\nConnection: close\r\n\r\n{BODY}",
        BODY.len()
    );
    let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
    // A client that has already disconnected needs no response.
    let _ = send(stream.as_raw_fd(), response.as_bytes(), flags);
}

/// Peeks at the first byte of a connection, and at the second if the first begins a frame. Returns
/// `None` if the connection ends before that.
async fn peek_opening(stream: &TcpStream) -> Option<[u8; 2]> {
    loop {
        let ready = stream.ready(Interest::READABLE).await.ok()?;
        let peeked = stream.try_io(Interest::READABLE, || {
            let mut bytes = [0; 2];
            match recv(stream.as_raw_fd(), &mut bytes, MsgFlags::MSG_PEEK)? {
                0 => Ok(None),
                1 if is_version(bytes[0]) && ready.is_read_closed() => Ok(None),
                // This clears the readiness, so the task sleeps until more bytes arrive.
                1 if is_version(bytes[0]) => Err(io::ErrorKind::WouldBlock.into()),
                _ => Ok(Some(bytes)),
            }
        });
        match peeked {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            peeked => return peeked.ok()?,
        }
    }
}

fn forward_to_driver(connection: FrameConnection, frames: &mpsc::Sender<FrameConnection>) {
    let from = connection.from;
    if frames.try_send(connection).is_err() {
        tracing::debug!(%from, "link refused: too many handshakes in progress");
    }
}
