//! The page lists the voters for strong keys, and explains what to do when they have no quorum.

use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::process::{DEADLINE, Ring};
use roundel_test_support::browser::Browser;

#[test]
fn page_lists_voters_and_reports_lost_quorum() {
    exclusive(|| {
        let names = ["attic", "cellar", "roof"];
        let mut ring = Ring::of(&names);
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        until("a strong key", DEADLINE, || {
            let put = ring
                .board(0)
                .call("put", json!({"key": "strong/a", "value": 1}));
            put.map_err(|error| error.to_string())
        });
        for name in names {
            browser.wait_for_text("#health-voters", name);
        }
        ring.board(1).kill();
        ring.board(2).kill();
        browser.wait_for_text("#health-voters", "too few are online");
        browser.wait_for_text("#health-wrong", "Strong keys and locks are unavailable");
        browser.capture_page("voters", Some(1_100));
    });
}

#[test]
fn casting_voter_warns_of_unplugging_and_strong_key_shows_its_time() {
    exclusive(|| {
        let mut ring = Ring::of(&["attic", "cellar"]);
        let casting = until("a casting vote", DEADLINE, || {
            let put = json!({"key": "strong/a", "value": 1});
            ring.board(0)
                .call("put", put)
                .map_err(|it| it.to_string())?;
            let warns = |at: &usize| {
                let stats = ring.board(*at).call("get_node_stats", json!({}));
                stats.is_ok_and(|stats| stats["unplug_caveat"].is_string())
            };
            (0..2).find(warns).ok_or("neither warns".to_owned())
        });
        let browser = Browser::start();
        browser.open(&ring.board(casting).page());
        browser.wait_for_text("#health-unplug", "yes, but strong keys and locks");
        browser.go("data");
        let written = "document.querySelector('#items [data-head=Written]').innerText";
        browser.wait("a time", &format!(r"/^\d\d:\d\d:\d\d/.test({written})"));
    });
}
