//! Runs serf agents on the boards of a lab. They discover each other by mDNS, and their logs show
//! the membership.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;

use crate::fault::Fault;
use crate::lan::Log;
use crate::process::{Usage, find_program, usage};

const POLL: Duration = Duration::from_millis(5);

/// A running agent. It is killed when this value or its lab is dropped.
pub struct Serf {
    child: Child,
    log: PathBuf,
    /// The agent's node name.
    pub name: String,
}

impl Serf {
    /// Starts an agent on a board.
    pub fn exec(lab: &Lab, board: usize) -> Result<Self, Fault> {
        let name = format!("s{}", board + 1);
        // Not `.log`: the lab parses such files as roundel logs.
        let log = lab.directory().join(format!("{name}.serf"));
        let file: File = OpenOptions::new().create(true).append(true).open(&log)?;
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "--"])
            .arg(find_program("serf", "serf")?)
            .args(["agent", "-iface=eth0", "-discover=bench", "-profile=lan"])
            .arg(format!("-bind={}", lab.board(board).address()))
            .arg(format!("-node={name}"))
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file);
        let child = lab.board(board).agent().run(move || command.spawn());
        let child =
            child.map_err(|it| Fault::from(it).context("setpriv (util-linux) cannot be run"))?;
        Ok(Serf { child, log, name })
    }

    /// Starts an agent on each of the first `boards` boards.
    pub fn exec_all(lab: &Lab, boards: usize) -> Result<Vec<Self>, Fault> {
        (0..boards).map(|board| Serf::exec(lab, board)).collect()
    }

    /// Returns a reader for the lines that the agent logs from now on.
    pub fn log(&self) -> Log {
        Log::from_end(self.log.clone())
    }

    /// Returns the resource usage so far.
    pub fn usage(&self) -> Result<Usage, Fault> {
        usage(self.child.id()).map_err(|fault| fault.context(&self.name))
    }

    /// Kills the agent, so that it cannot announce its departure.
    pub fn kill(&mut self) -> Result<(), Fault> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Serf {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the member's name if `line` reports a join.
fn joined_member(line: &str) -> Option<&str> {
    let (_, rest) = line.split_once("EventMemberJoin: ")?;
    rest.split_whitespace().next()
}

/// Whether `line` reports that the member `name` joined.
pub fn reports_join(line: &str, name: &str) -> bool {
    joined_member(line) == Some(name)
}

/// Whether `line` reports that the member `name` failed.
pub fn reports_failure(line: &str, name: &str) -> bool {
    let rest = line.split_once("EventMemberFailed: ");
    rest.is_some_and(|(_, rest)| rest.split_whitespace().next() == Some(name))
}

/// Waits until each agent has logged `count` members joining, itself included. Reads the logs from
/// their beginning.
///
/// # Errors
/// An agent sees fewer members when `deadline` has elapsed since `start`.
pub fn wait_for_members(
    agents: &[Serf],
    count: usize,
    start: Instant,
    deadline: Duration,
) -> Result<Duration, Fault> {
    let mut logs: Vec<_> = agents
        .iter()
        .map(|it| Log::from_start(it.log.clone()))
        .collect();
    let mut seen = vec![BTreeSet::new(); agents.len()];
    loop {
        for (log, seen) in logs.iter_mut().zip(&mut seen) {
            if seen.len() < count {
                let lines = log.lines();
                seen.extend(
                    lines
                        .iter()
                        .filter_map(|line| Some(joined_member(line)?.to_owned())),
                );
            }
        }
        let least = seen.iter().map(BTreeSet::len).min().unwrap_or(0);
        if least >= count {
            return Ok(start.elapsed());
        }
        if start.elapsed() > deadline {
            return Err(Fault::new(format!(
                "serf: an agent sees {least} of {count} members after {deadline:?}"
            )));
        }
        thread::sleep(POLL);
    }
}
