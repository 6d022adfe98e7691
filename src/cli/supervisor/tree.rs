//! Finds this process's descendants in `/proc`, signals them and waits for them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc;
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::{Pid, getpid};

use crate::output::out::note;

/// The polling interval while processes are terminating.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A process that survives SIGKILL for this long is reported, and then polled at this interval.
const STUCK_TIME: Duration = Duration::from_secs(1);

/// The descendants of this process, except those that existed before [`Tree::adopt`].
#[derive(Debug)]
pub(super) struct Tree {
    /// A process group that contains only such descendants.
    pub(super) group: Option<Pid>,
    /// Pre-existing children, such as the `tee` of a shell redirection. They are left alone.
    spared: BTreeSet<Pid>,
}

#[derive(Debug, PartialEq, Eq)]
struct Process {
    id: Pid,
    parent: Pid,
    group: Pid,
}

impl Tree {
    /// Makes this process a subreaper, so that it inherits every orphaned descendant.
    pub(super) fn adopt() -> Self {
        // Only an emulator refuses this. Orphans can then only be reached through their process
        // group.
        let _ = set_child_subreaper(true);
        let mut tree = Tree {
            group: None,
            spared: BTreeSet::new(),
        };
        if has_children() {
            tree.spared = tree.members().iter().map(|it| it.id).collect();
        }
        tree
    }

    /// Sends a signal to each process once, and resumes those that are stopped.
    pub(super) fn signal(&self, signal: Option<Signal>) {
        let members = self.members();
        for signal in signal.into_iter().chain([Signal::SIGCONT]) {
            // A signal to a group also reaches a process that is just being forked.
            if let Some(group) = self.group {
                let _ = killpg(group, signal);
            }
            for process in members.iter().filter(|it| Some(it.group) != self.group) {
                let _ = kill(process.id, signal);
            }
        }
    }

    /// Sends `signal`, kills what is left after `grace`, and blocks until no process is left.
    pub(super) fn end(&self, signal: Option<Signal>, grace: Duration) {
        let began = Instant::now();
        self.signal(signal);
        while !self.is_empty() && began.elapsed() < grace {
            sleep(POLL_INTERVAL);
        }
        if let Some(group) = self.group {
            let _ = killpg(group, Signal::SIGKILL);
        }
        let (killed, mut period) = (Instant::now(), POLL_INTERVAL);
        // There is no timeout: a lock must not be released while any of these processes runs.
        while !self.is_empty() {
            let members = self.members();
            for process in &members {
                let _ = kill(process.id, Signal::SIGKILL);
            }
            if period < STUCK_TIME && killed.elapsed() >= STUCK_TIME {
                period = STUCK_TIME;
                let ids: Vec<_> = members.iter().map(|it| it.id.to_string()).collect();
                note(&format!(
                    "waiting for processes of the command that cannot be killed: {}",
                    ids.join(" ")
                ));
            }
            sleep(period);
        }
    }

    /// Reaps exited processes, and returns whether none is left.
    fn is_empty(&self) -> bool {
        if self.spared.is_empty() {
            while next_status(Pid::from_raw(-1)).is_some() {}
            // Unlike a listing of `/proc`, this cannot miss a process that forks meanwhile.
            return !has_children();
        }
        let members = self.members();
        for process in &members {
            next_status(process.id);
        }
        members.is_empty()
    }

    /// Lists the descendants, parents before their children.
    fn members(&self) -> Vec<Process> {
        let mut children: BTreeMap<Pid, Vec<Process>> = BTreeMap::new();
        for process in processes().filter(|it| !self.spared.contains(&it.id)) {
            children.entry(process.parent).or_default().push(process);
        }
        let mut members = children.remove(&getpid()).unwrap_or_default();
        let mut next = 0;
        while let Some(parent) = members.get(next).map(|it| it.id) {
            members.extend(children.remove(&parent).unwrap_or_default());
            next += 1;
        }
        members
    }
}

impl Process {
    /// Parses `/proc/ID/stat`. The name in parentheses may contain any bytes.
    fn parse(id: Pid, stat: &[u8]) -> Option<Self> {
        let after_name = stat.rsplit(|byte| *byte == b')').next()?;
        let mut fields = str::from_utf8(after_name).ok()?.split_whitespace().skip(1);
        let mut next = || fields.next()?.parse().ok().map(Pid::from_raw);
        Some(Process {
            id,
            parent: next()?,
            group: next()?,
        })
    }
}

/// Returns the id and wait status of a child that has stopped or exited, without blocking. -1
/// selects any child.
pub(super) fn next_status(child: Pid) -> Option<(Pid, i32)> {
    let mut status = 0;
    // SAFETY: `status` outlives the call. The wrapper in nix fails for real-time signals.
    let id = unsafe { libc::waitpid(child.as_raw(), &mut status, libc::WNOHANG | libc::WUNTRACED) };
    (id > 0).then(|| (Pid::from_raw(id), status))
}

fn has_children() -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::All, flags) != Err(Errno::ECHILD)
}

/// Lists all processes, or none if `/proc` belongs to another PID namespace, where ids differ.
fn processes() -> impl Iterator<Item = Process> {
    let own = fs::read_link("/proc/self").unwrap_or_default();
    let is_ours = own.to_str() == Some(&getpid().to_string());
    let entries = fs::read_dir("/proc").ok().filter(|_| is_ours);
    entries.into_iter().flatten().flatten().filter_map(|entry| {
        let id = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
        Process::parse(id, &fs::read(entry.path().join("stat")).ok()?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_parses_with_any_process_name() {
        let [id, parent, group] = [9, 7, 8].map(Pid::from_raw);
        let parsed = Process::parse(id, b"9 (a) S 1 1 \xff\n) S 7 8 8 0 -1\n");
        assert_eq!(parsed, Some(Process { id, parent, group }));
        assert_eq!(Process::parse(id, b""), None);
    }
}
