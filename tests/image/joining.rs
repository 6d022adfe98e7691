//! The main job: cards that were tried alone form one ring, and a copy of one joins it.

use std::fs;
use std::process::Command;

use roundel_test_support::lab::Lab;
use serde_json::json;

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{Guest, MANY_GUESTS};
use crate::lone::eventually;

const UPNP_CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/venv/bin/upnp-client");
const KEYS: [&str; 2] = ["first", "second"];

/// Asserts that a third-party control point finds `count` boards, each with all members and keys.
fn assert_one_ring(lab: &Lab, count: usize) {
    let laptop = lab.board(0);
    let check = |location: &str| {
        let call = |action: &str, arguments: &[&str], wanted: &str, times: usize| {
            let action = format!("urn:roundel-org:service:{action}");
            let output = laptop.output(
                UPNP_CLIENT,
                &[&["call-action", location, &action], arguments].concat(),
            );
            (output.matches(wanted).count() == times)
                .then_some(())
                .ok_or(output)
        };
        call("Cluster:1/GetNodes", &[], r#"\"alive\":true"#, count)?;
        call("Cluster:1/GetHealth", &[], r#""Verdict": "healthy""#, 1)?;
        KEYS.iter().try_for_each(|key| {
            let arguments = [&format!("Key={key}")[..], "Consistency=quorum"];
            call("Bucket:1/Get", &arguments, &format!("value of {key}"), 1)
        })
    };
    eventually("a control point sees one ring", || {
        let search = [
            "--interface=eth0",
            "--timeout=5",
            "--target=urn:roundel-org:service:Cluster:1",
        ];
        let output = laptop.output("gssdp-discover", &search);
        let mut locations = Vec::from_iter(
            output
                .split_whitespace()
                .filter(|it| it.starts_with("http://10.")),
        );
        locations.sort_unstable();
        locations.dedup();
        match locations.len() == count {
            true => locations.into_iter().try_for_each(check),
            false => Err(output.clone()),
        }
    });
}

#[test]
fn cards_that_were_tried_alone_form_one_ring_and_a_copy_joins_it() {
    let image = boot::image();
    let _turn = MANY_GUESTS.lock();
    let lab = Lab::new(ROUNDEL, "joining", 1);
    let _dhcp = Dhcp::start(&lab);
    let cards = [0, 1, 2].map(|number| boot::write_card(&lab, image, number));
    let power_on = |number: usize| boot::power_on(&lab, number, &cards[number]);
    let ids = [0, 1].map(|number| {
        let mut guest = power_on(number);
        guest.wait_ready();
        let params = json!({"key": KEYS[number], "value": format!("value of {}", KEYS[number])});
        eventually("a put", || {
            guest.call("put", params.clone()).map_err(|it| it.message)
        });
        guest.cut_power();
        guest.id().to_owned()
    });
    fs::remove_file(&cards[2].0).unwrap();
    let [from, to] =
        [("if", 0), ("of", 2)].map(|(name, it)| format!("{name}={}", cards[it].0.display()));
    let copied = Command::new("dd")
        .args([&from, &to, "bs=1M", "conv=sparse"])
        .output();
    assert!(copied.unwrap().status.success());

    let mut guests: Vec<Guest<'_>> = vec![power_on(0), power_on(1)];
    guests.iter_mut().for_each(|it| _ = it.wait_ready());
    assert_one_ring(&lab, 2);
    guests.push(power_on(2));
    assert_one_ring(&lab, 3);
    for (guest, id) in guests.iter().zip(ids) {
        assert_eq!(guest.call("get_node_state", json!({})).unwrap()["hash"], id);
    }
    assert!(
        !guests[2]
            .shell("cat /data/crash")
            .contains("roundel exited")
    );
}
