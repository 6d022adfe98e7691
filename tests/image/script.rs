//! Errors of the image scripts: each says what was wrong and what to do.

use std::path::Path;
use std::process::{Command, Output};

fn run(script: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let output: Output = Command::new(root.join(script))
        .args(arguments)
        .output()
        .expect("the script runs");
    let both = [output.stdout, output.stderr].concat();
    (
        output.status.code(),
        String::from_utf8_lossy(&both).into_owned(),
    )
}

#[test]
fn unknown_board_error_lists_known_boards() {
    let (code, text) = run("image/build.sh", &["rpi9"]);
    assert_eq!(code, Some(2), "{text}");
    for board in ["rpi9", "raspberrypi/rpi4", "qemu/aarch64-virt"] {
        assert!(text.contains(board), "{board}: {text}");
    }
}

#[test]
fn wrong_options_are_refused_before_anything_is_built() {
    for (arguments, part) in [
        (
            &["rpi4", "--key", "/nowhere"][..],
            "--key takes new, none or a file",
        ),
        (&["rpi4", "--hostname", "a b"], "invalid host name"),
        (&["rpi4", "--wifi", "home"], "SSID:PSK-FILE"),
        (&["rpi4", "--wifi", "home:/nowhere"], "/nowhere"),
        (
            &["rpi4", "--sign", "/nowhere"],
            "--sign takes new or a file",
        ),
        (&["rpi4", "--kernel", "newest"], "like 6.1.0-58-arm64"),
        (&["rpi4", "--publisher", "Cargo.toml"], "a public P-256 key"),
        (&["rpi4", "--colour", "red"], "unknown option --colour"),
        (&["rpi4", "rpi3"], "one board at a time"),
    ] {
        let (code, text) = run("image/build.sh", arguments);
        assert_eq!(code, Some(2), "{arguments:?}: {text}");
        assert!(text.contains(part), "{arguments:?}: {text}");
    }
}

#[test]
fn wireless_networks_are_checked_before_anything_is_built() {
    let directory = tempfile::tempdir().expect("a directory");
    let password = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).expect("there is room");
        path.display().to_string()
    };
    let good = password("good", "eight or more\n");
    for (board, wifi, country, part) in [
        ("rpi2", format!("home:{good}"), "DE", "has no Wi-Fi"),
        ("rpi4", format!("home:{good}"), "de", "two capital letters"),
        ("rpi4", format!(":{good}"), "DE", "1 to 32 bytes"),
        (
            "rpi4",
            format!("{}:{good}", "x".repeat(33)),
            "DE",
            "1 to 32 bytes",
        ),
        (
            "rpi4",
            format!("home:{}", password("short", "seven77\n")),
            "DE",
            "8 to 63 characters",
        ),
        (
            "rpi4",
            format!("home:{}", password("long", &"x".repeat(64))),
            "DE",
            "8 to 63 characters",
        ),
        (
            "rpi4",
            format!("home:{}", password("umlaut", "pässwörter\n")),
            "DE",
            "printable ASCII",
        ),
    ] {
        let (code, said) = run(
            "image/build.sh",
            &[board, "--wifi", &wifi, "--country", country],
        );
        assert_eq!(code, Some(2), "{wifi}: {said}");
        assert!(said.contains(part), "{wifi}: {said}");
    }
}

/// Runs `image/build.sh` with only these programs, and the one that it needs to locate itself.
fn build_with(programs: &[&str], arguments: &[&str]) -> (Option<i32>, String) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = tempfile::tempdir().expect("a directory");
    for program in programs.iter().chain(&["dirname"]) {
        std::os::unix::fs::symlink(format!("/usr/bin/{program}"), path.path().join(program))
            .expect("a link");
    }
    let output = Command::new("/bin/sh")
        .arg(root.join("image/build.sh"))
        .args(arguments)
        .env("PATH", path.path())
        .output()
        .expect("a shell runs");
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code(), text)
}

#[test]
fn missing_program_error_names_its_package() {
    let (code, text) = build_with(&[], &["rpi4", "--publisher", "Cargo.toml"]);
    assert_eq!(code, Some(1), "{text}");
    for line in [
        "mksquashfs: package squashfs-tools",
        "zstd: package zstd",
        "openssl: package openssl",
    ] {
        assert!(text.contains(line), "{line}: {text}");
    }
}

#[test]
fn wrong_files_are_reported_before_missing_programs() {
    for (option, file, part) in [
        ("--publisher", "Cargo.toml", "a public P-256 key"),
        ("--binary", "/nowhere", "cannot read the binary"),
    ] {
        let (code, text) = build_with(&["grep", "openssl"], &["rpi4", option, file]);
        assert!(code != Some(0) && text.contains(part), "{option}: {text}");
    }
}

#[test]
fn damaged_image_fails_verification() {
    let directory = tempfile::tempdir().expect("a directory");
    let image = directory.path().join("roundel-rpi4-0.1.0.img.zst");
    std::fs::write(&image, b"not an image").expect("there is room");
    let path = image.display().to_string();
    let (code, text) = run("image/verify.sh", &[&path]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("SHA256SUMS is missing"), "{text}");
    std::fs::write(
        directory.path().join("SHA256SUMS"),
        format!("{}  roundel-rpi4-0.1.0.img.zst\n", "0".repeat(64)),
    )
    .expect("there is room");
    let (code, text) = run("image/verify.sh", &[&path]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("does not match SHA256SUMS"), "{text}");
}
