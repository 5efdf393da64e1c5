//! Ends a command that does not run a server when SIGTERM or SIGINT arrives.

use std::time::Duration;

use anyhow::{Error, Result, anyhow};
use process_runtime::shutdown::{self, Shutdown};

/// How long a command may stay in a blocking call, or take to clean up, after the signal.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Runs `command` until it finishes or a signal arrives. Dropping it removes its temporary files.
///
/// # Errors
/// Returns the command's error, or an error if it was interrupted.
pub async fn run(signals: &Shutdown, command: impl Future<Output = Result<()>>) -> Result<()> {
    let watched = signals.clone();
    tokio::spawn(async move {
        watched.triggered().await;
        tokio::time::sleep(GRACE_PERIOD).await;
        shutdown::exit(Err(interrupted()));
    });
    tokio::select! {
        biased;
        () = signals.triggered() => Err(interrupted()),
        result = command => result,
    }
}

fn interrupted() -> Error {
    anyhow!("the command was interrupted by a signal: run it again to finish")
}
