//! Rows 31, 32 and 35: the rate of one large upload, of its download, and of a backup by restic.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use roundel_test_support::namespace::text;

use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{BUCKET, Cluster, GARAGE, MB, REGION, REPLICAS, ROUNDEL, require_room};
use crate::goal::Goal;
use crate::process::{find_program, usage_of_all};
use crate::row::{Context, Row, rotated};

const PUT: u32 = 31;
const GET: u32 = 32;
const BACKUP: u32 = 35;
pub(super) const RATE: (&str, &str) = ("rate", "MB/s");
pub(super) const CPU: (&str, &str) = ("processor per GB", "s");
/// The size of each file in a backup.
pub(super) const SOURCE_FILE_MB: u64 = 10;
/// The folder of restic's repository, and its password.
pub(super) const REPOSITORY: &str = "restic";
pub(super) const PASSWORD: &str = "bench";

pub const LARGE: Row = Row {
    numbers: &[PUT, GET],
    name: "files: put and get of a large object, one client",
    run: run_large,
    goals: &[
        Goal::at_least(PUT, RATE.0, 1.0, GARAGE).when_quiet(),
        Goal::at_least(GET, RATE.0, 0.8, GARAGE).when_quiet(),
    ],
};

pub const RESTIC: Row = Row {
    numbers: &[BACKUP],
    name: "files: a backup by restic",
    run: run_restic,
    goals: &[Goal::at_least(BACKUP, RATE.0, 1.0, GARAGE).when_quiet()],
};

fn run_large(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, mb) = (Figures::default(), context.files.object_mb);
    require_room(context, REPLICAS * mb * MB)?;
    for rep in context.repetitions() {
        for system in rotated(&[ROUNDEL, GARAGE], rep) {
            let cluster = Cluster::start(context, system)?;
            let (mut client, empty) = (cluster.client(0)?, cluster.disk_bytes());
            for row in [PUT, GET] {
                let (before, start) = (usage_of_all(cluster.processes())?, Instant::now());
                match row {
                    PUT => client.put("large", mb * MB)?,
                    _ => client.get("large", mb * MB)?,
                }
                figures.add(row, system, RATE, mb as f64 / start.elapsed().as_secs_f64());
                cluster.wait_for_replicas(&empty, mb * MB)?;
                let cpu_s = usage_of_all(cluster.processes())?.cpu_s - before.cpu_s;
                figures.add(row, system, CPU, cpu_s * 1e3 / mb as f64);
            }
        }
    }
    Ok(figures.into_vec())
}

fn run_restic(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, mb) = (Figures::default(), context.files.backup_mb);
    require_room(context, (REPLICAS + 1) * mb * MB)?;
    let source = context.temp_dir("source-")?;
    write_source(source.path(), mb)?;
    for rep in context.repetitions() {
        for system in rotated(&[ROUNDEL, GARAGE], rep) {
            let seconds = back_up(&Cluster::start(context, system)?, source.path())?;
            figures.add(BACKUP, system, RATE, mb as f64 / seconds);
        }
    }
    Ok(figures.into_vec())
}

/// Fills a directory with files of random bytes, which restic can neither compress nor deduplicate.
pub(super) fn write_source(directory: &Path, mb: u64) -> Result<(), Fault> {
    for start_mb in (0..mb).step_by(SOURCE_FILE_MB as usize) {
        let mut bytes = vec![0; (SOURCE_FILE_MB.min(mb - start_mb) * MB) as usize];
        getrandom::fill(&mut bytes)?;
        let mut file = File::create(directory.join(start_mb.to_string()))?;
        file.write_all(&bytes)?;
        file.sync_all()?;
    }
    Ok(())
}

/// Returns the seconds that the first backup of a directory takes.
pub(super) fn back_up(cluster: &Cluster, source: &Path) -> Result<f64, Fault> {
    let run = |args: &[&str]| -> Result<(), Fault> {
        let output = restic(cluster)?.args(args).current_dir(source).output()?;
        match output.status.success() {
            true => Ok(()),
            false => Err(Fault::new(format!("restic {args:?}: {}", text(&output)))),
        }
    };
    run(&["init"])?;
    let start = Instant::now();
    run(&["backup", "."])?;
    Ok(start.elapsed().as_secs_f64())
}

/// Returns restic, without its cache, for the repository on the first node.
pub(super) fn restic(cluster: &Cluster) -> Result<Command, Fault> {
    let repository = format!("s3:http://{}/{BUCKET}/{REPOSITORY}", cluster.addresses[0]);
    let mut command = Command::new(find_program("restic", "restic")?);
    command
        .args(["--no-cache", "--quiet", "--repo", &repository])
        // No proxy or credentials of the user apply.
        .env_clear()
        .env("RESTIC_PASSWORD", PASSWORD)
        .env("AWS_ACCESS_KEY_ID", &cluster.credentials.access_key)
        .env("AWS_SECRET_ACCESS_KEY", &cluster.credentials.secret_key)
        .env("AWS_DEFAULT_REGION", REGION);
    Ok(command)
}
