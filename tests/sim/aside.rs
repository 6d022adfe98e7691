//! The records that the simulated store has set aside. They are rows with a reserved prefix.

use std::collections::BTreeMap;

use bytes::Bytes;
use roundel_base::item::{Item, Key, Record};
use roundel_base::store::Loaded;
use roundel_base::version::Version;
use roundel_base::{limit, merge};

use crate::disk::Disk;
use crate::entry::{Extent, read_or_mark};
use crate::listing;

const PREFIX: &[u8] = b"~";

type Rows = BTreeMap<Bytes, Extent>;
type RowChange = (Bytes, Option<Bytes>);

pub fn is_row(name: &[u8]) -> bool {
    name.starts_with(PREFIX)
}

fn name(key: &Key) -> Bytes {
    [PREFIX, &key.to_bytes()].concat().into()
}

fn get(rows: &Rows, disk: &Disk, key: &Key) -> Option<Record> {
    postcard::from_bytes(read_or_mark(disk, rows.get(&name(key))?).ok()?).ok()
}

pub fn page(rows: &Rows, disk: &Disk, after: Option<&Key>, items_max: usize) -> Loaded {
    let keys = rows
        .keys()
        .filter_map(|it| Key::from_bytes(it.strip_prefix(PREFIX)?));
    let items = keys.filter(|key| Some(key) > after).filter_map(|key| {
        let record = get(rows, disk, &key)?;
        Some(Item { key, record })
    });
    listing::page(items, items_max, limit::PAGE_BYTES_MAX)
}

pub fn merged(rows: &Rows, disk: &Disk, key: &Key, record: &Record) -> RowChange {
    let joined = merge::join(get(rows, disk, key).as_ref().unwrap_or(record), record);
    (name(key), Some(postcard::to_vec(&joined).unwrap().into()))
}

pub fn released(rows: &Rows, disk: &Disk, key: &Key, version: Version) -> Option<RowChange> {
    (get(rows, disk, key)?.version == version).then(|| (name(key), None))
}
