//! Rows 60 and 61: the instructions that the shipped aarch64 binary executes for a durable put and
//! for a quorum get, summed over three boards under QEMU's user mode, with 64 clients.
//!
//! The kernel's instructions are not counted, and those of an idle ring are subtracted. The count
//! is exact, but the work is not: batches and background repair depend on timing, so that a figure
//! varies by about a tenth on a busy machine. Each is measured once.
//!
//! `image/cross.sh` builds the binary, unless `ROUNDEL_ARM_BINARY` names one. It must be able to
//! open the data of the binary that the other rows measure.

mod ring;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use roundel::cli::bench::load::{self, Load, Pace, Stop};
use roundel::cli::bench::workload::{Client, Mix, Task};

use crate::bare::event_loop;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::lan::catch_panic;
use crate::measure::{fill_clients, fill_keys};
use crate::process::find_program;
use crate::row::{Context, Row};
use ring::{Emulator, Processor, Ring};

const PUT: u32 = 60;
const GET: u32 = 61;
const PUT_COST: (&str, &str) = ("instructions of a put", "");
const GET_COST: (&str, &str) = ("instructions of a get", "");

/// A Raspberry Pi 3 executes the same instructions as a Pi 4.
const PI_4: &str = "roundel, Pi 3 or 4";
const PI_5: &str = "roundel, Pi 5";

const CLIENTS: usize = 64;
const KEYS: usize = 512;
/// Number of operations in a measured load.
const OPERATIONS: u64 = 1_024;
const LOAD_TIME_MAX: Duration = Duration::from_secs(300);
/// Time for the third board to finish an operation that a quorum has answered.
const DRAIN_TIME: Duration = Duration::from_millis(200);
/// Number of seconds for which the idle ring is observed.
const IDLE_SECONDS: usize = 3;

pub const ROW: Row = Row {
    numbers: &[PUT, GET],
    name: "instructions of three aarch64 boards under QEMU, 64 clients",
    run: |context| catch_panic(|| run(context)),
    goals: &[
        Goal::within(PUT, PUT_COST.0, 150_000.0).for_system(PI_4),
        Goal::within(PUT, PUT_COST.0, 125_000.0).for_system(PI_5),
        Goal::within(GET, GET_COST.0, 70_000.0).for_system(PI_4),
        Goal::within(GET, GET_COST.0, 65_000.0).for_system(PI_5),
    ],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let dir = context.temp_dir("arm-")?;
    let emulator = Emulator {
        qemu: find_program("qemu-aarch64", "qemu-user")?,
        plugin: build_plugin(dir.path())?,
        binary: find_binary()?,
    };
    let mut ring = Ring::form(dir.path(), &context.binary)?;
    let mut figures = Figures::default();
    for (system, processor) in [(PI_4, Processor::PI_4), (PI_5, Processor::PI_5)] {
        ring.emulate(&emulator, processor)?;
        let [put, get] = event_loop(measure(&ring)).map_err(|fault| fault.context(system))?;
        figures.add(PUT, system, PUT_COST, put);
        figures.add(GET, system, GET_COST, get);
    }
    Ok(figures.into_vec())
}

/// Returns the instructions of a put and of a get.
async fn measure(ring: &Ring) -> Result<[f64; 2], Fault> {
    let mut clients = fill_keys(fill_clients(&ring.addresses, CLIENTS, KEYS), KEYS).await?;
    sleep(DRAIN_TIME);
    let idle_per_s = measure_idle(ring)? as f64;
    let mut costs = [0.0; 2];
    for (cost, mix) in costs.iter_mut().zip([Mix::Put, Mix::Get]) {
        let (before, start) = (ring.instructions()?, Instant::now());
        clients = run_operations(clients, mix).await?;
        sleep(DRAIN_TIME);
        let idle = idle_per_s * start.elapsed().as_secs_f64();
        *cost = ((ring.instructions()? - before) as f64 - idle) / OPERATIONS as f64;
    }
    Ok(costs)
}

/// Returns the instructions of the quietest second. Others include work that a load left behind.
fn measure_idle(ring: &Ring) -> Result<u64, Fault> {
    let mut least = u64::MAX;
    for _ in 0..IDLE_SECONDS {
        let before = ring.instructions()?;
        sleep(Duration::from_secs(1));
        least = least.min(ring.instructions()? - before);
    }
    Ok(least)
}

/// Runs `OPERATIONS` operations at the default consistency level, which is a quorum.
async fn run_operations(clients: Vec<Client>, mix: Mix) -> Result<Vec<Client>, Fault> {
    let clients = clients.into_iter().map(|it| it.for_task(Task::Random(mix)));
    let load = Load {
        pace: Pace::Closed,
        time: LOAD_TIME_MAX,
        count_max: OPERATIONS,
    };
    let (clients, measured) = load::run(clients.collect(), load, &Stop::default()).await;
    match (measured.all().count(), measured.first_error) {
        (OPERATIONS, _) => Ok(clients),
        (_, Some(error)) => Err(error.into()),
        (done, None) => Err(Fault::new(format!("only {done} operations were answered"))),
    }
}

fn find_binary() -> Result<PathBuf, Fault> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = match std::env::var_os("ROUNDEL_ARM_BINARY") {
        Some(path) => PathBuf::from(path),
        None => {
            // The script builds the binary if necessary and prints its path.
            let printed = stdout_of(Command::new(package.join("image/cross.sh")).arg("aarch64"))?;
            package.join(printed.lines().last().unwrap_or_default())
        }
    };
    path.canonicalize()
        .map_err(|error| Fault::from(error).context(path.display()))
}

fn build_plugin(dir: &Path) -> Result<PathBuf, Fault> {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/bench/row/arm/plugin.c");
    let plugin = dir.join("plugin.so");
    let mut command = Command::new(find_program("cc", "gcc")?);
    command.args(["-O2", "-shared", "-fPIC", source, "-o"]);
    stdout_of(command.arg(&plugin))?;
    Ok(plugin)
}

fn stdout_of(command: &mut Command) -> Result<String, Fault> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| Fault::from(error).context(format!("{command:?}")))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(Fault::new(format!(
            "{command:?} ended with {}; what it printed is above",
            output.status
        ))),
    }
}
