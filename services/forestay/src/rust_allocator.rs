//! Adjusts how mimalloc uses the kernel's memory.

use std::{convert::Infallible, time::Duration};

use process_runtime::tick;

/// Startup leaves about 12 MiB of free pages.
const FIRST_DELAY: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_secs(10);

#[allow(unsafe_code, reason = "the signature is that of mimalloc.h, and any thread may call the function")]
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// mimalloc's feature `no_thp` disables transparent huge pages for the process, and containers would inherit that. After
/// this call, mimalloc still does not request them.
pub fn allow_huge_pages_in_children() {
    // If the kernel rejects this call, it also rejected mimalloc's.
    let _ = nix::sys::prctl::set_thp_disable(false);
}

/// Returns free memory to the kernel. mimalloc does so only during later allocations, which an idle process lacks.
///
/// Covers the pages that no thread owns, and those of the calling thread.
pub async fn keep_trimmed() -> Infallible {
    tick::sleep(FIRST_DELAY).await;
    loop {
        mi_collect(true);
        tick::sleep(INTERVAL).await;
    }
}
