//! Store recovery: corrupts the store's files as a failing SD card would, and opens the store.
//! Opening may fail, but the store must not panic or return data that was never stored.
//!
//! An input is a list of changes, six bytes each: file, offset (three bytes), mode and value. Mode
//! 1 sets the byte to the value, mode 2 truncates the file there, and any other mode is XORed into
//! the byte.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use bytes::Bytes;
use roundel::base::id::Id;
use roundel::base::item::{Item, Key, Record, Value};
use roundel::base::store::{Batch, Change, Load, LoadId, Loaded, StoreId};
use roundel::base::version::{Stamp, Version};
use roundel::runtime::store::{FreeSpaceLevels, Options, Store, StoreReply};
use tempfile::TempDir;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

const CHANGE_BYTES: usize = 6;
const CHANGES_MAX: usize = 16;
const ITEMS: u64 = 40;

fn key(number: u64) -> Key {
    Key::new(&format!("key{number}")).expect("a short key")
}

fn text(number: u64) -> String {
    format!("\"{}\"", "v".repeat(10 + number as usize * 20))
}

fn open(path: &Path) -> (Store, UnboundedReceiver<StoreReply>) {
    let (sender, replies) = unbounded_channel();
    let free_space = FreeSpaceLevels {
        put_bytes_min: 0,
        put_percent_min: 0,
        remove_bytes_min: 0,
        reserve_bytes: 0,
    };
    let options = Options {
        free_space,
        keep_format: false,
    };
    (Store::open(path, options, sender), replies)
}

/// The directory of a store with items, created once and copied for each input.
fn template() -> &'static Path {
    static TEMPLATE: OnceLock<TempDir> = OnceLock::new();
    let template_dir = TEMPLATE.get_or_init(|| {
        let directory = tempfile::tempdir().expect("there is room");
        let (store, mut replies) = open(directory.path());
        replies.blocking_recv().expect("it opens");
        for number in 0..ITEMS {
            let item = Item {
                key: key(number),
                record: Record {
                    version: Version {
                        stamp: Stamp(number + 1),
                        node: Id::ZERO,
                    },
                    value: Some(Value::Json(Bytes::from(text(number)))),
                },
            };
            let batch = Batch {
                changes: vec![Change::Merge(item)],
                high_water: Some(Stamp(number + 1)),
                patient: false,
            };
            store.commit(StoreId(number), batch);
            let stored = replies.blocking_recv().expect("it answers");
            assert!(matches!(stored, StoreReply::Stored(_, Ok(_))));
        }
        store.close();
        directory
    });
    template_dir.path()
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory");
    let mut found = Vec::new();
    for path in entries.map(|entry| entry.expect("an entry").path()) {
        match path.is_dir() {
            true => found.extend(files(&path)),
            false => found.push(path),
        }
    }
    found.sort();
    found
}

fn corrupt(path: &Path, change: &[u8]) {
    let mut bytes = fs::read(path).expect("our file");
    let offset = u32::from_be_bytes([0, change[1], change[2], change[3]]) as usize;
    if bytes.is_empty() {
        return;
    }
    let offset = offset % bytes.len();
    match change[4] {
        1 => bytes[offset] = change[5],
        2 => bytes.truncate(offset),
        bits => bytes[offset] ^= bits,
    }
    fs::write(path, bytes).expect("our file");
}

/// Applies the input's changes to a copy of the template store, opens it, and checks every item.
pub fn recover(input: &[u8]) {
    let from = template();
    let copy = tempfile::tempdir().expect("there is room");
    for file in files(from) {
        let to = copy
            .path()
            .join(file.strip_prefix(from).expect("it is below"));
        fs::create_dir_all(to.parent().expect("a directory")).expect("there is room");
        fs::copy(&file, to).expect("there is room");
    }
    let all = files(copy.path());
    for bytes in input.as_chunks::<CHANGE_BYTES>().0.iter().take(CHANGES_MAX) {
        corrupt(&all[usize::from(bytes[0]) % all.len()], bytes);
    }
    let (store, mut replies) = open(copy.path());
    let opened = replies.blocking_recv().expect("it says whether it opened");
    if matches!(opened, StoreReply::Opened(Ok(_))) {
        for number in 0..ITEMS {
            store.load(LoadId(number), Load::Item(key(number)));
            let loaded = replies.blocking_recv().expect("it answers");
            if let StoreReply::Loaded(_, Ok(Loaded::Item(Some(record)))) = loaded {
                let value = record.value.expect("nothing was removed");
                assert_eq!(value.bytes(), text(number).as_bytes(), "of key{number}");
            }
        }
    }
    store.close();
}

/// Parses the input as each kind of file that `roundel extract` reads.
pub fn extract(bytes: &[u8]) {
    roundel::runtime::store::extract::parse_any(bytes);
}
