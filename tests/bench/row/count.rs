//! Row 49: `add_count` on many keys, compared with plain puts of numbers by the same clients.
//! Row 50: `add_count` on one key, compared with a compare-and-set loop on etcd.
//!
//! A row fails unless each counter ends at the number of its acknowledged counts.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use roundel::cli::bench::exchange::{Exchange, HttpRequest};
use roundel::cli::bench::load::{Kind, Operation};
use serde_json::json;
use tokio::net::TcpStream;

use crate::bare::event_loop;
use crate::etcd::counter::Counter;
use crate::etcd::{Call, Etcd};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{KEYS, Measurement, fill, key, measure_load};
use crate::ours::{Ring, call_method};
use crate::row::{Context, Row, rotated};

const MANY: u32 = 49;
const ONE: u32 = 50;
const CLIENTS: usize = 64;

const ROUNDEL: &str = "roundel";
const PUTS: &str = "plain puts";
const ETCD: &str = "etcd";

const WRITES: (&str, &str) = ("writes", "/s");
const P99: (&str, &str) = ("write p99", "ms");
const CPU: (&str, &str) = ("CPU of 1,000 writes", "s");
const DISK: (&str, &str) = ("disk of a write", "B");
const ATTEMPTS: (&str, &str) = ("transactions of a write", "");

pub const MANY_KEYS: Row = Row {
    numbers: &[MANY],
    name: "counts on many keys, 64 clients",
    run: many_keys,
    goals: &[Goal::at_least(MANY, WRITES.0, 0.5, PUTS).when_quiet()],
};

pub const ONE_KEY: Row = Row {
    numbers: &[ONE],
    name: "counts on one key, 64 clients",
    run: one_key,
    goals: &[Goal::at_least(ONE, WRITES.0, 5.0, ETCD).when_quiet()],
};

/// An operation of a client on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Write {
    Count,
    Put,
}

/// A JSON-RPC client that writes the first `keys` keys in turn.
struct Client {
    exchange: Exchange<TcpStream>,
    write: Write,
    keys: usize,
    /// The key number of each acknowledged write.
    acknowledged: Vec<usize>,
}

impl Operation for Client {
    type Error = io::Error;

    async fn once(&mut self, number: u64) -> io::Result<Kind> {
        let index = number as usize % self.keys;
        let (method, name, value) = match self.write {
            Write::Count => ("add_count", "by", 1),
            Write::Put => ("put", "value", number),
        };
        let params = format!(r#"{{"key":"{}","{name}":{value}}}"#, key(index));
        let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{params}}}"#);
        let request = HttpRequest {
            method: "POST",
            target: "/rpc",
            shown: None,
            body: body.as_bytes(),
        };
        let response = self.exchange.send(request).await?;
        let text = String::from_utf8_lossy(response.body);
        if response.status != 200 || !text.contains("\"result\"") {
            return Err(io::Error::other(text.into_owned()));
        }
        self.acknowledged.push(index);
        Ok(Kind::Write)
    }
}

fn many_keys(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for (system, write) in rotated(&[(ROUNDEL, Write::Count), (PUTS, Write::Put)], rep) {
            let measured = measure_ring(context, *write, KEYS);
            let measured = measured.map_err(|fault| fault.context(system))?;
            add_figures(&mut figures, MANY, system, &measured);
        }
    }
    Ok(figures.into_vec())
}

fn one_key(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for system in rotated(&[ROUNDEL, ETCD], rep) {
            let measured = match *system {
                ROUNDEL => measure_ring(context, Write::Count, 1),
                _ => measure_etcd(context, &mut figures),
            };
            let measured = measured.map_err(|fault| fault.context(system))?;
            add_figures(&mut figures, ONE, system, &measured);
        }
    }
    Ok(figures.into_vec())
}

fn add_figures(figures: &mut Figures, row: u32, system: &'static str, measured: &Measurement) {
    figures.add(row, system, WRITES, measured.per_second);
    figures.add(row, system, P99, measured.p99_ms);
    figures.add(row, system, CPU, measured.cpu_s_per_1000);
    figures.add(row, system, DISK, measured.written_bytes_per_op);
}

fn measure_ring(context: &Context, write: Write, keys: usize) -> Result<Measurement, Fault> {
    let ring = Ring::of_three(context)?;
    // The first count raises the ring. Puts are measured on a raised ring too.
    let first = json!({"key": "first", "by": 1});
    call_method(ring.addresses[0], "add_count", &first)?;
    let (clients, measured) = event_loop(async {
        let mut clients = Vec::new();
        for address in ring.addresses.iter().cycle().take(CLIENTS) {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            clients.push(Client {
                exchange: Exchange::new(stream, address.to_string()),
                write,
                keys,
                acknowledged: Vec::new(),
            });
        }
        measure_load(context, fill(clients).await?, &ring.processes).await
    })?;
    if write == Write::Count {
        let mut expected = BTreeMap::new();
        for index in clients.iter().flat_map(|client| &client.acknowledged) {
            *expected.entry(key(*index)).or_insert(0) += 1;
        }
        let totals = read_totals(ring.addresses[1])?;
        for (key, acknowledged) in expected {
            let total = totals.get(&key).copied().unwrap_or(0);
            check_total(total, acknowledged).map_err(|fault| fault.context(key))?;
        }
    }
    Ok(measured)
}

/// Returns the value of each key of the ring.
fn read_totals(board: SocketAddr) -> Result<BTreeMap<String, u64>, Fault> {
    let mut totals = BTreeMap::new();
    let mut params = json!({"limit": 500});
    for _ in 0..KEYS {
        let page = call_method(board, "scan_items", &params)?;
        let items = page["items"].as_array().into_iter().flatten();
        let total = |item: &serde_json::Value| {
            Some((item["key"].as_str()?.to_owned(), item["value"].as_u64()?))
        };
        totals.extend(items.filter_map(total));
        if page["next"].is_null() {
            return Ok(totals);
        }
        params["after"] = page["next"].clone();
    }
    Err(Fault::new("the list of keys does not end"))
}

fn measure_etcd(context: &Context, figures: &mut Figures) -> Result<Measurement, Fault> {
    let etcd = Etcd::start_and_wait(context)?;
    event_loop(async {
        let clients = etcd.clients(CLIENTS, Call::Put).await?;
        let clients = clients.into_iter().map(Counter::new).collect();
        let (mut clients, measured) = measure_load(context, clients, &etcd.processes).await?;
        let acknowledged: u64 = clients.iter().map(|it| it.acknowledged).sum();
        let attempts: u64 = clients.iter().map(|it| it.attempts).sum();
        check_total(clients[0].read().await?, acknowledged)?;
        figures.add(ONE, ETCD, ATTEMPTS, attempts as f64 / acknowledged as f64);
        Ok(measured)
    })
}

fn check_total(total: u64, acknowledged: u64) -> Result<(), Fault> {
    match total == acknowledged {
        true => Ok(()),
        false => Err(Fault::new(format!(
            "the total is {total}, but {acknowledged} counts were acknowledged"
        ))),
    }
}
