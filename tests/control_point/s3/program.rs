//! restic, rclone and s3cmd, set up as `docs/operating/connect-s3-programs.md` describes.

use roundel_test_support::lab::ring;
use roundel_test_support::wait;

use super::site::{Site, TIMEOUT};

/// Creates the folder `tree`, with an empty file, unusual names and a file of many blocks.
const MAKE_TREE: &str = "
    mkdir -p 'tree/a+b (1)' tree/Ünï/deep
    : >tree/empty
    echo one >'tree/a+b (1)/100% & <more>.txt'
    echo two >'tree/Ünï/deep/a=b?c#d'
    head -c 70000 /dev/urandom >tree/medium
    head -c 17000000 /dev/urandom >tree/large
";

fn restic(commands: &str) -> String {
    let repository = "RESTIC_REPOSITORY=\"s3:$AWS_ENDPOINT_URL/backup\"";
    format!("export {repository} RESTIC_PASSWORD=secret\n{commands}")
}

#[test]
fn restic_backs_up_restores_and_prunes_while_a_board_is_killed() {
    let lab = Site::lab("s3-restic");
    let mut site = Site::start(&lab, "");
    site.run(MAKE_TREE);
    site.run(&restic("restic init\nrestic backup tree"));

    site.run("rm tree/large\nhead -c 60000000 /dev/urandom >tree/new");
    let before = site.block_bytes(2);
    let mut backup = site.spawn(&restic("restic backup tree"));
    wait::until_true("the second backup writes blocks", TIMEOUT, || {
        site.block_bytes(2) > before + 2_000_000 || !backup.is_running()
    });
    site.nodes[2].kill();
    assert!(backup.is_running(), "too early: {}", backup.log());
    site.finish(backup);
    site.run(&restic(
        "restic restore latest --target first\ndiff -r tree first/tree",
    ));

    // The board that missed the backup returns, and one that has it is lost.
    site.restart(2);
    ring::wait_for_ring(&site.nodes, ring::SETTLE_TIMEOUT);
    let output = site.run(&restic("restic forget --keep-last 1 --prune"));
    assert!(output.contains("remove 1 snapshots"), "{output}");
    site.nodes[1].kill();
    let output = site.run(&restic(
        "restic check --read-data
         restic restore latest --target second
         diff -r tree second/tree",
    ));
    assert!(output.contains("no errors were found"), "{output}");
}

#[test]
fn rclone_and_s3cmd_sync_copy_and_remove_a_tree() {
    let lab = Site::lab("s3-sync");
    let site = Site::start(&lab, "");
    site.run(MAKE_TREE);
    check_rclone(&site);
    check_s3cmd(&site);
}

fn check_rclone(site: &Site) {
    // Without retries, which would hide a request that fails.
    let run = |commands: &str| {
        site.run(&format!(
            "export RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1\n{commands}"
        ))
    };
    run(
        "rclone config create nas s3 provider=Other env_auth=true endpoint=\"$AWS_ENDPOINT_URL\"
         rclone sync tree nas:photos/tree
         rclone check tree nas:photos/tree
         rclone copy nas:photos/tree from-rclone
         diff -r tree from-rclone",
    );
    let changes = run("rclone sync -v tree nas:photos/tree 2>&1");
    assert!(changes.contains("nothing to transfer"), "{changes}");

    // A stream is a multipart upload, a move is a copy, and a new time replaces the metadata.
    run("cat tree/large | rclone rcat nas:photos/stream
         rclone moveto nas:photos/stream 'nas:photos/Ünï/a+b (1)'
         rclone cat 'nas:photos/Ünï/a+b (1)' | cmp - tree/large
         rclone touch --timestamp 2020-02-03T04:05:06 nas:photos/tree/medium");
    assert_eq!(run("rclone lsf nas:photos"), "tree/\nÜnï/\n");
    let listed = run("rclone lsl nas:photos/tree/medium");
    assert!(listed.contains("70000 2020-02-03 04:05:06"), "{listed}");
    run("curl -fsS \"$(rclone link --expire 1h nas:photos/tree/medium)\" | cmp - tree/medium");
    assert_eq!(run("rclone purge nas:photos\nrclone lsf nas:"), "");
}

fn check_s3cmd(site: &Site) {
    let run = |commands: &str| site.run(commands);
    run("host=${AWS_ENDPOINT_URL#https://}
         printf '[default]\\nhost_base = %s\\nhost_bucket = %s\\nuse_https = True\\n' \
             \"$host\" \"$host\" >~/.s3cfg
         s3cmd mb s3://papers
         s3cmd sync tree s3://papers/
         mkdir from-s3cmd
         s3cmd sync s3://papers/tree/ from-s3cmd/
         diff -r tree from-s3cmd");
    let changes = run("s3cmd sync tree s3://papers/ 2>&1");
    assert!(!changes.contains("upload:"), "{changes}");

    run("s3cmd cp s3://papers/tree/large s3://papers/copy
         s3cmd mv s3://papers/copy 's3://papers/a+b (1)'
         s3cmd get 's3://papers/a+b (1)' - | cmp - tree/large");
    let listed = run("s3cmd ls s3://papers");
    let names = listed
        .lines()
        .filter_map(|line| line.split("s3://papers/").nth(1));
    assert_eq!(names.collect::<Vec<_>>(), ["tree/", "a+b (1)"], "{listed}");
    let info = run("s3cmd info s3://papers/tree/medium");
    assert!(info.contains("File size: 70000"), "{info}");
    run("s3cmd del --recursive --force s3://papers\ns3cmd rb s3://papers");
    assert_eq!(run("s3cmd ls"), "");
}
