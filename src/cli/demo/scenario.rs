//! The steps of the demo, and the state that is expected after each.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::board::{Board, LocalRing};
use super::control_point::{self, Search};
use super::narrator::Narrator;
use crate::client::item::Found;
use crate::failure::{Failure, Kind};
use crate::file::sample;
use crate::output::out::format_bytes;
use roundel_service::method::result::millis;
use roundel_service::method::stats::NodeStats;

/// The number of keys written at the start.
const KEYS: usize = 12;
/// The number of keys written while a board is offline.
const KEYS_IN_OUTAGE: usize = 6;
/// The prefixes and numbers of all keys that are written.
const ALL_KEYS: [(&str, usize); 2] = [("key", KEYS), ("meanwhile", KEYS_IN_OUTAGE)];
/// The interval at which boards are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Timeout for the ring to form.
const FORM_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for detecting a dead board.
const DETECT_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for all keys to be fully replicated again.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs all steps. Returns afterwards if `once` is set; otherwise waits to be interrupted.
///
/// # Errors
/// Fails if a board does not start or an expectation is not met.
pub async fn run(
    ring: &mut LocalRing,
    boards: usize,
    narrator: &mut Narrator<'_>,
    once: bool,
) -> Result<(), Failure> {
    let search = form_ring(ring, boards, narrator).await?;
    narrator.heading("Write to one board, read from another")?;
    put(ring, 0, "key", KEYS, narrator).await?;
    get(ring, boards - 1, &[("key", KEYS)], narrator).await?;
    store_file(ring.board(1), narrator).await?;
    control_point::query(search, ring, narrator).await?;
    kill_board(ring, boards, narrator).await?;
    restart_board(ring, boards, narrator).await?;
    narrator.heading("All checks passed")?;
    for board in ring.running() {
        let text = format!("{}: {}", board.name, board.url);
        let fields = json!({"name": board.name, "id": board.id, "url": board.url});
        narrator.event("url", &text, fields)?;
    }
    let node = ring.board(0).client.address();
    if once {
        return narrator.event("done", "demo finished", json!({}));
    }
    let text = format!(
        "try `roundel ring --node {node}`, or put, get, cp, ls, status and nodes; press \
        Ctrl-C to stop"
    );
    narrator.event("waiting", &text, json!({"node": node.to_string()}))?;
    std::future::pending().await
}

/// Starts the boards and waits for their ring. Returns a search for them, which is still running.
async fn form_ring(
    ring: &mut LocalRing,
    boards: usize,
    narrator: &mut Narrator<'_>,
) -> Result<Search, Failure> {
    narrator.heading("Boards find each other and form a ring")?;
    let text = format!(
        "starting {boards} boards of the cluster {} on the loopback interface",
        ring.cluster()
    );
    let fields = json!({"boards": boards, "cluster": ring.cluster()});
    narrator.event("start", &text, fields)?;
    let started = Instant::now();
    for index in 0..boards {
        ring.start(index)?;
    }
    for _ in 0..boards {
        report_ready(ring.ready().await?, narrator)?;
    }
    let search = Search::start(ring.cluster(), boards);
    for index in 0..boards {
        let remaining = FORM_TIMEOUT.saturating_sub(started.elapsed());
        wait_for_ring(ring, index, boards, remaining).await?;
        let board = ring.board(index);
        let text = format!("{} sees all {boards} boards in one ring", board.name);
        let fields = json!({"name": board.name, "sees": boards});
        narrator.event("sees", &text, fields)?;
    }
    let ms = millis(started.elapsed());
    let text = format!("the ring formed {ms} ms after the boards were started");
    narrator.event("formed", &text, json!({"ms": ms}))?;
    Ok(search)
}

fn report_ready(board: &Board, narrator: &mut Narrator<'_>) -> Result<(), Failure> {
    let text = format!("{} is listening at {}", board.name, board.url);
    let fields = json!({"name": board.name, "id": board.id, "url": board.url});
    narrator.event("serves", &text, fields)
}

/// Puts `count` keys at a board; each must be acknowledged.
async fn put(
    ring: &mut LocalRing,
    index: usize,
    prefix: &str,
    count: usize,
    narrator: &mut Narrator<'_>,
) -> Result<(), Failure> {
    let board = ring.board(index);
    let mut times: Vec<Duration> = Vec::with_capacity(count);
    for number in 0..count {
        let params = json!({"key": format!("{prefix}-{number}"), "value": value(prefix, number)});
        let started = Instant::now();
        board.client.call("put", &params).await?;
        times.push(started.elapsed());
    }
    times.sort();
    let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
    let text = format!(
        "wrote {count} keys through {}, each stored on a majority of its replicas (median {:.1} \
         ms, slowest {:.1} ms)",
        board.name,
        median.as_secs_f64() * 1e3,
        worst.as_secs_f64() * 1e3,
    );
    let fields = json!({"name": board.name, "count": count,
        "median_us": median.as_micros() as u64, "longest_us": worst.as_micros() as u64});
    narrator.event("put", &text, fields)
}

/// Gets every key from a board; each must have the value that was written.
async fn get(
    ring: &mut LocalRing,
    index: usize,
    sets: &[(&str, usize)],
    narrator: &mut Narrator<'_>,
) -> Result<(), Failure> {
    let board = ring.board(index);
    let mut count = 0;
    for (prefix, keys) in sets {
        for number in 0..*keys {
            let key = format!("{prefix}-{number}");
            let found: Found = board.client.call_as("get", &json!({"key": key})).await?;
            let got = json!(found.value);
            if got != value(prefix, number) {
                return Err(unmet(format!(
                    "{} returned {got} for {key}, which is not the value that was written",
                    board.name
                )));
            }
            count += 1;
        }
    }
    let text = format!(
        "read all {count} keys through {}: every value is correct",
        board.name
    );
    let fields = json!({"name": board.name, "count": count});
    narrator.event("get", &text, fields)
}

/// Uploads a file through a board.
async fn store_file(board: &Board, narrator: &mut Narrator<'_>) -> Result<(), Failure> {
    let started = Instant::now();
    sample::store(board.client.address()).await?;
    let (ms, size) = (
        millis(started.elapsed()),
        format_bytes(sample::BYTES.into()),
    );
    let (file, name) = (sample::NAME, &board.name);
    let text = format!("stored the file ring:{file} ({size}) through {name} in {ms} ms");
    let fields = json!({"name": name, "file": file, "bytes": sample::BYTES, "ms": ms});
    narrator.event("store_file", &text, fields)
}

/// Downloads the file through a board; it must be unchanged.
async fn read_file(board: &Board, narrator: &mut Narrator<'_>) -> Result<(), Failure> {
    let (file, name) = (sample::NAME, &board.name);
    if !sample::is_intact(board.client.address()).await? {
        return Err(unmet(format!(
            "{name} returned other content for ring:{file}"
        )));
    }
    let text = format!("read the file back through {name}: every byte is correct");
    narrator.event("read_file", &text, json!({"name": name, "file": file}))
}

/// Kills a board; the others must keep serving and detect the failure.
async fn kill_board(
    ring: &mut LocalRing,
    boards: usize,
    narrator: &mut Narrator<'_>,
) -> Result<(), Failure> {
    narrator.heading("One board fails, and no data is lost")?;
    let lost = ring.boards[1].take().expect("the second board runs");
    let name = lost.name.clone();
    lost.kill().await?;
    let killed = Instant::now();
    let text = format!("killed {name} without warning (SIGKILL), as a power cut would");
    narrator.event("kill", &text, json!({"name": name}))?;
    put(ring, 0, "meanwhile", KEYS_IN_OUTAGE, narrator).await?;
    get(ring, boards - 1, &ALL_KEYS, narrator).await?;
    for index in (0..boards).filter(|index| *index != 1) {
        let remaining = DETECT_TIMEOUT.saturating_sub(killed.elapsed());
        wait_for_ring(ring, index, boards - 1, remaining).await?;
    }
    let ms = millis(killed.elapsed());
    let text = format!("all other boards detected that {name} is offline after {ms} ms");
    narrator.event("noticed", &text, json!({"name": name, "ms": ms}))?;
    read_file(ring.board(boards - 1), narrator).await?;
    get(ring, 0, &ALL_KEYS, narrator).await
}

/// Restarts the killed board; it must catch up on the writes that it missed.
async fn restart_board(
    ring: &mut LocalRing,
    boards: usize,
    narrator: &mut Narrator<'_>,
) -> Result<(), Failure> {
    narrator.heading("The board comes back")?;
    let started = Instant::now();
    ring.start(1)?;
    report_ready(ring.ready().await?, narrator)?;
    for index in 0..boards {
        let remaining = FORM_TIMEOUT.saturating_sub(started.elapsed());
        wait_for_ring(ring, index, boards, remaining).await?;
    }
    let ms = millis(started.elapsed());
    let text = format!("all {boards} boards are in the ring again, {ms} ms after the restart");
    narrator.event("back", &text, json!({"ms": ms}))?;
    get(ring, 1, &ALL_KEYS, narrator).await?;
    for index in 0..boards {
        let remaining = REPAIR_TIMEOUT.saturating_sub(started.elapsed());
        wait_for_repair(ring.board(index), remaining).await?;
    }
    let ms = millis(started.elapsed());
    let text = format!("every key is fully replicated again, {ms} ms after the restart");
    narrator.event("replicated", &text, json!({"ms": ms}))
}

/// Waits until a board sees `count` boards online and none joining or leaving.
async fn wait_for_ring(
    ring: &mut LocalRing,
    index: usize,
    count: usize,
    timeout: Duration,
) -> Result<(), Failure> {
    let board = ring.board(index);
    let deadline = Instant::now() + timeout;
    loop {
        let cluster = board.client.cluster().await?;
        let alive = cluster.nodes.iter().filter(|node| node.alive).count();
        if alive == count && cluster.settled {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(unmet(format!(
                "{} sees {alive} of {count} boards{}",
                board.name,
                if cluster.settled {
                    ""
                } else {
                    ", and the ring has not settled"
                },
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until no item on a board lacks a replica or awaits handoff.
async fn wait_for_repair(board: &mut Board, timeout: Duration) -> Result<(), Failure> {
    let deadline = Instant::now() + timeout;
    loop {
        let stats: NodeStats = board.client.fetch("get_node_stats").await?;
        if stats.under_replicated == 0 && stats.handover_pending == 0 {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(unmet(format!(
                "{} has not finished replicating (under-replicated keys: {}, waiting to move: {})",
                board.name, stats.under_replicated, stats.handover_pending
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the value for a key, rotating through the JSON types.
fn value(prefix: &str, number: usize) -> Value {
    match number % 4 {
        0 => json!({"from": prefix, "number": number}),
        1 => json!(format!("the value of {prefix}-{number}")),
        2 => json!([number, null, true]),
        _ => json!(number),
    }
}

fn unmet(what: String) -> Failure {
    Failure::new(Kind::Failed, what, "")
}
