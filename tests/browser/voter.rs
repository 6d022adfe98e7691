//! The page says who decides on strong keys, and what to do when nobody can.

use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::driver::Browser;
use crate::process::{DEADLINE, Ring};

#[test]
fn voters_are_named_and_so_is_what_to_do_when_too_few_are_there() {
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
            browser.shows("#health-voters", name);
        }
        ring.board(1).kill();
        ring.board(2).kill();
        browser.shows("#health-voters", "too few of them are there");
        browser.shows("#health-wrong", "Strong keys and locks stand still");
        browser.picture("voters", Some(1_100));
    });
}

#[test]
fn the_casting_vote_warns_of_unplugging_and_a_strong_key_has_a_revision_for_a_date() {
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
        browser.shows("#health-unplug", "yes, but strong keys and locks");
        browser.shows("#items", "at revision 1");
    });
}
