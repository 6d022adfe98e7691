//! Starts and stops the demo's boards, and manages their directories and cluster key.

use std::collections::VecDeque;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use crate::client::rpc::Client;
use crate::failure::{Failure, Kind};
use crate::system::random;
use roundel_security::key::ClusterKey;

/// Timeout for a board to become ready after its start.
const READY_TIMEOUT: Duration = Duration::from_secs(15);
/// The file of the demo's cluster key. It is removed with the temporary directory.
const KEY_FILE: &str = "cluster.key";

/// A running board.
pub struct Board {
    /// The board's name in the demo.
    pub name: String,
    /// The board's id.
    pub id: String,
    /// The board's URL, `http://ADDR:PORT`.
    pub url: String,
    /// A client for the board.
    pub client: Client,
    process: Child,
}

/// A process that has not printed its `ready` line yet.
struct Starting {
    index: usize,
    name: String,
    log: PathBuf,
    lines: Lines<BufReader<ChildStdout>>,
    process: Child,
}

/// The temporary directory and every board that runs in it.
pub struct LocalRing {
    dir: PathBuf,
    cluster: String,
    starting: VecDeque<Starting>,
    /// The boards by index; `None` for one that is not running.
    pub boards: Vec<Option<Board>>,
}

impl LocalRing {
    /// Creates the directory, without starting any board.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn new() -> Result<Self, Failure> {
        use std::os::unix::fs::DirBuilderExt;
        use std::os::unix::fs::OpenOptionsExt;
        let cluster = format!("demo-{:08x}", u32::from_be_bytes(random()?));
        let key = ClusterKey::new(0, random()?);
        let dir = std::env::temp_dir().join(format!("roundel-{cluster}"));
        let prepared = std::fs::DirBuilder::new()
            .mode(0o700)
            .create(&dir)
            .and_then(|()| {
                let mut options = std::fs::OpenOptions::new();
                let options = options.create_new(true).write(true).mode(0o600);
                options
                    .open(dir.join(KEY_FILE))?
                    .write_all(key.to_text().as_bytes())
            });
        prepared.map_err(|error| {
            Failure::new(
                Kind::Failed,
                format!("cannot create {}: {error}", dir.display()),
                "free some disk space, or set TMPDIR to another directory",
            )
        })?;
        Ok(LocalRing {
            dir,
            cluster,
            starting: VecDeque::new(),
            boards: Vec::new(),
        })
    }

    /// Returns the temporary directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the cluster name, which is unique to this run.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Spawns board number `index`, with its existing data if it has run before.
    /// [`LocalRing::ready`] waits for it.
    ///
    /// # Errors
    /// Fails if the process cannot be spawned.
    pub fn start(&mut self, index: usize) -> Result<(), Failure> {
        let name = format!("board-{}", index + 1);
        let log = self.dir.join(format!("{name}.log"));
        let spawn_failed = |error: std::io::Error| not_started(&name, &error.to_string());
        let stderr = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log)
            .map_err(spawn_failed)?;
        // Its own process group keeps Ctrl-C from reaching the board. The board stops when its
        // standard input closes, however the demo exits.
        let mut process = Command::new(std::env::current_exe().map_err(spawn_failed)?)
            .args(["run", "--stop-with-stdin", "--interface", "lo", "--cluster"])
            .args([self.cluster.as_str(), "--name", &name, "--data"])
            .arg(self.dir.join(&name))
            .arg("--key-file")
            .arg(self.dir.join(KEY_FILE))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(stderr)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(spawn_failed)?;
        let stdout = process.stdout.take().expect("standard output is a pipe");
        self.starting.push_back(Starting {
            index,
            name,
            log,
            lines: BufReader::new(stdout).lines(),
            process,
        });
        Ok(())
    }

    /// Waits until the earliest started of the pending boards is ready.
    ///
    /// # Errors
    /// Fails if the board exits or does not become ready in time.
    pub async fn ready(&mut self) -> Result<&mut Board, Failure> {
        let board = self.starting.front_mut().expect("a board was started");
        let read = tokio::time::timeout(READY_TIMEOUT, board.lines.next_line()).await;
        let line = match read {
            Ok(Ok(Some(line))) => Ok(line),
            Ok(Ok(None)) => Err(log_tail(&board.log)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("timed out waiting for it to become ready".to_owned()),
        };
        let line = line.map_err(|why| not_started(&board.name, &why))?;
        let (id, url, address) = parse_ready(&line)
            .ok_or_else(|| not_started(&board.name, &format!("unexpected output {line:?}")))?;
        let Starting {
            index,
            name,
            mut lines,
            process,
            ..
        } = self
            .starting
            .pop_front()
            .expect("the board was at the front of the queue above");
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        if self.boards.len() <= index {
            self.boards.resize_with(index + 1, || None);
        }
        Ok(self.boards[index].insert(Board {
            name,
            id: id.to_owned(),
            url: url.to_owned(),
            client: Client::new(address),
            process,
        }))
    }

    /// Returns all running boards.
    pub fn running(&mut self) -> impl Iterator<Item = &mut Board> {
        self.boards.iter_mut().flatten()
    }

    /// Returns board number `index`, which must be running.
    pub fn board(&mut self, index: usize) -> &mut Board {
        self.boards[index]
            .as_mut()
            .expect("the scenario only uses running boards")
    }

    /// Sends SIGTERM to every board, and kills those that have not exited after `timeout`.
    pub async fn stop(&mut self, timeout: Duration) {
        let starting = self.starting.drain(..).map(|board| board.process);
        let boards = self.boards.drain(..).flatten().map(|board| board.process);
        let mut processes: Vec<Child> = starting.chain(boards).collect();
        for process in &processes {
            terminate(process);
        }
        let all = async {
            for process in &mut processes {
                // An error means that the process has already exited.
                let _ = process.wait().await;
            }
        };
        let in_time = tokio::time::timeout(timeout, all).await.is_ok();
        if !in_time {
            for process in &mut processes {
                // An error means that the process has already exited.
                let _ = process.kill().await;
            }
        }
    }

    /// Removes the directory and everything in it.
    pub fn remove(&self) {
        // The system eventually cleans up anything left in the temporary directory.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

impl Board {
    /// Kills the board, to simulate a power cut, and waits for it to exit.
    ///
    /// # Errors
    /// Fails if the process cannot be killed.
    pub async fn kill(mut self) -> Result<(), Failure> {
        self.process
            .kill()
            .await
            .map_err(|error| Failure::failed(format!("cannot kill {}: {error}", self.name)))
    }
}

/// Sends SIGTERM to a process.
fn terminate(process: &Child) {
    // A process id is not reused until the process has been waited for.
    let pid = process.id().and_then(|pid| i32::try_from(pid).ok());
    if let Some(pid) = pid {
        // The process may have exited already.
        let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
    }
}

fn not_started(name: &str, why: &str) -> Failure {
    Failure::failed(format!("{name} did not start: {why}"))
}

/// Parses id, URL and address from `ready name=… id=… http=http://ADDR:PORT`.
fn parse_ready(line: &str) -> Option<(&str, &str, SocketAddr)> {
    let words = line.strip_prefix("ready ")?;
    let field = |name: &str| words.split(' ').find_map(|word| word.strip_prefix(name));
    let url = field("http=")?;
    let address = url.strip_prefix("http://")?.parse().ok()?;
    Some((field("id=")?, url, address))
}

/// Returns the last lines of a log, for an error message.
fn log_tail(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    match lines[lines.len().saturating_sub(3)..].join(" / ") {
        words if words.is_empty() => "it exited without any output".to_owned(),
        words => words,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_line_yields_id_url_and_address() {
        let line = "ready name=board-1 id=ab12 http=http://127.0.0.1:38400 access=provisional \
                    key=00 members=3 fingerprint=123456";
        let address = "127.0.0.1:38400".parse().unwrap();
        assert_eq!(
            parse_ready(line),
            Some(("ab12", "http://127.0.0.1:38400", address))
        );
        assert_eq!(parse_ready("ready id=ab12 http=http://nowhere"), None);
        assert_eq!(parse_ready("starting"), None);
        assert_eq!(parse_ready("ready name=a"), None);
    }
}
