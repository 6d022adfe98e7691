//! Row 30: puts and gets at `/kv`, compared with the same requests at `/rpc` of the same ring.

use std::io;
use std::net::SocketAddr;

use roundel::cli::bench::exchange::{Exchange, HttpRequest};
use roundel::cli::bench::load::{Kind, Operation};
use tokio::net::TcpStream;

use crate::bare::event_loop;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{KEYS, fill, key, measure_load, value};
use crate::ours::Ring;
use crate::row::{Context, Row, rotated};

const NUMBER: u32 = 30;
const PUTS: (&str, &str) = ("puts", "/s");
const GETS: (&str, &str) = ("gets", "/s");
const CLIENTS: usize = 64;
const KV: &str = "roundel";
const RPC: &str = "/rpc";

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "puts and gets at /kv, 64 clients",
    run,
    goals: &[
        Goal::at_least(NUMBER, PUTS.0, 1.0, RPC).when_quiet(),
        Goal::at_least(NUMBER, GETS.0, 1.0, RPC).when_quiet(),
    ],
};

struct Client {
    exchange: Exchange<TcpStream>,
    system: &'static str,
    kind: Kind,
}

impl Operation for Client {
    type Error = io::Error;

    async fn once(&mut self, number: u64) -> io::Result<Kind> {
        let (key, value) = (key(number as usize % KEYS), value(number));
        let call = |method: &str, more: &str| {
            format!(
                r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{{"key":"{key}"{more}}}}}"#
            )
        };
        let (method, target, body) = match (self.system, self.kind) {
            (KV, Kind::Write) => ("PUT", format!("/kv/{key}"), format!("\"{value}\"")),
            (KV, Kind::Read) => ("GET", format!("/kv/{key}"), String::new()),
            (_, Kind::Write) => (
                "POST",
                RPC.into(),
                call("put", &format!(",\"value\":\"{value}\"")),
            ),
            (_, Kind::Read) => ("POST", RPC.into(), call("get", "")),
        };
        let request = HttpRequest {
            method,
            target: &target,
            shown: None,
            body: body.as_bytes(),
        };
        match self.exchange.send(request).await?.status {
            200 => Ok(self.kind),
            status => Err(io::Error::other(format!("status {status}"))),
        }
    }
}

async fn connect(
    boards: &[SocketAddr],
    system: &'static str,
    kind: Kind,
) -> io::Result<Vec<Client>> {
    let mut clients = Vec::new();
    for address in boards.iter().cycle().take(CLIENTS) {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        clients.push(Client {
            exchange: Exchange::new(stream, address.to_string()),
            system,
            kind,
        });
    }
    Ok(clients)
}

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for system in rotated(&[KV, RPC], rep) {
            let ring = Ring::of_three(context)?;
            event_loop(async {
                fill(connect(&ring.addresses, system, Kind::Write).await?).await?;
                for (measure, kind) in [(GETS, Kind::Read), (PUTS, Kind::Write)] {
                    let clients = connect(&ring.addresses, system, kind).await?;
                    let (_, measured) = measure_load(context, clients, &ring.processes).await?;
                    figures.add(NUMBER, system, measure, measured.per_second);
                }
                Ok(())
            })?;
        }
    }
    Ok(figures.into_vec())
}
