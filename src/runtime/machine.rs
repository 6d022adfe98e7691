//! The files through which the daemon talks to root's scripts on the SD card image.
//!
//! All of them are in memory, so reading and writing them does not block.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use nix::libc::O_NONBLOCK;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::problem::StartupProblem;
use roundel_base::time::WallTime;
use roundel_service::machine::{Machine, Report, Request, Software};

/// Maximum number of bytes read from a file.
const FILE_BYTES_MAX: u64 = 256 << 10;

/// The system below a root directory, which is `/` except in tests.
pub(crate) struct System(pub(crate) PathBuf);

impl System {
    /// Returns a file's text, unless it is missing or empty. Names of disks need not be UTF-8.
    fn read(&self, path: impl AsRef<Path>) -> Option<String> {
        let mut bytes = Vec::new();
        let file = File::open(self.0.join(path)).ok()?;
        file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        let text = text.trim_end_matches(['\0', '\n']);
        (!text.is_empty()).then(|| text.to_owned())
    }

    fn write_line(&self, script: &str, line: &str) -> io::Result<()> {
        let path = self.0.join(format!("run/roundel/{script}.fifo"));
        let mut fifo = (File::options().write(true).custom_flags(O_NONBLOCK)).open(path)?;
        // A pipe takes such a short line completely or not at all.
        fifo.write_all(line.as_bytes())
    }
}

impl Machine for System {
    fn report(&self) -> Report {
        let mut report = Report::default();
        report.model = self.read("sys/firmware/devicetree/base/model");
        report.host_name = self.read("proc/sys/kernel/hostname");
        let interfaces = fs::read_dir(self.0.join("sys/class/net"));
        let interfaces = interfaces.into_iter().flatten().flatten();
        report.macs = (interfaces.filter(|it| it.file_name() != "lo"))
            .filter_map(|it| self.read(it.path().join("address")))
            .collect();
        let millidegrees = self.read("sys/class/thermal/thermal_zone0/temp");
        report.temperature_c = millidegrees.and_then(|it| Some(it.parse::<i32>().ok()? / 1_000));
        report.has_led = self.0.join("run/roundel/led").exists();
        report.storage = (self.read("run/roundel/disks.json"))
            .and_then(|text| serde_json::from_str(&text).ok())
            .unwrap_or_default();
        report
    }

    fn problems(&self) -> Vec<StartupProblem> {
        let text = self.read("run/roundel/disk-problems").unwrap_or_default();
        let problems = text.lines().filter_map(StartupProblem::from_line);
        problems.take(limit::PROBLEMS_MAX).collect()
    }

    fn software(&self) -> Software {
        let release = self.read("etc/roundel-release").unwrap_or_default();
        let built_s = (release.lines()).find_map(|it| it.strip_prefix("BUILT=")?.parse().ok());
        Software {
            built: built_s.map(|seconds: u64| WallTime(seconds.saturating_mul(1_000))),
            kernel_version: self.read("proc/sys/kernel/version").unwrap_or_default(),
            has_update_key: self.read("etc/roundel/update.pub").is_some(),
        }
    }

    fn boot_report(&self) -> Option<String> {
        self.read("run/roundel/boot-report.txt")
    }

    fn send(&self, request: Request<'_>) -> io::Result<()> {
        let (script, line) = request.encode();
        self.write_line(script, &line)
    }

    fn erase_board(&self, board: Id) -> io::Result<()> {
        self.write_line("medium", &format!("erase-board {board}\n"))
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::stat::Mode;

    use super::*;

    fn system(root: &Path, files: &[(&str, &[u8])]) -> System {
        for (name, bytes) in files {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), bytes).unwrap();
        }
        System(root.to_owned())
    }

    #[test]
    fn hardware_is_reported_even_if_the_list_of_disks_is_garbled() {
        let root = tempfile::tempdir().unwrap();
        let files: &[(&str, &[u8])] = &[
            ("sys/firmware/devicetree/base/model", b"Raspberry Pi 400\0"),
            ("sys/class/net/lo/address", b"00:00:00:00:00:00\n"),
            ("sys/class/net/eth0/address", b"dc:a6:32:00:00:01\n"),
            ("sys/class/thermal/thermal_zone0/temp", b"48686\n"),
            ("run/roundel/disks.json", b"{\"disks\":[\xff"),
        ];
        let report = system(root.path(), files).report();
        assert_eq!(report.model.as_deref(), Some("Raspberry Pi 400"));
        assert_eq!(report.macs, ["dc:a6:32:00:00:01"]);
        assert_eq!(report.temperature_c, Some(48));
    }

    #[test]
    fn request_fails_at_once_without_a_reader_or_with_a_full_queue() {
        let root = tempfile::tempdir().unwrap();
        let system = system(root.path(), &[("run/roundel/disk-problems", b"")]);
        let path = root.path().join("run/roundel/control.fifo");
        nix::unistd::mkfifo(&path, Mode::S_IRWXU).unwrap();
        system.send(Request::Blink).unwrap_err();
        let _reader = File::options().read(true).write(true).open(path).unwrap();
        system.send(Request::Blink).unwrap();
        assert!((0..1_000_000).any(|_| system.send(Request::Blink).is_err()));
    }
}
