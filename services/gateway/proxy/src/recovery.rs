//! Probes a failed endpoint in the background, so that no request has to find out whether it has recovered.

use std::{
    net::SocketAddr,
    sync::{
        Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    net::TcpStream,
    sync::Semaphore,
    time::{sleep, timeout},
};

const INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(2);
/// Lets an unused proxy become idle.
const PROBES_MAX: usize = 100;
/// Many failed endpoints of one namespace must not keep the recovered endpoints of others out of use.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
/// Part of [`crate::limits::OWN_FILES`].
static SOCKETS: Semaphore = Semaphore::const_new(16);

/// Clears `is_failed` when the endpoint accepts a connection, or is no longer probed.
pub async fn probe(address: SocketAddr, is_failed: Weak<AtomicBool>) {
    for _ in 0..PROBES_MAX {
        sleep(INTERVAL).await;
        let Ok(_permit) = timeout(QUEUE_TIMEOUT, SOCKETS.acquire()).await else { break };
        if is_failed.strong_count() == 0 || matches!(timeout(TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_))) {
            break;
        }
    }
    if let Some(is_failed) = is_failed.upgrade() {
        is_failed.store(false, Relaxed);
    }
}
