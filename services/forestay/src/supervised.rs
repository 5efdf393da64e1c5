//! A child process of `forestay up --masters`.

use std::{
    io::{self, Read},
    thread,
};

use process_runtime::shutdown::Shutdown;
use tracing::warn;

/// Stops this process when its parent exits, which closes standard input.
pub fn stop_when_parent_exits(shutdown: &Shutdown) {
    let shutdown = shutdown.clone();
    // In a thread, since a blocking read of standard input cannot be cancelled.
    let reading = thread::Builder::new().name("keeper".to_owned()).spawn(move || {
        let mut ignored = [0; 64];
        while io::stdin().read(&mut ignored).is_ok_and(|count| count > 0) {}
        if !shutdown.is_triggered() {
            warn!("parent process exited; stopping");
            shutdown.trigger();
        }
    });
    if let Err(error) = reading {
        warn!(%error, "cannot monitor the parent process");
    }
}
