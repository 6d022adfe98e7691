//! The scripts of the card in a chroot with BusyBox, without an image or an emulator.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

/// A board's root file system. `mount` and `wpa_passphrase` only record their arguments, and
/// `wifi-join` does nothing.
pub struct Root(tempfile::TempDir);

impl Root {
    pub fn new() -> Self {
        let root = Root(tempfile::tempdir().expect("a directory"));
        let common = concat!(env!("CARGO_MANIFEST_DIR"), "/board/common/root/.");
        output(Command::new("cp").args(["-R", common]).arg(root.path("")));
        for directory in ["bin", "sbin", "boot", "data", "dev", "proc/self"] {
            fs::create_dir_all(root.path(directory)).expect("there is room");
        }
        // Other processes write the programs. A fork in another test would inherit this one's open
        // file, and a file that is open for writing cannot be executed.
        output(Command::new("cp").arg("/bin/busybox").arg(root.path("bin")));
        // BusyBox starts its own programs through /proc/self/exe.
        for link in ["bin/sh", "proc/self/exe"] {
            symlink("/bin/busybox", root.path(link)).expect("a link");
        }
        for (program, body) in [
            ("bin/mount", "echo \"$@\" >>/mounts"),
            (
                "sbin/wpa_passphrase",
                "printf '%s\\n' \"$@\" >/derived; echo psk=0123",
            ),
            ("sbin/wpa_supplicant", ""),
            ("lib/roundel/wifi-join", ""),
        ] {
            let write = r#"printf '#!/bin/sh\n%s\n' "$0" >"$1" && chmod 755 "$1""#;
            output(
                Command::new("sh")
                    .args(["-c", write, body])
                    .arg(root.path(program)),
            );
        }
        root.write("dev/null", "");
        root.reboot();
        root
    }

    /// Returns a root that also has the program, and the libraries that it needs on this machine.
    pub fn with_program(program: &str) -> Self {
        let root = Root::new();
        let copy = r#"cp "$0" "$1/bin/roundel"
            ldd "$0" | grep -oP '\s\K/\S+(?= \()' | xargs -r cp --parents -t "$1""#;
        output(
            Command::new("sh")
                .args(["-ec", copy, program])
                .arg(root.path("")),
        );
        root
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).expect("there is room");
    }

    /// Returns an empty string if the file is missing.
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Discards what a board keeps in memory.
    pub fn reboot(&self) {
        for directory in ["run", "etc/roundel"] {
            let _ = fs::remove_dir_all(self.path(directory));
        }
        fs::create_dir_all(self.path("run/roundel")).expect("there is room");
    }

    /// Runs a command line of `/lib/roundel`, and returns the problems reported since the boot.
    pub fn run(&self, line: &str, environment: &[(&str, &str)]) -> String {
        let mut command = Command::new("chroot");
        command.arg(self.path("")).envs(environment.iter().copied());
        output(command.args(format!("/lib/roundel/{line}").split(' ')));
        self.read("run/roundel/problem")
    }
}

/// Returns the standard output of a command that must succeed.
pub fn output(command: &mut Command) -> String {
    let output = command.output().expect("the program runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
