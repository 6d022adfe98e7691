//! The limits of the format, which are too costly for the tests with other programs.

use super::*;

fn file(path: String, size: u64) -> Entry {
    Entry {
        path: path.into_bytes(),
        size,
        time_ms: 1_782_900_000_000 + size as i64 * 7_919,
        mode: 0o100_644,
    }
}

#[test]
fn zip64_field_is_first_in_both_headers() {
    const LARGE: u64 = 5 << 30;
    let record = Record {
        entry: file("a".to_owned(), LARGE),
        offset: LARGE + 2,
        deflated_size: LARGE + 1,
        local_time: WallTime(0),
    };
    let (header, ending) = (record.header().unwrap(), record.ending(0).unwrap());
    assert_eq!((header[4], &header[30..35]), (45, &b"a\x01\0\x10\0"[..]));
    assert_eq!(ending.descriptor.len(), 24);
    let numbers = [LARGE, LARGE + 1, LARGE + 2].map(u64::to_le_bytes);
    let fields = [b"a\x01\0\x18\0", numbers.as_flattened(), b"UT"].concat();
    assert!(ending.directory_record[46..].starts_with(&fields));
}

#[test]
fn directory_of_many_entries_is_complete_and_takes_little_memory() {
    const COUNT: u64 = 66_000;
    let (mut writer, mut bytes) = (Writer::new(""), Vec::new());
    let path = |at: u64| format!("home/zoe/Pictures/Holidays/{}/IMG_{at:05}.jpg", at / 100);
    for at in 0..COUNT {
        let entry = file(path(at), 8);
        bytes.extend(writer.whole(entry, &at.to_le_bytes()).unwrap());
    }
    assert!(writer.directory.memory_bytes() < 30 * COUNT as usize);
    while let Some(piece) = writer.finish().unwrap() {
        bytes.extend(piece);
    }
    let archive = rawzip::ZipArchive::from_slice(&bytes).unwrap();
    assert_eq!(archive.entries_hint(), COUNT);
    let (mut entries, mut at) = (archive.entries(), 0);
    while let Some(entry) = entries.next_entry().unwrap() {
        assert_eq!(entry.file_path().as_bytes(), path(at).as_bytes());
        let content = archive.get_entry(entry.wayfinder()).unwrap();
        assert_eq!(content.data()[5..], at.to_le_bytes());
        at += 1;
    }
    assert_eq!(at, COUNT);
}

#[test]
fn content_of_another_length_is_refused() {
    for content in [&b"a"[..], b"abc"] {
        assert!(Writer::new("").whole(file("a".into(), 2), content).is_err());
    }
}
