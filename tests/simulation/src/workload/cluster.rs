//! Users of what the cluster shares out: addresses, quotas, namespaces.

use anyhow::Result;
use api_client::Client;
use proto::k8s::{
    apps::v1::ReplicaSet,
    core::v1::{ConfigMap, Namespace, Node, ResourceQuota, Secret, Service},
};
use serde_json::json;

use super::{
    manifests::{object, owner},
    user::User,
};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

pub(super) async fn shared_object(user: &mut User) -> Result<()> {
    user.create::<ConfigMap>("shared", &json!({})).await?;
    while user.next_step(10).await {
        user.try_update::<ConfigMap>("shared", json!({})).await?;
    }
    Ok(())
}

pub(super) async fn services(user: &mut User) -> Result<()> {
    user.create::<ReplicaSet>("app", &owner(json!({"replicas": 1}))).await?;
    while user.next_step(16).await {
        let name = user.pick(&NAMES);
        let kind = user.pick(&["ClusterIP", "NodePort", "LoadBalancer"]);
        let manifest = json!({"spec": {"type": kind, "selector": {"app": "app"}, "ports": [{"port": 80}]}});
        match user.number(0..=9) {
            0 => user.try_evict(1).await?,
            1 | 2 => user.try_delete::<Service>(name, "Background").await?,
            3 | 4 => _ = user.try_update::<Service>(name, manifest).await?,
            _ => _ = user.try_create::<Service>(name, &manifest).await?,
        }
    }
    Ok(())
}

/// Before the faults: an API server enforces a quota only once its cache has it.
pub(super) async fn prepare_quota(client: &Client) -> Result<()> {
    let manifest = json!({"spec": {"hard": {"pods": "2", "secrets": "2"}}});
    client.create(&object::<ResourceQuota>("quota", "small", manifest)).await?;
    Ok(())
}

/// Asks for more than the quota allows.
pub(super) async fn quota(user: &mut User) -> Result<()> {
    user.create::<ReplicaSet>("app", &owner(json!({"replicas": 3}))).await?;
    while user.next_step(20).await {
        let name = user.pick(&NAMES[..3]);
        match user.number(0..=9) {
            0 => user.try_evict(1).await?,
            1..=3 => user.try_delete::<Secret>(name, "Background").await?,
            _ => _ = user.try_create::<Secret>(name, &json!({})).await?,
        }
    }
    user.update_spec::<ReplicaSet>("app", json!({"replicas": 2})).await
}

/// Goes on creating objects while their namespace is deleted and created again.
pub(super) async fn namespace(user: &mut User) -> Result<()> {
    while user.next_step(20).await {
        let name = user.pick(&NAMES);
        match user.number(0..=6) {
            0 => user.try_delete::<Namespace>("namespace", "Background").await?,
            1 | 2 => _ = user.try_create::<Namespace>("namespace", &json!({})).await?,
            3 => _ = user.try_create::<ReplicaSet>("app", &owner(json!({"replicas": 2}))).await?,
            _ => _ = user.try_create::<ConfigMap>(name, &json!({})).await?,
        }
    }
    Ok(())
}

/// Nodes that take a pod CIDR, and never start. Their zone keeps them from stopping evictions on the others.
pub(super) async fn nodes(user: &mut User) -> Result<()> {
    let manifest = json!({"metadata": {"labels": {"topology.kubernetes.io/zone": "spare"}}});
    while user.next_step(16).await {
        let name = format!("spare-{}", user.pick(&NAMES));
        match user.number(0..=2) {
            0 => user.try_delete::<Node>(&name, "Background").await?,
            _ => _ = user.try_create::<Node>(&name, &manifest).await?,
        }
    }
    Ok(())
}
