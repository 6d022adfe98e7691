//! A ring whose release is older than the previous one cannot be updated board by board.

use std::path::Path;
use std::time::Duration;

use roundel_test_support::namespace::isolated;
use roundel_test_support::release::too_old_binary;
use roundel_test_support::wait::poll;
use serde_json::json;

use super::load::Load;
use super::ring::{Format, Ring, STAYS_MEMBER};
use crate::ROUNDEL;

const REPORT_TIME_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Checks that board 0 reports both other boards as too old.
fn check_report(ring: &Ring) -> Result<(), String> {
    poll(REPORT_TIME_MAX, POLL_INTERVAL, || {
        let health = ring.client(0).call("get_health", json!({}));
        let health = health.map_err(|error| error.to_string())?;
        let alerts = health["alerts"].as_array().into_iter().flatten();
        let problems = Vec::from_iter(alerts.filter(|it| it["code"] == "release_too_old"));
        let report = json!(problems).to_string();
        match [1, 2].iter().all(|&at| report.contains(&ring.name(at))) {
            true => Ok(()),
            false => Err(format!("release_too_old does not name both: {report}")),
        }
    })
}

/// Checks that board 0 neither reads from the other boards nor writes to them, while they go on.
fn check_separation(ring: &Ring) -> Result<(), String> {
    ring.call(1, "put", json!({"key": "meanwhile", "value": true}));
    let calls = [
        ("get", json!({"key": "meanwhile"})),
        ("put", json!({"key": "refused", "value": true})),
        ("put", json!({"key": "strong/refused", "value": true})),
    ];
    for (method, params) in calls {
        if let Ok(result) = ring.client(0).call(method, params) {
            return Err(format!("the updated board serves a {method}: {result}"));
        }
    }
    Ok(())
}

fn assert_has_write_of_old_boards(ring: &Ring) {
    for at in 0..ring.size() {
        let item = ring.call(at, "get", json!({"key": "meanwhile"}));
        assert_eq!(item["value"], true);
    }
}

#[test]
#[ignore = "builds an earlier release: ./tests/run --long"]
fn single_updated_board_refuses_the_ring_and_a_joint_update_keeps_all_data() {
    let (old, current) = (&*too_old_binary(), Path::new(ROUNDEL));
    isolated(|| {
        let mut ring = Ring::start("home", 38_400, 3, old, STAYS_MEMBER);
        ring.raise_to(Format::Files);
        let load = Load::start(&ring, Format::Files);
        load.assert_each_board_serves(&ring);

        ring.stop(0);
        ring.resume(0, current);
        // These are asserted last, so that a failure does not hide whether the data is safe.
        let refusal = [check_report(&ring), check_separation(&ring)];

        ring.stop(0);
        ring.resume(0, old);
        ring.wait_until_complete();
        ring.wait_for_format(Format::Files);
        load.assert_each_board_serves(&ring);
        let acknowledged = load.finish();
        acknowledged.assert_readable(&ring);
        assert_has_write_of_old_boards(&ring);
        println!("the ring is whole after the rollback");

        (0..ring.size()).for_each(|at| ring.stop(at));
        (0..ring.size()).for_each(|at| ring.resume(at, current));
        ring.wait_until_complete();
        ring.wait_for_format(Format::History);
        ring.wait_for_no_release_problem(&[]);
        acknowledged.assert_readable(&ring);
        assert_has_write_of_old_boards(&ring);
        Load::start(&ring, Format::History).assert_each_board_serves(&ring);
        println!("the ring is whole after the joint update");

        assert_eq!(refusal, [Ok(()), Ok(())]);
    });
}
