//! Memory and storage that this process uses, as the kernel counts them (proc(5)).

/// Returns the resident bytes of this process.
pub fn resident_bytes() -> Option<u64> {
    parse_resident_bytes(&std::fs::read_to_string("/proc/self/status").ok()?)
}

/// Parses the resident bytes from `/proc/self/status`, which counts in KiB. `statm` counts in pages
/// instead, which have 16 KiB on a Raspberry Pi 5.
fn parse_resident_bytes(status: &str) -> Option<u64> {
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes * 1_024)
}

/// Returns the bytes that this process has written to storage since it started, or `None` if the
/// kernel does not count them (CONFIG_TASK_IO_ACCOUNTING).
pub fn written_bytes() -> Option<u64> {
    let io = std::fs::read_to_string("/proc/self/io").ok()?;
    let line = io
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes:"));
    line?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_does_not_depend_on_the_page_size() {
        let status = "Name:\troundel\nVmHWM:\t    9000 kB\nVmRSS:\t    8192 kB\n";
        assert_eq!(parse_resident_bytes(status), Some(8 * 1_024 * 1_024));
        assert!(resident_bytes().is_some_and(|bytes| bytes > 0));
    }
}
