//! Two cards move the ring's address, which is their own choice or the owner's.

use std::time::Instant;

use roundel_test_support::lab::Lab;
use serde_json::{Value, json};

use crate::boot::{self, Dhcp};
use crate::guest::{self, Guest};
use crate::lone::{call_as_owner, eventually, wait_result};
use crate::{ROUNDEL, update};

fn wait_for_source(guest: &Guest<'_>, source: &str) -> Value {
    let address = |it: &Value| (it["source"] == source).then(|| it["address"].clone());
    wait_result(guest, ("get_failover", json!({})), address)
}

/// Starts two cards, and cuts the power of the one that has the address from `address_of`.
fn assert_address_moves(router: fn(&Lab) -> Dhcp, address_of: fn(&mut Guest<'_>) -> Value) {
    let image = update::artefact("img.zst");
    let _turn = guest::MANY_GUESTS.lock();
    let lab = Lab::new(ROUNDEL, "ring-address", 1);
    let _dhcp = router(&lab);
    let cards = [0, 1].map(|number| boot::write_card(&lab, &image, number));
    let mut guests = [0, 1].map(|number| boot::power_on(&lab, number, &cards[number]));
    for guest in &mut guests {
        guest.wait_ready();
        guest.wait_address(boot::is_leased);
        assert!(!guest.shell("dmesg").contains("no DHCP server answered"));
    }
    let address = address_of(&mut guests[0]);
    call_as_owner(
        &mut guests[0],
        "set_bucket",
        json!({"bucket": "films", "public": true}),
    );
    let ask = |query: &str| {
        let url = format!("{}/rpc?jsonrpc&method={query}", address.as_str().unwrap());
        eventually("the ring's address answers", || {
            let text = lab.board(0).output("curl", &["-s", "-m", "3", &url]);
            text.contains("\"result\"")
                .then(|| text.clone())
                .ok_or(text)
        })
    };
    for guest in &guests {
        let is_safe = |it: &Value| (it["safe_to_unplug"] == true).then_some(());
        wait_result(guest, ("get_node_stats", json!({})), is_safe);
    }
    let hash = || ask("get_node_state").parse::<Value>().unwrap()["result"]["hash"].clone();
    let at = usize::from(hash() == guests[1].id());
    guests[at].cut_power();
    let start = Instant::now();
    ask("list_objects&encode=none&params=%5B%22films%22%5D");
    println!("{address} lists files after {:.1?}", start.elapsed());
    assert!(start.elapsed().as_secs() < 30);
    assert_eq!(hash(), guests[1 - at].id());
    let own = guests[1 - at].call("get_node_state", json!({})).unwrap();
    assert_eq!(own["addr"], guests[1 - at].endpoint().ip().to_string());
}

#[test]
fn address_moves_to_the_board_that_is_left() {
    assert_address_moves(Dhcp::start, |guest| wait_for_source(guest, "router"));
}

#[test]
fn ring_has_an_address_if_the_router_ignores_client_ids_and_the_owner_replaces_it() {
    assert_address_moves(Dhcp::start_ignoring_client_ids, |guest| {
        assert_eq!(wait_for_source(guest, "router"), "10.77.200.252:38400");
        call_as_owner(guest, "set_failover", json!({"address": "10.77.9.9"}));
        wait_for_source(guest, "owner")
    });
}
