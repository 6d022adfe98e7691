//! Power cuts at several stages of an update in a ring. Each time the board boots from an intact
//! root and keeps its data.

use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::boot::{self, RING_TIME_MAX};
use crate::guest::Guest;
use crate::update::{self, Bench, RESTART_TIME_MAX};

/// Deadline from a power cut until the update has succeeded or is rolled back. That takes a boot,
/// rewriting the slot, a reboot, and a minute in the ring.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(360);
/// Delays from the end of the upload to the power cut. They hit the updater while it waits for its
/// turn, writes the slot, verifies it, writes the slot state, reboots, and starts the trial.
const CUTS_MS: [u64; 6] = [500, 3_000, 5_000, 7_000, 9_000, 13_000];

/// Waits until the update has a final outcome, powering the guest on again after each reboot.
fn wait_for_outcome<'a>(bench: &Bench<'a>, mut guest: Guest<'a>) -> (Guest<'a>, Value) {
    let deadline = Instant::now() + OUTCOME_TIMEOUT;
    loop {
        if guest.has_exited() {
            guest.cut_power();
            guest = bench.start();
        }
        let state = guest.call("get_node_state", json!({})).unwrap_or_default();
        let outcome = state["image"]["last_update"]["outcome"].as_str();
        if matches!(outcome, Some("good" | "back" | "refused")) {
            return (guest, state["image"].clone());
        }
        assert!(Instant::now() < deadline, "it does not end: {state}");
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// Waits until the board has stored the whole update.
fn wait_until_stored(guest: &Guest<'_>) {
    wait::until("the update is kept", RESTART_TIME_MAX, || {
        let state = guest.call("get_node_state", json!({}));
        let state = state.map_err(|error| format!("{error:?}"))?;
        match state["image"]["last_update"]["outcome"].as_str() {
            Some("waiting" | "trying") => Ok(()),
            _ => Err(state["image"].to_string()),
        }
    });
}

#[test]
#[ignore = "boots a dozen times: ./tests/run --long"]
fn power_cut_at_any_stage_of_update_loses_nothing() {
    let lab = Lab::new(ROUNDEL, "update-cut", 1);
    let bench = Bench::new(&lab);
    let node = [update::neighbour(&lab)];
    let mut guest = bench.start();
    let ids = [node[0].id.clone(), guest.id().to_owned()];
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    boot::wait_for_members(&node, &ids);
    node[0].put("kept", "here").expect("it is stored");
    for cut in CUTS_MS {
        let before = update::image(&guest)["slot"].clone();
        let updater = bench.update(&guest, &update::artefact("update"));
        wait_until_stored(&guest);
        std::thread::sleep(Duration::from_millis(cut));
        guest.cut_power();
        let (after, image) = wait_for_outcome(&bench, bench.start());
        guest = after;
        println!("power cut after {cut} ms: slot {before} before, then {image}");
        let good = image["last_update"]["outcome"] == "good";
        assert_eq!(image["slot"] != before, good, "{image}");
        assert_eq!(image["trial"], false, "{image}");
        boot::wait_for_members(&node, &ids);
        let read = || guest.get("kept").map_err(|error| format!("{error:?}"));
        let value = wait::until("the value is read", RING_TIME_MAX, read);
        assert_eq!(value, "here");
        let (code, output) = updater.recv().expect("it ends");
        assert_eq!(code == Some(0), good, "{output}");
    }
}
