//! Starts tasks in the current tracing span, so that their log lines name the same pod.
//!
//! The work is boxed: Tokio's code for a task is compiled again for each type of future or closure.

use std::any::Any;

use futures::FutureExt;
use tokio::task::{JoinError, JoinHandle};
use tracing::{Instrument, Span};

/// As [`tokio::spawn`].
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(task.boxed().in_current_span())
}

/// Runs `work` on a thread that may block.
///
/// # Errors
/// It panicked, or the process is ending.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    let output = spawn_blocking(Box::new(move || Box::new(work()))).await?;
    Ok(*output.downcast().expect("the output is that of `work`"))
}

type Output = Box<dyn Any + Send>;

fn spawn_blocking(work: Box<dyn FnOnce() -> Output + Send>) -> JoinHandle<Output> {
    let span = Span::current();
    tokio::task::spawn_blocking(move || span.in_scope(work))
}
