//! Backups taken from another host, including while most boards are offline.

use std::fs;
use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use serde_json::json;

use crate::ROUNDEL;
use crate::keys::give_key;

#[test]
fn remote_backup_is_complete_and_not_overwritten_by_partial_export() {
    let lab = Lab::new(ROUNDEL, "backup", 4);
    (0..3).for_each(|board| give_key(&lab, board, 7));
    let mut nodes: Vec<_> = (0..3).map(|board| Node::start(&lab, board)).collect();
    ring::wait_for_ring(&nodes, Duration::from_secs(30));
    ring::wait_until_settled(&nodes);
    nodes[0].put("lamp", "on").unwrap();
    let device = json!({"name": "phone", "url": "http://192.0.2.1/secret-topic"});
    nodes[0].call("set_device", device).unwrap();

    let path = |name| lab.directory().join(name).to_str().unwrap().to_owned();
    let (file, key) = (path("backup.jsonl"), path("data1/cluster.key"));
    let at = nodes[0].endpoint().to_string();
    let export = |more: &[&str]| {
        let arguments = [&["export", "--all", &file, "--node", &at], more].concat();
        lab.board(3).output(ROUNDEL, &arguments)
    };
    let output = export(&[]);
    assert!(output.contains("add --key FILE"), "{output}");
    let output = export(&["--key", &key]);
    assert!(output.contains("1 item and 1 definition"), "{output}");
    let backup = fs::read_to_string(&file).unwrap();
    assert!(backup.contains("secret-topic"), "{output}");

    nodes[1].kill();
    nodes[2].kill();
    let output = export(&["--key", &key]);
    assert!(output.contains("the old file was kept"), "{output}");
    assert_eq!(fs::read_to_string(&file).unwrap(), backup);
}
