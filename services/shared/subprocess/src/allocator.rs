//! Ends a child before an allocation would exceed its limit.

#![allow(unsafe_code, reason = "all calls are passed on unchanged, and `_exit` takes only a number")]

use std::{
    alloc::{GlobalAlloc, Layout},
    sync::atomic::{AtomicBool, AtomicIsize, Ordering::Relaxed},
};

/// The exit code of a child that has reached its memory limit.
pub const OUT_OF_MEMORY: i32 = 12;

/// Every allocation reads this, so it must not share a cache line with data that the parent writes.
#[repr(align(128))]
struct Limit {
    is_set: AtomicBool,
    bytes_left: AtomicIsize,
}

static LIMIT: Limit = Limit { is_set: AtomicBool::new(false), bytes_left: AtomicIsize::new(0) };

/// A global allocator that counts bytes in a child, and only tests a flag in any other process.
pub struct Limited<A>(pub A);

pub fn set_limit(bytes: usize) {
    LIMIT.bytes_left.store(bytes.try_into().unwrap_or(isize::MAX), Relaxed);
    LIMIT.is_set.store(true, Relaxed);
}

/// Runs no exit handlers, which could allocate or wait for another thread.
pub fn exit(code: i32) -> ! {
    unsafe { nix::libc::_exit(code) }
}

#[inline(always)]
fn charge(bytes: isize) {
    if LIMIT.is_set.load(Relaxed) {
        count(bytes);
    }
}

#[cold]
fn count(bytes: isize) {
    if LIMIT.bytes_left.fetch_sub(bytes, Relaxed) < bytes {
        exit(OUT_OF_MEMORY);
    }
}

// The size of a layout never exceeds `isize::MAX`.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Limited<A> {
    #[inline(always)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        charge(layout.size() as isize);
        unsafe { self.0.alloc(layout) }
    }

    #[inline(always)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        charge(layout.size() as isize);
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline(always)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        charge(-(layout.size() as isize));
        unsafe { self.0.dealloc(block, layout) }
    }

    #[inline(always)]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        charge(size as isize - layout.size() as isize);
        unsafe { self.0.realloc(block, layout, size) }
    }
}
