//! Row 86: the time from a put to each of 100 followers, compared with etcd's watches.
//!
//! Every follower has its own connection, and both they and the puts are spread across the servers.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::future::{try_join, try_join_all};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;

use super::{Connection, ROUNDEL};
use crate::bare::event_loop;
use crate::etcd::watch::Watches;
use crate::etcd::{Call, Etcd, grpc_clients};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{key, value};
use crate::ours::Ring;
use crate::process::REQUEST_TIMEOUT;
use crate::row::{Context, Row, rotated};

const NUMBER: u32 = 86;
const FOLLOWERS: usize = 100;
/// The pause between two puts.
const PAUSE: Duration = Duration::from_millis(20);
/// The puts that are not measured.
const WARM_UP: usize = 10;
const ETCD: &str = "etcd";
const P50: (&str, &str) = ("put to follower p50", "ms");
const P99: (&str, &str) = ("put to follower p99", "ms");

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "time from a put to 100 followers",
    run: compare,
    goals: &[
        Goal::at_most(NUMBER, P99.0, 0.5, ETCD).when_quiet(),
        Goal::compare(NUMBER, P50.0, ETCD),
    ],
};

fn compare(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for system in rotated(&[ROUNDEL, ETCD], rep) {
            let delays_ms = match *system {
                ROUNDEL => event_loop(of_ring(context, &Ring::of_three(context)?.addresses)),
                _ => event_loop(of_etcd(context, &Etcd::start_and_wait(context)?.addresses)),
            };
            let delays_ms = delays_ms.map_err(|fault| fault.context(system))?;
            for (measure, percent) in [(P50, 50), (P99, 99)] {
                let delay_ms = delays_ms[delays_ms.len() * percent / 100];
                figures.add(NUMBER, system, measure, delay_ms);
            }
        }
    }
    Ok(figures.into_vec())
}

/// Returns the sorted times from sending a put until each follower has it.
async fn measure<F>(
    context: &Context,
    followers: &mut [F],
    mut put: impl AsyncFnMut(usize) -> Result<(), Fault>,
    receive: impl AsyncFn(&mut F, usize) -> Result<(), Fault>,
) -> Result<Vec<f64>, Fault> {
    let mut delays_ms = Vec::new();
    for number in 0..WARM_UP + context.time.div_duration_f64(PAUSE) as usize {
        tokio::time::sleep(PAUSE).await;
        let start = Instant::now();
        let events = followers.iter_mut().map(async |follower| {
            receive(follower, number).await?;
            Ok(start.elapsed().as_secs_f64() * 1e3)
        });
        let both = try_join(put(number), try_join_all(events));
        let ((), times) = tokio::time::timeout(REQUEST_TIMEOUT, both).await??;
        delays_ms.extend(times.into_iter().filter(|_| number >= WARM_UP));
    }
    delays_ms.sort_by(f64::total_cmp);
    Ok(delays_ms)
}

async fn of_etcd(context: &Context, members: &[SocketAddr]) -> Result<Vec<f64>, Fault> {
    let mut writers = grpc_clients(members, members.len(), Call::Put).await?;
    let mut followers = Vec::new();
    for member in members.iter().cycle().take(FOLLOWERS) {
        let mut client = grpc_clients(&[*member], 1, Call::Get).await?.remove(0);
        followers.push((Watches::open(&mut client, 0..1).await?, client));
    }
    let put = async |number: usize| Ok(writers[number % members.len()].put(0).await.map(drop)?);
    let receive = async |(watches, _): &mut (Watches, _), _| Ok(watches.expect_event(0).await?);
    measure(context, &mut followers, put, receive).await
}

async fn of_ring(context: &Context, boards: &[SocketAddr]) -> Result<Vec<f64>, Fault> {
    let mut writers = try_join_all(boards.iter().copied().map(Connection::open)).await?;
    let mut followers = Vec::new();
    for board in boards.iter().cycle().take(FOLLOWERS) {
        followers.push(tokio::time::timeout(REQUEST_TIMEOUT, Events::open(*board)).await??);
    }
    let put = async |number: usize| {
        let params = serde_json::json!({"key": key(0), "value": value(number as u64)});
        let call = roundel_test_support::client::request("put", params).to_string();
        Ok(writers[number % boards.len()].send(&call).await.map(drop)?)
    };
    let receive = async |events: &mut Events, number| events.expect(&value(number as u64)).await;
    measure(context, &mut followers, put, receive).await
}

/// A stream of server-sent events.
struct Events(Lines<BufReader<TcpStream>>);

impl Events {
    async fn open(board: SocketAddr) -> Result<Self, Fault> {
        let mut stream = TcpStream::connect(board).await?;
        let request = format!(
            "GET /kv/{} HTTP/1.1\r\nHost: {board}\r\nAccept: text/event-stream\r\n\r\n",
            key(0)
        );
        stream.write_all(request.as_bytes()).await?;
        let mut events = Events(BufReader::new(stream).lines());
        events.expect("synced").await?;
        Ok(events)
    }

    /// Reads until a line has this text.
    async fn expect(&mut self, text: &str) -> Result<(), Fault> {
        while let Some(line) = self.0.next_line().await? {
            if line.contains(text) {
                return Ok(());
            }
        }
        Err(Fault::new(format!("the events ended before {text}")))
    }
}
