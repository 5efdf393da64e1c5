//! ServiceAccount admission: a pod without a service account gets its namespace's `default`, and every pod the account's
//! credentials: those for registries, and a token for the API as files.

use std::collections::BTreeSet;

use apiserver_auth::node::{self, UsedKind};
use apiserver_kinds::{AnyObject, meta::generate_name};
use apiserver_request::status_error::Result;
use objects::annotation::{CONFIG_MIRROR, ENFORCE_MOUNTABLE_SECRETS};
use proto::k8s::core::v1::{
    ConfigMapProjection, DownwardApiProjection, DownwardApiVolumeFile, EnvFromSource, EnvVar, KeyToPath,
    LocalObjectReference, ObjectFieldSelector, Pod, PodSpec, ProjectedVolumeSource, ServiceAccount,
    ServiceAccountTokenProjection, Volume, VolumeMount, VolumeProjection, VolumeSource,
};

use crate::{cluster::Cluster, rule::Attempt};

const DEFAULT: &str = "default";
/// Begins the name of the volume with the token, the cluster's CA and the namespace.
const VOLUME: &str = "kube-api-access-";
/// Where client libraries look for these files.
const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The token's life. Kubernetes' own number, by which the API server knows these tokens.
const TOKEN_SECONDS: i64 = 3607;
const FILE_MODE: i32 = 0o644;

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(pod) = object.as_kind_mut::<Pod>() else { return Ok(()) };
    if pod.meta().annotations.contains_key(CONFIG_MIRROR) {
        return check_mirror(pod).map_err(|why| attempt.forbid(pod, &why));
    }
    set_default(pod);
    let (namespace, account) = (pod.meta().namespace.as_str(), objects::pod::spec(pod).service_account_name.as_str());
    let found = if account == DEFAULT {
        // It may be missing for good: no reason to read the store for each pod.
        attempt.cluster.cache.get::<ServiceAccount>(namespace, account)
    } else {
        attempt.find::<ServiceAccount>(namespace, account).await?
    };
    match &found {
        Some(found) => mutate(pod, found).map_err(|why| attempt.forbid(pod, &why))?,
        // A controller creates this account soon after the namespace.
        None if account == DEFAULT => {}
        None => return Err(attempt.forbid(pod, &missing(namespace, account))),
    }
    if attempt.cluster.cache.allows_token(&objects::pod::spec(pod).node_name) {
        mount_token(pod, found.as_deref(), &generate_name(""));
    }
    Ok(())
}

/// Checks the ephemeral containers that a pod gets.
pub(super) async fn validate(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let (Some(pod), Some(old)) = (object.as_kind::<Pod>(), attempt.old_as::<Pod>()) else { return Ok(()) };
    let spec = objects::pod::spec(pod);
    if spec.ephemeral_containers == objects::pod::spec(old).ephemeral_containers {
        return Ok(());
    }
    let account = attempt.find::<ServiceAccount>(&pod.meta().namespace, &spec.service_account_name).await?;
    check_ephemeral(pod, account.as_deref()).map_err(|why| attempt.forbid(pod, &why))
}

/// Whether the kubelet of a node accepts pods with a token volume. If not, a binding must call [`unmount_token`].
pub fn accepts_token(cluster: &Cluster, node: &str) -> bool {
    cluster.cache.allows_token(node)
}

/// Fills in the account's name.
fn set_default(pod: &mut Pod) {
    let spec = pod.spec.get_or_insert_default();
    if spec.service_account_name.is_empty() {
        let old_name = std::mem::take(&mut spec.service_account);
        spec.service_account_name = if old_name.is_empty() { DEFAULT.to_owned() } else { old_name };
    }
    // The deprecated name of the field; old clients read it.
    spec.service_account.clone_from(&spec.service_account_name);
}

/// Removes the token volume that admission added, from a pod that has not started.
pub fn unmount_token(pod: &mut Pod) {
    let spec = pod.spec.get_or_insert_default();
    let is_token = |volume: &Volume| {
        let projected = volume.volume_source.as_ref().and_then(|source| source.projected.as_ref());
        volume.name.starts_with(VOLUME) && projected == Some(&credentials())
    };
    let Some(index) = spec.volumes.iter().position(is_token) else { return };
    let name = spec.volumes.remove(index).name;
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        container.volume_mounts.retain(|mount| mount.name != name);
    }
    for container in spec.ephemeral_containers.iter_mut().filter_map(|it| it.ephemeral_container_common.as_mut()) {
        container.volume_mounts.retain(|mount| mount.name != name);
    }
}

/// A mirror pod has no account that could limit its Secrets.
///
/// # Errors
/// If it names an account, a Secret or a token.
fn check_mirror(pod: &Pod) -> Result<(), String> {
    let spec = objects::pod::spec(pod);
    let projected = spec.volumes.iter().filter_map(|volume| volume.volume_source.as_ref()?.projected.as_ref());
    let mut projections = projected.flat_map(|projected| &projected.sources);
    let why = if !spec.service_account_name.is_empty() || !spec.service_account.is_empty() {
        "reference service accounts"
    } else if node::of_pod(pod).iter().any(|used| used.kind == UsedKind::Secret) {
        "reference secrets"
    } else if projections.any(|projection| projection.service_account_token.is_some()) {
        "use ServiceAccountToken volume projections"
    } else {
        return Ok(());
    };
    Err(format!("a mirror pod may not {why}"))
}

/// Mounts the account's token for the API into all containers, unless the pod or else its account opts out. A container that
/// mounts something else there keeps it. `suffix` completes the name of the volume.
fn mount_token(pod: &mut Pod, account: Option<&ServiceAccount>, suffix: &str) {
    let spec = pod.spec.get_or_insert_default();
    let of_account = || account.and_then(|account| account.automount_service_account_token);
    if !spec.automount_service_account_token.or_else(of_account).unwrap_or(true) {
        return;
    }
    let present = spec.volumes.iter().find(|volume| volume.name.starts_with(VOLUME));
    let has_volume = present.is_some();
    let name = present.map_or_else(|| [VOLUME, suffix].concat(), |volume| volume.name.clone());
    let mut is_mounted = false;
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        if container.volume_mounts.iter().all(|mount| mount.mount_path != MOUNT_PATH) {
            let (name, mount_path) = (name.clone(), MOUNT_PATH.to_owned());
            container.volume_mounts.reserve_exact(1);
            container.volume_mounts.push(VolumeMount { name, mount_path, read_only: true, ..Default::default() });
            is_mounted = true;
        }
    }
    if is_mounted && !has_volume {
        let source = VolumeSource { projected: Some(credentials()), ..Default::default() };
        // A volume takes kilobytes, and `push` would reserve four.
        spec.volumes.reserve_exact(1);
        spec.volumes.push(Volume { name, volume_source: Some(source) });
    }
}

/// The files `token`, `ca.crt` and `namespace`.
fn credentials() -> ProjectedVolumeSource {
    let token = ServiceAccountTokenProjection {
        path: "token".to_owned(),
        expiration_seconds: Some(TOKEN_SECONDS),
        ..Default::default()
    };
    let authority = ConfigMapProjection {
        local_object_reference: Some(LocalObjectReference { name: "kube-root-ca.crt".to_owned() }),
        items: vec![KeyToPath { key: "ca.crt".to_owned(), path: "ca.crt".to_owned(), ..Default::default() }],
        optional: None,
    };
    let field = ObjectFieldSelector { api_version: "v1".to_owned(), field_path: "metadata.namespace".to_owned() };
    let namespace =
        DownwardApiVolumeFile { path: "namespace".to_owned(), field_ref: Some(field), ..Default::default() };
    ProjectedVolumeSource {
        sources: vec![
            VolumeProjection { service_account_token: Some(token), ..Default::default() },
            VolumeProjection { config_map: Some(authority), ..Default::default() },
            VolumeProjection {
                downward_api: Some(DownwardApiProjection { items: vec![namespace] }),
                ..Default::default()
            },
        ],
        default_mode: Some(FILE_MODE),
        default_user: None,
    }
}

/// # Errors
/// If the account does not allow a Secret of the pod.
fn mutate(pod: &mut Pod, account: &ServiceAccount) -> Result<(), String> {
    let spec = pod.spec.get_or_insert_default();
    if spec.image_pull_secrets.is_empty() {
        spec.image_pull_secrets.clone_from(&account.image_pull_secrets);
    }
    if enforces_secrets(account) { check_secrets(spec, account) } else { Ok(()) }
}

/// Checks the ephemeral containers of a pod that runs.
///
/// # Errors
/// If the pod's account does not exist, or does not allow a Secret of theirs.
fn check_ephemeral(pod: &Pod, account: Option<&ServiceAccount>) -> Result<(), String> {
    let (spec, meta) = (objects::pod::spec(pod), proto::Kind::meta(pod));
    if spec.service_account_name.is_empty() {
        return Err(format!("no service account specified for pod {}/{}", meta.namespace, meta.name));
    }
    let account = account.ok_or_else(|| missing(&meta.namespace, &spec.service_account_name))?;
    if !enforces_secrets(account) {
        return Ok(());
    }
    let containers = spec.ephemeral_containers.iter().filter_map(|it| it.ephemeral_container_common.as_ref());
    check_listed(containers.flat_map(|it| secrets_of("ephemeral container", &it.name, &it.env, &it.env_from)), account)
}

fn missing(namespace: &str, account: &str) -> String {
    format!("error looking up service account {namespace}/{account}: serviceaccount {account:?} not found")
}

fn enforces_secrets(account: &ServiceAccount) -> bool {
    let value = proto::Kind::meta(account).annotations.get(ENFORCE_MOUNTABLE_SECRETS);
    // literal: Go's booleans
    value.is_some_and(|value| matches!(value.as_str(), "1" | "t" | "T" | "true" | "TRUE" | "True"))
}

/// # Errors
/// For the first Secret that the account does not list.
fn check_secrets(spec: &PodSpec, account: &ServiceAccount) -> Result<(), String> {
    let mounted = spec.volumes.iter().filter_map(|volume| volume.volume_source.as_ref()?.secret.as_ref());
    let used = mounted.map(|secret| (secret.secret_name.as_str(), "volume with".to_owned()));
    let containers = spec.init_containers.iter().map(|container| ("init container", container));
    let containers = containers.chain(spec.containers.iter().map(|container| ("container", container)));
    let in_containers = containers.flat_map(|(role, it)| secrets_of(role, &it.name, &it.env, &it.env_from));
    check_listed(used.chain(in_containers), account)?;
    let name = &proto::Kind::meta(account).name;
    for (index, secret) in spec.image_pull_secrets.iter().enumerate() {
        if !account.image_pull_secrets.contains(secret) {
            return Err(format!(
                "imagePullSecrets[{index}].name=\"{}\" is not allowed because service account {name} does not reference \
                 that imagePullSecret",
                secret.name
            ));
        }
    }
    Ok(())
}

/// # Errors
/// For the first Secret, with the place where it is used, that the account does not list.
fn check_listed<'a>(mut used: impl Iterator<Item = (&'a str, String)>, account: &ServiceAccount) -> Result<(), String> {
    let allowed: BTreeSet<&str> = account.secrets.iter().map(|secret| secret.name.as_str()).collect();
    let Some((secret, place)) = used.find(|(secret, _)| !allowed.contains(secret)) else { return Ok(()) };
    let name = &proto::Kind::meta(account).name;
    Err(format!(
        "{place} secret.secretName=\"{secret}\" is not allowed because service account {name} does not reference that secret"
    ))
}

/// The Secrets in a container's environment, and where they are used.
fn secrets_of<'a>(
    role: &'a str,
    container: &'a str,
    env: &'a [EnvVar],
    env_from: &'a [EnvFromSource],
) -> impl Iterator<Item = (&'a str, String)> {
    let single = env.iter().filter_map(move |variable| {
        let secret = variable.value_from.as_ref()?.secret_key_ref.as_ref()?;
        let place = format!("{role} {container} with envVar {} referencing", variable.name);
        Some((secret.local_object_reference.as_ref()?.name.as_str(), place))
    });
    let whole = env_from.iter().filter_map(move |source| {
        let secret = source.secret_ref.as_ref()?;
        let place = format!("{role} {container} with envFrom referencing");
        Some((secret.local_object_reference.as_ref()?.name.as_str(), place))
    });
    single.chain(whole)
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use prost::Message;
    use proto::k8s::core::v1::{Node, NodeCondition, NodeStatus, NodeSystemInfo};
    use serde_json::{Value, json};

    use super::*;
    use crate::nodes::{is_ready, lacks_tokens};

    /// Compares the volumes of a pod with this spec, and the mounts of its containers.
    fn check(spec: Value, account: Option<bool>, expected: Expect) {
        let message = proto::codec::schema().message("k8s.api.core.v1.Pod").unwrap();
        let decoded = proto::codec::value_to_proto(message, &json!({ "spec": spec })).unwrap();
        assert_eq!(decoded.issues, []);
        let mut pod = Pod::decode(decoded.bytes.as_slice()).unwrap();
        let account = ServiceAccount { automount_service_account_token: account, ..Default::default() };
        mount_token(&mut pod, Some(&account), "x2b4c");
        let spec = pod.spec.unwrap();
        let mut lines: Vec<String> = spec.volumes.iter().map(|volume| format!("volume {}\n", volume.name)).collect();
        for container in spec.init_containers.iter().chain(&spec.containers) {
            let mounts = container.volume_mounts.iter().map(|mount| format!(" {}={}", mount.name, mount.mount_path));
            lines.push(format!("{}:{}\n", container.name, mounts.collect::<String>()));
        }
        expected.assert_eq(&lines.concat());
    }

    #[test]
    fn all_containers_get_the_token_unless_they_mount_something_else_there() {
        let own = json!([{ "name": "own", "mountPath": MOUNT_PATH }]);
        let spec = json!({
            "initContainers": [{ "name": "prepare" }],
            "containers": [{ "name": "web" }, { "name": "agent", "volumeMounts": own }],
            "volumes": [{ "name": "own", "emptyDir": {} }],
        });
        check(
            spec,
            None,
            expect![[r#"
                volume own
                volume kube-api-access-x2b4c
                prepare: kube-api-access-x2b4c=/var/run/secrets/kubernetes.io/serviceaccount
                web: kube-api-access-x2b4c=/var/run/secrets/kubernetes.io/serviceaccount
                agent: own=/var/run/secrets/kubernetes.io/serviceaccount
            "#]],
        );
        let all_own = json!({ "containers": [{ "name": "agent", "volumeMounts": own }] });
        check(
            all_own,
            None,
            expect![[r#"
                agent: own=/var/run/secrets/kubernetes.io/serviceaccount
            "#]],
        );
        // A pod that was read from another cluster brings its volume along.
        let copied = json!({ "containers": [{ "name": "web" }], "volumes": [{ "name": "kube-api-access-old" }] });
        check(
            copied,
            None,
            expect![[r#"
                volume kube-api-access-old
                web: kube-api-access-old=/var/run/secrets/kubernetes.io/serviceaccount
            "#]],
        );
    }

    #[test]
    fn the_pods_wish_counts_before_its_accounts() {
        let pod = |wish: Value| json!({ "automountServiceAccountToken": wish, "containers": [{ "name": "web" }] });
        let without = || {
            expect![[r#"
            web:
        "#]]
        };
        check(pod(json!(false)), Some(true), without());
        check(pod(Value::Null), Some(false), without());
        let with = expect![[r#"
            volume kube-api-access-x2b4c
            web: kube-api-access-x2b4c=/var/run/secrets/kubernetes.io/serviceaccount
        "#]];
        check(pod(json!(true)), Some(false), with);
    }

    #[test]
    fn ephemeral_containers_use_only_listed_secrets_where_that_is_enforced() {
        let decode = |kind: &str, object: Value| {
            let message = proto::codec::schema().message(kind).unwrap();
            proto::codec::value_to_proto(message, &object).unwrap().bytes
        };
        let check = |secret: &str, enforced: &str| {
            let from = json!([{ "secretRef": { "name": secret } }]);
            let spec =
                json!({ "serviceAccountName": "a", "ephemeralContainers": [{ "name": "debug", "envFrom": from }] });
            let pod = Pod::decode(&*decode("k8s.api.core.v1.Pod", json!({ "spec": spec }))).unwrap();
            let meta = json!({ "name": "a", "annotations": { ENFORCE_MOUNTABLE_SECRETS: enforced } });
            let account = json!({ "metadata": meta, "secrets": [{ "name": "own" }] });
            let account = ServiceAccount::decode(&*decode("k8s.api.core.v1.ServiceAccount", account)).unwrap();
            check_ephemeral(&pod, Some(&account))
        };
        assert_eq!([check("own", "true"), check("other", "false")], [Ok(()), Ok(())]);
        let expected = "ephemeral container debug with envFrom referencing secret.secretName=\"other\" is not allowed because \
                        service account a does not reference that secret";
        assert_eq!(check("other", "true").unwrap_err(), expected);
    }

    #[test]
    fn only_nodes_of_version_0_1_lack_tokens() {
        let node = |version: &str, ready: &str| {
            let ready = NodeCondition { r#type: "Ready".into(), status: ready.into(), ..Default::default() };
            let info = NodeSystemInfo { kubelet_version: version.into(), ..Default::default() };
            let status = NodeStatus { conditions: vec![ready], node_info: Some(info), ..Default::default() };
            let node = Node { status: Some(status), ..Default::default() }.encode_to_vec();
            (lacks_tokens(&node), is_ready(&node))
        };
        assert_eq!(node("v1.36.0+forestay", "True"), (true, true));
        assert_eq!(node("v1.36.0+forestay", "Unknown"), (true, false));
        assert_eq!(node("v1.36.0+forestay.0.1.0", "True"), (false, true));
    }

    #[test]
    fn token_volume_and_mount_have_no_spare_capacity() {
        let mut mounted = Pod::default();
        mounted.spec.get_or_insert_default().containers.push(Default::default());
        mount_token(&mut mounted, None, "x");
        let spec = mounted.spec.unwrap();
        assert_eq!((spec.volumes.capacity(), spec.containers[0].volume_mounts.capacity()), (1, 1));
    }
}
