//! The memory of a realm, counted as it is taken: to walk a heap takes longer than a short run.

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

/// Rust's allocator, and how much of it is in use.
#[derive(Clone, Debug, Default)]
pub struct Heap(Rc<Cell<usize>>);

impl Heap {
    /// Bytes in use.
    pub fn bytes(&self) -> usize {
        self.0.get()
    }

    fn took(&self, block: *mut u8) -> *mut u8 {
        if !block.is_null() {
            // SAFETY: the block was made by this allocator just now.
            let bytes = unsafe { RustAllocator::usable_size(block) };
            self.0.set(self.0.get() + bytes);
            TOTAL_BYTES.set(TOTAL_BYTES.get() + bytes);
        }
        block
    }

    /// # Safety
    /// The block is one of this allocator's.
    unsafe fn gives_back(&self, block: *mut u8) {
        // SAFETY: as the caller promises.
        let bytes = unsafe { RustAllocator::usable_size(block) };
        self.freed(bytes);
    }

    fn freed(&self, bytes: usize) {
        self.0.set(self.0.get() - bytes);
        TOTAL_BYTES.set(TOTAL_BYTES.get() - bytes);
    }
}

// SAFETY: every block is made, measured and freed by `RustAllocator`.
unsafe impl Allocator for Heap {
    fn alloc(&mut self, size: usize) -> *mut u8 {
        self.took(RustAllocator.alloc(size))
    }

    fn calloc(&mut self, count: usize, size: usize) -> *mut u8 {
        self.took(RustAllocator.calloc(count, size))
    }

    unsafe fn dealloc(&mut self, block: *mut u8) {
        // SAFETY: as the caller promises; it is not used afterwards.
        unsafe {
            self.gives_back(block);
            RustAllocator.dealloc(block);
        }
    }

    unsafe fn realloc(&mut self, block: *mut u8, new_size: usize) -> *mut u8 {
        // SAFETY: as the caller promises.
        let before = unsafe { RustAllocator::usable_size(block) };
        // SAFETY: likewise. Where there is no room the old block stays as it is.
        let new = unsafe { RustAllocator.realloc(block, new_size) };
        if !new.is_null() {
            self.freed(before);
        }
        self.took(new)
    }

    unsafe fn usable_size(block: *mut u8) -> usize {
        // SAFETY: as the caller promises.
        unsafe { RustAllocator::usable_size(block) }
    }
}
