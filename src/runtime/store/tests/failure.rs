//! Tests of the store's refusals, and of its behaviour on a full or missing disk.

use super::*;

#[test]
fn directory_in_use_is_refused_with_advice() {
    let temp = tempfile::tempdir().unwrap();
    let mut first = Fixture::open(temp.path());
    let (mut second, opened) = Fixture::start(temp.path(), no_thresholds());
    let error = opened.unwrap_err();
    assert!(matches!(error, OpenError::InUse(_)));
    assert!(
        error.to_string().contains(temp.path().to_str().unwrap()),
        "{error}"
    );
    assert!(matches!(
        second.commit(vec![put("k", 1, "1")]),
        Err(StoreError::Closed(_))
    ));
    assert!(matches!(
        second.load(Load::Item(key("k"))),
        Err(StoreError::Closed(_))
    ));
    assert_eq!(second.store.status().state, State::Closed);
    first.commit(vec![put("k", 1, "1")]).unwrap();
}

#[test]
fn store_of_a_newer_format_is_refused_untouched() {
    let temp = tempfile::tempdir().unwrap();
    Fixture::open(temp.path())
        .commit(vec![put("k", 1, "1")])
        .unwrap();
    std::fs::write(temp.path().join("format"), "roundel store 6\n").unwrap();
    let snapshot = || -> Vec<_> {
        let read = |path: std::path::PathBuf| {
            let modified = std::fs::metadata(&path).unwrap().modified().unwrap();
            (std::fs::read(&path).unwrap(), modified, path)
        };
        let mut files: Vec<_> = files_below(temp.path()).into_iter().map(read).collect();
        files.sort();
        files
    };
    let before = snapshot();
    let error = Fixture::start(temp.path(), no_thresholds()).1.unwrap_err();
    assert!(
        matches!(error, OpenError::NewerFormat { got: 6, .. }),
        "{error}"
    );
    assert!(before == snapshot(), "the directory changed");
    std::fs::write(temp.path().join("format"), "something else").unwrap();
    let error = Fixture::start(temp.path(), no_thresholds()).1.unwrap_err();
    assert!(matches!(error, OpenError::Foreign(_)), "{error}");
}

#[test]
fn half_created_database_is_created_again() {
    let temp = tempfile::tempdir().unwrap();
    // fjall itself does not open this: a journal without a version marker.
    std::fs::create_dir(temp.path().join("db.new")).unwrap();
    std::fs::write(temp.path().join("db.new/0.jnl"), b"").unwrap();
    std::fs::write(temp.path().join("format"), "roundel store 1\n").unwrap();
    let mut fixture = Fixture::open(temp.path());
    fixture.commit(vec![put("k", 1, "1")]).unwrap();
    assert!(!temp.path().join("db.new").exists());
}

#[test]
fn diskless_store_refuses_everything_with_a_reason() {
    let (sender, mut replies) = unbounded_channel();
    let store = Store::absent(sender);
    let opened = replies.try_recv().unwrap();
    assert!(matches!(
        opened,
        StoreReply::Opened(Err(OpenError::NoMedium))
    ));
    store.load(LoadId(1), Load::Item(key("k")));
    let loaded = replies.try_recv().unwrap();
    assert!(matches!(
        loaded,
        StoreReply::Loaded(LoadId(1), Err(StoreError::Closed(_)))
    ));
    store.commit(StoreId(2), Batch::default());
    let stored = replies.try_recv().unwrap();
    let StoreReply::Stored(StoreId(2), Err(StoreError::Closed(reason))) = stored else {
        panic!("a refusal was due, got {stored:?}");
    };
    assert!(reason.contains("no data partition"), "{reason}");
}

#[test]
fn low_space_refuses_puts_and_accepts_removes() {
    let temp = tempfile::tempdir().unwrap();
    let mut options = no_thresholds();
    options.free_space.put_bytes_min = u64::MAX;
    let (mut fixture, _) = Fixture::start(temp.path(), options);
    let groups = fixture.store.status().groups;
    let refused = fixture.commit(vec![put("k", 1, "1")]);
    assert!(
        matches!(refused, Err(StoreError::Full { .. })),
        "{refused:?}"
    );
    assert_eq!(fixture.store.status().groups, groups);
    assert_eq!(
        fixture.commit(vec![remove("k", 2)]),
        Ok(vec![Outcome::Stored])
    );
}

/// A private file system of a few MiB, unmounted on drop.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount(size: &str) -> Self {
        let temp = tempfile::tempdir().unwrap();
        let options = format!("size={size}");
        let mounted = std::process::Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "tmpfs"])
            .arg(temp.path())
            .status()
            .expect("the mount command runs");
        assert!(
            mounted.success(),
            "this test mounts a small tmpfs: run it as root"
        );
        SmallDisk(temp)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount")
            .arg("-l")
            .arg(self.0.path())
            .status();
    }
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn puts_stop_before_the_disk_is_full_and_removes_continue() {
    let disk = SmallDisk::mount("24m");
    let mut options = no_thresholds();
    options.free_space.put_bytes_min = 12 << 20;
    options.free_space.remove_bytes_min = 4 << 20;
    let (mut fixture, opened) = Fixture::start(disk.0.path(), options);
    opened.unwrap();
    let value = "x".repeat(400_000);
    let mut stored = 0;
    let refused = loop {
        match fixture.commit(vec![put(&format!("k{stored}"), 1, &value)]) {
            Ok(_) => stored += 1,
            Err(error) => break error,
        }
        assert!(stored < 100, "24 MiB cannot hold so much");
    };
    assert!(matches!(refused, StoreError::Full { .. }), "{refused}");
    assert!(stored > 5, "{stored} stored");
    assert_eq!(
        fixture.commit(vec![remove("k0", 2)]),
        Ok(vec![Outcome::Stored])
    );
    assert_eq!(text(fixture.get("k1")), Some(value));
    let status = fixture.store.status();
    assert_eq!((status.state, status.degraded), (State::Open, false));
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn full_store_serves_reads_and_recovers_with_space() {
    let disk = SmallDisk::mount("24m");
    let (mut fixture, opened) = Fixture::start(disk.0.path(), no_thresholds());
    opened.unwrap();
    fixture.commit(vec![put("kept", 1, "kept")]).unwrap();
    // Another program fills the disk between two samples.
    let ballast = disk.0.path().join("ballast");
    let _ = std::fs::write(&ballast, vec![0; 40 << 20]);
    let value = "x".repeat(400_000);
    let failed = fixture.commit(vec![put("lost", 1, &value)]).unwrap_err();
    let status = fixture.store.status();
    assert!(
        status.degraded,
        "who is told of a failure finds it: {status:?}"
    );
    assert!(matches!(failed, StoreError::Indeterminate(_)), "{failed}");
    assert!(!failed.is_clean());
    // After reopening, the store may admit one more batch, because the partial write was truncated.
    let again = fixture.commit(vec![put("lost", 1, &value)]).unwrap_err();
    let refused = fixture.commit(vec![put("lost", 1, &value)]).unwrap_err();
    assert!(refused.is_clean(), "{again}, then {refused}");
    assert_eq!(text(fixture.get("kept")).as_deref(), Some("kept"));
    let status = fixture.store.status();
    assert!(status.degraded && !status.reason.is_empty(), "{status:?}");
    std::fs::remove_file(&ballast).unwrap();
    let deadline = std::time::Instant::now() + REPLY_TIMEOUT;
    while let Err(error) = fixture.commit(vec![put("new", 1, &value)]) {
        assert!(
            std::time::Instant::now() < deadline,
            "still refused: {error}"
        );
        std::thread::yield_now();
    }
    assert_eq!(text(fixture.get("kept")).as_deref(), Some("kept"));
    assert_eq!(text(fixture.get("new")), Some(value));
    let status = fixture.store.status();
    assert_eq!((status.state, status.degraded), (State::Open, false));
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn journal_damaged_while_full_requests_a_restart() {
    let disk = SmallDisk::mount("24m");
    let (mut fixture, opened) = Fixture::start(disk.0.path(), no_thresholds());
    opened.unwrap();
    for name in ["a", "b", "c"] {
        let value = format!("recognisable {name}");
        fixture.commit(vec![put(name, 1, &value)]).unwrap();
    }
    let ballast = disk.0.path().join("ballast");
    let _ = std::fs::write(&ballast, vec![0; 40 << 20]);
    let value = "x".repeat(400_000);
    while !fixture
        .commit(vec![put("lost", 1, &value)])
        .unwrap_err()
        .is_clean()
    {}
    let mut flipped = 0;
    for path in files_below(&disk.0.path().join("db")) {
        let mut bytes = std::fs::read(&path).unwrap();
        let mut windows = bytes.windows(14);
        if let Some(at) = windows.position(|window| window == b"recognisable a") {
            bytes[at] ^= 1;
            std::fs::remove_file(&ballast).unwrap();
            std::fs::write(&path, bytes).unwrap();
            flipped += 1;
        }
    }
    assert_eq!(flipped, 1, "the log has it");
    let deadline = std::time::Instant::now() + REPLY_TIMEOUT;
    loop {
        assert!(std::time::Instant::now() < deadline, "nobody is told");
        fixture.send(Batch {
            changes: vec![put("new", 1, "new")],
            ..Batch::default()
        });
        match fixture.reply() {
            StoreReply::Stored(_, Err(_)) => std::thread::yield_now(),
            StoreReply::Opened(Err(OpenError::FellBack(_))) => break,
            other => panic!("the board is to end, got {other:?}"),
        }
    }
}
