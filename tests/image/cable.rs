//! Cables are plugged out and in again, and may lead to another network then.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use serde_json::json;

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{Guest, Machine};

/// The guest looks at its cables every few seconds, and DHCP takes as long.
const NEW_ADDRESS_TIME_MAX: Duration = Duration::from_secs(20);

#[test]
fn a_cable_that_moves_gets_an_address_of_its_new_network_within_seconds() {
    let lab = Lab::new(ROUNDEL, "cable", 1);
    let first = Dhcp::start(&lab);
    let (card, boot) = boot::card_of(&lab, boot::image(), 0);
    let machine = Machine {
        board: "aarch64-virt",
        card: &card,
        boot: &boot,
        number: 0,
    };
    let mut guest = Guest::start(&lab, &machine);
    guest.wait_ready();
    guest.wait_address(boot::is_leased);
    let link_local = |guest: &mut Guest<'_>| {
        let said = guest.shell("ip -6 -o addr show dev eth0");
        said.contains("fe80::")
    };
    assert!(link_local(&mut guest));
    let plug = |up: bool| machine.control("set_link", &json!({"name": "lan", "up": up}));
    plug(false);
    drop(first);
    let _second = Dhcp::of_network(&lab, 201);
    std::thread::sleep(Duration::from_secs(7));
    // Until then it keeps what it had: the router may be starting as well.
    let said = guest.shell("ip -4 -o addr");
    assert!(said.contains(" 10.77.200."), "{said}");
    plug(true);
    let since = Instant::now();
    guest.wait_address(|address: Ipv4Addr| address.octets().starts_with(&[10, 77, 201]));
    let took = since.elapsed();
    println!("a new address after {:.1} s", took.as_secs_f64());
    assert!(took < NEW_ADDRESS_TIME_MAX, "{took:?}");
    let said = guest.shell("ip -4 -o addr; ip route");
    assert!(!said.contains(" 10.77.200."), "{said}");
    assert_eq!(said.matches("default via").count(), 1, "{said}");
    assert!(link_local(&mut guest), "IPv6 stays");
    guest.cut_power();
}
