//! A board without a real-time clock: after a boot its time is unreliable until NTP sets it.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{Guest, Machine};
use crate::hang::override_limit;
use crate::lone::eventually;

/// Seconds between 1900, where NTP begins, and 1970.
const NTP_TO_UNIX_S: u64 = 2_208_988_800;
const YEAR_S: i64 = 365 * 86_400;
/// The guest retries NTP after ten seconds, then after twenty.
const SET_TIME_MAX: Duration = Duration::from_secs(60);

/// Runs an SNTP server (RFC 4330) on the lab's router. Returns its error in seconds.
fn start_ntp_server(lab: &Lab) -> Arc<AtomicI64> {
    let error_s = Arc::<AtomicI64>::default();
    let shared = error_s.clone();
    lab.hub().run(move || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 123)).expect("the port is free");
        std::thread::spawn(move || {
            let mut request = [0; 48];
            while let Ok((_, from)) = socket.recv_from(&mut request) {
                let now = SystemTime::now()
                    .duration_since(UNIX_EPOCH)
                    .expect("a clock");
                let seconds = (now.as_secs() + NTP_TO_UNIX_S)
                    .wrapping_add_signed(shared.load(Ordering::Relaxed))
                    as u32;
                let fraction = (u64::from(now.subsec_nanos()) << 32) / 1_000_000_000;
                let now = [seconds.to_be_bytes(), (fraction as u32).to_be_bytes()].concat();
                let mut response = [0; 48];
                // Version 4, server mode, stratum 2, millisecond precision.
                response[..4].copy_from_slice(&[0x24, 2, 6, 0xf6]);
                response[12..16].copy_from_slice(&[10, 77, 255, 1]);
                response[16..24].copy_from_slice(&now);
                response[24..32].copy_from_slice(&request[40..48]);
                response[32..40].copy_from_slice(&now);
                response[40..48].copy_from_slice(&now);
                let _ = socket.send_to(&response, from);
            }
        });
    });
    error_s
}

fn is_clock_set(guest: &Guest<'_>) -> Result<bool, String> {
    let reply = guest.call("get_node_state", json!({}));
    let reply: Value = reply.map_err(|error| format!("{error:?}"))?;
    reply["clock_set"]
        .as_bool()
        .ok_or_else(|| reply.to_string())
}

#[test]
fn clock_is_reported_unset_until_ntp_sets_it_and_follows_ntp_both_ways() {
    let lab = Lab::new(ROUNDEL, "clock", 1);
    let _dhcp = Dhcp::start(&lab);
    let (card, boot) = boot::write_card(&lab, boot::image(), 0);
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
    let error_s = start_ntp_server(&lab);
    wait::until("the board's clock is set", SET_TIME_MAX, || {
        is_clock_set(&guest).and_then(|set| set.then_some(()).ok_or("not yet".to_owned()))
    });
    check_clock(&mut guest, "date +%s", 0).unwrap();

    override_limit(&mut guest, "clock", "period=3600", "period=2");
    for wrong_s in [YEAR_S, 0] {
        error_s.store(wrong_s, Ordering::Relaxed);
        for line in ["date +%s", "cat /data/clock"] {
            eventually(line, || check_clock(&mut guest, line, wrong_s));
        }
    }
    error_s.store(-20 * YEAR_S, Ordering::Relaxed);
    let (duration, interval) = (Duration::from_secs(20), Duration::from_secs(1));
    wait::holds(
        "a time before the build is ignored",
        duration,
        interval,
        || check_clock(&mut guest, "date +%s", 0),
    );
    guest.cut_power();
}

/// Checks that `line` prints the host's time plus `error_s`.
fn check_clock(guest: &mut Guest<'_>, line: &str, error_s: i64) -> Result<(), String> {
    let reply = guest.shell(&format!("echo now $({line})"));
    let digits = reply.rsplit("now ").next().unwrap_or_default();
    let now = UNIX_EPOCH.elapsed().expect("a clock").as_secs() as i64;
    match digits.trim().parse::<i64>() {
        Ok(seconds) if seconds.abs_diff(now + error_s) < 30 => Ok(()),
        _ => Err(reply),
    }
}
