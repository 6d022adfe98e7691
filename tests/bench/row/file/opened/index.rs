//! Row 81: the time and the memory to open a backup of a million blobs, and of a tenth of that.
//!
//! Opening reads only the index, so the packs that it names do not exist. The key is made cheap,
//! since scrypt would hide the growth.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roundel_restic::wire::Hash;
use roundel_restic::wire::cipher::Key;
use roundel_restic::wire::key::parse_master;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde_json::{Value, json};

use super::owner::{Owner, output};
use super::{FIRST_FOLDER, RESTIC};
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{BUCKET, Cluster, ROUNDEL, status_field};
use crate::goal::Goal;
use crate::ours::random;
use crate::row::file::transfer::{PASSWORD, REPOSITORY, back_up, restic, write_source};
use crate::row::{Context, Row};

const NUMBER: u32 = 81;
const BLOBS: usize = 1_000_000;
/// restic begins a new index file after this many blobs, and a new pack after 16 MB.
const BLOBS_PER_FILE: usize = 50_000;
const BLOBS_PER_PACK: usize = 16;
const TENTH: &str = "roundel, a tenth";
const PEAK: (&str, &str) = ("more memory, peak", "MB");

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "backups: opening one of a million blobs",
    run,
    goals: &[
        Goal::within(NUMBER, PEAK.0, 64.0),
        Goal::at_most(NUMBER, PEAK.0, 11.0, TENTH),
        Goal::at_most(NUMBER, FIRST_FOLDER.0, 11.0, TENTH).when_quiet(),
        Goal::at_most(NUMBER, FIRST_FOLDER.0, 1.0, RESTIC).when_quiet(),
    ],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let (mut figures, source) = (Figures::default(), context.temp_dir("source-")?);
    write_source(source.path(), 1)?;
    for (system, blobs) in [(TENTH, BLOBS / 10), (ROUNDEL, BLOBS)] {
        let mut cluster = Cluster::start(context, ROUNDEL)?;
        back_up(&cluster, source.path())?;
        let master = output(restic(&cluster)?.args(["cat", "masterkey"]))?;
        let old_key = output(restic(&cluster)?.args(["list", "keys"]))?;
        store(context, &cluster, "keys", &cheap_key_file(&master)?)?;
        (cluster.client(0)?).delete(&format!("{REPOSITORY}/keys/{}", old_key.trim()))?;
        let key = parse_master(master.as_bytes())?;
        for _ in 0..blobs / BLOBS_PER_FILE {
            store(context, &cluster, "index", &index_file(&key)?)?;
        }
        for _ in context.repetitions() {
            // A board that has been idle has no freed memory to use again.
            cluster.ring()?.kill_and_restart()?;
            cluster.ring()?.settle()?;
            let owner = Owner::claim(context, &cluster)?;
            let process = Path::new("/proc").join(cluster.processes()[0].pid().to_string());
            let peak_kib = || status_field(&process.join("status"), "VmHWM:").unwrap_or(0);
            // This sets the peak to the present size.
            fs::write(process.join("clear_refs"), "5")?;
            let (before_kib, start) = (peak_kib(), Instant::now());
            owner.open()?;
            figures.add(NUMBER, system, FIRST_FOLDER, start.elapsed().as_secs_f64());
            let more_mb = (peak_kib() - before_kib) as f64 * 1_024.0 / 1e6;
            figures.add(NUMBER, system, PEAK, more_mb);
            if system == ROUNDEL {
                let start = Instant::now();
                output(restic(&cluster)?.args(["--no-lock", "ls", "latest", "/"]))?;
                figures.add(NUMBER, RESTIC, FIRST_FOLDER, start.elapsed().as_secs_f64());
            }
        }
    }
    Ok(figures.into_vec())
}

fn cheap_key_file(master: &str) -> Result<Vec<u8>, Fault> {
    let (salt, params) = (random::<64>()?, scrypt::Params::new(4, 8, 1)?);
    let key = Key::filled(|key| scrypt::scrypt(PASSWORD.as_bytes(), &salt, &params, key))?;
    let data = STANDARD.encode(key.seal(&random()?, master.as_bytes()));
    let salt = STANDARD.encode(salt);
    let file = json!({"kdf": "scrypt", "N": 16, "r": 8, "p": 1, "salt": salt, "data": data});
    Ok(file.to_string().into())
}

fn index_file(key: &Key) -> Result<Vec<u8>, Fault> {
    let blob = |at: usize| -> Result<Value, Fault> {
        let length = 1_000_000 + u32::from(u16::from_be_bytes(random()?));
        Ok(json!({
            "id": Hash(random()?), "type": "data", "offset": at * 1_070_001, "length": length,
            "uncompressed_length": length - 41,
        }))
    };
    let mut packs = Vec::new();
    for _ in 0..BLOBS_PER_FILE / BLOBS_PER_PACK {
        let blobs: Result<Vec<_>, _> = (0..BLOBS_PER_PACK).map(blob).collect();
        packs.push(json!({"id": Hash(random()?), "blobs": blobs?}));
    }
    let json = json!({"packs": packs}).to_string();
    let compressed = compress_to_vec(json.as_bytes(), CompressionLevel::Fastest);
    Ok(key.seal(&random()?, &[&[2], &compressed[..]].concat()))
}

/// Adds a file to a folder of the repository.
fn store(context: &Context, cluster: &Cluster, folder: &str, bytes: &[u8]) -> Result<(), Fault> {
    let file = context.dir().join("repository-file");
    fs::write(&file, bytes)?;
    let target = format!("ring:{BUCKET}/{REPOSITORY}/{folder}/{}", Hash::of(bytes));
    let mut copy = Command::new(&context.binary);
    copy.env("ROUNDEL_NODE", cluster.addresses[0].to_string());
    output(copy.arg("cp").arg(file).arg(target)).map(drop)
}
