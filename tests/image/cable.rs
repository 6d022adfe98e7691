//! A cable that is unplugged and then plugged into another network.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use serde_json::json;

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{Guest, Machine};

/// The guest polls its links every few seconds, and DHCP takes about as long.
const NEW_ADDRESS_TIME_MAX: Duration = Duration::from_secs(20);

#[test]
fn guest_moved_to_another_network_gets_new_address_within_seconds() {
    let lab = Lab::new(ROUNDEL, "cable", 1);
    let first = Dhcp::start(&lab);
    let (card, boot) = boot::write_card(&lab, boot::image(), 0);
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
        let output = guest.shell("ip -6 -o addr show dev eth0");
        output.contains("fe80::")
    };
    assert!(link_local(&mut guest));
    let plug = |up: bool| machine.control("set_link", &json!({"name": "lan", "up": up}));
    plug(false);
    drop(first);
    let _second = Dhcp::start_for_subnet(&lab, 201);
    std::thread::sleep(Duration::from_secs(7));
    // While unplugged the guest keeps its address, because the router may only be restarting.
    let output = guest.shell("ip -4 -o addr");
    assert!(output.contains(" 10.77.200."), "{output}");
    plug(true);
    let since = Instant::now();
    guest.wait_address(|address: Ipv4Addr| address.octets().starts_with(&[10, 77, 201]));
    let took = since.elapsed();
    println!("a new address after {:.1} s", took.as_secs_f64());
    assert!(took < NEW_ADDRESS_TIME_MAX, "{took:?}");
    let output = guest.shell("ip -4 -o addr; ip route");
    assert!(!output.contains(" 10.77.200."), "{output}");
    assert_eq!(output.matches("default via").count(), 1, "{output}");
    assert!(link_local(&mut guest), "IPv6 stays");
    guest.cut_power();
}
