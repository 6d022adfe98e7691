//! The program's allocator, mimalloc, and its settings.

use std::ffi::c_long;

use mimalloc::sys::{mi_option_arena_purge_immediate_size, mi_option_arena_reserve};

pub use mimalloc::MiMalloc as Allocator;

/// The address space that the allocator takes at a time, first before `main`. A script worker keeps
/// that, so the default of 1 GiB would void its limit of memory.
pub const RESERVE_BYTES: usize = 88 << 20;

/// Free ranges of this size return to the kernel at once, or a flood of large requests would leave
/// 30 MB of them. The buffer for a block of a file takes 640 KiB, and is reused.
const RETURNED_KIB_MIN: c_long = 768;

/// Returns free pages to the kernel. It takes a system call for each free range, so it is too slow
/// for every request.
pub fn give_back_pages() {
    mimalloc::collect(true);
}

/// Applies the settings. The standard library allocates before `main`, so this must run as a
/// constructor of the executable.
pub extern "C" fn configure() {
    mimalloc::option_set(mi_option_arena_reserve, (RESERVE_BYTES >> 10) as c_long);
    mimalloc::option_set(mi_option_arena_purge_immediate_size, RETURNED_KIB_MIN);
}
