//! One ring keeps the whole of another. Buckets appear, vanish and are renamed while boards
//! restart. Then the source is attacked and burns, and a new ring gets everything back.
//!
//! The limit has room for each content once, so the copy ends only if nothing counts twice.

use std::collections::BTreeMap;

use bytes::Bytes;
use roundel_offsite::{Cipher, CopyKey, Domain, Name, Root, Span};
use serde_json::{Value, json};

use crate::client::{http, insist, rpc, until};
use crate::executor::now;
use crate::line;
use crate::world::{add_ring, any_board, boards, pause, random};

const HOME: usize = 0;
const KEEPER: usize = 1;
const NEW_HOME: usize = 2;
const ROUNDS: usize = 6;
const FILE_BYTES: usize = 60_000;
/// The key files, pages and roots of all buckets and rounds. With the rest of the margin, this is
/// less than a bucket's files.
const INVENTORY_BYTES: usize = 60_000;
/// More than a hello of an earlier release can list.
const MANY_BUCKETS: usize = 18;

/// The content of each file, by bucket and key.
type Files = BTreeMap<String, BTreeMap<String, Bytes>>;

/// The source's files, and the number of contents that it has ever had.
#[derive(Default)]
struct Source {
    files: Files,
    contents: usize,
    /// The key on the recovery sheet.
    key: String,
}

impl Source {
    async fn put(&mut self, bucket: &str, key: &str, content: Bytes) {
        let line = format!("PUT /files/{bucket}/{key}");
        until(&line, async || http(HOME, &line, content.clone()).await).await;
        let files = self.files.entry(bucket.into()).or_default();
        files.insert(key.into(), content);
    }

    async fn add(&mut self, bucket: &str, keys: &[&str]) {
        for key in keys {
            self.contents += 1;
            let content = format!("{:06}", self.contents).repeat(FILE_BYTES / 6);
            self.put(bucket, key, content.into()).await;
        }
    }

    async fn remove(&mut self, bucket: &str) -> BTreeMap<String, Bytes> {
        let files = self.files.remove(bucket).unwrap();
        for key in files.keys() {
            insist(HOME, "remove_object", json!({"bucket": bucket, "key": key})).await;
        }
        rpc(HOME, "remove_bucket", &json!([bucket])).await;
        files
    }

    async fn change(&mut self, round: usize) {
        let others = Vec::from_iter(
            self.files
                .keys()
                .filter(|it| it.starts_with("new"))
                .cloned(),
        );
        let (new, old) = (
            format!("new{round}"),
            others.get(random(0..others.len() + 1)),
        );
        match (old, random(0..3)) {
            (None, _) => self.add(&new, &["a", "b", "c"]).await,
            (Some(old), 0) => drop(self.remove(old).await),
            (Some(old), kind) => {
                let (bucket, folder) = if kind == 1 {
                    (&new, "")
                } else {
                    (old, "moved/")
                };
                for (key, content) in self.remove(old).await {
                    self.put(bucket, &format!("{folder}{key}"), content).await;
                }
            }
        }
    }

    /// Shares the ring, and confirms its sheet.
    async fn share(&mut self, params: Value) {
        insist(HOME, "set_site", params).await;
        let sheet = insist(HOME, "get_copy_key", json!({"site": "site1"})).await;
        self.key = sheet["key"].as_str().unwrap().to_owned();
        insist(
            HOME,
            "set_site",
            json!({"name": "site1", "has_sheet": true}),
        )
        .await;
    }

    /// Reads the keeper's copy. Of an encrypted bucket, it returns the files of all its roots.
    async fn read_copy(&self) -> Option<Files> {
        let (cipher, mut all) = (
            Cipher::new(&CopyKey::parse(&self.key)?),
            read(KEEPER, "site0.").await?,
        );
        for objects in all.values_mut() {
            let mut files = objects.clone();
            files.retain(|key, _| Name::parse(key).is_none());
            for (key, sealed) in &*objects {
                let Some(Name::Root(id)) = Name::parse(key) else {
                    continue;
                };
                for page in Root::open(&cipher, id, sealed).unwrap().pages {
                    for entry in page
                        .open(&cipher, objects.get(&page.name().to_string())?)
                        .unwrap()
                    {
                        let (stored, span) = (
                            objects.get(&entry.object_key(&cipher, page.tag))?,
                            Span::whole(entry.size),
                        );
                        let content = cipher.decrypt(Domain::File, entry.content?, &span, stored);
                        files.insert(entry.name, content.unwrap().into());
                    }
                }
            }
            *objects = files;
        }
        Some(all)
    }

    fn keep(&self, flag: &str) -> Value {
        json!({"site": "site0", "share": "*", flag: true,
            "max_bytes": self.contents * FILE_BYTES + FILE_BYTES * 3 / 4 + INVENTORY_BYTES})
    }
}

/// Reads the buckets of a ring whose names begin with a prefix, without it.
async fn read(ring: usize, prefix: &str) -> Option<Files> {
    let (listed, mut all) = (rpc(ring, "list_objects", &json!({})).await?, Files::new());
    for bucket in listed["buckets"]
        .as_array()?
        .iter()
        .filter_map(|it| it["name"].as_str())
    {
        let name = bucket
            .strip_prefix(prefix)
            .filter(|it| !["settings", "keys", "strong-keys"].contains(it));
        let Some(name) = name.filter(|it| !it.ends_with(".old")) else {
            continue;
        };
        let page = rpc(ring, "list_objects", &json!({"bucket": bucket})).await?;
        for key in page["objects"]
            .as_array()?
            .iter()
            .filter_map(|it| it["key"].as_str())
        {
            let content = http(ring, &format!("GET /files/{bucket}/{key}"), Bytes::new()).await?;
            all.entry(name.into())
                .or_default()
                .insert(key.into(), content);
        }
    }
    Some(all)
}

/// Waits until a ring's only site satisfies a condition, and returns it.
async fn site(ring: usize, what: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
    until(what, async || {
        let site = rpc(ring, "get_sites", &json!({})).await?["sites"][0].take();
        is_reached(&site).then_some(site)
    })
    .await
}

fn is_complete(copy: &Value) -> bool {
    copy["whole_at"].is_u64() && copy["problem"].is_null() && copy["running"] == false
}

async fn codes(ring: usize) -> Vec<String> {
    let health = insist(ring, "get_health", json!({})).await;
    let codes = health["alerts"].as_array().unwrap().iter();
    let codes = codes.map(|it| it["code"].as_str().unwrap().to_owned());
    codes.filter(|it| it.starts_with("site_")).collect()
}

/// Accepts every hold until the copy equals the source.
async fn converge(source: &Source) {
    until("the copy equals its source", async || {
        rpc(KEEPER, "set_copy", &source.keep("now")).await;
        pause(25_000..30_000).await;
        let copy = site(KEEPER, "a copy", |_| true).await["ring_copy"].take();
        if copy["held"] == true {
            rpc(KEEPER, "set_copy", &source.keep("accept_removals")).await;
            pause(25_000..30_000).await;
        }
        (is_complete(&copy) && source.read_copy().await? == source.files).then_some(())
    })
    .await;
}

async fn set_up() -> Source {
    for _ in [HOME, KEEPER] {
        add_ring(random(1..3)).await;
    }
    line::pair(HOME, KEEPER).await;
    let mut source = Source::default();
    source.add("photos", &["1", "2", "3", "4"]).await;
    source
}

pub async fn run() {
    let mut source = set_up().await;
    if random(0..2) == 0 {
        insist(
            HOME,
            "set_site",
            json!({"name": "site1", "share": "photos"}),
        )
        .await;
        insist(
            KEEPER,
            "set_copy",
            json!({"site": "site0", "share": "photos", "max_bytes": 1 << 30}),
        )
        .await;
        site(KEEPER, "a single copy", |it| is_complete(&it["copies"][0])).await;
    } else {
        for number in 0..MANY_BUCKETS {
            source
                .put(&format!("small{number}"), "file", "text".into())
                .await;
        }
    }
    insist(
        HOME,
        "set_history",
        json!({"bucket": "photos", "keep_s": 86_400}),
    )
    .await;
    insist(
        HOME,
        "set_timer",
        json!({"name": "tick", "method": "echo", "at": "07:30"}),
    )
    .await;
    for key in ["lamp", "strong/door"] {
        insist(HOME, "put", json!({"key": key, "value": "on"})).await;
    }
    put_special_keys().await;
    source.share(json!({"name": "site1", "share": "*"})).await;
    insist(KEEPER, "set_copy", source.keep("now")).await;
    for round in 0..ROUNDS {
        source.change(round).await;
        insist(HOME, "put", json!({"key": "lamp", "value": "on"})).await;
        if round == 2 {
            // A bucket that was shared by its name is converted, while boards restart.
            let again = json!({"name": "site1", "unshare": "photos", "share": "photos"});
            insist(HOME, "set_site", again).await;
        }
        insist(KEEPER, "set_copy", source.keep("now")).await;
        pause(0..20_000).await;
        any_board(random(0..2)).await.restart().await;
    }
    converge(&source).await;
    let copies = site(KEEPER, "the parts", |_| true).await["copies"].take();
    assert!(
        copies
            .as_array()
            .unwrap()
            .iter()
            .all(|it| it["part"] == true),
        "{copies}"
    );
    attack_and_burn(source).await;
}

async fn attack_and_burn(mut source: Source) {
    let kept = until("the objects", async || read(KEEPER, "site0.").await).await;
    let mut names = kept.values().flat_map(BTreeMap::keys);
    assert!(
        names.all(|it| Name::parse(it).is_some()),
        "a file is not encrypted"
    );

    let mut originals = source.files.clone();
    source.add("photos", &["1", "2", "3", "4", "added"]).await;
    let added = source.files["photos"]["added"].clone();
    originals
        .get_mut("photos")
        .unwrap()
        .insert("added".into(), added);
    insist(KEEPER, "set_copy", source.keep("now")).await;
    let is_held = |it: &Value| {
        it["held_parts"] == json!(["photos"]) && it["lacking"] == 0 && it["running"] == false
    };
    site(HOME, "the hold", |it| is_held(&it["remote_ring_copy"])).await;
    // A board without the link learns of it within 15 s.
    pause(20_000..20_001).await;
    assert_eq!(codes(HOME).await, ["site_copy_held"]);
    boards(HOME).into_iter().for_each(|it| it.kill());
    restore(&originals, &source.key).await;
}

async fn put_special_keys() {
    let expiring = json!({"key": "strong/guest", "value": "1234", "ttl_s": 23 * 86_400});
    insist(HOME, "put", expiring).await;
    insist(HOME, "put", json!({"key": "colour", "value": "red"})).await;
    insist(HOME, "add_count", json!({"key": "bell", "by": 17})).await;
}

/// The new ring has counted the bell once, and chosen another colour.
async fn check_special_keys(restore: &Value) {
    let get = async |key: &str| insist(NEW_HOME, "get", json!({"key": key})).await["value"].take();
    assert_eq!(get("strong/guest").await, "1234");
    assert_eq!(
        [get("bell").await, get("colour").await],
        [json!(18), json!("blue")]
    );
    assert_eq!(restore["skipped_keys"], json!(["colour"]), "{restore}");
    let line = format!(
        "GET /files/{}keys/colour",
        restore["report"].as_str().unwrap()
    );
    let skipped = until(&line, async || http(NEW_HOME, &line, Bytes::new()).await).await;
    assert_eq!(skipped, "\"red\"");
}

async fn restore(originals: &Files, key: &str) {
    add_ring(random(1..3)).await;
    insist(NEW_HOME, "add_count", json!({"key": "bell"})).await;
    insist(NEW_HOME, "put", json!({"key": "colour", "value": "blue"})).await;
    let invitation = line::invite(NEW_HOME, KEEPER).await;
    insist(
        KEEPER,
        "add_site",
        json!({"invitation": invitation, "name": "site0"}),
    )
    .await;
    site(NEW_HOME, "the earlier copy", |it| {
        it["remote_ring_copy"]["earlier_ring"] == true
    })
    .await;
    until("the advice", async || {
        (codes(NEW_HOME).await == ["site_copy_earlier"]).then_some(())
    })
    .await;
    let share = json!({"name": "site1", "share": "*"});
    assert_eq!(
        rpc(NEW_HOME, "set_site", &share).await,
        None,
        "it would replace the copy"
    );
    let mut restore = json!({"site": "site1", "share": "*"});
    assert_eq!(
        rpc(NEW_HOME, "restore_copy", &restore).await,
        None,
        "the owner must choose"
    );
    restore["before_change"] = true.into();
    let unlock = |secret: &str| json!({"site": "site1", "secret": secret});
    assert_eq!(
        rpc(NEW_HOME, "unlock_copy", &unlock(&"0".repeat(32))).await,
        None
    );
    assert_eq!(
        rpc(NEW_HOME, "restore_copy", &restore).await,
        None,
        "it has no key"
    );
    insist(NEW_HOME, "unlock_copy", unlock(key)).await;
    insist(NEW_HOME, "restore_copy", restore).await;
    pause(0..3_000).await;
    any_board(random(KEEPER..NEW_HOME + 1))
        .await
        .restart()
        .await;
    let done = site(NEW_HOME, "the restore", |it| {
        it["ring_restore"]["done"] == true
    })
    .await;
    assert!(
        done["shares_ring"] == true && done["ring_restore"]["missing"] == 0,
        "{done}"
    );
    let mut files = until("the files", async || read(NEW_HOME, "").await).await;
    assert!(files.remove("restore-report").is_some() && files == *originals);
    check_special_keys(&done["ring_restore"]).await;
    check_settings_and_next_copy(key).await;
}

async fn check_settings_and_next_copy(key: &str) {
    for key in ["lamp", "strong/door"] {
        let item = insist(NEW_HOME, "get", json!({"key": key})).await;
        assert!(item.to_string().contains("\"on\""), "{item}");
    }
    let program = insist(NEW_HOME, "get_program", json!({})).await;
    assert!(program["timers"][0]["paused"] == true, "{program}");
    let history = insist(NEW_HOME, "get_history", json!({"bucket": "photos"})).await;
    assert!(
        history.to_string().contains("\"keep_s\":86400"),
        "{history}"
    );

    until("a new file", async || {
        http(NEW_HOME, "PUT /files/later/file", "text".into()).await
    })
    .await;
    until("the copy resumes", async || {
        pause(5_000..6_000).await;
        let key = key.to_owned();
        let copy = Source {
            key,
            ..Source::default()
        }
        .read_copy()
        .await?;
        copy.get("later")?.get("file").cloned()
    })
    .await;
}

pub async fn run_left_out() {
    let mut source = set_up().await;
    source.add("diary", &["secret"]).await;
    insist(HOME, "put", json!({"key": "lamp", "value": "on"})).await;
    let share = |left_out: &str| {
        json!({"name": "site1", "share": "*", "rate_kib": 8,
            "leave_out": [left_out, "keys:"]})
    };
    assert_eq!(
        rpc(HOME, "set_site", &share("dairy")).await,
        None,
        "a typo is refused"
    );
    source.share(share("diary")).await;
    insist(KEEPER, "set_copy", source.keep("now")).await;
    let copy = site(HOME, "the time left", |it| {
        it["remote_ring_copy"]["left_s"].is_u64()
    })
    .await["remote_ring_copy"]
        .take();
    assert_eq!(
        copy["left_s"],
        copy["lacking_bytes"].as_u64().unwrap().div_ceil(8 * 1_024)
    );
    assert_eq!(
        copy["limited_by"],
        "the rate of 8 KiB/s in your settings of site1"
    );
    insist(HOME, "set_site", json!({"name": "site1", "rate_kib": 0})).await;
    let diary = source.files.remove("diary").unwrap();
    converge(&source).await;
    let by_name = json!({"site": "site0", "share": "diary", "max_bytes": 1 << 20});
    assert_eq!(rpc(KEEPER, "set_copy", &by_name).await, None);
    let kept = insist(KEEPER, "list_objects", json!({})).await.to_string();
    assert!(!kept.contains("diary") && !kept.contains("keys"), "{kept}");
    assert_eq!(
        insist(HOME, "get_sites", json!({})).await["only_at_home"],
        json!(["diary"])
    );
    copy_what_is_left_out(&source).await;
    leave_out_later(&mut source, diary).await;
    restore_at_full_speed(&mut source).await;
}

/// A copy in a bucket that has files is marked, and does not travel. The owner is told so.
async fn copy_what_is_left_out(source: &Source) {
    let copy = json!({"bucket": "diary", "key": "secret", "to": "photos/secret"});
    insist(HOME, "copy_object", copy).await;
    insist(HOME, "set_site", json!({"name": "site1", "unshare": "*"})).await;
    insist(HOME, "set_site", json!({"name": "site1", "share": "*"})).await;
    converge(source).await;
    let at_home = insist(HOME, "get_sites", json!({})).await["files_only_at_home"].take();
    assert_eq!(at_home, json!({"photos": 1}));
    insist(
        HOME,
        "remove_object",
        json!({"bucket": "photos", "key": "secret"}),
    )
    .await;
}

/// What is left out later stays until the keeper accepts that, and is not shared by its restore.
async fn leave_out_later(source: &mut Source, diary: BTreeMap<String, Bytes>) {
    insist(
        HOME,
        "set_site",
        json!({"name": "site1", "share": "diary", "unshare": "photos"}),
    )
    .await;
    site(KEEPER, "the hold", |it| {
        it["ring_copy"]["held_parts"] == json!(["photos"])
    })
    .await;
    assert_eq!(
        source.read_copy().await.unwrap()["photos"],
        source.files["photos"]
    );
    site(HOME, "its report", |it| {
        it["remote_copies"].to_string().contains("\"held\":true")
    })
    .await;
    let restore = json!({"site": "site1", "share": "*", "before_change": true});
    insist(HOME, "restore_copy", restore).await;
    let done = site(HOME, "the restore", |it| it["ring_restore"]["done"] == true).await;
    assert_eq!(
        done["left_out"],
        json!(["keys:", "photos", "photos-restored"])
    );
    source.files = Files::from([("diary".to_owned(), diary)]);
    converge(source).await;
    site(HOME, "no hold", |it| {
        it["remote_ring_copy"]["held"] == false
    })
    .await;
    assert!(codes(HOME).await.is_empty() && codes(KEEPER).await.is_empty());
}

/// Both rings share something, so both have the default rate, at which this file takes 24 s.
async fn restore_at_full_speed(source: &mut Source) {
    insist(KEEPER, "set_site", json!({"name": "site0", "share": "*"})).await;
    source.contents += 100;
    let film = vec![7; 100 * FILE_BYTES];
    source.put("film", "file", film.into()).await;
    let is_slow = |it: &Value| {
        let cause = it["remote_ring_copy"]["limited_by"].to_string();
        cause.contains("the default rate of 256 KiB/s")
    };
    insist(KEEPER, "set_copy", source.keep("now")).await;
    site(HOME, "the default rate", is_slow).await;
    converge(source).await;
    let restore = json!({"site": "site1", "share": "film", "to": "back"});
    let began = now();
    insist(HOME, "restore_copy", restore).await;
    let is_done =
        |it: &Value| it["copies"][0]["bucket"] == "back" && it["copies"][0]["done"] == true;
    site(HOME, "the restore", is_done).await;
    assert!(
        now().since(began).as_secs() < 10,
        "{:?}",
        now().since(began)
    );
}
