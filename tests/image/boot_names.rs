//! A file that the owner has clearly meant for the board is used, or the boot report names it.

use std::fs;
use std::process::Command;

use crate::chroot::{Root, output};

const SETTINGS: &str = include_str!("../../board/common/boot/roundel.toml");
const WIFI: &str = include_str!("../../board/common/boot/wifi.conf");
const README: &str = include_str!("../../board/common/boot/README.txt");
const NETWORK: &str = "ssid=home\npassword=open sesame\n";

fn key(digits: &str) -> String {
    format!("roundel-key-1 1 {}\n", digits.repeat(32))
}

/// Returns a board with a freshly flashed SD card, to which the owner has added `files`.
fn flashed(files: &[(&str, &str)]) -> Root {
    let root = Root::new();
    for directory in ["boot/overlays", "boot/boot", "data/roundel"] {
        fs::create_dir(root.path(directory)).expect("there is room");
    }
    let own = [
        ("roundel.toml", SETTINGS),
        ("wifi.conf", WIFI),
        ("README.txt", README),
        ("overlays/disable-wifi.dtbo", ""),
    ];
    for (name, text) in own.iter().chain(files) {
        root.write(&format!("boot/{name}"), text);
    }
    root
}

/// Boots, and returns the problems and the boot report's list of ignored files.
fn boot(root: &Root) -> (String, String) {
    root.reboot();
    root.run("wifi", &[]);
    let problems = root.run("boot-names", &[]);
    root.run("boot-report refresh", &[]);
    let report = root.read("run/roundel/boot-report.txt");
    assert!(!report.contains("sesame") && !report.contains("5a5a"));
    let (_, list) = report.split_once("--- ignored files").expect("a section");
    let lines = list.lines().skip(1).take_while(|it| !it.is_empty());
    (problems, Vec::from_iter(lines).join("\n"))
}

#[test]
fn fresh_card_and_files_of_a_mac_cause_no_note_and_no_write() {
    let root = flashed(&[("._cluster.key", "x"), ("._wifi.conf", "x")]);
    assert_eq!(boot(&root), Default::default());
    assert_eq!(root.read("mounts"), "");
}

#[test]
fn new_board_uses_the_only_file_that_can_be_meant() {
    let key = key("5a");
    for (given, meant, text) in [
        ("cluster (1).key", "cluster.key", &*key),
        ("Cluster - Kopie.KEY.txt", "cluster.key", &key),
        ("roundel-rpi4-0.2.0.cluster.key", "cluster.key", &key),
        ("my $(secret) *.txt", "cluster.key", &key),
        ("update-2.pub", "update.pub", "a key"),
        ("roundel.toml.txt", "roundel.toml", "name = \"attic\""),
        ("roundel copy.toml", "roundel.toml", "name = \"attic\""),
    ] {
        let root = flashed(&[(given, text)]);
        assert_eq!(boot(&root), Default::default(), "{given}");
        assert_eq!(root.read(&format!("boot/{meant}")), text, "{given}");
        assert!(!root.path(&format!("boot/{given}")).exists(), "{given}");
    }
}

#[test]
fn board_that_has_run_reports_such_a_file_and_keeps_its_ring() {
    for trace in ["data/roundel/keyring", "boot/owner-code.txt"] {
        let files = [("cluster (1).key", &*key("5a")), ("roundel.txt", "a = 1")];
        let root = flashed(&files);
        root.write(trace, "");
        let (problems, ignored) = boot(&root);
        for (name, _) in files {
            assert!(problems.contains(&format!("{name} on the SD card is ignored")));
            assert!(ignored.contains(&format!("{name}: it is not named")));
        }
        assert_eq!(root.read("mounts"), "");
    }
}

#[test]
fn file_that_is_not_used_is_named_with_the_cause() {
    let (first, second) = (key("5a"), key("6b"));
    let copy = ("cluster (1).key", &*first);
    let edited = ("roundel.toml", "name = \"attic\"");
    for (files, cause, is_problem) in [
        (&[copy, ("cluster 2.key", &second)][..], "several", true),
        (&[copy, ("cluster.key", &second)], "cluster.key is", true),
        (&[("roundel.toml.txt", ""), edited], "roundel.toml is", true),
        (&[("cluster.key.rtf", "{\\rtf1")], "it is not plain", true),
        (&[("cluster.key.old", &first)], "its name marks", false),
        (&[("wifi.conf.bak", NETWORK)], "its name marks", false),
        (&[("boot/wifi.conf", NETWORK)], "it is in a folder", false),
        (&[("ssh", "")], "it is for Raspberry Pi OS", false),
        (&[("firstrun.sh", "")], "it is for Raspberry Pi OS", false),
        (&[("rpi4.update", "")], "an update is not read", false),
        (
            &[("wpa_supplicant.conf", NETWORK), ("wifi.conf", NETWORK)],
            "wifi.conf comes first",
            false,
        ),
    ] {
        let root = flashed(files);
        let (problems, ignored) = boot(&root);
        let name = files[0].0;
        assert!(ignored.contains(&format!("{name}: {cause}")), "{ignored}");
        assert_eq!(problems.contains(name), is_problem, "{name}: {problems}");
        assert_eq!(root.read("mounts"), "", "{name}");
    }
}

#[test]
fn wifi_settings_are_found_under_other_names_at_any_boot() {
    for name in ["wifi (1).conf", "Wi-Fi.txt", "wifi.conf.txt.txt"] {
        let root = flashed(&[(name, NETWORK), ("owner-code.txt", "")]);
        root.write("boot/wifi-problem.txt", "an earlier note");
        assert_eq!(boot(&root), Default::default(), "{name}");
        assert_eq!(root.read("run/wifi/source"), format!("{name}\n"));
        assert_eq!(root.read("derived"), "home\nopen sesame\n");
    }
    let (problems, _) = boot(&flashed(&[("wifi.docx", "PK\x03\x04")]));
    assert!(problems.contains("wifi.docx was saved as"), "{problems}");
}

#[test]
fn wpa_supplicant_file_of_a_tutorial_is_used() {
    let typed = "ctrl_interface=DIR=/var/run/wpa_supplicant GROUP=netdev\r\ncountry=DE\r\n\
                 network = {\r\n  ssid=„My Net“\r\n  psk = \"open sesame”\r\n}\r\n";
    let root = flashed(&[("wpa_supplicant.conf", typed)]);
    assert_eq!(boot(&root), Default::default());
    let expected = "country=DE\nnetwork={\n  ssid=\"My Net\"\n  psk=\"open sesame\"\n}\n";
    assert_eq!(root.read("run/wifi/custom.conf"), expected);
}

#[test]
fn erasing_the_board_removes_a_key_of_any_name() {
    let key = key("5a");
    let names = ["cluster (1).key", "cluster.key.old", "owner-code.txt"];
    let root = flashed(&names.map(|name| (name, &*key)));
    root.write("dev/zero", [0; 100]);
    let script = ". /lib/roundel/medium-erase.sh; erase_boot_files";
    let mut chroot = Command::new("chroot");
    output(chroot.arg(root.path("")).args(["/bin/sh", "-c", script]));
    for name in names {
        assert!(!root.path(&format!("boot/{name}")).exists(), "{name}");
    }
    assert_eq!(root.read("boot/README.txt"), README);
}
