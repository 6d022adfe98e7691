//! A minimal durable quorum put, as an upper bound for performance. It serves JSON-RPC over hyper,
//! appends each record to a log with group commit, replicates it to two peers over TCP, and replies
//! once two of the three logs are synced.
//!
//! Checksums, recovery, membership, placement, keys and versions are left out on purpose, and
//! nothing can be read back. It shows the cost of the machine, hyper and the
//! sockets alone.
//!
//! On a link, a record is the length of the rest (u32), the length of the key (u16), the key and
//! the value. The reply is the number of further records that are synced (u32). Numbers are
//! little-endian.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::Incoming;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc as channel};

use crate::bare::{accept, event_loop, loopback};
use crate::fault::Fault;

/// Logs that must have a record before it is acknowledged.
const QUORUM: u32 = 2;
/// Maximum number of records in one group.
const GROUP_MAX: usize = 1_024;
/// Size of the two length fields of a record.
const LENGTHS_BYTES: usize = 6;
/// Delay before reconnecting to a peer that is not listening yet.
const CONNECT_PAUSE: Duration = Duration::from_millis(5);

/// The party to notify once a record is synced.
enum Waiter {
    /// A put on this server. Each synced log adds one permit.
    Put(Arc<Semaphore>),
    /// The peer at the other end of this link.
    Peer(channel::UnboundedSender<u32>),
}

/// An encoded record, in the same format for the log and the links.
type Record = Bytes;

#[derive(Clone)]
struct Server {
    log: mpsc::Sender<(Record, Waiter)>,
    peers: Vec<channel::UnboundedSender<(Record, Arc<Semaphore>)>>,
}

#[derive(Deserialize)]
struct Call<'a> {
    id: u64,
    method: &'a str,
    #[serde(borrow)]
    params: Params<'a>,
}

#[derive(Deserialize)]
struct Params<'a> {
    key: &'a str,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
}

/// Serves until the process is killed.
pub fn serve(http: &str, link: &str, log: &Path, peers: &[String]) -> Result<(), Fault> {
    let (http, link) = (loopback(http.parse()?), loopback(link.parse()?));
    let file = OpenOptions::new().create(true).append(true).open(log)?;
    let (to_log, records) = mpsc::channel();
    thread::spawn(move || commit(&file, &records));
    event_loop(async move {
        let links = TcpListener::bind(link).await?;
        tokio::spawn(accept_links(links, to_log.clone()));
        let mut to_peers = Vec::new();
        for peer in peers {
            let (to_peer, records) = channel::unbounded_channel();
            to_peers.push(to_peer);
            tokio::spawn(replicate(loopback(peer.parse()?).port(), records));
        }
        let server = Server {
            log: to_log,
            peers: to_peers,
        };
        let listener = TcpListener::bind(http).await?;
        accept(listener, move |request| {
            server.clone().handle_request(request)
        })
        .await
    })
}

/// Group commit loop: appends all queued records, syncs once and notifies their waiters.
fn commit(mut file: &File, records: &mpsc::Receiver<(Record, Waiter)>) {
    let mut bytes = Vec::new();
    while let Ok(first) = records.recv() {
        let rest = records.try_iter().take(GROUP_MAX - 1);
        let group: Vec<_> = std::iter::once(first).chain(rest).collect();
        bytes.clear();
        group
            .iter()
            .for_each(|(record, _)| bytes.extend_from_slice(record));
        file.write_all(&bytes).expect("the log takes the group");
        file.sync_data().expect("the log is synced");
        for (_, waiting) in group {
            match waiting {
                Waiter::Put(synced) => synced.add_permits(1),
                // A disconnected peer needs no acknowledgement.
                Waiter::Peer(link) => drop(link.send(1)),
            }
        }
    }
}

impl Server {
    async fn handle_request(self, request: Request<Incoming>) -> Bytes {
        let body = match request.into_body().collect().await {
            Ok(body) => body.to_bytes(),
            Err(_) => return error_response("the request broke off"),
        };
        let Ok(call) = serde_json::from_slice::<Call>(&body) else {
            return error_response("no call");
        };
        match (call.method, call.params.value) {
            ("put", Some(value)) => self.put(call.id, call.params.key, value).await,
            _ => error_response("no such method"),
        }
    }

    async fn put(&self, id: u64, key: &str, value: &RawValue) -> Bytes {
        let value = value.get().as_bytes();
        let record = record(key.as_bytes(), value);
        let synced = Arc::new(Semaphore::new(0));
        for peer in &self.peers {
            // If one peer is offline, the other two logs still form a quorum.
            let _ = peer.send((record.clone(), synced.clone()));
        }
        let sent = self.log.send((record, Waiter::Put(synced.clone())));
        sent.expect("the log's thread lives as long as the server");
        let quorum = synced.acquire_many(QUORUM).await;
        quorum.expect("nobody closes it").forget();
        format!("{{\"jsonrpc\":\"2.0\",\"id\":{id},\"result\":{{\"acks\":{QUORUM}}}}}").into()
    }
}

fn error_response(why: &str) -> Bytes {
    format!(
        "{{\"jsonrpc\":\"2.0\",\"id\":null,\"error\":{{\"code\":-32000,\"message\":\"{why}\"}}}}"
    )
    .into()
}

fn record(key: &[u8], value: &[u8]) -> Record {
    let key_length = u16::try_from(key.len()).expect("keys here have 16 bytes");
    let length = u32::try_from(2 + key.len() + value.len()).expect("values here are short");
    let mut record = Vec::with_capacity(LENGTHS_BYTES + key.len() + value.len());
    record.extend_from_slice(&length.to_le_bytes());
    record.extend_from_slice(&key_length.to_le_bytes());
    record.extend_from_slice(key);
    record.extend_from_slice(value);
    record.into()
}

/// Sends records to a peer and counts its acknowledgements.
async fn replicate(port: u16, mut records: channel::UnboundedReceiver<(Record, Arc<Semaphore>)>) {
    let stream = loop {
        match TcpStream::connect(loopback(port)).await {
            Ok(stream) => break stream,
            Err(_) => tokio::time::sleep(CONNECT_PAUSE).await,
        }
    };
    // Otherwise Nagle's algorithm delays small records.
    let _ = stream.set_nodelay(true);
    let (reader, mut writer) = stream.into_split();
    let waiting = Arc::new(Mutex::new(VecDeque::new()));
    tokio::spawn(receive_acks(reader, waiting.clone()));
    let (mut group, mut bytes) = (Vec::new(), Vec::new());
    while records.recv_many(&mut group, GROUP_MAX).await > 0 {
        bytes.clear();
        for (record, synced) in group.drain(..) {
            bytes.extend_from_slice(&record);
            let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
            waiting.push_back(synced);
        }
        if writer.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

async fn receive_acks(mut reader: OwnedReadHalf, waiting: Arc<Mutex<VecDeque<Arc<Semaphore>>>>) {
    while let Ok(count) = reader.read_u32_le().await {
        let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let count = waiting.len().min(count as usize);
        waiting
            .drain(..count)
            .for_each(|synced| synced.add_permits(1));
    }
}

async fn accept_links(listener: TcpListener, log: mpsc::Sender<(Record, Waiter)>) {
    while let Ok((stream, _)) = listener.accept().await {
        let _ = stream.set_nodelay(true);
        let (reader, writer) = stream.into_split();
        let (to_writer, synced) = channel::unbounded_channel();
        tokio::spawn(send_acks(writer, synced));
        tokio::spawn(receive_records(reader, log.clone(), to_writer));
    }
}

async fn send_acks(mut writer: OwnedWriteHalf, mut synced: channel::UnboundedReceiver<u32>) {
    let mut group = Vec::new();
    while synced.recv_many(&mut group, GROUP_MAX).await > 0 {
        let count: u32 = group.drain(..).sum();
        if writer.write_all(&count.to_le_bytes()).await.is_err() {
            return;
        }
    }
}

async fn receive_records(
    mut reader: OwnedReadHalf,
    log: mpsc::Sender<(Record, Waiter)>,
    to_writer: channel::UnboundedSender<u32>,
) {
    let mut received = bytes::BytesMut::new();
    while let Ok(1..) = reader.read_buf(&mut received).await {
        while let Some(length) = received.first_chunk::<4>() {
            let length = 4 + u32::from_le_bytes(*length) as usize;
            if received.len() < length {
                break;
            }
            let record = received.split_to(length).freeze();
            if log.send((record, Waiter::Peer(to_writer.clone()))).is_err() {
                return;
            }
        }
    }
}
