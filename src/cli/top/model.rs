//! The state of `roundel top`. It consumes polls and connection failures, and produces a [`View`].
//!
//! The model does no I/O. The caller passes the time as a duration since the program started.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Duration;

use super::change;
use super::poll::Poll;
use super::rate::Rates;
use super::view::{Column, Row, Span, Tone, View};
use crate::client::roster;
use crate::file::state::{self, Severity};
use crate::nodes::{describe_state, mark};
use crate::output::out::{escaped, format_bytes, format_ms};
use crate::ring::picture_contents;
use roundel_base::text::counted;
use roundel_service::method::result::millis;
use roundel_service::method::state::Member;
use roundel_service::method::stats::NodeStats;

/// The maximum number of entries in the change log.
const LOG_MAX: usize = 200;

/// The sort order of the table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sort {
    /// By id, as on the circle.
    #[default]
    Ring,
    /// By name.
    Name,
    /// Offline and suspected boards first.
    State,
    /// Most keys first.
    Keys,
    /// The most recent state change first.
    Since,
}

#[derive(Debug)]
enum Link {
    Waiting,
    Up,
    Lost { since: Duration, why: String },
}

/// The latest poll, the operation rates, the change log and the connection state.
#[derive(Debug)]
pub struct Model {
    address: String,
    link: Link,
    poll: Option<Poll>,
    rates: Rates,
    log: VecDeque<(Duration, Span)>,
    sort: Sort,
}

impl Model {
    /// Creates an empty model for the board at `address`.
    pub fn new(address: impl Into<String>) -> Self {
        Model {
            address: address.into(),
            link: Link::Waiting,
            poll: None,
            rates: Rates::default(),
            log: VecDeque::new(),
            sort: Sort::default(),
        }
    }

    /// Records a poll that arrived at `now`.
    pub fn on_poll(&mut self, now: Duration, poll: Poll) {
        match std::mem::replace(&mut self.link, Link::Up) {
            Link::Lost { .. } => {
                self.add_log_entry(now, Span::new(Tone::Good, "the board is responding again"));
            }
            Link::Waiting => {
                self.add_log_entry(now, Span::new(Tone::Plain, "started monitoring"));
            }
            Link::Up => {}
        }
        let previous = self.poll.as_ref().map(|before| &before.node.hash);
        if previous.is_some_and(|previous| *previous != poll.node.hash) {
            let name = escaped(poll.node.name.as_deref().unwrap_or("another board"));
            let text = format!("{name} now has this address");
            self.add_log_entry(now, Span::new(Tone::Warn, text));
        }
        self.apply(now, poll);
    }

    fn apply(&mut self, now: Duration, poll: Poll) {
        if let Some(before) = &self.poll {
            for span in change::between(before, &poll) {
                self.add_log_entry(now, span);
            }
        }
        self.rates.push(now, &poll.boards);
        self.poll = Some(poll);
    }

    /// Records a failover to the board at `address`, with its first poll.
    pub fn on_failover(&mut self, now: Duration, address: String, poll: Poll) {
        let name = poll.node.name.clone().unwrap_or_else(|| address.clone());
        let text = format!("switched to {}", escaped(&name));
        self.add_log_entry(now, Span::new(Tone::Warn, text));
        self.address = address;
        self.link = Link::Up;
        self.apply(now, poll);
    }

    /// Records a failed poll.
    pub fn on_failure(&mut self, now: Duration, why: &str) {
        let why = escaped(why);
        if let Link::Lost { why: previous, .. } = &mut self.link {
            *previous = why;
            return;
        }
        self.add_log_entry(now, Span::new(Tone::Bad, format!("no answer: {why}")));
        self.link = Link::Lost { since: now, why };
    }

    /// Switches to the next sort order.
    pub fn sort_next(&mut self) {
        self.sort = match self.sort {
            Sort::Ring => Sort::Name,
            Sort::Name => Sort::State,
            Sort::State => Sort::Keys,
            Sort::Keys => Sort::Since,
            Sort::Since => Sort::Ring,
        };
    }

    fn add_log_entry(&mut self, now: Duration, span: Span) {
        self.log.push_front((now, span));
        self.log.truncate(LOG_MAX);
    }

    /// Builds the view for the time `now`.
    pub fn view(&self, now: Duration) -> View {
        let mut view = View {
            title: self.title(now),
            health: Vec::new(),
            figures: Vec::new(),
            ring: Vec::new(),
            centre: Vec::new(),
            columns: Vec::new(),
            rows: Vec::new(),
            sorted: self.sort.label(),
            log: self.log_at(now),
        };
        if let Some(poll) = &self.poll {
            view.health = health(poll);
            view.figures = self.figures(poll);
            let (ring, centre) = picture_contents(&poll.cluster, &poll.node.hash);
            (view.ring, view.centre) = (ring, centre.to_vec());
            (view.columns, view.rows) = self.table(poll);
        }
        view
    }

    fn title(&self, now: Duration) -> Vec<Span> {
        let mut title = vec![Span::new(Tone::Strong, "roundel")];
        match &self.poll {
            Some(poll) => {
                let node = &poll.node;
                let name = node.name.clone().unwrap_or_else(|| self.address.clone());
                let cluster = format!("cluster {}", escaped(&node.cluster));
                title.push(Span::new(Tone::Strong, cluster));
                let origin = format!("seen from {} at {}", escaped(&name), self.address);
                title.push(Span::new(Tone::Plain, origin));
            }
            None => title.push(Span::new(Tone::Plain, format!("at {}", self.address))),
        }
        match &self.link {
            Link::Up => {}
            Link::Waiting => title.push(Span::new(Tone::Warn, "waiting for the first answer")),
            Link::Lost { since, why } => {
                let ms = millis(now.saturating_sub(*since));
                let text = format!("NO ANSWER for {}, trying again: {why}", format_ms(ms));
                // Put it first, so that it is visible on the smallest screen.
                title.insert(0, Span::new(Tone::Bad, text));
            }
        }
        title
    }

    fn figures(&self, poll: &Poll) -> Vec<String> {
        let mut figures = Vec::new();
        if let Some(ring) = self.rates.ring() {
            let all = ring.put + ring.get + ring.remove + ring.failed;
            figures.push(format!("{all:.1} operations/s"));
            for (label, rate) in [
                ("put", ring.put),
                ("get", ring.get),
                ("remove", ring.remove),
                ("failed", ring.failed),
            ] {
                if rate > 0.0 {
                    figures.push(format!("{label} {rate:.1}"));
                }
            }
            for (label, us) in [("p50", ring.p50_us), ("p99", ring.p99_us)] {
                figures.extend(us.map(|us| format!("{label} ≤ {}", format_us(us))));
            }
        }
        let stats = &poll.stats;
        figures.push(format!("{} here", counted(stats.items, "key")));
        if stats.under_replicated > 0 {
            figures.push(format!("{} under-replicated", stats.under_replicated));
        }
        if stats.handover_pending > 0 {
            figures.push(format!("{} waiting to move", stats.handover_pending));
        }
        let written = stats.written_bytes.map(format_bytes);
        figures.extend(written.map(|bytes| format!("{bytes} written")));
        figures
    }

    fn table(&self, poll: &Poll) -> (Vec<Column>, Vec<Row>) {
        let all = [
            Column::Name,
            Column::State,
            Column::Keys,
            Column::Since,
            Column::Address,
            Column::Up,
            Column::Rate,
            Column::Memory,
            Column::Version,
        ];
        let mut nodes: Vec<&Member> = poll.cluster.nodes.iter().collect();
        let items = |member: &Member| poll.boards.get(&member.node.hash).map(|stats| stats.items);
        match self.sort {
            Sort::Ring => {}
            Sort::Name => nodes.sort_by_key(|member| roster::label(&member.node)),
            Sort::State => {
                nodes.sort_by_key(|member| (member.alive, !member.suspect, describe_state(member)))
            }
            Sort::Keys => nodes.sort_by_key(|member| Reverse(items(member))),
            Sort::Since => nodes.sort_by_key(|member| member.for_ms),
        }
        let cells: Vec<Vec<String>> = nodes
            .iter()
            .map(|member| {
                all.iter()
                    .map(|column| self.cell(poll, member, *column))
                    .collect()
            })
            .collect();
        let has_content = |index: &usize| cells.iter().any(|row| !row[*index].is_empty());
        let visible: Vec<usize> = (0..all.len()).filter(has_content).collect();
        let rows = nodes.iter().zip(&cells).map(|(member, cells)| Row {
            mark: mark(member, &poll.node.hash),
            cells: visible.iter().map(|index| cells[*index].clone()).collect(),
        });
        (
            visible.iter().map(|index| all[*index]).collect(),
            rows.collect(),
        )
    }

    fn cell(&self, poll: &Poll, member: &Member, column: Column) -> String {
        // The statistics of an offline board are stale.
        let stats = poll.boards.get(&member.node.hash).filter(|_| member.alive);
        let of = |text: fn(&NodeStats) -> Option<String>| stats.and_then(text);
        let cell = match column {
            Column::Name => Some(escaped(&roster::label(&member.node))),
            Column::State => Some(describe_state(member)),
            Column::Keys => of(|stats| Some(stats.items.to_string())),
            Column::Since => Some(format_ms(member.for_ms)),
            Column::Address => roster::address(&member.node).map(|address| escaped(&address)),
            Column::Up => of(|stats| Some(format_ms(stats.uptime_ms))),
            Column::Rate => stats
                .and(self.rates.of_board(&member.node.hash))
                .map(|rate| format!("{rate:.1}")),
            Column::Memory => of(|stats| stats.memory_bytes.map(format_bytes)),
            Column::Version => member.node.version.as_deref().map(escaped),
        };
        cell.unwrap_or_default()
    }

    fn log_at(&self, now: Duration) -> Vec<(String, Span)> {
        let ago = |at: &Duration| match now.saturating_sub(*at).as_secs() {
            0 => "now".to_owned(),
            seconds => format_ms(seconds * 1_000),
        };
        self.log
            .iter()
            .map(|(at, span)| (ago(at), span.clone()))
            .collect()
    }
}

impl Sort {
    fn label(self) -> &'static str {
        match self {
            Sort::Ring => "ring position",
            Sort::Name => "name",
            Sort::State => "state",
            Sort::Keys => "keys",
            Sort::Since => "latest change",
        }
    }
}

fn health(poll: &Poll) -> Vec<Span> {
    let nodes = &poll.cluster.nodes;
    let online = nodes.iter().filter(|node| node.alive).count();
    let suspect = nodes
        .iter()
        .filter(|node| node.alive && node.suspect)
        .count();
    let mut text = format!("{online} of {} online", counted(nodes.len(), "board"));
    if suspect > 0 {
        text.push_str(&format!(", {suspect} suspected"));
    }
    if !poll.cluster.settled {
        text.push_str(", boards are joining or leaving");
    }
    let tone = match online == nodes.len() && suspect == 0 {
        true => Tone::Good,
        false => Tone::Warn,
    };
    let mut lines = vec![Span::new(tone, text)];
    let stats = &poll.stats;
    lines.push(match (stats.safe_to_unplug, stats.unplug_reason.as_str()) {
        (true, _) => match &stats.unplug_caveat {
            Some(it) => Span::new(
                Tone::Warn,
                format!("safe to unplug: yes, but {}", escaped(it)),
            ),
            None => Span::new(Tone::Good, "safe to unplug: yes"),
        },
        (false, "") => Span::new(Tone::Bad, "safe to unplug: NO"),
        (false, reason) => Span::new(
            Tone::Bad,
            format!("safe to unplug: NO, {}", escaped(reason)),
        ),
    });
    for problem in &stats.problems {
        lines.push(Span::new(
            Tone::Bad,
            format!("problem: {}", escaped(problem)),
        ));
    }
    if stats.problems.is_empty() {
        lines.push(Span::new(Tone::Good, "problems: none"));
    }
    for (severity, text) in state::describe(&poll.files) {
        let tone = match severity {
            Severity::Normal => Tone::Plain,
            Severity::Warning => Tone::Warn,
            Severity::Problem => Tone::Bad,
        };
        lines.push(Span::new(tone, format!("files: {text}")));
    }
    lines.extend(change::voters(poll));
    lines.extend(roster::caveat(&poll.cluster).map(|text| Span::new(Tone::Warn, text)));
    lines
}

fn format_us(us: u64) -> String {
    match us {
        0..1_000 => format!("{us} µs"),
        1_000..1_000_000 => format!("{:.1} ms", us as f64 / 1e3),
        _ => format!("{:.1} s", us as f64 / 1e6),
    }
}
