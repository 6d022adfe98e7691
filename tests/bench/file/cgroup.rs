//! A memory limit for one process, by a control group of version 1 or 2.

use std::fs;
use std::io;
use std::path::PathBuf;

/// A control group below the benchmark's own, so that outer limits still apply. Drop it after its
/// process has ended.
pub struct MemoryLimit(PathBuf);

impl MemoryLimit {
    /// Limits a process to `bytes`, including its page cache, without swap.
    ///
    /// # Errors
    /// The benchmark may not create a group with a memory controller.
    pub fn apply(pid: u32, bytes: u64) -> io::Result<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        let own = |marker| (groups.lines()).find_map(|line| Some(line.split_once(marker)?.1));
        let (parent, limit, swap) = match (own(":memory:"), own("0::")) {
            (Some(path), _) => (
                format!("/sys/fs/cgroup/memory{path}"),
                "memory.limit_in_bytes",
                "memory.swappiness",
            ),
            (None, Some(path)) => (
                format!("/sys/fs/cgroup{path}"),
                "memory.max",
                "memory.swap.max",
            ),
            (None, None) => return Err(io::ErrorKind::Unsupported.into()),
        };
        let path = PathBuf::from(parent).join(format!("roundel-bench-{pid}"));
        fs::create_dir(&path)?;
        let group = MemoryLimit(path);
        fs::write(group.0.join(limit), bytes.to_string())?;
        // A kernel without swap has no such file.
        let _ = fs::write(group.0.join(swap), "0");
        fs::write(group.0.join("cgroup.procs"), pid.to_string())?;
        Ok(group)
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}
