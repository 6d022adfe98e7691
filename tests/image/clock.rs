//! A board without a clock of its own: after a start its time is a guess, until somebody tells it.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{Guest, Machine};

/// Seconds between 1900, where NTP begins, and 1970.
const NTP_TO_UNIX_S: u64 = 2_208_988_800;
/// The guest asks again after ten seconds, then twenty.
const SET_TIME_MAX: Duration = Duration::from_secs(60);

/// Answers the guest's questions for the time as the lab's router (RFC 4330).
fn tell_the_time(lab: &Lab) {
    lab.hub().run(|| {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 123)).expect("the port is free");
        std::thread::spawn(move || {
            let mut asked = [0; 48];
            while let Ok((_, from)) = socket.recv_from(&mut asked) {
                let now = SystemTime::now()
                    .duration_since(UNIX_EPOCH)
                    .expect("a clock");
                let seconds = (now.as_secs() + NTP_TO_UNIX_S) as u32;
                let fraction = (u64::from(now.subsec_nanos()) << 32) / 1_000_000_000;
                let now = [seconds.to_be_bytes(), (fraction as u32).to_be_bytes()].concat();
                let mut told = [0; 48];
                // Version 4, a server, of stratum 2, precise to a millisecond.
                told[..4].copy_from_slice(&[0x24, 2, 6, 0xf6]);
                told[12..16].copy_from_slice(&[10, 77, 255, 1]);
                told[16..24].copy_from_slice(&now);
                told[24..32].copy_from_slice(&asked[40..48]);
                told[32..40].copy_from_slice(&now);
                told[40..48].copy_from_slice(&now);
                let _ = socket.send_to(&told, from);
            }
        });
    });
}

fn is_clock_set(guest: &Guest<'_>) -> Result<bool, String> {
    let said = guest.call("get_node_state", json!({}));
    let said: Value = said.map_err(|error| format!("{error:?}"))?;
    said["clock_set"].as_bool().ok_or_else(|| said.to_string())
}

#[test]
fn a_board_that_was_off_says_that_its_clock_is_a_guess_until_it_is_told_the_time() {
    let lab = Lab::new(ROUNDEL, "clock", 1);
    let _dhcp = Dhcp::start(&lab);
    let (card, boot) = boot::card_of(&lab, boot::image(), 0);
    let machine = Machine {
        board: "aarch64-virt",
        card: &card,
        boot: &boot,
        number: 0,
    };
    let mut guest = Guest::start_with(&lab, &machine, &["-rtc", "base=1970-01-02"]);
    guest.wait_ready();
    guest.wait_address(boot::is_leased);
    assert_eq!(is_clock_set(&guest), Ok(false));
    tell_the_time(&lab);
    wait::until("the board's clock is set", SET_TIME_MAX, || {
        is_clock_set(&guest).and_then(|set| set.then_some(()).ok_or("not yet".to_owned()))
    });
    let said = guest.shell("echo now $(date +%s)");
    let digits = said.rsplit("now ").next().unwrap_or_default();
    let digits: String = digits.chars().take_while(char::is_ascii_digit).collect();
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("a clock");
    let apart = digits.parse::<u64>().map(|it| it.abs_diff(now.as_secs()));
    assert!(apart.as_ref().is_ok_and(|it| *it < 30), "{apart:?}: {said}");
    guest.cut_power();
}
