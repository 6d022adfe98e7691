//! Guests on a bridge with no router, no DHCP server and no other board.

use std::fs;
use std::path::Path;

use roundel_test_support::lab::Lab;
use roundel_test_support::{process, wait};

use crate::ROUNDEL;
use crate::boot::{self, RING_TIME_MAX};
use crate::guest::{self, Guest};

/// Name of the key file that `image/build.sh --key new` writes next to the image.
const KEY: &str = concat!(
    "roundel-aarch64-virt-",
    env!("CARGO_PKG_VERSION"),
    ".cluster.key"
);

/// Returns the ids of the boards that the guest sees online, sorted.
fn online_ids(guest: &Guest<'_>) -> Result<Vec<String>, String> {
    let state = guest.call("get_cluster_state", serde_json::json!({}));
    let state = state.map_err(|error| format!("{error:?}"))?;
    let nodes = state["cluster"]["nodes"].as_array().cloned();
    let mut ids: Vec<String> = nodes
        .unwrap_or_default()
        .iter()
        .filter(|node| node["alive"].as_bool() == Some(true))
        .map(|node| node["hash"].as_str().unwrap_or_default().to_owned())
        .collect();
    ids.sort();
    Ok(ids)
}

/// Generates a cluster key that differs from the image's.
fn another_key(lab: &Lab) -> String {
    let path = lab.directory().join("another.key");
    let output = process::command(ROUNDEL)
        .args(["key", "new"])
        .arg(&path)
        .output()
        .expect("roundel runs");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}");
    fs::read_to_string(path).expect("the key was written")
}

#[test]
#[ignore = "boots four machines: ./tests/run --long"]
fn guests_with_same_key_form_ring_over_link_local_and_other_key_stays_out() {
    let _turn = guest::MANY_GUESTS.lock();
    let lab = Lab::new(ROUNDEL, "alone", 1);
    lab.board(0).ip("addr add 169.254.255.1/16 dev eth0\n");
    let out = lab.directory().join("image");
    let image = guest::build("aarch64-virt", &["--key", "new"], &out);
    assert!(Path::new(&out).join(KEY).exists(), "the key is kept");
    let cards: Vec<_> = (0..4)
        .map(|number| boot::write_card(&lab, &image, number))
        .collect();
    guest::write_boot_file(&cards[3].0, "cluster.key", &another_key(&lab));
    let mut guests: Vec<Guest<'_>> = (0..)
        .zip(&cards)
        .map(|(number, card)| {
            // One at a time, since a guest needs a whole core to boot in time.
            let mut guest = boot::power_on(&lab, number, card);
            guest.wait_ready();
            guest.wait_link_local();
            guest
        })
        .collect();
    let mut ring: Vec<String> = guests[..3].iter().map(|it| it.id().to_owned()).collect();
    ring.sort();
    let check = || {
        for guest in &guests[..3] {
            let seen = online_ids(guest)?;
            if seen != ring {
                return Err(format!("{seen:?}"));
            }
        }
        Ok(())
    };
    let (_, took) = wait::until_timed("three guests are one ring", RING_TIME_MAX, check);
    println!("three guests are one ring {took:.1?} after the last was ready");
    let text = guests[0].shell("roundel put between three");
    assert!(text.contains("stored between"), "{text}");
    assert_eq!(guests[2].get("between").expect("it is there"), "three");
    let alone = online_ids(&guests[3]).expect("it answers");
    assert_eq!(alone, [guests[3].id()], "another key's guest is by itself");
}
