//! Rows 56 to 59: files on slow storage. An upload, a backup, the refill of a replaced board, and
//! small puts beside an upload. Row 69: a folder of photos. Each node has a disk of its own, whose
//! requests are counted.

use std::fs;
use std::io::Write;
use std::process::Command;
use std::time::{Duration, Instant};

use roundel_test_support::namespace::{isolated, text};
use roundel_test_support::wait;
use serde_json::json;

use super::small::{ALONE, KEY_P99, OBJECT_P99, latencies, measure_beside};
use super::transfer::{CPU, RATE, SOURCE_FILE_MB, back_up, write_source};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{
    BUCKET, Cluster, Disk, GARAGE, MB, POLL, REPLICAS, REPLICATION_TIME_MAX, ROUNDEL, disk_bytes,
    fill, require_room,
};
use crate::goal::Goal;
use crate::lan::catch_panic;
use crate::ours::call_method;
use crate::process::{START_TIME_MAX, find_program, usage_of_all};
use crate::row::{Context, Row, rotated};
use crate::slow_storage;

const UPLOAD: u32 = 56;
const BACKUP: u32 = 57;
const REFILL: u32 = 58;
const BESIDE: u32 = 59;
const PHOTOS: u32 = 69;
const PHOTO_MB: u64 = 3;
const ONE_FILE: &str = "one large file";
const COMMITS: (&str, &str) = ("ext4 commits per GiB", "");
const FLUSHES: (&str, &str) = ("flushes per GiB", "");
const WRITES: (&str, &str) = ("write requests per GiB", "");
const RSYNC: &str = "rsync";
const WITH_PUTS: &str = "roundel with small puts";
/// Interval at which a disk that is being refilled is measured.
const REFILL_POLL: Duration = Duration::from_millis(5);

pub const UPLOAD_ROW: Row = Row {
    numbers: &[UPLOAD],
    name: "files: one client's upload on slow storage",
    run: |context| repeat(context, &[ROUNDEL, GARAGE], upload),
    goals: &[
        Goal::at_least(UPLOAD, RATE.0, 2.0, GARAGE).when_quiet(),
        Goal::within(UPLOAD, COMMITS.0, 1_200.0),
        Goal::compare(UPLOAD, FLUSHES.0, GARAGE),
        Goal::compare(UPLOAD, WRITES.0, GARAGE),
    ],
};

pub const RESTIC_ROW: Row = Row {
    numbers: &[BACKUP],
    name: "files: a backup by restic on slow storage",
    run: run_restic,
    goals: &[
        Goal::compare(BACKUP, RATE.0, GARAGE),
        Goal::compare(BACKUP, FLUSHES.0, GARAGE),
    ],
};

pub const REFILL_ROW: Row = Row {
    numbers: &[REFILL],
    name: "files: refilling a replaced board on slow storage",
    run: |context| repeat(context, &[ROUNDEL, RSYNC, WITH_PUTS], refill),
    goals: &[
        Goal::at_least(REFILL, RATE.0, 0.8, RSYNC).when_quiet(),
        Goal::at_most(REFILL, FLUSHES.0, 2.0, RSYNC),
    ],
};

pub const BESIDE_ROW: Row = Row {
    numbers: &[BESIDE],
    name: "files: small puts beside an upload on slow storage",
    run: |context| repeat(context, &[ROUNDEL], beside),
    goals: &[
        Goal::at_most(BESIDE, OBJECT_P99.0, 4.0, ALONE).when_quiet(),
        Goal::at_most(BESIDE, KEY_P99.0, 4.0, ALONE).when_quiet(),
    ],
};

pub const PHOTOS_ROW: Row = Row {
    numbers: &[PHOTOS],
    name: "files: a folder of photos by WebDAV, with history, on slow storage",
    run: |context| repeat(context, &[ROUNDEL, ONE_FILE], copy_photos),
    goals: &[Goal::at_least(PHOTOS, RATE.0, 0.8, ONE_FILE).when_quiet()],
};

/// One repetition of one system.
struct Turn<'a> {
    context: &'a Context,
    system: &'static str,
    disks: &'a [Disk],
    figures: &'a mut Figures,
}

impl Turn<'_> {
    fn start(&self) -> Result<Cluster, Fault> {
        Cluster::start_on(self.context, self.system, self.disks)
    }

    /// Runs `work`, which stores `mb` on the last disk and returns the seconds that count. Adds the
    /// rate and that disk's requests to the figures.
    fn measure(
        &mut self,
        row: u32,
        mb: u64,
        work: impl FnOnce() -> Result<f64, Fault>,
    ) -> Result<(), Fault> {
        let disk = &self.disks[self.disks.len() - 1];
        let (before, seconds, after) = (disk.requests()?, work()?, disk.requests()?);
        let gib = (mb * MB) as f64 / f64::from(1 << 30);
        let mut add = |measure, sample| self.figures.add(row, self.system, measure, sample);
        add(RATE, mb as f64 / seconds);
        add(COMMITS, (after.commits - before.commits) / gib);
        add(FLUSHES, (after.flushes - before.flushes) / gib);
        add(WRITES, (after.writes - before.writes) / gib);
        Ok(())
    }
}

/// Gives the systems their turns, each with delayed syncs and on fresh disks.
fn repeat(
    context: &Context,
    systems: &[&'static str],
    measure: impl Fn(&mut Turn<'_>) -> Result<(), Fault> + Sync,
) -> Result<Vec<Figure>, Fault> {
    let mb = context.files.backup_mb.max(context.files.object_mb);
    require_room(context, (REPLICAS + 2) * mb * MB)?;
    let mut figures = Figures::default();
    let turns = || {
        for rep in context.repetitions() {
            for system in rotated(systems, rep) {
                let disks = (0..REPLICAS).map(|_| Disk::new(context));
                let disks = disks.collect::<Result<Vec<_>, _>>()?;
                let mut turn = Turn {
                    context,
                    system,
                    disks: &disks,
                    figures: &mut figures,
                };
                slow_storage::run(&context.delayed_syncs, || measure(&mut turn))
                    .map_err(|fault| fault.context(system))?;
            }
        }
        Ok(())
    };
    catch_panic(|| isolated(turns))?;
    Ok(figures.into_vec())
}

fn upload(turn: &mut Turn<'_>) -> Result<(), Fault> {
    let (cluster, mb) = (turn.start()?, turn.context.files.object_mb);
    let (empty, before) = (cluster.disk_bytes(), usage_of_all(cluster.processes())?);
    turn.measure(UPLOAD, mb, || {
        let start = Instant::now();
        cluster.client(0)?.put("large", mb * MB)?;
        let seconds = start.elapsed().as_secs_f64();
        cluster.wait_for_replicas(&empty, mb * MB).map(|()| seconds)
    })?;
    let cpu_s = usage_of_all(cluster.processes())?.cpu_s - before.cpu_s;
    let cpu_s_per_gb = cpu_s * 1e3 / mb as f64;
    turn.figures.add(UPLOAD, turn.system, CPU, cpu_s_per_gb);
    Ok(())
}

/// Sends `--backup-mb` as one file after another, as a file manager does.
fn copy_photos(turn: &mut Turn<'_>) -> Result<(), Fault> {
    let (context, photos) = (
        turn.context,
        turn.context.files.backup_mb.div_ceil(PHOTO_MB),
    );
    let (count, mb) = (
        if turn.system == ROUNDEL { photos } else { 1 },
        photos * PHOTO_MB,
    );
    let (cluster, source) = (
        Cluster::start_on(context, ROUNDEL, turn.disks)?,
        context.temp_dir("photo-")?,
    );
    let path = source.path().join("photo").display().to_string();
    let mut file = fs::File::create(&path)?;
    fill("photo", mb / count * MB, |piece| Ok(file.write_all(piece)?))?;
    file.sync_all()?;
    let urls = format!(
        "http://{}/dav/{BUCKET}/[1-{count}].jpg",
        cluster.addresses[0]
    );
    turn.measure(PHOTOS, mb, || {
        Ok(super::drive::curl(&urls, &["--fail-early", "-T", &path])?.0)
    })
}

fn run_restic(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (source, mb) = (context.temp_dir("source-")?, context.files.backup_mb);
    write_source(source.path(), mb)?;
    repeat(context, &[ROUNDEL, GARAGE], |turn| {
        let cluster = turn.start()?;
        turn.measure(BACKUP, mb, || back_up(&cluster, source.path()))
    })
}

fn beside(turn: &mut Turn<'_>) -> Result<(), Fault> {
    let (cluster, names) = (turn.start()?, (ROUNDEL, ALONE));
    measure_beside(turn.context, &cluster, BESIDE, names, turn.figures)
}

/// Both systems copy files of the same size to the last disk, and read them from the page cache.
fn refill(turn: &mut Turn<'_>) -> Result<(), Fault> {
    let files = turn.context.files.backup_mb.div_ceil(SOURCE_FILE_MB);
    let (mb, disks) = (files * SOURCE_FILE_MB, turn.disks);
    let target = &disks[disks.len() - 1];
    if turn.system == RSYNC {
        write_source(&disks[0].path(), mb)?;
        let mut rsync = Command::new(find_program(RSYNC, RSYNC)?);
        rsync.args(["--archive", "--fsync"]);
        rsync.args([disks[0].path(), target.path()]);
        return turn.measure(REFILL, mb, || {
            let (start, output) = (Instant::now(), rsync.output()?);
            match output.status.success() {
                true => Ok(start.elapsed().as_secs_f64()),
                false => Err(Fault::new(text(&output))),
            }
        });
    }
    let mut cluster = Cluster::start_on(turn.context, ROUNDEL, disks)?;
    for number in 0..files {
        (cluster.client(0)?).put(&number.to_string(), SOURCE_FILE_MB * MB)?;
    }
    let ring = cluster.ring()?;
    let stats = call_method(ring.addresses[2], "get_node_state", &json!({}))?;
    ring.processes.pop();
    let forget = || {
        call_method(
            ring.addresses[0],
            "remove_node",
            &json!({"node": stats["hash"]}),
        )
    };
    wait::poll(START_TIME_MAX, POLL, forget)?;
    let data = target.path().join("data");
    fs::remove_dir_all(&data)?;
    fs::create_dir(&data)?;
    ring.spawn_nodes()?;
    // The time of the board's start does not grow with the files, so it is left out.
    let has_blocks = || fs::read_dir(data.join("store/large")).is_ok_and(|it| it.count() > 0);
    wait::poll(START_TIME_MAX, REFILL_POLL, || {
        has_blocks().then_some(()).ok_or(())
    })
    .map_err(|()| Fault::new("the new board receives no block"))?;
    if turn.system == WITH_PUTS {
        let [_, keys] = latencies(&cluster, "beside-", true, turn.context.time)?;
        let p99_ms = wait::median_and_p99(keys).1.as_secs_f64() * 1e3;
        turn.figures.add(REFILL, WITH_PUTS, KEY_P99, p99_ms);
        return Ok(());
    }
    // Some blocks have arrived by now.
    let (used, ring) = (target.used_bytes()?, cluster.ring()?);
    let empty = used.saturating_sub(disk_bytes(&data.join("store/large")));
    turn.measure(REFILL, mb, || {
        let start = Instant::now();
        wait::poll(REPLICATION_TIME_MAX, REFILL_POLL, || {
            match target.used_bytes()?.saturating_sub(empty) {
                bytes if bytes >= mb * MB / 100 * 97 => Ok(()),
                bytes => Err(Fault::new(format!("only {bytes} bytes have arrived"))),
            }
        })?;
        ring.settle()?;
        Ok(start.elapsed().as_secs_f64())
    })
}
