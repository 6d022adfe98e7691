//! Sends messages to remote ZeroMQ sockets, as a DEALER.

use std::time::Duration;

use bytes::Bytes;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::time::timeout;

use roundel_base::endpoint::{IpAddr, SocketAddr};
use roundel_proto::zmtp::{Arrival, Connection};
use roundel_wire::zmtp::{SocketType, ZmtpError};

use super::zmtp::{Channel, ChannelError};

/// Size of the kernel's buffer in each direction of a long-lived connection. The default grows to
/// several MiB if the peer does not read.
const SOCKET_BUFFER_BYTES: usize = 32 * 1_024;

/// Sends one message. Returns whether the peer accepted the bytes.
///
/// # Errors
/// [`ChannelError`].
pub(crate) async fn send(
    to: SocketAddr,
    body: &Bytes,
    time_max: Duration,
) -> Result<bool, ChannelError> {
    let sent = timeout(time_max, connect_and_send(to, body)).await;
    sent.unwrap_or(Ok(false))
}

async fn connect_and_send(to: SocketAddr, body: &Bytes) -> Result<bool, ChannelError> {
    let stream = TcpStream::connect(to).await?;
    let machine = Connection::new(SocketType::Dealer, Bytes::new());
    let mut channel = Channel::new(stream, machine);
    loop {
        if let Some(Arrival::Open(peer)) = channel.next_arrival().await? {
            // A REP socket expects an empty delimiter frame first.
            let envelope = (peer.socket == SocketType::Rep).then_some(&b""[..]);
            channel
                .send(envelope.into_iter().chain([&body[..]]))
                .await?;
            channel.end().await?;
            return Ok(true);
        }
        if !channel.read().await? {
            return Ok(false);
        }
    }
}

/// Opens a long-lived connection. Returns it together with its local address.
///
/// # Errors
/// [`ChannelError`].
pub(crate) async fn connect(
    to: SocketAddr,
    identity: Bytes,
) -> Result<(Channel, IpAddr), ChannelError> {
    let stream = TcpStream::connect(to).await?;
    SockRef::from(&stream).set_send_buffer_size(SOCKET_BUFFER_BYTES)?;
    SockRef::from(&stream).set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
    let local = stream.local_addr()?.ip();
    let machine = Connection::new(SocketType::Dealer, identity);
    let mut channel = Channel::new(stream, machine);
    loop {
        if let Some(Arrival::Open(_)) = channel.next_arrival().await? {
            return Ok((channel, local));
        }
        if !channel.read().await? {
            return Err(ZmtpError::Greeting.into());
        }
    }
}
