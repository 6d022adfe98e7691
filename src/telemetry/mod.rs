//! L1: global counters that any layer may increment, and their Prometheus text format.
//!
//! Metric names and labels are fixed here, so their number is bounded. The counters are per
//! process, because a process is one board. The board's own statistics are in its overview, and
//! `/metrics` adds them. Bucket operations are counted in [`operation`].

pub mod operation;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use roundel_base::sync::lock;

/// A counter metric with two labels.
struct Counter {
    name: &'static str,
    help: &'static str,
    labels: [&'static str; 2],
    counts: Mutex<BTreeMap<[&'static str; 2], u64>>,
}

static REQUESTS: Counter = Counter::new(
    "roundel_rpc_requests_total",
    "Requests by method and outcome.",
    ["method", "outcome"],
);
static RESPONSES: Counter = Counter::new(
    "roundel_http_responses_total",
    "Responses over HTTP (TCP and UDP) and ZeroMQ, by status class.",
    ["transport", "status"],
);
const TRANSPORTS: [&str; 3] = ["tcp", "udp", "zmq"];
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];
static REFUSED: Mutex<u64> = Mutex::new(0);
static ZRE_SKIPPED: AtomicU64 = AtomicU64::new(0);

impl Counter {
    const fn new(name: &'static str, help: &'static str, labels: [&'static str; 2]) -> Self {
        let counts = Mutex::new(BTreeMap::new());
        Counter {
            name,
            help,
            labels,
            counts,
        }
    }

    fn count(&self, values: [&'static str; 2]) {
        let mut counts = lock(&self.counts);
        *counts.entry(values).or_default() += 1;
    }

    /// Appends the counter to `page`. Label values in `known` are shown even at zero, so that the
    /// first event appears as an increase.
    fn render(&self, page: &mut String, known: impl Iterator<Item = [&'static str; 2]>) {
        let counts = lock(&self.counts);
        let Counter { name, labels, .. } = self;
        let [first, second] = labels;
        let mut shown: BTreeMap<[&str; 2], u64> = known.map(|values| (values, 0)).collect();
        shown.extend(counts.iter().map(|(values, count)| (*values, *count)));
        head(page, "counter", name, self.help);
        for ([a, b], count) in shown {
            writeln!(page, "{name}{{{first}=\"{a}\",{second}=\"{b}\"}} {count}")
                .expect("writing to a String cannot fail");
        }
    }
}

/// Appends the HELP and TYPE lines of a metric.
pub fn head(page: &mut String, kind: &str, name: &str, help: &str) {
    writeln!(page, "# HELP {name} {help}\n# TYPE {name} {kind}")
        .expect("writing to a String cannot fail");
}

/// Renders this module's counters in the Prometheus text format.
pub fn render() -> String {
    let mut page = String::new();
    REQUESTS.render(&mut page, std::iter::empty());
    let classes = |transport| CLASSES.iter().map(move |class| [transport, *class]);
    RESPONSES.render(&mut page, TRANSPORTS.into_iter().flat_map(classes));
    let refused = *lock(&REFUSED);
    let name = "roundel_http_connections_refused_total";
    let help = "Connections refused because of the per-source or total limit.";
    head(&mut page, "counter", name, help);
    writeln!(page, "{name} {refused}").expect("writing to a String cannot fail");
    let skipped = ZRE_SKIPPED.load(Ordering::Relaxed);
    let name = "roundel_zre_messages_skipped_total";
    let help = "Unknown or malformed messages from ZRE peers.";
    head(&mut page, "counter", name, help);
    writeln!(page, "{name} {skipped}").expect("writing to a String cannot fail");
    page
}

/// Counts a finished request to a known method. `code` is the error code, or 0 for success.
pub fn count_request(method: &'static str, code: i64) {
    // Other boards can return any code, so map them to a few labels.
    let outcome = match code {
        0 => "ok",
        -32602 => "invalid_params",
        -32003 => "unavailable",
        -32004 => "not_found",
        -32005 => "too_large",
        _ => "error",
    };
    REQUESTS.count([method, outcome]);
}

/// Counts an HTTP response with this status.
pub fn count_http(udp: bool, status: u16) {
    count_response(TRANSPORTS[usize::from(udp)], status);
}

/// Returns the number of responses to clients so far.
pub fn responses() -> u64 {
    lock(&RESPONSES.counts).values().sum()
}

/// Counts a response to a ZeroMQ client, under the equivalent HTTP status.
pub fn count_zmq(status: u16) {
    count_response(TRANSPORTS[2], status);
}

fn count_response(transport: &'static str, status: u16) {
    let class = match status {
        ..200 => CLASSES[0],
        200..300 => CLASSES[1],
        300..400 => CLASSES[2],
        400..500 => CLASSES[3],
        500.. => CLASSES[4],
    };
    RESPONSES.count([transport, class]);
}

/// Counts a connection that was refused by the per-source or total limit.
pub fn count_refused_connection() {
    *lock(&REFUSED) += 1;
}

/// Counts messages of ZRE peers that were unknown or malformed.
pub fn count_zre_skipped(messages: u64) {
    ZRE_SKIPPED.fetch_add(messages, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_rendered() {
        count_request("echo", 0);
        count_request("echo", 0);
        count_http(true, 413);
        count_refused_connection();
        let text = render();
        for line in [
            "# TYPE roundel_rpc_requests_total counter",
            r#"roundel_rpc_requests_total{method="echo",outcome="ok"} 2"#,
            r#"roundel_http_responses_total{transport="udp",status="4xx"} 1"#,
            // Shown although it has not occurred.
            r#"roundel_http_responses_total{transport="tcp",status="5xx"} 0"#,
            "roundel_http_connections_refused_total 1",
        ] {
            assert!(text.lines().any(|it| it == line), "{line} in\n{text}");
        }
    }
}
