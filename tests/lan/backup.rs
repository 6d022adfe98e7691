//! Backups made from another host, also while most boards are off.

use std::fs;
use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use serde_json::json;

use crate::ROUNDEL;
use crate::keys::give_key;

#[test]
fn a_backup_from_another_host_is_whole_and_outlasts_an_export_of_one_board() {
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
        let words = [&["export", "--all", &file, "--node", &at], more].concat();
        lab.board(3).output(ROUNDEL, &words)
    };
    let said = export(&[]);
    assert!(said.contains("add --key FILE"), "{said}");
    let said = export(&["--key", &key]);
    assert!(said.contains("1 items and 1 definitions"), "{said}");
    let whole = fs::read_to_string(&file).unwrap();
    assert!(whole.contains("secret-topic"), "{said}");

    nodes[1].kill();
    nodes[2].kill();
    let said = export(&["--key", &key]);
    assert!(said.contains("the old file is kept"), "{said}");
    assert_eq!(fs::read_to_string(&file).unwrap(), whole);
}
