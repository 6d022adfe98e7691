//! dlmalloc with a small cache for each busy thread.
//!
//! dlmalloc has one lock for all threads, and merges each freed chunk with its neighbours. That
//! takes a tenth of a put or a get. A thread instead keeps what it frees in one list for each size
//! class, and reuses the last first, which is still in the processor's cache.
//!
//! A full cache is emptied, so memory that one thread allocates and another frees cannot pile up.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ptr;

use crate::small_heap::HEAP;

/// The bytes that one thread keeps.
const KEPT_BYTES_MAX: usize = 256 * 1_024;
/// dlmalloc's alignment, which is also the step between the sizes of its chunks.
const STEP: usize = 2 * HEADER_BYTES;
/// The part of a chunk that dlmalloc itself uses.
const HEADER_BYTES: usize = size_of::<usize>();
/// Each size of chunk up to 16 KiB is a class, so rounding wastes nothing.
const CLASSES: usize = 16 * 1_024 / STEP;

/// The first word of a free allocation points to the next one of its class.
struct Cache {
    lists: [Cell<*mut u8>; CLASSES],
    bytes: Cell<usize>,
}

thread_local! {
    static CACHE: Cell<Option<&'static Cache>> = const { Cell::new(None) };
}

/// Empties this thread's cache, which the first call creates. It is never freed, so only threads
/// that last as long as the board may call this.
pub(crate) fn renew() {
    match CACHE.get() {
        Some(cache) => cache.empty(),
        None if cfg!(any(target_env = "musl", test)) => {
            let lists = [const { Cell::new(ptr::null_mut()) }; CLASSES];
            CACHE.set(Some(Box::leak(Box::new(Cache {
                lists,
                bytes: Cell::new(0),
            }))));
        }
        None => {}
    }
}

fn class_of(size: usize, align: usize) -> Option<usize> {
    let class = (size + HEADER_BYTES - 1) / STEP;
    (class < CLASSES && align <= STEP).then_some(class)
}

fn layout_of(class: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and the size is small.
    unsafe { Layout::from_size_align_unchecked(class * STEP + HEADER_BYTES, STEP) }
}

/// Returns the layout that dlmalloc gets. It is the same in threads without a cache.
fn rounded(layout: Layout) -> Layout {
    class_of(layout.size(), layout.align()).map_or(layout, layout_of)
}

impl Cache {
    #[inline]
    fn pop(&self, class: usize) -> Option<*mut u8> {
        let first = Some(self.lists[class].get()).filter(|it| !it.is_null())?;
        // SAFETY: the list owns the allocation, and `dealloc` has written its first word.
        self.lists[class].set(unsafe { first.cast::<*mut u8>().read() });
        self.bytes.set(self.bytes.get() - layout_of(class).size());
        Some(first)
    }

    #[cold]
    fn empty(&self) {
        for class in 0..CLASSES {
            while let Some(memory) = self.pop(class) {
                // SAFETY: dlmalloc has allocated it with this layout.
                unsafe { HEAP.dealloc(memory, layout_of(class)) };
            }
        }
    }
}

/// The allocator.
pub(crate) struct Cached;

// SAFETY: all memory comes from dlmalloc with its rounded layout, and has one owner at a time.
unsafe impl GlobalAlloc for Cached {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let kept = class_of(layout.size(), layout.align()).and_then(|it| CACHE.get()?.pop(it));
        // SAFETY: as the caller promises.
        kept.unwrap_or_else(|| unsafe { HEAP.alloc(rounded(layout)) })
    }

    #[inline]
    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        let Some((class, cache)) = class_of(layout.size(), layout.align()).zip(CACHE.get()) else {
            // SAFETY: the memory was allocated with this layout.
            return unsafe { HEAP.dealloc(memory, rounded(layout)) };
        };
        // SAFETY: every class has room and alignment for a pointer.
        unsafe {
            memory
                .cast::<*mut u8>()
                .write(cache.lists[class].replace(memory))
        };
        cache.bytes.set(cache.bytes.get() + layout_of(class).size());
        if cache.bytes.get() > KEPT_BYTES_MAX {
            cache.empty();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_of_another_thread_is_reused_without_overlap_and_within_the_limit() {
        let layouts = || {
            (1..20_000)
                .step_by(7)
                .map(|it| Layout::from_size_align(it, 1 << (it % 8)).unwrap())
        };
        let allocate = move || {
            Vec::from_iter(layouts().map(|layout| unsafe {
                let memory = Cached.alloc(layout);
                memory.write_bytes(layout.size() as u8, layout.size());
                memory.expose_provenance()
            }))
        };
        let free = |all: Vec<usize>| {
            for (address, layout) in all.into_iter().zip(layouts()) {
                let memory = ptr::with_exposed_provenance_mut::<u8>(address);
                let content = unsafe { std::slice::from_raw_parts(memory, layout.size()) };
                assert!(
                    address % layout.align() == 0
                        && *content == vec![layout.size() as u8; layout.size()]
                );
                unsafe { Cached.dealloc(memory, layout) };
                assert!(CACHE.get().unwrap().bytes.get() <= KEPT_BYTES_MAX);
            }
        };
        renew();
        free(std::thread::spawn(allocate).join().unwrap());
        let kept = || CACHE.get().unwrap().bytes.get();
        assert_ne!(kept(), 0);
        let again = allocate();
        assert_eq!(kept(), 0);
        free(again);
        renew();
        assert_eq!(kept(), 0);
    }
}
