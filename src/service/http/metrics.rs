//! `/metrics`: counters and gauges in the Prometheus text format.
//!
//! Every metric is listed here with its help text and is exported from the start. A scraper would
//! miss the first increment of a counter that only appeared with the value 1.

use std::fmt::Write;

use roundel_base::call::Overview;
use roundel_telemetry as telemetry;

use crate::exchange::Answer;
use crate::{Backend, Service};

/// Gauges of the board's state, exported as `roundel_NAME`.
const GAUGES: &[(&str, &str)] = &[
    ("uptime_seconds", "Time since the start."),
    ("boot", "Starts of this board so far."),
    ("members", "Boards of the ring, absent ones among them."),
    ("members_alive", "Boards of the ring that are there."),
    (
        "settled",
        "1: nobody joins or leaves, and all copies are where they belong.",
    ),
    ("items", "Items on this board."),
    (
        "tombstones",
        "Removed items on this board of which a trace is kept.",
    ),
    (
        "handover_pending",
        "Items that others are still to be given.",
    ),
    ("under_replicated", "Items that have too few copies."),
    (
        "diskless",
        "1: the data directory cannot be written, and no copies are kept.",
    ),
    ("safe_to_unplug", "1: unplugging this board loses nothing."),
    ("problems", "Problems that `roundel status` explains."),
    ("operations_running", "Puts, gets and removes under way."),
    (
        "link_bytes_waiting",
        "Bytes that wait for links to other boards.",
    ),
    ("links_up", "Links to other boards."),
    ("store_disk_bytes", "Size of the store on the medium."),
    ("store_free_bytes", "Free space of the medium."),
];

/// The board's counters, exported as `roundel_NAME_total`.
const COUNTERS: &[(&str, &str)] = &[
    ("boards_given_up", "Boards struck off after a long absence."),
    (
        "boards_unreached",
        "Boards that could call this one and not be called.",
    ),
    (
        "boots_raised",
        "Starts that others remembered and this board did not.",
    ),
    ("calls", "Calls of clients and of the page."),
    (
        "cells_differing",
        "Parts of the key space in which two copies differed.",
    ),
    ("censuses", "Votes held on an absent board."),
    (
        "censuses_of_a_minority",
        "Such votes with too few boards there.",
    ),
    (
        "clock_corrections",
        "Times that the others' clocks set this one right.",
    ),
    ("codes_made", "One-time codes made."),
    ("codes_proved", "One-time codes that let a board in."),
    ("codes_refused", "One-time codes that were wrong."),
    (
        "conflicts",
        "Writes that lost against one of a ring that had formed apart.",
    ),
    (
        "datagrams_dropped",
        "Datagrams of boards that made no sense or had no valid tag.",
    ),
    (
        "doubts_dismissed",
        "Times that a damaged store turned out to be whole enough.",
    ),
    (
        "frames_malformed",
        "Messages on links that could not be read.",
    ),
    ("frames_misplaced", "Messages that belong elsewhere."),
    ("frames_refused", "Messages on links with a wrong tag."),
    (
        "links_unencrypted_refused",
        "Links that a private ring refused because the other board cannot encrypt.",
    ),
    (
        "hellos_refused",
        "Boards turned away as they introduced themselves.",
    ),
    ("hints_kept", "Items kept for an absent board."),
    (
        "hints_of_strangers",
        "Announcements of boards without the key.",
    ),
    (
        "items_dropped",
        "Items given away to the boards where they belong.",
    ),
    ("items_handed_over", "Items given to other boards."),
    (
        "keys_malformed",
        "Keys of other boards that could not be read.",
    ),
    ("keys_taken", "Keys taken over from other boards."),
    (
        "link_queue_full",
        "Messages dropped as too many waited for a link.",
    ),
    ("logs_damaged", "Starts with a damaged store."),
    (
        "marks_refused",
        "Fingerprints of other boards that were refused.",
    ),
    ("members_down", "Times that a board was found absent."),
    ("merges_refused", "Rings met that differ in name or mode."),
    (
        "messages_too_large",
        "Messages to other boards that exceeded a frame and were refused.",
    ),
    (
        "owners_malformed",
        "Owners' records of other boards that could not be read.",
    ),
    (
        "programs_unreadable",
        "Programs on this board's card that could not be read.",
    ),
    ("read_repairs", "Stale copies that a read found and mended."),
    (
        "replies_late",
        "Answers of boards that came after their time.",
    ),
    ("restamps", "Writes begun anew as a copy had a newer one."),
    (
        "returns",
        "Times that this board came back after it was struck off.",
    ),
    ("rotations", "Keys replaced."),
    (
        "shares_refused",
        "Keys and passwords not shared, as the other's key was invalid.",
    ),
    (
        "stamps_quarantined",
        "Items kept back as a wrong clock had stamped them.",
    ),
    (
        "stamps_refused",
        "Writes refused as they were stamped far in the future.",
    ),
    ("stamps_renewed", "Items stamped anew."),
    (
        "starts_forgotten",
        "Times that this card turned out to be an older copy.",
    ),
    ("store_batches", "Writes to the store."),
    (
        "store_commits",
        "Syncs of the store, of one write or several.",
    ),
    ("store_corrupt", "Damaged places found in the store."),
    (
        "store_reopened",
        "Times that the store was opened anew after an error.",
    ),
    (
        "stores_emptied",
        "Times that this board's copies were taken anew from the others.",
    ),
    ("strays_dropped", "Items dropped that had no business here."),
    ("syncs", "Comparisons with another copy."),
    ("syncs_equal", "Those of them that found no difference."),
    ("tombstones_collected", "Traces of removed items that went."),
    (
        "views_exchanged",
        "Operations that met another list of members.",
    ),
    (
        "views_heard",
        "Lists of members asked for as another board had a newer one.",
    ),
    (
        "writes_forgotten",
        "Times that another board had lost what it had acknowledged.",
    ),
];

impl<B: Backend> Service<B> {
    /// Renders the process's counters, and the board's metrics if it responds in time.
    pub(super) async fn handle_metrics(&self) -> Answer {
        let mut page = telemetry::render();
        page += &telemetry::operation::read().render();
        let name = "roundel_build_info";
        telemetry::head(
            &mut page,
            "gauge",
            name,
            "Always 1; the label has the version.",
        );
        let version = &self.env().version;
        write_line(&mut page, format_args!("{name}{{version=\"{version}\"}} 1"));
        if let Some(bytes) = (self.env().written_bytes)() {
            let help = "Bytes written to media by this process.";
            write_metric(
                &mut page,
                "counter",
                "storage_written_bytes_total",
                help,
                bytes,
            );
        }
        if let Some(bytes) = (self.env().memory_bytes)() {
            let help = "Memory that this process takes.";
            write_metric(&mut page, "gauge", "resident_memory_bytes", help, bytes);
        }
        if let Some(overview) = self.try_overview().await {
            write_board_metrics(&mut page, &overview, self.env().problems.len());
        }
        Answer::new(200, "text/plain; version=0.0.4; charset=utf-8", page)
    }
}

fn write_board_metrics(page: &mut String, overview: &Overview, startup_problems: usize) {
    let health = &overview.health;
    let alive = overview.members.iter().filter(|member| member.alive);
    let problems = startup_problems + health.troubles.len();
    let counted = |name: &str| {
        let mut counters = overview.counters.iter();
        counters.find(|(it, _)| *it == name).map_or(0, |it| it.1)
    };
    for (name, help) in GAUGES {
        let value = match *name {
            "uptime_seconds" => overview.uptime.as_secs(),
            "boot" => overview.boot,
            "members" => overview.members.len() as u64,
            "members_alive" => alive.clone().count() as u64,
            "settled" => overview.settled.into(),
            "items" => health.items,
            "tombstones" => health.tombstones,
            "handover_pending" => health.handover_pending,
            "under_replicated" => health.under_replicated,
            "diskless" => (health.store == "diskless").into(),
            "safe_to_unplug" => health.risk.is_none().into(),
            "problems" => problems as u64,
            other => counted(other),
        };
        write_metric(page, "gauge", name, help, value);
    }
    for (name, help) in COUNTERS {
        write_metric(
            page,
            "counter",
            &format!("{name}_total"),
            help,
            counted(name),
        );
    }
}

fn write_metric(page: &mut String, kind: &str, name: &str, help: &str, value: u64) {
    let name = format!("roundel_{name}");
    telemetry::head(page, kind, &name, help);
    write_line(page, format_args!("{name} {value}"));
}

fn write_line(page: &mut String, text: std::fmt::Arguments<'_>) {
    writeln!(page, "{text}").expect("writing to a String cannot fail");
}
