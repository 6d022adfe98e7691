//! Records the disk writes of a board under load, in User-Mode Linux, because the host kernel may
//! lack the device mapper. This test executable is also the guest's init process, and reports to
//! the host through marks in the write log.
//!
//! The guest's root file system is the host's, read-only. The guest has no network.

use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::run;
use serde_json::{Value, json};

use crate::board;
use crate::board::kill_board;
use crate::power::{self, Lcg};
use crate::write_log::WriteLog;

/// Number of concurrent clients, so that commits are grouped.
pub const CLIENTS: usize = 3;
/// Number of writes per client. They take some tens of seconds.
const WRITES: usize = 3_000;
/// Number of keys that each client overwrites.
const KEYS: u64 = 60;
/// Sizes of the disk and of the largest possible log. Both are sparse files.
const DISK_MIB: u64 = 512;
const LOG_MIB: u64 = 8_192;
/// Deadline for the guest to finish.
const GUEST_TIME_MAX: Duration = Duration::from_secs(300);
/// Environment variable that is set only in the guest, through the kernel command line.
const GUEST: &str = "ROUNDEL_GUEST";
/// The disk's name in the device mapper.
const DEVICE: &str = "card";
/// The final mark, written when the guest has succeeded.
const DONE: &str = "done";

/// Returns whether this process runs in the guest.
pub fn is_guest() -> bool {
    std::env::var_os(GUEST).is_some()
}

/// Returns a client's write number `number`: the key, and the value or `None` for a remove.
pub fn write(client: usize, number: usize) -> (String, Option<String>) {
    let mut rng = Lcg((client * WRITES + number) as u64);
    let key = format!("client {client} key {}", rng.below(KEYS));
    let filler = "x".repeat(rng.below(4_000) as usize);
    let value = (rng.below(5) > 0).then(|| format!("{number} {filler}"));
    (key, value)
}

/// Parses an acknowledgement mark into the client and the number of its write.
pub fn acknowledged(mark: &str) -> Option<(usize, usize)> {
    let (client, number) = mark.strip_prefix("ack-")?.split_once('-')?;
    Some((client.parse().ok()?, number.parse().ok()?))
}

/// A disk image and the log of all writes to it.
pub struct Recording {
    /// The disk before the first logged write.
    pub disk: PathBuf,
    /// The logged writes and marks.
    pub log: WriteLog,
}

impl Recording {
    /// Starts the guest, has it run `test`, and waits until it exits.
    ///
    /// # Panics If User-Mode Linux is missing or the guest fails. The message has the end of the
    /// guest's console.
    pub fn record(scratch: &Path, test: &str) -> Self {
        let [disk, log, console] = ["disk", "log", "console"].map(|name| scratch.join(name));
        for (path, mib) in [(&disk, DISK_MIB), (&log, LOG_MIB)] {
            let file = File::create(path).expect("our directory");
            file.set_len(mib << 20).expect("a sparse file");
        }
        // Initialise everything now, as on the appliance's card, so that nothing is written in the
        // background.
        let eager = "lazy_itable_init=0,lazy_journal_init=0";
        let image = disk.display().to_string();
        run(
            "mkfs.ext4",
            &[
                "-q", "-F", "-b", "4096", "-J", "size=16", "-E", eager, &image,
            ],
        );
        let original = scratch.join("before");
        run("cp", &["--sparse=always", &image, &text(&original)]);
        start_guest(scratch, test, &console);
        let end = std::fs::read_to_string(&console).unwrap_or_default();
        let end: Vec<_> = end.lines().rev().take(40).collect();
        let end = end
            .iter()
            .rev()
            .fold(String::new(), |all, line| all + line + "\n");
        let log = WriteLog::open(&log).unwrap_or_else(|error| panic!("{error}:\n{end}"));
        let done = crate::write_log::Event::Mark(DONE.to_owned());
        assert!(log.events.contains(&done), "the guest failed:\n{end}");
        Recording {
            disk: original,
            log,
        }
    }
}

fn start_guest(scratch: &Path, test: &str, console: &Path) {
    let own = std::env::current_exe().expect("it is being run");
    let output = File::create(console).expect("our directory");
    let mut guest = Command::new("setpriv")
        .args(["--pdeathsig", "KILL"])
        // A killed User-Mode Linux leaves threads behind. A PID namespace ends them with it.
        .args(["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"])
        .args(["linux.uml", "mem=512M"])
        .args([
            "rootfstype=hostfs",
            "rootflags=/",
            "ro",
            "con=null",
            "con0=null,fd:1",
        ])
        .arg(format!("uml_dir={}", scratch.display()))
        .arg(format!("ubda={}", scratch.join("disk").display()))
        .arg(format!("ubdb={}", scratch.join("log").display()))
        .arg(format!("init={}", own.display()))
        .args([&format!("{GUEST}=1"), "TMPDIR=/mnt", "RUST_BACKTRACE=1"])
        .arg("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
        .args(["--", test, "--exact", "--include-ignored", "--nocapture"])
        .stdin(Stdio::null())
        .stdout(output.try_clone().expect("a descriptor"))
        .stderr(output)
        .spawn()
        .expect("setpriv runs (util-linux)");
    let start = Instant::now();
    while guest.try_wait().expect("it is our child").is_none() {
        if start.elapsed() > GUEST_TIME_MAX {
            let _ = guest.kill();
            let _ = guest.wait();
            let content = std::fs::read_to_string(console).unwrap_or_default();
            panic!("the guest still runs after {GUEST_TIME_MAX:?}:\n{content}");
        }
        thread::sleep(Duration::from_millis(50));
    }
}

/// Runs in the guest: loads a board on the logged disk, then powers off.
pub fn run_guest() {
    set_up();
    let (board, _) = power::boot(Path::new("/mnt/card/data"));
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let board = &board;
            scope.spawn(move || load(board, client));
        }
    });
    kill_board(board);
    run("umount", &["/mnt/card"]);
    mark(DONE);
    run("dmsetup", &["remove", "--noudevsync", DEVICE]);
    let mut request = File::create("/proc/sysrq-trigger").expect("we are root here");
    request.write_all(b"o").expect("it takes an o for off");
    thread::sleep(GUEST_TIME_MAX);
}

fn set_up() {
    run("mount", &["-t", "proc", "proc", "/proc"]);
    run("mount", &["-t", "sysfs", "sys", "/sys"]);
    run("mount", &["-t", "tmpfs", "scratch", "/mnt"]);
    run("ip", &["link", "set", "lo", "up"]);
    let version = std::fs::read_to_string("/proc/sys/kernel/osrelease").expect("proc is there");
    for module in ["dm-mod", "dm-log-writes"] {
        let path = format!(
            "/usr/lib/uml/modules/{}/kernel/drivers/md/{module}.ko",
            version.trim()
        );
        run("insmod", &[&path]);
    }
    let table = format!("0 {} log-writes /dev/ubda /dev/ubdb", DISK_MIB << 11);
    run(
        "dmsetup",
        &["create", "--noudevsync", DEVICE, "--table", &table],
    );
    std::fs::create_dir("/mnt/card").expect("our tmpfs");
    run(
        "mount",
        &["-t", "ext4", "-o", "noatime", "/dev/dm-0", "/mnt/card"],
    );
}

/// Sends all writes of a client. Each acknowledgement is marked in the log before the next write is
/// sent.
fn load(board: &Daemon, client: usize) {
    for number in 0..WRITES {
        let (key, value) = write(client, number);
        let is_put = value.is_some();
        let answer = match value {
            Some(value) => board
                .client()
                .try_call("put", json!({"key": key, "value": value})),
            None => board.client().try_call("remove", json!({"key": key})),
        };
        let is_gone = |error: &Value| !is_put && error["code"] == board::NOT_FOUND;
        let is_done =
            matches!(&answer, Ok(Ok(_))) || matches!(&answer, Ok(Err(error)) if is_gone(error));
        assert!(is_done, "{key}: {answer:?}: {}", board.log());
        mark(&format!("ack-{client}-{number}"));
    }
}

/// `struct dm_ioctl` and, after it, `struct dm_target_msg` (Linux, `uapi/linux/dm-ioctl.h`).
#[repr(C)]
struct Message {
    version: [u32; 3],
    data_size: u32,
    data_start: u32,
    unused: [u32; 5],
    device: u64,
    name: [u8; 128],
    uuid: [u8; 129],
    padding: [u8; 7],
    sector: u64,
    text: [u8; 64],
}

mod request {
    // The size encoded in the request number covers only `struct dm_ioctl`.
    const TARGET_MESSAGE: nix::sys::ioctl::ioctl_num_type =
        nix::request_code_readwrite!(0xfd, 14, std::mem::offset_of!(super::Message, sector));
    nix::ioctl_readwrite_bad!(target_message, TARGET_MESSAGE, super::Message);
}

/// Adds a mark to the log. Everything synced earlier precedes it.
fn mark(content: &str) {
    let mut message = Message {
        version: [4, 0, 0],
        data_size: size_of::<Message>() as u32,
        data_start: std::mem::offset_of!(Message, sector) as u32,
        unused: [0; 5],
        device: 0,
        name: [0; 128],
        uuid: [0; 129],
        padding: [0; 7],
        sector: 0,
        text: [0; 64],
    };
    message.name[..DEVICE.len()].copy_from_slice(DEVICE.as_bytes());
    let content = format!("mark {content}\0");
    message.text[..content.len()].copy_from_slice(content.as_bytes());
    let control = File::open("/dev/mapper/control").expect("the device mapper is there");
    // SAFETY: the request reads and writes `data_size` bytes at the pointer, which is the size of
    // the message; it and the descriptor outlive the call.
    unsafe { request::target_message(control.as_raw_fd(), &mut message) }
        .expect("the target takes marks");
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
