//! `roundel key new`, `import` and `export`: manage files that hold the cluster key, without
//! contacting a board.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::client::credential::key;
use crate::failure::Failure;
use crate::output::out::{Out, note};
use crate::path::default_data_dir;
use crate::system::random;
use roundel_node::key_import;
use roundel_proto::keyring::StoredKeyring;
use roundel_runtime::keyring::read_text;
use roundel_security::key::ClusterKey;

/// Arguments of `roundel key new`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Install the file on each board with `roundel key import` before the board first starts, or copy it \
to the boot partition of its SD card as cluster.key. Only boards and clients with the cluster key \
can then join the ring or write to it. Keep the file secret: it gives full access.")]
pub struct NewArgs {
    /// The file to create. An existing file is never overwritten.
    #[arg(value_name = "FILE", default_value = "cluster.key")]
    file: PathBuf,
    /// Print the result as JSON: file, kid (the id of the cluster key) and epoch.
    #[arg(long)]
    pub(super) json: bool,
}

/// Arguments of `roundel key import`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The board uses the cluster key from its next start, and then joins only boards that have the same \
one. Importing a different cluster key also deletes the password of the board's web page.")]
pub struct ImportArgs {
    /// The file that contains the cluster key.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The board's data directory [default: the same as for `roundel run`].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Print the result as JSON: file, kid (the id of the cluster key) and epoch.
    #[arg(long)]
    pub(super) json: bool,
}

/// Arguments of `roundel key export`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads the cluster key from the board's data directory, so run this as root or as the user that the \
board runs as. Keep the file secret: it gives full access to the ring.")]
pub struct ExportArgs {
    /// The file to create. An existing file is never overwritten [default: standard output].
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The board's data directory [default: the same as for `roundel run`].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Print the result as JSON: file, kid (the id of the cluster key) and epoch. Without FILE,
    /// the member key holds the cluster key itself.
    #[arg(long)]
    pub(super) json: bool,
}

pub(super) fn directory(given: &Option<PathBuf>) -> PathBuf {
    given.clone().or_else(default_data_dir).unwrap_or_default()
}

/// Reports that a cluster key was written to `path`. The secret itself is not printed.
fn report(path: &Path, key: &ClusterKey, json: bool, out: &mut Out) -> io::Result<()> {
    let (file, kid) = (path.display().to_string(), key.kid().to_string());
    let result = json!({"file": file, "kid": kid, "epoch": key.epoch()});
    out.report(json, result, &format!("wrote cluster key {kid} to {file}"))
}

fn create(path: &Path, key: &ClusterKey) -> Result<(), Failure> {
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| {
        file.write_all(key.to_text().as_bytes())?;
        file.sync_all()
    });
    written.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => Failure::usage(
            format!("{} already exists", path.display()),
            "choose another file name, or delete the file if no board needs that cluster key",
        ),
        _ => Failure::failed(format!("cannot write {}: {error}", path.display())),
    })
}

/// Generates a cluster key and writes it to a new file.
///
/// # Errors
/// A usage error if the file exists.
pub fn new(args: &NewArgs, out: &mut Out) -> Result<(), Failure> {
    let key = ClusterKey::new(0, random()?);
    create(&args.file, &key)?;
    Ok(report(&args.file, &key, args.json, out)?)
}

/// Installs a cluster key in a board's data directory.
///
/// # Errors
/// A usage error if the file holds no key.
pub fn import(args: &ImportArgs, out: &mut Out) -> Result<(), Failure> {
    let key = key(&args.file)?;
    let data = directory(&args.data);
    let stored = key_import::stored_keyring(&data);
    let may_be_ended =
        |it: &StoredKeyring| !it.revoked.is_empty() && key.epoch() < it.keyring.current.epoch();
    if stored.as_ref().is_some_and(may_be_ended) {
        note("if a revoked board has this key, whoever has that board gets full access again");
        crate::remove::ask_on_terminal("Import it anyway?")?;
    }
    let path = data.join("cluster.key");
    key_import::import(&data, &key).map_err(|error| {
        Failure::failed(format!(
            "cannot write {}: {error}; run this as the board's user, and pass its data directory \
             with --data DIR",
            path.display()
        ))
    })?;
    if let Some(replaced) = stored.filter(|it| it.keyring.current != key && !args.json) {
        if replaced.confirmed {
            note(
                "this changes only this board; to give a whole ring a new key, use `roundel key \
                 rotate`",
            );
        }
        note("at its next start, this board brings its data into the ring that has this key");
    }
    report(&path, &key, args.json, out)?;
    if !args.json {
        writeln!(out, "start or restart the board to use it")?;
    }
    Ok(())
}

/// Writes a board's current cluster key to a file.
///
/// # Errors
/// A usage error if there is no keyring.
pub fn export(args: &ExportArgs, out: &mut Out) -> Result<(), Failure> {
    let path = directory(&args.data).join("keyring");
    let no_keyring = || {
        Failure::usage(
            format!("no cluster key found: {} does not exist", path.display()),
            "pass the board's data directory with --data DIR; an open ring has no cluster key",
        )
    };
    let text = read_text(&path).map_err(|error| Failure::failed(error.to_string()))?;
    let stored = StoredKeyring::from_text(&text.ok_or_else(no_keyring)?)
        .map_err(|error| Failure::failed(format!("{}: {error}", path.display())))?;
    let key = &stored.keyring.current;
    match &args.file {
        Some(file) => {
            create(file, key)?;
            report(file, key, args.json, out)?;
        }
        None if args.json => {
            let (kid, text) = (key.kid().to_string(), key.to_text());
            writeln!(
                out,
                "{}",
                json!({"key": text.trim_end(), "kid": kid, "epoch": key.epoch()})
            )?;
        }
        None => write!(out, "{}", key.to_text())?,
    }
    Ok(())
}
