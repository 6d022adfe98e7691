//! ZeroMQ clients: this board is a ROUTER on its port.
//!
//! The last frame of a message is a request. The frames before it come back in front of the answer,
//! so that REQ, which puts an empty one first, and DEALER, which puts none, both work. Messages of
//! one connection are answered in their order. A REQ whose request has no answer gets an empty one,
//! since it could not ask again otherwise. Messages of ZRE peers go to `zre`. Heartbeats are
//! answered while a request waits, and the empty message of `ZMQ_PROBE_ROUTER` is skipped.
//!
//! Distress: a slow handshake, a slow message, one past the limits and an answer nobody reads end
//! the connection. Silent clients stay, unless they have to make room for others.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use roundel_proto::zmtp::{Arrival, Connection};
use roundel_service::Backend;
use roundel_service::exchange::{Answer, Request};
use roundel_service::quota::{Overload, RequestMemory};
use roundel_telemetry as telemetry;
use roundel_wire::zmtp::SocketType;
use roundel_wire::zre::Uuid;

use super::post;
use super::reception::{Client, Pace, Reception, canonical, stopped};
use super::zmtp::Channel;
use super::zre::{self, Heard};

/// Why other sockets than REQ, DEALER and ROUTER are closed.
const OTHER_SOCKET: &str = "this board answers REQ, DEALER and ROUTER sockets";

/// Serves a client until it ends, or `shutdown` is told.
pub(crate) async fn connection<B: Backend>(client: Client, reception: Arc<Reception<B>>) {
    let Client {
        stream,
        deadline,
        from,
        slot,
        posts,
        mut shutdown,
        ..
    } = client;
    let Ok(local) = stream.local_addr().map(canonical) else {
        return;
    };
    let mut client = Socket::new(stream, deadline);
    loop {
        let mut memory = reception.body(&slot, from);
        let asked = tokio::select! {
            asked = client.next(&mut memory, reception.options.pace()) => asked,
            () = stopped(&mut shutdown) => return,
        };
        let Some(frames) = asked else {
            return;
        };
        let _busy = slot.busy();
        if zre::is_message(&frames) {
            if let (Some(peer), Some(zre)) = (client.peer, &reception.options.zre) {
                let heard = Heard {
                    peer,
                    from,
                    local,
                    frames,
                };
                if zre.send(heard).await.is_err() {
                    return;
                }
            }
            continue;
        }
        let mut envelope_memory = reception.body(&slot, from);
        let Some((envelope, request)) = split(frames, &mut envelope_memory) else {
            return client.channel.refuse(&Overload::Bodies.to_string()).await;
        };
        let request = Request::of_message(request, from, local);
        let work = async {
            let answer = reception.attend(request, memory, &slot).await;
            if !answer.delay.is_zero() {
                reception.service.sleep(answer.delay).await;
            }
            answer
        };
        let answer = tokio::select! {
            biased;
            answer = work => answer,
            never = client.keep_alive() => match never {},
        };
        telemetry::count_zmq(answer.status);
        if let Some(post) = answer.post.clone() {
            post::deliver(post, posts.clone());
        }
        if client.answer(&envelope, &answer).await.is_none() {
            return;
        }
    }
}

/// Splits a message into its envelope and its request. The envelope outlives the request, so it is
/// copied and charged to `memory`. None: there is no room for it.
fn split(mut frames: Vec<Bytes>, memory: &mut RequestMemory) -> Option<(Vec<Bytes>, Bytes)> {
    let request = frames.pop()?;
    memory.resize(frames.iter().map(Bytes::len).sum()).ok()?;
    let envelope = frames.iter().map(|frame| Bytes::copy_from_slice(frame));
    Some((envelope.collect(), request))
}

/// A client's socket.
struct Socket {
    channel: Channel,
    /// It is a REQ, and asks again only once it was answered.
    is_lockstep: bool,
    /// The client has sent no message yet, so an empty one is a probe.
    may_probe: bool,
    /// The ZRE peer that it says it is.
    peer: Option<Uuid>,
    handshake_by: Instant,
}

impl Socket {
    fn new(stream: TcpStream, handshake_by: Instant) -> Self {
        let machine = Connection::new(SocketType::Router, Bytes::new());
        Socket {
            channel: Channel::new(stream, machine),
            is_lockstep: false,
            may_probe: true,
            peer: None,
            handshake_by,
        }
    }

    /// The next message, charged to `memory`; none: the connection has ended.
    async fn next(&mut self, memory: &mut RequestMemory, pace: Pace) -> Option<Vec<Bytes>> {
        let mut begun = None;
        loop {
            match self.channel.arrived().await {
                Ok(Some(Arrival::Message(frames))) => {
                    let is_empty = matches!(&frames[..], [frame] if frame.is_empty());
                    if std::mem::take(&mut self.may_probe) && is_empty {
                        continue;
                    }
                    let bytes: usize = frames.iter().map(Bytes::len).sum();
                    self.charge(memory, bytes).await?;
                    return Some(frames);
                }
                Ok(Some(Arrival::Open(peer))) => {
                    self.is_lockstep = peer.socket == SocketType::Req;
                    self.peer = Uuid::of_identity(&peer.identity);
                    if matches!(peer.socket, SocketType::Rep | SocketType::Other) {
                        self.channel.refuse(OTHER_SOCKET).await;
                        return None;
                    }
                    continue;
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::debug!(%error, "a ZeroMQ client was closed");
                    return None;
                }
            }
            let held = self.channel.held_bytes();
            self.charge(memory, 0).await?;
            let by = match (self.channel.is_open(), held) {
                (false, _) => Some(self.handshake_by),
                (true, 0) => {
                    // A heartbeat that came in parts must not use up the next message's time.
                    begun = None;
                    None
                }
                (true, _) => Some(*begun.get_or_insert_with(Instant::now) + pace.allows(held)),
            };
            let read = match by {
                Some(by) => timeout_at(by, self.channel.read()).await.ok()?,
                None => self.channel.read().await,
            };
            if !read.ok()? {
                return None;
            }
        }
    }

    /// Answers heartbeats until it is cancelled.
    async fn keep_alive(&mut self) -> Infallible {
        // The request completes even if the client has closed its end; `next` notices that later.
        let _ = self.channel.keep_alive().await;
        std::future::pending().await
    }

    /// Charges a message of `bytes` bytes and whatever has arrived after it. None: there is no
    /// room, and the connection has ended.
    async fn charge(&mut self, memory: &mut RequestMemory, bytes: usize) -> Option<()> {
        let charged = memory.resize(bytes + self.channel.held_bytes());
        if let Err(overload) = charged {
            self.channel.refuse(&overload.to_string()).await;
        }
        charged.ok()
    }

    /// Sends an answer; none: the connection has ended.
    async fn answer(&mut self, envelope: &[Bytes], answer: &Answer) -> Option<()> {
        if answer.body.is_empty() && !self.is_lockstep {
            return Some(());
        }
        let frames = envelope.iter().chain([&answer.body]);
        self.channel.send(frames.map(|it| &it[..])).await.ok()
    }
}
