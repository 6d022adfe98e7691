//! Mistakes in the files on the boot partition: the guest still starts, and reports them.

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::boot::{self, RING_TIME_MAX};
use crate::guest::{self, Guest, Machine};
use crate::lone::wait_output;

#[test]
fn guest_with_malformed_boot_files_starts_and_reports_them() {
    let lab = Lab::new(ROUNDEL, "problem", 1);
    lab.board(0).ip("addr add 169.254.255.1/16 dev eth0\n");
    let card = guest::card(boot::image(), lab.directory());
    guest::write_boot_file(
        &card,
        "roundel.toml",
        "name = \"kitchen\"\nopen = true\nclutser = \"home\"\nbind_port = 38_401\n",
    );
    guest::write_boot_file(&card, "cluster.key", "roundel-key-1 1 not-a-key\n");
    guest::write_boot_file(&card, "wifi.conf", "ssid=home\r\npassword=short\r\n");
    let boot = boot::boot_files(&card, lab.directory());
    let mut guest = Guest::start(
        &lab,
        &Machine {
            board: "aarch64-virt",
            card: &card,
            boot: &boot,
            number: 0,
        },
    );
    let ready = guest.wait_ready();
    println!(
        "power-on to ready without a DHCP server {ready:.1?}, then at {}",
        guest.wait_link_local()
    );
    let state = wait::until("it answers there", RING_TIME_MAX, || {
        let state = guest.call("get_node_state", json!({}));
        state.map_err(|error| format!("{error:?}"))
    });
    let problems = state["problems"].as_array().cloned().unwrap_or_default();
    let problem_in = |file: &str| {
        let mut found = problems.iter();
        found
            .find(|it| it["file"].as_str().unwrap_or_default().ends_with(file))
            .unwrap_or_else(|| panic!("{file}: {state}"))
    };
    let setting = problem_in("roundel.toml");
    assert_eq!(setting["line"], 3, "{setting}");
    let reason = setting["reason"].as_str().unwrap_or_default();
    assert!(
        reason.contains("'clutser'") && reason.contains("'cluster'"),
        "{reason}"
    );
    let key = problem_in("cluster.key");
    assert_eq!(key["line"], 1, "{key}");
    assert!(!key.to_string().contains("not-a-key"), "{key}");
    assert_eq!(state["name"], "kitchen", "the other settings hold: {state}");
    assert_eq!(state["access"], "keyed", "it is not open: {state}");
    let console = guest.console();
    assert_eq!(
        console.matches("problem ").count(),
        problems.len(),
        "{console}"
    );
    // The health check finds roundel on the configured port.
    assert_eq!(guest.endpoint().port(), 38_401);
    let health = guest.shell("/lib/roundel/ask");
    assert!(health.contains("\nalone"), "{health}");
    let status = guest.shell("roundel status --node 127.0.0.1:38401");
    assert!(status.contains("'clutser'"), "{status}");
    let mistake = "wifi.conf, line 2: the password is too short";
    assert!(state["problems"].to_string().contains(mistake), "{state}");
    wait_output(&mut guest, "cat /boot/wifi-problem.txt", mistake);
    wait_output(&mut guest, "grep /boot /proc/mounts", " ro,");
}
