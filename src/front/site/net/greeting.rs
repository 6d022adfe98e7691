//! The first messages of a connection between sites: the greeting and its verdict.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use roundel_base::id::Id;
use roundel_runtime::tls::EstablishedTls;
use roundel_service::Service;
use roundel_wire::frame::{self, HEADER_BYTES};

use super::tls::{Secured, SiteTls};
use crate::Sites;
use crate::wire::{GREETING_BYTES_MAX, Greeting, Message, Verdict};

/// Timeout of each step of a connection that has proved nothing yet.
pub(super) const STEP_TIME_MAX: Duration = Duration::from_secs(5);

/// Runs one step with a timeout.
pub(super) async fn within<T>(
    time_max: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let timed_out = |_| Err(io::ErrorKind::TimedOut.into());
    tokio::time::timeout(time_max, step)
        .await
        .unwrap_or_else(timed_out)
}

/// Sends a greeting and returns the verdict.
pub(super) async fn greet(stream: &mut EstablishedTls, greeting: Greeting) -> io::Result<Verdict> {
    write(stream, &Message::Greeting(greeting)).await?;
    match read(stream).await? {
        Message::Verdict(verdict) => Ok(verdict),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Performs the handshake and answers the greeting. Returns the connection and its pairing if a
/// link follows.
pub(super) async fn admit(
    service: &Service,
    tls: &SiteTls,
    stream: TcpStream,
) -> io::Result<Option<(Secured, Id)>> {
    let mut secured = within(STEP_TIME_MAX, tls.accept(stream)).await?;
    let Message::Greeting(greeting) = within(STEP_TIME_MAX, read(&mut secured.stream)).await?
    else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    let (verdict, pairing) = Sites::of(service).greet_site(secured.board, greeting).await;
    within(
        STEP_TIME_MAX,
        write(&mut secured.stream, &Message::Verdict(verdict)),
    )
    .await?;
    Ok(pairing.map(|pairing| (secured, pairing)))
}

pub(super) async fn write(stream: &mut EstablishedTls, message: &Message) -> io::Result<()> {
    stream.write_all(&message.encode()).await?;
    stream.flush().await
}

/// Reads exactly one small message.
async fn read(stream: &mut EstablishedTls) -> io::Result<Message> {
    let mut buffer = BytesMut::zeroed(HEADER_BYTES);
    stream.read_exact(&mut buffer).await?;
    buffer.resize(
        (HEADER_BYTES + frame::missing(&buffer)).min(GREETING_BYTES_MAX),
        0,
    );
    stream.read_exact(&mut buffer[HEADER_BYTES..]).await?;
    let message = Message::take(&mut buffer).ok().flatten();
    message.ok_or(io::ErrorKind::InvalidData.into())
}
