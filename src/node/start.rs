//! The startup steps before a board uses the network: its data directory, identity, counters and
//! keys.
//!
//! If the data directory's disk is not writable, a directory in memory replaces it, and the board
//! stores no replicas.

use std::fs;
use std::io::Write;
use std::path::Path;

use super::access::{self, Joining};
use super::process::Process;
use super::{RunError, system};
use roundel_base::integrity::BOARD_FILE;
use roundel_base::mount::Mount;
use roundel_base::problem::StartupProblem;
use roundel_config::Config;
use roundel_proto::keyring::Origin;
use roundel_runtime::counters::{self, Counters};
use roundel_runtime::datadir::{DataDir, DataDirError, write_atomically};
use roundel_runtime::identity as identity_file;
use roundel_runtime::memorydir;
use roundel_runtime::store::{FreeSpaceLevels, Options, make_room};
use roundel_security::identity::Identity;

/// The state that startup has made durable before anything is sent on the network.
pub(super) struct Start {
    pub(super) directory: DataDir,
    pub(super) identity: Identity,
    /// The identity's PKCS#8 document.
    pub(super) document: Vec<u8>,
    pub(super) counters: Counters,
    pub(super) keys: Origin,
    /// Problems with the keys that did not stop the start.
    pub(super) problems: Vec<StartupProblem>,
    /// The reason why the directory is in memory; `None` if it is the configured one.
    pub(super) diskless: Option<String>,
}

impl Start {
    /// Starts in the data directory, or in memory if its disk is not writable. In that case nothing
    /// is written to the disk afterwards. If the disk failed while this process ran, the directory
    /// may now be an empty mount point, which must not become a new board.
    pub(super) fn new(config: &Config, process: &mut Process) -> Result<Start, RunError> {
        let joining = match (config.pairs, process.options.needs_approval) {
            (true, _) => Joining::Pairing,
            (false, true) => Joining::Approval,
            (false, false) => Joining::Withheld,
        };
        let has_yielded = std::mem::take(&mut process.has_yielded);
        let cause = match process.failed_disk.take() {
            Some(cause) => cause,
            None => match Start::in_directory(&config.data, config, joining, has_yielded) {
                Err(cause) if cause.is_disk_error() => cause,
                other => return other,
            },
        };
        let reason = cause.to_string();
        let memory = match memorydir::make(&config.data) {
            Ok(memory) => memory,
            Err(source) => {
                let cause = Box::new(cause);
                return Err(RunError::NoMemory { cause, source });
            }
        };
        // The board stays in its ring, and its owner can log in to set up another disk.
        for name in ["keyring", "owner"] {
            let (from, to) = (config.data.join(name), memory.join(name));
            let [theirs, mine] =
                [&from, &to].map(|it| fs::metadata(it).and_then(|it| it.modified()).ok());
            if theirs > mine {
                let _ = fs::read(from).and_then(|it| write_atomically(&to, &it));
            }
        }
        // A key that a tolerant board cannot read may be on the disk, so it must not pair.
        let joining = match config.tolerant {
            true => Joining::Withheld,
            false => joining,
        };
        let start = Start::in_directory(&memory, config, joining, has_yielded);
        let start = start.map_err(|error| match error {
            RunError::DataDir(DataDirError::InUse(_)) => {
                DataDirError::InUse(config.data.clone()).into()
            }
            error => error,
        })?;
        tracing::warn!(
            %reason,
            memory = %memory.display(),
            "no data partition: this board stores no replicas and loses its state when the power \
             is off; check the device that holds its data (`dmesg`), and restart the board"
        );
        Ok(Start {
            diskless: Some(reason),
            ..start
        })
    }

    pub(super) fn store_options(&self) -> Options {
        match self.diskless {
            Some(_) => Options {
                free_space: FreeSpaceLevels::in_memory(),
                ..Options::default()
            },
            None => Options::default(),
        }
    }

    fn in_directory(
        path: &Path,
        config: &Config,
        joining: Joining,
        has_yielded: bool,
    ) -> Result<Start, RunError> {
        let directory = DataDir::lock(path)?;
        make_room(&directory.store_path());
        let mut first = false;
        let fresh = Identity::generate().map_err(|_| RunError::NoEntropy)?;
        if has_yielded {
            // Another board has proved that it holds the old key, or that the key is revoked.
            identity_file::replace(&directory, &fresh)?;
        }
        let document = identity_file::read_or_create(&directory, || {
            first = true;
            fresh
        })?;
        let identity = Identity::from_pkcs8(&document).map_err(|source| RunError::Identity {
            path: directory.path().join("identity.pk8").display().to_string(),
            source,
        })?;
        let start = counters::next_start(&directory, first).map_err(system(
            "cannot update the boot counter in the data directory",
        ))?;
        if start.lost {
            tracing::warn!(
                "the counters file was lost; the boot counter skips ahead to avoid reusing a value"
            );
        }
        super::key_import::finish(&directory).map_err(system("cannot import the cluster key"))?;
        let (keys, problems) = access::origin(&directory, config, joining)?;
        Ok(Start {
            keys,
            problems,
            directory,
            identity,
            document,
            counters: start.counters,
            diskless: None,
        })
    }
}

/// Writes whose they are into the data directory and its store, which may be on another disk.
pub(super) fn name_board(directory: &DataDir, line: &str) {
    for file in [directory.path(), &directory.store_path()].map(|it| it.join(BOARD_FILE)) {
        if !fs::read(&file).is_ok_and(|it| it == line.as_bytes()) {
            // The next start tries again.
            let _ = write_atomically(&file, line.as_bytes());
        }
    }
}

/// Returns the mount of the store, which need not exist yet, or `None` if the system does not
/// report it.
pub(super) fn store_mount(store: &Path) -> Option<Mount> {
    let real = fs::canonicalize(store).or_else(|_| {
        let parent = store.parent().map(fs::canonicalize);
        let name = store.file_name().unwrap_or_default();
        parent
            .unwrap_or_else(|| fs::canonicalize("."))
            .map(|parent| parent.join(name))
    });
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    Mount::find(&std::path::absolute(store).ok()?, &real.ok()?, &mounts)
}

/// Logs the problems that did not stop the start.
pub(super) fn log_problems(problems: &[StartupProblem]) {
    for problem in problems {
        tracing::warn!(
            file = problem.file.as_deref(),
            line = problem.line,
            reason = %problem.description(),
            remedy = %problem.remedy,
            "problem at startup"
        );
    }
}

/// Prints the problems on the console, before the `ready` line.
pub(super) fn print_problems(problems: &[StartupProblem], as_json: bool) {
    for problem in problems {
        let line = match as_json {
            true => serde_json::json!({ "problem": problem }).to_string(),
            false => format!("problem {problem}"),
        };
        // A closed standard output is not an error.
        let _ = writeln!(std::io::stdout(), "{line}");
    }
}
