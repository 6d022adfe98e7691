//! Durable counters of a board's starts: `boot`, and SSDP's BOOTID (UDA 2.0 §1.2.2).
//!
//! The counters are needed before the store is open, so they have their own file. To limit wear, it
//! is written only once per start and when an interface or address changes.
//!
//! Other boards reject a board that reuses a boot number. If the file is lost or damaged, both
//! counters therefore continue from the Unix time in seconds (no board starts more than once per
//! second), or from 2^30 if the wall clock is not set. `boot` has 64 bits so that this can happen
//! repeatedly: if a later hello shows that the new value is too low, the board raises it in memory
//! above the highest boot that other boards have seen.

use std::fs;
use std::io::{self, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use super::datadir::{DataDir, write_atomically};

/// BOOTID.UPNP.ORG has 31 bits.
pub const BOOTID_MAX: u32 = i32::MAX as u32;
/// First word of the file.
const MAGIC: &str = "roundel-counters-1";
/// 2025-01-01 in Unix seconds. A wall clock at or after this time counts as set.
const CLOCK_SET_SECONDS_MIN: u64 = 1_735_689_600;
/// The value from which the counters continue if the file is lost and the clock is not set.
const FALLBACK_START: u64 = 1 << 30;

/// The counters of one start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counters {
    /// This start's number, from 1.
    pub boot: u64,
    /// BOOTID.UPNP.ORG, 1 to 2^31 - 1; wraps to 1.
    pub bootid: u32,
}

/// The result of counting a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The counters as written to disk.
    pub counters: Counters,
    /// The file was unreadable, or missing on a board that has run before. The caller reports this.
    pub lost: bool,
}

/// Counts this start, durably. `first` means that the board's identity was just created, so a
/// missing file is expected.
///
/// # Errors
/// Any I/O error from reading or writing the file. The start is then not counted.
pub fn next_start(directory: &DataDir, first: bool) -> io::Result<Start> {
    let (previous, lost) = match read(directory)? {
        Some(counters) => (counters, false),
        None if first => (Counters { boot: 0, bootid: 0 }, false),
        None => (fallback_counters(SystemTime::now()), true),
    };
    let counters = Counters {
        boot: previous.boot.saturating_add(1),
        bootid: increment_bootid(previous.bootid),
    };
    write(directory, counters)?;
    Ok(Start { counters, lost })
}

/// Counts a change of an interface or address, durably.
///
/// # Errors
/// Any I/O error. The stored counters are then unchanged.
pub fn next_bootid(directory: &DataDir, current: Counters) -> io::Result<Counters> {
    let counters = Counters {
        bootid: increment_bootid(current.bootid),
        ..current
    };
    write(directory, counters)?;
    Ok(counters)
}

fn increment_bootid(bootid: u32) -> u32 {
    if bootid >= BOOTID_MAX { 1 } else { bootid + 1 }
}

/// Returns `None` if the file is missing or cannot be parsed.
fn read(directory: &DataDir) -> io::Result<Option<Counters>> {
    match fs::read(directory.path().join("counters")) {
        Ok(bytes) => Ok(parse(&bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn write(directory: &DataDir, counters: Counters) -> io::Result<()> {
    let (file, text) = (directory.path().join("counters"), encode(counters));
    match write_atomically(&file, text.as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {
            // Overwrite in place, which needs no free space. A torn write counts as a lost file.
            let mut file = fs::OpenOptions::new().write(true).open(&file)?;
            file.write_all(text.as_bytes())?;
            file.set_len(text.len() as u64)?;
            file.sync_all()
        }
        written => written,
    }
}

/// Encodes `roundel-counters-1 BOOT BOOTID CHECK`. CHECK is the first four bytes, in hex, of the
/// SHA-256 of the preceding text.
fn encode(Counters { boot, bootid }: Counters) -> String {
    let text = format!("{MAGIC} {boot} {bootid} ");
    let check = roundel_base::id::Id::of(text.as_bytes()).short();
    format!("{text}{check}\n")
}

fn parse(bytes: &[u8]) -> Option<Counters> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut words = text.split_ascii_whitespace().skip(1);
    let counters = Counters {
        boot: words.next()?.parse().ok()?,
        bootid: words.next()?.parse().ok()?,
    };
    (encode(counters) == text && counters.bootid <= BOOTID_MAX).then_some(counters)
}

/// Returns counters that no earlier start can have reached.
fn fallback_counters(wall: SystemTime) -> Counters {
    let seconds = wall
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs());
    let seconds = Some(seconds).filter(|seconds| *seconds >= CLOCK_SET_SECONDS_MIN);
    let start = seconds.unwrap_or(FALLBACK_START);
    Counters {
        boot: start,
        bootid: u32::try_from(start).map_or(1, |start| start.min(BOOTID_MAX)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::time::Duration;

    proptest! {
        #[test]
        fn counters_round_trip(boot: u64, bootid in 0..=BOOTID_MAX) {
            let counters = Counters { boot, bootid };
            prop_assert_eq!(parse(encode(counters).as_bytes()), Some(counters));
        }

        #[test]
        fn any_changed_byte_is_noticed(boot: u64, bootid in 0..=BOOTID_MAX, at: usize, with: u8) {
            let mut bytes = encode(Counters { boot, bootid }).into_bytes();
            let at = at % bytes.len();
            prop_assume!(bytes[at] != with);
            bytes[at] = with;
            prop_assert_eq!(parse(&bytes), None);
        }
    }

    #[test]
    fn each_start_and_each_change_of_address_counts() {
        let temp = tempfile::tempdir().unwrap();
        let directory = DataDir::lock(temp.path()).unwrap();
        let first = next_start(&directory, true).unwrap();
        assert_eq!(first.counters, Counters { boot: 1, bootid: 1 });
        let moved = next_bootid(&directory, first.counters).unwrap();
        assert_eq!(moved, Counters { boot: 1, bootid: 2 });
        let second = next_start(&directory, false).unwrap();
        assert_eq!(second.counters, Counters { boot: 2, bootid: 3 });
        assert!(!first.lost && !second.lost);
    }

    #[test]
    fn lost_counters_resume_higher_and_are_reported() {
        let temp = tempfile::tempdir().unwrap();
        let directory = DataDir::lock(temp.path()).unwrap();
        for _ in 0..3 {
            next_start(&directory, true).unwrap();
        }
        fs::write(temp.path().join("counters"), b"rubbish").unwrap();
        let after = next_start(&directory, false).unwrap();
        assert!(after.lost);
        assert!(after.counters.boot > 3 && after.counters.bootid > 3);
        fs::remove_file(temp.path().join("counters")).unwrap();
        assert!(next_start(&directory, false).unwrap().lost);
        assert!(!next_start(&directory, false).unwrap().lost);
    }

    #[test]
    fn lost_counters_do_not_depend_on_a_set_clock() {
        assert_eq!(fallback_counters(UNIX_EPOCH).boot, FALLBACK_START);
        let set = UNIX_EPOCH + Duration::from_secs(CLOCK_SET_SECONDS_MIN + 5);
        assert_eq!(fallback_counters(set).boot, CLOCK_SET_SECONDS_MIN + 5);
        let far = UNIX_EPOCH + Duration::from_secs(1 << 40);
        assert!(fallback_counters(far).bootid <= BOOTID_MAX);
    }

    #[test]
    fn bootid_wraps_to_one() {
        assert_eq!(increment_bootid(BOOTID_MAX), 1);
        assert_eq!(increment_bootid(BOOTID_MAX - 1), BOOTID_MAX);
    }
}
