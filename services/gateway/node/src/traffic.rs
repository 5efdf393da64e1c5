//! Asks this node's proxies about the requests of their routes.

use std::{path::PathBuf, time::Duration};

use futures::future::join_all;
use tokio::time::timeout;

use crate::{directory::Directory, instance::Instance};

/// Longer than a check takes, and shorter than the API server waits.
const TIMEOUT: Duration = Duration::from_millis(3500);

/// Takes the new records of the proxies in `directory`, or makes them check the route `KIND/NAMESPACE/NAME`.
/// Proxies that do not respond, or do not know the command, are left out.
pub async fn traffic(directory: PathBuf, checked: Option<String>) -> Vec<Vec<u8>> {
    let mut requests = Vec::new();
    for directory in Directory::list(&directory) {
        // A draining proxy still has records, but its table is outdated.
        for instance in Instance::list(&directory).into_iter().take(if checked.is_some() { 1 } else { usize::MAX }) {
            requests.push(timeout(TIMEOUT, ask(instance, checked.clone())));
        }
    }
    join_all(requests).await.into_iter().flatten().flatten().collect()
}

async fn ask(instance: Instance, checked: Option<String>) -> Option<Vec<u8>> {
    let mut control = instance.connect().await.ok()?;
    match checked {
        Some(route) => control.check(&route).await.ok(),
        None => control.take_traffic().await.ok(),
    }
}
