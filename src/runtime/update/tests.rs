//! Tests of valid and invalid updates: signatures, parts, hashes and leftover files.

use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use roundel_security::identity::{Identity, Signer};
use roundel_wire::update::Release;

/// A system booted from an image, with its own signing key.
struct System {
    root: TempDir,
    key: Identity,
    images: Arc<Images>,
}

fn put(root: &Path, name: &str, text: &str) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn new_key() -> Identity {
    Identity::from_pkcs8(&Identity::generate().unwrap()).unwrap()
}

fn system() -> System {
    let root = tempfile::tempdir().unwrap();
    let key = new_key();
    put(root.path(), CARD, "vda vda a\n");
    let release = "BOARD=rpi4\nVERSION=0.1.0\nCOMMIT=c\nBUILT=900\nKERNEL=6.1\n";
    put(root.path(), RELEASE, release);
    let pem = format!(
        "-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----\n",
        STANDARD.encode(key.public_key())
    );
    put(root.path(), PUBLIC_KEY, &pem);
    put(root.path(), "data/roundel/keep", "");
    let images = Images::new(root.path(), Some(&root.path().join("data/roundel")));
    System { root, key, images }
}

/// Builds the head for this root file system, signed with `key`.
fn head(root: &[u8], key: &Identity, change: impl FnOnce(&mut Update)) -> Vec<u8> {
    let mut update = Update {
        board: "rpi4".into(),
        version: Release(0, 2, 0),
        commit: "ab".repeat(20),
        built: 1_000,
        kernel: "6.1".into(),
        store: (STORE_FORMAT_UNRAISED, STORE_FORMAT_UNRAISED),
        length: root.len() as u64,
        sha256: Id::of(root),
    };
    change(&mut update);
    let signature = key.sign(update.emit().as_bytes());
    Signed { update, signature }.emit()
}

impl System {
    fn begin(&self, head: Vec<u8>) -> Result<UploadProgress, Refused> {
        let head = Bytes::from(head);
        let downgrade = false;
        self.images
            .execute(UpdateRequest::Begin { head, downgrade })
    }

    fn write(&self, offset: u64, bytes: &'static [u8]) -> Result<UploadProgress, Refused> {
        let bytes = Bytes::from_static(bytes);
        self.images.execute(UpdateRequest::Write { offset, bytes })
    }

    fn staged(&self, name: &str) -> Option<Vec<u8>> {
        fs::read(self.root.path().join("data/roundel").join(name)).ok()
    }
}

#[test]
fn signed_update_is_staged_for_root() {
    let system = system();
    let head = head(b"new root", &system.key, |_| {});
    assert_eq!(system.begin(head.clone()).unwrap().length, 8);
    assert_eq!(system.write(0, b"new ").unwrap().written, 4);
    let error = system.write(0, b"new ").unwrap_err().to_string();
    assert!(error.contains("begins at byte 4, not 0"), "{error}");
    let error = system.images.execute(UpdateRequest::Finish).unwrap_err();
    assert!(matches!(
        error,
        Refused::Incomplete {
            written: 4,
            length: 8
        }
    ));
    let error = system.write(4, b"roots").unwrap_err();
    assert!(matches!(error, Refused::TooLong { length: 8 }));
    system.write(4, b"root").unwrap();
    system.images.execute(UpdateRequest::Finish).unwrap();
    let file = system.staged(READY).expect("it waits");
    assert_eq!(file, [&head[..], b"new root"].concat());
    assert!(system.staged(NEW).is_none());
    let last = system.images.image().unwrap().last_update.unwrap();
    assert_eq!(
        (last.outcome.as_str(), last.version.as_str()),
        ("waiting", "0.2.0")
    );
    let checked = check(
        system.root.path(),
        &system.root.path().join("data/roundel").join(READY),
    );
    assert_eq!(checked.unwrap().version, Release(0, 2, 0));
    let error = system.begin(head).unwrap_err().to_string();
    assert!(error.contains("about to start its trial"), "{error}");
}

#[test]
fn an_update_signed_with_another_key_is_refused_before_a_byte_is_written() {
    let system = system();
    let refused = system.begin(head(b"root", &new_key(), |_| {}));
    assert!(matches!(refused, Err(Refused::Signature)));
    // The head was changed after it was signed.
    let mut changed = head(b"root", &system.key, |_| {});
    let at = changed.windows(3).position(|it| it == b"rpi").unwrap() + 3;
    changed[at] = b'5';
    assert!(matches!(system.begin(changed), Err(Refused::Signature)));
    assert!(system.staged(NEW).is_none());
}

#[test]
fn update_with_wrong_hash_is_removed() {
    let system = system();
    system
        .begin(head(b"new root", &system.key, |_| {}))
        .unwrap();
    system.write(0, b"new rOOt").unwrap();
    let refused = system.images.execute(UpdateRequest::Finish);
    assert!(matches!(refused, Err(Refused::Damaged)));
    assert!(system.staged(NEW).is_none() && system.staged(READY).is_none());
    assert!(matches!(system.write(8, b"x"), Err(Refused::NotBegun)));
}

#[test]
fn only_an_idle_upload_can_be_replaced() {
    let system = system();
    system.begin(head(b"one", &system.key, |_| {})).unwrap();
    let refused = system.begin(head(b"two", &system.key, |_| {}));
    assert!(matches!(refused, Err(Refused::Busy(_))));
    let mut upload = system.images.upload.lock().unwrap();
    let long_ago = Instant::now() - limit::UPDATE_IDLE_MAX;
    upload.as_mut().unwrap().last_write = long_ago;
    drop(upload);
    system.begin(head(b"two", &system.key, |_| {})).unwrap();
}

#[test]
fn board_without_update_support_reports_the_reason() {
    let empty = tempfile::tempdir().unwrap();
    let head = Bytes::from(vec![0; HEAD_BYTES]);
    let ask = |images: &Images| {
        let (head, downgrade) = (head.clone(), false);
        let refused = images.execute(UpdateRequest::Begin { head, downgrade });
        refused.unwrap_err().to_string()
    };
    let reported = ask(&Images::new(empty.path(), Some(empty.path())));
    assert!(reported.contains("update its package"), "{reported}");
    let system = system();
    let reported = ask(&Images::new(system.root.path(), None));
    assert!(reported.contains("no data partition"), "{reported}");
    assert!(ask(&system.images).contains("not an update file"));
    fs::remove_file(system.root.path().join(PUBLIC_KEY)).unwrap();
    let reported = ask(&Images::new(system.root.path(), Some(empty.path())));
    assert!(reported.contains("has no update key"), "{reported}");
}

#[test]
fn a_slot_is_checked_by_its_head_at_the_end_and_every_byte_of_its_root() {
    let system = system();
    let slot = system.root.path().join("slot");
    let write = |head: &[u8], root: &[u8]| {
        let mut file = File::create(&slot).unwrap();
        file.write_all(root).unwrap();
        file.seek(SeekFrom::Start(SLOT_BYTES - HEAD_BYTES as u64))
            .unwrap();
        file.write_all(head).unwrap();
    };
    let good = head(b"new root", &system.key, |_| {});
    write(&good, b"new root");
    assert!(check(system.root.path(), &slot).is_ok());
    write(&good, b"new r00t");
    let reported = check(system.root.path(), &slot).unwrap_err().to_string();
    assert!(reported.contains("damaged"), "{reported}");
    write(&head(b"new root", &new_key(), |_| {}), b"new root");
    let reported = check(system.root.path(), &slot).unwrap_err().to_string();
    assert!(reported.contains("not signed"), "{reported}");
    write(&[0; HEAD_BYTES], b"new root");
    assert!(check(system.root.path(), &slot).is_err());
    let older = head(b"new root", &system.key, |it| it.version = Release(0, 0, 1));
    write(&older, b"new root");
    assert!(
        check(system.root.path(), &slot).is_ok(),
        "the owner meant it"
    );
}

#[test]
fn running_image_and_last_update_are_reported() {
    let system = system();
    let image = system.images.image().unwrap();
    assert_eq!((image.slot.as_str(), image.trial), ("a", false));
    assert_eq!(image.last_update, None);
    put(system.root.path(), OUTCOME, "back 0.2.0 it crashed\n");
    put(system.root.path(), TRIAL, "");
    let tried = Images::new(system.root.path(), Some(system.root.path()));
    let image = tried.image().unwrap();
    assert!(image.trial);
    let reported = image.last_update.unwrap();
    assert_eq!(
        (reported.outcome.as_str(), reported.version.as_str()),
        ("back", "0.2.0")
    );
    assert_eq!(reported.reason.as_deref(), Some("it crashed"));
    let head = head(b"root", &system.key, |_| {}).into();
    let refused = tried.execute(UpdateRequest::Begin {
        head,
        downgrade: false,
    });
    assert!(matches!(refused, Err(Refused::Busy(_))));
    fs::remove_file(system.root.path().join(TRIAL)).unwrap();
    assert!(!tried.image().unwrap().trial, "it was found good");
}
