//! Runs three servers of NATS on loopback, with JetStream syncing every write, and its own client.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use async_nats::jetstream::consumer::pull::OrderedConfig;
use async_nats::jetstream::{self, stream};
use futures_util::{StreamExt, TryStreamExt};
use tempfile::TempDir;

use crate::bare::loopback;
use crate::fault::Fault;
use crate::process::{Process, START_TIME_MAX, find_program, free_ports};
use crate::row::Context;

const REPLICAS: usize = 3;
/// The writes that may wait for their acknowledgement together.
const WRITES_IN_FLIGHT: usize = 64;

/// A running cluster.
pub struct Nats {
    _processes: Vec<Process>,
    addresses: Vec<SocketAddr>,
    _dir: TempDir,
}

/// A stream with three replicas, and a connection to its leader.
pub struct Stream {
    client: jetstream::Context,
    stream: stream::Stream,
}

impl Nats {
    /// Starts the servers on empty directories, and waits until they take connections.
    pub fn start(context: &Context) -> Result<Self, Fault> {
        let program = find_program("nats-server", "nats-server")?;
        let dir = context.temp_dir("nats-")?;
        let ports = free_ports::<{ 2 * REPLICAS }>()?;
        let (clients, peers) = ports.split_at(REPLICAS);
        let routes = Vec::from_iter(peers.iter().map(|it| format!("nats://127.0.0.1:{it}")));
        let mut processes = Vec::new();
        for (index, (client, peer)) in clients.iter().zip(peers).enumerate() {
            let (name, file) = (format!("n{index}"), format!("n{index}.conf"));
            let settings = format!(
                "server_name: {name}\nlisten: 127.0.0.1:{client}\n\
                 jetstream {{ store_dir: {name}, sync_interval: always }}\n\
                 cluster {{ name: bench, listen: 127.0.0.1:{peer}, routes: {routes:?} }}\n"
            );
            fs::write(dir.path().join(&file), settings)?;
            let mut process = Process::start(dir.path(), &name, &program, ["-c", &file])?;
            process.wait_until_listening(loopback(*client))?;
            processes.push(process);
        }
        Ok(Nats {
            _processes: processes,
            addresses: clients.iter().copied().map(loopback).collect(),
            _dir: dir,
        })
    }

    async fn connect(&self, index: usize) -> Result<jetstream::Context, Fault> {
        let client = async_nats::connect(self.addresses[index].to_string()).await?;
        Ok(jetstream::new(client))
    }

    /// Creates a stream of all subjects below `name`, once the servers have elected a leader.
    pub async fn stream(&self, name: &str) -> Result<Stream, Fault> {
        let config = stream::Config {
            name: name.to_owned(),
            subjects: vec![format!("{name}.>")],
            num_replicas: REPLICAS,
            ..stream::Config::default()
        };
        let client = self.connect(0).await?;
        let leader = tokio::time::timeout(START_TIME_MAX, async {
            loop {
                let created = client.create_stream(config.clone()).await.ok();
                let leader = created.and_then(|it| it.cached_info().cluster.clone()?.leader);
                match leader.and_then(|it| it.strip_prefix('n')?.parse().ok()) {
                    Some(index) => return index,
                    None => tokio::time::sleep(Duration::from_millis(100)).await,
                }
            }
        });
        let leader = (leader.await).map_err(|_| Fault::new("NATS has elected no leader"))?;
        let client = self.connect(leader).await?;
        let stream = client.get_stream(name).await?;
        Ok(Stream { client, stream })
    }
}

impl Stream {
    /// Appends values to a subject, and waits until all replicas have them. A reader may be served
    /// by any replica.
    pub async fn append(
        &self,
        subject: &str,
        values: impl Iterator<Item = String>,
    ) -> Result<(), Fault> {
        let append = |value: String| async {
            let sent = self.client.publish(subject.to_owned(), value.into());
            Ok::<_, Fault>(sent.await?.await.map(drop)?)
        };
        let writes = futures_util::stream::iter(values).map(append);
        let () = writes.buffered(WRITES_IN_FLIGHT).try_collect().await?;
        let caught_up = async {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let cluster = self.stream.get_info().await?.cluster.unwrap_or_default();
                if (cluster.replicas.iter()).all(|it| it.current && it.lag.unwrap_or(0) == 0) {
                    // They apply what they have logged.
                    tokio::time::sleep(Duration::from_secs(5)).await;
                    return Ok(());
                }
            }
        };
        tokio::time::timeout(START_TIME_MAX, caught_up).await?
    }

    /// Reads all numbers of a subject with their times, through an ordered consumer.
    pub async fn read(&self, subject: &str) -> Result<Vec<(i64, f64)>, Fault> {
        let config = OrderedConfig {
            filter_subject: subject.to_owned(),
            ..OrderedConfig::default()
        };
        let consumer = self.stream.create_consumer(config).await?;
        let count = usize::try_from(consumer.cached_info().num_pending)?;
        let mut messages = consumer.messages().await?.take(count);
        let mut values = Vec::new();
        while let Some(message) = messages.try_next().await? {
            let info = message.info().map_err(|it| Fault::new(it.to_string()))?;
            let number = serde_json::from_slice(&message.payload)?;
            values.push((info.published.unix_timestamp(), number));
        }
        Ok(values)
    }
}
