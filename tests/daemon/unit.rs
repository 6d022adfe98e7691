//! A board under the system call filter of the package's systemd unit, without capabilities.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::process::{DEADLINE, assert_healthy, launch};

const UNIT: &str = include_str!("../../board/common/systemd/roundel.service");

/// Expands one of systemd's system call sets. A single call expands to itself.
fn expand(name: &str) -> BTreeSet<String> {
    if !name.starts_with('@') {
        return [name.to_owned()].into();
    }
    let mut analyze = Command::new("systemd-analyze");
    let output = analyze.args(["syscall-filter", name]).output();
    let text = String::from_utf8(output.expect("systemd-analyze runs").stdout).unwrap();
    let members = text.lines().filter_map(|line| line.strip_prefix("    "));
    members
        .filter(|it| !it.starts_with('#'))
        .flat_map(expand)
        .collect()
}

/// The calls that the unit allows: each line adds to the earlier ones, or with `~` removes.
fn allowed_calls() -> BTreeSet<String> {
    let mut allowed = expand("@default");
    for filter in UNIT
        .lines()
        .filter_map(|it| it.strip_prefix("SystemCallFilter="))
    {
        let calls = filter.trim_start_matches('~').split(' ').flat_map(expand);
        match filter.starts_with('~') {
            true => allowed = &allowed - &calls.collect(),
            false => allowed.extend(calls),
        }
    }
    allowed
}

/// Whether a child process of the board runs with SCHED_IDLE.
fn has_idle_worker(board: &Daemon) -> bool {
    const SCHED_IDLE: &str = "5";
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let mut stats = processes.filter_map(|it| fs::read_to_string(it.path().join("stat")).ok());
    stats.any(|stat| {
        // proc_pid_stat(5): the state is field 3, the parent 4 and the policy 41.
        let fields: Vec<_> = stat.rsplit(") ").next().unwrap().split(' ').collect();
        fields[1] == board.pid().to_string() && fields[38] == SCHED_IDLE
    })
}

fn busy_script_becomes_idle(board: &Daemon) -> bool {
    let busy = json!({"code": "for (;;);", "timeout": 2_000});
    thread::scope(|scope| {
        let job = scope.spawn(|| board.call("post_job", busy));
        while !job.is_finished() {
            if has_idle_worker(board) {
                return true;
            }
            thread::park_timeout(Duration::from_millis(50));
        }
        false
    })
}

/// Stores an ordinary and a strong key, runs a script that uses the network, and fetches the page
/// over TLS.
fn exercise(board: &mut Daemon) {
    assert_healthy(board);
    until("a strong key is stored", DEADLINE, || {
        board
            .call("put", json!({"key": "strong/a", "value": 1}))
            .map_err(|it| it.to_string())
    });
    let url = format!("http://localhost:{}", board.address.port());
    board
        .call("set_device", json!({"name": "me", "url": url}))
        .unwrap();
    let code = "try { ring.request('me', {path: '/health'}) } catch {} new Date().getHours()";
    board
        .call("post_job", json!({"code": code, "timeout": 5_000}))
        .unwrap();
    let page = format!("https://{}/presentation", board.address);
    let curl = Command::new("curl").args(["-ksf", &page]).output();
    assert!(curl.expect("curl runs").status.success());
}

#[test]
fn unit_allows_all_syscalls_and_busy_script_gets_idle_priority() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name).display().to_string();
        fs::write(path("key"), ClusterKey::new(3, [0x5a; 32]).to_text()).unwrap();
        fs::write(
            path("toml"),
            "mdns = true\n[zre]\non = true\n[relay]\non = true\n",
        )
        .unwrap();
        let options = ["--key-file", &path("key"), "--config", &path("toml")];
        // strace logs the other calls and fails them as systemd does. `?` marks a call that this
        // processor may not have.
        let allowed = Vec::from_iter(allowed_calls().into_iter().map(|it| format!("?{it}")));
        let others = format!("!{}", allowed.join(","));
        let mut board = launch(&directory.path().join("data"), &options)
            .wrapper(["setpriv", "--bounding-set=-all", "--no-new-privs"])
            .wrapper(["strace", "-D", "-f", "-qq", "--signal=none"])
            .wrapper(["-o", &path("refused"), &format!("--trace={others}")])
            .wrapper([format!("--inject={others}:error=EPERM")])
            .start(DEADLINE);
        exercise(&mut board);

        // On a loaded machine a run may end before it has had enough processor time.
        let is_idle = (0..5).any(|_| busy_script_becomes_idle(&board));
        board.signal(Signal::SIGTERM);
        assert!(board.wait_exit(DEADLINE).success());
        let refused = fs::read_to_string(path("refused")).unwrap();
        assert!(!refused.contains("INJECTED"), "{refused}");
        assert!(is_idle);
    });
}
