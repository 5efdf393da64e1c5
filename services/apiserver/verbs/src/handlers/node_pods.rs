//! Pods of one node, read by name. Each kubelet lists its own, and so do `kubectl describe node` and `kubectl drain`: with all
//! pods of the cluster read for each, 5,000 nodes that connect again would read 750 million.

use std::time::Duration;

use apiserver_kinds::{Filter, RegisteredResource};
use apiserver_request::status_error::Result;
use apiserver_storage::{Objects, Page, WatchCache, keys};

use super::Api;

/// If the watch cache is behind the store and makes no progress for this long, all pods are read instead.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The keys of a node's pods, in order.
pub(super) struct PodsOnNode {
    /// These were all pods of the node at this revision.
    pub revision: i64,
    keys: Vec<String>,
}

impl PodsOnNode {
    pub async fn read(&self, objects: &Objects) -> Result<Page> {
        let mut entries = Vec::with_capacity(self.keys.len());
        for key in &self.keys {
            entries.extend(objects.get_at(key, self.revision).await?);
        }
        Ok(Page { revision: self.revision, entries, remaining: 0 })
    }
}

impl Api {
    /// The pods that a selector can match, if it selects those of one node. `None` if reading all pods is as quick.
    pub(super) async fn pods_on_node(
        &self,
        registered: &RegisteredResource,
        namespace: &str,
        filter: &Filter,
    ) -> Result<Option<PodsOnNode>> {
        let named = &registered.info.resource;
        let is_pod = named.group.is_empty() && named.plural == "pods";
        let Some(node) = filter.required_node().filter(|node| is_pod && !node.is_empty()) else { return Ok(None) };
        if self.authorizer.pods_on(node).is_none() {
            return Ok(None);
        }
        let newest = self.objects.revision().await?;
        if !catches_up(&self.watch_cache, newest.unsigned_abs()).await {
            return Ok(None);
        }
        let Some((placed_at, pods)) = self.authorizer.pods_on(node) else { return Ok(None) };
        // The node of an unreadable pod is unknown, and its kubelet would stop a pod that the list lacks.
        if self.skipped.keys().iter().any(|key| key.starts_with(&keys::resource_prefix(registered.info))) {
            return Ok(None);
        }
        let pods = pods.iter().filter(|pod| namespace.is_empty() || pod.0 == namespace);
        let mut keys: Vec<String> = pods.map(|pod| keys::object(registered.info, &pod.0, &pod.1)).collect();
        keys.sort_unstable();
        // The last change may be newer than what the store had a moment ago.
        Ok(Some(PodsOnNode { revision: newest.max(placed_at), keys }))
    }
}

/// Waits for `revision` as long as the cache makes progress. A busy server's cache lags, and reading all pods would slow it further.
async fn catches_up(cache: &WatchCache, revision: u64) -> bool {
    loop {
        let before = cache.head();
        if cache.wait_for_revision(revision, WAIT_MAX).await {
            return true;
        }
        if cache.head() == before {
            return false;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, sync::Arc};

    use apiserver_storage::testing::MemoryStore;
    use futures::poll;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lagging_cache_is_awaited_until_it_stalls() {
        let cache = WatchCache::new(Arc::new(MemoryStore::new()), Arc::new(|_, _| None));
        let mut waiting = pin!(catches_up(&cache, 5));
        for head in 1..=5 {
            assert!(poll!(&mut waiting).is_pending());
            cache.reset(head);
            tokio::time::advance(2 * WAIT_MAX).await;
        }
        assert!(waiting.await);
        assert!(!catches_up(&cache, 6).await);
    }
}
