//! Image updates: a good update is committed, and any other leaves the board as it was, with all
//! its data.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use roundel::base::id::Id;
use roundel::security::identity::{Identity, Signer};
use roundel::wire::update::{HEAD_BYTES, Signed};
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::netns::Agent;
use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::{process, wait};
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::boot::{self, Dhcp, boot_files};
use crate::guest::{self, Guest, Machine};

const BOARD: &str = "aarch64-virt";
/// Deadline to upload, write and verify an update and shut the guest down.
pub const RESTART_TIME_MAX: Duration = Duration::from_secs(180);

/// Returns the directory with the image, its cluster key, its signing key and its update. Built on
/// first use.
fn images() -> &'static Path {
    static IMAGES: OnceLock<PathBuf> = OnceLock::new();
    IMAGES.get_or_init(|| {
        let out = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/image/signed");
        // The build never overwrites an existing key.
        let _ = fs::remove_dir_all(&out);
        guest::build(BOARD, &["--key", "new", "--sign", "new"], &out);
        out
    })
}

/// Returns the path of the build artefact with this extension.
pub fn artefact(ending: &str) -> PathBuf {
    let version = env!("CARGO_PKG_VERSION");
    images().join(format!("roundel-{BOARD}-{version}.{ending}"))
}

fn sh(line: &str) -> String {
    let output = Command::new("sh").args(["-euc", line]).output();
    let output = output.expect("a shell runs");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {text}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Loads a private signing key from `file`.
pub fn signer(file: &Path) -> Identity {
    let der = file.with_extension("der");
    let (file, to) = (file.display(), der.display());
    sh(&format!(
        "openssl pkcs8 -topk8 -nocrypt -in {file} -outform DER -out {to}"
    ));
    Identity::from_pkcs8(&fs::read(&der).expect("it was written")).expect("a key of P-256")
}

/// Returns the key that `--sign new` generated.
pub fn signing_key() -> Identity {
    signer(&images().join(format!("roundel-{BOARD}.signing.key")))
}

/// Writes an update that contains `root` and is signed with `key`.
fn write_update(to: &Path, root: &[u8], key: &Identity) {
    let good = fs::read(artefact("update")).expect("it was built");
    let mut signed = Signed::parse(&good).expect("the script writes what the program reads");
    signed.update.length = root.len() as u64;
    signed.update.sha256 = Id::of(root);
    signed.signature = key.sign(signed.update.emit().as_bytes());
    fs::write(to, [&signed.emit(), root].concat()).expect("there is room");
}

/// Builds a signed update from the image's root, after running the shell commands `change` inside
/// it.
pub fn variant(lab: &Lab, label: &str, change: &str) -> PathBuf {
    let folder = lab.directory().join(label);
    let (shown, squashfs) = (folder.display(), folder.with_extension("squashfs"));
    let (packed, update) = (squashfs.display(), artefact("update"));
    sh(&format!(
        "tail -c +4097 {} >{packed}; unsquashfs -q -n -d {shown} {packed}; rm {packed}; \
         cd {shown}; {change}; mksquashfs . {packed} -comp gzip -Xcompression-level 1 -quiet \
         -no-progress",
        update.display()
    ));
    let root = fs::read(&squashfs).expect("it was packed");
    let to = folder.with_extension("update");
    write_update(&to, &root, &signing_key());
    to
}

/// A test bench: a guest's card with the signed image, a DHCP server, and the owner's host.
pub struct Bench<'a> {
    lab: &'a Lab,
    card: PathBuf,
    boot: PathBuf,
    /// The thread on which the owner runs `roundel update`.
    owner: Agent,
    _dhcp: Dhcp,
}

impl<'a> Bench<'a> {
    pub fn new(lab: &'a Lab) -> Self {
        let card = guest::card(&artefact("img.zst"), lab.directory());
        Bench {
            lab,
            boot: boot_files(&card, lab.directory()),
            card,
            owner: lab.board(0).spawn_agent(),
            _dhcp: Dhcp::start(lab),
        }
    }

    /// Powers the guest on and waits until it is ready.
    pub fn start(&self) -> Guest<'a> {
        let mut guest = self.power_on();
        guest.wait_ready();
        guest
    }

    fn power_on(&self) -> Guest<'a> {
        let machine = Machine {
            board: BOARD,
            card: &self.card,
            boot: &self.boot,
            number: 0,
        };
        Guest::start(self.lab, &machine)
    }

    /// Starts `roundel update` with `file` on another host. The channel yields its exit code and
    /// output.
    pub fn update(&self, guest: &Guest<'_>, file: &Path) -> Receiver<(Option<i32>, String)> {
        let (file, to) = (file.to_owned(), guest.endpoint().to_string());
        let key = artefact("cluster.key");
        self.owner.submit(move || {
            let output = process::command(ROUNDEL)
                .arg("update")
                .arg(file)
                .args(["--node", &to, "--key"])
                .arg(key)
                .output()
                .expect("the program was built");
            let text = [output.stdout, output.stderr].concat();
            let text = String::from_utf8_lossy(&text).into_owned();
            (output.status.code(), text)
        })
    }
}

/// Starts a native board with the image's cluster name and key.
pub fn neighbour(lab: &Lab) -> Node<'_> {
    let key = format!("key_file = {:?}\n", artefact("cluster.key"));
    fs::write(lab.directory().join("n1.toml"), key).expect("there is room");
    let start = StartOptions {
        cluster: "roundel",
        ..StartOptions::on(0)
    };
    let mut node = Node::spawn(lab, 0, start);
    node.wait_ready();
    node
}

/// Returns the guest's image state.
pub fn image(guest: &Guest<'_>) -> Value {
    guest.call("get_node_state", json!({})).expect("it answers")["image"].clone()
}

/// Asserts the active slot in a result of [`image`], and whether that slot is on trial.
#[track_caller]
pub fn assert_slot(image: &Value, slot: &str, is_trial: bool) {
    let found = (&image["slot"], &image["trial"]);
    assert_eq!(found, (&json!(slot), &json!(is_trial)));
}

/// Checks the image in a folder, as its owner would: exit code and what it said.
fn verify(folder: &Path) -> (Option<i32>, String) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let image = folder.join(artefact("img.zst").file_name().expect("it has a name"));
    let output = Command::new(root.join("image/verify.sh"))
        .arg(image)
        .output();
    let output = output.expect("the script runs");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    (output.status.code(), text)
}

#[test]
fn update_file_is_verified_with_its_image() {
    let folder = tempfile::tempdir_in(images()).expect("a directory");
    for ending in ["img.zst", "bmap", "sbom.json"] {
        let from = artefact(ending);
        let to = folder.path().join(from.file_name().expect("it has a name"));
        fs::hard_link(from, to).expect("it is one file system");
    }
    let good = fs::read(artefact("update")).expect("it was built");
    let file = artefact("update")
        .file_name()
        .expect("it has a name")
        .to_owned();
    let path = folder.path().join(&file);
    let sums = fs::read_to_string(images().join("SHA256SUMS")).expect("it was built");
    let with_sum = |bytes: &[u8]| {
        fs::write(&path, bytes).expect("there is room");
        let others = sums.lines().filter(|line| !line.ends_with(".update"));
        let own = format!("{}  {}", Id::of(bytes), file.display());
        let lines: Vec<&str> = others.chain([own.as_str()]).collect();
        fs::write(folder.path().join("SHA256SUMS"), lines.join("\n") + "\n").expect("room");
        verify(folder.path())
    };
    let (code, text) = with_sum(&good);
    assert_eq!(code, Some(0), "{text}");
    assert!(
        text.contains("update: signed with the image's key"),
        "{text}"
    );

    let other = Identity::from_pkcs8(&Identity::generate().expect("entropy")).expect("a key");
    write_update(&path, &good[HEAD_BYTES..], &other);
    let foreign = fs::read(&path).expect("it was written");
    let mut flipped = good.clone();
    flipped[5_000_000] ^= 1;
    write_update(&path, &flipped[HEAD_BYTES..], &signing_key());
    let another = fs::read(&path).expect("it was written");
    for (bytes, part) in [
        (&foreign, "not signed with the image's key"),
        (&flipped, "does not match the checksum in its header"),
        (&another, "differs from the image's"),
        (
            &good[..good.len() - 1].to_vec(),
            "does not have the length given in its header",
        ),
    ] {
        let (code, text) = with_sum(bytes);
        assert_eq!(code, Some(1), "{text}");
        assert!(text.contains(part), "{part}: {text}");
    }
    fs::write(&path, &flipped).expect("there is room");
    let (code, text) = verify(folder.path());
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("does not match SHA256SUMS"), "{text}");
}

/// Simulates a compromised roundel that stages an unsigned root. The privileged updater must refuse
/// it, and leave nothing that could be booted if the active slot breaks.
fn assert_refused_root_is_erased(guest: &mut Guest<'_>) {
    guest.shell(
        "(head -c 4096 /dev/zero; dd if=/dev/vda2 bs=4096 count=8191) >/data/roundel/unsigned; \
         mv /data/roundel/unsigned /data/roundel/update.ready",
    );
    wait::until("root refuses it", RESTART_TIME_MAX, || {
        let text = guest.shell("cat /data/update; ls /data/roundel");
        let done = text.contains("refused ") && !text.contains("update.ready");
        done.then_some(()).ok_or(text)
    });
    let mount = "mkdir -p /run/other; mount -t squashfs -o ro $1 /run/other && echo is''-a-root";
    let text = guest.shell(&format!("set -- /dev/vda3; {mount}"));
    assert!(!text.contains("is-a-root"), "{text}");
    let text = guest.shell(&format!("set -- /dev/vda2; {mount}; umount /run/other"));
    assert!(
        text.contains("is-a-root"),
        "the slot that runs can be mounted: {text}"
    );
}

#[test]
fn good_update_is_committed_and_bad_updates_change_nothing() {
    let lab = Lab::new(ROUNDEL, "update", 1);
    let bench = Bench::new(&lab);
    let mut guest = bench.start();
    let text = guest.shell("roundel put kept here 2>&1 | tail -n 1");
    assert!(text.contains("stored"), "{text}");
    assert_eq!(image(&guest)["slot"], "a");

    // An update signed with another key, and one with a flipped bit, are refused before any reboot.
    let good = fs::read(artefact("update")).expect("it was built");
    let foreign = lab.directory().join("foreign.update");
    let key = Identity::from_pkcs8(&Identity::generate().expect("entropy")).expect("a key");
    write_update(&foreign, &good[HEAD_BYTES..], &key);
    let (code, text) = bench.update(&guest, &foreign).recv().expect("it ends");
    assert_eq!(code, Some(5), "{text}");
    assert!(
        text.contains("not signed with this board's update key"),
        "{text}"
    );
    let corrupt = lab.directory().join("corrupt.update");
    let mut bytes = good;
    bytes[5_000_000] ^= 1;
    fs::write(&corrupt, bytes).expect("there is room");
    let (code, text) = bench.update(&guest, &corrupt).recv().expect("it ends");
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("damaged"), "{text}");
    assert_refused_root_is_erased(&mut guest);

    // A good update.
    let updater = bench.update(&guest, &artefact("update"));
    guest.wait_restart(RESTART_TIME_MAX);
    let mut guest = bench.start();
    let trial = image(&guest);
    assert_slot(&trial, "b", true);
    let (code, said) = updater.recv().expect("it ends");
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("was updated to"), "{said}");
    let after = image(&guest);
    assert_slot(&after, "b", false);
    assert_eq!(guest.get("kept").expect("it is there"), "here");

    // An update whose kernel panics at boot.
    let crash =
        "sed -i '2i mount -t proc proc /proc; echo c >/proc/sysrq-trigger' etc/init.d/start";
    let crashing = variant(&lab, "crashing", crash);
    let updater = bench.update(&guest, &crashing);
    guest.wait_restart(RESTART_TIME_MAX);
    let mut trial = bench.power_on();
    trial.wait_restart(RESTART_TIME_MAX);
    assert!(trial.console().contains("sysrq"), "{}", trial.console());
    let guest = bench.start();
    let (code, text) = updater.recv().expect("it ends");
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("was rolled back"), "{text}");
    let after = image(&guest);
    assert_slot(&after, "b", false);
    assert_eq!(guest.get("kept").expect("it is there"), "here");
    println!("{after}");
}

#[test]
#[ignore = "boots three times: ./tests/run --long"]
fn crash_looping_update_is_rolled_back() {
    let lab = Lab::new(ROUNDEL, "update-ends", 1);
    let bench = Bench::new(&lab);
    let mut guest = bench.start();
    let ends = "rm bin/roundel; printf '#!/bin/sh\\nexit 1\\n' >bin/roundel; chmod 755 bin/roundel";
    let ending = variant(&lab, "ending", ends);
    let updater = bench.update(&guest, &ending);
    guest.wait_restart(RESTART_TIME_MAX);
    let mut trial = bench.power_on();
    trial.wait_restart(RESTART_TIME_MAX);
    let guest = bench.start();
    let (code, text) = updater.recv().expect("it ends");
    assert_eq!(code, Some(1), "{text}");
    let after = image(&guest);
    assert_slot(&after, "a", false);
    let last = &after["last_update"];
    assert_eq!(last["outcome"], "back", "{last}");
    assert_eq!(last["reason"], "roundel kept exiting", "{last}");
}

#[test]
#[ignore = "boots three times: ./tests/run --long"]
fn update_that_hangs_at_boot_is_rolled_back() {
    let lab = Lab::new(ROUNDEL, "update-hangs", 1);
    let bench = Bench::new(&lab);
    // Shorten the trial timeout from 15 minutes to one.
    let line = bench.boot.join("cmdline.txt");
    let words = fs::read_to_string(&line).expect("the image has one");
    fs::write(&line, format!("{} roundel.trial=60\n", words.trim())).expect("there is room");
    let mut guest = bench.start();
    let hanging = variant(&lab, "hanging", "sed -i '2i sleep 100000' etc/init.d/start");
    let updater = bench.update(&guest, &hanging);
    guest.wait_restart(RESTART_TIME_MAX);
    let mut trial = bench.power_on();
    trial.wait_restart(RESTART_TIME_MAX);
    let guest = bench.start();
    let (code, text) = updater.recv().expect("it ends");
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("was rolled back"), "{text}");
    assert_eq!(image(&guest)["slot"], "a");
}

#[test]
#[ignore = "boots three times: ./tests/run --long"]
fn update_that_does_not_rejoin_ring_in_time_is_rolled_back() {
    let lab = Lab::new(ROUNDEL, "update-apart", 1);
    let bench = Bench::new(&lab);
    let node = [neighbour(&lab)];
    let mut guest = bench.start();
    boot::wait_for_members(&node, &[&node[0].id, guest.id()]);
    node[0].put("kept", "here").expect("it is stored");
    // This update runs but brings up no interface. Its deadline is shortened from ten minutes to
    // two.
    let isolated = "echo '#!/bin/sh' >lib/roundel/interface; \
                 sed -i 's/^trial_seconds_max=600$/trial_seconds_max=120/' lib/roundel/update; \
                 grep -q '^trial_seconds_max=120$' lib/roundel/update";
    let isolated = variant(&lab, "apart", isolated);
    let updater = bench.update(&guest, &isolated);
    guest.wait_restart(RESTART_TIME_MAX);
    let mut trial = bench.power_on();
    trial.wait_restart(RESTART_TIME_MAX);
    let guest = bench.start();
    let (code, text) = updater.recv().expect("it ends");
    assert_eq!(code, Some(1), "{text}");
    let after = image(&guest);
    assert_eq!(after["slot"], "a", "{after}");
    let last = &after["last_update"];
    assert_eq!(last["outcome"], "back", "{last}");
    assert_eq!(
        last["reason"], "the board did not rejoin its ring within 2 minutes",
        "{last}"
    );
    boot::wait_for_members(&node, &[&node[0].id, guest.id()]);
    assert_eq!(guest.get("kept").expect("it is there"), "here");
}
