//! Two rings that were used apart are plugged together.

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;

use crate::ROUNDEL;
use crate::joining::{TIMEOUT, join_ring, shell, wait_status};
use crate::third_party::upnp_client;

/// Makes the following commands use a ring's repository in this bucket.
fn restic(bucket: &str, password: &str) -> String {
    format!(
        "eval \"$(roundel key s3)\"; export RESTIC_PASSWORD={password} \
         RESTIC_REPOSITORY=s3:$AWS_ENDPOINT_URL/{bucket} RESTIC_CACHE_DIR=$(mktemp -d -p .);"
    )
}

#[test]
fn two_rings_with_a_restic_repository_of_one_name_become_one_with_both() {
    let lab = Lab::new(ROUNDEL, "two-backups", 5);
    lab.partition(&[&[0, 1], &[2, 3, 4]]);
    let mut nodes = ring::form(&lab, 0..2);
    nodes.extend(ring::form(&lab, 2..4));
    for (board, name, bytes) in [(0, "real", 3_000_000), (2, "trial", 700_000)] {
        let script = format!(
            "mkdir {name}; head -c {bytes} /dev/urandom >{name}/file; \
             roundel put strong/who '\"{name}\"'; \
             {} restic init; restic backup {name}",
            restic("laptop", name)
        );
        shell(&lab, board, &script).unwrap();
    }
    lab.heal();
    wait_status(&lab, 2, "roundel key import");
    nodes.truncate(2);
    let import = "roundel key export ring.key --data data1; \
                  for it in data3 data4; do roundel key import ring.key --data $it; done";
    shell(&lab, 0, import).unwrap();
    nodes.extend([2, 3].map(|board| Node::start(&lab, board)));
    ring::wait_for_ring(&nodes, TIMEOUT);

    let report = wait_status(
        &lab,
        1,
        "a second folder laptop, which is now called laptop-",
    );
    let (_, renamed) = report.split_once("now called ").unwrap();
    let (renamed, _) = renamed.split_once(". ").unwrap();
    let check = |board, bucket: &str, name: &str| {
        let script = format!(
            "{} restic check --read-data --no-lock; \
             restic dump --no-lock latest /{name}/file | cmp - {name}/file",
            restic(bucket, name)
        );
        wait::until(bucket, TIMEOUT, || shell(&lab, board, &script));
    };
    check(1, "laptop", "real");
    check(3, renamed, "trial");
    let value = wait::until("the strong key", TIMEOUT, || {
        shell(&lab, 3, "roundel get strong/who")
    });
    assert!(value.contains("real"), "{value}");

    for node in &nodes {
        let script = format!(
            "'{}' call-action http://{}/description.xml urn:roundel-org:service:Cluster:1/GetNodes",
            upnp_client(),
            node.endpoint()
        );
        let output = shell(&lab, 4, &script).unwrap();
        assert!(nodes.iter().all(|it| output.contains(&it.id)), "{output}");
    }
    shell(&lab, 2, "roundel check --dismiss renamed").unwrap();
    wait_status(&lab, 0, "Problems        none");
    // Until then, the old name was refused on the boards that have joined.
    check(3, "laptop", "real");
}

#[test]
fn trial_board_that_removed_its_copy_of_a_bucket_removes_nothing_at_home() {
    let lab = Lab::new(ROUNDEL, "removed-copy", 2);
    let home = Node::start(&lab, 0);
    home.call("confirm_cluster", serde_json::json!({})).unwrap();
    let copy = "mkdir -p photos; for it in $(seq 20); do echo $it >photos/$it.jpg; done; \
                roundel cp -r photos ring:photos; roundel put lamp 1";
    shell(&lab, 0, copy).unwrap();
    lab.partition(&[&[0], &[1]]);
    let trial = Node::start(&lab, 1);
    let script = format!("{copy}; roundel rm -r --yes ring:photos; roundel remove lamp");
    shell(&lab, 1, &script).unwrap();
    lab.heal();
    join_ring(&lab, &trial, 0);
    let nodes = [home, trial];
    ring::wait_for_ring(&nodes, TIMEOUT);
    for board in [0, 1] {
        wait_status(&lab, board, "Replicated      yes");
        let script = format!(
            "roundel cp -r ring:photos back{board}; diff -r photos back{board}; roundel get lamp"
        );
        shell(&lab, board, &script).unwrap();
    }
}
