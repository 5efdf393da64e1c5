//! What the proxy leaves to the next program when its process restarts in place.

use std::sync::atomic::{AtomicBool, Ordering};

static HAS_BEGUN: AtomicBool = AtomicBool::new(false);

/// The next shutdown is part of a restart: the rules stay in the kernel, whatever the options say.
pub fn begin() {
    HAS_BEGUN.store(true, Ordering::SeqCst);
}

pub(crate) fn has_begun() -> bool {
    HAS_BEGUN.load(Ordering::SeqCst)
}
