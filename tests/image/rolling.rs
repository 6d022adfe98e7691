//! A rolling update of a ring of guests, one board at a time.

use std::fs;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use roundel::security::identity::Signer;
use roundel::wire::update::{HEAD_BYTES, Signed};
use roundel_test_support::lab::Lab;
use roundel_test_support::{process, wait};
use serde_json::{Value, json};

use crate::boot::{self, Dhcp};
use crate::guest::Guest;
use crate::update::assert_slot;
use crate::{ROUNDEL, update};

/// Deadline for both boards to receive the update, reboot, and stay in the ring for a minute.
const ROLL_TIME_MAX: Duration = Duration::from_secs(900);

/// The commit that the update claims. It must be new, because boards that already run it are
/// skipped.
const COMMIT: &str = "1111111111111111111111111111111111111111";

/// Builds a signed update from the image's own root, labelled with `COMMIT`.
pub fn next_update(lab: &Lab) -> PathBuf {
    let change = format!("sed -i 's/^COMMIT=.*/COMMIT={COMMIT}/' etc/roundel-release");
    let path = update::variant(lab, "next", &change);
    let bytes = fs::read(&path).expect("it was written");
    let mut signed = Signed::parse(&bytes).expect("it is an update");
    signed.update.commit = COMMIT.to_owned();
    signed.signature = update::signing_key().sign(signed.update.emit().as_bytes());
    fs::write(&path, [&signed.emit(), &bytes[HEAD_BYTES..]].concat()).expect("there is room");
    path
}

/// Returns the guest's image state, or null if it does not respond.
fn image(guest: &Guest<'_>) -> Value {
    let state = guest.call("get_node_state", json!({}));
    state.unwrap_or_default()["image"].clone()
}

/// Starts `roundel update --rolling` on another host. The channel yields its exit code and output.
fn start_rolling_update(lab: &Lab, guest: &Guest<'_>) -> Receiver<(Option<i32>, String)> {
    let (to, next) = (guest.endpoint().to_string(), next_update(lab));
    let owner = lab.board(0).spawn_agent();
    let (done, result) = mpsc::channel();
    std::thread::spawn(move || {
        let run = move || {
            process::command(ROUNDEL)
                .args(["update", "--rolling", "--node", &to, "--key"])
                .arg(update::artefact("cluster.key"))
                .arg(next)
                .output()
        };
        let output = owner.run(run).expect("the program was built");
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text).into_owned();
        let _ = done.send((output.status.code(), text));
    });
    result
}

/// Powers a guest on again if it has rebooted, and asserts that the other one is running and not on
/// trial.
fn power_on_again<'a>(
    guests: &mut [Guest<'a>; 2],
    number: usize,
    start: &impl Fn(usize) -> Guest<'a>,
) {
    if !guests[number].has_exited() {
        return;
    }
    let other = image(&guests[1 - number]);
    assert_eq!(
        other["trial"], false,
        "the other runs, and is good: {other}"
    );
    println!("board {number} restarts");
    guests[number].cut_power();
    guests[number] = start(number);
    guests[number].wait_ready();
}

#[test]
#[ignore = "boots two machines twice: ./tests/run --long"]
fn rolling_update_reboots_one_board_at_a_time() {
    let lab = Lab::new(ROUNDEL, "rolling", 1);
    let _dhcp = Dhcp::start(&lab);
    let cards = [0, 1].map(|number| boot::write_card(&lab, &update::artefact("img.zst"), number));
    let start = |number: usize| boot::power_on(&lab, number, &cards[number]);
    let mut guests = [start(0), start(1)];
    guests.iter_mut().for_each(|guest| {
        guest.wait_ready();
    });
    wait::until("two guests are one ring", boot::RING_TIME_MAX, || {
        let state = guests[0].call("get_cluster_state", json!({}));
        let nodes = state.unwrap_or_default()["cluster"]["nodes"].clone();
        match nodes.as_array().map(Vec::len) {
            Some(2) => Ok(()),
            _ => Err(nodes.to_string()),
        }
    });
    let stored = guests[1].shell("roundel put kept here 2>&1 | tail -n 1");
    assert!(stored.contains("stored"), "{stored}");

    let result = start_rolling_update(&lab, &guests[0]);
    let began = Instant::now();
    let (code, text) = loop {
        (0..2).for_each(|number| power_on_again(&mut guests, number, &start));
        if let Ok(result) = result.try_recv() {
            break result;
        }
        assert!(began.elapsed() < ROLL_TIME_MAX, "it does not end");
        std::thread::sleep(Duration::from_millis(500));
    };
    println!("exit {code:?} after {:.0?}: {text}", began.elapsed());
    assert_eq!(code, Some(0), "{text}");
    for guest in &guests {
        let image = image(guest);
        assert_slot(&image, "b", false);
        assert_eq!(guest.get("kept").expect("it is there"), "here");
    }
}
