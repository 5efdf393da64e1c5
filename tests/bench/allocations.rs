//! Allocations of the control plane for each of its most frequent requests. Unlike times they hardly depend on the machine.
//!
//! The control plane runs in this process, on threads that are counted; the client's thread is not. RocksDB does not use
//! Rust's allocator.

mod budget;
mod in_process;

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

use process_runtime::shutdown::Shutdown;
use tests::{cluster::settings, eventually};

use crate::{headline::planes::WITHOUT_NODE, rest::Endpoint};

static IS_COUNTING: AtomicBool = AtomicBool::new(false);
static CALLS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_CLIENT: Cell<bool> = const { Cell::new(false) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count(bytes: usize) {
    in_process::ALLOCATIONS.set(in_process::ALLOCATIONS.get() + 1);
    if IS_COUNTING.load(Relaxed) && !IS_CLIENT.get() {
        CALLS.fetch_add(1, Relaxed);
        budget::record(bytes);
    }
}

#[allow(unsafe_code, reason = "each call goes to the system's allocator unchanged, and counting does not recurse")]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size);
        unsafe { System.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { System.dealloc(block, layout) }
    }
}

/// Starts a control plane with default settings, and runs `requests` on a thread that is not counted.
async fn with_control_plane<F: Future<Output = ()> + 'static>(requests: fn(Endpoint) -> F) {
    let folder = tempfile::tempdir().unwrap();
    let settings = settings(folder.path(), &WITHOUT_NODE);
    let shutdown = Shutdown::new();
    let running = tokio::spawn(forestay::up::up(settings.clone(), shutdown.clone()));
    eventually("the API answers", async || settings.directories().admin_kubeconfig().exists().then_some(())).await;
    let client = move || {
        IS_CLIENT.set(true);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(requests(Endpoint::of(&settings)));
        IS_CLIENT.set(false);
    };
    tokio::task::spawn_blocking(client).await.unwrap();
    shutdown.trigger();
    running.await.unwrap().unwrap();
}
