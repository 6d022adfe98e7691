//! What looks after a board: the LED shows how it is, a roundel that hangs is ended, and when that
//! does not help the watchdog restarts the board.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, Start};
use roundel_test_support::wait;

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{Guest, Machine};

/// From the first look at a roundel that hangs until the watchdog has bitten: four times two looks
/// of 9 s, and the 30 s of the watchdog, on a busy machine.
const BITE_TIME_MAX: Duration = Duration::from_secs(300);
/// What the LED shows is set within this after roundel says it: a look every 5 s, emulated.
const LED_TIME_MAX: Duration = Duration::from_secs(60);

/// The machine's own device tree with an LED on its GPIO chip, called as that of a Raspberry Pi.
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
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "fdtput is in device-tree-compiler: {said}"
    );
    to
}

/// What the LED is told: its trigger, and how long it is on and off if it blinks, else how bright
/// it is.
fn wait_led(guest: &mut Guest<'_>, wanted: &str) {
    let line = "cd /sys/class/leds/ACT && sed 's/.*\\[/trigger /; s/].*//' trigger && \
                { cat delay_on delay_off 2>/dev/null || cat brightness; } | tr '\\n' ' '; cd /";
    let look = || {
        let said = guest
            .shell(line)
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        match said.contains(wanted) {
            true => Ok(()),
            false => Err(said),
        }
    };
    let (_, took) = wait::until_timed(&format!("the LED shows {wanted}"), LED_TIME_MAX, look);
    println!("the LED shows '{wanted}', {took:.1?} later");
}

/// Puts a script in place of one of the read-only root that differs in one of its limits, and has
/// init start it anew.
fn limit(guest: &mut Guest<'_>, script: &str, from: &str, to: &str) {
    let path = format!("/lib/roundel/{script}");
    let said = guest.shell(&format!(
        "grep -c '^{from}$' {path}; sed 's/^{from}$/{to}/' {path} >/run/{script}; \
         chmod 755 /run/{script}; mount -o bind /run/{script} {path} && kill $(pidof {script}) && \
         echo chan''ged"
    ));
    assert!(said.contains("\n1\r") && said.contains("changed"), "{said}");
}

#[test]
#[ignore = "waits for the watchdog: ./tests/run --long"]
fn a_board_that_hangs_shows_it_and_is_restarted_by_its_watchdog() {
    let lab = Lab::new(ROUNDEL, "hang", 1);
    let _dhcp = Dhcp::start(&lab);
    let (card, boot) = boot::card_of(&lab, boot::image(), 0);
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
    wait_led(&mut guest, "trigger timer 200 1800");
    let said = guest.shell("ls -l /dev/watchdog*; dmesg | grep 'watchdog is fed'");
    assert!(said.contains("the watchdog is fed"), "{said}");
    assert_eq!(
        said.matches("crw-------").count(),
        2,
        "root's alone: {said}"
    );

    let mut node = Node::exec(&lab, 0, Start::on(0));
    node.wait_ready();
    boot::wait_for_members(std::slice::from_ref(&node), &[&node.id, guest.id()]);
    wait_led(&mut guest, "trigger none 1");
    // One whose driver comes late shows what was last told: udev's rule.
    let said = guest.shell("rmmod leds-gpio && ls /sys/class/leds && modprobe leds-gpio");
    assert!(!said.contains("ACT"), "{said}");
    wait_led(&mut guest, "trigger none 1");

    limit(&mut guest, "health", "silent_max=7", "silent_max=2");
    // Each one that is started hangs before it answers.
    guest.shell("(while :; do killall -q -STOP roundel; sleep 0.1; done) & :");
    wait_led(&mut guest, "trigger timer 80 80");
    guest.wait_restart(BITE_TIME_MAX);
    let console = guest.console();
    println!("{}", &console[console.len().saturating_sub(600)..]);
    let mut guest = Guest::start_with(&lab, &machine, &hardware);
    guest.wait_ready();
    boot::wait_for_members(std::slice::from_ref(&node), &[&node.id, guest.id()]);
    guest.cut_power();
}

fn path(path: &Path) -> &str {
    path.to_str().expect("a path of this test")
}
