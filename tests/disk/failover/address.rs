//! The ring's address when its holder is revoked, and when keepalived moves it.

use std::fs;

use nix::sys::signal::Signal::SIGKILL;
use roundel_test_support::lab::router::Internet;
use roundel_test_support::lab::{Lab, node};
use roundel_test_support::namespace::isolated;
use roundel_test_support::process::{Process, bound_command};

use super::home::{eventually, holder, wait_until_safe};
use crate::ROUNDEL;
use crate::house::{House, shell};

fn behind_router(test: impl FnOnce(&Lab) + Send) {
    isolated(|| {
        let (internet, lab) = (
            Internet::new(ROUNDEL, "address"),
            Lab::new(ROUNDEL, "address", 4),
        );
        internet.connect(&lab, 1);
        test(&lab);
    });
}

fn wait_for_problem(house: &House, at: usize, text: &str) {
    eventually(|| {
        let problems = house.status(at)["problems"].to_string();
        problems.contains(text).then_some(()).ok_or(problems)
    });
}

#[test]
#[ignore = "takes a minute: ./tests/run --long"]
fn revoked_board_that_keeps_running_gives_the_address_up() {
    behind_router(|lab| {
        let house = House::of_cards(lab, 2, node::binary(ROUNDEL).as_ref());
        wait_until_safe(&house);
        house.command("cp roundel.toml ring:papers/");
        let at = holder(&house);
        let certificate = || house.try_command(1 - at, "nodes --failover | grep SHA-256");
        let before = eventually(certificate);
        let id = house.machines[at]
            .daemon
            .as_ref()
            .unwrap()
            .ready_field("id")
            .unwrap();
        house
            .try_command(1 - at, &format!("key revoke {id}"))
            .unwrap();
        wait_for_problem(&house, at, "This board was revoked");
        let shown = house.try_command(1 - at, "key show").unwrap();
        assert!(!shown.contains("key import"), "{shown}");
        wait_for_problem(&house, 1 - at, "is running on this network");
        let status = house.status(at).to_string();
        assert!(!status.contains("--forget"), "{status}");
        eventually(|| {
            (holder(&house) != at)
                .then_some(())
                .ok_or("it has the address".into())
        });
        eventually(|| {
            (certificate()? != before)
                .then_some(())
                .ok_or(before.clone())
        });
    });
}

#[test]
fn keepalived_moves_the_address_as_the_manual_says() {
    let manual = include_str!("../../../docs/operating/when-a-board-fails.md");
    let recipe = manual
        .split("```")
        .find_map(|it| it.strip_prefix("text\nglobal_defs"));
    let recipe = format!("global_defs{}", recipe.unwrap()).replace("192.168.1.250", "10.77.9.9");
    behind_router(|lab| {
        let mut house = House::new(lab, 2, node::binary(ROUNDEL).as_ref(), "01");
        fs::write(lab.directory().join("keepalived.conf"), recipe).unwrap();
        let _keepalived = [0, 1].map(|at| {
            let mut command = bound_command("keepalived");
            let path = |name: &str| lab.directory().join(name);
            command.args(["-nlPG", "-f"]).arg(path("keepalived.conf"));
            command.arg("-p").arg(path(&format!("{at}.pid")));
            command.arg("-r").arg(path(&format!("{at}.vrrp")));
            lab.board(at)
                .agent()
                .run(move || Process::spawn(&mut command))
        });
        wait_until_safe(&house);
        house.command("nodes --address 10.77.9.9");
        let rclone = house.command("key s3 2>/dev/null")
            + "export RCLONE_S3_PROVIDER=Other RCLONE_S3_ENV_AUTH=true
               rclone --s3-endpoint $AWS_ENDPOINT_URL ";
        let run = |words: &str| shell(lab.board(2), lab.directory(), &format!("{rclone}{words}"));
        eventually(|| house.try_command(1, "key s3 --list | grep RK"));
        holder(&house);
        run("copy roundel.toml :s3:papers").unwrap();
        assert!(!house.command("nodes").contains("10.77.9.9"));
        // The boards pair only once the ring has files.
        wait_until_safe(&house);
        let at = holder(&house);
        house.power_off(at, SIGKILL);
        eventually(|| run("ls :s3:papers | grep roundel.toml"));
        assert_eq!(holder(&house), 1 - at);
    });
}

#[test]
#[ignore = "takes a minute: ./tests/run --long"]
fn single_board_moves_the_address_from_a_pulled_cable_to_its_other_network() {
    behind_router(|lab| {
        let house = House::of_cards(lab, 1, node::binary(ROUNDEL).as_ref());
        holder(&house);
        lab.plug_second(0, "wlan0", "172.20.9.20");
        lab.set_cable(0, false);
        eventually(|| {
            let addresses = lab.board(0).output("ip", &["-4", "addr"]);
            addresses
                .contains("wlan0:ring")
                .then_some(())
                .ok_or(addresses)
        });
        let url = "http://127.0.0.1:38400/rpc?jsonrpc&method=get_health";
        let health = lab.board(0).output("curl", &["-s", url]);
        assert!(health.contains("address_changed"), "{health}");
    });
}

#[test]
#[ignore = "takes a minute: ./tests/run --long"]
fn holder_that_keeps_only_its_other_network_hands_the_address_over() {
    behind_router(|lab| {
        let house = House::of_cards(lab, 2, node::binary(ROUNDEL).as_ref());
        let at = holder(&house);
        let ring = |at| {
            lab.board(at)
                .output("ip", &["-4", "-o", "addr", "show", "label", "*:ring"])
        };
        let address = |at| ring(at).split_whitespace().nth(3).map(str::to_owned);
        let before = address(at).unwrap();
        for board in [0, 1] {
            lab.plug_second(board, "wlan0", &format!("172.20.9.2{board}"));
        }
        wait_until_safe(&house);
        lab.set_cable(at, false);
        eventually(|| {
            (address(1 - at).as_ref() == Some(&before))
                .then_some(())
                .ok_or(ring(at))
        });
    });
}
