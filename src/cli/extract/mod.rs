//! `roundel extract`: saves the files and keys of a disk that no board runs on.
//!
//! | Module | |
//! |---|---|
//! | `source` | finds the stores, and checks that they may be read together |
//! | `files` | writes the files, and the content that no record names |
//! | `target` | writes one file |
//! | `encrypted` | opens the encrypted copies that the disk keeps for another ring |
//! | `keys` | writes the keys and definitions as a backup |
//! | `copy` | copies a damaged store, for the card's scripts |

pub(crate) mod copy;
mod encrypted;
mod files;
mod keys;
mod source;
mod target;
mod version;

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::Serialize;

use self::encrypted::Copies;
use self::version::Selection;
use crate::failure::{Failure, Kind};
use crate::file::download::unwritable;
use crate::file::location::SCHEME;
use crate::file::walk::shown;
use crate::output::out::{Out, counted, escaped, format_bytes, note};
use roundel_base::time::WallTime;
use roundel_base::version::Stamp;
use roundel_proto::schedule::zone::moment;
use roundel_runtime::store::extract::{Extraction, Source};

/// Arguments of `roundel extract`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Needs no ring and no network, and writes nothing to the disk that it reads. FOLDER gets \
files/BUCKET/KEY, backup.jsonl for `roundel restore`, and report.txt. \
A file with gaps ends in .partial, and \
content whose name is lost goes to unnamed/. Files that were removed go to other/. \
Several disks of one ring fill each other's gaps.
An encrypted off-site copy needs the key from its recovery sheet, or the password of its ring's \
owner. A terminal asks for that. Backups of restic need neither.
The exit code is 1 if anything was damaged.
Examples:
  sudo roundel extract /mnt/disk --list
  sudo roundel extract /mnt/disk --to saved --prefix photos/2026/")]
pub(crate) struct Args {
    /// A mounted disk, a data directory, or the store in one.
    #[arg(value_name = "DIR", required = true)]
    directories: Vec<PathBuf>,
    /// The folder to write to. It must be new or empty.
    #[arg(long, value_name = "FOLDER", required_unless_present = "list")]
    to: Option<PathBuf>,
    /// Only list the files.
    #[arg(long)]
    list: bool,
    /// Take only the files whose BUCKET/KEY starts with this, and no keys.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Take the files as they were at this time (UTC), such as tuesday or 2026-12-22. A bucket
    /// without history has only the files that have not changed since.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    as_of: Option<u64>,
    /// Take the removed and replaced versions instead of the files. Each name ends in its time.
    #[arg(long, conflicts_with = "as_of")]
    versions: bool,
    /// Read the key or the password of an encrypted off-site copy from the first line of this file.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Combine the stores of different rings.
    #[arg(long)]
    merge: bool,
    /// Print the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

fn parse_time(text: &str) -> Result<u64, moment::MomentError> {
    moment::parse(text, "UTC", crate::system::now().as_millis() as u64)
}

/// The totals of an extraction, and the file that lists its problems.
#[derive(Serialize)]
struct Report {
    files: u64,
    bytes: u64,
    unnamed: u64,
    old_versions: u64,
    /// The files and keys in the folder `other`.
    other: u64,
    /// The files in the folder `unverified`.
    unverified: u64,
    /// The buckets that are written without decrypting them.
    encrypted: Vec<String>,
    keys: u64,
    problems: u64,
    #[serde(skip)]
    file: BufWriter<File>,
}

impl Report {
    fn create(folder: &Path) -> io::Result<Self> {
        let file = BufWriter::new(File::create(folder.join("report.txt"))?);
        Ok(Report {
            files: 0,
            bytes: 0,
            unnamed: 0,
            old_versions: 0,
            other: 0,
            unverified: 0,
            encrypted: Vec::new(),
            keys: 0,
            problems: 0,
            file,
        })
    }

    fn add_problem(&mut self, text: &str) -> io::Result<()> {
        self.problems += 1;
        writeln!(self.file, "{}", escaped(text))
    }
}

/// A temporary directory, which is removed on drop. So are the folders that were created for it,
/// if they are empty.
struct Scratch {
    path: PathBuf,
    created: Vec<PathBuf>,
}

impl Scratch {
    fn create(parent: &Path) -> io::Result<Self> {
        let missing = parent.ancestors().take_while(|it| !it.exists());
        let created = missing.map(Path::to_owned).collect();
        let path = parent.join(format!(".roundel-extract-{}", std::process::id()));
        fs::create_dir_all(parent)?;
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Scratch { path, created })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
        let _ = self.created.iter().try_for_each(fs::remove_dir);
    }
}

/// Extracts or lists the data.
///
/// # Errors
/// Fails if a directory cannot be used, and, after writing all the rest, if anything was damaged.
pub(crate) fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let (stores, _locks) = source::find_stores(&args.directories)?;
    let to = args.to.clone().unwrap_or_else(std::env::temp_dir);
    source::check_outside(&to, &args.directories)?;
    if !args.list && to.exists() && fs::read_dir(&to).map_err(unwritable)?.next().is_some() {
        let what = format!("{} is not empty", shown(&to));
        return Err(Failure::usage(
            what,
            "give a new folder, so that nothing is overwritten",
        ));
    }
    let scratch = Scratch::create(&to).map_err(unwritable)?;
    let mut data = Extraction::new(&scratch.path).map_err(unwritable)?;
    let (mut sources, mut damaged) = (Vec::new(), Vec::new());
    for store in &stores {
        let found = data.add(store).map_err(unwritable)?;
        damaged.extend(found.first().filter(|it| !it.is_whole).map(describe_damage));
        sources.push(found);
        damaged.extend(source::omitted_previous(store, &stores));
    }
    if !args.merge {
        source::check_one_ring(&sources)?;
    }
    let has_other = data.decide().map_err(unwritable)?;
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let prefix = prefix.strip_prefix(SCHEME).unwrap_or(prefix);
    args.as_of
        .inspect(|it| note(&format!("as of {} UTC", WallTime(*it))));
    let selection = match (args.as_of, args.versions) {
        (Some(time_ms), _) => Selection::AsOf(Stamp::new(time_ms, u16::MAX)),
        (None, true) => Selection::Old,
        (None, false) => Selection::Current,
    };
    let password_file = args.password_file.as_deref();
    let mut copies = encrypted::unlock(&data, (prefix, selection), password_file)?;
    files::check_prefix((&data, &copies), (prefix, selection), has_other)
        .inspect_err(|_| damaged.iter().for_each(|text| note(text)))?;
    if args.list {
        damaged.iter().for_each(|text| note(text));
        return files::list((&data, &mut copies), (prefix, selection), args.json, out);
    }
    let report = write(
        (&mut data, has_other, copies),
        sources,
        &damaged,
        (prefix, selection),
        &to,
    )
    .map_err(unwritable)?;
    if report.old_versions > 0 && matches!(selection, Selection::Current) {
        let versions = counted(report.old_versions, "old version");
        note(&format!(
            "left out {versions}; --as-of and --versions extract them"
        ));
    }
    conclude(&report, &to, args.json, out)
}

/// Prints the totals, and fails if there was a problem.
fn conclude(report: &Report, to: &Path, is_json: bool, out: &mut Out) -> Result<(), Failure> {
    if report.unverified > 0 {
        note(&format!(
            "unverified/ has {} that the inventory of an encrypted copy does not list",
            counted(report.unverified, "file")
        ));
    }
    let text = format!("{} to {}", summary(report), shown(to));
    out.report(is_json, serde_json::json!(report), &text)?;
    match report.problems {
        0 => Ok(()),
        count => Err(Failure::new(
            Kind::Failed,
            format!("not everything is intact: {}", counted(count, "problem")),
            format!(
                "see {}; the disk of another board may fill the gaps",
                shown(&to.join("report.txt"))
            ),
        )),
    }
}

fn describe_damage(source: &Source) -> String {
    let path = shown(&source.path);
    format!("{path} is damaged or missing, so keys and names may be lost or outdated")
}

fn write(
    (data, has_other, mut copies): (&mut Extraction, bool, Copies),
    sources: Vec<Vec<Source>>,
    damaged: &[String],
    (prefix, selection): (&str, Selection),
    to: &Path,
) -> io::Result<Report> {
    let mut report = Report::create(to)?;
    damaged
        .iter()
        .try_for_each(|text| report.add_problem(text))?;
    files::write_all((data, &mut copies), (prefix, selection), to, &mut report)?;
    for bucket in &copies.locked {
        writeln!(report.file, "{bucket} is still encrypted")?;
    }
    report.encrypted = copies.locked;
    if prefix.is_empty() {
        let sources = sources.into_iter().flatten().collect();
        keys::write(data, sources, &to.join("backup.jsonl"), &mut report)?;
        files::skip_others(data, selection, &mut report)?;
    }
    if has_other && matches!(selection, Selection::Current) {
        report.other = write_other(data, prefix, &to.join("other"))?;
    }
    if prefix.is_empty() {
        files::write_unnamed(data, &to.join("unnamed"), &mut report)?;
    }
    let summary = summary(&report);
    writeln!(report.file, "{summary}")?;
    report.file.flush()?;
    nix::unistd::syncfs(report.file.get_ref())?;
    Ok(report)
}

/// Writes the finds that a whole database does not have, and counts them. Their gaps are no damage.
fn write_other(data: &mut Extraction, prefix: &str, to: &Path) -> io::Result<u64> {
    data.show_other();
    fs::create_dir(to)?;
    let mut report = Report::create(to)?;
    files::write_all(
        (data, &mut Copies::default()),
        (prefix, Selection::Current),
        to,
        &mut report,
    )?;
    if prefix.is_empty() {
        keys::write(data, Vec::new(), &to.join("backup.jsonl"), &mut report)?;
    }
    report.file.flush()?;
    let count = report.files + report.keys + report.problems;
    note(&format!(
        "other/ has {} that the ring had removed",
        counted(count, "item")
    ));
    Ok(count)
}

fn summary(report: &Report) -> String {
    let unnamed = match report.unnamed {
        0 => String::new(),
        count => format!(", {} without a name", counted(count, "piece")),
    };
    let (files, keys) = (
        counted(report.files, "whole file"),
        counted(report.keys, "key"),
    );
    format!(
        "extracted {files} ({}){unnamed} and {keys}",
        format_bytes(report.bytes)
    )
}
