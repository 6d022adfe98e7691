//! Runs three members of etcd (Debian's etcd-server) on loopback, with gRPC clients.
//!
//! etcd is fastest over gRPC with one connection to its leader, shared by many clients. Clients of
//! the followers would cost it a fifth or more of its rate. Its JSON gateway serves only for single
//! requests, such as the check that it has started.

pub mod counter;
pub mod watch;

use std::net::SocketAddr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::http::uri::PathAndQuery;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use roundel::cli::bench::load::{Kind, Operation};
use serde_json::json;
use tempfile::TempDir;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::bare::loopback;
use crate::fault::Fault;
use crate::measure::{KEYS, key, value};
use crate::process::fetch;
use crate::process::{Process, find_program, free_ports};
use crate::row::Context;

/// Gateway path of a put.
const GATEWAY_PUT: &str = "/v3/kv/put";
/// Gateway path of a member's status.
const GATEWAY_STATUS: &str = "/v3/maintenance/status";

/// A running cluster of three members.
pub struct Etcd {
    pub processes: Vec<Process>,
    /// Client addresses, for both gRPC and the gateway.
    pub addresses: Vec<SocketAddr>,
    _dir: TempDir,
}

impl Etcd {
    /// Starts three members on empty directories, without waiting for them.
    pub fn start(context: &Context) -> Result<Self, Fault> {
        let program = find_program("etcd", "etcd-server")?;
        let dir = context.temp_dir("etcd-")?;
        let ports = free_ports::<6>()?;
        let (clients, peers) = ports.split_at(3);
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let all = peers.iter().enumerate();
        let all: Vec<_> = all
            .map(|(index, port)| format!("m{index}={}", url(port)))
            .collect();
        let mut processes = Vec::new();
        for index in 0..3 {
            let name = format!("m{index}");
            let (client, peer) = (url(&clients[index]), url(&peers[index]));
            let args = [
                ("--name", name.as_str()),
                ("--data-dir", &name),
                ("--listen-client-urls", &client),
                ("--advertise-client-urls", &client),
                ("--listen-peer-urls", &peer),
                ("--initial-advertise-peer-urls", &peer),
                ("--initial-cluster", &all.join(",")),
                ("--initial-cluster-state", "new"),
                ("--logger", "zap"),
                ("--log-level", "error"),
            ];
            let args = args.iter().flat_map(|(flag, value)| [*flag, *value]);
            processes.push(Process::start(dir.path(), &name, &program, args)?);
        }
        Ok(Etcd {
            processes,
            addresses: clients.iter().copied().map(loopback).collect(),
            _dir: dir,
        })
    }

    /// Waits until a put at the first member is committed.
    pub fn wait_for_commit(&mut self) -> Result<(), Fault> {
        let address = self.addresses[0];
        self.processes[0].wait_for("a put is committed", |_| Etcd::put(address).ok())
    }

    /// Writes a fixed key through `member`.
    ///
    /// # Errors
    /// The put was not committed.
    pub fn put(member: SocketAddr) -> Result<(), Fault> {
        let put = json!({"key": BASE64_STANDARD.encode("first"),
            "value": BASE64_STANDARD.encode("durable")});
        let body = put.to_string();
        fetch(member, |it| {
            it.send_json("POST", GATEWAY_PUT, body.as_bytes())
        })
        .map(drop)
    }

    /// Returns the index of the leader in `members`.
    ///
    /// # Errors
    /// There is no leader, or a member does not respond.
    pub fn leader(members: &[SocketAddr]) -> Result<usize, Fault> {
        for (index, member) in members.iter().enumerate() {
            let status = fetch(*member, |it| it.send_json("POST", GATEWAY_STATUS, b"{}"))?;
            let status: serde_json::Value = serde_json::from_str(&status)?;
            if status["leader"] == status["header"]["member_id"] {
                return Ok(index);
            }
        }
        Err(Fault::new("none of the members leads"))
    }

    /// Starts three members and waits until each of them commits puts.
    pub fn start_and_wait(context: &Context) -> Result<Self, Fault> {
        let mut etcd = Etcd::start(context)?;
        for _ in 0..3 {
            etcd.wait_for_commit()?;
            etcd.addresses.rotate_left(1);
            etcd.processes.rotate_left(1);
        }
        Ok(etcd)
    }

    /// Creates gRPC clients that share one connection to the leader.
    pub async fn clients(&self, count: usize, call: Call) -> Result<Vec<Client>, Fault> {
        let leader = Etcd::leader(&self.addresses)?;
        grpc_clients(&self.addresses[leader..=leader], count, call).await
    }
}

/// Creates gRPC clients that share one connection to each server, be it etcd or roundel.
pub async fn grpc_clients(
    servers: &[SocketAddr],
    count: usize,
    call: Call,
) -> Result<Vec<Client>, Fault> {
    let mut channels = Vec::new();
    for address in servers {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true);
        channels.push(endpoint.connect().await?);
    }
    let client = |index: usize| Client {
        grpc: Grpc::new(channels[index % channels.len()].clone()),
        call,
        random: StdRng::seed_from_u64(index as u64),
    };
    Ok((0..count).map(client).collect())
}

/// The operation that a client performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// Puts of random keys.
    Put,
    /// Puts of every key, in order.
    Fill,
    /// Linearizable reads of random keys.
    Get,
}

/// A gRPC client.
pub struct Client {
    grpc: Grpc<Channel>,
    call: Call,
    random: StdRng,
}

/// The fields of `etcdserverpb.PutRequest` that are used here.
#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// `etcdserverpb.PutResponse`. Its header is ignored.
#[derive(Clone, PartialEq, prost::Message)]
struct PutResponse {}

/// `etcdserverpb.RangeRequest` for one key. Linearizable by default.
#[derive(Clone, PartialEq, prost::Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

/// `etcdserverpb.RangeResponse`: the matching key-value pairs.
#[derive(Clone, PartialEq, prost::Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

/// The fields of `mvccpb.KeyValue` that are used here.
#[derive(Clone, PartialEq, prost::Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    /// The gRPC connection failed.
    #[error(transparent)]
    Transport(#[from] tonic::transport::Error),
    /// The gRPC call returned an error status.
    #[error(transparent)]
    Status(#[from] Box<tonic::Status>),
    /// A key that was written is missing or has an empty value.
    #[error("a key that was put is missing")]
    MissingKey,
    /// A watch ended, or sent something other than what was expected next.
    #[error("a watch did not send {0}")]
    Watch(&'static str),
}

impl Client {
    /// Switches the client to another operation, keeping its connection.
    pub fn for_call(mut self, call: Call) -> Self {
        self.call = call;
        self
    }

    async fn unary<Q, A>(&mut self, path: &'static str, request: Q) -> Result<A, EtcdError>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        self.grpc.ready().await?;
        let path = PathAndQuery::from_static(path);
        let codec = ProstCodec::<Q, A>::default();
        let answer = self
            .grpc
            .unary(tonic::Request::new(request), path, codec)
            .await;
        Ok(answer.map_err(Box::new)?.into_inner())
    }

    /// Puts a random value under the key with this number.
    pub async fn put(&mut self, number: usize) -> Result<Kind, EtcdError> {
        let put = PutRequest {
            key: key(number).into_bytes(),
            value: value(self.random.random()).into_bytes(),
        };
        let _: PutResponse = self.unary("/etcdserverpb.KV/Put", put).await?;
        Ok(Kind::Write)
    }

    /// Reads the key with this number, which must exist.
    pub async fn get(&mut self, number: usize) -> Result<Kind, EtcdError> {
        let range = RangeRequest {
            key: key(number).into_bytes(),
        };
        let found: RangeResponse = self.unary("/etcdserverpb.KV/Range", range).await?;
        match found.kvs.first().is_some_and(|it| !it.value.is_empty()) {
            true => Ok(Kind::Read),
            false => Err(EtcdError::MissingKey),
        }
    }
}

impl Operation for Client {
    type Error = EtcdError;

    async fn once(&mut self, number: u64) -> Result<Kind, EtcdError> {
        let random = self.random.random_range(0..KEYS);
        match self.call {
            Call::Put => self.put(random).await,
            Call::Fill => self.put(number as usize % KEYS).await,
            Call::Get => self.get(random).await,
        }
    }
}
