//! Serves ZeroMQ clients: the board acts as a ROUTER on its port.
//!
//! The last frame of a message is the request. The preceding frames are echoed before the reply,
//! which suits both REQ (one empty frame) and DEALER (none). Messages on one connection are
//! answered in order. A REQ socket gets an empty reply to a request that has none, because it could
//! not send again otherwise. Messages from ZRE peers go to `zre`. Heartbeats are answered while a
//! request is pending, and the empty message of `ZMQ_PROBE_ROUTER` is skipped.
//!
//! A slow handshake, a slow or oversized message, or an unread reply closes the connection. Idle
//! clients stay connected unless they are evicted to make room for others.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use roundel_proto::zmtp::{Arrival, Connection};
use roundel_service::exchange::Answer;
use roundel_service::quota::{Overload, RequestMemory};
use roundel_telemetry as telemetry;
use roundel_wire::zmtp::SocketType;
use roundel_wire::zre::Uuid;

use super::post;
use super::reception::{Client, Connections, Pace, stopped};
use super::zmtp::Channel;
use super::zre::{self, PeerMessage};

/// The error sent to sockets other than REQ, DEALER and ROUTER.
const OTHER_SOCKET: &str = "this board accepts only REQ, DEALER and ROUTER sockets";

/// Serves a client until it disconnects or the board shuts down.
pub(crate) async fn serve_connection(client: Client, connections: Arc<Connections>) {
    let Client {
        stream,
        deadline,
        origin,
        slot,
        posts,
        mut shutdown,
        ..
    } = client;
    let from = origin.from;
    let mut client = Socket::new(stream, deadline);
    loop {
        let mut memory = connections.request_memory(&slot, from);
        let received = tokio::select! {
            received = client.receive(&mut memory, connections.options.pace()) => received,
            () = stopped(&mut shutdown) => return,
        };
        let Some(frames) = received else {
            return;
        };
        let _busy = slot.busy();
        if zre::is_message(&frames) {
            if let (Some(peer), Some(zre)) = (client.peer, &connections.options.zre) {
                let message = PeerMessage {
                    peer,
                    origin,
                    frames,
                };
                if zre.send(message).await.is_err() {
                    return;
                }
            }
            continue;
        }
        let mut envelope_memory = connections.request_memory(&slot, from);
        let Some((envelope, request)) = split(frames, &mut envelope_memory) else {
            return client.channel.refuse(&Overload::Bodies.to_string()).await;
        };
        let request = origin.request(request);
        let work = async {
            let answer = connections.handle_request(request, memory, &slot).await;
            if !answer.delay.is_zero() {
                connections.service.sleep(answer.delay).await;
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
        if client.send_reply(&envelope, &answer).await.is_none() {
            return;
        }
    }
}

/// Splits a message into its envelope and its request. The envelope outlives the request, so it is
/// copied and charged to `memory`. Returns `None` if that exceeds the budget.
fn split(mut frames: Vec<Bytes>, memory: &mut RequestMemory) -> Option<(Vec<Bytes>, Bytes)> {
    let request = frames.pop()?;
    memory.resize(frames.iter().map(Bytes::len).sum()).ok()?;
    let envelope = frames.iter().map(|frame| Bytes::copy_from_slice(frame));
    Some((envelope.collect(), request))
}

/// A client's socket.
struct Socket {
    channel: Channel,
    /// The client is a REQ socket, which sends again only after a reply.
    is_lockstep: bool,
    /// The client has sent no message yet, so an empty one is a probe.
    may_probe: bool,
    /// The ZRE peer that the client claims to be.
    peer: Option<Uuid>,
    handshake_deadline: Instant,
}

impl Socket {
    fn new(stream: TcpStream, handshake_deadline: Instant) -> Self {
        let machine = Connection::new(SocketType::Router, Bytes::new());
        Socket {
            channel: Channel::new(stream, machine),
            is_lockstep: false,
            may_probe: true,
            peer: None,
            handshake_deadline,
        }
    }

    /// Receives the next message and charges it to `memory`. Returns `None` if the connection
    /// ended.
    async fn receive(&mut self, memory: &mut RequestMemory, pace: Pace) -> Option<Vec<Bytes>> {
        let mut started_at = None;
        loop {
            match self.channel.next_arrival().await {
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
                    tracing::debug!(%error, "ZeroMQ connection closed");
                    return None;
                }
            }
            let buffered = self.channel.held_bytes();
            self.charge(memory, 0).await?;
            let deadline = match (self.channel.is_open(), buffered) {
                (false, _) => Some(self.handshake_deadline),
                (true, 0) => {
                    // A fragmented heartbeat must not count against the next message's timeout.
                    started_at = None;
                    None
                }
                (true, _) => {
                    Some(*started_at.get_or_insert_with(Instant::now) + pace.time_for(buffered))
                }
            };
            let read = match deadline {
                Some(deadline) => timeout_at(deadline, self.channel.read()).await.ok()?,
                None => self.channel.read().await,
            };
            if !read.ok()? {
                return None;
            }
        }
    }

    /// Answers heartbeats until it is cancelled.
    async fn keep_alive(&mut self) -> Infallible {
        // The request completes even if the client has closed its end; `receive` notices that
        // later.
        let _ = self.channel.keep_alive().await;
        std::future::pending().await
    }

    /// Charges a message of `bytes` bytes plus any input buffered after it. Returns `None` if that
    /// exceeds the budget, which ends the connection.
    async fn charge(&mut self, memory: &mut RequestMemory, bytes: usize) -> Option<()> {
        let charged = memory.resize(bytes + self.channel.held_bytes());
        if let Err(overload) = charged {
            self.channel.refuse(&overload.to_string()).await;
        }
        charged.ok()
    }

    /// Sends a reply. Returns `None` if the connection ended.
    async fn send_reply(&mut self, envelope: &[Bytes], answer: &Answer) -> Option<()> {
        if answer.body.is_empty() && !self.is_lockstep {
            return Some(());
        }
        let frames = envelope.iter().chain([&answer.body]);
        self.channel.send(frames.map(|it| &it[..])).await.ok()
    }
}
