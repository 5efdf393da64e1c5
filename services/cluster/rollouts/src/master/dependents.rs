//! What depends on the authorities besides the masters: nodes, pods, and the copies of `ca.crt` in the API.

use std::{collections::BTreeMap, future::ready, time::Duration};

use anyhow::{Context, Result};
use api_client::{Client, PatchKind, Selection};
use forestay_membership::join;
use forestay_pki::keyring::{Keyring, Stage};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use objects::{condition, label, meta::controller_of, pod, secret_type};
use proto::{
    Kind,
    k8s::{
        apiregistration::v1::ApiService,
        core::v1::{ConfigMap, Namespace, Node, Pod, Secret},
    },
};
use tokio::time::timeout;

use crate::plans::{
    progress::{AUTHORITIES, NAMESPACE, annotation_patch, digest},
    rotation::STEP_TIMEOUT,
    skipping::{Importance, Pending},
};

const ROOT_CA: &str = "kube-root-ca.crt";
const CA: &str = "ca.crt";
/// Such nodes use the files of the machine that runs them.
const HOLLOW: &str = "forestay.dev/hollow";
/// Aggregated API servers watch their authorities, but do not report which ones they have.
const AGGREGATED_SECONDS: i64 = 10;
/// Limit for one pass over the Secrets, ConfigMaps or pods of all namespaces. The three together cannot make a step fail.
const SCAN_TIMEOUT: Duration = Duration::from_secs(STEP_TIMEOUT.as_secs() / 4);
const UPDATES_MAX: usize = 16;

fn immutable(name: String) -> Pending {
    Pending::new(
        Importance::Immutable,
        name,
        format!("is immutable and still has its old {CA}: delete and recreate it"),
    )
}

fn with_field(fields: String) -> Selection {
    Selection { fields, ..Selection::default() }
}

fn name_of(object: &impl Kind) -> String {
    format!("{}/{}", object.meta().namespace, object.meta().name)
}

/// Tells nodes to renew, deletes old join tokens, and updates the Secrets with tokens. Returns those that cannot be written.
pub async fn announce(client: &Client, keyring: &Keyring) -> Result<Vec<Pending>> {
    let trusted = keyring.cluster.trusted_pem();
    // Nodes skip the first stage: cross-signing makes them accept the masters' new certificates.
    if keyring.stage != Stage::BothTrusted {
        let patch = annotation_patch(&digest(&trusted));
        let announced = client.patch::<Namespace>("", NAMESPACE, "", PatchKind::Merge, patch.as_bytes()).await;
        announced.context("cannot announce the CAs to the nodes")?;
    }
    if keyring.stage == Stage::OldDropped {
        join::delete_untrusted_tokens(client, &trusted).await?;
    }
    Ok(bounded(Importance::BestEffort, "token Secrets", update_token_secrets(client, &trusted)).await)
}

/// Limits work whose size the users of namespaces control. A failure counts as one pending item.
async fn bounded(importance: Importance, name: &str, work: impl Future<Output = Result<Vec<Pending>>>) -> Vec<Pending> {
    let result = timeout(SCAN_TIMEOUT, work).await.context("timed out").and_then(|result| result);
    result.unwrap_or_else(|error| vec![Pending::new(importance, name, format!("were not all processed: {error:#}"))])
}

async fn update_token_secrets(client: &Client, trusted: &str) -> Result<Vec<Pending>> {
    let tokens = with_field(format!("type={}", secret_type::SERVICE_ACCOUNT_TOKEN));
    let (mut secrets, _) = client.list::<Secret>("", tokens).await?;
    secrets.retain(|secret| secret.data.get(CA).is_some_and(|present| present != trusted.as_bytes()));
    // Namespaces take turns, so that one with many Secrets cannot use up the time of the others.
    let (mut counts, mut turns) = (BTreeMap::<String, usize>::new(), BTreeMap::<usize, Vec<Secret>>::new());
    for secret in secrets {
        let count = counts.entry(secret.meta().namespace.clone()).or_default();
        turns.entry(*count).or_default().push(secret);
        *count += 1;
    }
    let secrets: Vec<Secret> = turns.into_values().flatten().collect();
    let updates = stream::iter(secrets).map(|secret| update_token_secret(client, secret, trusted));
    Ok(updates.buffer_unordered(UPDATES_MAX).filter_map(ready).collect().await)
}

async fn update_token_secret(client: &Client, mut secret: Secret, trusted: &str) -> Option<Pending> {
    let name = format!("Secret {}", name_of(&secret));
    if secret.immutable == Some(true) {
        return Some(immutable(name));
    }
    secret.data.insert(CA.to_owned(), trusted.as_bytes().to_vec());
    let error = client.update(&secret).await.err().filter(|error| !error.is_not_found())?;
    Some(Pending::new(Importance::BestEffort, name, format!("cannot be updated with the new {CA}: {error}")))
}

async fn outdated_config_maps(client: &Client, trusted: &str) -> Result<Vec<Pending>> {
    let (maps, _) = client.list::<ConfigMap>("", with_field(format!("metadata.name={ROOT_CA}"))).await?;
    Ok(maps.iter().filter_map(|map| of_config_map(map, trusted)).collect())
}

fn of_config_map(map: &ConfigMap, trusted: &str) -> Option<Pending> {
    if map.data.get(CA).is_some_and(|present| present == trusted) || map.meta().deletion_timestamp.is_some() {
        return None;
    }
    let name = format!("ConfigMap {}", name_of(map));
    if map.immutable == Some(true) {
        return Some(immutable(name));
    }
    // The one in kube-system shows whether the controllers work at all.
    let importance = if map.meta().namespace == NAMESPACE { Importance::Optional } else { Importance::BestEffort };
    Some(Pending::new(importance, name, "has not been updated by the controllers yet"))
}

/// What has not followed the present stage yet.
pub async fn pending(client: &Client, keyring: &Keyring) -> Result<Vec<Pending>> {
    let trusted = keyring.cluster.trusted_pem();
    let (nodes, _) = client.list::<Node>("", Selection::default()).await?;
    let wanted = digest(&trusted);
    let mut pending: Vec<Pending> = nodes.iter().filter_map(|node| of_node(node, keyring.stage, &wanted)).collect();
    pending.extend(bounded(Importance::Optional, "ConfigMaps", outdated_config_maps(client, &trusted)).await);
    if keyring.stage == Stage::BothTrusted {
        let (services, _) = client.list::<ApiService>("", Selection::default()).await?;
        let seconds = Timestamp::now().as_second().saturating_sub(keyring.since);
        pending.extend(services.iter().filter_map(|service| of_api_service(service, seconds)));
    }
    Ok(pending)
}

/// `seconds` after the new authorities were proposed, by a master whose clock may differ.
fn of_api_service(service: &ApiService, seconds: i64) -> Option<Pending> {
    let is_aggregated = service.spec.as_ref().is_some_and(|spec| spec.service.is_some());
    (is_aggregated && (-AGGREGATED_SECONDS..=AGGREGATED_SECONDS).contains(&seconds)).then(|| {
        let reason = format!("has {AGGREGATED_SECONDS} seconds to read the new CAs");
        Pending::optional(format!("APIService {}", service.meta().name), reason)
    })
}

fn of_node(node: &Node, stage: Stage, wanted: &str) -> Option<Pending> {
    let meta = node.meta();
    // Whatever the annotation says: a service proxy beside it writes that.
    if objects::node::has_stock_kubelet(node) {
        let reason = "runs Kubernetes' kubelet, which does not support rotation: drain it, use --force, and rejoin it";
        return (stage == Stage::NewSigns).then(|| Pending::optional(format!("node {}", meta.name), reason));
    }
    if meta.labels.contains_key(HOLLOW) || meta.annotations.get(AUTHORITIES).is_some_and(|has| has == wanted) {
        return None;
    }
    let is_ready = node.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, condition::READY));
    let reason = match stage {
        Stage::NewSigns => "still needs the old CA: start it, upgrade it, or delete its Node",
        // One that is away has its certificates, and drops the old authority when it returns.
        Stage::OldDropped if is_ready => "still trusts the old CA",
        _ => return None,
    };
    Some(Pending::optional(format!("node {}", meta.name), reason))
}

/// Pods that may know only an old authority which cannot vouch for the new one.
pub async fn old_pods(client: &Client, keyring: &Keyring) -> Vec<Pending> {
    if keyring.old_api_authority().is_none() {
        return Vec::new();
    }
    bounded(Importance::Optional, "pods", pods_started_before(client, keyring.since)).await
}

async fn pods_started_before(client: &Client, seconds: i64) -> Result<Vec<Pending>> {
    let (pods, _) = client.list::<Pod>("", Selection::default()).await?;
    let reason = |pod: &Pod| {
        format!("may have loaded only the old CA, which cannot cross-sign the new one: {}", how_to_replace(pod))
    };
    let old = pods.iter().filter(|pod| has_read_before(pod, seconds));
    Ok(old.map(|pod| Pending::optional(format!("pod {}", name_of(pod)), reason(pod))).collect())
}

fn how_to_replace(pod: &Pod) -> String {
    let meta = pod.meta();
    let Some(owner) = controller_of(meta) else { return "delete and recreate it".to_owned() };
    let hash = meta.labels.get(label::POD_TEMPLATE_HASH);
    let deployment = hash.and_then(|hash| owner.name.strip_suffix(hash.as_str())?.strip_suffix('-'));
    // The author of the pod chooses this text, and an administrator copies the command.
    let kind = if objects::validate::dns_subdomain(&owner.name).is_empty() { owner.kind.as_str() } else { "" };
    let command = match (kind, deployment) {
        ("Job", _) => return "wait for it to finish".to_owned(),
        ("ReplicaSet", Some(name)) => format!("rollout restart deployment/{name}"),
        ("DaemonSet" | "StatefulSet", _) => format!("rollout restart {}/{}", kind.to_lowercase(), owner.name),
        _ => format!("delete pod {}", meta.name),
    };
    format!("`stay {command} -n {}`", meta.namespace)
}

fn has_read_before(pod: &Pod, seconds: i64) -> bool {
    let volumes = pod::spec(pod).volumes.iter().filter_map(|volume| volume.volume_source.as_ref()?.projected.as_ref());
    let has_token = volumes.flat_map(|volume| &volume.sources).any(|source| source.service_account_token.is_some());
    let started = pod::status(pod).start_time.as_ref();
    has_token && !pod::is_terminal(pod) && started.is_some_and(|started| started.seconds <= seconds)
}

#[cfg(test)]
mod tests {
    use proto::k8s::{
        apiregistration::v1::{ApiServiceSpec, ServiceReference},
        meta::v1::OwnerReference,
    };

    use super::*;

    #[test]
    fn an_old_pod_is_listed_with_the_command_that_replaces_it() {
        for (kind, name, advice) in [
            ("ReplicaSet", "web-abc", "`stay rollout restart deployment/web -n shop`"),
            ("ReplicaSet", "web", "`stay delete pod p -n shop`"),
            ("StatefulSet", "db", "`stay rollout restart statefulset/db -n shop`"),
            ("DaemonSet", "a; b", "`stay delete pod p -n shop`"),
            ("Job", "report", "wait for it to finish"),
        ] {
            let mut pod = Pod::default();
            let meta = pod.meta_mut();
            (meta.namespace, meta.name) = ("shop".into(), "p".into());
            meta.labels.insert(label::POD_TEMPLATE_HASH.into(), "abc".into());
            let owner =
                OwnerReference { kind: kind.into(), name: name.into(), controller: Some(true), ..Default::default() };
            meta.owner_references.push(owner);
            assert_eq!(how_to_replace(&pod), advice);
        }
    }

    #[test]
    fn only_aggregated_servers_delay_the_first_stage_and_not_for_long() {
        let spec = ApiServiceSpec { service: Some(ServiceReference::default()), ..ApiServiceSpec::default() };
        let aggregated = ApiService { spec: Some(spec), ..ApiService::default() };
        assert_eq!([-3600, 0, 11].map(|seconds| of_api_service(&aggregated, seconds).is_some()), [false, true, false]);
        assert_eq!(of_api_service(&ApiService::default(), 0), None);
    }
}
