//! Routers that forward ports by UPnP, or silently drop large packets.

use std::fs;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::router::Internet;
use roundel_test_support::process::{Process, bound_command};
use serde_json::json;

use super::home::{Home, until};
use crate::ROUNDEL;

const MINIUPNPD: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/target/miniupnpd/usr/sbin/miniupnpd"
);
/// The chains that miniupnpd fills.
const CHAINS: &str = "table inet filter {
    chain miniupnpd {}
    chain prerouting_miniupnpd {}
    chain postrouting_miniupnpd {}
    chain prerouting { type nat hook prerouting priority -100; jump prerouting_miniupnpd; }
}\n";

fn start_upnp(lab: &Lab, home: &Home, options: &str) -> Process {
    home.router.nft(CHAINS.to_owned());
    let [settings, pid] = ["upnp.conf", "upnp.pid"].map(|it| lab.directory().join(it));
    let text = format!(
        "ext_ifname=wan\nlistening_ip=eth0\nuuid=00000000-0000-4000-8000-000000000001\n{options}"
    );
    fs::write(&settings, text).unwrap();
    let mut command = bound_command(MINIUPNPD);
    command.arg("-d").arg("-f").arg(settings).arg("-P").arg(pid);
    lab.board(home.router.index())
        .agent()
        .run(move || Process::spawn(&mut command))
}

fn move_mapping(secure_mode: &str) {
    let internet = Internet::new(ROUNDEL, "site-upnp");
    let (lab, aunt_lab) = (
        Home::lab("site-upnp-home", 3),
        Home::lab("site-upnp-aunt", 1),
    );
    let mut home = Home::start(&internet, &lab, "home", 1);
    let aunt = Home::start(&internet, &aunt_lab, "aunt", 2);
    // It refuses to work with an address for documentation, and only reports this one.
    let upnp = start_upnp(
        &lab,
        &home,
        &format!("ext_ip=192.0.32.1\nsecure_mode={secure_mode}\n"),
    );
    let router = lab.board(home.router.index());
    let wait_for_mapping = |is_wanted: bool| {
        until("the router's rules", || {
            let rules = router.output("nft", &["list", "table", "inet", "filter"]);
            (rules.contains("dnat") == is_wanted)
                .then_some(())
                .ok_or(rules + &upnp.log())
        });
    };
    let unasked = aunt.try_call("add_site", json!([home.invite("aunt")]));
    assert!(unasked.is_err() && !upnp.log().contains("SOAPAction"));

    let reach = home.router.address().to_string();
    let invited = home.call(
        "invite_site",
        json!({"name": "aunt", "reach": reach, "map_port": true}),
    );
    wait_for_mapping(true);
    aunt.accept(&home, &invited["invitation"]);

    let first = home.wait_for_site("aunt", |site| site["linked"] == true);
    let holder = home.nodes.iter().position(|it| first["board"] == it.name);
    home.nodes.remove(holder.unwrap()).kill();
    home.wait_for_site("aunt", |site| {
        site["linked"] == true && site["board"] != first["board"]
    });

    home.call("set_site", json!({"name": "aunt", "map_port": false}));
    wait_for_mapping(false);
    assert!(upnp.log().contains("DeletePortMapping"));
}

#[test]
fn port_is_mapped_on_request_and_moves_when_its_board_dies() {
    move_mapping("no");
}

#[test]
#[ignore = "waits for a lease to end: ./tests/run --long"]
fn mapping_moves_although_the_router_lets_nobody_else_remove_it() {
    move_mapping("yes");
}

/// miniupnpd hides an outside address that is not public.
#[test]
fn router_without_a_public_address_gets_advice_that_can_work() {
    let (internet, lab) = (
        Internet::new(ROUNDEL, "site-nat"),
        Home::lab("site-nat-home", 1),
    );
    let home = Home::start(&internet, &lab, "home", 1);
    lab.board(home.router.index())
        .ip("addr flush dev wan\naddr add 192.168.0.2/24 dev wan\n");
    let _upnp = start_upnp(&lab, &home, "");
    home.call(
        "invite_site",
        json!({"name": "aunt", "reach": "home.example.net", "map_port": true}),
    );
    let site = home.wait_for_site("aunt", |it| {
        it["problem"].to_string().contains("no public IPv4")
    });
    let advice = site["problem"].as_str().unwrap();
    assert!(
        advice.contains("Let the other side invite") && !advice.contains("UPnP"),
        "{advice}"
    );
}

#[test]
fn copy_completes_through_a_router_that_drops_large_packets_and_follows_metadata() {
    let internet = Internet::new(ROUNDEL, "site-mtu");
    let (lab, aunt_lab) = (Home::lab("site-mtu-home", 1), Home::lab("site-mtu-aunt", 1));
    let home = Home::start(&internet, &lab, "home", 1);
    let aunt = Home::start(&internet, &aunt_lab, "aunt", 2);
    // The router must see packets as a cable carries them.
    for lab in [&lab, &aunt_lab] {
        lab.board(0).ip("link set eth0 gso_max_segs 1\n");
    }
    home.router
        .nft("add rule ip router forward meta length > 1400 drop\n".to_owned());
    home.forward_site_port();
    home.pair(&aunt);
    home.shell("head -c 600000 /dev/urandom >film; rclone copy film ring:films");
    aunt.keep(&home, "films");
    aunt.wait_for_equal_copy(&home, "films");

    home.shell("rclone touch --timestamp 2019-05-06T07:08:09 ring:films/film");
    let before = aunt.router.received_bytes();
    let last = aunt.wait_for_copy("home", "films", |_| true);
    aunt.call(
        "set_copy",
        json!({"site": "home", "share": "films", "now": true}),
    );
    aunt.wait_for_copy("home", "films", |it| it["whole_at"] != last["whole_at"]);
    assert!(aunt.router.received_bytes() - before < 50_000);
    home.call(
        "restore_copy",
        json!({"site": "aunt", "share": "films", "to": "back"}),
    );
    home.wait_for_copy("aunt", "films", |it| it["done"] == true);
    home.shell("TZ=UTC rclone lsl ring:back | grep '2019-05-06 07:08:09'");
}
