//! Evidence beyond the current objects: recent logs, kernel state, deleted pods, volume usage and the history.
//!
//! What the caller may not read, or the cluster does not provide, is empty.

use api_client::{Target, target};
use proto::{
    Kind,
    forestay::{
        api::v1::Change,
        node::v1::{DeletedPod, Observation},
    },
    k8s::core::v1::Pod,
};

use super::{Snapshot, Stored};
use crate::{
    log::record::{self, Record},
    query::{Query, QueryResult},
    report::ObjectRef,
};

/// Pods whose nodes are asked for recent logs and kernel state, in one diagnosis or survey.
const EXAMINED_MAX: usize = 300;

impl Snapshot {
    fn may_examine(&self, pod: &Pod) -> bool {
        let mut examined = self.examined.lock();
        if examined.len() < EXAMINED_MAX {
            examined.insert(pod.meta().uid.clone());
        }
        let may = examined.contains(&pod.meta().uid);
        if !may {
            self.note_unusable(&format!("the logs of running pods beyond the first {EXAMINED_MAX}"));
        }
        may
    }

    /// The latest records of a running container, oldest first.
    pub fn recent_log(&self, pod: &Pod, container: &str) -> Vec<Record> {
        let (namespace, name) = (pod.meta().namespace.clone(), pod.meta().name.clone());
        let query = Query::RecentLog { namespace, pod: name, container: container.to_owned() };
        let Some(QueryResult::Log(text)) = self.result(query, self.may_examine(pod)) else { return Vec::new() };
        record::parse(text, self.now)
    }

    /// Makes explanations read these logs again.
    pub(crate) fn forget_recent_logs(&mut self, of: &str) {
        let is_kept = |query: &Query| !matches!(query, Query::RecentLog { namespace, .. } if namespace == of);
        self.results.retain(|query, _| is_kept(query));
        self.answers.retain(|query, _| is_kept(query));
    }

    pub fn observation(&self, pod: &Pod) -> Option<&Observation> {
        if self.is_deleted(pod) {
            return None;
        }
        let query = Query::Observation { namespace: pod.meta().namespace.clone(), pod: pod.meta().name.clone() };
        let QueryResult::Observation(found) = self.result(query, self.may_examine(pod))? else { return None };
        Some(found)
    }

    /// The recorded changes of an object, a resource or a namespace, newest first.
    pub fn changes(&self, target: Target) -> &[Change] {
        match self.result(Query::Changes(target), true) {
            Some(QueryResult::Changes(changes)) => changes,
            _ => &[],
        }
    }

    pub fn changes_of<K: Stored>(&self, namespace: &str, name: &str) -> &[Change] {
        self.changes(target::<K>(namespace, name))
    }

    /// The deleted pods of a workload, or those with a pod's name, newest first.
    pub fn deleted_pods(&self, object: &ObjectRef) -> &[DeletedPod] {
        match self.result(Query::DeletedPods(object.clone()), true) {
            Some(QueryResult::DeletedPods(pods)) => pods,
            _ => &[],
        }
    }

    /// Whether the pod came from [`Self::deleted_pods`].
    pub fn is_deleted(&self, pod: &Pod) -> bool {
        self.deleted.contains(&pod.meta().uid)
    }

    /// How far the resync of a replicated volume has come, according to one of its nodes.
    pub fn resync_percent(&self, node: &str, volume: &str) -> Option<u32> {
        let query = Query::VolumeCopies { node: node.to_owned() };
        let QueryResult::VolumeCopies(copies) = self.result(query, true)? else { return None };
        copies.iter().find(|copy| copy.volume == volume)?.resync_percent
    }

    /// The used and the total bytes of a mounted claim.
    pub fn claim_usage(&self, namespace: &str, name: &str) -> Option<(u64, u64)> {
        let query = Query::ClaimUsage { namespace: namespace.to_owned() };
        let QueryResult::Usage(all) = self.result(query, true)? else { return None };
        let series =
            all.iter().find(|one| !one.has_ended && one.metadata.as_ref().is_some_and(|it| it.name == name))?;
        Some((series.points.last()?.volume_bytes, series.volume_capacity_bytes))
    }
}
