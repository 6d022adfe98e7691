//! Row 67: WebDAV, compared with `/files` and with `rclone serve webdav`. That stores one copy on
//! one disk and does not sync it, so it shows the cost of the protocol alone. curl is the client.

use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use super::put_small;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{BUCKET, Cluster, MB, ROUNDEL, S3Client, fill, status_field};
use crate::goal::Goal;
use crate::process::{Process, find_program, free_ports};
use crate::row::{Context, Row, rotated};

const NUMBER: u32 = 67;
const FILES: &str = "roundel /files";
const RCLONE: &str = "rclone serve webdav";
const UPLOAD: (&str, &str) = ("upload", "MB/s");
const LIST_TIME: (&str, &str) = ("time of a listing", "s");
const LIST_MEMORY: (&str, &str) = ("memory of a listing", "MiB");
const MOVE_TIME: (&str, &str) = ("time to move 1,000 files", "s");
const MOVED: u64 = 1_000;

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "files: WebDAV",
    run,
    goals: &[
        Goal::at_least(NUMBER, UPLOAD.0, 0.9, FILES).when_quiet(),
        Goal::compare(NUMBER, UPLOAD.0, RCLONE),
        Goal::compare(NUMBER, LIST_TIME.0, RCLONE),
        Goal::within(NUMBER, LIST_MEMORY.0, 4.0),
        Goal::within(NUMBER, MOVE_TIME.0, 20.0).when_quiet(),
    ],
};

/// Makes a request. Returns its seconds, and the response.
pub(super) fn curl(url: &str, options: &[&str]) -> Result<(f64, String), Fault> {
    let (mut command, start) = (Command::new(find_program("curl", "curl")?), Instant::now());
    let output = command
        .args(["-fsS", "--noproxy", "*", url])
        .args(options)
        .output()?;
    match output.status.success() {
        true => Ok((
            start.elapsed().as_secs_f64(),
            String::from_utf8(output.stdout)?,
        )),
        false => Err(Fault::new(format!(
            "{url}: {}",
            output.stderr.escape_ascii()
        ))),
    }
}

fn start_rclone(dir: &Path, count: u64) -> Result<(Process, String), Fault> {
    fs::create_dir_all(dir.join("root/many"))?;
    (0..count).try_for_each(|it| fs::write(dir.join(format!("root/many/{it:08}")), ""))?;
    let address = SocketAddr::from(([127, 0, 0, 1], free_ports::<1>()?[0]));
    let arguments = ["serve", "webdav", "root", "--addr", &address.to_string()];
    let mut process = Process::start(dir, "rclone", &find_program("rclone", "rclone")?, arguments)?;
    process.wait_until_listening(address)?;
    Ok((process, format!("http://{address}")))
}

/// Lists the folder `many`. Returns the seconds, and the growth of the server's memory in MiB.
fn list(server: &Process, url: &str, count: u64) -> Result<(f64, f64), Fault> {
    let process = Path::new("/proc").join(server.pid().to_string());
    let peak_mib = || status_field(&process.join("status"), "VmHWM:").unwrap_or(0) as f64 / 1_024.0;
    // This resets the peak to the present size.
    fs::write(process.join("clear_refs"), "5")?;
    let before_mib = peak_mib();
    let (seconds, listing) = curl(
        &format!("{url}/many/"),
        &["-X", "PROPFIND", "-H", "Depth: 1"],
    )?;
    match listing.matches("</D:response>").count() as u64 {
        listed if listed == count + 1 => Ok((seconds, peak_mib() - before_mib)),
        listed => Err(Fault::new(format!("{url} lists {listed} of {count} files"))),
    }
}

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (dir, count) = (context.temp_dir("dav")?, context.files.small_objects);
    let (cluster, mut figures) = (Cluster::start(context, ROUNDEL)?, Figures::default());
    let (rclone, plain) = start_rclone(dir.path(), count)?;
    let [dav, files] =
        ["dav", "files"].map(|it| format!("http://{}/{it}/{BUCKET}", cluster.addresses[0]));
    let (large, megabytes) = (dir.path().join("large"), context.files.object_mb);
    let mut file = File::create(&large)?;
    fill("large", megabytes * MB, |piece| Ok(file.write_all(piece)?))?;
    let (large, servers) = (
        large.display().to_string(),
        [(ROUNDEL, &dav), (FILES, &files), (RCLONE, &plain)],
    );
    for rep in context.repetitions() {
        for (system, url) in rotated(&servers, rep) {
            // Otherwise this upload would wait for the one that rclone has not synced.
            nix::unistd::sync();
            let (seconds, _) = curl(&format!("{url}/large"), &["-T", &large])?;
            figures.add(NUMBER, system, UPLOAD, megabytes as f64 / seconds);
        }
    }
    put_small(&cluster, "from/", S3Client::put, |it| it < MOVED)?;
    let to = format!("Destination: {dav}/to");
    let (seconds, failures) = curl(&format!("{dav}/from"), &["-X", "MOVE", "-H", &to])?;
    if !failures.is_empty() || cluster.client(0)?.count("to")? != MOVED {
        return Err(Fault::new(format!("the move is incomplete: {failures}")));
    }
    figures.add(NUMBER, ROUNDEL, MOVE_TIME, seconds);
    put_small(&cluster, "many/", S3Client::put, |it| it < count)?;
    for (system, server, url) in [
        (ROUNDEL, &cluster.processes()[0], &dav),
        (RCLONE, &rclone, &plain),
    ] {
        let (seconds, memory_mib) = list(server, url, count)?;
        figures.add(NUMBER, system, LIST_TIME, seconds);
        figures.add(NUMBER, system, LIST_MEMORY, memory_mib);
    }
    Ok(figures.into_vec())
}
