//! An allocator that reuses the buffers of blocks, and leaves all else to the heap.
//!
//! A block passes through several buffers between two sockets and a disk. The C library maps each
//! afresh, and the page faults take a quarter of an upload's processor time. The buffers are made
//! by different layers and libraries, so only the allocator sees them all.

use std::alloc::{GlobalAlloc, Layout};
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicPtr, Ordering};

use roundel_base::object::BLOCK_BYTES;

use crate::allocator::{Heap, relocate};

/// Every request for a block, with or without the head of a frame, gets a buffer of this layout.
const BUFFER: Layout = match Layout::from_size_align(BLOCK_BYTES + 64 * 1_024, 16) {
    Ok(layout) => layout,
    Err(_) => panic!("the alignment is a power of two"),
};
/// The most buffers that wait to be reused: 9 MiB.
const BUFFERS_MAX: usize = 16;

/// The pool of the program, which `main` installs.
pub static POOL: BlockPool = BlockPool::new();

/// Free buffers. It keeps none before the first call of [`BlockPool::trim`].
pub struct BlockPool {
    /// Each is null, or owns a buffer that came from `Heap` with the layout [`BUFFER`].
    slots: [AtomicPtr<u8>; BUFFERS_MAX],
    is_enabled: AtomicBool,
    /// A buffer was requested since the last trim.
    was_used: AtomicBool,
}

/// The global allocator that uses [`POOL`].
pub struct Allocator;

fn is_pooled(size: usize, align: usize) -> bool {
    (BLOCK_BYTES..=BUFFER.size()).contains(&size) && align <= BUFFER.align()
}

impl BlockPool {
    const fn new() -> Self {
        BlockPool {
            slots: [const { AtomicPtr::new(ptr::null_mut()) }; BUFFERS_MAX],
            is_enabled: AtomicBool::new(false),
            was_used: AtomicBool::new(false),
        }
    }

    /// Frees the buffers unless one was requested since the last call.
    pub fn trim(&self) {
        self.is_enabled.store(true, Ordering::Relaxed);
        if !self.was_used.swap(false, Ordering::Relaxed) {
            while let Some(buffer) = self.take() {
                // SAFETY: the slot owned the buffer.
                unsafe { Heap.dealloc(buffer, BUFFER) };
            }
        }
    }

    fn take(&self) -> Option<*mut u8> {
        let mut taken = self
            .slots
            .iter()
            .map(|it| it.swap(ptr::null_mut(), Ordering::Acquire));
        taken.find(|buffer| !buffer.is_null())
    }

    #[inline(never)]
    fn allocate(&self) -> *mut u8 {
        self.was_used.store(true, Ordering::Relaxed);
        // SAFETY: the layout is not empty.
        self.take().unwrap_or_else(|| unsafe { Heap.alloc(BUFFER) })
    }

    /// # Safety
    /// The buffer must come from `allocate`, and must not be used again.
    #[inline(never)]
    unsafe fn release(&self, buffer: *mut u8) {
        let (empty, stored, seen) = (ptr::null_mut(), Ordering::Release, Ordering::Relaxed);
        let keeps = |it: &AtomicPtr<u8>| it.compare_exchange(empty, buffer, stored, seen).is_ok();
        if !self.is_enabled.load(Ordering::Relaxed) || !self.slots.iter().any(keeps) {
            // SAFETY: as the caller promises.
            unsafe { Heap.dealloc(buffer, BUFFER) };
        }
    }
}

// SAFETY: the size and alignment alone decide whether memory belongs to the pool or to `Heap`,
// and a pooled buffer is at least as large and as aligned as any request that it serves.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match is_pooled(layout.size(), layout.align()) {
            true => POOL.allocate(),
            // SAFETY: as the caller promises.
            false => unsafe { Heap.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let is_pooled = is_pooled(layout.size(), layout.align());
        // SAFETY: neither layout is empty.
        unsafe { Heap.alloc_zeroed(if is_pooled { BUFFER } else { layout }) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: the memory was allocated with this layout.
        match is_pooled(layout.size(), layout.align()) {
            true => unsafe { POOL.release(memory) },
            false => unsafe { Heap.dealloc(memory, layout) },
        }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as the caller promises.
        match [layout.size(), size].map(|it| is_pooled(it, layout.align())) {
            [false, false] => unsafe { Heap.realloc(memory, layout, size) },
            [true, true] => memory,
            _ => unsafe { relocate(self, memory, layout, size) },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_is_reused_and_freed_after_an_interval_without_requests() {
        let pool = BlockPool::new();
        let kept = || {
            pool.slots
                .iter()
                .filter(|it| !it.load(Ordering::Relaxed).is_null())
                .count()
        };
        let cycle = |count| {
            let buffers = Vec::from_iter((0..count).map(|_| pool.allocate()));
            buffers.iter().for_each(|it| unsafe { pool.release(*it) });
            buffers
        };
        cycle(1);
        assert_eq!(kept(), 0, "nobody would trim it");
        pool.trim();
        assert_eq!(cycle(2), cycle(2));
        cycle(BUFFERS_MAX + 1);
        pool.trim();
        assert_eq!(kept(), BUFFERS_MAX);
        pool.trim();
        assert_eq!(kept(), 0);
    }

    #[test]
    fn content_survives_moves_between_the_pool_and_both_allocators() {
        let layout = |size| Layout::from_size_align(size, 1).unwrap();
        let sizes = [
            100,
            32 * 1_024,
            32 * 1_024 + 1,
            200,
            BLOCK_BYTES,
            BUFFER.size(),
            BUFFER.size() + 1,
            BLOCK_BYTES + 9,
            50,
        ];
        unsafe {
            let mut memory = Allocator.alloc_zeroed(layout(sizes[0]));
            for (mark, pair) in (0..).zip(sizes.windows(2)) {
                memory = Allocator.realloc(memory, layout(pair[0]), pair[1]);
                let bytes = std::slice::from_raw_parts(memory, pair[0].min(pair[1]));
                assert!(bytes.iter().all(|it| *it == mark));
                memory.write_bytes(mark + 1, pair[1]);
            }
            Allocator.dealloc(memory, layout(50));
        }
    }
}
