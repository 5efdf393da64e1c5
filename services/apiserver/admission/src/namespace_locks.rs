//! One lock per namespace, for writes that would only conflict with each other.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

/// The locks of the namespaces in which such writes happened.
#[derive(Default)]
pub struct NamespaceLocks(Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>);

impl NamespaceLocks {
    pub async fn lock(&self, namespace: &str) -> OwnedMutexGuard<()> {
        let lock = self.0.lock().entry(namespace.to_owned()).or_default().clone();
        lock.lock_owned().await
    }
}
