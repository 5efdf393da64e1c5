//! Defaults of pod specs. Templates get fewer than Pods: what follows from other fields is set in each Pod anew.

mod image;
pub mod legacy;

use std::collections::BTreeMap;

use prost::Message;
use proto::{
    k8s::{
        core::v1::{
            Container, DownwardApiVolumeFile, EnvVar, EphemeralContainerCommon, PersistentVolumeClaimSpec, Pod,
            PodSpec, Probe, ResourceRequirements, Volume, VolumeSource,
        },
        meta::v1::ObjectMeta,
        resource::Quantity,
    },
    quantity,
};

pub use image::pull_policy;

use crate::resources::{pod_limits, pod_requests};

/// Default termination grace period in seconds.
pub const GRACE_SECONDS: i64 = 30;
/// rw-r--r--
const FILE_MODE: i32 = 0o644;
/// Life of a service-account token in a projected volume.
const TOKEN_SECONDS: i64 = 3600;
const HUGE_PAGES: &str = "hugepages-";

/// Sets the defaults that a kubelet needs to run a pod of its own. They are those that Forestay 0.2 gave to all pod specs, and
/// never change: a container whose spec changes is restarted.
pub fn set(spec: &mut PodSpec) {
    for container in containers(spec) {
        text(&mut container.image_pull_policy, legacy::pull_policy(&container.image));
    }
    set_basic(spec);
    set_derived(spec);
}

/// Sets the defaults of a template's spec. Follows `SetObjectDefaults_PodTemplate`.
pub fn set_in_template(spec: &mut PodSpec) {
    // Two names of one field. Follows `Convert_v1_PodSpec_To_core_PodSpec`.
    text(&mut spec.service_account_name, &spec.service_account);
    spec.service_account.clone_from(&spec.service_account_name);
    containers(spec).for_each(complete_container);
    for ephemeral in &mut spec.ephemeral_containers {
        let mut container = super::ephemeral_container(ephemeral);
        complete_container(&mut container);
        default_container(&mut container);
        if let Ok(common) = EphemeralContainerCommon::decode(container.encode_to_vec().as_slice()) {
            ephemeral.ephemeral_container_common = Some(common);
        }
    }
    set_basic(spec);
    spec.volumes.iter_mut().flat_map(|volume| &mut volume.volume_source).for_each(complete_volume);
}

/// Sets the defaults of a Pod's spec. Follows `SetDefaults_Pod` and `Convert_v1_Pod_To_core_Pod`.
pub fn set_in_pod(spec: &mut PodSpec) {
    set_in_template(spec);
    set_derived(spec);
    default_pod_resources(spec);
    if spec.termination_grace_period_seconds.is_some_and(|seconds| seconds < 0) {
        spec.termination_grace_period_seconds = Some(1);
    }
}

/// Sets the defaults of a template of claims. Follows `SetDefaults_PersistentVolumeClaimSpec`.
pub fn set_in_claim_template(spec: &mut PersistentVolumeClaimSpec) {
    spec.volume_mode.get_or_insert_with(|| "Filesystem".to_owned());
    if let Some(resources) = &mut spec.resources {
        round_up(&mut resources.limits);
        round_up(&mut resources.requests);
    }
}

/// Removes the annotations that described init containers before these had a field. Follows `dropInitContainerAnnotations`.
pub fn remove_init_container_annotations(meta: &mut ObjectMeta) {
    meta.annotations.retain(|key, _| {
        !matches!(
            key.split_once(".kubernetes.io/"),
            Some(("pod.alpha" | "pod.beta", "init-containers" | "init-container-statuses"))
        )
    });
}

fn containers(spec: &mut PodSpec) -> impl Iterator<Item = &mut Container> {
    spec.init_containers.iter_mut().chain(&mut spec.containers)
}

/// The defaults that [`set`] and templates have in common.
fn set_basic(spec: &mut PodSpec) {
    text(&mut spec.restart_policy, "Always");
    text(&mut spec.dns_policy, "ClusterFirst");
    text(&mut spec.scheduler_name, "default-scheduler");
    spec.termination_grace_period_seconds.get_or_insert(GRACE_SECONDS);
    spec.security_context.get_or_insert_default();
    containers(spec).for_each(default_container);
    spec.volumes.iter_mut().for_each(default_volume);
    spec.resources.as_mut().into_iter().for_each(round_requirements);
    round_up(&mut spec.overhead);
}

/// The defaults that templates do not get.
fn set_derived(spec: &mut PodSpec) {
    spec.enable_service_links.get_or_insert(true);
    let is_host_network = spec.host_network;
    for container in containers(spec) {
        if let Some(resources) = &mut container.resources {
            for (name, limit) in &resources.limits {
                resources.requests.entry(name.clone()).or_insert_with(|| limit.clone());
            }
        }
        for port in container.ports.iter_mut().filter(|port| is_host_network && port.host_port == 0) {
            port.host_port = port.container_port;
        }
    }
}

/// Completes the resources of a whole pod by those of its containers. Follows `defaultHugePagePodLimits` and
/// `defaultPodRequests` (KEP-2837).
fn default_pod_resources(spec: &mut PodSpec) {
    let Some(whole) = spec.resources.as_mut().filter(|whole| !whole.limits.is_empty() || !whole.requests.is_empty())
    else {
        return;
    };
    let (init_containers, containers) = (spec.init_containers.clone(), spec.containers.clone());
    let parts = Pod { spec: Some(PodSpec { init_containers, containers, ..PodSpec::default() }), ..Pod::default() };
    for (name, limit) in pod_limits(&parts).quantities() {
        if name.starts_with(HUGE_PAGES) && !whole.requests.contains_key(&name) {
            whole.limits.entry(name).or_insert(limit);
        }
    }
    if whole.limits.is_empty() {
        return;
    }
    let is_shared = |name: &str| matches!(name, "cpu" | "memory");
    let requested = pod_requests(&parts).quantities().into_iter().filter(|(name, _)| is_shared(name));
    let limited = whole.limits.clone().into_iter().filter(|(name, _)| is_shared(name) || name.starts_with(HUGE_PAGES));
    for (name, amount) in requested.chain(limited) {
        whole.requests.entry(name).or_insert(amount);
    }
}

/// Rounds quantities up to thousandths, the smallest unit of resources.
pub fn round_up(amounts: &mut BTreeMap<String, Quantity>) {
    for amount in amounts.values_mut() {
        if let Ok(exact) = quantity::parse(&amount.string)
            && exact != exact.rounded_to_millis()
        {
            *amount = exact.rounded_to_millis().into();
        }
    }
}

fn round_requirements(resources: &mut ResourceRequirements) {
    round_up(&mut resources.limits);
    round_up(&mut resources.requests);
}

fn default_container(container: &mut Container) {
    text(&mut container.termination_message_path, "/dev/termination-log");
    text(&mut container.termination_message_policy, "File");
    container.ports.iter_mut().for_each(|port| text(&mut port.protocol, "TCP"));
    container.env.iter_mut().for_each(default_env);
    container.resources.as_mut().into_iter().for_each(round_requirements);
    for probe in [&mut container.liveness_probe, &mut container.readiness_probe, &mut container.startup_probe]
        .into_iter()
        .flatten()
    {
        default_probe(probe);
    }
    let hooks = container.lifecycle.as_mut().map(|hooks| [&mut hooks.post_start, &mut hooks.pre_stop]);
    for get in hooks.into_iter().flatten().flatten().filter_map(|hook| hook.http_get.as_mut()) {
        text(&mut get.path, "/");
        text(&mut get.scheme, "HTTP");
    }
}

/// The defaults of a container that [`set`] lacks.
fn complete_container(container: &mut Container) {
    if container.image_pull_policy.is_empty() {
        pull_policy(&container.image).clone_into(&mut container.image_pull_policy);
    }
    for file in container.env.iter_mut().filter_map(|variable| variable.value_from.as_mut()?.file_key_ref.as_mut()) {
        file.optional.get_or_insert(false);
    }
}

fn default_env(variable: &mut EnvVar) {
    if let Some(field) = variable.value_from.as_mut().and_then(|from| from.field_ref.as_mut()) {
        text(&mut field.api_version, "v1");
    }
}

fn default_probe(probe: &mut Probe) {
    number(&mut probe.timeout_seconds, 1);
    number(&mut probe.period_seconds, 10);
    number(&mut probe.success_threshold, 1);
    number(&mut probe.failure_threshold, 3);
    let Some(handler) = &mut probe.handler else { return };
    if let Some(get) = &mut handler.http_get {
        text(&mut get.path, "/");
        text(&mut get.scheme, "HTTP");
    }
    if let Some(grpc) = &mut handler.grpc {
        grpc.service.get_or_insert_default();
    }
}

fn default_volume(volume: &mut Volume) {
    let source = volume.volume_source.get_or_insert_default();
    if *source == VolumeSource::default() {
        source.empty_dir = Some(Default::default());
    }
    if let Some(secret) = &mut source.secret {
        secret.default_mode.get_or_insert(FILE_MODE);
    }
    if let Some(map) = &mut source.config_map {
        map.default_mode.get_or_insert(FILE_MODE);
    }
    if let Some(fields) = &mut source.downward_api {
        fields.default_mode.get_or_insert(FILE_MODE);
        default_files(&mut fields.items);
    }
    if let Some(projected) = &mut source.projected {
        projected.default_mode.get_or_insert(FILE_MODE);
        for token in projected.sources.iter_mut().filter_map(|part| part.service_account_token.as_mut()) {
            token.expiration_seconds.get_or_insert(TOKEN_SECONDS);
        }
    }
    if let Some(path) = &mut source.host_path {
        path.r#type.get_or_insert_default();
    }
}

/// The defaults of a volume that [`set`] lacks.
fn complete_volume(source: &mut VolumeSource) {
    for part in source.projected.iter_mut().flat_map(|projected| &mut projected.sources) {
        part.downward_api.iter_mut().for_each(|fields| default_files(&mut fields.items));
    }
    if let Some(template) = source.ephemeral.as_mut().and_then(|source| source.volume_claim_template.as_mut()) {
        set_in_claim_template(template.spec.get_or_insert_default());
    }
    if let Some(image) = &mut source.image {
        text(&mut image.pull_policy, pull_policy(&image.reference));
    }
    if let Some(iscsi) = &mut source.iscsi {
        text(&mut iscsi.iscsi_interface, "default");
    }
    if let Some(rbd) = &mut source.rbd {
        text(&mut rbd.pool, "rbd");
        text(&mut rbd.user, "admin");
        text(&mut rbd.keyring, "/etc/ceph/keyring");
    }
    if let Some(disk) = &mut source.azure_disk {
        disk.caching_mode.get_or_insert_with(|| "ReadWrite".to_owned());
        disk.fs_type.get_or_insert_with(|| "ext4".to_owned());
        disk.read_only.get_or_insert(false);
        disk.kind.get_or_insert_with(|| "Shared".to_owned());
    }
    if let Some(scale) = &mut source.scale_io {
        text(&mut scale.storage_mode, "ThinProvisioned");
        text(&mut scale.fs_type, "xfs");
    }
}

fn default_files(files: &mut [DownwardApiVolumeFile]) {
    for field in files.iter_mut().filter_map(|file| file.field_ref.as_mut()) {
        text(&mut field.api_version, "v1");
    }
}

fn text(field: &mut String, value: &str) {
    if field.is_empty() {
        value.clone_into(field);
    }
}

fn number(field: &mut i32, value: i32) {
    if *field == 0 {
        *field = value;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_limits_are_rounded_up_to_thousandths() {
        let amounts = |cpu: &str, memory: &str| {
            let amount = |(name, amount): (&str, &str)| (name.to_owned(), Quantity { string: amount.to_owned() });
            BTreeMap::from([("cpu", cpu), ("memory", memory)].map(amount))
        };
        let resources = ResourceRequirements { limits: amounts("100u", "2899102924800m"), ..Default::default() };
        let container = Container { resources: Some(resources.clone()), ..Default::default() };
        let overhead = amounts("1000001n", "1Gi");
        let mut spec = PodSpec { containers: vec![container], overhead, ..Default::default() };
        set(&mut spec);
        let found = spec.containers[0].resources.clone().unwrap();
        assert_eq!((&found.limits, &found.requests), (&amounts("1m", "2899102924800m"), &found.limits));
        assert_eq!(spec.overhead, amounts("2m", "1Gi"));
    }
}
