//! The hardware of a home: boards and disks that a test powers, replaces and queries.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::signal::Signal;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::lab::{Board, Lab};
use roundel_test_support::namespace;
use roundel_test_support::process::{Process, bound_command};
use serde_json::Value;

use crate::card::Card;

pub const TIME_MAX: Duration = Duration::from_secs(180);
/// The timers that a configuration can shorten. A board is removed after ten minutes by default.
pub const GRACE_TIME: Duration = Duration::from_secs(30);
const TOMBSTONE_AGE_S: u32 = 30;
const NAMES: [&str; 3] = ["attic", "cellar", "shed"];
const DISK_MIB: u64 = 640;
const RING_ADDRESS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/board/common/root/lib/roundel/ring-address"
);

/// A hardware fault of a board.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Defect {
    Unplugged,
    DeadCard,
    /// The store is on a disk that still works.
    DeadCardOnly,
    LooseDiskCable,
    DeadDisk,
    /// Another program has filled the disk.
    Junk,
    SmallDisk,
}

pub struct Machine {
    pub name: &'static str,
    pub disk: Card,
    pub daemon: Option<Daemon>,
    pub defect: Option<Defect>,
    pub program: PathBuf,
    /// The card's script that holds the ring's address.
    script: Option<Process>,
}

impl Machine {
    fn stop_script(&mut self) {
        if let Some(mut script) = self.script.take() {
            script.signal(Signal::SIGTERM);
            script.wait_exit(TIME_MAX);
        }
    }
}

/// The hosts of the lab are the boards, then a laptop, then the router.
pub struct House<'a> {
    pub lab: &'a Lab,
    pub machines: Vec<Machine>,
    /// The boards' addresses, as the router has assigned them.
    pub addresses: Arc<Mutex<Vec<Ipv4Addr>>>,
    has_cards: bool,
}

/// Runs a script on a host. Returns its output, as an error if the script fails.
pub fn shell(host: &Board, directory: &Path, script: &str) -> Result<String, String> {
    let mut command = bound_command("timeout");
    command.args(["-k5", &TIME_MAX.as_secs().to_string(), "sh", "-ec", script]);
    command.current_dir(directory).env_clear();
    command.env("PATH", "/usr/bin:/bin").env("HOME", directory);
    let output = host.spawn_agent().run(move || command.output()).unwrap();
    let text = namespace::text(&output);
    match output.status.success() {
        true => Ok(text),
        false => Err(format!("{script}: {}: {text}", output.status)),
    }
}

impl<'a> House<'a> {
    /// Starts plain programs with short timers.
    pub fn new(lab: &'a Lab, boards: usize, program: &Path, key_byte: &str) -> Self {
        Self::start(lab, boards, program, key_byte, false)
    }

    /// Starts boards with the settings of a card, and with its script `ring-address`.
    pub fn of_cards(lab: &'a Lab, boards: usize, program: &Path) -> Self {
        Self::start(lab, boards, program, "01", true)
    }

    fn start(lab: &'a Lab, boards: usize, program: &Path, key_byte: &str, has_cards: bool) -> Self {
        let key = format!("roundel-key-1 0 {}\n", key_byte.repeat(32));
        fs::write(lab.directory().join("cluster.key"), key).unwrap();
        let grace_s = GRACE_TIME.as_secs();
        let timers = format!("grace_time_s = {grace_s}\ntombstone_age_s = {TOMBSTONE_AGE_S}\n");
        let settings = if has_cards { "mdns = true\n" } else { &timers };
        let settings = format!("on_terminate = 'stop'\n{settings}");
        fs::write(lab.directory().join("roundel.toml"), settings).unwrap();
        let machine = |name: &&'static str| Machine {
            name,
            disk: Card::new(DISK_MIB),
            daemon: None,
            defect: None,
            program: program.to_owned(),
            script: None,
        };
        let addresses = (0..boards).map(|at| lab.board(at).address()).collect();
        let mut house = House {
            lab,
            machines: NAMES[..boards].iter().map(machine).collect(),
            addresses: Arc::new(Mutex::new(addresses)),
            has_cards,
        };
        (0..boards).for_each(|at| house.power_on(at));
        house
    }

    pub fn boards(&self) -> std::ops::Range<usize> {
        0..self.machines.len()
    }

    pub fn laptop(&self) -> &'a Board {
        self.lab.board(self.machines.len())
    }

    /// Returns the first board that runs and has no defect.
    pub fn working(&self) -> usize {
        let works = |it: &Machine| it.daemon.is_some() && it.defect.is_none();
        self.machines.iter().position(works).expect("a board works")
    }

    pub fn power_on(&mut self, at: usize) {
        let (machine, directory) = (&mut self.machines[at], self.lab.directory());
        let path = |ending: &str| directory.join(format!("{}.{ending}", machine.name));
        let (output, log, memory) = (path("out"), path("log"), path("run"));
        fs::create_dir_all(&memory).unwrap();
        let options = ["-t", "tmpfs", "-o", "mode=700", "tmpfs"];
        namespace::run(
            "mount",
            &[&options[..], &[memory.to_str().unwrap()]].concat(),
        );
        if self.has_cards {
            namespace::run(
                "mkfifo",
                &[memory.join("ring-address.fifo").to_str().unwrap()],
            );
            let mut command = bound_command("busybox");
            command.args(["sh", RING_ADDRESS]).arg(&memory);
            let spawn = move || Process::spawn(&mut command);
            machine.script = Some(self.lab.board(at).agent().run(spawn));
        }
        let mut command = Launch::new(&machine.program, machine.disk.data())
            .name(machine.name)
            .interface("eth0")
            .option("--key-file", directory.join("cluster.key"))
            .option("--config", directory.join("roundel.toml"))
            .optional(
                "--address-file",
                self.has_cards.then(|| memory.join("address")),
            )
            .command();
        command.env("XDG_RUNTIME_DIR", memory);
        let spawn = move || Process::spawn_with_files(&mut command, &output, &log);
        let process = self.lab.board(at).agent().run(spawn).unwrap();
        let daemon = machine.daemon.insert(Daemon::new(process, TIME_MAX));
        daemon.wait_ready();
    }

    /// Stops a board. With SIGKILL, its disk also loses everything that was not synced.
    pub fn power_off(&mut self, at: usize, signal: Signal) {
        let machine = &mut self.machines[at];
        let Some(mut daemon) = machine.daemon.take() else {
            return;
        };
        assert!(daemon.is_running(), "{} has exited", machine.name);
        daemon.signal(signal);
        daemon.wait_exit(TIME_MAX);
        machine.stop_script();
        machine.disk.cut_power();
        machine.disk.remount();
        let memory = self.lab.directory().join(format!("{}.run", machine.name));
        namespace::run("umount", &["-l", memory.to_str().unwrap()]);
    }

    /// Gives a board that is off an empty disk.
    pub fn replace_disk(&mut self, at: usize) {
        self.machines[at].disk = Card::new(DISK_MIB);
    }

    /// Copies the data to a larger disk, as the web page does for a card image.
    pub fn enlarge_disk(&mut self, at: usize) {
        self.power_off(at, Signal::SIGTERM);
        let (machine, larger) = (&mut self.machines[at], Card::new(2 * DISK_MIB));
        let [from, to] = [machine.disk.data(), larger.data()].map(|it| it.display().to_string());
        namespace::run("cp", &["-a", &from, &to]);
        namespace::run("sync", &["-f", &to]);
        machine.disk = larger;
        self.power_on(at);
    }

    /// Runs `roundel` with these arguments on a board.
    pub fn try_command(&self, at: usize, arguments: &str) -> Result<String, String> {
        let program = self.machines[at].program.display();
        let script = format!("ROUNDEL_NODE=127.0.0.1:38400 '{program}' {arguments}");
        shell(self.lab.board(at), self.lab.directory(), &script)
    }

    #[track_caller]
    pub fn command(&self, arguments: &str) -> String {
        self.try_command(self.working(), arguments).unwrap()
    }

    /// Returns the `stats` of `roundel status --json`, or null if the board does not answer.
    pub fn status(&self, at: usize) -> Value {
        let text = self.try_command(at, "status --json 2>/dev/null || true");
        let status = serde_json::from_str::<Value>(&text.unwrap_or_default());
        let mut stats = status.unwrap_or_default()["stats"].take();
        if let Some(members) = stats.as_object_mut() {
            members.retain(|name, _| !["counters", "operations"].contains(&name.as_str()));
        }
        stats
    }
}

impl Drop for House<'_> {
    fn drop(&mut self) {
        for machine in &mut self.machines {
            machine.disk.thaw();
            machine.stop_script();
            machine.daemon = None;
            let memory = self.lab.directory().join(format!("{}.run", machine.name));
            let _ = bound_command("umount").arg("-l").arg(memory).output();
        }
    }
}
