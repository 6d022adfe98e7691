//! `image/release.sh`: the files of a release, and the steps by which an owner signs an update.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use roundel::base::id::Id;
use roundel::runtime::update;
use roundel::wire::update::Update;
use serde_json::{Value, json};

use crate::{boards, guest, install};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const REPOSITORY: &str = env!("CARGO_MANIFEST_DIR");

fn try_shell(directory: &Path, line: &str) -> Output {
    let mut command = Command::new("sh");
    command.args(["-euc", line]).current_dir(directory);
    command.output().expect("a shell runs")
}

/// Runs a command line that must succeed, and returns its standard output.
fn shell(directory: &Path, line: &str) -> String {
    let output = try_shell(directory, line);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {errors}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Runs a command line that must exit with `code` and an error that contains `reason`.
fn assert_refused(directory: &Path, line: &str, code: i32, reason: &str) {
    let output = try_shell(directory, line);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{line}: {errors}");
    assert!(errors.contains(reason), "{line}: {errors}");
}

fn build_release(out: &Path, architectures: &[&str], options: &str) {
    let mut line = format!(
        "image/release.sh --lagging-archive --tag v{VERSION} --out '{}' --arch {} {options}",
        out.display(),
        architectures.join(",")
    );
    for architecture in architectures {
        let binary = guest::binary(architecture);
        line += &format!(" --binary '{architecture}={}'", binary.display());
    }
    let _building = guest::lock_builds();
    shell(Path::new(REPOSITORY), &line);
    shell(out, "sha256sum --check --strict SHA256SUMS");
    let listed = shell(out, "cut -c67- SHA256SUMS | sort");
    assert_eq!(listed, shell(out, "ls | grep -vx SHA256SUMS | sort"));
}

fn read_json(directory: &Path, line: &str) -> Value {
    serde_json::from_str(&shell(directory, line)).expect("it is JSON")
}

fn image_name(model: &str) -> String {
    format!("roundel-{model}-{VERSION}.img.xz")
}

/// Asserts that the catalogue offers exactly one image for each model, with correct checksums.
fn assert_catalogue(out: &Path, base_url: &str, models: &[&str]) {
    let catalogue = read_json(out, "cat os_list.json");
    let entries = catalogue["os_list"].as_array().expect("a list");
    assert_eq!(entries.len(), models.len());
    for (index, (entry, model)) in entries.iter().zip(models).enumerate() {
        let name = image_name(model);
        let image = fs::read(out.join(&name)).expect("the image exists");
        let size = shell(out, &format!("xz -dc {name} | wc -c"));
        let sum = shell(out, &format!("xz -dc {name} | sha256sum | cut -c-64"));
        assert_eq!(entry["url"], format!("{base_url}/{name}"));
        assert_eq!(entry["extract_size"].to_string(), size);
        assert_eq!(entry["extract_sha256"], sum);
        assert_eq!(entry["image_download_size"], image.len());
        assert_eq!(entry["image_download_sha256"], Id::of(&image).to_string());
        assert_eq!(entry["init_format"], "none");
        let tags = &catalogue["imager"]["devices"][index]["tags"];
        let offered = entries.iter().filter(|other| other["devices"] == *tags);
        assert_eq!(offered.collect::<Vec<_>>(), [entry]);
    }
}

fn assert_container(out: &Path, architecture: &str, platform: &str) {
    let extract = format!("tar -xOf roundel-{VERSION}-{architecture}.oci.tar");
    let blob = |descriptor: &Value| {
        let digest = descriptor["digest"].as_str().expect("a digest");
        format!("{extract} blobs/{}", digest.replace(':', "/"))
    };
    let index = read_json(out, &format!("{extract} index.json"));
    let manifest = read_json(out, &blob(&index["manifests"][0]));
    let image = read_json(out, &blob(&manifest["config"]));
    assert_eq!(image["architecture"], platform);
    assert_eq!(image["config"]["User"], "65532:65532");
    assert_eq!(image["config"]["Entrypoint"], json!(["/usr/bin/roundel"]));
    assert_eq!(image["config"]["Volumes"], json!({"/var/lib/roundel": {}}));
    let layer = blob(&manifest["layers"][0]);
    let data = shell(out, &format!("{layer} | tar -tvz var/lib/roundel"));
    assert!(data.contains(" 65532/65532 "), "{data}");
    let binary = guest::binary(architecture);
    let compare = format!("tar -xzO usr/bin/roundel | cmp - '{}'", binary.display());
    shell(out, &format!("{layer} | {compare}"));
}

/// Signs the update that `pattern` matches as the manual describes, and checks the result as a
/// board does that runs this root file system and has adopted the owner's public key. Leaves the
/// root file system in `home/system`.
fn sign_and_check(home: &Path, release: &Path, pattern: &str) -> Update {
    let release = release.display();
    let signed = shell(
        home,
        &format!(
            "cp '{release}'/sign-update.sh '{release}'/{pattern} .
             sh sign-update.sh new-key home.key >&2
             tail -c +4097 {pattern} >root
             unsquashfs -dest system root >&2
             sh sign-update.sh sign home.key {pattern}"
        ),
    );
    let (system, signed) = (home.join("system"), home.join(signed));
    assert!(!system.join("etc/roundel/update.pub").exists());
    shell(
        home,
        "mkdir -p system/etc/roundel && cp update.pub system/etc/roundel/
         echo /dev/mmcblk0 /dev/mmcblk0p a >system/dev/.roundel-card",
    );
    update::check(&system, &signed).expect("the board accepts the update")
}

#[test]
fn release_for_the_raspberry_pi_4_is_complete_and_its_update_can_be_signed() {
    let out = tempfile::tempdir().expect("a directory");
    let out = out.path();
    build_release(out, &["aarch64"], "--models rpi4");
    let image = image_name("rpi4");
    boards::check_contents("rpi4", &out.join(&image), &["fixed", "gpio_regulator"]);
    guest::verify(&out.join(&image));
    assert!(out.join(format!("roundel_{VERSION}_arm64.deb")).exists());
    shell(out, "tar -tzf roundel-*-aarch64.tar.gz bin/roundel");
    assert_catalogue(out, &format!("file://{}", out.display()), &["rpi4"]);
    assert_container(out, "aarch64", "arm64");

    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let card = guest::card(&out.join(&image).with_extension("zst"), home);
    let boot = shell(home, &format!("mdir -b -i {}@@4M ::/", card.display()));
    assert!(boot.contains("wifi.conf"), "{boot}");
    assert!(!boot.contains(".key") && !boot.contains(".pub"), "{boot}");

    assert_eq!(sign_and_check(home, out, "*.unsigned").board, "rpi4");
    shell(home, "head -c 100000 *.unsigned >short");
    for (arguments, reason) in [
        ("new-key home.key", "already exists"),
        ("sign update.pub *.unsigned", "not a private key"),
        ("sign home.key root", "not a roundel update"),
        ("sign home.key short", "damaged or incomplete"),
    ] {
        assert_refused(home, &format!("sh sign-update.sh {arguments}"), 1, reason);
    }
}

#[test]
fn wrong_release_options_are_refused_before_anything_is_built() {
    for (options, reason) in [
        ("--tag v0.0.0", "does not match the version"),
        ("--arch mips", "unknown architecture"),
        ("--models rpi9", "unknown model"),
        ("--arch aarch64 --models rpi2", "add it to --arch"),
        ("--base-url example.org", "must begin with https://"),
        ("--binary armv7=README.md", "not an executable for armv7"),
        ("--previous nowhere", "not a directory"),
        ("--sign README.md", "not a private P-256 key"),
        ("--out docs", "not an empty directory"),
    ] {
        let line = format!("image/release.sh {options}");
        assert_refused(Path::new(REPOSITORY), &line, 2, reason);
    }
}

#[test]
#[ignore = "builds two models: ./tests/run --long"]
fn signed_release_leaves_out_a_model_that_fails() {
    let directory = tempfile::tempdir().expect("a directory");
    let (home, binary) = (directory.path(), guest::binary("aarch64"));
    let line = format!(
        "'{REPOSITORY}/image/sign-update.sh' new-key publisher.key
         printf '#!/bin/sh\ncase $* in */rpi3/card.img) exit 1 ;; esac\nexec %s \"$@\"' \
             $(command -v xz) >xz
         chmod +x xz
         PATH=$PWD:$PATH '{REPOSITORY}/image/release.sh' --lagging-archive --arch aarch64 \
             --binary 'aarch64={}' --models rpi3,rpi4 --sign publisher.key --out out",
        binary.display()
    );
    let _building = guest::lock_builds();
    assert_refused(home, &line, 3, "were left out: rpi3;");
    let listed = shell(&home.join("out"), "sha256sum --check SHA256SUMS");
    assert!(!listed.contains("rpi3") && !listed.contains(".key"));
    shell(
        home,
        "tail -c +4097 out/*.update >root && unsquashfs -dest system root
         echo /dev/mmcblk0 /dev/mmcblk0p a >system/dev/.roundel-card
         cmp update.pub out/update.pub && cmp update.pub system/etc/roundel/publisher.pub
         cp update.pub system/etc/roundel/",
    );
    let signed = home.join(format!("out/roundel-{VERSION}.update"));
    update::check(&home.join("system"), &signed).expect("the board accepts the update");
}

/// Writes an unsigned update for a Raspberry Pi 4 with the kernel `1.0-old` to `directory`.
fn write_earlier_update(directory: &Path) {
    let pack = PathBuf::from(REPOSITORY).join("image/lib/pack_update.sh");
    let line = format!(
        "mkdir -p tree/etc tree/lib/modules/1.0-old
         printf 'BOARD=rpi4\\nVERSION=0.0.1\\nKERNEL=1.0-old\\n' >tree/etc/roundel-release
         mksquashfs tree root -quiet
         '{}' root .",
        pack.display()
    );
    shell(directory, &line);
}

#[test]
#[ignore = "builds every architecture and model: ./tests/run --long"]
fn full_release_covers_every_architecture_model_and_earlier_kernel() {
    let [out, earlier, home] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let (out, earlier, home) = (out.path(), earlier.path(), home.path());
    write_earlier_update(earlier);
    let base_url = "https://example.org/roundel";
    let options = format!("--base-url {base_url}/ --previous '{}'", earlier.display());
    build_release(out, &["x86_64", "aarch64", "armv7"], &options);
    assert_catalogue(out, base_url, &["rpi2", "rpi3", "rpi4", "rpi5", "zero2w"]);
    for (architecture, platform) in [("x86_64", "amd64"), ("aarch64", "arm64"), ("armv7", "arm")] {
        assert_container(out, architecture, platform);
    }

    let update = sign_and_check(home, out, "*-linux-1.0-old.unsigned");
    assert_eq!(update.version.to_string(), VERSION);
    assert_eq!(shell(home, "ls system/lib/modules"), "1.0-old");

    let release = out.display();
    shell(home, &format!("tar -xzf '{release}'/*-x86_64.tar.gz"));
    shell(home, &format!("dpkg-deb -x '{release}'/*_amd64.deb deb"));
    install::assert_demo_works(&home.join("bin/roundel"));
    install::assert_demo_works(&home.join("deb/usr/bin/roundel"));
}
