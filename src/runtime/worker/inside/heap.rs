//! A counting allocator for a realm. Walking the heap instead would take longer than a short run.

use std::cell::Cell;
use std::rc::Rc;

use rquickjs::allocator::{Allocator, RustAllocator};

thread_local! {
    static TOTAL_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Bytes in use by all realms of this thread.
pub fn total_bytes() -> usize {
    TOTAL_BYTES.get()
}

/// Rust's allocator, with a count of the bytes in use.
#[derive(Clone, Debug, Default)]
pub struct Heap(Rc<Cell<usize>>);

impl Heap {
    /// Bytes in use.
    pub fn bytes(&self) -> usize {
        self.0.get()
    }

    fn count_alloc(&self, block: *mut u8) -> *mut u8 {
        if !block.is_null() {
            // SAFETY: this allocator has just allocated the block.
            let bytes = unsafe { RustAllocator::usable_size(block) };
            self.0.set(self.0.get() + bytes);
            TOTAL_BYTES.set(TOTAL_BYTES.get() + bytes);
        }
        block
    }

    /// # Safety
    /// The block must come from this allocator.
    unsafe fn count_dealloc(&self, block: *mut u8) {
        // SAFETY: as the caller promises.
        let bytes = unsafe { RustAllocator::usable_size(block) };
        self.subtract(bytes);
    }

    fn subtract(&self, bytes: usize) {
        self.0.set(self.0.get() - bytes);
        TOTAL_BYTES.set(TOTAL_BYTES.get() - bytes);
    }
}

// SAFETY: every block is allocated, measured and freed by `RustAllocator`.
unsafe impl Allocator for Heap {
    fn alloc(&mut self, size: usize) -> *mut u8 {
        self.count_alloc(RustAllocator.alloc(size))
    }

    fn calloc(&mut self, count: usize, size: usize) -> *mut u8 {
        self.count_alloc(RustAllocator.calloc(count, size))
    }

    unsafe fn dealloc(&mut self, block: *mut u8) {
        // SAFETY: as the caller promises; it is not used afterwards.
        unsafe {
            self.count_dealloc(block);
            RustAllocator.dealloc(block);
        }
    }

    unsafe fn realloc(&mut self, block: *mut u8, new_size: usize) -> *mut u8 {
        // SAFETY: as the caller promises.
        let before = unsafe { RustAllocator::usable_size(block) };
        // SAFETY: as the caller promises. If reallocation fails, the old block is unchanged.
        let new = unsafe { RustAllocator.realloc(block, new_size) };
        if !new.is_null() {
            self.subtract(before);
        }
        self.count_alloc(new)
    }

    unsafe fn usable_size(block: *mut u8) -> usize {
        // SAFETY: as the caller promises.
        unsafe { RustAllocator::usable_size(block) }
    }
}
