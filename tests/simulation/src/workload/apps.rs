//! Users of Deployments, StatefulSets and DaemonSets.

use anyhow::Result;
use api_client::Client;
use proto::{
    Resource,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        core::v1::PersistentVolume,
        policy::v1::PodDisruptionBudget,
        storage::v1::StorageClass,
    },
};
use serde_json::{Value, json};

use super::{
    manifests::{object, owner},
    user::User,
};
use crate::history::{CSI_DRIVER, NEVER_READY};

const REPLICAS_MAX: u32 = 3;
/// Names and binding modes. Each has just enough volumes.
const STORAGE_CLASSES: [(&str, &str); 2] = [("immediate", "Immediate"), ("delayed", "WaitForFirstConsumer")];

pub(super) async fn deployment(user: &mut User) -> Result<()> {
    let strategy = match user.pick(&[(1, 0), (0, 1), (1, 1), (0, 0)]) {
        (0, 0) => json!({"type": "Recreate"}),
        (surge, unavailable) => json!({"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}),
    };
    let manifest =
        owner(json!({"replicas": user.number(2..=REPLICAS_MAX), "strategy": strategy, "revisionHistoryLimit": 1}));
    let never_ready = |value: Option<&str>| json!({"template": {"metadata": {"annotations": {NEVER_READY: value}}}});
    user.create::<Deployment>("app", &manifest).await?;
    while user.next_step(4).await {
        match user.number(0..=7) {
            0..=2 => roll::<Deployment>(user).await?,
            3 | 4 => scale::<Deployment>(user).await?,
            5 => user.update_spec::<Deployment>("app", never_ready(Some("true"))).await?,
            6 => user.try_evict(1).await?,
            _ => replace::<Deployment>(user, &manifest).await?,
        }
    }
    user.update_spec::<Deployment>("app", never_ready(None)).await
}

pub(super) async fn prepare_volumes(client: &Client) -> Result<()> {
    for (class, mode) in STORAGE_CLASSES {
        let manifest = json!({"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": mode});
        client.create(&object::<StorageClass>("", class, manifest)).await?;
        for number in 0..REPLICAS_MAX {
            let name = format!("{class}-{number}");
            let manifest = json!({"spec": {
                "storageClassName": class,
                "accessModes": ["ReadWriteOnce"],
                "capacity": {"storage": "1Gi"},
                "csi": {"driver": CSI_DRIVER, "volumeHandle": name},
            }});
            client.create(&object::<PersistentVolume>("", &name, manifest)).await?;
        }
    }
    Ok(())
}

pub(super) async fn stateful_set(user: &mut User) -> Result<()> {
    let claim = json!({"metadata": {"name": "data"}, "spec": {
        "storageClassName": user.pick(&STORAGE_CLASSES).0,
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
    }});
    let mut manifest = owner(json!({
        "replicas": user.number(2..=REPLICAS_MAX),
        "podManagementPolicy": user.pick(&["OrderedReady", "Parallel"]),
        "volumeClaimTemplates": [claim],
    }));
    manifest["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}]);
    user.create::<StatefulSet>("app", &manifest).await?;
    while user.next_step(3).await {
        match user.number(0..=5) {
            0 | 1 => roll::<StatefulSet>(user).await?,
            2 | 3 => scale::<StatefulSet>(user).await?,
            4 => user.try_evict(2).await?,
            _ => replace::<StatefulSet>(user, &manifest).await?,
        }
    }
    Ok(())
}

pub(super) async fn daemon_set(user: &mut User) -> Result<()> {
    let surge = user.number(0..=1);
    let manifest =
        owner(json!({"updateStrategy": {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": 1 - surge}}}));
    user.create::<DaemonSet>("app", &manifest).await?;
    while user.next_step(3).await {
        match user.number(0..=3) {
            0 | 1 => roll::<DaemonSet>(user).await?,
            2 => user.try_evict(1).await?,
            _ => replace::<DaemonSet>(user, &manifest).await?,
        }
    }
    Ok(())
}

/// Evicts more pods at once than their budget allows.
pub(super) async fn disruption(user: &mut User) -> Result<()> {
    let budget = json!({"spec": {"minAvailable": user.number(1..=2), "selector": {}}});
    user.create::<PodDisruptionBudget>("app", &budget).await?;
    user.create::<ReplicaSet>("app", &owner(json!({"replicas": 3}))).await?;
    while user.next_step(6).await {
        user.try_evict(3).await?;
    }
    Ok(())
}

/// There are few versions, so that some rollouts go back.
async fn roll<K: Resource>(user: &mut User) -> Result<()> {
    let version = user.pick(&["1", "2", "3"]);
    user.update_spec::<K>("app", json!({"template": {"metadata": {"labels": {"version": version}}}})).await
}

async fn scale<K: Resource>(user: &mut User) -> Result<()> {
    let replicas = user.number(0..=REPLICAS_MAX);
    user.update_spec::<K>("app", json!({"replicas": replicas})).await
}

/// Deletes the owner, and soon creates another of its name, unless the first is still there.
async fn replace<K: Resource>(user: &mut User, manifest: &Value) -> Result<()> {
    let propagation = user.pick(&["Background", "Foreground", "Orphan"]);
    user.try_delete::<K>("app", propagation).await?;
    user.next_step(20).await;
    user.create::<K>("app", manifest).await
}
