//! [`AssignedPod`]: an entry of the cache's table of pods.

use std::{
    borrow::Borrow,
    hash::{Hash, Hasher},
    sync::Arc,
};

use crate::requirements::{PodInfo, PodKey};

/// A pod on a node. It is compared and hashed by its key, so the table needs no copy of the key.
#[derive(Clone, Debug)]
pub struct AssignedPod {
    pub info: Arc<PodInfo>,
    pub node: Arc<str>,
    /// Scheduled here, and not yet bound in the API.
    pub is_assumed: bool,
}

impl Borrow<PodKey> for AssignedPod {
    fn borrow(&self) -> &PodKey {
        &self.info.key
    }
}

impl PartialEq for AssignedPod {
    fn eq(&self, other: &Self) -> bool {
        self.info.key == other.info.key
    }
}

impl Eq for AssignedPod {}

impl Hash for AssignedPod {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.info.key.hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{cache::ClusterCache, testing::pod};

    #[test]
    fn updated_pod_releases_its_earlier_key() {
        let (mut cache, pod) = (ClusterCache::default(), pod("a").build());
        let bound = Arc::new(PodInfo::of(&pod));
        cache.observe_assigned_pod(&bound, "n1");
        cache.observe_assigned_pod(&Arc::new(PodInfo { started_at: Some(7), ..PodInfo::of(&pod) }), "n1");
        assert_eq!(Arc::strong_count(&bound.key.name), 1);
        assert_eq!(cache.remove_pod(&bound.key).unwrap().0.started_at, Some(7));
    }
}
