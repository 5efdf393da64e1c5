//! The global allocator of `raft-store` and `forestay`.

#![allow(
    unsafe_code,
    reason = "the signatures are those of mimalloc.h, and `MiMalloc` frees and resizes any of mimalloc's blocks"
)]

use std::alloc::{GlobalAlloc, Layout};

use mimalloc::MiMalloc;

unsafe extern "C" {
    safe fn mi_malloc(size: usize) -> *mut u8;
}

/// mimalloc, with its plain entry point for word-aligned layouts.
///
/// [`MiMalloc`] always calls the aligned one, which pads most sizes, so that 48 bytes take 64 and 640 take 768.
pub struct Allocator;

// SAFETY: every block of mimalloc is aligned to a word. All other requests are passed on unchanged.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() <= align_of::<usize>() { mi_malloc(layout.size()) } else { unsafe { MiMalloc.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe { MiMalloc.realloc(block, layout, size) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    unsafe extern "C" {
        fn mi_usable_size(block: *const u8) -> usize;
    }

    #[test]
    fn blocks_are_aligned_and_word_aligned_ones_are_not_padded() {
        for (align, size) in
            [8, 16, 64, 4096].into_iter().flat_map(|align| [8, 48, 640, 1280].map(|size| (align, size)))
        {
            let layout = Layout::from_size_align(size, align).unwrap();
            for block in [(); 4].map(|()| unsafe { Allocator.alloc(layout) }) {
                assert!(block.addr().is_multiple_of(align), "{layout:?}");
                assert!(align > 8 || unsafe { mi_usable_size(block) } == size, "{layout:?}");
                unsafe { Allocator.dealloc(block, layout) }
            }
        }
    }
}
