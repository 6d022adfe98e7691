//! Tunes the system allocator so that freed large blocks are returned to the kernel.
//!
//! glibc raises its mmap threshold each time a large block is freed. The memory of a single
//! password hash or large body would then be retained forever, once for each thread that allocated
//! one. Other C libraries do not do this.

/// Blocks of at least this size are always returned to the kernel. This covers the largest body and
/// the memory of a password hash.
#[cfg(target_env = "gnu")]
const LARGE_BYTES: i32 = 1_024 * 1_024;

/// Returns free pages to the kernel, including those between live blocks. Meant for the rare
/// moments when much memory has just been freed, but safe to call at any time.
pub fn give_back_pages() {
    // SAFETY: malloc_trim(3) takes the allocator's own locks, and moves no block.
    #[cfg(target_env = "gnu")]
    unsafe {
        nix::libc::malloc_trim(0)
    };
}

/// Fixes the mmap threshold, so that freed large blocks are returned to the kernel. Call it once,
/// before any large allocation.
pub fn give_back_large_blocks() {
    #[cfg(target_env = "gnu")]
    {
        // SAFETY: mallopt(3) sets an allocator parameter under its own lock; any value is legal.
        let set = unsafe { nix::libc::mallopt(nix::libc::M_MMAP_THRESHOLD, LARGE_BYTES) };
        if set != 1 {
            tracing::debug!("cannot set the allocator's mmap threshold");
        }
    }
}
