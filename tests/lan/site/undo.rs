//! Malware with the backup program's key destroys a restic repository and fills the ring. The owner
//! gets it back from the history, and after a fire from the history of the off-site copy.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use nix::sched::{CloneFlags, unshare};
use roundel_test_support::inbox::Inbox;
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::router::Internet;
use serde_json::json;

use super::home::{COPY_BYTES_MAX, File, Home};
use crate::ROUNDEL;

const ATTACK: &str = "
    rclone copy ring:backup loot
    for round in $(seq 12); do
        find loot -type f -exec sh -c 'head -c 5000 /dev/urandom >\"$0\"' {} \\;
        rclone copy --ignore-times loot ring:backup
    done
    rclone delete ring:backup/snapshots";
const FILL: &str = "
    rclone delete ring:backup
    head -c 4000000 /dev/urandom >junk
    for number in $(seq 40); do rclone copyto junk ring:backup/junk/$number 2>error || break; done
    grep 'status code: 507' error";
const CHECK: &str = "
    export RESTIC_REPOSITORY=s3:$S3/backup
    restic --no-cache --no-lock check --read-data
    test $(restic --no-cache --no-lock list snapshots | wc -l) = 3
    rm -rf restored
    restic --no-cache --no-lock restore latest --target restored
    diff -r papers restored/papers";

/// Gives a board a store with room for some 30 MB of files, mounted for its thread only.
fn use_small_disk(lab: &Lab, board: usize) {
    let store = lab.directory().join(format!("data{}/store", board + 1));
    fs::create_dir_all(&store).unwrap();
    lab.board(board).agent().run(move || {
        unshare(CloneFlags::CLONE_NEWNS).expect("root may make namespaces");
        let script = "mount --make-rprivate / && mount -t tmpfs -o size=440m tmpfs \"$0\"";
        let status = Command::new("sh").args(["-c", script]).arg(store).status();
        assert!(status.unwrap().success());
    });
}

/// Runs a command of the owner on the laptop.
fn command(home: &Home, arguments: &str) -> String {
    let (node, key) = (
        home.nodes[0].endpoint(),
        home.laptop_path("../data1/cluster.key"),
    );
    home.shell(&format!(
        "'{ROUNDEL}' {arguments} --node {node} --key '{}' 2>&1",
        key.display()
    ))
}

/// Returns the files of the repository before the attack.
fn back_up_and_attack(home: &Home, aunt: &Home) -> Vec<File> {
    command(home, "history --default --keep 30d");
    home.shell(
        "export RESTIC_REPOSITORY=s3:$S3/backup
         restic init
         mkdir papers
         for day in 1 2 3; do head -c 900000 /dev/urandom >papers/$day; restic backup papers; done",
    );
    aunt.keep(home, "backup");
    aunt.wait_for_equal_copy(home, "backup");
    let pass = |flag: &str| {
        let params = json!({"site": "home", "share": "backup", "max_bytes": COPY_BYTES_MAX,
            flag: true, "now": true});
        aunt.call("set_copy", params);
    };
    pass("history");
    let backup = home.files("backup");

    home.shell("sleep 3");
    let stolen = home.call("make_s3_key", json!(["write"]));
    home.shell_with_key(&stolen, ATTACK);
    // The aunt accepts the change without asking.
    pass("now");
    aunt.wait_for_copy("home", "backup", |copy| {
        copy["held"] == true && copy["running"] == false
    });
    pass("accept_removals");
    aunt.wait_for_equal_copy(home, "backup");
    aunt.wait_for_problem(&["home.backup were replaced or removed", "site restore"]);
    home.shell_with_key(&stolen, FILL);
    backup
}

#[test]
fn stolen_key_destroys_neither_the_backup_nor_its_copy() {
    let internet = Internet::new(ROUNDEL, "site-undo");
    let labs = [
        Home::lab("site-undo-home", 2),
        Home::lab("site-undo-aunt", 1),
    ];
    (0..2).for_each(|board| use_small_disk(&labs[0], board));
    let mut home = Home::start(&internet, &labs[0], "home", 1);
    let aunt = Home::start(&internet, &labs[1], "aunt", 2);
    home.forward_site_port();
    home.pair(&aunt);
    home.set_rate(&aunt, 100_000);
    let (host, address) = (home.laptop, home.laptop.address());
    let inbox = Inbox::serve(
        host.agent()
            .run(move || TcpListener::bind((address, 0)).unwrap()),
    );
    home.call("add_notification", json!({"url": inbox.url, "after_s": 2}));

    let backup = back_up_and_attack(&home, &aunt);
    // The pass would follow within an hour.
    home.call("set_history", json!({"bucket": "backup", "now": true}));
    let message = inbox.expect_later("problem", "roundel undo ring:backup --as-of ");
    let time = message
        .split("--as-of ")
        .nth(1)
        .unwrap()
        .split('`')
        .next()
        .unwrap();
    println!(
        "{message}\n{}",
        command(&home, "undo ring:backup --remove-new --yes")
    );
    assert_eq!(home.files("backup"), backup);
    home.shell(CHECK);

    home.replace_ring(3);
    home.pair(&aunt);
    home.set_rate(&aunt, 100_000);
    home.wait_for_problem(&["a copy of your earlier ring", "site restore"]);
    // A time before the copy's history, which the next command corrects.
    command(&home, "site restore aunt backup --as-of 3d --no-wait");
    let output = command(&home, &format!("site restore aunt backup --as-of {time}"));
    assert!(output.contains("as the copy was at"), "{output}");
    assert_eq!(home.files("backup"), backup);
    home.shell(CHECK);
    command(
        &home,
        &format!("site restore aunt backup --as-of {time} --prefix keys/ --to part"),
    );
    assert_eq!(home.files("part").len(), 1);
    command(&home, "site restore aunt backup --old");
    assert!(home.files("backup.old").len() >= backup.len());
}
