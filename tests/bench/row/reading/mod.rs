//! Rows 82 to 86: keys with a history, and their followers. This file has the sensors.

pub mod follow;
pub mod past;
pub mod write;

use std::io;
use std::net::SocketAddr;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use roundel::cli::bench::exchange::{Exchange, HttpRequest};
use roundel::cli::bench::load::{Kind, Operation};
use roundel_test_support::wait;
use serde_json::json;
use tokio::net::TcpStream;

use crate::fault::Fault;
use crate::ours::{Ring, call_method};
use crate::process::{POLL, START_TIME_MAX};

const ROUNDEL: &str = "roundel";
/// The number of sensors of a home.
const SENSORS: usize = 20;

fn sensor_key(number: usize) -> String {
    format!("sensor/room-{number:02}/temperature")
}

/// Returns a temperature with two decimals.
fn temperature(random: &mut StdRng) -> String {
    format!("{:.2}", random.random_range(15.0..25.0))
}

/// Keeps the history of a prefix for a month, and waits until every board does.
fn keep_history(ring: &Ring, prefix: &str, buffer_s: u64) -> Result<(), Fault> {
    let rule = json!({"prefix": prefix, "keep_s": 30 * 86_400, "buffer_s": buffer_s});
    let set = call_method(ring.addresses[0], "set_key_history", &rule)?;
    ring.addresses.iter().try_for_each(|board| {
        wait::poll(START_TIME_MAX, POLL, || {
            let listed = call_method(*board, "list_key_histories", &json!({}))?;
            (listed == set)
                .then_some(())
                .ok_or_else(|| Fault::new("a board lacks the rule"))
        })
    })
}

/// A connection for JSON-RPC.
struct Connection(Exchange<TcpStream>);

impl Connection {
    async fn open(board: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(board).await?;
        stream.set_nodelay(true)?;
        Ok(Connection(Exchange::new(stream, board.to_string())))
    }

    /// Sends a call or a batch, and returns the answer unless it has an error.
    async fn send(&mut self, body: &str) -> io::Result<&[u8]> {
        let request = HttpRequest {
            method: "POST",
            target: "/rpc",
            shown: None,
            body: body.as_bytes(),
        };
        let response = self.0.send(request).await?;
        match response.status == 200 && memchr::memmem::find(response.body, b"\"error\"").is_none()
        {
            true => Ok(response.body),
            false => Err(io::Error::other(String::from_utf8_lossy(response.body))),
        }
    }
}

/// A client that puts temperatures to one key.
struct Sensor {
    connection: Connection,
    key: String,
    /// The number of puts in each request.
    batch: usize,
    random: StdRng,
}

impl Sensor {
    /// Connects `count` clients, which take the first `keys` keys in turn. The clients of a key use
    /// the same board, as a sensor does.
    async fn all(ring: &Ring, count: usize, keys: usize, batch: usize) -> io::Result<Vec<Self>> {
        let mut sensors = Vec::new();
        for index in 0..count {
            let board = ring.addresses[index % keys % ring.addresses.len()];
            sensors.push(Sensor {
                connection: Connection::open(board).await?,
                key: sensor_key(index % keys),
                batch,
                random: StdRng::seed_from_u64(index as u64),
            });
        }
        Ok(sensors)
    }
}

impl Operation for Sensor {
    type Error = io::Error;

    async fn once(&mut self, _: u64) -> io::Result<Kind> {
        let put = |id: usize| {
            let (key, value) = (&self.key, temperature(&mut self.random));
            let params = format!(r#"{{"key":"{key}","value":{value}}}"#);
            format!(r#"{{"jsonrpc":"2.0","id":{id},"method":"put","params":{params}}}"#)
        };
        let body = match &Vec::from_iter((0..self.batch).map(put))[..] {
            [one] => one.clone(),
            many => format!("[{}]", many.join(",")),
        };
        self.connection.send(&body).await?;
        Ok(Kind::Write)
    }
}
