//! Rows 77 to 80: a backup that a board opens, beside restic without its cache on the same ring.

pub mod index;
mod owner;

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use super::small::{ALONE, KEY_P99, OBJECT_P99, measure_during};
use super::transfer::{RATE, back_up, restic};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{Cluster, MB, REPLICAS, ROUNDEL, require_room};
use crate::goal::Goal;
use crate::row::{Context, Row, rotated};
use owner::{Owner, drain, output};

const OPEN: u32 = 77;
const FILE: u32 = 78;
const FOLDER: u32 = 79;
const BESIDE: u32 = 80;
const RESTIC: &str = "restic";
const FIRST_FOLDER: (&str, &str) = ("first folder", "s");
const PHOTO_MB: u64 = 3;

pub const ROW: Row = Row {
    numbers: &[OPEN, FILE, FOLDER, BESIDE],
    name: "backups: the first folder, a large file, photos, and small puts beside them",
    run,
    goals: &[
        Goal::at_most(OPEN, FIRST_FOLDER.0, 1.25, RESTIC).when_quiet(),
        Goal::at_least(FILE, RATE.0, 0.8, RESTIC).when_quiet(),
        Goal::at_least(FOLDER, RATE.0, 0.8, RESTIC).when_quiet(),
        Goal::at_most(BESIDE, OBJECT_P99.0, 4.0, ALONE).when_quiet(),
        Goal::at_most(BESIDE, KEY_P99.0, 4.0, ALONE).when_quiet(),
    ],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let photos = context.files.backup_mb.div_ceil(2 * PHOTO_MB);
    let (mut figures, mb) = (Figures::default(), photos * PHOTO_MB);
    require_room(context, (REPLICAS + 1) * 2 * mb * MB)?;
    let (source, cluster) = (
        context.temp_dir("source-")?,
        Cluster::start(context, ROUNDEL)?,
    );
    write_home(source.path(), photos)?;
    let empty = cluster.disk_bytes();
    back_up(&cluster, source.path())?;
    cluster.wait_for_replicas(&empty, 2 * mb * MB)?;
    let owner = Owner::claim(context, &cluster)?;
    // Like the board, restic takes no lock.
    let unlocked = |args: &[&str]| -> Result<_, Fault> {
        let mut command = restic(&cluster)?;
        command.arg("--no-lock").args(args);
        Ok(command)
    };
    for rep in context.repetitions() {
        let mut day = String::new();
        for system in rotated(&[ROUNDEL, RESTIC], rep) {
            let start = Instant::now();
            match *system {
                ROUNDEL => day = owner.open()?,
                _ => _ = output(&mut unlocked(&["ls", "latest", "/"])?)?,
            }
            let open_s = start.elapsed().as_secs_f64();
            figures.add(OPEN, system, FIRST_FOLDER, open_s);
            for (row, name, path) in [(FILE, "file", "film"), (FOLDER, "zip", "photos")] {
                // Each run of restic opens the backup again, which is no part of its rate.
                let (mut command, excluded_s) = match *system {
                    ROUNDEL => (owner.request(name, &format!("day={day}&path={path}"))?, 0.0),
                    _ => (unlocked(&["dump", "latest", path])?, open_s),
                };
                let start = Instant::now();
                drain(&mut command, mb * MB)?;
                let seconds = start.elapsed().as_secs_f64() - excluded_s;
                figures.add(row, system, RATE, mb as f64 / seconds);
            }
        }
        let download = |is_done: &AtomicBool| {
            while !is_done.load(Ordering::Relaxed) {
                drain(&mut owner.request("zip", &format!("day={day}"))?, mb * MB)?;
            }
            Ok(())
        };
        let names = (ROUNDEL, ALONE);
        measure_during(context, &cluster, BESIDE, names, &mut figures, download)?;
        owner.close()?;
    }
    Ok(figures.into_vec())
}

/// Writes a folder of photos, and a film as large as all of them.
fn write_home(directory: &Path, photos: u64) -> Result<(), Fault> {
    let write = |name: &str, mb: u64| -> Result<(), Fault> {
        let mut bytes = vec![0; (mb * MB) as usize];
        getrandom::fill(&mut bytes)?;
        Ok(fs::write(directory.join(name), bytes)?)
    };
    fs::create_dir(directory.join("photos"))?;
    write("film", photos * PHOTO_MB)?;
    (0..photos).try_for_each(|number| write(&format!("photos/{number}.jpg"), PHOTO_MB))
}
