//! Releases the executable's pages after start-up, so that start-up code does not stay resident.
//!
//! The executable is most of a board's resident memory. The kernel maps pages around each fault, so
//! start-up (arguments, configuration, keys, store recovery) leaves nearly all of it mapped. After
//! one release, only the pages that are used again come back, from the file or the page cache.

use std::fs;
use std::io;

/// Releases the pages of the executable's code and constants; they are read again on demand.
/// Returns the number of bytes released, whether they were resident or not.
///
/// # Errors
/// Any system error. Only memory use is affected.
pub fn release_code_pages() -> io::Result<usize> {
    let program = fs::read_link("/proc/self/exe")?;
    let maps = fs::read_to_string("/proc/self/maps")?;
    let mut released = 0;
    for (start, length) in code_mappings(&maps, &program.to_string_lossy()) {
        // SAFETY: this mapping of our own executable was never written. The kernel reloads its
        // pages unchanged, and refuses writes to a running executable.
        let done = unsafe { nix::libc::madvise(start as *mut _, length, nix::libc::MADV_DONTNEED) };
        if done != 0 {
            return Err(io::Error::last_os_error());
        }
        released += length;
    }
    Ok(released)
}

/// Returns the start and length of each mapping of the executable's code and constants, from
/// `/proc/PID/maps` (proc_pid_maps(5)).
///
/// Only the read-only mapping at offset 0 qualifies. A later one may hold addresses that the loader
/// wrote before it made them read-only (RELRO).
fn code_mappings<'a>(maps: &'a str, program: &'a str) -> impl Iterator<Item = (usize, usize)> + 'a {
    maps.lines().filter_map(move |line| {
        let (range, rest) = line.split_once(' ')?;
        let (start, end) = range.split_once('-')?;
        // The path follows five fields, and may hold spaces.
        let path = rest.splitn(5, ' ').nth(4)?.trim_start();
        let is_unwritten = rest.starts_with("r-xp ") || rest.starts_with("r--p 00000000 ");
        if !is_unwritten || path != program {
            return None;
        }
        let number = |text| usize::from_str_radix(text, 16).ok();
        let (start, end) = (number(start)?, number(end)?);
        Some((start, end.checked_sub(start)?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_code_and_constants_but_not_relro() {
        let maps = "\
75d00000-75d20000 r--p 00000000 fe:01 131 /opt/a b/roundel
75d20000-75da0000 r-xp 00020000 fe:01 131 /opt/a b/roundel
75da0000-75da8000 r--p 000a0000 fe:01 131 /opt/a b/roundel
75da8000-75db0000 rw-p 000a8000 fe:01 131 /opt/a b/roundel
b6f00000-b6f10000 r-xp 00000000 fe:01 9   /usr/lib/libc.so.6
b6f20000-b6f30000 r-xp 00000000 fe:01 9   /opt/b/roundel
bec00000-bec02000 r-xp 00000000 00:00 0   [vdso]
";
        let found: Vec<_> = code_mappings(maps, "/opt/a b/roundel").collect();
        assert_eq!(found, [(0x75d0_0000, 0x2_0000), (0x75d2_0000, 0x8_0000)]);
        assert_eq!(code_mappings(maps, "roundel").count(), 0);
        assert_eq!(code_mappings("nothing\n-\nr-xp", "r-xp").count(), 0);
    }

    #[test]
    fn process_keeps_running_after_release() {
        let released = release_code_pages().unwrap();
        assert!(released > 100_000, "{released}");
        assert!(release_code_pages().unwrap() == released);
    }
}
