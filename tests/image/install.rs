//! Installed as the manual says, the program does its main job where nobody saw the checkout.

use std::path::{Path, PathBuf};
use std::process::Command;

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;

use crate::{ROUNDEL, guest, left_out};

/// Three boards meet, one dies, nothing is lost.
fn does_its_job(program: &Path) {
    let lab = Lab::new(ROUNDEL, "install", 1);
    let said = lab
        .board(0)
        .output(&program.display().to_string(), &["demo", "--once"]);
    assert!(said.contains("nothing with it"), "{said}");
}

/// Without `--long` Cargo only chooses the package, and is stopped by a feature that there is not:
/// it would build everything anew.
#[test]
fn cargo_installs_it_from_a_repository() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let home = tempfile::tempdir().expect("a directory");
    let mut cargo = Command::new("cargo");
    cargo
        .args(["install", "--locked", "--git"])
        .arg(format!("file://{}", root.display()))
        .arg("--root")
        .arg(home.path())
        .env("CARGO_TARGET_DIR", home.path().join("target"))
        .current_dir(home.path());
    if !wait::is_long() {
        cargo.args(["--features", "none-such"]);
    }
    let output = cargo.output().expect("cargo runs");
    let said = String::from_utf8_lossy(&output.stderr);
    if !wait::is_long() {
        let chosen = "the package 'roundel' does not contain this feature";
        assert!(said.contains(chosen), "{said}");
        return;
    }
    assert!(output.status.success(), "{said}");
    does_its_job(&home.path().join("bin/roundel"));
}

#[test]
fn the_archive_has_the_program_and_its_pages() {
    if !left_out::has_time("install::the_archive_has_the_program_and_its_pages") {
        return;
    }
    // The one that runs here is built for the long run alone.
    let own = Path::new(ROUNDEL).to_owned();
    let binary = if wait::is_long() {
        guest::binary("x86_64")
    } else {
        own
    };
    let binary = binary.display().to_string();
    let machine = std::env::consts::ARCH;
    let printed = guest::script("archive.sh", &[machine, "--binary", &binary]);
    let archive: PathBuf = Path::new(env!("CARGO_MANIFEST_DIR")).join(&printed);
    let home = tempfile::tempdir().expect("a directory");
    let status = Command::new("tar")
        .arg("-xzf")
        .arg(&archive)
        .arg("-C")
        .arg(home.path())
        .status();
    assert!(status.expect("tar runs").success(), "{printed}");
    for file in [
        "share/man/man1/roundel.1",
        "share/zsh/site-functions/_roundel",
        "share/doc/roundel/docs/keys.md",
    ] {
        assert!(home.path().join(file).exists(), "{file}");
    }
    does_its_job(&home.path().join("bin/roundel"));
}
