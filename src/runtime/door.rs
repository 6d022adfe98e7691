//! The door: one TCP port for HTTP, HTTP within TLS, ZeroMQ and frames between boards. The first
//! byte tells them apart.
//!
//! | First byte | Protocol |
//! |---|---|
//! | a letter | HTTP (`http`) |
//! | 0x16 | TLS with HTTP within |
//! | 0xff | ZeroMQ (`router`), unless it is off |
//! | 0x01, 0x02 | a link of another board, handed over with nothing read from it |
//!
//! Start: [`serve`] is given a bound listener. Steady state: each connection is a task. Distress:
//! a connection above the limit of its source waits briefly for a slot (`reception/backlog`). One
//! that gets none is answered with 503 and closed. When the process has no descriptors left, the
//! listener waits and goes on. End: told to stop, it accepts no more and lets exchanges under way
//! end.

use std::io;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::{MsgFlags, recv, send};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};

use roundel_base::endpoint::SocketAddr;
use roundel_service::exchange::Post;
use roundel_service::{Backend, Service};
use roundel_telemetry as telemetry;
use roundel_wire::zmtp;

use super::reception::{Client, Full, Options, Queued, Reception, Slot, canonical, stopped};
use super::{http, router};

/// A connection that speaks frames, nothing of it read yet.
pub struct FrameConnection {
    /// The connection.
    pub stream: TcpStream,
    /// The other end.
    pub from: SocketAddr,
    /// Its slot among those of strangers, held until the other end has proved its identity.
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

/// Serves one listener until `shutdown` is true or its sender is gone.
///
/// Connections that speak frames go to `frames`; when nobody takes them they are closed. Replies
/// that go elsewhere ([`Post`]) over UDP go to `posts` if there is one, since the datagram socket
/// is the driver's; those over TCP are sent from here.
pub async fn serve<B: Backend>(
    listener: TcpListener,
    service: Service<B>,
    frames: mpsc::Sender<FrameConnection>,
    posts: Option<mpsc::Sender<Post>>,
    options: Options,
    mut shutdown: watch::Receiver<bool>,
) {
    let reception = Arc::new(Reception::new(service, options));
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = stopped(&mut shutdown) => return,
        };
        let (stream, from) = match accepted {
            Ok((stream, from)) => (stream, canonical(from)),
            Err(error) => {
                // Out of descriptors or memory: a busy loop would make it worse.
                tracing::debug!(%error, "a connection could not be accepted");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let admitted = match reception.census.admit(from.ip()) {
            Ok(slot) => Some(Admitted::Now(slot)),
            Err(Full::Source) => {
                let queued = reception.census.backlog().enqueue(from.ip());
                queued.map(Admitted::Later)
            }
            Err(Full::Board) => None,
        };
        let Some(admitted) = admitted else {
            turn_away(&stream);
            continue;
        };
        let (frames, posts) = (frames.clone(), posts.clone());
        let (reception, shutdown) = (reception.clone(), shutdown.clone());
        tokio::spawn(connection(
            stream, from, admitted, reception, frames, posts, shutdown,
        ));
    }
}

/// How a connection gets its slot.
enum Admitted {
    Now(Slot),
    Later(Queued),
}

/// Serves one connection by the protocol that its first byte names.
async fn connection<B: Backend>(
    stream: TcpStream,
    from: SocketAddr,
    admitted: Admitted,
    reception: Arc<Reception<B>>,
    frames: mpsc::Sender<FrameConnection>,
    posts: Option<mpsc::Sender<Post>>,
    shutdown: watch::Receiver<bool>,
) {
    let slot = match admitted {
        Admitted::Now(slot) => slot,
        Admitted::Later(queued) => {
            let admitted = queued.admitted(|| reception.census.admit(from.ip()));
            match Box::pin(admitted).await {
                Some(slot) => slot,
                None => return turn_away(&stream),
            }
        }
    };
    let deadline = Instant::now() + reception.options.header_time_max;
    let first = tokio::select! {
        first = first_byte(&stream, deadline) => first,
        () = slot.leave() => return,
    };
    let first = match first {
        None => return,
        Some(0x01 | 0x02) => return hand_over(FrameConnection { stream, from, slot }, &frames),
        Some(first) => first,
    };
    let slot = Arc::new(slot);
    let client = Client {
        stream,
        first,
        deadline,
        from,
        slot: slot.clone(),
        posts,
        shutdown,
    };
    // Boxed: until it has said what it is, a connection takes little room.
    let served: Pin<Box<dyn Future<Output = ()> + Send>> = match first {
        zmtp::FIRST_BYTE if reception.options.zmq => {
            Box::pin(router::connection(client, reception))
        }
        _ => Box::pin(http::connection(client, reception)),
    };
    tokio::select! {
        () = served => {}
        () = slot.leave() => {}
    }
}

/// Answers a connection that is one too many, without parsing its request: best effort, since
/// nothing may be spent on it. To a board that meant to speak frames it is a foreign version.
fn turn_away(stream: &TcpStream) {
    const BODY: &str = concat!(
        r#"{"jsonrpc":"2.0","id":null,"error":{"code":-32003,"message":"Unavailable","data":"#,
        r#"{"reason":"too many connections are open; close some, or try again in a second"}}}"#,
    );
    telemetry::count_refused_connection();
    // Closing with unread bytes resets the connection, and the client may lose the answer.
    let _ = recv(stream.as_raw_fd(), &mut [0; 4_096], MsgFlags::MSG_DONTWAIT);
    let answer = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nRetry-After: 1\r\nConnection: close\r\n\r\n{BODY}",
        BODY.len()
    );
    let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
    // A client that is gone already needs no answer.
    let _ = send(stream.as_raw_fd(), answer.as_bytes(), flags);
}

/// The first byte a connection brings, left where it is; none when it brings none in time.
async fn first_byte(stream: &TcpStream, deadline: Instant) -> Option<u8> {
    let mut first = [0];
    match timeout_at(deadline, stream.peek(&mut first)).await {
        Ok(Ok(1)) => Some(first[0]),
        _ => None,
    }
}

fn hand_over(connection: FrameConnection, frames: &mpsc::Sender<FrameConnection>) {
    let from = connection.from;
    if frames.try_send(connection).is_err() {
        tracing::debug!(%from, "a link was turned away: too many are being opened");
    }
}
