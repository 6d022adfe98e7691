//! The other QEMU machine types boot their images and join native boards.

use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{self, Guest, Machine};
use crate::lone::wait_output;

fn boots_and_joins(board: &'static str) {
    let out = tempfile::tempdir().expect("a directory");
    let image = guest::build(board, &[], out.path());
    let lab = Lab::new(ROUNDEL, board, 2);
    let _dhcp = Dhcp::start(&lab);
    let mut nodes: Vec<Node<'_>> = (0..2)
        .map(|board| Node::spawn(&lab, board, StartOptions::on(board)))
        .collect();
    nodes.iter_mut().for_each(Node::wait_ready);
    let card = guest::card(&image, lab.directory());
    guest::write_boot_file(&card, "roundel.toml", &boot::settings());
    let boot = boot::boot_files(&card, lab.directory());
    let machine = Machine {
        board,
        card: &card,
        boot: &boot,
        number: 0,
    };
    let mut guest = Guest::start(&lab, &machine);
    if board == "raspi3b" {
        machine.plug_usb_network();
    }
    let ready = guest.wait_ready();
    let was_ready = Instant::now();
    guest.wait_address(boot::is_leased);
    let ids = [nodes[0].id.as_str(), nodes[1].id.as_str(), guest.id()];
    boot::wait_for_members(&nodes, &ids);
    let joined = was_ready.elapsed();
    println!("{board}: power-on to ready {ready:.1?}, in the ring {joined:.1?} later");
    boot::assert_replicates(&nodes, &guest);
    boot::check_memory(&mut guest);
    assert_runs_script(&nodes, &mut guest);
    assert_survives_2038(&mut guest);
}

/// Lets the clock pass the end of a 32-bit `time_t`.
fn assert_survives_2038(guest: &mut Guest<'_>) {
    guest.shell("pid=$(cat /run/starting); killall -STOP clock; date -s @2147483646; sleep 5");
    let line = "roundel job 'new Date().getUTCFullYear()' && kill -0 $pid && echo al''ive";
    let output = wait_output(guest, line, "alive");
    assert!(output.contains("2038"), "{output}");
    // The scripts on 32-bit ARM need an earlier time.
    wait_output(
        guest,
        "/lib/roundel/clock check; touch /tmp/a; stat -c %F /tmp/a",
        "regular",
    );
}

/// Runs a script on the guest. The engine and its sandbox are architecture-specific.
fn assert_runs_script(nodes: &[Node<'_>], guest: &mut Guest<'_>) {
    let confirm = || {
        let confirmed = nodes[0].call("confirm_cluster", json!({}));
        confirmed.map_err(|error| format!("{error:?}"))
    };
    wait::until("a key for all", Duration::from_secs(60), confirm);
    let job = || {
        let output = guest.shell("roundel job '6 * 7 + ring.boards().length'");
        output.contains("45").then_some(()).ok_or(output)
    };
    wait::until("a script on the guest", Duration::from_secs(120), job);
}

#[test]
#[ignore = "boots another machine: ./tests/run --long"]
fn armv7_board_boots_and_joins_ring() {
    boots_and_joins("armv7-virt");
}

#[test]
#[ignore = "boots another machine: ./tests/run --long"]
fn raspberry_pi_3_boots_and_joins_ring() {
    boots_and_joins("raspi3b");
}
