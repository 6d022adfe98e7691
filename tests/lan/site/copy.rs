//! The life of an off-site backup: copying, pruning, a mass removal, and a restore after a fire.

use roundel_test_support::inbox::Inbox;
use roundel_test_support::lab::router::Internet;
use serde_json::{Value, json};
use std::net::TcpListener;

use super::home::{File, Home};
use crate::ROUNDEL;

const KEYS: &str = "keys:garage/";

#[test]
fn restic_backup_is_copied_to_another_home_and_restored_to_a_new_ring() {
    let internet = Internet::new(ROUNDEL, "site-copy");
    let labs = ["site-copy-home", "site-copy-aunt"].map(|test| Home::lab(test, 2));
    let mut home = Home::start(&internet, &labs[0], "home", 1);
    let aunt = Home::start(&internet, &labs[1], "aunt", 2);
    home.forward_site_port();
    home.pair(&aunt);
    home.set_rate(&aunt, 100_000);

    copy_backup(&home, &aunt);
    prune_backup(&home, &aunt);
    refuse_writes(&aunt);
    hold_mass_removal(&home, &aunt);
    let items = copy_keys(&home, &aunt);

    let backup = home.files("backup");
    home.replace_ring(3);
    home.pair(&aunt);
    home.set_rate(&aunt, 100_000);
    for share in ["backup", KEYS] {
        home.call("restore_copy", json!({"site": "aunt", "share": share}));
        home.wait_for_copy("aunt", share, |copy| copy["done"] == true);
    }
    assert_eq!(home.files("backup"), backup);
    let output = home.shell(
        "restic -r s3:$S3/backup --no-cache check --read-data
         restic -r s3:$S3/backup --no-cache restore latest --target restored
         diff -r papers restored/papers",
    );
    assert!(output.contains("no errors were found"), "{output}");
    assert_eq!(scan(&home), items);
    let counted = home.call("add_count", json!({"key": "garage/openings"}));
    assert_eq!(counted["value"], 8);
    // The new ring was empty when it was linked, which must not have emptied the copy.
    assert_eq!(aunt.files("home.backup"), backup);
}

fn copy_backup(home: &Home, aunt: &Home) {
    home.shell(
        "mkdir papers scratch
         head -c 4000000 /dev/urandom >papers/scan
         echo 'to do' >papers/list
         head -c 500000 /dev/urandom >scratch/draft
         export RESTIC_REPOSITORY=s3:$S3/backup
         restic init
         restic backup papers
         restic backup scratch
         rclone copy ring:backup repository",
    );
    assert_eq!(aunt.keep(home, "backup"), "home.backup");
    aunt.wait_for_equal_copy(home, "backup");
    // Neither laptop reaches the other ring, so rclone compares with a download of the source.
    let output = aunt.shell(&format!(
        "restic -r s3:$S3/home.backup --no-cache --no-lock check --read-data
         rclone check --download '{}' ring:home.backup",
        home.laptop_path("repository").display()
    ));
    assert!(output.contains("no errors were found"), "{output}");
    home.wait_for_site("aunt", |site| {
        let copy = &site["remote_copies"][0];
        copy["share"] == "backup" && copy["whole_at"].is_u64()
    });
}

fn prune_backup(home: &Home, aunt: &Home) {
    let mut removed = home.files("backup");
    home.shell("restic -r s3:$S3/backup forget --prune latest");
    let kept = home.files("backup");
    removed.retain(|file| !kept.contains(file));
    let is_draft = |file: &File| file.key.starts_with("data/") && file.size > 500_000;
    assert!(removed.iter().any(is_draft), "{removed:?}");

    let pass = json!({"site": "home", "share": "backup", "now": true});
    aunt.call("set_copy", pass);
    aunt.wait_for_equal_copy(home, "backup");
    assert_eq!(old_files(aunt, "home.backup.old"), removed);
    let output = aunt.shell("restic -r s3:$S3/home.backup --no-cache --no-lock check --read-data");
    assert!(output.contains("no errors were found"), "{output}");
}

/// Returns the files of a bucket of old files, without their dated folders.
fn old_files(aunt: &Home, bucket: &str) -> Vec<File> {
    let mut files = aunt.files(bucket);
    for file in &mut files {
        let (folder, key) = file.key.split_once('/').expect("the file is in a folder");
        assert!(folder.starts_with("20"), "{folder} starts with no date");
        file.key = key.to_owned();
    }
    files.sort();
    files
}

/// Tries to change both buckets of the copy, as the owner and with an S3 key.
fn refuse_writes(aunt: &Home) {
    let own = json!({"bucket": "own", "key": "note", "text": "mine"});
    aunt.call("put_object", own);
    for bucket in ["home.backup", "home.backup.old"] {
        let before = aunt.files(bucket);
        let key = &before[0].key;
        let target = format!("{bucket}/new");
        for (method, params) in [
            (
                "put_object",
                json!({"bucket": bucket, "key": "new", "text": "x"}),
            ),
            (
                "put_object",
                json!({"bucket": bucket, "key": key, "text": "x"}),
            ),
            (
                "copy_object",
                json!({"bucket": "own", "key": "note", "to": target}),
            ),
            ("remove_object", json!({"bucket": bucket, "key": key})),
        ] {
            let error = aunt.try_call(method, params).expect_err(method);
            let reason = error["data"]["reason"].as_str().unwrap();
            assert!(reason.contains("copy"), "{method}: {error}");
        }
        // The first upload shows that the key may write elsewhere.
        aunt.shell(&format!(
            "echo x >small
             rclone copyto small ring:own/small
             rclone copyto small ring:{bucket}/new && exit 1
             rclone copyto --s3-upload-cutoff 0 small ring:{bucket}/new && exit 1
             rclone deletefile 'ring:{bucket}/{key}' && exit 1
             true"
        ));
        assert_eq!(aunt.files(bucket), before);
    }
}

fn hold_mass_removal(home: &Home, aunt: &Home) {
    for key in ["a", "b", "c", "d"] {
        let photo = json!({"bucket": "photos", "key": key, "text": key.repeat(10_000)});
        home.call("put_object", photo);
    }
    aunt.keep(home, "photos");
    aunt.wait_for_equal_copy(home, "photos");
    let photos = home.files("photos");
    for key in ["a", "b", "c"] {
        home.call("remove_object", json!({"bucket": "photos", "key": key}));
    }
    let start_pass = |flag: &str| {
        let params = json!({"site": "home", "share": "photos", flag: true});
        aunt.call("set_copy", params)
    };
    let inboxes = [home, aunt].map(|site| {
        let (host, address) = (site.nodes[0].board(), site.nodes[0].board().address());
        let inbox = Inbox::serve(
            host.agent()
                .run(move || TcpListener::bind((address, 0)).unwrap()),
        );
        site.call("add_notification", json!({"url": inbox.url, "after_s": 2}));
        inbox
    });
    let expect = |event, text| inboxes.iter().for_each(|it| drop(it.expect(event, text)));
    start_pass("now");
    aunt.wait_for_copy("home", "photos", |copy| {
        copy["held"] == true && copy["running"] == false
    });
    aunt.wait_for_problem(&["site keep home", "--accept-removals"]);
    assert_eq!(aunt.files("home.photos"), photos);
    assert_eq!(aunt.files("home.photos.old"), []);

    expect("problem", "has removed or replaced 3 files");
    start_pass("accept_removals");
    expect("resolved", "is held");
    aunt.wait_for_equal_copy(home, "photos");
    aunt.wait_for_copy("home", "photos", |copy| copy["held"] == false);
    assert_eq!(old_files(aunt, "home.photos.old"), photos[..3]);
}

/// Copies a prefix of keys, and returns the items in it.
fn copy_keys(home: &Home, aunt: &Home) -> Vec<Value> {
    let state = json!({"door": "open", "cars": ["van", null, 1.5]});
    home.call("put", json!({"key": "garage/state", "value": state}));
    home.call(
        "put",
        json!({"key": "garage/photo", "value_base64": "AAEC/w=="}),
    );
    home.call("add_count", json!({"key": "garage/openings", "by": 7}));
    let items = scan(home);
    assert_eq!(items.len(), 3, "{items:?}");
    home.call("put", json!({"key": "garden", "value": "not shared"}));
    let bucket = aunt.keep(home, KEYS);
    aunt.wait_for_copy("home", KEYS, |copy| copy["whole_at"].is_u64());
    assert_eq!(aunt.files(&bucket).len(), 3);
    assert_eq!(scan(aunt), [Value::Null; 0]);
    items
}

/// Returns all items of a ring, without their versions.
fn scan(home: &Home) -> Vec<Value> {
    let page = home.call("scan_items", json!({}));
    let mut items = page["items"].as_array().unwrap().clone();
    for item in &mut items {
        item.as_object_mut().unwrap().remove("version");
    }
    items
}

#[test]
#[ignore = "runs restic 60 times: ./tests/run --long"]
fn thirty_restic_backups_with_pruning_cause_no_hold() {
    let internet = Internet::new(ROUNDEL, "site-prune");
    let (lab, aunt_lab) = (
        Home::lab("site-prune-home", 1),
        Home::lab("site-prune-aunt", 1),
    );
    let home = Home::start(&internet, &lab, "home", 1);
    let aunt = Home::start(&internet, &aunt_lab, "aunt", 2);
    home.forward_site_port();
    home.pair(&aunt);
    home.set_rate(&aunt, 100_000);
    home.shell(
        "mkdir files; for n in $(seq 0 9); do head -c 200000 /dev/urandom >files/$n; done
        restic -r s3:$S3/backup init",
    );
    for night in 0..30 {
        home.shell(&format!(
            "head -c 200000 /dev/urandom >files/$(({night} % 10))
            restic -r s3:$S3/backup backup files
            restic -r s3:$S3/backup forget --keep-last 3 --prune"
        ));
        aunt.keep(&home, "backup");
        aunt.wait_for_equal_copy(&home, "backup");
    }
    aunt.shell("restic -r s3:$S3/home.backup check --read-data --no-lock");
}

/// The second ring stands for the provider.
#[test]
fn recipe_copies_a_backup_to_a_rented_bucket_and_keeps_what_is_removed() {
    let manual = include_str!("../../../docs/operating/off-site-copy.md");
    let mut blocks = manual
        .split("```")
        .filter_map(|it| it.strip_prefix("text\n"));
    let recipe = blocks.find(|it| it.starts_with("rclone")).unwrap();
    let internet = Internet::new(ROUNDEL, "site-rented");
    let labs = ["site-rented-home", "site-rented-far"].map(|test| Home::lab(test, 1));
    let home = Home::start(&internet, &labs[0], "home", 1);
    let provider = Home::start(&internet, &labs[1], "provider", 2);
    let std::net::SocketAddr::V4(board) = provider.nodes[0].endpoint() else {
        panic!("the lab prefers IPv4");
    };
    provider.router.forward(board);
    let (key, url) = (
        provider.call("make_s3_key", json!(["write"])),
        format!("http://{}:{}", provider.router.address(), board.port()),
    );
    let (access, secret) = (&key["access_key"], &key["secret_key"]);
    home.shell(&format!(
        "rclone config create rented s3 provider=Other endpoint={url} access_key_id={access} \
             secret_access_key={secret}
         mkdir papers; head -c 300000 /dev/urandom >papers/scan; echo one >papers/list
         export RESTIC_REPOSITORY=s3:$S3/laptop
         restic init; restic backup papers
         {recipe}
         echo two >papers/list; restic backup papers; restic forget --keep-last 1 --prune
         {recipe}
         rclone lsf -R rented:my-backups/removed | grep 'laptop/snapshots/.'
         export AWS_ACCESS_KEY_ID={access} AWS_SECRET_ACCESS_KEY={secret}
         export RESTIC_REPOSITORY=s3:{url}/my-backups/laptop
         restic --no-cache check --read-data; restic --no-cache restore latest --target restored
         diff -r papers restored/papers"
    ));
}
