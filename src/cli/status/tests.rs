//! Tests of the lines that `roundel status` prints.

use super::*;
use serde_json::json;

fn render(nodes: serde_json::Value, stats: serde_json::Value) -> String {
    render_in_mode("full", nodes, stats)
}

fn render_in_mode(mode: &str, nodes: serde_json::Value, stats: serde_json::Value) -> String {
    render_in_state("active", mode, nodes, stats)
}

fn render_in_state(
    state: &str,
    mode: &str,
    nodes: serde_json::Value,
    stats: serde_json::Value,
) -> String {
    let id = "ab".repeat(32);
    let node = json!({"name": "calm-heron", "version": "0.1.0", "cluster": "home", "hash": id,
        "addr": "10.0.0.1", "port": 38400, "state": state});
    let cluster = json!({"cluster": {"name": "home", "id": null, "settled": true,
        "copies": 3, "points": 128, "mode": mode, "nodes": nodes}});
    let mut all = json!({"uptime_ms": 65000, "items": 7, "handover_pending": 0,
        "under_replicated": 0, "safe_to_unplug": true, "unplug_reason": "",
        "problems": [], "store": "open"});
    for (key, value) in stats.as_object().unwrap() {
        all[key] = value.clone();
    }
    let read = |value| serde_json::from_value(value).unwrap();
    let cluster: ClusterState = serde_json::from_value(cluster).unwrap();
    let stats: NodeStats = serde_json::from_value(all).unwrap();
    let node: NodeState = read(node);
    status_lines(
        &node,
        &cluster.cluster,
        &stats,
        &FileSpace::default(),
        &Evidence::default(),
        Paint::PLAIN,
    )
    .join("\n")
}

fn node(name: &str, alive: bool) -> serde_json::Value {
    json!({"name": name, "hash": name, "addr": null, "port": null, "state": "active",
        "alive": alive, "for_ms": 3000})
}

#[test]
fn board_that_has_left_makes_no_claim_about_replicas() {
    let nodes = json!([node("a", true), node("b", true)]);
    let of = |state| render_in_state(state, "full", nodes.clone(), json!({}));
    assert!(of("active").contains("each on 2 boards"));
    let text = of("stop");
    assert!(text.contains("Replicated      not known"), "{text}");
    assert!(text.contains("Safe to unplug  yes"), "{text}");
}

#[test]
fn access_level_is_described() {
    let of_release = |access: &str, release| {
        let cluster = serde_json::from_value(json!({"access": access})).unwrap();
        super::access(&cluster, release, Paint::PLAIN)
    };
    for (access, verbs) in [("keyed", "read"), ("provisional", "read and write")] {
        let text = of_release(access, "0.2.0+583784b").unwrap();
        assert!(text.contains(&format!("LAN {verbs} all keys")), "{text}");
    }
    let of = |access| of_release(access, "0.3.0");
    assert!(of("keyed").unwrap().contains("only what is published"));
    assert!(
        of("provisional")
            .unwrap()
            .contains("can read and write keys")
    );
    assert!(of("open").unwrap().contains("can join"));
    assert_eq!(of(""), None, "an older board says nothing");
}

#[test]
fn lone_keyed_board_hints_at_a_replaced_key() {
    let present = node("a", true);
    let of = |state: &str, access: &str| {
        let node = json!({"cluster": "home", "hash": "ab", "state": state});
        let cluster = json!({"settled": true, "access": access, "nodes": [present]});
        let node = serde_json::from_value(node).unwrap();
        ring(
            &node,
            &serde_json::from_value(cluster).unwrap(),
            &Evidence::default(),
            Paint::PLAIN,
        )
    };
    for state in ["stop", "active"] {
        assert!(of(state, "keyed").contains("see `roundel key show`"));
        assert!(!of(state, "provisional").contains("key show"));
    }
    assert!(of("stop", "keyed").contains("`roundel join HOST:PORT`"));
}

#[test]
fn store_is_shown_with_its_location() {
    let of = |state: &str, medium: serde_json::Value| {
        let node = json!({"cluster": "home", "hash": "ab", "state": "active", "medium": medium});
        let stats = json!({"uptime_ms": 1, "items": 0, "under_replicated": 0,
            "safe_to_unplug": true, "store": state});
        let stats = serde_json::from_value(stats).unwrap();
        super::store(&serde_json::from_value(node).unwrap(), &stats, Paint::PLAIN)
    };
    let disk = json!({"path": "/data/store", "device": "/dev/sda1", "file_system": "ext4"});
    let text = of("open", disk.clone());
    assert_eq!(text.as_deref(), Some("on /dev/sda1 (ext4), /data/store"));
    let text = of("read-only", disk);
    assert_eq!(
        text.as_deref(),
        Some("read-only, on /dev/sda1 (ext4), /data/store")
    );
    let memory = json!({"path": "/run/r", "device": "none", "file_system": "tmpfs"});
    assert_eq!(
        of("diskless", memory).as_deref(),
        Some("diskless, in memory, /run/r")
    );
    assert_eq!(of("closed", json!(null)).as_deref(), Some("closed"));
    assert_eq!(of("open", json!(null)), None, "an older board says nothing");
}

#[test]
fn image_is_shown_with_last_update_outcome() {
    let of = |image: serde_json::Value| {
        let node = json!({"cluster": "home", "hash": "ab", "state": "active", "image": image});
        let node = serde_json::from_value(node).unwrap();
        let lines = super::image(&node, Paint::PLAIN).map(|(name, it)| format!("{name}: {it}"));
        lines.collect::<Vec<_>>()
    };
    let mut image = json!({"board": "rpi4", "version": "0.2.0", "commit": "c".repeat(40),
        "slot": "a", "trial": true});
    assert_eq!(
        of(image.clone()),
        ["Image: 0.2.0 (cccccccc) for rpi4, slot a, on trial"]
    );
    image["last_update"] = json!({"outcome": "back", "version": "0.3.0", "reason": "a panic"});
    let text = of(image)[1].clone();
    assert_eq!(
        text,
        "Last update: 0.3.0 failed and was rolled back: a panic"
    );
    assert_eq!(of(json!(null)).len(), 0, "it was not started from one");
}

#[test]
fn pairing_shows_board_count_and_fingerprint_or_note() {
    let of = |more: serde_json::Value| {
        let mut node = json!({"cluster": "home", "hash": "ab", "state": "active"});
        for (name, value) in more.as_object().unwrap() {
            node[name] = value.clone();
        }
        super::pairing(&serde_json::from_value(node).unwrap(), Paint::PLAIN)
    };
    assert_eq!(
        of(json!({"members": 3, "fingerprint": "012 345"})).as_deref(),
        Some("fingerprint 012 345, 3 boards; every board should show the same")
    );
    assert_eq!(
        of(json!({"members": 2, "fingerprint": null, "fingerprint_note": "waits for b"})),
        Some("fingerprint waits for b, 2 boards".to_owned())
    );
    assert_eq!(of(json!({"members": 3, "fingerprint": null})), None);
    assert_eq!(of(json!({})), None, "an older board says nothing");
}

#[test]
fn healthy_ring_reports_no_problems() {
    let text = render(json!([node("a", true), node("b", true)]), json!({}));
    assert!(
        text.contains("up 1 min 5 s, at http://10.0.0.1:38400"),
        "{text}"
    );
    assert!(
        text.contains("2 boards of cluster home, all present"),
        "{text}"
    );
    assert!(
        text.contains("yes: 7 keys here, each on 2 boards"),
        "{text}"
    );
    assert!(text.contains("Safe to unplug  yes"), "{text}");
    assert!(text.contains("Problems        none"), "{text}");
}

#[test]
fn single_key_is_counted_in_the_singular() {
    let nodes = json!([node("a", true), node("b", true)]);
    let text = render(nodes, json!({"items": 1, "handover_pending": 1}));
    assert!(text.contains("yes: 1 key here"), "{text}");
    assert!(text.contains("; 1 key waiting"), "{text}");
}

#[test]
fn unplug_caveat_is_shown() {
    let text = render(json!([]), json!({"unplug_caveat": "locks stop"}));
    assert!(text.contains("unplug  yes, but locks stop"), "{text}");
}

#[test]
fn partial_mode_is_labelled_as_neighbourhood() {
    let text = render_in_mode(
        "partial",
        json!([node("a", true), node("b", true)]),
        json!({}),
    );
    let near = "2 boards of cluster home (ring mode partial: only this board and its";
    assert!(text.contains(near), "{text}");
}

#[test]
fn problems_are_shown_with_their_reasons() {
    let text = render(
        json!([node("a", true), node("b", false)]),
        json!({"under_replicated": 3, "safe_to_unplug": false, "unplug_reason": "b is absent",
            "problems": ["b is absent; bring it back", "disk full"], "store": "read-only"}),
    );
    assert!(text.contains("offline: b for 3 s"), "{text}");
    assert!(
        text.contains("no: replicas are missing for 3 of 7 keys"),
        "{text}"
    );
    assert!(text.contains("no: b is absent"), "{text}");
    assert!(
        text.contains("disk full") && text.contains("read-only"),
        "{text}"
    );
}

#[test]
fn diskless_board_is_not_counted_as_replica() {
    let mut diskless = node("c", true);
    diskless["standing"] = json!("diskless");
    let nodes = json!([node("a", true), node("b", true), diskless]);
    let own = render(
        nodes.clone(),
        json!({"store": "diskless", "problems": ["No data partition."]}),
    );
    assert!(
        own.contains("no storage; each key is on 2 other boards"),
        "{own}"
    );
    assert!(own.contains("Store           diskless"), "{own}");
    assert!(own.contains("Safe to unplug  yes"), "{own}");
    let other = render(nodes, json!({}));
    assert!(other.contains("each on 2 boards"), "{other}");
}

#[test]
fn lone_board_reports_no_replication() {
    let text = render(json!([node("a", true)]), json!({}));
    assert!(text.contains("on this board only"), "{text}");
    assert!(text.contains("roundel doctor"), "{text}");
}

#[test]
fn long_line_wraps_between_words_below_its_value() {
    let line = "Problems        \x1b[31mone twö three\x1b[0m";
    assert_eq!(wrapped(line, 29), line);
    assert_eq!(
        wrapped(line, 23),
        line.replace(" three", "\n                three")
    );
}
