//! The card's own scripts with real boards. `cases.sh` has the steps for disks, and `network.sh`
//! those for routers, cables and clocks. `hardware.sh` simulates what no emulator has.

use roundel_test_support::lab::node;
use roundel_test_support::namespace;
use roundel_test_support::process::bound_command;

use crate::ROUNDEL;

fn run(script: &str, case: &str) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = bound_command("unshare");
    command.args(["-mnpf", "--mount-proc", "--kill-child"]);
    command.arg(format!(
        "{}/tests/disk/pi/{script}",
        env!("CARGO_MANIFEST_DIR")
    ));
    command.args(case.split(' ')).current_dir(&directory);
    let output = command
        .env("ROUNDEL", node::binary(ROUNDEL))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{case}: {}",
        namespace::text(&output)
    );
}

macro_rules! cases {
    ($script:literal: $($(#[$attribute:meta])* $name:ident,)*) => {$(
        #[test]
        $(#[$attribute])*
        fn $name() {
            run($script, stringify!($name));
        }
    )*};
}

cases! {
    "cases.sh":
    failing_disk_is_read_and_moved,
    worn_disk_is_reported_and_moved,
    new_card_repairs_the_old_disk_with_consent,
    new_card_takes_over_the_store_on_its_disk,
    #[ignore = "./tests/run --long"]
    dead_disk_is_replaced_with_the_same_card,
    old_copy_that_is_unpacked_over_a_store_is_noticed,
    vanished_blocks_come_back,
    erased_board_keeps_nothing_on_its_card_or_disk,
    erasure_is_finished_after_a_power_cut,
    #[ignore = "./tests/run --long"]
    extract_puts_removed_files_apart,
    #[ignore = "./tests/run --long"]
    old_copy_keeps_removed_files_to_itself,
    #[ignore = "./tests/run --long"]
    read_only_disk_is_read_and_moved,
    #[ignore = "./tests/run --long"]
    ring_replaces_the_block_that_a_move_cannot_read,
    #[ignore = "./tests/run --long"]
    new_card_continues_with_a_failing_disk,
    #[ignore = "./tests/run --long"]
    lone_board_does_not_rebuild_over_an_unreadable_journal,
    #[ignore = "./tests/run --long"]
    member_on_its_card_leaves_the_disk_of_another_alone,
    #[ignore = "./tests/run --long"]
    older_clone_waits_for_the_owner,
    #[ignore = "./tests/run --long"]
    swapped_disks_are_named_and_kept,
}

#[test]
#[ignore = "takes minutes: ./tests/run --long"]
fn each_structure_of_ext4_is_zeroed_and_unreadable_in_turn() {
    for row in include_str!("structures.txt").lines().skip(1) {
        let words = Vec::from_iter(row.split_whitespace());
        std::thread::scope(|scope| {
            scope.spawn(|| {
                run(
                    "cases.sh",
                    &format!("structure zeroed {} {}", words[0], words[1]),
                )
            });
            run(
                "cases.sh",
                &format!("structure unreadable {} {}", words[0], words[2]),
            );
        });
    }
}

cases! {
    "hardware.sh":
    long_erasure_keeps_the_watchdog_fed,
    smart_reports_wear_only,
    smart_is_read_daily_and_wakes_no_disk,
    undervoltage_is_a_problem,
    uas_is_used_only_on_request_or_without_alternative,
}

cases! {
    "network.sh":
    openwrt_restarts,
    late_router_fails_no_call_and_backups_need_no_time,
    #[ignore = "./tests/run --long"]
    dnsmasq_restarts,
    #[ignore = "./tests/run --long"]
    router_that_ignores_client_ids_restarts,
    #[ignore = "./tests/run --long"]
    router_with_reservations_restarts,
    #[ignore = "./tests/run --long"]
    udhcpd_restarts,
    #[ignore = "./tests/run --long"]
    isc_dhcpd_restarts,
    #[ignore = "./tests/run --long"]
    board_declines_a_lease_that_is_in_use,
    #[ignore = "./tests/run --long"]
    address_changes_only_for_another_device_or_network,
    #[ignore = "./tests/run --long"]
    loose_cable_of_two_costs_one_move,
    #[ignore = "./tests/run --long"]
    loose_cable_of_three_costs_one_move,
    #[ignore = "./tests/run --long"]
    router_that_answers_only_arp_allows_failover,
    #[ignore = "./tests/run --long"]
    board_that_was_catching_up_takes_no_backup_that_cannot_be_restored,
}

#[test]
#[ignore = "takes a quarter of an hour: ./tests/run --long"]
fn every_backup_of_a_year_of_blackouts_succeeds_at_the_first_address() {
    std::thread::scope(|scope| {
        for seed in 0..6 {
            scope.spawn(move || run("network.sh", &format!("blackouts {} {seed}", 2 + seed % 2)));
        }
    });
}
