//! Each check accepts a history up to the write that violates it.

use std::{sync::Arc, time::Duration};

use objects::job::COMPLETION_INDEX;
use proto::{
    Object, Resource, envelope,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job},
        core::v1::{
            ConfigMap, Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, ResourceQuota, Secret, Service,
        },
        networking::v1::IpAddress,
        policy::v1::PodDisruptionBudget,
        storage::v1::VolumeAttachment,
    },
};
use serde_json::{Value, json};

use super::*;
use crate::{
    history::{Change, Stored, key},
    workload::{Outcome, Verb, WRITE_ID, Write, manifests::object},
};

/// An object's uid is its name.
#[derive(Default)]
struct History {
    checker: Checker,
    state: State,
    revision: u64,
    violation: Option<Violation>,
}

impl History {
    fn put<K: Resource>(self, name: &str, manifest: Value) -> Self {
        let mut object: K = object(if K::NAMESPACED { "test" } else { "" }, name, manifest);
        object.meta_mut().uid = name.to_owned();
        let value = envelope::wrap(K::API_VERSION, K::KIND, &Object::of(&object).raw);
        let (key, revision) = (key::<K>(&object.meta().namespace, name), self.revision + 1);
        let create_revision = self.state.objects.get(&key).map_or(revision, |stored| stored.create_revision);
        let stored = Stored::read(&value.into(), create_revision, revision).unwrap();
        self.commit(key, Some(Arc::new(stored)))
    }

    fn remove<K: Resource>(self, name: &str) -> Self {
        self.commit(key::<K>("test", name), None)
    }

    fn commit(mut self, key: String, after: Option<Arc<Stored>>) -> Self {
        assert_eq!(self.violation, None);
        self.revision += 1;
        let before = self.state.objects.remove(&key);
        self.state.objects.extend(after.clone().map(|after| (key.clone(), after)));
        let changes = vec![Change { key, before, after }];
        let transaction = Transaction { revision: self.revision, time: Duration::ZERO, changes };
        self.violation = self.checker.transaction(&transaction, &self.state).err();
        self
    }

    #[track_caller]
    fn violates(self, invariant: &str) {
        assert_eq!(self.violation.map(|violation| violation.invariant), Some(invariant));
    }

    #[track_caller]
    fn ends_with(&self, writes: &[Write], problem: &str) {
        let violation = self.checker.converged(&self.state, &Acknowledged { writes: writes.to_vec() }).unwrap_err();
        assert!(violation.message.contains(problem), "{violation:?}");
    }
}

fn history() -> History {
    History::default().put::<Namespace>("test", json!({}))
}

fn owned(owner: &str, mut manifest: Value) -> Value {
    manifest["metadata"]["ownerReferences"] = json!([{"name": owner, "uid": owner, "controller": true}]);
    manifest
}

fn ready() -> Value {
    let status = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
    owned("app", json!({"spec": {"nodeName": "n1"}, "status": status}))
}

fn terminating(mut manifest: Value) -> Value {
    manifest["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    manifest
}

fn evicted() -> Value {
    let mut pod = terminating(ready());
    pod["status"]["conditions"][0] =
        json!({"type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI"});
    pod
}

fn replicas(count: i32) -> Value {
    json!({"spec": {"replicas": count}})
}

fn twice<K: Resource>(history: History, manifest: Value) -> History {
    history.put::<K>("a", manifest.clone()).put::<K>("b", manifest)
}

#[test]
fn writes_are_stored_as_they_were_answered() {
    let version = |id: &str| json!({"metadata": {"labels": {WRITE_ID: id}}});
    let write = |id: &str, verb, outcome| [Write { key: key::<ConfigMap>("test", "a"), id: id.into(), verb, outcome }];
    let stored = || history().put::<ConfigMap>("a", version("1")).put::<ConfigMap>("a", version("2"));
    let (first, second) =
        (write("1", Verb::Create, Outcome::Unknown), write("2", Verb::Update(2), Outcome::Acknowledged(3)));
    let writes = [first.clone(), second.clone(), write("3", Verb::Update(3), Outcome::Unknown)].concat();
    assert_eq!(stored().checker.converged(&stored().state, &Acknowledged { writes }), Ok(()));

    stored().ends_with(&write("3", Verb::Update(3), Outcome::Acknowledged(4)), "is not stored");
    stored().ends_with(&write("", Verb::Delete, Outcome::Acknowledged(3)), "is not stored");
    stored().ends_with(&write("2", Verb::Update(2), Outcome::Refused), "is stored");
    stored().ends_with(&write("2", Verb::Update(2), Outcome::Acknowledged(4)), "another revision");
    stored().ends_with(&write("2", Verb::Update(1), Outcome::Unknown), "has not seen");
    stored().put::<ConfigMap>("a", version("1")).ends_with(&first, "has come back");
    stored().put::<ConfigMap>("a", json!({})).ends_with(&second, "is overwritten");
    stored().remove::<ConfigMap>("a").ends_with(&second, "no user has asked");
}

#[test]
fn an_ordinal_runs_on_one_node() {
    let running = || history().put::<Pod>("app-0", ready());
    running().remove::<Pod>("app-0").put::<Pod>("app-0", json!({})).violates("ordinal");
    running().put::<Pod>("app-0", json!({"spec": {"nodeName": "n2"}})).violates("ordinal");
}

#[test]
fn an_address_has_one_holder() {
    twice::<Service>(history(), json!({"spec": {"clusterIPs": ["10.96.0.2"]}})).violates("address");
    twice::<Service>(history(), json!({"spec": {"ports": [{"nodePort": 30000}]}})).violates("address");
    let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
    twice::<Service>(history(), json!({"spec": {"type": "LoadBalancer"}, "status": status})).violates("address");
    twice::<Node>(history(), json!({"spec": {"podCIDRs": ["10.244.0.0/24"]}})).violates("address");
}

#[test]
fn a_volume_has_one_claim_and_one_node() {
    let claim = json!({"spec": {"volumeName": "disk"}});
    twice::<PersistentVolumeClaim>(history(), claim.clone()).violates("volume");
    twice::<VolumeAttachment>(history(), json!({"spec": {"source": {"persistentVolumeName": "disk"}}}))
        .violates("volume");
    let volume = |claim: &str| json!({"spec": {"claimRef": {"uid": claim}}});
    let bound = history().put::<PersistentVolumeClaim>("a", claim).put::<PersistentVolume>("disk", volume("a"));
    bound.put::<PersistentVolume>("disk", volume("b")).violates("volume");
}

#[test]
fn a_job_runs_and_counts_nothing_twice() {
    let job = |policy: &str| {
        let spec = json!({"parallelism": 2, "completions": 3, "podReplacementPolicy": policy});
        history().put::<Job>("app", json!({"spec": spec, "status": {"completedIndexes": "2"}}))
    };
    let pod = |index: &str| {
        let mut pod = ready();
        pod["metadata"]["annotations"][COMPLETION_INDEX] = index.into();
        pod
    };
    twice::<Pod>(job("TerminatingOrFailed").put::<Pod>("old", terminating(pod("0"))), pod("0")).violates("job index");
    job("Failed").put::<Pod>("old", terminating(pod("0"))).put::<Pod>("a", pod("0")).violates("job index");
    job("Failed").put::<Pod>("a", pod("2")).violates("job index");
    twice::<Pod>(job("Failed"), ready()).put::<Pod>("c", ready()).violates("parallelism");
    let done = job("Failed").put::<Pod>("a", owned("app", json!({"status": {"phase": "Succeeded"}})));
    let counted = |count: i32| json!({"status": {"succeeded": count}});
    done.put::<Job>("app", counted(1)).put::<Job>("app", counted(2)).violates("job count");
}

#[test]
fn a_cron_job_starts_each_time_once_and_keeps_its_policy() {
    let job = || owned("app", json!({}));
    let started =
        || history().put::<CronJob>("app", json!({"spec": {"concurrencyPolicy": "Forbid"}})).put::<Job>("a", job());
    started().remove::<Job>("a").put::<Job>("a", job()).violates("schedule");
    started().put::<Job>("b", job()).violates("schedule");
}

#[test]
fn evictions_keep_their_budget() {
    let budget = || json!({"spec": {"minAvailable": 1, "selector": {}}});
    let counted = || {
        twice::<Pod>(history().put::<PodDisruptionBudget>("app", budget()), ready())
            .put::<PodDisruptionBudget>("app", budget())
    };
    twice::<Pod>(counted(), evicted()).violates("disruption budget");
    let unseen_failure = counted().put::<Pod>("a", terminating(ready())).put::<Pod>("b", evicted());
    assert_eq!(unseen_failure.violation, None);
}

#[test]
fn quotas_and_nodes_are_not_overfilled() {
    let quota = || history().put::<ResourceQuota>("small", json!({"spec": {"hard": {"pods": "1", "secrets": "1"}}}));
    twice::<Pod>(quota(), ready()).violates("quota");
    twice::<Secret>(quota(), json!({})).violates("quota");
    quota().put::<Secret>("a", json!({})).ends_with(&[], "does not count 1 secrets");
    let node = history().put::<Node>("n1", json!({"status": {"allocatable": {"cpu": "4"}}}));
    let large = json!({"spec": {"nodeName": "n1", "containers": [{"resources": {"requests": {"cpu": "3"}}}]}});
    twice::<Pod>(node, large).violates("node capacity");
}

#[test]
fn owners_have_no_more_pods_than_they_ask_for() {
    twice::<Pod>(history().put::<ReplicaSet>("app", replicas(1)), ready()).violates("replicas");
    twice::<Pod>(history().put::<DaemonSet>("app", json!({})), ready()).violates("replicas");
    let deployment =
        |strategy: Value| history().put::<Deployment>("app", json!({"spec": {"replicas": 2, "strategy": strategy}}));
    let sets = |strategy| twice::<ReplicaSet>(deployment(strategy), owned("app", replicas(1)));
    twice::<ReplicaSet>(sets(json!({"rollingUpdate": {"maxSurge": 1}})), owned("app", replicas(2))).violates("surge");
    sets(json!({"type": "Recreate"}))
        .put::<Pod>("old", owned("a", ready()))
        .put::<Pod>("new", owned("b", ready()))
        .violates("surge");
}

#[test]
fn a_rollout_leaves_enough_pods_ready() {
    let status = json!({"replicas": 2, "updatedReplicas": 2, "availableReplicas": 2});
    let started = twice::<Pod>(history().put::<StatefulSet>("app", replicas(2)), ready());
    let complete = started.put::<StatefulSet>("app", json!({"spec": {"replicas": 2}, "status": status}));
    twice::<Pod>(complete, terminating(ready())).violates("unavailable");
}

#[test]
fn an_interrupted_parallel_update_waits_only_for_higher_ordinals() {
    let updated = |policy: &str, generations: i64, deleted: &[i32]| {
        let set = |generation: i64| {
            let status = json!({"observedGeneration": 1, "replicas": 3, "updatedReplicas": 3, "availableReplicas": 3});
            let spec = json!({"replicas": 3, "podManagementPolicy": policy});
            json!({"metadata": {"generation": generation}, "spec": spec, "status": status})
        };
        let pods = |history, ordinals: &[i32], pod: Value| {
            let put = |history: History, ordinal| history.put::<Pod>(&format!("app-{ordinal}"), pod.clone());
            ordinals.iter().fold(history, put)
        };
        let started = pods(history().put::<StatefulSet>("app", set(1)), &[0, 1, 2], ready());
        let changed = (1..=generations).fold(started, |history, number| history.put::<StatefulSet>("app", set(number)));
        pods(changed, deleted, terminating(ready()))
    };
    assert_eq!(updated("Parallel", 3, &[1, 2]).violation, None);
    updated("Parallel", 3, &[2, 1]).violates("unavailable");
    updated("Parallel", 3, &[0, 2, 1]).violates("unavailable");
    updated("Parallel", 2, &[1, 2]).violates("unavailable");
    updated("OrderedReady", 3, &[1, 2]).violates("unavailable");
}

#[test]
fn work_that_is_left_is_not_convergence() {
    let empty = || json!({});
    History::default().put::<Secret>("a", empty()).ends_with(&[], "outlived its namespace");
    history().put::<Secret>("a", owned("app", empty())).ends_with(&[], "outlived its owner");
    history().put::<Secret>("a", terminating(empty())).ends_with(&[], "still terminating");
    let untrue = json!({"spec": {"replicas": 1}, "status": {"replicas": 1, "availableReplicas": 1}});
    history().put::<ReplicaSet>("a", untrue).ends_with(&[], "not rolled out");
    history().put::<Pod>("a", empty()).ends_with(&[], "neither ready");
    history().put::<Job>("a", empty()).ends_with(&[], "has not ended");
    history().put::<Node>("a", empty()).ends_with(&[], "no pod CIDR");
    history().put::<IpAddress>("10.96.0.2", empty()).ends_with(&[], "no Service");
    history().put::<VolumeAttachment>("a", empty()).ends_with(&[], "no pod");
    let running = || history().put::<Pod>("a", ready());
    running().put::<Service>("app", json!({"spec": {"selector": {"app": "app"}}})).ends_with(&[], "endpoints");
    running().put::<PodDisruptionBudget>("app", json!({"spec": {"selector": {}}})).ends_with(&[], "1 healthy pods");
}
