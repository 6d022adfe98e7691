//! Supervision of a board: the LED shows its state, a hung roundel is killed, and if that does not
//! help the watchdog reboots the board.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{Guest, Machine};
use crate::lone::{Lone, request, wait_output};

/// Deadline from the first health check of a hung roundel until the watchdog fires: four rounds of
/// two 9 s checks plus the watchdog's 30 s, on a busy machine.
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(300);
/// Deadline for the LED to follow roundel's state, which is polled every 5 s under emulation.
const LED_TIME_MAX: Duration = Duration::from_secs(60);

/// Script that dumps the machine's device tree and adds a GPIO LED with the Raspberry Pi's label.
const TREE: &str = "qemu-system-aarch64 -M virt,dumpdtb=$1 -cpu cortex-a53 -smp 2 -m 512 \\
    -nographic -nic none
chip=$(fdtget -t x $1 /pl061@9030000 phandle)
fdtput -p -t s $1 /leds/act label ACT
fdtput -t s $1 /leds compatible gpio-leds
fdtput -t x $1 /leds/act gpios $chip 1 0
";

fn tree(lab: &Lab) -> PathBuf {
    let to = lab.directory().join("virt.dtb");
    let output = Command::new("sh")
        .args(["-euc", TREE, "sh"])
        .arg(&to)
        .output();
    let output = output.expect("a shell runs");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "fdtput is in device-tree-compiler: {printed}"
    );
    to
}

/// Waits until the LED's state contains `wanted`. The state is its trigger, followed by the on and
/// off times if it blinks, or else its brightness.
fn wait_led(guest: &mut Guest<'_>, wanted: &str) {
    let line = "cd /sys/class/leds/ACT && sed 's/.*\\[/trigger /; s/].*//' trigger && \
                { cat delay_on delay_off 2>/dev/null || cat brightness; } | tr '\\n' ' '; cd /";
    let check = || {
        let printed = guest
            .shell(line)
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        match printed.contains(wanted) {
            true => Ok(()),
            false => Err(printed),
        }
    };
    let (_, took) = wait::until_timed(&format!("the LED shows {wanted}"), LED_TIME_MAX, check);
    println!("the LED shows '{wanted}', {took:.1?} later");
}

/// Bind-mounts a copy with one changed limit over a script of the read-only root, and has init
/// restart the script.
pub fn override_limit(guest: &mut Guest<'_>, script: &str, from: &str, to: &str) {
    let path = format!("/lib/roundel/{script}");
    let printed = guest.shell(&format!(
        "grep -c '^{from}$' {path}; sed 's/^{from}$/{to}/' {path} >/tmp/{script}; \
         chmod 755 /tmp/{script}; mount -o bind /tmp/{script} {path} && kill $(pidof {script}) && \
         echo chan''ged"
    ));
    assert!(
        printed.contains("\n1\r") && printed.contains("changed"),
        "{printed}"
    );
}

#[test]
#[ignore = "waits for the watchdog: ./tests/run --long"]
fn hung_board_blinks_led_and_is_rebooted_by_watchdog() {
    let lab = Lab::new(ROUNDEL, "hang", 1);
    let _dhcp = Dhcp::start(&lab);
    let (card, boot) = boot::write_card(&lab, boot::image(), 0);
    crate::guest::write_boot_file(&card, "roundel.toml", &boot::settings());
    let machine = Machine {
        board: "aarch64-virt",
        card: &card,
        boot: &boot,
        number: 0,
    };
    let tree = tree(&lab);
    let hardware = ["-device", "i6300esb", "-dtb", path(&tree)];
    let mut guest = Guest::start_with(&lab, &machine, &hardware);
    guest.wait_ready();
    wait_led(&mut guest, "trigger timer 100 2900");
    let printed = guest.shell("ls -l /dev/watchdog*; dmesg | grep 'watchdog is active'");
    assert!(
        printed.contains("the hardware watchdog is active"),
        "{printed}"
    );
    assert_eq!(
        printed.matches("crw-------").count(),
        2,
        "root's alone: {printed}"
    );

    let mut node = Node::spawn(&lab, 0, StartOptions::on(0));
    node.wait_ready();
    boot::wait_for_members(std::slice::from_ref(&node), &[&node.id, guest.id()]);
    wait_led(&mut guest, "trigger none 1");
    // If the LED's driver loads late, a udev rule restores the last state.
    let printed = guest.shell("rmmod leds-gpio && ls /sys/class/leds && modprobe leds-gpio");
    assert!(!printed.contains("ACT"), "{printed}");
    wait_led(&mut guest, "trigger none 1");

    request(&mut guest, "blink_machine", json!({}));
    wait_led(&mut guest, "trigger none 0");
    wait_output(&mut guest, "ls /run/led.identifies", "No such file");
    wait_led(&mut guest, "trigger none 1");

    override_limit(
        &mut guest,
        "health",
        "silent_seconds_max=75",
        "silent_seconds_max=10",
    );
    // Stop every new roundel process before it can respond.
    guest.shell("(while :; do killall -q -STOP roundel; sleep 0.1; done) & :");
    wait_led(&mut guest, "trigger timer 80 80");
    guest.wait_restart(WATCHDOG_TIMEOUT);
    let console = guest.console();
    println!("{}", &console[console.len().saturating_sub(600)..]);
    let mut guest = Guest::start_with(&lab, &machine, &hardware);
    guest.wait_ready();
    boot::wait_for_members(std::slice::from_ref(&node), &[&node.id, guest.id()]);
    guest.cut_power();
}

#[test]
fn stalled_card_resets_the_board_only_if_it_stays_so() {
    let lone = Lone::new("stall");
    // The Raspberry Pi's timeout.
    lone.add_kernel_option("i6300esb.heartbeat=15");
    let mut guest = lone.start(&["-device", "i6300esb"]);
    wait_output(&mut guest, "dmesg", "watchdog is active");
    let limit = |bytes_per_s: u32| {
        let limits = json!({"device": "card", "bps": bytes_per_s, "bps_rd": 0, "bps_wr": 0,
            "iops": 0, "iops_rd": 0, "iops_wr": 0});
        lone.machine().control("block_set_io_throttle", &limits);
    };
    // Without the cache, every script has to be read from the card.
    let stall = |guest: &mut Guest<'_>| {
        guest.shell("(sleep 3; echo 3 >/proc/sys/vm/drop_caches) & :");
        limit(1);
    };
    stall(&mut guest);
    let (duration, interval) = (Duration::from_secs(60), Duration::from_secs(1));
    wait::holds("the board runs", duration, interval, || {
        (!guest.has_exited())
            .then_some(())
            .ok_or("it was reset".to_owned())
    });
    limit(0);
    crate::usb_disk::put(&guest, "still", "here");
    stall(&mut guest);
    guest.wait_restart(WATCHDOG_TIMEOUT);
}

fn path(path: &Path) -> &str {
    path.to_str().expect("a path of this test")
}
