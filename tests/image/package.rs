//! The package for Debian and Raspberry Pi OS, installed, started and removed in an isolated root.

use std::path::{Path, PathBuf};
use std::process::Command;

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;

use crate::{ROUNDEL, guest};

/// Builds a package and returns its path.
fn build_package(architecture: &str, binary: &Path) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let output = Command::new(root.join("image/deb.sh"))
        .arg(architecture)
        .arg("--binary")
        .arg(binary)
        .env("DPKG_DEB_COMPRESSOR_LEVEL", "0")
        .output()
        .expect("image/deb.sh runs");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}");
    let path = String::from_utf8_lossy(&output.stdout);
    root.join(path.trim())
}

/// Returns a control field of the package.
fn field(package: &Path, name: &str) -> String {
    let output = Command::new("dpkg-deb")
        .arg("-f")
        .arg(package)
        .arg(name)
        .output()
        .expect("dpkg-deb runs");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn package_installs_starts_and_is_removed() {
    let package = build_package("amd64", &guest::host_binary());
    assert_eq!(field(&package, "Architecture"), "amd64");
    assert_eq!(field(&package, "Version"), env!("CARGO_PKG_VERSION"));
    let lab = Lab::new(ROUNDEL, "package", 1);
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/image/package.sh");
    let text = lab.board(0).output(
        "unshare",
        &[
            "--mount",
            &script.display().to_string(),
            &package.display().to_string(),
        ],
    );
    assert!(
        text.contains("installed, started, removed and purged\n"),
        "{text}"
    );
}

#[test]
fn packages_contain_static_binary_of_their_architecture() {
    let mut wanted = vec![("arm64", "aarch64", "ARM aarch64")];
    wanted.push(("armhf", "armv7", "ARM, EABI5"));
    if wait::is_long() {
        wanted.push(("amd64", "x86_64", "x86-64"));
    }
    for (architecture, name, machine) in wanted {
        let package = build_package(architecture, &guest::binary(name));
        assert_eq!(field(&package, "Architecture"), architecture);
        let unpacked = tempfile::tempdir().expect("a directory");
        let status = Command::new("dpkg-deb")
            .arg("-x")
            .arg(&package)
            .arg(unpacked.path())
            .status();
        assert!(status.expect("dpkg-deb runs").success());
        let file = Command::new("file")
            .arg("-b")
            .arg(unpacked.path().join("usr/bin/roundel"))
            .output()
            .expect("file runs");
        let text = String::from_utf8_lossy(&file.stdout);
        assert!(text.contains(machine), "{text}");
        assert!(
            text.contains("statically linked") || text.contains("static-pie linked"),
            "{text}"
        );
    }
}
