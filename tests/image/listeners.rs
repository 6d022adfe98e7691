//! Three cards with every feature that listens switched on. Their scripts must leave a healthy
//! daemon alone, and let an update pass its trial.

use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::boot::{self, Dhcp};
use crate::guest::{self, Guest};
use crate::lone::{call_as_owner, wait_output, wait_result};
use crate::{ROUNDEL, home, rolling, update};

const SETTINGS: &str = "on_terminate = 'stop'\nhttpmu = true\nzre.on = true\nzre.server = true\n\
    relay.on = true\nrelay.peers = ['10.77.0.1']\n";
/// TCP: the page, the board, sites, and the message log. UDP: SSDP, mDNS and ZRE.
const PORTS: [u16; 8] = [80, 38_400, 38_480, 55_551, 55_552, 1_900, 5_353, 5_670];
const STEADY_TIME: Duration = Duration::from_secs(300);

fn wait_for_ring(guests: &mut [Guest<'_>]) {
    for guest in guests {
        guest.wait_ready();
        guest.wait_address(boot::is_leased);
        let is_whole = |state: &Value| (state["members"] == 3).then_some(());
        wait_result(guest, ("get_node_state", json!({})), is_whole);
    }
}

fn wait_for_ports(guest: &mut Guest<'_>) {
    for port in PORTS {
        wait_output(guest, "netstat -ltun", &format!(":{port} "));
    }
}

/// A client command on the console runs the same program, and must not be taken for the daemon.
fn assert_restarts_beside_a_client(guest: &mut Guest<'_>) {
    let client = "sleep 600 | roundel shell --node 127.0.0.1 >/dev/null 2>&1";
    guest.shell(&format!(
        "({client} &); sleep 5; kill -KILL $(cat /run/starting)"
    ));
    let line = "echo $(wc -l </run/roundel/runs) starts, $(/lib/roundel/ask)";
    wait_output(guest, line, "2 starts, ring");
}

#[test]
fn cards_with_every_listener_stay_up_and_keep_an_update() {
    let image = update::artefact("img.zst");
    let _turn = guest::MANY_GUESTS.lock();
    let lab = Lab::new(ROUNDEL, "listeners", 1);
    let _dhcp = Dhcp::start(&lab);
    let next = rolling::next_update(&lab).display().to_string();
    let cards = [0, 1, 2].map(|number| boot::write_card(&lab, &image, number));
    let mut guests = [0, 1, 2].map(|number| {
        guest::write_boot_file(&cards[number].0, "roundel.toml", SETTINGS);
        let mut guest = boot::power_on(&lab, number, &cards[number]);
        guest.wait_ready();
        guest
    });
    wait_for_ring(&mut guests);
    for (method, params) in [
        ("put", json!({"key": "lamp", "value": "bright"})),
        ("set_bucket", json!({"bucket": "films", "public": true})),
        (
            "invite_site",
            json!({"name": "aunt", "reach": "10.77.0.1:38480"}),
        ),
    ] {
        let response = call_as_owner(&mut guests[0], method, params);
        assert!(response.contains("\"result\""), "{response}");
    }
    guests.iter_mut().for_each(wait_for_ports);

    let key = update::artefact("cluster.key");
    let mut command = roundel_test_support::process::command(ROUNDEL);
    let to = guests[0].endpoint().to_string();
    command
        .args(["update", &next, "--node", &to, "--key"])
        .arg(key);
    let owner = lab.board(0).spawn_agent();
    let updated = owner.submit(move || command.output().expect("it was built"));
    guests[0].wait_restart(update::RESTART_TIME_MAX);
    guests[0] = boot::power_on(&lab, 0, &cards[0]);
    wait_for_ring(&mut guests);
    wait_for_ports(&mut guests[0]);

    guests[1].shell("dd if=/dev/zero bs=1M count=3 >>/run/log/roundel");
    let line = "echo starts: $(wc -l </run/roundel/runs).";
    wait::holds("no daemon restarts", STEADY_TIME, STEADY_TIME / 20, || {
        let mut printed = guests.iter_mut().map(|guest| guest.shell(line));
        printed
            .find(|it| !it.contains("starts: 1."))
            .map_or(Ok(()), Err)
    });
    let updated = updated.recv().expect("it ends");
    assert!(updated.status.success(), "{updated:?}");
    update::assert_slot(&update::image(&guests[0]), "b", false);
    for guest in &mut guests {
        home::assert_control_point_is_answered(&lab, guest);
        wait_output(guest, "echo state: $(cat /run/health)", "state: ring");
        let line = "echo $(($(wc -c </run/log/roundel) >> 20)) MiB";
        wait_output(guest, line, "\n0 MiB");
    }
    guests[1].shell("/lib/roundel/led fault");
    wait_output(&mut guests[1], "echo LED: $(cat /run/led)", "LED: ring");
    assert_restarts_beside_a_client(&mut guests[2]);
}
