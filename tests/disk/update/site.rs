//! Two paired rings of the previous release are updated one after the other.

use std::path::Path;

use roundel_test_support::client::request;
use roundel_test_support::namespace::isolated;
use roundel_test_support::release::previous_binary;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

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

/// Waits until the only site of a ring satisfies a condition.
fn wait_for_site(ring: &Ring, is: impl Fn(&Value) -> bool) {
    ring.wait_for(0, "get_sites", json!({}), |it| is(&it["sites"][0]));
}

fn kept_names(aunt: &Ring, bucket: &str) -> Vec<String> {
    let listed = aunt.call(0, "list_objects", json!({"bucket": bucket}));
    let objects = listed["objects"].as_array().unwrap().iter();
    Vec::from_iter(objects.map(|it| it["key"].as_str().unwrap().to_owned()))
}

// Long function: the steps of one update, in their order.
#[test]
#[ignore = "builds an earlier release: ./tests/run --long"]
fn whole_copy_stays_readable_until_its_keeper_is_updated_and_is_then_converted() {
    let (previous, current) = (&*previous_binary(), Path::new(ROUNDEL));
    isolated(|| {
        let mut home = Ring::start("home", 38_400, 1, previous, STAYS_MEMBER);
        let mut aunt = Ring::start("aunt", 38_410, 1, previous, STAYS_MEMBER);
        let reach = format!("127.0.0.1:{}", aunt.address(0).port() + 80);
        let invite = json!({"name": "home", "reach": reach, "as": "aunt"});
        let invitation = aunt.call(0, "invite_site", invite)["invitation"].take();
        home.call(0, "add_site", json!({"invitation": invitation}));
        let put = |home: &Ring, bucket: &str, key: &str| {
            let file = json!({"bucket": bucket, "key": key, "text": key.repeat(9_000)});
            home.call(0, "put_object", file);
        };
        let keep = json!({"site": "home", "share": "*", "max_bytes": 10_000_000, "now": true});
        let has = |count: u64| {
            move |site: &Value| {
                let copy = &site["ring_copy"];
                copy["objects"] == count && copy["whole_at"].is_u64() && copy["running"] == false
            }
        };
        for key in ["a", "b", "c", "d"] {
            put(&home, "photos", key);
        }
        home.call(0, "put", json!({"key": "lamp", "value": "on"}));
        home.call(0, "set_site", json!({"name": "aunt", "share": "*"}));
        wait_for_site(&aunt, |site| site["offers_ring"] == true);
        aunt.call(0, "set_copy", keep.clone());
        wait_for_site(&aunt, has(4));

        home.install(0, current);
        wait_for_site(&home, |site| {
            site["encryption"]["waits_for"] == "keeper"
                && site["encryption"]["readable"][0].is_string()
        });
        put(&home, "photos", "e");
        put(&home, "diary", "f");
        aunt.call(0, "set_copy", keep);
        wait_for_site(&aunt, has(5));
        home.wait_for(0, "get_health", json!({}), |it| {
            ["site_copy_readable", "site_copy_waiting"]
                .iter()
                .all(|code| it.to_string().contains(code))
        });
        assert!(
            !aunt
                .call(0, "list_objects", json!({}))
                .to_string()
                .contains("diary")
        );

        aunt.install(0, current);
        wait_for_site(&home, |site| site["encryption"]["waits_for"] == "owner");
        wait_for_site(&aunt, has(6));
        assert_eq!(kept_names(&aunt, "home.photos"), ["a", "b", "c", "d", "e"]);
        home.call(0, "set_site", json!({"name": "aunt", "has_sheet": true}));
        wait_for_site(&home, |site| {
            site["encryption"]["readable"] == json!([]) && site["remote_ring_copy"]["held"] == false
        });
        for bucket in ["home.photos", "home.diary", "home.keys", "home.settings"] {
            let names = kept_names(&aunt, bucket);
            assert!(names.len() > 3 && names.iter().all(|it| it.starts_with(".encrypted/")));
        }
        home.call(
            0,
            "restore_copy",
            json!({"site": "aunt", "share": "photos", "to": "back"}),
        );
        wait_for_site(&home, |site| site["copies"][0]["done"] == true);
        let file = json!({"bucket": "back", "key": "e", "encoding": "text"});
        assert!(home.call(0, "get_object", file)["text"] == "e".repeat(9_000));
    });
}
