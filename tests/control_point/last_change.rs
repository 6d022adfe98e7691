//! A strict third-party control point on another host follows keys and reads their past.

use std::collections::BTreeMap;

use roundel::wire::xml::Element;
use roundel_test_support::lab::Lab;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::client::{BackgroundProgram, TIMEOUT, location};
use crate::event::event_values;
use crate::link::{act, create_link, owned_ring, subscribe};

/// Returns the keys that a subscriber knows after the events in its output.
pub fn known_keys(output: &str) -> BTreeMap<String, String> {
    let mut keys = BTreeMap::<String, String>::new();
    for event in event_values(output, "LastChange") {
        let text = event.as_str().unwrap();
        assert!(text.len() < 17 * 1_024, "{}", text.len());
        for entry in &Element::parse(text.as_bytes()).unwrap().children[0].children {
            let attribute = |name| entry.attribute_text(name).unwrap().to_owned();
            match entry.name.as_str() {
                "Reset" => keys.retain(|key, _| !key.starts_with(&attribute("val"))),
                "Removed" => drop(keys.remove(&attribute("key"))),
                "Unavailable" => {}
                name => drop(keys.insert(attribute("key"), format!("{name} {}", attribute("val")))),
            }
        }
    }
    keys
}

fn wait_for_keys(client: &BackgroundProgram, expected: &[(&str, &str)]) {
    client.wait_until(&format!("the keys {expected:?}"), |output| {
        let keys = known_keys(output);
        let keys = keys.iter().map(|it| (it.0.as_str(), it.1.as_str()));
        keys.eq(expected.iter().copied())
    });
    for complaint in ["ERROR", "WARNING", "Traceback", "secret"] {
        assert!(!client.output().contains(complaint), "{}", client.output());
    }
}

#[test]
fn subscriber_follows_only_the_keys_that_it_may_read() {
    let lab = Lab::new(ROUNDEL, "cp-follow", 3);
    let nodes = owned_ring(&lab);
    let call = |method, params| drop(nodes[0].call(method, params).expect(method));
    for key in ["lamp/a", "public/a", "door/a", "secret"] {
        call("put", json!([key, 1]));
    }
    let link = subscribe(&lab, "link", &create_link(&lab, &nodes, "read", "lamp/"));
    let guest = subscribe(&lab, "guest", &location(&nodes[1]));
    wait_for_keys(&link, &[("lamp/a", "Value 1")]);
    wait_for_keys(&guest, &[("public/a", "Value 1")]);

    call("put", json!(["secret", 2]));
    call("remove", json!(["lamp/a"]));
    call("put", json!(["lamp/<b>", "on & off"]));
    call("put", json!({"key": "lamp/c", "value_base64": "AAE="}));
    call("put", json!(["lamp/d", "x".repeat(5_000)]));
    call("put", json!(["lamp/\u{1}", 1]));
    let lamps = [
        ("lamp/<b>", "Value \"on & off\""),
        ("lamp/c", "ValueBytes AAE="),
        ("lamp/d", "Changed "),
    ];
    wait_for_keys(&link, &lamps);

    call("set_published", json!(["door/", true]));
    wait_for_keys(&guest, &[("door/a", "Value 1"), ("public/a", "Value 1")]);
    call("put", json!(["door/a", 2]));
    wait_for_keys(&guest, &[("door/a", "Value 2"), ("public/a", "Value 1")]);
    call("set_published", json!(["door/", false]));
    wait_for_keys(&guest, &[("public/a", "Value 1")]);
    call("put", json!(["door/a", "secret"]));
    call("put", json!(["public/a", 3]));
    wait_for_keys(&guest, &[("public/a", "Value 3")]);

    // More than one event holds.
    for number in 0..40 {
        call("put", json!([format!("lamp/{number}"), "x".repeat(2_000)]));
    }
    let late = subscribe(&lab, "late", &create_link(&lab, &nodes, "write", "lamp/"));
    for client in [link, late] {
        client.wait_until("all keys", |output| known_keys(output).len() == 43);
    }
}

#[test]
fn link_writes_a_value_that_expires_and_reads_the_past() {
    let lab = Lab::new(ROUNDEL, "cp-past", 3);
    let nodes = owned_ring(&lab);
    for prefix in ["lamp/", "public/"] {
        let keep = json!({"prefix": prefix, "keep_s": 3_600});
        nodes[0].call("set_key_history", keep).unwrap();
    }
    let url = create_link(&lab, &nodes, "write", "lamp/");
    let client = subscribe(&lab, "link", &url);
    for value in [1, 2] {
        nodes[0].call("put", json!(["lamp/a", value])).unwrap();
    }
    wait_for_keys(&client, &[("lamp/a", "Value 2")]);
    let put = "PutWithTtl Key=lamp/a Value=6 ValueBytes= Consistency=all TtlSeconds=1";
    act(&lab, &url, put).unwrap();
    wait_for_keys(&client, &[]);

    let history = |url, key: &str, rest: &str| {
        let line = format!("GetHistory Key={key} Field= Before= {rest}");
        act(&lab, url, &line)
    };
    let list = |rest, name: &str| -> Value {
        let past = until("the past", TIMEOUT, || history(&url, "lamp/a", rest));
        serde_json::from_str(past[name].as_str().unwrap()).unwrap()
    };
    let last = list("FromMs= ToMs= Last=2 StepMs=0", "Readings");
    assert_eq!([&last[0]["value"], &last[1]["value"]], [2, 6]);
    let range = format!("FromMs={} ToMs= Last=0 StepMs=0", last[1]["time_ms"]);
    assert_eq!(list(&range, "Readings"), json!([last[1]]));
    let all = "FromMs= ToMs= Last=0 StepMs=4000000000";
    let steps = list(all, "Steps");
    assert_eq!(steps.as_array().unwrap().last().unwrap()["max"], 6.0);
    for url in [&url, &location(&nodes[1])] {
        let refused = history(url, "public/a", all).unwrap_err();
        assert!(refused.contains("upnp error: 606"), "{refused}");
    }
}
