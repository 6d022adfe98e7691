//! The udev rules of the image and of the package: their syntax, and their effect on a new device.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Runs in new namespaces: installs only one folder's rules, creates an interface, and runs
/// `udevadm test`.
const SCRIPT: &str = "set -eu
mount -t tmpfs tmpfs /run
mkdir -p /run/udev/rules.d
cp \"$1\"/*.rules /run/udev/rules.d
ip link add plugged type veth peer name other
mount -t sysfs sysfs /sys
udevadm test --action=add /sys/class/net/plugged
udevadm test --action=add /sys/class/net/lo
";
/// The rule folders of the image and of the package.
const FOLDERS: [&str; 2] = ["udev", "udev/package"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the rule files of a folder, sorted by name.
fn rules(folder: &str) -> Vec<PathBuf> {
    let entries = root().join(folder).read_dir().expect("there are rules");
    let mut paths: Vec<PathBuf> = entries
        .map(|entry| entry.expect("it is read").path())
        .filter(|path| path.extension().is_some_and(|it| it == "rules"))
        .collect();
    paths.sort();
    assert!(!paths.is_empty(), "{folder}");
    paths
}

fn name(path: &Path) -> String {
    let name = path.file_name().expect("it has a name");
    name.to_string_lossy().into_owned()
}

/// Returns the output of `udevadm test` for a new interface and for loopback, with only the rules
/// of `folder`. Asserts that they parse.
fn udevadm_test(folder: &str) -> String {
    let output = Command::new("unshare")
        .args(["--mount", "--net", "/bin/sh", "-c", SCRIPT, "sh", folder])
        .current_dir(root())
        .output()
        .expect("unshare runs");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    assert!(
        output.status.success(),
        "udevadm test, which is in the package udev: {text}"
    );
    for path in rules(folder) {
        let read = format!("rules.d/{}", name(&path));
        assert!(text.contains(&read), "{read}: {text}");
    }
    // udevadm reports a malformed rule with its file and line, before it processes any device.
    let wrong = text.lines().find(|line| {
        let of_ours = line.contains("-roundel-") && line.contains(".rules:");
        of_ours
            && ["nvalid", "nknown", "gnoring"]
                .iter()
                .any(|word| line.contains(word))
    });
    assert_eq!(wrong, None, "{text}");
    text
}

#[test]
fn rules_are_well_formed_and_run_their_script() {
    let text = udevadm_test("udev");
    let run = |name: &str| text.contains(&format!("run: '/lib/roundel/interface {name}'"));
    assert!(run("plugged"), "{text}");
    assert!(!run("lo"), "{text}");
    let text = udevadm_test("udev/package");
    let sleeps = text.contains("power_save");
    assert!(!sleeps, "a wired interface is left alone: {text}");
    FOLDERS.iter().for_each(|folder| verify(folder));
}

/// Runs `udevadm verify` if available, which it is from systemd 254 on.
fn verify(folder: &str) {
    let known = Command::new("udevadm").args(["verify", "--help"]).output();
    if !known.expect("udevadm runs").status.success() {
        println!("this udevadm has no `verify`: the form was checked by `udevadm test` alone");
        return;
    }
    for path in rules(folder) {
        let output = Command::new("udevadm").arg("verify").arg(&path).output();
        let output = output.expect("udevadm runs");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{}: {text}", path.display());
    }
}

#[test]
fn each_rule_is_documented_and_runs_existing_programs() {
    let read = |path: &Path| std::fs::read_to_string(path).expect("it is read");
    let readme = read(&root().join("udev/readme.md"));
    for path in FOLDERS.iter().flat_map(|folder| rules(folder)) {
        let from_root = path.strip_prefix(root().join("udev")).expect("it is there");
        let section = format!("## {}\n", from_root.display());
        assert!(readme.contains(&section), "{section}");
        let (name, text) = (name(&path), read(&path));
        assert!(!text.contains("/bin/sh"), "{name} has shell of its own");
        for program in text.split("RUN+=\"").skip(1) {
            let program = program.split([' ', '"']).next().unwrap_or_default();
            let ours = root().join("board/common/root").join(&program[1..]);
            let tested = text.contains(&format!("TEST==\"{program}\""));
            assert!(ours.is_file() || tested, "{name}: {program}");
        }
        for unit in text.split("{SYSTEMD_WANTS}+=\"").skip(1) {
            let unit = unit.split('"').next().unwrap_or_default().replace("%k", "");
            let file = root().join("image/deb").join(&unit);
            assert!(file.is_file(), "{name}: {unit}");
        }
    }
}
