//! A board whose network fails: it keeps trying, and says why on its screen and its boot partition.

use serde_json::json;

use crate::guest::{self, hub_ip};
use crate::hang::override_limit;
use crate::lone::{Lone, eventually, wait_output};

const SCREEN: &str = "tr -s ' ' </dev/vcs1";

#[test]
fn every_step_of_bringing_up_the_network_is_repeated() {
    let lone = Lone::new("retry");
    let mut guest = lone.start(&[]);
    override_limit(&mut guest, "links", "period=60", "period=5");
    for fault in [
        "killall udhcpc; ip link set eth0 down",
        "killall udhcpc; ip -4 addr flush dev eth0",
        "ip -4 addr flush dev eth0",
        "ip route del default",
        "rmmod virtio_net",
    ] {
        println!("{fault}");
        guest.shell(fault);
        wait_output(&mut guest, "ip route", "default via 10.77.255.1");
    }
    guest.shell("dmesg -c >/dev/null");
    hub_ip(&lone.lab, "link set tap0 down\n");
    wait_output(&mut guest, "dmesg", "has a link but no traffic");
    hub_ip(&lone.lab, "link set tap0 up\n");
    wait_output(&mut guest, "ip route", "default via 10.77.255.1");
}

#[test]
fn board_without_a_network_says_so_on_its_screen_and_in_a_note_without_secrets() {
    let lone = Lone::new("note");
    let key = "5a".repeat(32);
    guest::write_boot_file(
        &lone.card,
        "cluster.key",
        &format!("roundel-key-1 1 {key}\n"),
    );
    guest::write_boot_file(&lone.card, "wifi.conf", "ssid=home\npassword=open sesame\n");
    let mut guest = lone.start(&[]);
    let address = format!(
        "Host roundel-770000 Address http://{}/",
        guest.endpoint().ip()
    );
    let advice = "Problem The Wi-Fi settings cannot be used";
    let screen = wait_output(&mut guest, SCREEN, advice);
    for part in [address.as_str(), "wifi.conf names a network"] {
        assert!(screen.contains(part), "{part}: {screen}");
    }
    let log = wait_output(&mut guest, "cat /run/log/roundel", "code=");
    let console_code = &log.split("code=").nth(1).unwrap()[..9];
    let card_code = guest::read_boot_file(&lone.card, "owner-code.txt");

    (lone.machine()).control("set_link", &json!({"name": "lan", "up": false}));
    wait_output(&mut guest, SCREEN, "There is no network");
    assert_eq!(guest::read_boot_file(&lone.card, "problem.txt"), "");
    let note = eventually("the note", || {
        let note = guest::read_boot_file(&lone.card, "problem.txt");
        note.contains("errors of roundel")
            .then(|| note.clone())
            .ok_or(note)
    });
    for part in [
        "There is no network",
        "KERNEL=",
        "NO-CARRIER",
        "virtio_net",
        "root is slot a",
    ] {
        assert!(note.contains(part), "{part}: {note}");
    }
    for secret in [&key, "sesame", console_code, &card_code[..9]] {
        assert!(!note.contains(secret), "{secret}: {note}");
    }
}
