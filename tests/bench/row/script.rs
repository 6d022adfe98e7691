//! Rows 27 to 29: JavaScript methods compared with Redis functions, gets while a script loops
//! forever, and the latency from a put to its trigger on another board.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roundel::cli::bench::connection::{ConnectOptions, Connection};
use roundel::cli::bench::load::{Kind, Operation};
use roundel::cli::bench::workload::{Mix, Task};
use roundel::cli::client::credential::Credential;
use roundel::cli::client::rpc::RpcError;
use roundel::runtime::client::Tls;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::bare::event_loop;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::measure::{Measurement, clients, fill, measure_load};
use crate::ours::{Ring, call_method};
use crate::process::free_ports;
use crate::redis::Redis;
use crate::row::{Context, Row, rotated};

const CALLS: (&str, &str) = ("calls of a function", "/s");
const P50: (&str, &str) = ("call p50", "ms");
const CPU: (&str, &str) = ("CPU of 1,000 calls", "s");
const GETS: (&str, &str) = ("gets", "/s");
const TRIGGER: (&str, &str) = ("put to its trigger on another board", "ms");

const CLIENTS: usize = 64;
/// Number of endless methods that run in turn. One is not enough, because each definition has a CPU
/// budget per minute.
const SPINNERS: usize = 6;
/// Number of puts whose trigger is awaited. Requests to a device are limited to 60 per minute.
const PUTS: usize = 40;

/// Calls of a method that adds three numbers.
pub const FUNCTION: Row = Row {
    numbers: &[27],
    name: "calls of a script, 64 clients",
    run: function,
    goals: &[
        Goal::at_least(27, CALLS.0, 0.7, "redis").when_quiet(),
        Goal::at_most(27, CPU.0, 3.0, "redis"),
    ],
};

/// Gets while a script loops forever.
pub const ENDLESS: Row = Row {
    numbers: &[28],
    name: "gets beside a script in an endless loop",
    run: endless,
    goals: &[Goal::at_least(28, GETS.0, 0.8, "no script").when_quiet()],
};

/// Latency from a put to the run that it triggers.
pub const TRIGGERED: Row = Row {
    numbers: &[29],
    name: "a put fires its trigger",
    run: triggered,
    goals: &[Goal::within(29, TRIGGER.0, 5.0).when_quiet()],
};

fn define(address: SocketAddr, name: &str, code: &str) -> Result<(), Fault> {
    let method = json!({"name": name, "code": code, "parallel": true, "timeout": 5_000});
    call_method(address, "set_method", &method).map(drop)
}

/// Calls the method over a persistent connection.
struct Caller {
    connection: Connection,
    document: &'static [u8],
}

impl Operation for Caller {
    type Error = RpcError;

    async fn once(&mut self, _: u64) -> Result<Kind, RpcError> {
        self.connection.call(self.document).await?;
        Ok(Kind::Read)
    }
}

fn measure_roundel(context: &Context) -> Result<Measurement, Fault> {
    let mut ring = Ring::start(context, &free_ports::<1>()?)?;
    ring.settle()?;
    let address = ring.addresses[0];
    define(
        address,
        "sum",
        "function sum(n) { return n[0] + n[1] + n[2] }",
    )?;
    let caller = |_| Caller {
        connection: Connection::new(ConnectOptions {
            address,
            tls: Tls::Off,
            credential: Credential::None,
        }),
        document: br#"{"jsonrpc":"2.0","id":1,"method":"sum","params":[1,2,39]}"#,
    };
    let callers: Vec<_> = (0..CLIENTS).map(caller).collect();
    event_loop(async {
        let (_, measured) = measure_load(context, callers, &ring.processes).await?;
        Ok(measured)
    })
}

/// Calls the Redis function over a persistent connection.
struct RedisCaller(TcpStream);

impl Operation for RedisCaller {
    type Error = std::io::Error;

    async fn once(&mut self, _: u64) -> std::io::Result<Kind> {
        let call =
            b"*6\r\n$5\r\nFCALL\r\n$3\r\nsum\r\n$1\r\n0\r\n$1\r\n1\r\n$1\r\n2\r\n$2\r\n39\r\n";
        self.0.write_all(call).await?;
        let mut answer = [0; 5];
        self.0.read_exact(&mut answer).await?;
        match &answer == b":42\r\n" {
            true => Ok(Kind::Read),
            false => Err(std::io::Error::other(
                String::from_utf8_lossy(&answer).into_owned(),
            )),
        }
    }
}

fn redis(context: &Context) -> Result<Measurement, Fault> {
    const CODE: &str = "#!lua name=bench\nlocal function sum(_, n) return n[1] + n[2] + n[3] end\n\
                        redis.register_function{function_name='sum', callback=sum, \
                        flags={'no-writes'}}";
    let mut redis = Redis::start(context)?;
    redis.wait_until_ready()?;
    let address = redis.address;
    event_loop(async {
        let mut stream = TcpStream::connect(address).await?;
        let load = format!(
            "*3\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n${}\r\n{CODE}\r\n",
            CODE.len()
        );
        stream.write_all(load.as_bytes()).await?;
        let mut answer = [0; 11];
        stream.read_exact(&mut answer).await?;
        if &answer != b"$5\r\nbench\r\n" {
            return Err(Fault::new(
                "redis takes no function; it has to be 7.0 or later",
            ));
        }
        let mut callers = Vec::new();
        for _ in 0..CLIENTS {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            callers.push(RedisCaller(stream));
        }
        let (_, measured) =
            measure_load(context, callers, std::slice::from_ref(&redis.process)).await?;
        Ok(measured)
    })
}

type Measure = fn(&Context) -> Result<Measurement, Fault>;

fn function(context: &Context) -> Result<Vec<Figure>, Fault> {
    let systems: [(&str, Measure); 2] = [("roundel", measure_roundel), ("redis", redis)];
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for (system, measure) in rotated(&systems, rep) {
            let measured = measure(context).map_err(|fault| fault.context(system))?;
            figures.add(27, system, CALLS, measured.per_second);
            figures.add(27, system, P50, measured.p50_ms);
            figures.add(27, system, CPU, measured.cpu_s_per_1000);
        }
    }
    Ok(figures.into_vec())
}

fn endless(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for rep in context.repetitions() {
        for (system, spins) in rotated(&[("roundel", true), ("no script", false)], rep) {
            let gets = gets(context, *spins).map_err(|fault| fault.context(system))?;
            figures.add(28, system, GETS, gets.per_second);
        }
    }
    Ok(figures.into_vec())
}

fn gets(context: &Context, spins: bool) -> Result<Measurement, Fault> {
    let ring = Ring::of_three(context)?;
    let address = ring.addresses[0];
    for spinner in 0..SPINNERS {
        let name = format!("spin{spinner}");
        define(
            address,
            &name,
            &format!("function {name}() {{ while (true) {{}} }}"),
        )?;
    }
    let ended = Arc::new(AtomicBool::new(!spins));
    let is_over = ended.clone();
    let spinning = thread::spawn(move || {
        // Each call runs until its timeout, and then the next one starts.
        let names = (0..SPINNERS).map(|spinner| format!("spin{spinner}"));
        for name in names.take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let _ = call_method(address, &name, &json!({}));
        }
    });
    let measured = event_loop(async {
        let all = fill(clients(&ring.addresses, CLIENTS, Task::Fill, None)).await?;
        let all = all.into_iter();
        let all = all.map(|client| client.for_task(Task::Random(Mix::Get)));
        let (_, taken) = measure_load(context, all.collect(), &ring.processes).await?;
        Ok(taken)
    });
    ended.store(true, Ordering::Relaxed);
    drop(ring);
    let _ = spinning.join();
    measured
}

fn triggered(context: &Context) -> Result<Vec<Figure>, Fault> {
    let mut figures = Figures::default();
    for _ in context.repetitions() {
        let mut times = times_to_trigger(context)?;
        times.sort_by(f64::total_cmp);
        figures.add(29, "roundel", TRIGGER, times[times.len() / 2]);
    }
    Ok(figures.into_vec())
}

/// Returns the milliseconds from the start of each put until the trigger's request reaches the
/// device.
fn times_to_trigger(context: &Context) -> Result<Vec<f64>, Fault> {
    let ring = Ring::of_three(context)?;
    let device = TcpListener::bind(("127.0.0.1", 0))?;
    let address = ring.addresses[0];
    let url = format!("http://{}/", device.local_addr()?);
    call_method(address, "set_device", &json!({"name": "bell", "url": url}))?;
    let code = "function ring_it(_, event) { ring.request('bell', {path: ring.me.name}) }";
    define(address, "ring_it", code)?;
    let trigger = json!({"name": "door", "prefix": "door/", "method": "ring_it"});
    call_method(address, "set_trigger", &trigger)?;
    let state = call_method(address, "get_node_state", &json!({}))?;
    let own_name = state["name"].as_str().unwrap_or_default().to_owned();
    // Let the definitions spread to all boards.
    thread::sleep(Duration::from_secs(2));
    let mut times = Vec::new();
    for number in 0..PUTS {
        let start = Instant::now();
        let params = json!({"key": format!("door/{number}"), "value": number});
        let put = thread::spawn(move || call_method(address, "put", &params));
        let (mut stream, _) = device.accept()?;
        let took = start.elapsed();
        let mut head = [0; 1_024];
        let length = stream.read(&mut head)?;
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")?;
        let put: Result<Value, Fault> = put.join().expect("it ends with an answer");
        put?;
        if !String::from_utf8_lossy(&head[..length]).contains(&own_name) {
            times.push(took.as_secs_f64() * 1e3);
        }
    }
    match times.is_empty() {
        true => Err(Fault::new("no trigger ran on another board")),
        false => Ok(times),
    }
}
