//! The role of a server: joins the stream of a visitor with one from a site that cannot be dialled.
//!
//! The two run TLS within the joined streams, so the server sees only lengths and times.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use roundel_base::id::Id;
use roundel_base::pace::Pace;
use roundel_base::sync::lock;
use roundel_service::Service;

use super::greeting::within;
use crate::Sites;
use crate::wire::{PIECE_BYTES_MAX, VISIT_JOINED, VISIT_REFUSED};

/// Streams of one served site, including those that wait for it to dial back.
const STREAMS_MAX: usize = 8;
/// The time within which a site must dial back.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// A stream ends after this long without bytes. A live link is pinged more often.
const IDLE_TIME_MAX: Duration = Duration::from_secs(130);

/// The visitors of a board.
#[derive(Default)]
pub(super) struct Server {
    /// The visitors that wait, by their tokens.
    waiting: Mutex<BTreeMap<Id, oneshot::Sender<TcpStream>>>,
    /// The limits of each served site, by its pairing.
    sites: Mutex<BTreeMap<Id, Arc<Limits>>>,
}

struct Limits {
    streams: Semaphore,
    /// The pace of all its streams together.
    pace: Mutex<Pace>,
}

impl Server {
    /// Serves a visitor until its stream ends.
    pub(super) async fn visit(
        self: Arc<Self>,
        service: Service,
        mut visitor: TcpStream,
        ticket: Id,
    ) {
        let now = (service.env().entrance.now)().time;
        let mut token = [0; Id::BYTES];
        if let Some(link) = Sites::of(&service).served_link(ticket)
            && getrandom::fill(&mut token).is_ok()
        {
            let (pairing, token) = (link.pairing, Id::from_bytes(token));
            let limits = {
                let mut sites = lock(&self.sites);
                sites.retain(|_, limits| Arc::strong_count(limits) > 1);
                let new = || Limits {
                    streams: Semaphore::new(STREAMS_MAX),
                    pace: Mutex::new(Pace::new(now, Duration::from_millis(100))),
                };
                sites.entry(pairing).or_insert_with(|| new().into()).clone()
            };
            if let Ok(_stream) = limits.streams.try_acquire() {
                let (sender, answer) = oneshot::channel();
                lock(&self.waiting).insert(token, sender);
                link.update(|machine| machine.call_back(token));
                drop(link);
                let answered = timeout(ANSWER_TIME_MAX, answer).await;
                lock(&self.waiting).remove(&token);
                if let Ok(Ok(mut hidden)) = answered
                    && visitor.write_u8(VISIT_JOINED).await.is_ok()
                {
                    let ((from_visitor, to_visitor), (from_site, to_site)) =
                        (visitor.split(), hidden.split());
                    let carry = |from, to| carry(&service, pairing, &limits, from, to);
                    // Either error ends both streams, and the two sites notice that themselves.
                    let _ = tokio::try_join!(
                        carry(from_visitor, to_site),
                        carry(from_site, to_visitor)
                    );
                    return;
                }
            }
        }
        let _ = visitor.write_u8(VISIT_REFUSED).await;
    }

    /// Passes the stream of a site that has dialled back to its visitor.
    pub(super) fn answer(&self, stream: TcpStream, token: Id) {
        if let Some(visitor) = lock(&self.waiting).remove(&token) {
            // The visitor may have timed out.
            let _ = visitor.send(stream);
        }
    }
}

/// Copies one direction at the served site's rate, for as long as the site is served.
async fn carry(
    service: &Service,
    pairing: Id,
    limits: &Limits,
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
) -> io::Result<()> {
    let mut buffer = vec![0; PIECE_BYTES_MAX];
    loop {
        let length = within(IDLE_TIME_MAX, from.read(&mut buffer)).await?;
        let rate = Sites::of(service)
            .served_rate(pairing)
            .filter(|_| length > 0);
        let rate = rate.ok_or(io::ErrorKind::UnexpectedEof)?;
        within(IDLE_TIME_MAX, to.write_all(&buffer[..length])).await?;
        let now = (service.env().entrance.now)().time;
        let ready_at = {
            let mut pace = lock(&limits.pace);
            pace.add(now, length, rate);
            pace.ready_at()
        };
        if ready_at > now {
            sleep(ready_at.since(now)).await;
        }
    }
}
