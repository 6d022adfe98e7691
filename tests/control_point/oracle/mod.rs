//! Differential test of etcd's API: the same calls go to Debian's etcd and to a ring of three
//! boards, and the responses, errors and events must be equal. `main.py` does the comparison.
//!
//! `ROUNDEL_SEEDS` sets the number of seeded sequences, which count up from `ROUNDEL_FIRST_SEED`.

use std::env;

use roundel_test_support::lab::{Board, Lab, ring};
use roundel_test_support::wait;

use crate::ROUNDEL;
use crate::client::{installed, script};

/// Runs the comparison on `host`. Without `endpoints` it compares two etcd servers.
fn compare(host: &Board, seeds: &str, endpoints: &[String]) {
    let seeds = env::var("ROUNDEL_SEEDS").unwrap_or_else(|_| seeds.to_owned());
    let first = env::var("ROUNDEL_FIRST_SEED").unwrap_or_else(|_| "0".to_owned());
    let (main, etcd) = (script("oracle/main.py"), installed("etcd/usr/bin/etcd"));
    let mut arguments = vec!["-B", &main, "--etcd", &etcd];
    arguments.extend(["--first", &first, "--seeds", &seeds]);
    arguments.extend(endpoints.iter().map(String::as_str));
    let output = host.output(&installed("venv/bin/python"), &arguments);
    assert!(output.contains("all sequences agree"), "{output}");
    print!("{output}");
}

#[test]
fn ring_answers_as_etcd_does() {
    let lab = Lab::in_memory(ROUNDEL, "oracle", 4);
    let nodes = ring::form(&lab, 0..3);
    let endpoints: Vec<_> = nodes.iter().map(|it| it.endpoint().to_string()).collect();
    let seeds = if wait::is_long() { "2000" } else { "20" };
    compare(lab.board(3), seeds, &endpoints);
}

#[test]
#[ignore = "takes a minute, and tests only the comparison"]
fn comparison_accepts_a_second_etcd_and_notices_each_lost_field() {
    let lab = Lab::new(ROUNDEL, "oracle-self", 1);
    compare(lab.board(0), "100", &[]);
}
