//! Keeps a panic to the work on one object. That object is still there after a restart, so ending the process would only
//! end it again.

use std::{
    any::Any,
    collections::BTreeMap,
    fmt::Display,
    panic::{AssertUnwindSafe, catch_unwind},
};

use futures::FutureExt;
use parking_lot::Mutex;
use tracing::error;

static COUNTS: Mutex<BTreeMap<&'static str, u64>> = Mutex::new(BTreeMap::new());

/// A panic that was caught, logged and counted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("internal error (panic): {message}")]
pub struct Panic {
    pub message: String,
}

/// Runs the work of `controller` on `object`.
///
/// # Errors
/// It panicked. What it has changed until then stays changed.
pub fn contain<T>(controller: &'static str, object: impl Display, work: impl FnOnce() -> T) -> Result<T, Panic> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|payload| report(controller, &object, &*payload))
}

/// As [`contain`], for a future.
///
/// # Errors
/// It panicked.
pub async fn contain_async<T>(
    controller: &'static str,
    object: impl Display,
    work: impl Future<Output = T>,
) -> Result<T, Panic> {
    AssertUnwindSafe(work).catch_unwind().await.map_err(|payload| report(controller, &object, &*payload))
}

/// The panics of this process so far, by controller.
pub fn counts() -> BTreeMap<&'static str, u64> {
    COUNTS.lock().clone()
}

fn report(controller: &'static str, object: &dyn Display, payload: &(dyn Any + Send)) -> Panic {
    let text = payload.downcast_ref::<&str>().copied().or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    let message = text.unwrap_or("no message").to_owned();
    *COUNTS.lock().entry(controller).or_default() += 1;
    error!(controller, %object, panic = message, "panic while handling an object; other objects are not affected");
    Panic { message }
}
