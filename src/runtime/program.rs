//! The program's own pages: what only a start needs is not held in memory after it.
//!
//! Most of what a board holds is the program. The system maps what is near whatever runs, so that
//! a start (arguments, configuration, keys, the store's recovery) leaves nearly all of it mapped.
//! Let go of once, only what runs from then on comes back, from the file or its cache.

use std::fs;
use std::io;

/// Lets go of the program's code and constants; what is needed is read again. Answers how many
/// bytes were given up, resident or not.
///
/// # Errors
/// The system's; nothing has changed but memory.
pub fn let_go_of_code() -> io::Result<usize> {
    let program = fs::read_link("/proc/self/exe")?;
    let maps = fs::read_to_string("/proc/self/maps")?;
    let mut given_up = 0;
    for (start, length) in code(&maps, &program.to_string_lossy()) {
        // SAFETY: a mapping of the program's own file that was never written: the system reads
        // its pages again as they were, and refuses changes of a file that runs.
        let done = unsafe { nix::libc::madvise(start as *mut _, length, nix::libc::MADV_DONTNEED) };
        if done != 0 {
            return Err(io::Error::last_os_error());
        }
        given_up += length;
    }
    Ok(given_up)
}

/// Start and length of that file's code and constants, by `/proc/PID/maps` (proc_pid_maps(5)).
///
/// Of the read-only mappings only the file's head counts. A later one may hold addresses that the
/// loader wrote before it made them read-only (RELRO).
fn code<'a>(maps: &'a str, program: &'a str) -> impl Iterator<Item = (usize, usize)> + 'a {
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
    fn code_and_constants_are_found_and_nothing_that_the_loader_wrote() {
        let maps = "\
75d00000-75d20000 r--p 00000000 fe:01 131 /opt/a b/roundel
75d20000-75da0000 r-xp 00020000 fe:01 131 /opt/a b/roundel
75da0000-75da8000 r--p 000a0000 fe:01 131 /opt/a b/roundel
75da8000-75db0000 rw-p 000a8000 fe:01 131 /opt/a b/roundel
b6f00000-b6f10000 r-xp 00000000 fe:01 9   /usr/lib/libc.so.6
b6f20000-b6f30000 r-xp 00000000 fe:01 9   /opt/b/roundel
bec00000-bec02000 r-xp 00000000 00:00 0   [vdso]
";
        let found: Vec<_> = code(maps, "/opt/a b/roundel").collect();
        assert_eq!(found, [(0x75d0_0000, 0x2_0000), (0x75d2_0000, 0x8_0000)]);
        assert_eq!(code(maps, "roundel").count(), 0);
        assert_eq!(code("nothing\n-\nr-xp", "r-xp").count(), 0);
    }

    #[test]
    fn the_program_goes_on_without_its_pages() {
        let given_up = let_go_of_code().unwrap();
        assert!(given_up > 100_000, "{given_up}");
        assert!(let_go_of_code().unwrap() == given_up);
    }
}
