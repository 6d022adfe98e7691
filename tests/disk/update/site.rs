//! Two paired rings of the previous release are updated one after the other.

use std::path::Path;

use roundel_test_support::client::request;
use roundel_test_support::namespace::isolated;
use roundel_test_support::release::previous_binary;
use roundel_test_support::wait::until;
use serde_json::json;

use super::ring::{DEADLINE, Format, Ring, STAYS_MEMBER};
use crate::ROUNDEL;

/// Pairs the rings. Each may call the other, and keeps a copy of its bucket `load`.
fn pair(home: &Ring, aunt: &Ring) {
    let reach = format!("127.0.0.1:{}", aunt.address(0).port() + 80);
    let invite = json!({"name": "home", "reach": reach, "as": "aunt"});
    let invitation = aunt.call(0, "invite_site", invite)["invitation"].take();
    home.call(0, "add_site", json!({"invitation": invitation}));
    for (ring, site) in [(home, "aunt"), (aunt, "home")] {
        let settings = json!({"name": site, "allow": "read", "share": "load"});
        ring.call(0, "set_site", settings);
    }
    for (ring, site) in [(home, "aunt"), (aunt, "home")] {
        let copy = json!({"site": site, "share": "load", "max_bytes": 10_000_000});
        ring.call(0, "set_copy", copy);
    }
}

/// Founds a council of both rings, which then needs both for each decision.
fn found_council(home: &Ring, aunt: &Ring) {
    let id = home.call(0, "found_council", json!({"as": "home"}))["id"].take();
    aunt.call(0, "join_council", json!({"site": "home", "id": id}));
    home.call(0, "move_council", json!({"admit": "aunt"}));
}

/// Asserts that a call, a file and a decision of the council cross the link from `source`, which
/// `keeper` knows as `site`.
fn assert_link_works(source: &Ring, site: &str, keeper: &Ring, step: usize) {
    let mut call = request("get_node_state", json!({}));
    call["dest"] = format!("@{site}").into();
    until(&format!("{site} answers a call"), DEADLINE, || {
        let response = keeper.client(0).post(call.to_string().as_bytes()).json();
        let is_answered = response["result"]["cluster"] == site;
        is_answered
            .then_some(())
            .ok_or_else(|| response.to_string())
    });

    let key = format!("{site}-{step}");
    let text = key.repeat(20_000);
    let file = json!({"bucket": "load", "key": key, "text": text});
    source.call(0, "put_object", file);
    let pass = json!({"site": site, "share": "load", "now": true});
    keeper.call(0, "set_copy", pass);
    let copy = json!({"bucket": format!("{site}.load"), "key": key, "encoding": "text"});
    assert!(keeper.call(0, "get_object", copy)["text"] == text);

    let decision = source.call(0, "put_entry", json!({"key": key, "value": step}));
    assert_eq!(decision["signers"], 2, "{decision}");
    let entry = keeper.call(0, "get_entry", json!({"key": key}));
    assert_eq!(entry["value"], step);
}

#[test]
#[ignore = "builds an earlier release: ./tests/run --long"]
fn link_works_while_either_ring_is_updated() {
    let (previous, current) = (&*previous_binary(), Path::new(ROUNDEL));
    isolated(|| {
        let mut home = Ring::start("home", 38_400, 3, previous, STAYS_MEMBER);
        let mut aunt = Ring::start("aunt", 38_410, 1, previous, STAYS_MEMBER);
        home.raise_to(Format::Files);
        aunt.raise_to(Format::Files);
        pair(&home, &aunt);
        found_council(&home, &aunt);
        let mut step = 0;
        let mut check = |what: &str, home: &Ring, aunt: &Ring| {
            step += 1;
            println!("step {step}: {what}");
            assert_link_works(home, "home", aunt, step);
            assert_link_works(aunt, "aunt", home, step);
        };
        check("both rings have the previous release", &home, &aunt);

        aunt.install(0, current);
        check("the inviting ring is updated", &home, &aunt);
        aunt.install(0, previous);
        for at in 0..home.size() {
            home.install(at, current);
            check("a board of the other ring is updated", &home, &aunt);
        }
        home.wait_for_format(Format::History);
        home.wait_for_no_release_problem(&[]);
        aunt.install(0, current);
        check("both rings are updated", &home, &aunt);
    });
}
