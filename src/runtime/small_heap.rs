//! dlmalloc behind one lock, with a way to return its free pages.
//!
//! By itself dlmalloc returns only the end of its heap. The gaps that a flushed write buffer leaves
//! would stay resident, and come to a third of a board's memory.

use std::alloc::Layout;
use std::ptr;
use std::sync::Mutex;

use dlmalloc::{Allocator, Dlmalloc};
use nix::libc;
use roundel_base::sync::lock;

/// Gaps are taken in pieces of these sizes. One page of each piece stays resident.
const PIECE_BYTES: [usize; 4] = [1_024 * 1_024, 256 * 1_024, 64 * 1_024, 16 * 1_024];

/// The heap of the program.
pub(crate) static HEAP: SmallHeap = SmallHeap::new();

pub(crate) struct SmallHeap(Mutex<Dlmalloc<Pages>>);

impl SmallHeap {
    const fn new() -> Self {
        let pages = Pages {
            default: Dlmalloc::new(),
            may_grow: true,
        };
        SmallHeap(Mutex::new(Dlmalloc::new_with_allocator(pages)))
    }

    /// # Safety
    /// As for [`std::alloc::GlobalAlloc::alloc`].
    pub(crate) unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller promises.
        unsafe { lock(&self.0).malloc(layout.size(), layout.align()) }
    }

    /// # Safety
    /// As for [`std::alloc::GlobalAlloc::dealloc`].
    pub(crate) unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: as the caller promises.
        unsafe { lock(&self.0).free(memory, layout.size(), layout.align()) }
    }

    /// Allocates all gaps, discards their pages, and frees them again.
    pub(crate) fn give_back_pages(&self) {
        let (mut heap, mut last) = (lock(&self.0), ptr::null_mut::<u8>());
        heap.allocator_mut().may_grow = false;
        // SAFETY: each piece is an allocation of this function. Its first word points to the piece
        // before, and only whole pages between that word and its end are discarded.
        unsafe {
            let page = libc::sysconf(libc::_SC_PAGESIZE) as usize;
            for bytes in PIECE_BYTES {
                while let Some(piece) = Some(heap.c_malloc(bytes)).filter(|it| !it.is_null()) {
                    piece.cast::<*mut u8>().write(last);
                    last = piece;
                    let skipped = (page - piece.addr() % page).min(bytes);
                    let length = (bytes - skipped) / page * page;
                    libc::madvise(piece.add(skipped).cast(), length, libc::MADV_DONTNEED);
                }
            }
            while !last.is_null() {
                let before = last.cast::<*mut u8>().read();
                heap.c_free(last);
                last = before;
            }
        }
        heap.allocator_mut().may_grow = true;
    }
}

/// dlmalloc's source of pages, which can refuse to supply more.
struct Pages {
    /// An unused heap. The crate exports its own source only as a part of one.
    default: Dlmalloc,
    may_grow: bool,
}

// SAFETY: every call fails or is passed on unchanged.
unsafe impl Allocator for Pages {
    fn alloc(&self, size: usize) -> (*mut u8, usize, u32) {
        match self.may_grow {
            true => self.default.allocator().alloc(size),
            false => (ptr::null_mut(), 0, 0),
        }
    }

    fn remap(&self, memory: *mut u8, old: usize, new: usize, can_move: bool) -> *mut u8 {
        self.default.allocator().remap(memory, old, new, can_move)
    }

    fn free_part(&self, memory: *mut u8, old: usize, new: usize) -> bool {
        self.default.allocator().free_part(memory, old, new)
    }

    fn free(&self, memory: *mut u8, size: usize) -> bool {
        self.default.allocator().free(memory, size)
    }

    fn can_release_part(&self, flags: u32) -> bool {
        self.default.allocator().can_release_part(flags)
    }

    fn allocates_zeros(&self) -> bool {
        self.default.allocator().allocates_zeros()
    }

    fn page_size(&self) -> usize {
        self.default.allocator().page_size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_lose_their_pages_and_their_neighbours_keep_their_content() {
        let (heap, layout) = (SmallHeap::new(), Layout::new::<[u8; 1_000]>());
        // One mapping, whatever other threads map meanwhile.
        assert!(lock(&heap.0).set_granularity(8 << 20));
        let (mut kept, mut freed) = (Vec::new(), Vec::new());
        unsafe {
            for number in 0..=4_000 {
                let memory = heap.alloc(layout);
                memory.write_bytes(7, layout.size());
                if number % 500 == 0 {
                    &mut kept
                } else {
                    &mut freed
                }
                .push(memory);
            }
            freed.iter().for_each(|it| heap.dealloc(*it, layout));
            // A discarded page reads as zeros.
            let resident = || freed.iter().filter(|it| it.add(500).read() == 7).count();
            assert_eq!(resident(), freed.len());
            heap.give_back_pages();
            assert!(resident() < freed.len() / 3, "{}", resident());
            assert!(
                kept.iter()
                    .all(|it| it.cast::<[u8; 1_000]>().read() == [7; 1_000])
            );
            assert!(!heap.alloc(Layout::new::<[u8; 9 << 20]>()).is_null());
        }
    }
}
