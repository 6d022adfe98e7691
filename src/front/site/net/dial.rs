//! Connects to a site, directly or through its server. Names are looked up for each attempt.

use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::task::JoinSet;

use roundel_base::id::Id;
use roundel_script::BoxFuture;
use roundel_security::identity::Identity;

use super::Settings;
use super::greeting::{self, within};
use super::tls::{Secured, SiteTls};
use crate::wire::{Address, Greeting, VISIT, VISIT_JOINED, Verdict};
use crate::{Destination, Dialer};

/// Timeout for looking up a name and opening a connection.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(8);
/// Timeout of a whole attempt, over all addresses.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(18);
/// The delay between the connections to the addresses of one name (RFC 8305 §5).
const ADDRESS_DELAY: Duration = Duration::from_millis(250);
/// Addresses of one name that are tried.
const RESOLVED_MAX: usize = 4;
/// Bytes that the kernel holds before it has sent them. A call waits behind these.
const UNSENT_BYTES_MAX: u32 = 8 * 1_024;
/// Segments of this size fit the smallest packet that every IPv6 path carries.
const SEGMENT_BYTES_MAX: u32 = 1_220;

/// This board's means to connect to sites.
pub(super) struct Connector {
    pub(super) settings: Settings,
    /// Made for the first connection, so that a board without sites pays nothing for it.
    tls: OnceLock<Result<SiteTls, rustls::Error>>,
}

impl Connector {
    pub(super) fn new(settings: Settings) -> Self {
        let tls = OnceLock::new();
        Connector { settings, tls }
    }

    pub(super) fn tls(&self) -> io::Result<&SiteTls> {
        let tls = self
            .tls
            .get_or_init(|| SiteTls::new(&self.settings.document));
        tls.as_ref()
            .map_err(|error| io::Error::other(error.clone()))
    }

    /// Greets a site at the first address where one of its boards answers.
    ///
    /// # Errors
    /// A description of the last failure.
    pub(super) async fn connect(
        &self,
        to: &Destination,
        greeting: Greeting,
    ) -> Result<(Secured, Verdict), String> {
        let time_max = ATTEMPT_TIME_MAX / to.addresses.len().max(1) as u32;
        let mut failure = String::new();
        for address in &to.addresses {
            let attempt = async {
                let mut stream = open(address).await?;
                if let Some(ticket) = to.ticket {
                    visit(&mut stream, ticket).await?;
                }
                let mut secured = self.tls()?.connect(stream, &to.boards).await?;
                let verdict = greeting::greet(&mut secured.stream, greeting.clone()).await?;
                Ok((secured, verdict))
            };
            match within(time_max, attempt).await {
                Ok(connected) => return Ok(connected),
                Err(error) => failure = format!("{address}: {error}"),
            }
        }
        Err(failure)
    }
}

impl Dialer for Connector {
    fn identity(&self) -> Option<Identity> {
        Identity::from_pkcs8(&self.settings.document).ok()
    }

    fn port(&self) -> u16 {
        self.settings.listen.port()
    }

    fn greet(&self, to: Destination, greeting: Greeting) -> BoxFuture<'_, Result<Verdict, String>> {
        Box::pin(async move {
            let (_, verdict) = self.connect(&to, greeting).await?;
            Ok(verdict)
        })
    }
}

/// Opens a connection to the first of a name's addresses that answers.
pub(super) async fn open(address: &Address) -> io::Result<TcpStream> {
    within(CONNECT_TIME_MAX, async {
        let resolved = lookup_host((address.host.as_str(), address.port)).await?;
        let resolved: Vec<SocketAddr> = resolved.take(RESOLVED_MAX).collect();
        let mut attempts = JoinSet::new();
        for (index, to) in resolved.into_iter().enumerate() {
            attempts.spawn(async move {
                tokio::time::sleep(ADDRESS_DELAY * index as u32).await;
                let socket = if to.is_ipv4() {
                    TcpSocket::new_v4()
                } else {
                    TcpSocket::new_v6()
                }?;
                limit_segments(&socket);
                socket.connect(to).await
            });
        }
        let mut failure = io::Error::other("the name has no address");
        while let Some(attempt) = attempts.join_next().await {
            match attempt? {
                Ok(stream) => return Ok(tuned(stream)),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    })
    .await
}

/// Sets the options of a connection between sites. A failure only makes it slower.
pub(super) fn tuned(stream: TcpStream) -> TcpStream {
    let _ = stream.set_nodelay(true);
    let _ = SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    // With CUBIC, one connection does not fill a line that loses packets.
    let _ = SockRef::from(&stream).set_tcp_congestion(b"bbr");
    stream
}

/// Sends the first bytes of a connection to a server.
pub(super) async fn announce(stream: &mut TcpStream, kind: u8, id: Id) -> io::Result<()> {
    stream
        .write_all(&[&[kind], &id.as_bytes()[..]].concat())
        .await
}

/// Asks a server for a stream to the site with this ticket.
async fn visit(stream: &mut TcpStream, ticket: Id) -> io::Result<()> {
    announce(stream, VISIT, ticket).await?;
    match stream.read_u8().await? {
        VISIT_JOINED => Ok(()),
        _ => Err(io::Error::other("the server has no link to that ring")),
    }
}

/// Limits the packets of both directions, because some routers drop large ones without notice. It
/// must precede the TCP handshake.
pub(super) fn limit_segments(socket: &impl std::os::fd::AsFd) {
    let _ = SockRef::from(socket).set_tcp_mss(SEGMENT_BYTES_MAX);
}
