//! The scripts that read the owner's files and the DHCP lease, run by BusyBox in a chroot.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::chroot::{Root, output};

const TEMPLATE: &str = include_str!("../../board/common/boot/wifi.conf");
const ACTIVE_KEY: &str = "etc/roundel/update.pub";

impl Root {
    /// Reboots with `bytes` in a file of the boot partition, and runs `script`.
    fn boot_with(&self, file: &str, bytes: impl AsRef<[u8]>, script: &str) -> String {
        self.reboot();
        self.write(&format!("boot/{file}"), bytes);
        self.run(script, &[])
    }

    fn wifi(&self, bytes: impl AsRef<[u8]>) -> String {
        self.boot_with("wifi.conf", bytes, "wifi")
    }
}

fn hex(text: &str) -> String {
    let digits: Vec<_> = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    digits.concat()
}

/// Returns `text` in each form that editors save.
fn encodings(text: &str) -> Vec<Vec<u8>> {
    let windows = format!("\u{feff}{}", text.trim_end().replace('\n', "\r\n"));
    let units = || windows.encode_utf16();
    vec![
        text.into(),
        text.replace('\n', "\r").into(),
        units().flat_map(u16::to_le_bytes).collect(),
        units().flat_map(u16::to_be_bytes).collect(),
        units().skip(1).flat_map(u16::to_le_bytes).collect(),
        windows.clone().into(),
    ]
}

/// Writes a new private key to `file`, and returns its public key in PEM.
pub fn key_pair(file: &Path, curve: &str) -> String {
    let mut generate = Command::new("openssl");
    generate.args(["genpkey", "-algorithm", "EC", "-pkeyopt"]);
    generate.arg(format!("ec_paramgen_curve:{curve}"));
    output(generate.arg("-out").arg(file));
    let mut public = Command::new("openssl");
    output(public.args(["pkey", "-pubout", "-in"]).arg(file))
}

#[test]
fn unedited_wifi_template_starts_nothing_and_writes_nothing() {
    let root = Root::new();
    for bytes in encodings(TEMPLATE).into_iter().chain([Vec::new()]) {
        assert_eq!(root.wifi(bytes), "");
        assert!(!root.path("run/wifi").exists());
    }
    assert_eq!(root.read("mounts"), "");
}

#[test]
fn wifi_settings_are_read_in_every_encoding() {
    let root = Root::new();
    let text = TEMPLATE
        .replace("\nssid=", "\n SSID = Café 東 🏠 ")
        .replace("\npassword=", "\npassword=eight or more")
        .replace("\ncountry=", "\ncountry=de");
    let expected = format!(
        "country=DE\npmf=1\nsae_pwe=2\nnetwork={{\nssid={}\nscan_ssid=1\n\
         key_mgmt=SAE WPA-PSK WPA-PSK-SHA256\nsae_password={}\npsk=0123\n}}\n",
        hex("Café 東 🏠"),
        hex("eight or more")
    );
    for bytes in encodings(&text) {
        assert_eq!(root.wifi(bytes), "");
        assert_eq!(root.read("run/wifi/mixed.conf"), expected);
        assert_eq!(root.read("run/wifi/methods"), "mixed\niwd\nbasic\n");
    }
    root.write("boot/wifi.conf.txt", text);
    assert_eq!(root.wifi(TEMPLATE), "");
    assert_eq!(root.read("run/wifi/mixed.conf"), expected);
}

#[test]
fn special_characters_in_wifi_settings_stay_text() {
    let root = Root::new();
    for (typed, meant) in [
        ("$(echo x) `y` %s", "$(echo x) `y` %s"),
        ("a\"b#c=d\\n'e", "a\"b#c=d\\n'e"),
        ("\" two spaces \"", " two spaces "),
        ("'\"quoted\"'", "\"quoted\""),
        ("“from TextEdit”", "from TextEdit"),
        ("„in German“", "in German"),
        ("”in Swedish”", "in Swedish"),
        ("«\u{a0}in French\u{a0}»", "in French"),
        ("‚single ones‘", "single ones"),
        ("\"only one”", "only one"),
        ("\"„kept ones“\"", "„kept ones“"),
        ("„Anna’s half", "„Anna’s half"),
        ("../network={ }", "../network={ }"),
        ("00000000", "00000000"),
    ] {
        assert_eq!(root.wifi(format!("ssid={typed}\npassword={typed}")), "");
        let written = root.read("run/wifi/mixed.conf");
        for line in [
            format!("ssid={}", hex(meant)),
            format!("sae_password={}", hex(meant)),
        ] {
            assert!(written.lines().any(|it| it == line), "{line}: {written}");
        }
        assert_eq!(root.read("derived"), format!("{meant}\n{meant}\n"));
    }
    root.wifi("ssid=../a\npassword=\" back\\slash\"");
    let profile = root.read(&format!("run/wifi/iwd/={}.psk", hex("../a")));
    assert!(profile.contains("=\\sback\\\\slash\n"), "{profile}");
}

#[test]
fn wifi_security_selects_the_methods() {
    let root = Root::new();
    let key = "0aF9".repeat(16);
    let (typed_key, raw_key) = (format!("password={key}"), format!("\npsk={key}\n"));
    for (lines, methods, part) in [
        ("security=open", "open\n", "key_mgmt=NONE\n}"),
        ("security=WPA3\npassword=abc", "iwd\nwpa3\n", "=616263\n"),
        ("security=wpa2\npsk=12345678", "wpa2\nbasic\n", "pmf=0"),
        (&typed_key, "wpa2\nbasic\n", &raw_key),
    ] {
        assert_eq!(root.wifi(format!("{TEMPLATE}ssid=home\n{lines}")), "");
        assert_eq!(root.read("run/wifi/methods"), methods);
        let last = methods.lines().last().unwrap_or_default();
        let written = root.read(&format!("run/wifi/{last}.conf"));
        assert!(written.contains(part), "{part}: {written}");
    }
    let custom = "country=DE\nnetwork={\n    ssid=686f6d65\n    psk=\"eight or more\"\n}\n";
    for bytes in encodings(custom) {
        assert_eq!(root.wifi(bytes), "");
        assert_eq!(root.read("run/wifi/custom.conf"), custom);
    }
}

#[test]
fn wifi_mistakes_are_reported_without_the_password() {
    let root = Root::new();
    let long = format!("ssid={}\npassword=secret12", "é".repeat(17));
    for (bytes, part) in [
        (
            &b"ssid=a\npassword=secret"[..],
            "2: the password is too short",
        ),
        (b"ssid=a", "the password is missing"),
        (b"password=secret12", "the network name is missing"),
        (long.as_bytes(), "line 1: the network name is longer"),
        (b"ssid=a\nsecret12", "line 2: this line has no '='"),
        (b"ssid=a\nsecret=12", "line 2: unknown setting"),
        (b"ssid=a\nssid=b", "already set on line 1"),
        (b"ssid=Caf\xe9\npassword=secret12", "not valid UTF-8"),
        (b"ssid=a\npassword=secret\t12", "control character"),
        (b"ssid=a\npsk=secret12\ncountry=Peru", "two-letter code"),
        (b"ssid=a\npsk=secret12\nsecurity=wep", "unknown security"),
        (b"ssid=a\npsk=secret12\nsecurity=open", "has no password"),
        (b"{\\rtf1 secret12}", "plain text"),
    ] {
        let problems = root.wifi(bytes);
        assert!(problems.contains(part), "{part}: {problems}");
        assert!(!problems.contains("secret"), "{problems}");
        assert!(!root.path("run/wifi").exists(), "{problems}");
        let note = root.read("boot/wifi-problem.txt");
        let lines = problems.replace("[wifi_settings] ", "");
        assert_eq!(note, lines.replace('\n', "\r\n"));
    }
}

#[test]
fn wifi_note_is_written_only_when_it_changes() {
    let root = Root::new();
    let once = "-o remount,rw /boot\n-o remount,ro /boot\n";
    for _ in 0..2 {
        root.wifi("first\nsecond");
        assert_eq!(root.read("mounts"), once);
    }
    root.wifi(TEMPLATE);
    assert!(!root.path("boot/wifi-problem.txt").exists());
    assert_eq!(root.read("mounts"), once.repeat(2));
}

#[test]
fn only_valid_search_domains_are_used_and_they_survive_a_reboot() {
    let root = Root::new();
    let label = "x".repeat(64);
    let search = format!("B.example. bad -a.example a..b $(x) * {label}.example lan");
    let dns = "192.0.2.1 options";
    let lease = [("search", &*search), ("domain", "lan"), ("dns", dns)];
    root.run("resolver lease", &lease);
    let expected = "search b.example lan\nnameserver 192.0.2.1\n";
    assert_eq!(root.read("run/resolv.conf"), expected);
    root.reboot();
    root.run("resolver boot", &[]);
    assert_eq!(root.read("run/resolv.conf"), "search b.example lan\n");

    let many: Vec<_> = (0..9).map(|it| format!("{it}{}", &label[2..])).collect();
    root.run("resolver lease", &[("search", &many.join(" "))]);
    let expected = format!("search {}\n", many[..3].join(" "));
    assert_eq!(root.read("run/resolv.conf"), expected, "musl's limit");
    root.run("resolver lease", &[]);
    assert_eq!(root.read("run/resolv.conf"), "");
}

#[test]
fn first_valid_update_key_is_adopted_and_kept() {
    let root = Root::new();
    let private = root.path("private");
    let other_curve = key_pair(&private, "P-384");
    let (key, second) = (key_pair(&private, "P-256"), key_pair(&private, "P-256"));
    let mut damaged = key.clone().into_bytes();
    damaged[70] = if damaged[70] == b'A' { b'B' } else { b'A' };
    for (bytes, part) in [
        (root.read("private").into_bytes(), "a private key"),
        (other_curve.into_bytes(), "not a P-256"),
        (damaged, "is damaged"),
        (Vec::new(), "is damaged"),
    ] {
        let problems = root.boot_with("update.pub", bytes, "update-key");
        assert!(problems.contains(part), "{part}: {problems}");
        assert!(!root.path(ACTIVE_KEY).exists(), "{problems}");
    }
    fs::remove_file(root.path("boot/update.pub")).expect("it was written");
    for bytes in encodings(&key) {
        let _ = fs::remove_file(root.path("data/update.pub"));
        assert_eq!(root.boot_with("update.pub.txt", bytes, "update-key"), "");
        assert_eq!(root.read(ACTIVE_KEY), key);
    }
    assert_eq!(root.boot_with("update.pub", &key, "update-key"), "");
    let problems = root.boot_with("update.pub", second, "update-key");
    assert!(problems.contains("a different update key"), "{problems}");
    assert_eq!(root.read(ACTIVE_KEY), key);
}

#[test]
fn built_in_update_key_replaces_the_adopted_one_after_its_trial() {
    let root = Root::new();
    let [adopted, built_in] = [(); 2].map(|()| key_pair(&root.path("private"), "P-256"));
    root.boot_with("update.pub", &adopted, "update-key");
    root.write(ACTIVE_KEY, &built_in);
    root.write("dev/.roundel-trial", "");
    root.run("update-key", &[]);
    assert_eq!(root.read(ACTIVE_KEY), built_in);
    assert_eq!(root.read("data/update.pub"), adopted);
    fs::remove_file(root.path("dev/.roundel-trial")).expect("it was written");
    root.run("update-key", &[]);
    root.reboot();
    root.run("update-key", &[]);
    assert_eq!(root.read(ACTIVE_KEY), built_in);
}

#[test]
fn owners_update_key_replaces_that_of_the_publisher() {
    let root = Root::new();
    let [own, publishers] = [(); 2].map(|()| key_pair(&root.path("private"), "P-256"));
    for (file, active) in [
        (None, &*publishers),
        (Some("damaged"), ""),
        (Some(&own), &own),
        (None, &own),
    ] {
        root.reboot();
        fs::create_dir_all(root.path("etc/roundel")).expect("there is room");
        root.write("etc/roundel/publisher.pub", &publishers);
        let _ = fs::remove_file(root.path("boot/update.pub"));
        file.inspect(|text| root.write("boot/update.pub", text));
        root.run("update-key", &[]);
        assert_eq!(root.read(ACTIVE_KEY), active);
    }
}

#[test]
fn only_a_board_without_an_update_key_takes_one_and_only_with_its_code() {
    let root = Root::new();
    let [first, second] = [(); 2].map(|()| key_pair(&root.path("private"), "P-256"));
    root.write("boot/owner-code.txt", "01AB-4567\r\n\r\nThis code\r\n");
    for (code, key, active) in [
        ("01AB4568", &first, ""),
        ("olab4567", &first, &first),
        ("01AB4567", &second, &first),
    ] {
        let body = String::from_iter(key.lines().filter(|it| !it.starts_with('-')));
        let mut chroot = std::process::Command::new("chroot");
        chroot
            .arg(root.path(""))
            .args(["/lib/roundel/update-key", code, &body])
            .status()
            .expect("chroot runs");
        assert_eq!(root.read(ACTIVE_KEY), active);
    }
}
