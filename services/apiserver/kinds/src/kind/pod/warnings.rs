//! Kubernetes' warnings about pods and pod templates. Follows `warningsForPodSpecAndMeta`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use objects::{resources::Quantities, validate};
use proto::{
    Kind,
    k8s::core::v1::{Container, ContainerPort, NodeSelectorTerm, Pod, PodSpec, PodTemplateSpec, VolumeSource},
};

use super::{
    annotations::{self, APP_ARMOR, APP_ARMOR_DEPRECATED, Annotations, SECCOMP, SECCOMP_OF_POD},
    members::{Member, members},
    overlap,
    placement::{self, PREFERRED, REQUIRED},
    resources::is_fraction,
    warning_list::{COMPARED_MAX, Warnings},
};
use crate::{
    deprecated_labels,
    field_path::{LazyPath, field_path},
    kind::persistentvolumeclaim::claim_spec_warnings,
};

const IN_BYTES: &[&str] = &["memory", "ephemeral-storage"];
const NO_SELECTOR: &str = "a null labelSelector results in matching no pod";
const SECCOMP_REMOVED: &str = "non-functional in v1.27+; use the \"seccompProfile\" field instead";
const SYSCTLS_REMOVED: &str = "non-functional in v1.11+; use the \"sysctls\" field instead";
const REMOVED_ANNOTATIONS: &[(&str, &str)] = &[
    (
        "scheduler.alpha.kubernetes.io/critical-pod",
        "non-functional in v1.16+; use the \"priorityClassName\" field instead",
    ),
    ("security.alpha.kubernetes.io/sysctls", SYSCTLS_REMOVED),
    ("security.alpha.kubernetes.io/unsafe-sysctls", SYSCTLS_REMOVED),
];

/// The warnings about the template at `field`. Follows `GetWarningsForPodTemplate`.
pub(in crate::kind) fn template_warnings(template: Option<&PodTemplateSpec>, field: &str) -> Vec<String> {
    let Some(PodTemplateSpec { metadata, spec: Some(spec) }) = template else { return Vec::new() };
    let none = Annotations::new();
    let mut warnings = Warnings::default();
    of_spec(spec, metadata.as_ref().map_or(&none, |meta| &meta.annotations), &field_path!("{field}."), &mut warnings);
    warnings.0
}

/// The warnings about a new pod.
pub(super) fn of_pod(pod: &Pod) -> Vec<String> {
    let mut warnings = Warnings::default();
    let problems = validate::dns_label(&pod.meta().name);
    if !problems.is_empty() {
        warnings.add(format_args!(
            "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is \
             recommended: [{}]",
            problems.join(" ").replace(" bytes", " characters")
        ));
    }
    of_spec(objects::pod::spec(pod), &pod.meta().annotations, "", &mut warnings);
    warnings.0
}

/// The warnings about a pod's status.
pub(super) fn of_status(pod: &Pod) -> Vec<String> {
    let (status, mut warnings) = (objects::pod::status(pod), Warnings::default());
    for (index, address) in status.pod_ips.iter().enumerate() {
        warnings.extend(validate::ip_warnings(format_args!("status.podIPs[{index}].ip"), &address.ip));
    }
    for (index, address) in status.host_ips.iter().enumerate() {
        warnings.extend(validate::ip_warnings(format_args!("status.hostIPs[{index}].ip"), &address.ip));
    }
    warnings.0
}

/// `prefix` is the path of a template with a dot, and empty for a pod.
fn of_spec(spec: &PodSpec, annotations: &Annotations, prefix: &str, warnings: &mut Warnings) {
    let field = field_path!("{prefix}spec");
    let members = members(spec, &field);
    of_nodes(spec, &field, warnings);
    if !annotations.is_empty() {
        of_annotations(spec, &members, annotations, prefix, warnings);
    }
    for (index, volume) in spec.volumes.iter().enumerate() {
        if let Some(source) = &volume.volume_source {
            of_volume(source, format_args!("{field}.volumes[{index}]"), warnings);
            overlap::warn(&volume.name, source, warnings);
        }
    }
    of_duplicates(spec, &field, warnings);
    of_bytes(&spec.overhead, format_args!("{field}.overhead"), warnings);
    for Member { field, container, .. } in &members {
        if let Some(own) = &container.resources {
            of_bytes(&own.limits, format_args!("{field}.resources.limits"), warnings);
            of_bytes(&own.requests, format_args!("{field}.resources.requests"), warnings);
        }
        of_env(container, field, warnings);
    }
    of_ports(&members, warnings);
    if spec.termination_grace_period_seconds() < 0 {
        warnings.add(format_args!(
            "{field}.terminationGracePeriodSeconds: must be >= 0; negative values are invalid and will be treated as 1"
        ));
    }
    for (field, _) in placement::pod_terms(spec, &field).iter().filter(|(_, term)| term.label_selector.is_none()) {
        warnings.add(format_args!("{field}.labelSelector: {NO_SELECTOR}"));
    }
    for (index, server) in spec.dns_config.iter().flat_map(|config| &config.nameservers).enumerate() {
        warnings.extend(validate::ip_warnings(format_args!("{field}.dnsConfig.nameservers[{index}]"), server));
    }
    for (index, alias) in spec.host_aliases.iter().enumerate() {
        warnings.extend(validate::ip_warnings(format_args!("{field}.hostAliases[{index}].ip"), &alias.ip));
    }
}

/// The labels by which the pod selects nodes.
fn of_nodes(spec: &PodSpec, field: &str, warnings: &mut Warnings) {
    for key in spec.node_selector.keys() {
        if let Some(why) = deprecated_labels::advice(key) {
            warnings.add(format_args!("{field}.nodeSelector[{key}]: {why}"));
        }
    }
    if let Some(affinity) = spec.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref()) {
        let field = format!("{field}.affinity.nodeAffinity");
        let required = affinity.required_during_scheduling_ignored_during_execution.iter();
        for (index, term) in required.flat_map(|selector| &selector.node_selector_terms).enumerate() {
            of_node_term(term, false, &field_path!("{field}.{REQUIRED}.nodeSelectorTerms[{index}]"), warnings);
        }
        for (index, preferred) in affinity.preferred_during_scheduling_ignored_during_execution.iter().enumerate() {
            if let Some(term) = &preferred.preference {
                of_node_term(term, true, &field_path!("{field}.{PREFERRED}[{index}].preference"), warnings);
            }
        }
    }
    for (index, constraint) in spec.topology_spread_constraints.iter().enumerate() {
        let (field, key) = (format!("{field}.topologySpreadConstraints[{index}]"), &constraint.topology_key);
        if let Some(why) = deprecated_labels::advice(key) {
            warnings.add(format_args!("{field}.topologyKey: {key} is {why}"));
        }
        if constraint.label_selector.is_none() {
            warnings.add(format_args!("{field}.labelSelector: {NO_SELECTOR}"));
        }
    }
}

/// Validation lets the values of a preferred term pass. Follows `GetWarningsForNodeSelectorTerm`.
fn of_node_term(term: &NodeSelectorTerm, is_preferred: bool, field: &str, warnings: &mut Warnings) {
    warnings.extend(deprecated_labels::of_term(term, field));
    for (index, requirement) in term.match_expressions.iter().enumerate().filter(|_| is_preferred) {
        for (at, value) in requirement.values.iter().enumerate() {
            for problem in validate::label_value(value) {
                warnings
                    .add(format_args!("{field}.matchExpressions[{index}].values[{at}]: {value} is invalid, {problem}"));
            }
        }
    }
}

fn of_annotations(
    spec: &PodSpec,
    members: &[Member<'_>],
    annotations: &Annotations,
    prefix: &str,
    warnings: &mut Warnings,
) {
    let mut warn = |key: &str, why: &str| {
        if annotations.contains_key(key) {
            warnings.add(format_args!("{prefix}metadata.annotations[{key}]: {why}"));
        }
    };
    for (key, why) in REMOVED_ANNOTATIONS {
        warn(key, why);
    }
    if spec.security_context.as_ref().is_none_or(|context| context.seccomp_profile.is_none()) {
        warn(SECCOMP_OF_POD, SECCOMP_REMOVED);
    }
    for Member { container, .. } in members {
        if container.security_context.as_ref().is_none_or(|context| context.seccomp_profile.is_none()) {
            warn(&format!("{SECCOMP}{}", container.name), SECCOMP_REMOVED);
        }
        // A pod gets this warning when its annotation becomes a field.
        if !prefix.is_empty() && annotations::own_profile(container).is_none() {
            let key = format!("{APP_ARMOR}{}", container.name);
            let annotated = annotations.get(&key).and_then(|value| annotations::app_armor_of(value));
            if annotated.is_none() || annotated.as_ref() != annotations::pod_profile(spec) {
                warn(&key, APP_ARMOR_DEPRECATED);
            }
        }
    }
}

fn of_volume(source: &VolumeSource, field: impl LazyPath, warnings: &mut Warnings) {
    let removed = [
        (source.photon_persistent_disk.is_some(), "photonPersistentDisk", "v1.11, non-functional in v1.16+"),
        (source.git_repo.is_some(), "gitRepo", "v1.11, and disabled by default in v1.33+"),
        (source.scale_io.is_some(), "scaleIO", "v1.16, non-functional in v1.22+"),
        (source.flocker.is_some(), "flocker", "v1.22, non-functional in v1.25+"),
        (source.storageos.is_some(), "storageOS", "v1.22, non-functional in v1.25+"),
        (source.quobyte.is_some(), "quobyte", "v1.22, non-functional in v1.25+"),
        (source.glusterfs.is_some(), "glusterfs", "v1.25, non-functional in v1.26+"),
        (source.cephfs.is_some(), "cephfs", "v1.28, non-functional in v1.31+"),
        (source.rbd.is_some(), "rbd", "v1.28, non-functional in v1.31+"),
    ];
    for (_, name, history) in removed.into_iter().filter(|(is_set, ..)| *is_set) {
        warnings.add(format_args!("{field}.{name}: deprecated in {history}"));
    }
    let template = source.ephemeral.as_ref().and_then(|ephemeral| ephemeral.volume_claim_template.as_ref());
    if let Some(spec) = template.and_then(|template| template.spec.as_ref()) {
        warnings.extend(claim_spec_warnings(spec, &field_path!("{field}.ephemeral.volumeClaimTemplate.spec")));
    }
}

/// Lists whose merge key is there twice.
fn of_duplicates(spec: &PodSpec, field: &str, warnings: &mut Warnings) {
    let mut seen = BTreeSet::new();
    for (index, alias) in spec.host_aliases.iter().enumerate() {
        if !seen.insert(&alias.ip) {
            warnings.add(format_args!("{field}.hostAliases[{index}].ip: duplicate ip {:?}", alias.ip));
        }
    }
    seen.clear();
    for (index, secret) in spec.image_pull_secrets.iter().enumerate() {
        if !seen.insert(&secret.name) {
            warnings.add(format_args!("{field}.imagePullSecrets[{index}].name: duplicate name {:?}", secret.name));
        }
        if secret.name.is_empty() {
            warnings.add(format_args!("{field}.imagePullSecrets[{index}].name: invalid empty name \"\""));
        }
    }
}

/// `500m` of memory is half a byte.
fn of_bytes(amounts: &Quantities, field: fmt::Arguments<'_>, warnings: &mut Warnings) {
    for name in IN_BYTES {
        if let Some(amount) = amounts.get(*name).filter(|amount| is_fraction(amount)) {
            let amount = amount.amount();
            warnings.add(format_args!(
                "{field}[{name}]: fractional byte value \"{amount}\" is invalid, must be an integer"
            ));
        }
    }
}

/// A variable may be defined again in terms of itself: `PATH=$(PATH):/opt`.
fn of_env(container: &Container, field: &str, warnings: &mut Warnings) {
    let mut seen = BTreeSet::new();
    for (index, variable) in container.env.iter().enumerate().filter(|(_, variable)| !seen.insert(&variable.name)) {
        let (name, reference) = (&variable.name, format!("$({})", variable.name));
        if variable.value == reference || !variable.value.contains(&reference) {
            warnings.add(format_args!(
                "{field}.env[{index}]: hides previous definition of {name:?}, which may be dropped when using apply"
            ));
        }
    }
}

fn of_ports(members: &[Member<'_>], warnings: &mut Warnings) {
    let mut by_number: BTreeMap<(i32, &str), Vec<(String, &ContainerPort)>> = BTreeMap::new();
    let mut by_name: BTreeMap<&str, String> = BTreeMap::new();
    for member in members {
        for (index, port) in member.container.ports.iter().enumerate() {
            let field = format!("{}.ports[{index}]", member.field);
            let ContainerPort { name, host_port, container_port, protocol, host_ip } = port;
            if !host_ip.is_empty() && *host_port == 0 {
                warnings.add(format_args!(
                    "{field}: hostIP set without hostPort: {{Name:{name} HostPort:0 ContainerPort:{container_port} \
                     Protocol:{protocol} HostIP:{host_ip}}}"
                ));
            }
            if let Some(first) = by_name.get(name.as_str()) {
                warnings.add(format_args!(
                    "{field}: duplicate port name {name:?} with {first}, services and probes that select ports by name will \
                     use {first}"
                ));
            } else if !name.is_empty() {
                by_name.insert(name, field.clone());
            }
            let earlier = by_number.entry((*container_port, protocol)).or_default();
            for (at, other) in earlier.iter().take(COMPARED_MAX) {
                if let Some(conflict) = conflict(port, other) {
                    warnings.add(format_args!("{field}: {conflict} port definition with {at}"));
                }
            }
            earlier.push((field, port));
        }
    }
}

/// Of two ports with the same number and protocol.
fn conflict(one: &ContainerPort, other: &ContainerPort) -> Option<&'static str> {
    let is_same_port = one.host_port == other.host_port;
    if is_same_port && one.host_ip == other.host_ip {
        Some("duplicate")
    } else if one.host_port == 0 || other.host_port == 0 {
        Some("overlapping")
    } else {
        (is_same_port && one.host_ip.is_empty() != other.host_ip.is_empty()).then_some("dangerously ambiguous")
    }
}
