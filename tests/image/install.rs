//! Installs roundel as the manual describes, and runs it outside the checkout.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use roundel_test_support::lab::Lab;

use crate::{ROUNDEL, guest};

/// Runs the demo: three boards form a ring, one dies, and nothing is lost.
pub fn assert_demo_works(program: &Path) {
    let lab = Lab::new(ROUNDEL, "install", 1);
    let text = lab
        .board(0)
        .output(&program.display().to_string(), &["demo", "--once"]);
    assert!(text.contains("no data is lost"), "{text}");
}

/// Runs `cargo install` on this repository, with `home` as the installation root.
fn cargo_install(home: &Path, options: &[&str]) -> Output {
    Command::new("cargo")
        .args(["install", "--locked", "--git"])
        .arg(concat!("file://", env!("CARGO_MANIFEST_DIR")))
        .arg("--root")
        .arg(home)
        .args(options)
        .env("CARGO_TARGET_DIR", home.join("target"))
        .current_dir(home)
        .output()
        .expect("cargo runs")
}

/// An unknown feature stops Cargo after it has chosen the package, and before it builds anything.
#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn cargo_install_chooses_the_right_package() {
    let home = tempfile::tempdir().expect("a directory");
    let output = cargo_install(home.path(), &["--features", "none-such"]);
    let errors = String::from_utf8_lossy(&output.stderr);
    let chosen = "the package 'roundel' does not contain this feature";
    assert!(errors.contains(chosen), "{errors}");
}

#[test]
#[ignore = "compiles everything again: ./tests/run --long"]
fn cargo_install_builds_a_working_program() {
    let home = tempfile::tempdir().expect("a directory");
    let output = cargo_install(home.path(), &[]);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    assert_demo_works(&home.path().join("bin/roundel"));
}

#[test]
fn archive_contains_executable_and_documentation() {
    let binary = guest::host_binary().display().to_string();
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
        "share/doc/roundel/docs/operating/secure-a-ring.md",
    ] {
        assert!(home.path().join(file).exists(), "{file}");
    }
    assert_demo_works(&home.path().join("bin/roundel"));
}
