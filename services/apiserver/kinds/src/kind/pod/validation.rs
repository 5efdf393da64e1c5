//! Validation of pod specs and pod templates. Rules of single fields are options in `proto/k8s/api/core/v1.proto`.

use std::{borrow::Cow, collections::BTreeSet};

use apiserver_request::Causes;
use objects::{annotation::CONFIG_MIRROR, validate};
use proto::{
    Kind,
    k8s::core::v1::{Pod, PodSpec, PodTemplateSpec},
};

use super::{
    annotations, container, dns, env,
    members::{Member, Volumes, members},
    os, placement, resources, security, sysctl,
    values::validate_toleration,
    volume,
};
use crate::{field_path::field_path, meta};

const PREEMPTION_POLICIES: &[&str] = &["PreemptLowerPriority", "Never"];
/// How Kubernetes writes the path of a mistake that no field is blamed for.
pub(super) const NO_FIELD: &str = "[]";

/// Follows `ValidatePodTemplateSpec`, whose paths leave out `metadata`.
pub(in crate::kind) fn validate_template(template: &PodTemplateSpec, field: &str, causes: &mut Causes) {
    let spec = template.spec.as_ref().map_or_else(Cow::default, Cow::Borrowed);
    let spec_field = format!("{field}.spec");
    let members = members(&spec, &spec_field);
    if let Some(meta) = &template.metadata {
        let annotations_field = format!("{field}.annotations");
        meta::validate_labels(&meta.labels, &field_path!("{field}.labels"), causes);
        meta::validate_annotations(&meta.annotations, &annotations_field, causes);
        annotations::validate(&meta.annotations, &spec, &annotations_field, causes);
        annotations::validate_profiles_agree(&meta.annotations, &spec, &spec_field, causes);
    }
    validate_spec(&spec, &members, &spec_field, causes);
    resources::validate_pod_claims(&spec, &spec_field, causes);
    if !spec.ephemeral_containers.is_empty() {
        let detail = "ephemeral containers not allowed in pod template";
        causes.forbidden(format!("{spec_field}.ephemeralContainers"), detail);
    }
}

/// What holds for a pod at any time. Follows `validatePodMetadataAndSpec`.
pub(super) fn validate_pod(pod: &Pod, causes: &mut Causes) {
    let (spec, meta) = (objects::pod::spec(pod), pod.meta());
    let members = members(spec, "spec");
    annotations::validate(&meta.annotations, spec, "metadata.annotations", causes);
    validate_volumes_of_pod(spec, &meta.name, causes);
    validate_spec(spec, &members, "spec", causes);
    validate_claims_in_volumes(spec, &meta.name, causes);
    if !meta.annotations.contains_key(CONFIG_MIRROR) {
        resources::validate_pod_claims(spec, "spec", causes);
    } else if !spec.resource_claims.is_empty() {
        causes.forbidden(NO_FIELD, "static pods do not support resource claims");
    }
    // A template may have a blank for an image, which a webhook replaces.
    for Member { field, container, .. } in &members {
        if container.image.trim() != container.image {
            causes.invalid(format!("{field}.image"), &container.image, "must not have leading or trailing whitespace");
        }
    }
}

/// Follows `ValidatePodSpec`.
fn validate_spec(spec: &PodSpec, members: &[Member<'_>], field: &str, causes: &mut Causes) {
    let volumes = validate_volumes(spec, &field_path!("{field}.volumes"), causes);
    container::validate_all(spec, members, &volumes, field, causes);
    env::validate_file_volumes(spec, members, causes);
    resources::validate_pod_level(spec, format_args!("{field}.resources"), causes);
    resources::validate_overhead(spec, format_args!("{field}.overhead"), causes);
    meta::validate_labels(&spec.node_selector, &field_path!("{field}.nodeSelector"), causes);
    dns::validate(spec, field, causes);
    for (index, toleration) in spec.tolerations.iter().enumerate() {
        validate_toleration(toleration, format_args!("{field}.tolerations[{index}]"), causes);
    }
    placement::validate(spec, field, causes);
    validate_gates(spec, field, causes);
    if let Some(policy) = &spec.preemption_policy {
        causes.one_of(format_args!("{field}.preemptionPolicy"), policy, PREEMPTION_POLICIES);
    }
    os::validate(spec, members, field, causes);
    security::validate(spec, members, field, causes);
    sysctl::validate(spec, field, causes);
}

/// Returns the volumes without a mistake: as in Kubernetes, containers do not find the others.
fn validate_volumes<'a>(spec: &'a PodSpec, field: &str, causes: &mut Causes) -> Volumes<'a> {
    volume::validate(&spec.volumes, field, causes);
    let index_of = |path: &str| path.strip_prefix(field)?.strip_prefix('[')?.split_once(']')?.0.parse::<usize>().ok();
    let invalid: BTreeSet<usize> = causes.iter().filter_map(|cause| index_of(&cause.field)).collect();
    let valid = spec.volumes.iter().enumerate().filter(|(index, _)| !invalid.contains(index));
    valid.filter_map(|(_, volume)| Some((volume.name.as_str(), volume.volume_source.as_ref()?))).collect()
}

/// What a template may leave open.
fn validate_volumes_of_pod(spec: &PodSpec, pod: &str, causes: &mut Causes) {
    for (index, volume) in spec.volumes.iter().enumerate() {
        let Some(source) = &volume.volume_source else { continue };
        if source.image.as_ref().is_some_and(|image| image.reference.is_empty()) {
            causes.required(format!("spec.volumes[{index}].image.reference"), "");
        }
        if source.ephemeral.is_some() && !pod.is_empty() && !volume.name.is_empty() {
            let claim = format!("{pod}-{}", volume.name);
            for problem in validate::dns_subdomain(&claim) {
                let detail = format!("PVC name {claim:?}: {problem}");
                causes.harmless(|causes| causes.invalid(format!("spec.volumes[{index}].name"), &volume.name, detail));
            }
        }
    }
}

/// Volumes that refer to what the pod has or lacks: the claims of its ephemeral volumes, its service account.
fn validate_claims_in_volumes(spec: &PodSpec, pod: &str, causes: &mut Causes) {
    let sources = || {
        let volumes = spec.volumes.iter().enumerate();
        volumes.filter_map(|(index, volume)| Some((index, &volume.name, volume.volume_source.as_ref()?)))
    };
    let ephemeral = sources().filter(|(.., source)| source.ephemeral.is_some());
    let own_claims: BTreeSet<String> = ephemeral.map(|(_, name, _)| format!("{pod}-{name}")).collect();
    for (index, _, source) in sources() {
        if let Some(claim) = &source.persistent_volume_claim
            && own_claims.contains(&claim.claim_name)
        {
            let detail = "must not reference a PVC that gets created for an ephemeral volume";
            causes.harmless(|causes| {
                causes.invalid(
                    format!("spec.volumes[{index}].persistentVolumeClaim.claimName"),
                    &claim.claim_name,
                    detail,
                )
            });
        }
        for (at, projection) in source.projected.iter().flat_map(|projected| &projected.sources).enumerate() {
            if projection.service_account_token.is_some() && spec.service_account_name.is_empty() {
                let field = format!("spec.volumes[{index}].projected.sources[{at}].serviceAccountToken");
                causes.forbidden(field, "must not be specified when serviceAccountName is not set");
            }
        }
    }
}

fn validate_gates(spec: &PodSpec, field: &str, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (index, gate) in spec.scheduling_gates.iter().enumerate() {
        let field = format!("{field}.schedulingGates[{index}]");
        causes.invalid_each(&field, &gate.name, validate::qualified_name(&gate.name));
        if !names.insert(&gate.name) {
            causes.duplicate(field, &gate.name);
        }
    }
}
