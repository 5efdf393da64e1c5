//! Reads a volume without waiting for a master that has stopped responding.

use std::{sync::Arc, time::Duration};

use api_client::{Client, Error};
use proto::k8s::core::v1::PersistentVolume;
use tracing::info;

const SECOND_ATTEMPT_DELAY: Duration = Duration::from_secs(1);

/// Creates a client with a new connection, which goes to a master that completes a handshake.
pub type Reconnect = Arc<dyn Fn() -> anyhow::Result<Client> + Send + Sync>;

/// Also returns the client that got the response.
///
/// `shared` carries the watches. Trying it first makes them leave a dead master too.
pub async fn read(
    shared: &Client,
    reconnect: Option<Reconnect>,
    volume: &str,
) -> Result<(PersistentVolume, Client), Error> {
    let second = async move {
        tokio::time::sleep(SECOND_ATTEMPT_DELAY).await;
        let client = reconnect?().ok()?;
        let found = client.get::<PersistentVolume>("", volume).await.ok()?;
        info!(volume, "read a replication record over a new connection, because the master was slow to respond");
        Some((found, client))
    };
    tokio::select! {
        found = shared.get::<PersistentVolume>("", volume) => found.map(|found| (found, shared.clone())),
        Some(answer) = second => Ok(answer),
    }
}
