//! `/metrics`: counters and gauges in the Prometheus text format.
//!
//! Every metric is listed here with its help text and is exported from the start. A scraper would
//! miss the first increment of a counter that only appeared with the value 1.

use std::fmt::Write;

use roundel_telemetry as telemetry;

use crate::Service;
use crate::exchange::Answer;
use crate::health::{GUEST, Report};

/// Gauges of the board's state, exported as `roundel_NAME`.
const GAUGES: &[(&str, &str)] = &[
    (
        "blocks_freed",
        "Blocks of deleted files that this board dropped.",
    ),
    (
        "freeing_cycles",
        "Completed cycles that this board led to find the unused blocks of files.",
    ),
    ("uptime_seconds", "Time since the process started."),
    ("boot", "Number of times this board has started."),
    ("members", "Boards in the ring, including offline ones."),
    ("members_alive", "Boards in the ring that are online."),
    (
        "settled",
        "1 if no board is joining or leaving and all replicas are in place.",
    ),
    ("items", "Items on this board."),
    (
        "tombstones",
        "Tombstones (records of removed items) on this board.",
    ),
    (
        "handover_pending",
        "Items waiting to be sent to other boards.",
    ),
    ("under_replicated", "Items that have too few replicas."),
    (
        "diskless",
        "1 if the data directory is not writable, so this board stores no replicas.",
    ),
    (
        "safe_to_unplug",
        "1 if this board can be unplugged without losing data.",
    ),
    (
        "problems",
        "Current problems; `roundel status` describes them.",
    ),
    ("operations_running", "Puts, gets and removes in progress."),
    (
        "link_bytes_waiting",
        "Bytes queued for sending to other boards.",
    ),
    ("links_up", "Links to other boards."),
    ("keys_buffered", "Keys with readings only in memory."),
    ("store_disk_bytes", "Size of the store on disk."),
    ("store_free_bytes", "Free space on the disk."),
];

/// The board's counters, exported as `roundel_NAME_total`.
const COUNTERS: &[(&str, &str)] = &[
    (
        "boards_given_up",
        "Boards removed automatically after being offline for too long.",
    ),
    (
        "boards_unreached",
        "Boards that could connect to this one but were unreachable from it.",
    ),
    (
        "records_restored",
        "Records that were set aside and that no other replica had.",
    ),
    (
        "snapshots_unreadable",
        "Snapshots of the strong keys that were refused as undecodable.",
    ),
    (
        "boots_raised",
        "Times that other boards knew of a later start of this board than it had recorded.",
    ),
    (
        "buffers_lost",
        "Times that buffered readings were lost because of a wrong clock.",
    ),
    ("calls", "Calls from clients and the web page."),
    (
        "cells_differing",
        "Key ranges in which two replicas differed.",
    ),
    (
        "censuses",
        "Counts of the ring's members before a removal, in mode partial.",
    ),
    (
        "censuses_of_a_minority",
        "Counts of the ring's members that found no majority online.",
    ),
    (
        "clock_corrections",
        "Times that this board's clock was corrected from the other boards' clocks.",
    ),
    ("codes_made", "Join codes created."),
    ("codes_proved", "Join codes that admitted a board."),
    ("codes_refused", "Wrong join codes entered."),
    (
        "conflicts",
        "Writes that lost a conflict when two separately formed rings merged.",
    ),
    (
        "datagrams_dropped",
        "Datagrams from boards that were malformed or failed authentication.",
    ),
    (
        "doubts_dismissed",
        "Times that a damaged store was found usable without resynchronisation.",
    ),
    (
        "frames_malformed",
        "Messages from other boards that could not be decoded.",
    ),
    (
        "frames_misplaced",
        "Messages of a type that was not expected on their link.",
    ),
    (
        "frames_refused",
        "Messages from other boards that failed authentication.",
    ),
    (
        "links_unencrypted_refused",
        "Links that a private ring refused because the other board cannot encrypt.",
    ),
    (
        "hellos_refused",
        "Boards rejected during the link handshake.",
    ),
    (
        "hints_kept",
        "Items stored on behalf of an offline board (hinted handoff).",
    ),
    (
        "hints_of_strangers",
        "Announcements from boards without the cluster key.",
    ),
    (
        "items_dropped",
        "Items handed over to the boards responsible for them.",
    ),
    ("items_handed_over", "Items sent to other boards."),
    (
        "keys_malformed",
        "Cluster keys from other boards that could not be read.",
    ),
    ("keys_taken", "Cluster keys adopted from other boards."),
    (
        "link_queue_full",
        "Messages dropped because a link's queue was full.",
    ),
    ("logs_damaged", "Starts with a damaged store."),
    (
        "marks_refused",
        "Fingerprints of other boards that were refused.",
    ),
    (
        "members_down",
        "Times that a board was detected as offline.",
    ),
    (
        "merges_refused",
        "Rings discovered with a different cluster name or mode.",
    ),
    (
        "messages_too_large",
        "Messages to other boards that exceeded a frame and were refused.",
    ),
    (
        "owners_malformed",
        "Owner records from other boards that could not be read.",
    ),
    (
        "programs_unreadable",
        "Programs stored on this board that could not be read.",
    ),
    ("read_repairs", "Stale replicas repaired by a read."),
    (
        "replies_late",
        "Responses from other boards that arrived after the timeout.",
    ),
    (
        "restamps",
        "Writes retried because a replica had a newer version.",
    ),
    (
        "returns",
        "Times that this board rejoined after it was removed.",
    ),
    ("rotations", "Rotations of the cluster key."),
    (
        "shares_refused",
        "Times that cluster keys and passwords were not shared because the other board's public \
         key was invalid.",
    ),
    (
        "stamps_quarantined",
        "Items withheld because their timestamps came from a wrong clock.",
    ),
    (
        "stamps_refused",
        "Writes refused because their timestamps were far in the future.",
    ),
    ("stamps_renewed", "Items given a new timestamp."),
    (
        "starts_forgotten",
        "Times that this board's storage was found to be restored from an older copy.",
    ),
    ("store_batches", "Writes to the store."),
    (
        "store_commits",
        "Syncs of the store to disk, each covering one or more writes.",
    ),
    ("store_corrupt", "Corrupt parts found in the store."),
    (
        "store_reopened",
        "Times that the store was reopened after an error.",
    ),
    (
        "stores_emptied",
        "Times that this board was resynchronised from the other boards.",
    ),
    (
        "strays_dropped",
        "Items dropped because this board is not responsible for them.",
    ),
    ("syncs", "Comparisons with another replica."),
    (
        "syncs_equal",
        "Comparisons with another replica that found no difference.",
    ),
    ("tombstones_collected", "Tombstones purged."),
    (
        "views_exchanged",
        "Operations during which another board had a different member list.",
    ),
    (
        "views_heard",
        "Member lists requested because another board had a newer one.",
    ),
    (
        "writes_forgotten",
        "Times that another board had lost writes that it had acknowledged.",
    ),
];

impl Service {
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
            let help = "Bytes written to storage by this process.";
            write_metric(
                &mut page,
                "counter",
                "storage_written_bytes_total",
                help,
                bytes,
            );
        }
        if let Some(bytes) = (self.env().memory_bytes)() {
            let help = "Memory used by this process.";
            write_metric(&mut page, "gauge", "resident_memory_bytes", help, bytes);
        }
        if let Some(report) = self.health().try_report(GUEST).await {
            write_board_metrics(&mut page, &report);
        }
        Answer::new(200, "text/plain; version=0.0.4; charset=utf-8", page)
    }
}

fn write_board_metrics(page: &mut String, report: &Report) {
    let overview = &report.overview;
    let health = &overview.health;
    let alive = overview.members.iter().filter(|member| member.alive);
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
            "store_disk_bytes" => health.disk_bytes,
            "store_free_bytes" => health.free_bytes,
            "problems" => report.entries.len() as u64,
            other => counted(other),
        };
        write_metric(page, "gauge", name, help, value);
    }
    let help = "1 for each board of the ring whose disk has failed.";
    telemetry::head(page, "gauge", "roundel_disk_failed", help);
    for name in report.failed_disks() {
        let name = name.to_string().replace('\\', "\\\\").replace('"', "\\\"");
        write_line(
            page,
            format_args!("roundel_disk_failed{{board=\"{name}\"}} 1"),
        );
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
