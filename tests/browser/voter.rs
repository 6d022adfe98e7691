//! The page says who decides on strong keys, and what to do when nobody can.

use serde_json::json;

use crate::driver::Browser;
use crate::namespace::alone;
use crate::process::{Ring, until};

#[test]
fn voters_are_named_and_so_is_what_to_do_when_too_few_are_there() {
    alone(|| {
        let names = ["attic", "cellar", "roof"];
        let mut ring = Ring::of(&names);
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        until("a strong key", || {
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
