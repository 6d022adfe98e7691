//! Drives the state machine of a link over its connection, and runs the link's tasks.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use roundel_base::id::Id;
use roundel_base::rate::Backoff;
use roundel_base::time::Time;
use roundel_runtime::tls::EstablishedTls;
use roundel_script::BoxFuture;
use roundel_service::Service;

use super::dial::{self, Connector};
use super::greeting;
use super::tls::Secured;
use crate::SiteLink;
use crate::Sites;
use crate::machine::link::Event;
use crate::wire::{ANSWER, Greeting, PIECE_BYTES_MAX, Verdict};

/// The pauses between attempts to link.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Interval at which a board checks whether it is its turn to dial.
const TURN_INTERVAL: Duration = Duration::from_secs(5);
/// Visitors whose handshakes a server may have running at this board.
const HANDSHAKES_MAX: usize = 4;
/// The shortest time that each of them counts, which limits their rate.
const HANDSHAKE_TIME_MIN: Duration = Duration::from_millis(250);
/// Tasks of one link beyond which shouts are dropped.
const TASKS_MAX: usize = 128;

/// Keeps a link to a site that has invited this ring, while it is this board's turn.
pub(super) async fn keep(service: Service, connector: Arc<Connector>, pairing: Id) {
    let mut pauses = PAUSES;
    loop {
        let Some(to) = Sites::of(&service).turn_to_dial(pairing).await else {
            sleep(TURN_INTERVAL).await;
            continue;
        };
        let began = Instant::now();
        let error = match connector.connect(&to, Greeting::Link(pairing)).await {
            Ok((secured, Verdict::Accepted)) => {
                run(service.clone(), connector.clone(), secured, pairing).await;
                if began.elapsed() >= 4 * pauses.after(0).min(TURN_INTERVAL) {
                    pauses = PAUSES;
                }
                None
            }
            Ok(_) => {
                Some("it no longer knows this ring or this board; pair the two again".to_owned())
            }
            Err(error) => Some(error),
        };
        if let Some(error) = error {
            tracing::debug!(error, "cannot link with a site");
            Sites::of(&service).report_site_error(pairing, error);
        }
        let pause = pauses.advance();
        sleep(pause / 2 + service.jitter(pause / 2)).await;
    }
}

/// Closes a link when its task ends or is aborted.
struct Registration<'a>(&'a Service, Arc<SiteLink>);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let Self(service, link) = self;
        Sites::of(service).close_site_link(link);
    }
}

/// Runs a link until it ends. Boxed, because a link to a server runs the links of visitors.
pub(super) fn run(
    service: Service,
    connector: Arc<Connector>,
    secured: Secured,
    pairing: Id,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let from = (secured.board, secured.address);
        let sites = Sites::of(&service);
        let Ok(link) = sites.open_site_link(pairing, from, secured.protocol).await else {
            return;
        };
        let _registration = Registration(&service, link.clone());
        let is_direct = sites.site(pairing).is_some_and(|site| site.is_direct());
        link.set_local(is_direct && is_neighbour(&service, secured.address.to_canonical()));
        let name = sites.site(pairing).map(|site| site.name.to_string());
        tracing::info!(site = name, address = %secured.address, "linked with a site");
        let (reader, writer) = tokio::io::split(secured.stream);
        let mut driver = Driver {
            service: &service,
            connector,
            link: &link,
            tasks: JoinSet::new(),
            handshakes: Arc::new(Semaphore::new(HANDSHAKES_MAX)),
        };
        let result = tokio::select! {
            result = driver.receive(reader) => result,
            result = send(&service, &link, writer) => result,
            () = sites.maintain_site_link(&link) => Ok(()),
            () = sites.copy_from_site(&link) => Ok(()),
        };
        if let Err(error) = result {
            tracing::info!(site = name, %error, "the link to a site has ended");
            Sites::of(&service).report_site_error(pairing, error.to_string());
        }
    })
}

fn now(service: &Service) -> Time {
    (service.env().entrance.now)().time
}

/// Writes one frame at a time, so that the machine chooses the most urgent one each time.
async fn send(
    service: &Service,
    link: &SiteLink,
    mut writer: WriteHalf<EstablishedTls>,
) -> io::Result<()> {
    let mut updates = link.updates();
    loop {
        let now = now(service);
        match link.with_machine(|machine| machine.poll_transmit(now).ok_or(machine.transmit_time()))
        {
            Ok(frame) => {
                // The next request of a copy may be served now.
                link.update(|_| {});
                writer.write_all(&frame).await?;
                writer.flush().await?;
            }
            Err(Some(at)) => drop(tokio::time::timeout(at.since(now), updates.changed()).await),
            Err(None) => drop(updates.changed().await),
        }
    }
}

/// The receiving side of a link, and the tasks that its events start.
struct Driver<'a> {
    service: &'a Service,
    connector: Arc<Connector>,
    link: &'a Arc<SiteLink>,
    tasks: JoinSet<()>,
    handshakes: Arc<Semaphore>,
}

impl Driver<'_> {
    async fn receive(&mut self, mut reader: ReadHalf<EstablishedTls>) -> io::Result<()> {
        let (link, mut buffer) = (self.link, vec![0; PIECE_BYTES_MAX]);
        let mut updates = link.updates();
        while !link.is_closed() {
            let timeout = link
                .with_machine(|machine| machine.poll_timeout())
                .since(now(self.service));
            let handled = tokio::select! {
                biased;
                read = reader.read(&mut buffer) => match read {
                    Ok(length @ 1..) => {
                        link.update(|machine| {
                            machine.handle_bytes(now(self.service), &buffer[..length])
                        })
                    }
                    Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
                    _ => return Err(io::Error::other("the other site closed the link")),
                },
                () = sleep(timeout) => {
                    link.update(|machine| machine.handle_timeout(now(self.service)))
                }
                _ = updates.changed() => Ok(()),
            };
            handled.map_err(io::Error::other)?;
            while self.tasks.try_join_next().is_some() {}
            while let Some(event) = link.poll_event() {
                self.handle_event(event);
            }
        }
        Ok(())
    }

    fn handle_event(&mut self, event: Event) {
        let (service, link) = (self.service.clone(), self.link.clone());
        match event {
            Event::Request(number, request) => {
                let answer =
                    async move { Sites::of(&service).answer_site(link, number, request).await };
                self.tasks.spawn(Box::pin(answer));
            }
            Event::Shout(group, content) if self.tasks.len() < TASKS_MAX => {
                (self.tasks).spawn(async move {
                    Sites::of(&service)
                        .repeat_shout(&link, group, content)
                        .await
                });
            }
            Event::Called(token) => self.answer_visitor(token),
            Event::Council(frame) => Sites::of(&service).receive_council_frame(&link, frame),
            Event::Shout(..) | Event::Hello | Event::Response(..) => {}
        }
    }

    /// Dials back to the server, and admits the visitor that waits there.
    fn answer_visitor(&mut self, token: Id) {
        let (service, connector) = (self.service.clone(), self.connector.clone());
        let addresses = Sites::of(&service).server_addresses(self.link.pairing);
        let Some((addresses, permit)) =
            addresses.zip(self.handshakes.clone().try_acquire_owned().ok())
        else {
            return;
        };
        self.tasks.spawn(async move {
            let admit = async {
                let mut opened = Err(io::ErrorKind::NotFound.into());
                for address in &addresses {
                    opened = dial::open(address).await;
                    if opened.is_ok() {
                        break;
                    }
                }
                let mut stream = opened?;
                dial::announce(&mut stream, ANSWER, token).await?;
                greeting::admit(&service, connector.tls()?, stream).await
            };
            let (admitted, ()) = tokio::join!(admit, sleep(HANDSHAKE_TIME_MIN));
            drop(permit);
            if let Ok(Some((secured, pairing))) = admitted {
                run(service, connector, secured, pairing).await;
            }
        });
    }
}

/// Returns whether an address is that of another host on the LAN. A connection that seems to come
/// from the router or from this machine may have been forwarded from anywhere.
fn is_neighbour(service: &Service, address: std::net::IpAddr) -> bool {
    let routes = roundel_runtime::default_routes();
    let is_forwarder = routes
        .iter()
        .any(|(_, gateway, own)| [gateway, own].contains(&&address));
    (service.env().entrance.on_link)(address) && !address.is_loopback() && !is_forwarder
}
