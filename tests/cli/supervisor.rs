//! When the descendants of a command under `lock` or `watch` are terminated, and when they keep
//! running.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use roundel_test_support::wait::until_true;
use serde_json::json;

use crate::fake::FakeBoard;
use crate::strong::{cluster, with_signals};
use crate::{error, result};

/// Starts three processes outside the command's process group: below `timeout`, in a session of its
/// own, and orphaned. They ignore SIGTERM, SIGINT and SIGHUP. Prints its parent's id, then theirs.
const ESCAPE: &str = r#"echo $PPID
work='trap "" TERM INT HUP; echo $$; exec sleep 60'
timeout 60 sh -c "$work" &
setsid sh -c "$work" &
(setsid sh -c "$work" &)
"#;
/// The deadline is well before the workers would exit by themselves.
const DEADLINE: Duration = Duration::from_secs(20);
const LOCK: &[&str] = &["lock", "a", "--ttl", "15s"];
const WATCH: &[&str] = &["watch", "strong/"];

/// State shared between the fake board and the test.
#[derive(Default)]
struct Shared {
    workers: Mutex<Vec<Pid>>,
    /// The workers that were running when the lock was released.
    at_release: Mutex<Option<Vec<Pid>>>,
    is_lease_over: AtomicBool,
}

/// A running `lock` or `watch` whose command has started its workers.
struct Job {
    verb: Child,
    supervisor: Pid,
    shared: Arc<Shared>,
}

impl Shared {
    fn running(&self) -> Vec<Pid> {
        let is_running = |id: &Pid| {
            let stat = fs::read_to_string(format!("/proc/{id}/stat"));
            stat.is_ok_and(|stat| !stat.contains(") Z "))
        };
        let workers = self.workers.lock().unwrap();
        workers.iter().copied().filter(is_running).collect()
    }

    fn answer(&self, method: &str, is_first: bool) -> String {
        match method {
            "get_cluster_state" => return cluster(None),
            "end_lease" => *self.at_release.lock().unwrap() = Some(self.running()),
            "renew_lease" if self.is_lease_over.load(Ordering::Relaxed) => {
                return error(-32_004, json!({"reason": "the lease is over"}));
            }
            "watch_items" if !is_first => sleep(Duration::from_millis(200)),
            _ => {}
        }
        let items = [json!({"key": "strong/a", "value": 1, "version": "1"})];
        result(json!({"lease": 7, "since": 1, "whole": true, "items": items}))
    }
}

impl Job {
    fn start(verb: &[&str], then: &str) -> Self {
        Job::with_signals("--default-signal", verb, then)
    }

    fn with_signals(signals: &str, verb: &[&str], then: &str) -> Self {
        let shared = Arc::new(Shared::default());
        let of_board = shared.clone();
        let board =
            FakeBoard::new(move |method, it| of_board.answer(method, it["since"].is_null()));
        let mut command = with_signals(signals);
        command.args(verb).arg(format!("--node={}", board.address));
        command.args(["--", "sh", "-c", &format!("{ESCAPE}{then}")]);
        command.stdin(std::process::Stdio::piped());
        let mut verb = command.process_group(0).spawn().unwrap();
        let lines = BufReader::new(verb.stdout.take().unwrap()).lines();
        let mut ids = lines.map(|line| Pid::from_raw(line.unwrap().parse().unwrap()));
        let supervisor = ids.next().unwrap();
        *shared.workers.lock().unwrap() = ids.take(3).collect();
        assert_eq!(shared.running().len(), 3);
        Job {
            verb,
            supervisor,
            shared,
        }
    }

    fn id(&self) -> Pid {
        Pid::from_raw(self.verb.id() as i32)
    }

    /// Waits for the subcommand to exit, keeping its standard input open.
    fn wait(&mut self) -> ExitStatus {
        let _input = self.verb.stdin.take();
        self.verb.wait().unwrap()
    }

    fn running_at_release(&self) -> usize {
        let running = self.shared.at_release.lock().unwrap().clone();
        running.expect("the lock was released").len()
    }

    fn wait_for_workers(&self) {
        until_true("the workers end", DEADLINE, || {
            self.shared.running().is_empty()
        });
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        for id in self.shared.running() {
            let _ = kill(id, Signal::SIGKILL);
        }
        let _ = self.verb.kill();
        let _ = self.verb.wait();
    }
}

#[test]
fn signal_kills_descendants_before_lock_release() {
    let jobs = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP].map(|signal| {
        let job = Job::start(LOCK, "wait");
        kill(job.id(), signal).unwrap();
        (job, signal)
    });
    for (mut job, signal) in jobs {
        assert_eq!(job.wait().code(), Some(128 + signal as i32));
        assert_eq!(job.running_at_release(), 0, "{signal}");
    }
}

#[test]
fn descendants_are_killed_when_command_handles_signal() {
    let mut job = Job::start(LOCK, "trap 'exit 0' TERM; echo >&2; wait");
    let mut ready = BufReader::new(job.verb.stderr.take().unwrap());
    ready.read_line(&mut String::new()).unwrap();
    kill(job.id(), Signal::SIGTERM).unwrap();
    assert_eq!(job.wait().code(), Some(0));
    assert_eq!(job.running_at_release(), 0);
}

#[test]
fn lost_lease_kills_all_descendants() {
    let mut job = Job::start(&["lock", "a", "--ttl", "5s"], "wait");
    job.shared.is_lease_over.store(true, Ordering::Relaxed);
    assert_eq!(job.wait().code(), Some(6));
    assert_eq!(job.running_at_release(), 0);
}

#[test]
fn descendants_die_when_process_group_is_killed() {
    for verb in [LOCK, WATCH] {
        let job = Job::start(verb, "wait");
        killpg(job.id(), Signal::SIGKILL).unwrap();
        job.wait_for_workers();
    }
}

#[test]
fn descendants_die_when_stopped_holder_cannot_renew() {
    let mut job = Job::start(&["lock", "a", "--ttl", "5s"], "wait");
    kill(job.id(), Signal::SIGSTOP).unwrap();
    job.wait_for_workers();
    kill(job.id(), Signal::SIGCONT).unwrap();
    assert_eq!(job.wait().code(), Some(6));
}

#[test]
fn holder_kills_descendants_when_supervisor_dies() {
    let mut job = Job::start(LOCK, "wait");
    kill(job.supervisor, Signal::SIGKILL).unwrap();
    assert!(!job.wait().success());
    assert_eq!(job.running_at_release(), 0);
}

#[test]
fn normal_exit_releases_lock_and_keeps_daemons() {
    let mut job = Job::start(LOCK, "read -r line; exit 3");
    assert_eq!(job.verb.wait().unwrap().code(), Some(3));
    assert_eq!(job.running_at_release(), 3);
    assert_eq!(job.shared.running().len(), 3);
}

#[test]
fn sighup_is_ignored_under_nohup() {
    let mut job = Job::with_signals("--ignore-signal=HUP,CHLD", LOCK, "read -r line; exit 3");
    kill(job.id(), Signal::SIGHUP).unwrap();
    assert_eq!(job.verb.wait().unwrap().code(), Some(3));
    assert_eq!(job.running_at_release(), 3);
}

#[test]
fn watch_kills_descendants_before_exiting_on_signal() {
    let mut job = Job::start(WATCH, "wait");
    kill(job.id(), Signal::SIGTERM).unwrap();
    assert_eq!(job.wait().signal(), Some(Signal::SIGTERM as i32));
    assert_eq!(job.shared.running(), []);
}

#[test]
fn watch_keeps_daemons_of_exited_command() {
    let mut job = Job::start(WATCH, "exit");
    until_true("the supervisor exits", DEADLINE, || {
        kill(job.supervisor, None).is_err()
    });
    kill(job.id(), Signal::SIGTERM).unwrap();
    assert_eq!(job.wait().signal(), Some(Signal::SIGTERM as i32));
    assert_eq!(job.shared.running().len(), 3);
}
