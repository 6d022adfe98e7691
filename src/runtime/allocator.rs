//! Works around the allocators of the C libraries, so that freed memory is reused or returned.
//!
//! glibc raises its mmap threshold each time a large block is freed. The memory of a single
//! password hash or large body would then be retained forever, once for each thread that allocated
//! one. Other C libraries do not do this.
//!
//! The static binary has zig's allocator in place of musl's. That keeps a free list for each core,
//! and maps new memory after searching only two of them. Memory that one thread allocates and
//! another frees therefore accumulates without bound, so `Heap` uses dlmalloc for small sizes.
//!
//! Source: zig 0.17, `lib/std/heap/SmpAllocator.zig`.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ptr;

use crate::thread_cache::Cached;

/// Larger allocations bypass zig's free lists: each is a mapping of its own.
const SMALL_BYTES_MAX: usize = 32 * 1_024;

/// Blocks of at least this size, which is glibc's initial threshold, are returned to the kernel.
/// With a higher one, a flood of large messages leaves up to 20 MB of free space in the heap.
#[cfg(target_env = "gnu")]
const LARGE_BYTES: i32 = 128 * 1_024;

/// Returns free pages to the kernel, including those between live blocks. It takes a system
/// call for each free range, so it is too slow for every request.
pub fn give_back_pages() {
    if cfg!(target_env = "musl") {
        crate::small_heap::HEAP.give_back_pages();
    }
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

/// The system allocator, with dlmalloc for small sizes in builds with musl.
pub(crate) struct Heap;

fn is_small(size: usize) -> bool {
    cfg!(any(target_env = "musl", test)) && size <= SMALL_BYTES_MAX
}

// SAFETY: the size alone decides which of the two allocators owns the memory.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller promises.
        match is_small(layout.size()) {
            true => unsafe { Cached.alloc(layout) },
            false => unsafe { System.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller promises.
        match is_small(layout.size()) {
            true => unsafe { Cached.alloc_zeroed(layout) },
            false => unsafe { System.alloc_zeroed(layout) },
        }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: the memory was allocated with this layout.
        match is_small(layout.size()) {
            true => unsafe { Cached.dealloc(memory, layout) },
            false => unsafe { System.dealloc(memory, layout) },
        }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as the caller promises.
        match [layout.size(), size].map(is_small) {
            [false, false] => unsafe { System.realloc(memory, layout, size) },
            _ => unsafe { relocate(self, memory, layout, size) },
        }
    }
}

/// Resizes an allocation by copying it to a new one.
///
/// # Safety
/// As for [`GlobalAlloc::realloc`].
pub(crate) unsafe fn relocate(
    allocator: &impl GlobalAlloc,
    memory: *mut u8,
    layout: Layout,
    size: usize,
) -> *mut u8 {
    // SAFETY: the memory was allocated with `layout`, and `size` is valid with its alignment.
    unsafe {
        let new = allocator.alloc(Layout::from_size_align_unchecked(size, layout.align()));
        if !new.is_null() {
            ptr::copy_nonoverlapping(memory, new, size.min(layout.size()));
            allocator.dealloc(memory, layout);
        }
        new
    }
}
