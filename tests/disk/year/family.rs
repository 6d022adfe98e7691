//! The programs that use the ring: a phone, a sensor and restic. Each remembers what the ring has
//! acknowledged.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use roundel_test_support::client::Client;
use roundel_test_support::lab::Board;
use serde_json::Value;

use crate::house::{House, shell};

/// A photo is one block, and large enough to be a file of its own on the disk.
const PHOTO_BYTES: usize = 70_000;
const PHOTO_INTERVAL: Duration = Duration::from_millis(1_500);
const COUNT_INTERVAL: Duration = Duration::from_millis(300);

pub struct Family {
    pub directory: PathBuf,
    /// The numbers of the photos, and when they were acknowledged.
    photos: Mutex<Vec<(u64, Instant)>>,
    pub counts_acknowledged: AtomicU64,
    pub counts_sent: AtomicU64,
    pub has_drive: AtomicBool,
    pub is_over: AtomicBool,
    addresses: Arc<Mutex<Vec<Ipv4Addr>>>,
    key: (String, String),
    hook: String,
}

pub fn photo(number: u64) -> Vec<u8> {
    let mut content = vec![0; PHOTO_BYTES];
    StdRng::seed_from_u64(number).fill_bytes(&mut content);
    content[..13].copy_from_slice(format!("photo {number:07}").as_bytes());
    content
}

/// Returns the shell commands that give restic a bucket, with a key from `roundel key s3 --json`.
pub fn restic_environment(key: &(String, String), board: Ipv4Addr, bucket: &str) -> String {
    format!(
        "export AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY={} RESTIC_PASSWORD=secret \
         RESTIC_REPOSITORY=s3:http://{board}:38400/{bucket}\n",
        key.0, key.1
    )
}

pub fn make_s3_key(house: &House) -> (String, String) {
    let key: Value = serde_json::from_str(&house.command("key s3 --json 2>/dev/null")).unwrap();
    let text = |name: &str| key[name].as_str().unwrap().to_owned();
    (text("access_key"), text("secret_key"))
}

impl Family {
    pub fn new(house: &House) -> Self {
        let directory = house.lab.directory().join("laptop");
        fs::create_dir_all(directory.join("papers")).unwrap();
        house.command("call set_bucket '{\"bucket\": \"photos\"}'");
        let hook = house.command("key hook meter --count litres 2>/dev/null");
        let hook = hook[hook.find("/hook").expect(&hook)..].trim().to_owned();
        Family {
            directory,
            photos: Mutex::default(),
            counts_acknowledged: 0.into(),
            counts_sent: 0.into(),
            has_drive: false.into(),
            is_over: false.into(),
            addresses: house.addresses.clone(),
            key: make_s3_key(house),
            hook,
        }
    }

    /// Returns the photos that were acknowledged before a time.
    pub fn photos_before(&self, time: Instant) -> Vec<u64> {
        let photos = self.photos.lock().unwrap();
        Vec::from_iter(photos.iter().filter(|it| it.1 < time).map(|it| it.0))
    }

    fn board(&self, turn: u64) -> Ipv4Addr {
        let addresses = self.addresses.lock().unwrap();
        addresses[turn as usize % addresses.len()]
    }

    /// Uploads photos through each board in turn: over S3 until the boards have WebDAV.
    pub fn run_phone(&self, laptop: &Board) {
        let (user, password) = &self.key;
        for number in (0..).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
            fs::write(self.directory.join("photo"), photo(number)).unwrap();
            let (login, root) = match self.has_drive.load(Ordering::Relaxed) {
                true => ("--digest", "/dav"),
                false => (
                    "--aws-sigv4 aws:amz:roundel:s3 -H x-amz-content-sha256:UNSIGNED-PAYLOAD",
                    "",
                ),
            };
            let url = format!("{}:38400{root}/photos/{number}.jpg", self.board(number));
            let script = format!(
                "curl -s -m 20 --connect-timeout 1 -o /dev/null -w %{{http_code}} {login} \
                 -u {user}:{password} -T photo {url}"
            );
            if shell(laptop, &self.directory, &script).is_ok_and(|it| it.starts_with('2')) {
                self.photos.lock().unwrap().push((number, Instant::now()));
            }
            sleep(PHOTO_INTERVAL);
        }
    }

    pub fn run_sensor(&self, laptop: &Board) {
        let agent = laptop.spawn_agent();
        for turn in (0..).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
            let client = Client::new((self.board(turn), 38_400).into(), Duration::from_secs(3));
            let line = format!("POST {}", self.hook);
            let answer = agent.run(move || client.request(&line, &["Host: localhost"], b""));
            let is_sent = !(answer.as_ref())
                .is_err_and(|it| it.kind() == std::io::ErrorKind::ConnectionRefused);
            self.counts_sent
                .fetch_add(is_sent.into(), Ordering::Relaxed);
            let is_counted = answer.is_ok_and(|it| it.status < 300);
            (self.counts_acknowledged).fetch_add(is_counted.into(), Ordering::Relaxed);
            sleep(COUNT_INTERVAL);
        }
    }

    /// Runs commands with restic's environment on the laptop.
    #[track_caller]
    pub fn restic(&self, house: &House, script: &str) -> String {
        self.try_restic(house, script).unwrap()
    }

    pub fn try_restic(&self, house: &House, script: &str) -> Result<String, String> {
        let board = self.board(house.working() as u64);
        let script = restic_environment(&self.key, board, "backup") + script;
        shell(house.laptop(), &self.directory, &script)
    }

    /// Replaces one of six papers, and backs them up.
    pub fn back_up(&self, house: &House, rng: &mut StdRng) {
        let mut content = vec![0; rng.random_range(300_000..900_000)];
        rng.fill_bytes(&mut content);
        let name = format!("papers/{}", rng.random_range(0..6));
        fs::write(self.directory.join(name), content).unwrap();
        self.restic(house, "restic backup papers");
    }

    /// Asserts that a folder has each photo that was acknowledged before a time.
    #[track_caller]
    pub fn assert_photos_in(&self, folder: &Path, before: Instant, place: &str) {
        let mut photos = self.photos_before(before);
        photos.retain(|it| fs::read(folder.join(format!("{it}.jpg"))).ok() != Some(photo(*it)));
        assert_eq!(photos, [0; 0], "photos that are missing or wrong {place}");
    }
}
