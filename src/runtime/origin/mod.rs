//! The addresses of an accepted connection, and the account of a client on this board.

mod account;

use std::io;

use bytes::Bytes;
use tokio::net::TcpStream;

use roundel_base::endpoint::SocketAddr;
use roundel_service::exchange::Request;

/// Where a connection comes from. It is determined once, when the connection is accepted.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// The client's address.
    pub from: SocketAddr,
    /// The local address of the connection.
    pub local: SocketAddr,
    /// See [`Request::is_privileged`].
    pub is_privileged: bool,
}

impl Origin {
    /// Determines the origin of a connection that was accepted from the address `from`.
    pub(crate) fn of(stream: &TcpStream, from: SocketAddr) -> io::Result<Self> {
        let mut origin = Origin {
            from: canonical(from),
            local: canonical(stream.local_addr()?),
            is_privileged: false,
        };
        origin.is_privileged = origin.is_local() && account::is_privileged(stream);
        Ok(origin)
    }

    /// Returns whether the client runs on this board.
    pub(crate) fn is_local(self) -> bool {
        self.from.ip().is_loopback() || self.from.ip() == self.local.ip()
    }

    /// Creates the request for the last frame of a ZeroMQ message.
    pub(crate) fn request(self, body: Bytes) -> Request {
        Request {
            is_privileged: self.is_privileged,
            ..Request::of_message(body, self.from, self.local)
        }
    }
}

/// Converts an IPv4-mapped IPv6 address from a dual-stack listener to IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip if ip == address.ip() => address,
        ip => SocketAddr::new(ip, address.port()),
    }
}
