//! `roundel key new`, `import` and `export`: manage files that hold the cluster key, without
//! contacting a board.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::client::credential::key;
use crate::failure::Failure;
use crate::output::out::Out;
use crate::path::default_data_dir;
use roundel_proto::keyring::StoredKeyring;
use roundel_runtime::datadir::{make, write_atomically};
use roundel_runtime::keyring::read_text;
use roundel_runtime::owner::remove_password;
use roundel_security::key::ClusterKey;

/// Arguments of `roundel key new`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Put a copy into the data directory of each board as cluster.key (`roundel key import`), or on the \
card's image, before it starts for the first time: the boards then form a ring that nobody without \
the key joins or writes to. Whoever reads the file is a member.")]
pub struct NewArgs {
    /// Where to; an existing file is never replaced.
    #[arg(value_name = "FILE", default_value = "cluster.key")]
    file: PathBuf,
}

/// Arguments of `roundel key import`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The board takes the key at its next start, and then belongs to the cluster of that key alone. \
If the key is new to the board, the board forgets the password of its web page.")]
pub struct ImportArgs {
    /// The file with the key.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The board's data directory [default: as `roundel run`].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

/// Arguments of `roundel key export`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads the current key from the board's data directory, as only its user may. Whoever reads the \
file is a member.")]
pub struct ExportArgs {
    /// Where to; an existing file is never replaced [default: standard output].
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The board's data directory [default: as `roundel run`].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

fn directory(given: &Option<PathBuf>) -> PathBuf {
    given.clone().or_else(default_data_dir).unwrap_or_default()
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
            format!("{} exists", path.display()),
            "name another file, or remove it if no board needs its key",
        ),
        _ => Failure::failed(format!("{} cannot be written: {error}", path.display())),
    })
}

/// Writes a file into the data directory, and creates the directory if needed.
fn write(directory: &Path, name: &str, bytes: &[u8]) -> Result<PathBuf, Failure> {
    let path = directory.join(name);
    let written = make(directory).and_then(|()| write_atomically(&path, bytes));
    written.map_err(|error| {
        Failure::failed(format!(
            "{} cannot be written: {error}; say where the board's data is with --data DIR",
            path.display()
        ))
    })?;
    Ok(path)
}

/// Generates a cluster key and writes it to a new file.
///
/// # Errors
/// A usage error if the file exists.
pub fn new(args: &NewArgs, out: &mut Out) -> Result<(), Failure> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret)
        .map_err(|error| Failure::failed(format!("the system has no random numbers: {error}")))?;
    let key = ClusterKey::new(0, secret);
    create(&args.file, &key)?;
    writeln!(out, "{}: key {}", args.file.display(), key.kid())?;
    Ok(())
}

/// Installs a cluster key in a board's data directory.
///
/// # Errors
/// A usage error if the file holds no key.
pub fn import(args: &ImportArgs, out: &mut Out) -> Result<(), Failure> {
    let key = key(&args.file)?;
    let data = directory(&args.data);
    let path = write(&data, "cluster.key", key.to_text().as_bytes())?;
    // At startup a key file older than the current key is ignored, so update the keyring too.
    let stored = read_text(&data.join("keyring")).ok().flatten();
    let stored = stored.and_then(|text| StoredKeyring::from_text(&text).ok());
    if let Some(stored) = stored.filter(|stored| stored.keyring.current != key) {
        remove_password(&data).map_err(|error| {
            Failure::failed(format!(
                "the old password in {} cannot be deleted: {error}; run this as the board's user",
                data.display()
            ))
        })?;
        let imported = stored.imported(key.clone());
        write(&data, "keyring", imported.to_text().as_bytes())?;
    }
    let kid = key.kid();
    writeln!(
        out,
        "{}: key {kid}; start the board (again)",
        path.display()
    )?;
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
            format!("{}: there is no keyring", path.display()),
            "say where the board's data is with --data DIR; open clusters have no key",
        )
    };
    let text = read_text(&path).map_err(|error| Failure::failed(error.to_string()))?;
    let stored = StoredKeyring::from_text(&text.ok_or_else(no_keyring)?)
        .map_err(|error| Failure::failed(format!("{}: {error}", path.display())))?;
    let key = &stored.keyring.current;
    match &args.file {
        Some(file) => {
            create(file, key)?;
            writeln!(out, "{}: key {}", file.display(), key.kid())?;
        }
        None => write!(out, "{}", key.to_text())?,
    }
    Ok(())
}
