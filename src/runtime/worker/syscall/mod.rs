//! Names of Linux system calls, for the report of a worker that made a forbidden one.
//!
//! Each line of a table is a number, followed by the names of the calls from that number on.
//!
//! Source: the kernel's `asm/unistd.h` of each architecture.

const X86_64: &str = include_str!("x86_64.txt");
const AARCH64: &str = include_str!("aarch64.txt");
const ARM: &str = include_str!("arm.txt");

/// The table of this program's architecture; the others are not linked in.
const NATIVE: &str = if cfg!(target_arch = "x86_64") {
    X86_64
} else if cfg!(target_arch = "aarch64") {
    AARCH64
} else if cfg!(target_arch = "arm") {
    ARM
} else {
    ""
};

/// Returns the name of a system call, or `None` if it is newer than the table.
pub fn name(number: u32) -> Option<&'static str> {
    name_in(NATIVE, number)
}

fn name_in(table: &str, number: u32) -> Option<&str> {
    table.lines().find_map(|line| {
        let mut words = line.split(' ');
        let first: u32 = words.next()?.parse().ok()?;
        words.nth(number.checked_sub(first)? as usize)
    })
}

#[cfg(test)]
mod tests {
    use nix::libc;

    use super::*;

    #[test]
    fn the_native_table_agrees_with_the_c_library() {
        for (number, expected) in [
            (libc::SYS_read, "read"),
            (libc::SYS_rt_sigprocmask, "rt_sigprocmask"),
            (libc::SYS_openat, "openat"),
            (libc::SYS_socket, "socket"),
            (libc::SYS_execve, "execve"),
            (libc::SYS_getrandom, "getrandom"),
            (libc::SYS_close_range, "close_range"),
        ] {
            assert_eq!(name(number as u32), Some(expected));
        }
        assert_eq!(name(u32::MAX), None);
    }

    #[test]
    fn each_architecture_has_its_own_numbers() {
        for (expected, numbers) in [
            ("rt_sigprocmask", [14, 135, 175]),
            ("openat", [257, 56, 322]),
            ("socket", [41, 198, 281]),
            ("clone3", [435, 435, 435]),
        ] {
            for (table, number) in [X86_64, AARCH64, ARM].into_iter().zip(numbers) {
                assert_eq!(name_in(table, number), Some(expected));
            }
        }
        assert_eq!(name_in(ARM, 0x0f_0005), Some("set_tls"));
        assert_eq!(name_in(X86_64, 400), None, "the numbers have gaps");
    }
}
