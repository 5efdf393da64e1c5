//! Takes the restart lock before this master restarts itself. The settings follower releases the lock after the restart,
//! because new settings must pass their trial first.

use std::{convert::Infallible, time::Duration};

use api_client::Backoff;
use forestay_operations::restart;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};
use tracing::{info, warn};

use crate::plans::Engine;

/// A master that cannot use the store for this long contributes to no quorum, and the restart may be what repairs it.
const OUTAGE_MAX: Duration = Duration::from_secs(30);

/// Held while a task acquires, uses or releases the restart lock, so that no other task releases it before the restart.
pub static LOCK_USER: Mutex<()> = Mutex::const_new(());

/// Serves [`restart::request_in_turn`]. `machine` is this master's name in an upgrade.
pub async fn run(engine: &Engine, machine: &str) -> Infallible {
    let (reason, _serving) = restart::until_requested_in_turn().await;
    let (mut reached_store, mut logged) = (Instant::now(), None);
    let mut backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));
    let user = loop {
        let user = LOCK_USER.lock().await;
        match timeout(OUTAGE_MAX, engine.lock_restart(Some(machine))).await {
            Ok(Ok(None)) => break user,
            Ok(Ok(Some(blocked))) => {
                if logged.as_ref() != Some(&blocked) {
                    info!(reason, %blocked, "a restart is delayed");
                }
                (reached_store, logged) = (Instant::now(), Some(blocked));
            }
            _ if reached_store.elapsed() < OUTAGE_MAX => {}
            _ => {
                warn!("restarting without the restart lock, because the store is unavailable");
                break user;
            }
        }
        drop(user);
        sleep(backoff.wait()).await;
    };
    // This task may be dropped before the others have stopped.
    std::mem::forget(user);
    restart::request(&reason);
    std::future::pending().await
}
