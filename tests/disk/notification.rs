//! Tests that no notification reports a failed disk as resolved before it is repaired.

use std::net::TcpListener;
use std::time::Duration;

use nix::sys::signal::Signal::SIGKILL;
use roundel_test_support::inbox::Inbox;
use roundel_test_support::lab::{Lab, node};
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::{poll, until_true};

use crate::ROUNDEL;
use crate::house::{GRACE_TIME, House, TIME_MAX};

#[test]
#[ignore = "waits until a board is removed: ./tests/run --long"]
fn dead_disk_is_not_resolved_by_the_removal_of_its_identity() {
    isolated(|| {
        let lab = Lab::new(ROUNDEL, "dead-disk", 5);
        let mut house = House::new(&lab, 3, node::binary(ROUNDEL).as_ref(), "01");
        until_true("a healthy ring", TIME_MAX, || {
            house
                .boards()
                .all(|at| house.status(at)["safe_to_unplug"] == true)
        });
        let address = house.laptop().address();
        let listen = move || TcpListener::bind((address, 0)).unwrap();
        let inbox = Inbox::serve(house.laptop().agent().run(listen));
        house.command(&format!("notify add {} --after 2s", inbox.url));
        house.machines[2].disk.turn_read_only();
        house.command("put lamp on");
        inbox.expect_later("problem", "has failed");
        let resolved = || {
            poll(GRACE_TIME * 2, Duration::from_secs(1), || {
                let mut texts = inbox.take_texts().into_iter();
                texts
                    .find(|text| {
                        text.contains("Resolved: The disk") || text.contains("Resolved: shed")
                    })
                    .ok_or(())
            })
        };
        assert_eq!(resolved(), Err(()));
        assert_eq!(house.status(0)["replicated"], "no");
        house.power_off(2, SIGKILL);
        assert_eq!(resolved(), Err(()));
    });
}
