//! The recipes in docs/operating/home-automation.md work against a keyed board, from another host.

use std::fs;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;

use crate::ROUNDEL;
use crate::client::{installed, script};

#[test]
fn recipes_in_the_manual_work() {
    let lab = Lab::new(ROUNDEL, "cp-recipe", 2);
    let data = lab.directory().join("data1");
    let key_file = data.join("cluster.key");
    fs::create_dir_all(data).unwrap();
    fs::write(&key_file, format!("roundel-key-1 0 {}\n", "01".repeat(32))).unwrap();
    let node = Node::start(&lab, 0);
    let output = lab.board(1).output(
        &installed("venv/bin/python"),
        &[
            &script("recipe.py"),
            &node.endpoint().to_string(),
            key_file.to_str().unwrap(),
            ROUNDEL,
            &installed("promtool/usr/bin/promtool"),
        ],
    );
    assert!(output.contains("all recipes work"), "{output}");
}
