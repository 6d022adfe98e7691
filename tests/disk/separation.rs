//! Boards that are removed by hand and come back, and a join under a running backup.

use std::time::Duration;

use nix::sys::signal::Signal::SIGTERM;
use roundel_test_support::lab::{Lab, node};
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::poll;

use crate::ROUNDEL;
use crate::house::{House, TIME_MAX, shell};

const HOME: usize = 0;
const DESK: usize = 1;
const LAPTOP: usize = 2;

#[track_caller]
fn eventually<T>(check: impl FnMut() -> Result<T, String>) -> T {
    poll(TIME_MAX / 2, Duration::from_millis(500), check).unwrap()
}

/// Runs `roundel` on a board until it succeeds.
#[track_caller]
fn run(house: &House, at: usize, arguments: &str) -> String {
    eventually(|| house.try_command(at, arguments))
}

#[track_caller]
fn wait_for_status(house: &House, at: usize, text: &str) -> String {
    eventually(|| {
        let status = house.try_command(at, "status || true")?;
        let status = Vec::from_iter(status.split_whitespace()).join(" ");
        status.contains(text).then(|| status.clone()).ok_or(status)
    })
}

fn on_laptop(house: &House, script: &str) -> Result<String, String> {
    shell(house.laptop(), house.lab.directory(), script)
}

/// Creates an S3 key, and returns the settings of restic for the bucket `laptop` of that board.
fn restic_settings(house: &House, at: usize, name: &str) -> String {
    let key = run(house, at, &format!("key s3 --name {name} 2>/dev/null"));
    let address = house.lab.board(at).address();
    format!(
        "{key}\nexport RESTIC_PASSWORD={name} RESTIC_REPOSITORY=s3:http://{address}:38400/laptop\n"
    )
}

/// Stores files and keys, and returns two tokens.
fn fill(house: &House) -> [String; 2] {
    wait_for_status(house, HOME, "2 boards");
    on_laptop(
        house,
        "mkdir photos; for it in 1 2 3; do echo old >photos/$it; done; echo new >edited",
    )
    .unwrap();
    for arguments in [
        "cp -r photos ring:photos",
        "put lamp 1",
        "put strong/mode 1",
    ] {
        run(house, HOME, arguments);
    }
    let tokens = ["phone", "guest"].map(|it| {
        let made = run(
            house,
            HOME,
            &format!(r#"call create_token '{{"name":"{it}","scope":"write"}}'"#),
        );
        let made: serde_json::Value = serde_json::from_str(&made).expect(&made);
        made["token"].as_str().expect("a token").to_owned()
    });
    wait_for_status(house, HOME, "Safe to unplug yes");

    tokens
}

/// Lets each board remove the other, and change what both had.
fn use_apart(house: &mut House) {
    house.power_off(DESK, SIGTERM);
    house.lab.partition(&[&[HOME, LAPTOP], &[DESK]]);
    house.power_on(DESK);
    for arguments in [
        "nodes --forget cellar",
        "cp edited ring:photos/1",
        "put strong/mode 2",
        r#"call revoke_token '["phone"]'"#,
    ] {
        run(house, HOME, arguments);
    }
    for arguments in [
        "nodes --forget attic",
        "rm -r --yes ring:photos",
        "remove lamp",
        "put strong/mode 3",
        r#"call revoke_token '["guest"]'"#,
        "cp edited ring:papers/letter",
    ] {
        run(house, DESK, arguments);
    }
    restic_settings(house, DESK, "trial");
}

#[test]
fn ring_that_accepts_keeps_its_files_values_and_revocations() {
    isolated(|| {
        let lab = Lab::new(ROUNDEL, "separation", 3);
        let mut house = House::new(&lab, 2, node::binary(ROUNDEL).as_ref(), "01");
        let tokens = fill(&house);
        use_apart(&mut house);

        house.power_off(DESK, SIGTERM);
        lab.heal();
        house.power_on(DESK);
        wait_for_status(&house, DESK, "so this one takes no writes");
        let refused = house.try_command(DESK, "put lamp 5").unwrap_err();
        assert!(refused.contains("choose Accept"), "{refused}");
        let status = wait_for_status(&house, HOME, "in another ring");
        assert!(
            status.contains(r#"stop: "guest", "trial"."#) && !status.contains("cable"),
            "{status}"
        );
        run(&house, HOME, "put meanwhile 1");

        run(&house, HOME, "key accept cellar");
        for at in [HOME, DESK] {
            wait_for_status(&house, at, "each on 2 boards");
            for (arguments, expected) in [
                ("cp ring:photos/1 -", "new"),
                ("cp ring:photos/3 -", "old"),
                ("cp ring:papers/letter -", "new"),
                ("get lamp", "1"),
                ("get strong/mode", "2"),
            ] {
                assert_eq!(run(&house, at, arguments).trim(), expected, "{arguments}");
            }
            let keys = run(&house, at, "call list_s3_keys");
            assert!(!keys.contains("trial"), "{keys}");
            for token in &tokens {
                let address = lab.board(at).address();
                let put = format!(
                    "curl -s -o /dev/null -w '%{{http_code}}' -T edited \
                     -H 'Authorization: Bearer {token}' http://{address}:38400/files/photos/4"
                );
                assert_eq!(on_laptop(&house, &put).unwrap(), "401");
            }
        }
    });
}

#[test]
fn backup_that_runs_while_its_bucket_is_renamed_fails_and_leaves_the_other_whole() {
    isolated(|| {
        let lab = Lab::new(ROUNDEL, "separation", 3);
        lab.partition(&[&[HOME], &[DESK, LAPTOP]]);
        let mut house = House::new(&lab, 2, node::binary(ROUNDEL).as_ref(), "01");
        let larger = restic_settings(&house, DESK, "larger");
        let fill = "head -c 60M /dev/urandom >large; head -c 40M /dev/urandom >small";
        on_laptop(
            &house,
            &format!("{larger}{fill}; restic init; restic backup large"),
        )
        .unwrap();
        house.power_off(DESK, SIGTERM);
        lab.heal();

        let running = restic_settings(&house, HOME, "running");
        on_laptop(&house, &format!("{running}restic init")).unwrap();
        let backup =
            format!("{running}timeout 40 restic backup --pack-size 4 --limit-upload 2000 small");
        let (laptop, directory) = (house.laptop(), lab.directory());
        let result = std::thread::scope(|scope| {
            let backup = scope.spawn(|| shell(laptop, directory, &backup));
            run(&house, HOME, "ls -r ring:laptop/locks/ | grep locks");
            house.power_on(DESK);
            backup.join().unwrap()
        });
        let error = result.unwrap_err();
        assert!(
            error.contains("your bucket is called laptop-attic"),
            "{error}"
        );
        let check =
            "restic check --read-data; restic dump latest large | cmp - large; restic snapshots";
        let text = on_laptop(&house, &format!("{larger}{check}")).unwrap();
        assert!(
            text.contains("1 snapshots") && !text.contains("additional files"),
            "{text}"
        );
    });
}
